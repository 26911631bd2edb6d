"""Maps a record to a memory, for every format: a JSON object, a table row, front matter, a message.

Field names ignore case and punctuation, so `Expires At` and `expiresAt` are `expires_at`. A value
may be text, as all values in a table are. Unknown fields become metadata, and so does a value that
does not fit its field, such as `importance: high`. The exceptions are the fields that restrict
access or lifetime: the record is refused, since storing it without them could expose it.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, date, datetime
from enum import Enum, auto
from functools import lru_cache
from typing import Any, Final

from mnemesh.scrub import without_context
from node.importing.parsers.content import speaker_of, text_of
from node.importing.parsers.piece import Fault, Piece, SourceFile
from node.importing.parsers.times import AmbiguousDate, iso, moment_of
from node.text_files import is_damaged, parse_json
from storage import metadata
from storage.errors import InvalidInput
from storage.model import MAX_AHEAD, find_id

TEXT: Final = ("content", "text", "message", "body", "contents")
SPEAKER: Final = (
    *("who", "speaker", "author", "name", "from", "role"),
    *("sender", "sender_name", "sender_full_name", "user", "username", "creator"),
)
WRITER: Final = tuple(name for name in SPEAKER if name not in ("name", "role"))
"""Author fields outside messages, where `name` and `role` describe the subject."""
TIME: Final = (
    *("created_at", "timestamp", "time", "date", "ts", "create_time", "created", "timestamp_ms"),
    *("origin_server_ts", "created_date", "created_date_time", "created_time", "date_created"),
    *("date_time", "datetime", "created_on", "sent_at", "published_at", "pub_date"),
)
"""In each of these tuples, the first field with a usable value wins."""
TITLE: Final = ("title", "subject", "heading", "headline", "topic", "question")
VAGUE: Final = ("message", "body", "contents")
"""Names of a text that may be just one of a record's facts, as the message of an order is."""
IDENTIFYING: Final = ("source_type", "source_id", "idempotency_key", "sequence", "position")
"""Fields that identify a single memory, so a document's sections cannot share them."""
RESTRICTING: Final = ("visibility", "expires_at", "ttl_seconds", "user_id")
_SENDER: Final = frozenset(WRITER) - {"who"}
"""`who` beside `content` is how mnemesh itself lists a memory."""
_DISCORD_PACKAGE: Final = frozenset({"id", "timestamp", "contents"})
"""Discord's data package has only its owner's messages, so they name no sender."""
_OF_WORK: Final = frozenset(
    {"commit", "issue", "ticket", "bug", "pull_request", "merge_request", "incident", "release"}
)
"""The types of records that have an author and a text, as a message does, but are no chat."""
EXPORTED: Final = frozenset(
    {
        *("content", "project", "type", "tags", "who", "importance", "pinned", "scope"),
        *("created_at", "vector", "metadata", *IDENTIFYING, *RESTRICTING),
        *("format", "id", "agent_id", "epochs", "source_digest", "source_visibility"),
        *("dated", "superseded_by", "superseded_at", "version", "session", "hints"),
        *("former_ids", "corrects", "corrected_by", "related", "related_parts", "held_from"),
    }
)
"""The fields of a line of `mnemesh export`, which are passed to the node unchanged."""
PLACEHOLDER: Final = re.compile(r"\{[{%]|<%")

_ALIASES: Final = {"tag": "tags"}
_FOR_PROGRAMS: Final = re.compile(
    r"u?u?id|role|to|subtype|attachments?|reactions?|edited(?:_at)?|updated_at|tokens|avatar"
    r"|(?:is|has|channel|thread|chat|conversation|session|message|msg|sender|author|user|parent"
    r"|reply|event|client)(?:_\w+)?|room_id"
)
"""Fields that chat programs add, which say nothing about the subject."""
_MEM0: Final = frozenset({"hash", "user_id", "agent_id", "run_id", "created_at"})
_MEM0_NAMES: Final = {"categories": "tags", "actor_id": "who", "expiration_date": "expires_at"}
_VISIBILITIES: Final = {"private": "private", "global": "global", "public": "global"}
_TRUTH: Final = {"true": True, "yes": True, "1": True, "false": False, "no": False, "0": False}
_WORD_BREAK: Final = re.compile(r"(?<=[a-z])(?=[A-Z])|[\s-]+")
_TAG_BREAK: Final = re.compile(r"[,;|\n]|(?<=\S)\s(?=#)")
_CLOCK: Final = re.compile(r"\d\d?:\d\d(?::\d\d(?:\.\d+)?)?(?:\s?[AaPp][Mm])?")


class Shape(Enum):
    """What kind of record is mapped."""

    OBJECT = auto()  # JSON; a message if it has a role, or a speaker and no `content`
    ROW = auto()  # likewise, but its `project` need not be one of the node's
    MESSAGE = auto()
    PROPERTIES = auto()  # describes text that is given separately, as front matter does


@lru_cache(maxsize=4_096)
def field_name(name: str) -> str:
    """The field that a key or column name stands for."""
    plain = _WORD_BREAK.sub("_", name.strip()).lower()
    return _ALIASES.get(plain, plain)


def is_exported(body: Mapping[str, Any]) -> bool:
    """Whether an object is a line of `mnemesh export`, including exports before format 1."""
    memory_id = body.get("id")
    if not isinstance(memory_id, str) or find_id(memory_id) is None:
        return False
    return "origin_node" in body or (type(body.get("format")) is int and "agent_id" in body)


def text_field(names: Mapping[str, Any] | set[str]) -> str | None:
    """Which of these field names holds the text. mem0 calls it `memory`."""
    if "memory" in names and "id" in names and not _MEM0.isdisjoint(names):
        return "memory"
    return next((name for name in TEXT if name in names), None)


def is_fact(name: str) -> bool:
    """Whether a field that is not one of a memory's own describes the subject of its record."""
    is_known = name in EXPORTED or name in (*SPEAKER, *TIME, *TITLE)
    return not is_known and not _FOR_PROGRAMS.fullmatch(name)


def text_in(body: Any) -> str:
    """The text of a record; empty if it has none."""
    if not isinstance(body, dict):
        return ""
    values = {field_name(key): value for key, value in body.items() if value is not None}
    return text_of(values.get(text_field(values) or "content")).strip()


def is_record(body: Any) -> bool:
    """Whether a value is an object whose text is not itself a JSON object or array."""
    text = text_in(body)
    if text[:1] in ("{", "["):
        with suppress(ValueError):
            return not isinstance(parse_json(text), dict | list)
    return bool(text)


def read_record(body: Any, at: str, file: SourceFile, shape: Shape = Shape.OBJECT) -> Piece | Fault:
    """The memory for the record at `at`; for PROPERTIES, a piece without text."""
    if not isinstance(body, dict):
        return Fault(at, "is not a JSON object")
    if shape is Shape.OBJECT and is_exported(body):
        content = body.get("content")
        known = {name: value for name, value in body.items() if name in EXPORTED}
        return Piece(at, content if isinstance(content, str) else "", fields=known)
    try:
        return _Record(body, at, file, shape).piece()
    except (AmbiguousDate, _Refused) as error:
        return Fault(at, str(error))


class _Refused(Exception):
    """The record must not be stored."""


class _Record:
    """Moves values from `rest` to `fields`; what remains is metadata."""

    def __init__(self, body: dict[str, Any], at: str, file: SourceFile, shape: Shape) -> None:
        self._at = at
        self._file = file
        self._shape = shape
        self._rest = {key: value for key, value in body.items() if value not in (None, "")}
        self._keys = {field_name(key): key for key in reversed(self._rest)}
        self._keys |= {key: key for key in self._keys.keys() & self._rest.keys()}
        self._given = {field_name(key) for key in body}
        self._fields: dict[str, Any] = {}
        self._local_times: tuple[date, ...] = ()
        self._other_times: tuple[str, ...] = ()
        """Earlier releases read a date in UTC, and the stored ids of messages depend on that."""

    def piece(self) -> Piece:
        is_single = self._shape is not Shape.PROPERTIES
        name = text_field(self._keys) if is_single else None
        may_be_chat = is_single and name != "memory" and self._has_columns_of_chat()
        text = self._text(name) if name else ""
        has_speaker = "content" not in self._given and not self._given.isdisjoint(SPEAKER)
        is_message = self._shape is Shape.MESSAGE or (
            is_single and name != "memory" and (has_speaker or "role" in self._given)
        )
        if is_message and (said := without_context(text)) != text:
            self._note("left out: contexts that mnemesh had added to messages")
            text = said
        if name == "memory":
            self._from_mem0()
        for each in SPEAKER if is_message else WRITER:
            if each in self._keys and "who" not in self._fields:
                with suppress(ValueError):
                    self._move(each, _speaker, "who")
        self._take_time()
        row_id = self._row_id() if self._shape is Shape.ROW else None
        for each in self._keys.keys() & _READERS.keys():
            if is_single or each not in (*IDENTIFYING, "vector", "replaces"):
                self._take(each, _READERS[each])
        self._take("expires_at", self._expiry)
        self._take("project", self._project)
        self._take_metadata()
        fields = dict(sorted(self._fields.items()))
        whole = self._with_title(text) if self._shape is not Shape.MESSAGE else None
        if name in VAGUE and text and self._shape is not Shape.MESSAGE and (facts := self._facts()):
            whole = f"{whole or text}\n\n{facts}"
        piece = Piece(
            self._at,
            text,
            fields=fields,
            is_message=is_message,
            is_personal=(is_message or may_be_chat) and not self._is_record_of_work(),
            whole=whole,
            other_times=self._other_times,
            local_times=self._local_times,
        )
        return replace(piece, key=f"row {row_id}", earlier_id=row_id) if row_id else piece

    def _is_record_of_work(self) -> bool:
        return "role" not in self._given and field_name(self._fields.get("type", "")) in _OF_WORK

    def _has_columns_of_chat(self) -> bool:
        """Whether it looks like a line of a chat log, although it is not stored as a turn."""
        if self._given >= _DISCORD_PACKAGE:
            return True
        has_sender = not self._given.isdisjoint(_SENDER)
        has_time = not self._given.isdisjoint(TIME)
        return has_sender and has_time and self._given.isdisjoint(TITLE)

    def _facts(self) -> str:
        """The short values that set no field, a line each, so that recall finds them."""
        facts = {
            key: as_text(value)
            for key, value in self._fields.get("metadata", {}).items()
            if key in self._rest
            and (name := field_name(key)) not in TITLE
            and not _FOR_PROGRAMS.fullmatch(name)
        }
        return "\n".join(f"{key}: {text}" for key, text in facts.items() if 0 < len(text) <= 1_000)

    def _row_id(self) -> str | None:
        """Two tables may both have a `Source ID` of 7, so it names a row only within its file."""
        if self._keys.get("source_id", "source_id") == "source_id":
            return None
        return str(self._rest[self._keys.pop("source_id")])

    def _with_title(self, text: str) -> str | None:
        title = next(filter(None, map(self._value, TITLE)), None)
        if not text.strip() or not isinstance(title, str) or len(title) > 1_000:
            return None
        return None if text.startswith(title.strip()) else f"{title.strip()}\n\n{text}"

    def _note(self, text: str) -> None:
        self._file.note(text, self._at)

    def _value(self, name: str) -> Any:
        return self._rest.get(self._keys.get(name, ""))

    def _move(self, name: str, read: Callable[[Any], Any], field: str | None = None) -> None:
        """Set a field from a value. Raises ValueError, leaving the value in place."""
        self._fields[field or name] = read(self._value(name))
        del self._rest[self._keys.pop(name)]

    def _take(self, name: str, read: Callable[[Any], Any]) -> None:
        if name not in self._keys:
            return
        try:
            self._move(name, read)
        except AmbiguousDate:
            raise
        except (ValueError, TypeError, OverflowError):
            wanted = _EXPECTED.get(name, "short text")
            if name in RESTRICTING:
                shown = _shown(self._value(name))
                raise _Refused(f"{name} must be {wanted}, not {shown}") from None
            self._note(f"kept as metadata: {_shown(self._keys[name])}, since it is not {wanted}")

    def _text(self, name: str) -> str:
        content = self._rest.pop(self._keys.pop(name))
        if isinstance(content, int | float) and not isinstance(content, bool):
            return str(content)
        if (
            isinstance(content, dict)
            and (inner := content.get("role"))
            and "role" not in self._keys
        ):
            self._rest["role"] = inner
            self._keys["role"] = "role"
        parts = content.get("content") if isinstance(content, dict) else content
        if isinstance(parts, list) and any(part and not text_of(part) for part in parts):
            self._note("left out: images, reasoning and tool calls within messages")
        return self._file.without_embedded(text_of(content), self._at)

    def _from_mem0(self) -> None:
        """mem0's id identifies the memory, so that a newer export updates it."""
        self._fields["source_type"] = "mem0"
        self._take("id", _label)
        if "id" in self._fields:
            self._fields["source_id"] = self._fields.pop("id")
        for theirs, ours in _MEM0_NAMES.items():
            if theirs in self._keys and ours not in self._keys:
                self._keys[ours] = self._keys.pop(theirs)

    def _take_time(self) -> None:
        day = self._value("date")
        clock = self._value("time")
        if isinstance(day, str) and isinstance(clock, str) and _CLOCK.fullmatch(clock):
            with suppress(ValueError):  # the two are then tried separately
                joined = f"{day} {clock}"
                if "created_at" not in self._keys and "timestamp" not in self._keys:
                    self._move("date", lambda _: self._past(joined), "created_at")
                    del self._rest[self._keys.pop("time")]
                    return None
        names = [name for name in TIME if name in self._keys]
        for name in names:
            try:
                return self._move(name, self._past, "created_at")
            except AmbiguousDate:
                raise
            except ValueError:
                continue
        if names:
            self._note(
                f"kept as metadata: {_shown(self._keys[names[0]])}, since it is not a complete "
                "date between 1970 and today; the memory gets the time of the import"
            )
        return None

    def _past(self, value: Any) -> str:
        guesses: list[str] = []
        given = self._file.times.parse(value, guesses.append)
        moment = moment_of(given, "created_at")
        if not 0 <= moment.timestamp() <= (datetime.now(UTC) + MAX_AHEAD).timestamp():
            raise ValueError
        for guess in guesses:
            self._note(guess)
        if not isinstance(given, datetime) or given.tzinfo is None:
            self._local_times = (given,)
        if not isinstance(given, datetime) and moment.utcoffset():
            self._other_times = (iso(datetime(given.year, given.month, given.day, tzinfo=UTC)),)
        return iso(moment)

    def _expiry(self, value: Any) -> str:
        return iso(moment_of(self._file.times.parse(value, self._note), "expires_at"))

    def _project(self, value: Any) -> str:
        """In notes and spreadsheets, `project` usually means something else."""
        name = _label(value)
        if self._shape is not Shape.OBJECT and name.casefold() not in self._file.projects:
            raise ValueError
        return name

    def _take_metadata(self) -> None:
        own: dict[str, Any] = {}
        with suppress(ValueError):
            value = self._value("metadata")
            value = parse_json(value) if isinstance(value, str) else value
            if isinstance(value, dict):
                own = value
                del self._rest[self._keys["metadata"]]
        kept = {key: _plain(value) for key, value in self._rest.items() if value not in ([], {})}
        for key in kept.keys() & own.keys():
            if kept[key] != own[key]:
                self._note(f"left out: {_shown(key)}, since `metadata` has another value for it")
        if kept := self._fitting(kept | own):
            self._fields["metadata"] = kept

    def _fitting(self, values: dict[str, Any]) -> dict[str, Any]:
        """The values that the node accepts as metadata; the largest are left out first."""
        with suppress(InvalidInput):
            if not values or len(metadata.metadata_text(values).encode()) <= _METADATA_ROOM:
                return values
        sizes = {}
        for key, value in values.items():
            try:
                sizes[key] = len(metadata.metadata_text({key: value}).encode())
            except InvalidInput as error:
                if is_damaged(json.dumps([key, value], ensure_ascii=False)):
                    raise _Refused(self._file.damage) from None
                self._note(f"left out: {_shown(key)}, since {error}")
        room = _METADATA_ROOM
        for key in sorted(sizes, key=sizes.__getitem__):
            room -= sizes[key]
            if room < 0:
                del sizes[key]
                self._note(f"left out: {_shown(key)}, since metadata is limited to 16 KiB")
        return {key: value for key, value in values.items() if key in sizes}


def as_text(value: Any) -> str:
    """A value on one line, without the placeholders of a template."""
    if isinstance(value, dict):
        value = [f"{name}: {text}" for name, each in value.items() if (text := as_text(each))]
    if isinstance(value, list):
        return ", ".join(filter(None, map(as_text, value)))
    text = str(value).lower() if isinstance(value, bool) else str(value)
    return "" if value is None or PLACEHOLDER.search(text) else text


def _shown(value: Any) -> str:
    text = json.dumps(str(value)[:60], ensure_ascii=False)
    return text.encode("utf-8", "replace").decode()


def _plain(value: Any) -> Any:
    """A value with TOML's dates and times as text."""
    if isinstance(value, dict):
        return {str(name): _plain(each) for name, each in value.items()}
    if isinstance(value, list):
        return [_plain(each) for each in value]
    return value if isinstance(value, str | int | float | None) else str(value)


def _label(value: Any, limit: int = 256) -> str:
    if isinstance(value, bool) or not isinstance(value, str | int | float | date):
        raise TypeError
    text = str(value).strip()
    if not 0 < len(text) <= limit:
        raise ValueError
    return text


def _speaker(value: Any) -> str:
    name = speaker_of(value)
    if not name or len(name) > 256:
        raise ValueError
    return name


def _number(value: Any, low: float, high: float) -> float:
    if isinstance(value, str) and re.fullmatch(r"\s*0,\d+\s*", value):  # a decimal comma
        value = value.replace(",", ".")
    if isinstance(value, bool) or not low <= float(value) <= high:
        raise ValueError
    return float(value)


def _whole(value: Any) -> int:
    number = _number(value, 0, 2**53)
    if not number.is_integer():
        raise ValueError
    return int(number)


def _choice(choices: Mapping[str, Any]) -> Callable[[Any], Any]:
    def read(value: Any) -> Any:
        if (name := str(value).strip().lower()) not in choices:
            raise ValueError
        return choices[name]

    return read


def _tags(value: Any) -> list[str]:
    if isinstance(value, str):
        is_list = value.startswith("[") and value.endswith("]")  # as pandas writes one
        parts = _TAG_BREAK.split(value[1:-1] if is_list else value)
        value = [part.strip().strip("\"'") for part in parts] if is_list else parts
    elif not isinstance(value, list):
        value = [value]
    given = (each for each in value if each is not None and str(each).strip())
    return [tag for tag in (_label(each, 128).lstrip("#") for each in given) if tag]


def _vector(value: Any) -> list[Any]:
    value = parse_json(value) if isinstance(value, str) and value.startswith("[") else value
    if not isinstance(value, list):
        raise TypeError
    return value


def _ids(value: Any) -> Any:
    given = value if isinstance(value, list) else [value]
    if not all(isinstance(each, str) and find_id(each) is not None for each in given):
        raise ValueError
    return value


_METADATA_ROOM: Final = metadata.MAX_BYTES - 1_024
"""Bytes for a record's metadata; the rest is for the headings of its section."""
_READERS: Final[Mapping[str, Callable[[Any], Any]]] = {
    **dict.fromkeys(("scope", "source_type", "source_id", "idempotency_key", "sequence"), _label),
    "user_id": _label,
    "type": lambda value: _label(value, 64),
    "tags": _tags,
    "importance": lambda value: _number(value, 0, 1),
    "pinned": _choice(_TRUTH),
    "visibility": _choice(_VISIBILITIES),
    "ttl_seconds": _whole,
    "position": _whole,
    "vector": _vector,
    "replaces": _ids,
}
_EXPECTED: Final = {
    "tags": "a list of tags",
    "importance": "a number from 0 to 1",
    "pinned": "true or false",
    "visibility": "global or private",
    "ttl_seconds": "a number of seconds",
    "expires_at": "a date or time",
    "position": "a whole number",
    "vector": "a list of numbers",
    "replaces": "a list of memory ids",
    "project": "a project of this node",
}

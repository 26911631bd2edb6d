"""Reads files and folders into items to import; `parsers/formats.py` lists the formats.

Every item has a location (`place`, such as `file:line`) and a source id, which makes a repeated
import idempotent. A section that has changed replaces its memory, since its source id is the same.
"""

from __future__ import annotations

import hashlib
import json
import os
import re
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from datetime import datetime
from functools import cache, partial
from itertools import groupby
from pathlib import Path
from typing import Any, Final, NamedTuple, TypeAlias
from unicodedata import is_normalized

from node.importing.fitting import fitted
from node.importing.hidden_files import is_hidden
from node.importing.note_dates import orders_in_folder, time_of_headings
from node.importing.notes import EMPTY_NOTE, read_note
from node.importing.origins import Origin, label, readable
from node.importing.parsers.formats import BY_SUFFIX, FORMATS, FileFormat
from node.importing.parsers.piece import Fault, Piece, Skipped, SourceFile, add_note
from node.importing.parsers.times import Times
from node.importing.personal_exports import is_in_export
from node.memory.imports.local_times import KEY_PREFIX, readings
from node.text_files import is_damaged
from storage.content import MAX_BYTES
from storage.model import compose

ARCHIVES: Final = (".zip", ".gz", ".tgz", ".tar", ".7z", ".rar", ".bz2", ".xz")
CLOSED: Final = "cannot be read: Permission denied"
LINK_OUT: Final = "is a link that leads out of the folder"
EMPTY: Final = "has no text"
MAX_NOTES: Final = 1_000
MAX_PREVIOUS: Final = 8
"""The most `previous_source_ids` that the node takes."""
PERSONAL: Final = "not shared: what may be a person's own chats or export; see --share"
REPEATED_ID: Final = "kept as metadata: a source_id that an earlier record with another text has"
_CONVERSIONS: Final = {
    **dict.fromkeys((".doc", ".odt", ".rtf", ".pages"), ".docx"),
    **dict.fromkeys((".xls", ".ods", ".xlsm", ".numbers"), ".xlsx"),
    **dict.fromkeys((".ppt", ".odp", ".key"), ".pptx"),
}
_TEXT_IF_NAMED: Final = ("", ".log", ".text")
"""Suffixes of files that are read as text if they are named, but not in a folder."""
_MEANINGLESS_NAME: Final = re.compile(r"[a-z]?|\d{1,3}|index|readme|untitled ?\d*", re.IGNORECASE)


@dataclass(frozen=True, slots=True)
class ImportItem:
    """A memory to store: `place` is `file:line`, `body` a line of `POST /api/memory/import`."""

    place: str
    body: dict[str, Any]
    trail: str = field(default="", compare=False)  # identifies its file; see `origins`
    file: Path | None = field(default=None, compare=False)  # resolved; only for a section
    heading_date: datetime | None = field(default=None, compare=False)
    keeps_secret: bool = field(default=False, compare=False)  # see `secret_sections`


@dataclass(frozen=True, slots=True)
class ImportFault:
    """An item that cannot be stored."""

    place: str
    error: str


@dataclass(frozen=True, slots=True)
class SkippedFile:
    """A file in a folder that gives no memories."""

    place: str
    reason: str


Entry: TypeAlias = ImportItem | ImportFault | SkippedFile


@dataclass(frozen=True, slots=True)
class ReadOptions:
    """How the user wants files to be read."""

    format: str | None = None  # overrides the suffix
    encoding: str | None = None
    date_order: str | None = None
    header_row: int | None = None
    projects: Collection[str] = ()  # the node's, in lower case
    share: bool = False  # also transcripts of coding assistants
    model_tokens: int | None = None  # how much of a text the node's model reads
    ignored: Collection[Path] = frozenset()  # resolved files and folders that are left out
    only_documents: bool = False
    skips_links: bool = False  # to files of the same folder, which would get two sets of headings
    documents: dict[tuple[Path, str], tuple[list[Entry], Findings]] | None = None
    """Keeps what was read of each document, so that a further reading parses none again."""


@dataclass(slots=True)
class Findings:
    """What reading has shown apart from the items."""

    notes: dict[str, tuple[str, int]] = field(default_factory=dict)
    """The first place and the count of each guess or omission."""
    complete: set[str] = field(default_factory=set)
    """The trails of the files that were read without an error."""
    identities: dict[int, int] = field(default_factory=dict)
    """Hashes of the source ids that records gave themselves, and of their texts."""
    date_orders: Callable[[Path], set[str]] = field(default_factory=lambda: cache(orders_in_folder))
    """`orders_in_folder`, which lists each folder at most once in an import."""
    is_in_export: Callable[[Path], bool] = field(default_factory=lambda: cache(is_in_export))
    """`is_in_export`, likewise."""
    private: set[str] = field(default_factory=set)
    """The trails of the notes whose front matter makes them private."""

    def note(self, text: str, place: str, count: int = 1) -> None:
        add_note(self.notes, text, place, count, MAX_NOTES)

    def for_another_file(self) -> Findings:
        """Empty findings that know what these know of folders."""
        return replace(self, notes={}, complete=set(), private=set())

    def add(self, other: Findings) -> None:
        for text, (place, count) in other.notes.items():
            self.note(text, place, count)
        self.complete |= other.complete
        self.private |= other.private


class Version(NamedTuple):
    """An earlier version of a document."""

    sections: list[ImportItem]
    is_private: bool  # its front matter keeps it from others, or cannot be understood


def _format_of(file: Path, options: ReadOptions) -> FileFormat | None:
    return FORMATS[options.format] if options.format else BY_SUFFIX.get(file.suffix.lower())


def is_document(file: Path, options: ReadOptions) -> bool:
    """Whether a file with this name is read as sections."""
    format_ = _format_of(file, options)
    return format_ is not None and format_.is_document


def read_version(
    copy: Path,
    path: Path,
    name: str,
    extras: Mapping[str, Any],
    options: ReadOptions,
    present: Findings,
) -> Version:
    """Read a `copy` of what the document at `path` once was; `name` is for the report."""
    findings = Findings(
        date_orders=lambda _: present.date_orders(path.parent),
        is_in_export=lambda _: present.is_in_export(path.parent),
    )
    format_ = _format_of(path, options)
    assert format_ is not None
    entries = [*_Reading(extras, options, findings).parse(copy, name, format_, Origin.of(path))]
    items = [each for each in entries if isinstance(each, ImportItem)]
    is_refused = not items and any(each.place == f"{name}:1" for each in entries)
    has_user = any("user_id" in each.body for each in items)
    sections = [each for each in items if each.file is not None]
    return Version(sections, is_private=bool(findings.private) or is_refused or has_user)


def read_items(
    source: Path,
    extras: Mapping[str, Any],
    options: ReadOptions | None = None,
    findings: Findings | None = None,
    origin: Origin | None = None,
) -> Iterator[Entry]:
    """The items of a file or a folder, always in the same order.

    `extras` are `project`, `type` and `tags` from the command line. `origin` is given for a copy of
    piped input.
    """
    reading = _Reading(extras, options or ReadOptions(), findings or Findings())
    return reading.folder(source) if source.is_dir() else reading.named_file(source, origin)


@dataclass(frozen=True, slots=True)
class _Reading:
    extras: Mapping[str, Any]
    options: ReadOptions
    findings: Findings

    def named_file(self, file: Path, origin: Origin | None) -> Iterator[Entry]:
        """Unlike a file in a folder, one that the user named is skipped only as an empty note."""
        format_ = _format_of(file, self.options)
        if format_ is None and file.suffix.lower() in _TEXT_IF_NAMED:
            format_ = FORMATS["text"]
        if format_ is None:
            is_known = file.suffix.lower() in (*ARCHIVES, *_CONVERSIONS)
            hint = "" if is_known else "; if it is plain text, use --format text"
            yield ImportFault(readable(file.name), f"{_why_skipped(file)}{hint}")
            return
        for entry in self._file(file, file.name, format_, origin):
            if isinstance(entry, SkippedFile) and entry.reason != EMPTY_NOTE:
                yield ImportFault(entry.place, entry.reason)
            else:
                yield entry

    def folder(self, source: Path, inside: str = "") -> Iterator[Entry]:
        root = source.resolve()
        folder = source / inside
        if not os.access(folder, os.R_OK | os.X_OK):
            yield ImportFault(readable(inside.rstrip("/") or source.name), CLOSED)
            return
        for file in sorted(folder.iterdir()):
            name = f"{inside}{file.name}"
            if is_hidden(Path(name)):
                self.findings.note("left out: hidden files and folders", readable(name))
            elif root / name in self.options.ignored:
                self.findings.note("left out: what git ignores", readable(name))
            elif file.is_symlink() and not file.is_file():
                yield SkippedFile(readable(name), _why_not_followed(file, root))
            elif file.is_dir():
                yield from self.folder(source, f"{name}/")
            elif not file.is_file():
                yield SkippedFile(readable(name), "is not a regular file")
            elif file.is_symlink() and not file.resolve().is_relative_to(root):
                yield ImportFault(readable(name), LINK_OUT)
            elif self.options.skips_links and file.is_symlink() and self._is_read(file, root):
                yield SkippedFile(readable(name), "is a link to another file of the folder")
            elif (format_ := _format_of(file, self.options)) is None:
                yield SkippedFile(readable(name), _why_skipped(file))
            else:
                yield from self._file(file, name, format_)

    def _is_read(self, link: Path, root: Path) -> bool:
        """Whether the folder's reading comes to the target of a link by itself."""
        target = link.resolve()
        has_format = _format_of(target, self.options) is not None
        return has_format and not is_hidden(target.relative_to(root))

    def _file(
        self, path: Path, given_name: str, format_: FileFormat, origin: Origin | None = None
    ) -> Iterator[Entry]:
        documents = self.options.documents
        if documents is None or origin is not None or not format_.is_document:
            if not self.options.only_documents:
                yield from self.parse(path, given_name, format_, origin)
            return
        if (path, given_name) not in documents:
            own = replace(self, findings=self.findings.for_another_file())
            documents[path, given_name] = [*own.parse(path, given_name, format_)], own.findings
        entries, findings = documents[path, given_name]
        self.findings.add(findings)
        yield from entries

    def parse(
        self, path: Path, given_name: str, format_: FileFormat, origin: Origin | None = None
    ) -> Iterator[Entry]:
        name = readable(given_name)
        if is_damaged(os.fsencode(given_name).decode("utf-8", "surrogateescape")):
            yield ImportFault(name, "its name is not UTF-8 text")
            return
        options = self.options
        title = readable(path.stem).strip()
        is_piped = origin is not None and not origin.trail
        if is_piped or _MEANINGLESS_NAME.fullmatch(title):
            title = ""
        file = SourceFile(
            path,
            options.encoding,
            Times(options.date_order),
            is_format_given=options.format is not None,
            header_row=options.header_row,
            projects=options.projects,
            share=options.share,
        )
        origin = origin or Origin.of(path)
        sources = _Sources(origin, name)
        results = format_.read(file)
        if format_.is_for_notes:
            results = read_note(results, file, self.findings.date_orders)
        resolved = path.resolve()
        is_of_export = not is_piped and self.findings.is_in_export(resolved.parent)
        is_empty = True
        is_complete = True
        for each in results:
            is_empty = False
            found = (_fault(each, file) or each) if isinstance(each, Piece) else each
            if isinstance(found, Piece):
                if self._would_overwrite(found):
                    file.note(REPEATED_ID, found.at)
                    found = _without_own_id(found)
                if found.is_personal or (is_of_export and not _has_own_rules(found)):
                    found = _as_personal(found, file)
                for part in _parts(found, title, options.model_tokens):
                    body = _body(part, title, self.extras)
                    body |= sources.fields(part, body)
                    if "previous_source_ids" in body and (local := _local_time(part, body)):
                        body["local_time"] = local
                    if "previous_source_ids" in body and (tags := part.fields.get("tags")):
                        body["file_tags"] = tags
                    item = ImportItem(f"{name}{part.at}", body, origin.trail)
                    if format_.is_document and not is_piped and _is_plain_section(part):
                        dated = time_of_headings(part.titles, options.date_order)
                        item = replace(item, file=resolved, heading_date=dated)
                    yield item
                continue
            if found != Skipped(EMPTY_NOTE):  # `--sync` deletes what an emptied note once had
                is_complete = False
            if isinstance(found, Skipped):
                yield SkippedFile(name, found.reason)
            else:
                yield ImportFault(f"{name}{found.at}", found.error)
        file.note_missing_side(file.sides)
        for text, (at, count) in file.notes.items():
            self.findings.note(text, f"{name}{at}", count)
        if file.is_private and origin.trail:
            self.findings.private |= {origin.trail, origin.earlier_trail}
        if is_complete:
            self.findings.complete.add(origin.trail)
        if is_empty:
            yield SkippedFile(name, EMPTY)

    def _would_overwrite(self, piece: Piece) -> bool:
        """Whether another record has its source id. Only exports have versions of one memory."""
        fields = piece.fields
        text = hash(piece.text)
        if "source_id" not in fields or "id" in fields or fields.get("source_type") == "mem0":
            return False
        identity = hash(tuple(fields.get(name) for name in ("source_id", "source_type", "user_id")))
        return self.findings.identities.setdefault(identity, text) != text


def _is_plain_section(piece: Piece) -> bool:
    """Whether it is a section whose front matter gives it no identity, place or user."""
    own = ("id", "source_id", "idempotency_key", "sequence", "position", "user_id")
    return piece.is_section and piece.conversation is None and piece.fields.keys().isdisjoint(own)


def _has_own_rules(piece: Piece) -> bool:
    """Whether it is a line of `mnemesh export`, or a turn of a coding assistant."""
    return "id" in piece.fields or "transcript" in piece.fields


def _as_personal(piece: Piece, file: SourceFile) -> Piece:
    """A part of a person's own chats or export. A visibility that the file states comes first."""
    if not (file.share or "visibility" in piece.fields):
        file.note(PERSONAL, piece.at)
    defaults = {"visibility": "global" if file.share else "private", "scrub": True}
    return replace(piece, fields=defaults | dict(piece.fields))


def _without_own_id(piece: Piece) -> Piece:
    fields = dict(piece.fields)
    fields["metadata"] = {**fields.get("metadata", {}), "source_id": fields.pop("source_id")}
    return replace(piece, fields=fields)


def _why_not_followed(link: Path, root: Path) -> str:
    if not link.is_dir():
        return "is a broken link"
    return "is a link to another folder" if link.resolve().is_relative_to(root) else LINK_OUT


def _why_skipped(file: Path) -> str:
    suffix = readable(file.suffix.lower())
    if suffix in ARCHIVES:
        return "is an archive; unpack it first"
    hint = f"; convert it to {_CONVERSIONS[suffix]}" if suffix in _CONVERSIONS else ""
    return f"there is no reader for {suffix or 'files without a suffix'}{hint}"


class _UniqueNames:
    """Hands out `name`, `name.2`, and so on, skipping names such as `1.0.2` that are taken."""

    def __init__(self) -> None:
        self._last = Counter[str]()
        self._taken = set[str]()

    def take(self, name: str) -> str:
        while True:
            self._last[name] += 1
            unique = name if self._last[name] == 1 else f"{name}.{self._last[name]}"
            if unique not in self._taken:
                self._taken.add(unique)
                return unique


class _Sources:
    """Gives the pieces of one file their source ids and positions."""

    def __init__(self, origin: Origin, name: str) -> None:
        self._origin = origin
        self._name = name
        self._positions = Counter[str]()
        self._names = _UniqueNames()
        self._earlier_names = _UniqueNames()

    def fields(self, piece: Piece, body: Mapping[str, Any]) -> dict[str, Any]:
        if "id" in body:
            return {}
        origin = self._origin
        part = piece.conversation or ""
        key, *other_keys = _keys(piece)
        is_in_file = part[:1] in ("", "#")
        prefix = f"{origin.path}{part}" if is_in_file else part
        earlier = [
            self._earlier_names.take(label(f"{prefix}#{each}")) for each in (key, *other_keys)
        ]
        if "source_id" in body or "idempotency_key" in body:
            # Earlier releases ignored these fields in tables.
            return {"previous_source_ids": earlier} if "source_id" in body else {}
        fields: dict[str, Any] = {"source_type": body.get("source_type", "file")}
        if is_in_file and origin.trail:
            keys = (key, *other_keys[1 : 1 + len(piece.other_times)])
            names = [self._names.take(f"{part}#{each}") for each in keys]
            fields["source_id"] = origin.source_id(names[0])
            earlier[:0] = [each.source_id(x) for each in (origin, origin.earlier) for x in names]
        else:
            fields["source_id"] = earlier[0]
        if not is_in_file:  # earlier releases read transcripts as plain records of the file
            earlier = [
                *earlier[:1],
                self._earlier_names.take(label(f"{origin.path}#{_digest(piece.text)}")),
            ]
            if piece.raw and not is_damaged(piece.raw):  # they removed fewer secrets from it
                earlier.append(label(f"{prefix}#{_keys(replace(piece, text=piece.raw))[0]}"))
        elif piece.raw or not (piece.titles or piece.key):  # as in the first release
            digest = _digest(piece.raw) if piece.raw and not is_damaged(piece.raw) else key
            earlier.append(label(f"{self._name[-200:]}#{digest}"))
        if piece.earlier_id:
            earlier.append(label(piece.earlier_id))
        if local_keys := _local_keys(piece):
            fields["source_id"], *misread = (
                origin.source_id(self._names.take(f"{part}#{each}"))
                if is_in_file and origin.trail
                else self._earlier_names.take(label(f"{prefix}#{each}"))
                for each in local_keys
            )
            earlier[:0] = misread
        fields["previous_source_ids"] = earlier[:MAX_PREVIOUS]
        if "sequence" not in body and "position" not in body:
            fields["sequence"] = origin.sequence(part) if is_in_file else label(part)
            fields["position"] = self._positions[part]
            self._positions[part] += 1
        return fields


def _keys(piece: Piece) -> list[str]:
    """The id of a piece within its file, then those that an earlier import may have given it."""
    if not _is_named_by_time(piece):
        return [piece.key or " > ".join(piece.titles) or _digest(piece.text)]
    times = dict.fromkeys([piece.fields.get("created_at"), *piece.other_times, None])
    own, *others = _message_keys(piece, (time or "" for time in times))
    return [own, _digest(piece.text), *others]


def _is_named_by_time(piece: Piece) -> bool:
    """Whether it is a message without an id or a heading."""
    is_turn = piece.fields.get("type", "turn" if piece.is_message else None) == "turn"
    return is_turn and not (piece.key or " > ".join(piece.titles))


def _message_keys(piece: Piece, times: Iterable[object]) -> list[str]:
    who = piece.fields.get("who") or ""
    return [_digest(f"{who}\n{time}\n{piece.text}") for time in times]


def _local_keys(piece: Piece) -> list[str]:
    """The keys of a message whose time has no zone, which replace those of `_keys`."""
    times = piece.local_times if _is_named_by_time(piece) else ()
    return [KEY_PREFIX + each for each in _message_keys(piece, times)]


def _local_time(piece: Piece, body: Mapping[str, Any]) -> dict[str, Any] | None:
    """What the node needs to recognise a message that was imported in another zone."""
    if not piece.local_times or body.get("type") != "turn":
        return None
    written = piece.local_times[0]
    found: dict[str, Any] = {"written": written.isoformat()}
    if (keys := _local_keys(piece)) and keys[0] in body["source_id"]:
        found |= {"key": keys[0], "earlier_keys": _message_keys(piece, readings(written))}
    return found


def _digest(text: str) -> str:
    return hashlib.sha256(compose(text).encode()).hexdigest()[:16]


def _with_joined_accents(text: str) -> str:
    """Join the accents that macOS writes as separate characters.

    NFC alone would also replace single characters, such as the variants of kanji in names.
    """
    if is_normalized("NFC", text):
        return text
    runs = groupby(text, partial(is_normalized, "NFC"))
    return "".join(compose("".join(run)) if is_plain else "".join(run) for is_plain, run in runs)


def _titles(piece: Piece, file_title: str) -> tuple[str, ...]:
    titles = (*piece.titles, *piece.caption)
    is_named = not file_title or file_title.casefold() in map(str.casefold, titles[:1])
    return (file_title, *titles) if piece.is_untitled and not is_named else titles


def _hides_file_name(piece: Piece, file_title: str) -> bool:
    """Whether a document has a title of its own that lacks words of its file's name.

    The name is not among `_titles`, whose length decides where a long section is cut. If a cut
    moved, the text of a forgotten part would come back in its neighbour.
    """
    is_whole_file = piece.conversation is None  # unlike a document in an export of chats
    if piece.is_untitled or not (piece.is_section and is_whole_file):
        return False
    return not _words(file_title) <= _words(" ".join(piece.titles[:1]))


def _words(title: str) -> set[str]:
    return {*re.findall(r"[^\W_]+", compose(title).casefold())}


def _parts(piece: Piece, file_title: str, model_tokens: int | None) -> Iterator[Piece]:
    """The piece, or its parts if the model would not read all of a section."""
    is_named = not piece.fields.keys().isdisjoint(("id", "source_id", "idempotency_key"))
    if model_tokens is None or not piece.is_section or is_named:
        yield piece
        return
    headings = " > ".join(_titles(piece, file_title))
    first, *others = fitted(piece.whole or piece.text, headings, model_tokens)
    yield replace(piece, whole=first)
    for number, text in enumerate(others, 2):
        yield replace(piece, text=text, whole=None, raw=None, key=f"{_keys(piece)[0]}~{number}")


def _body(piece: Piece, file_title: str, extras: Mapping[str, Any]) -> dict[str, Any]:
    """The import line for a piece: its fields, its headings and text, and `extras`."""
    body = {name: value for name, value in piece.fields.items() if value is not None}
    titles = _titles(piece, file_title)
    body["content"] = piece.whole or piece.text
    if titles:
        section = " > ".join(titles)
        heading = f"{file_title} > {section}" if _hides_file_name(piece, file_title) else section
        body["content"] = f"{heading}\n\n{body['content']}"
        body["metadata"] = {"section": section} | body.get("metadata", {})
    if "id" not in body and "transcript" not in body:  # the hooks store a text as it is
        body["content"] = _with_joined_accents(body["content"])
    if extras.get("project"):
        body["to_project"] = extras["project"]
    if kind := extras.get("type") or ("turn" if piece.is_message else None):
        body.setdefault("type", kind)
    if piece.is_message and body["type"] != "turn":  # the node scrubs a turn unasked
        body.setdefault("scrub", True)
    if extras.get("tags") and isinstance(listed := body.get("tags", []), list):
        body["tags"] = [*listed, *(tag for tag in extras["tags"] if tag not in listed)]
    return body


def _fault(piece: Piece, file: SourceFile) -> Fault | None:
    if not piece.text.strip():
        return Fault(piece.at, "content is required")
    if len(piece.text.encode("utf-8", "replace")) > MAX_BYTES:
        return Fault(piece.at, f"content exceeds {MAX_BYTES} bytes")
    try:
        texts = [piece.text, piece.whole, piece.titles, piece.caption]
        every = [texts, piece.fields, piece.conversation, piece.key]
        json.dumps(every, ensure_ascii=False, allow_nan=False).encode()
    except UnicodeEncodeError as error:
        if not "\udc80" <= error.object[error.start] <= "\udcff":  # not an undecodable byte
            return Fault(piece.at, "contains a character that cannot be stored")
        return Fault(_line_of_damage(piece), file.damage)
    except ValueError:
        return Fault(piece.at, "contains NaN or an infinite number")
    return None


def _line_of_damage(piece: Piece) -> str:
    """`:line` of the first line with undecodable bytes; `piece.at` if that is no line number."""
    lines = piece.text.split("\n")
    first = next((at for at, line in enumerate(lines) if is_damaged(line)), 0)
    number = piece.at.removeprefix(":")
    return f":{int(number) + first}" if number.isdecimal() else piece.at

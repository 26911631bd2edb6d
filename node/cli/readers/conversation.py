"""Extracts text, speaker and time from chat messages, under the field names of many exports."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any, Final

from node.cli.readers.piece import Fault, Piece, ReadResult
from storage.model import MAX_AHEAD

TEXT: Final = ("content", "text", "message", "body", "Contents")
SPEAKER: Final = (
    *("who", "speaker", "author", "name", "from", "role"),
    *("sender", "sender_name", "sender_full_name", "user", "username", "creator"),
)
WRITER: Final = tuple(name for name in SPEAKER if name != "name")
"""Author fields of records other than messages, where `name` is not a person."""
TIME: Final = (
    *("created_at", "timestamp", "time", "date", "ts", "create_time", "created"),
    *(
        "timestamp_ms",
        "origin_server_ts",
        "Timestamp",
        "createdAt",
        "created_date",
        "createdDateTime",
    ),
)
"""Field names of a message's time; the first that exists is used."""
ID: Final = ("id", "uuid", "message_id", "event_id", "ID", "ts")
_NAMES: Final = (
    "nickname",
    "display_name",
    "real_name",
    "global_name",
    "displayName",
    "name",
    "username",
    "role",
)
_PART_TEXT: Final = ("text", "parts", "body", "content")
_HIDDEN_PARTS: Final = frozenset(
    {"thinking", "reasoning", "thoughts", "tool_use", "tool_result", "tool_call", "image_url"}
)
_GOOGLE_CHAT: Final = "%A, %B %d, %Y at %I:%M:%S %p %Z"
_NUMBER: Final = re.compile(r"\d{9,19}(?:\.\d{1,9})?")


def list_if_any(value: Any, fits: Callable[[dict[str, Any]], bool]) -> list[Any]:
    """`value` as a list if any element is an object that satisfies `fits`, else an empty list."""
    every = value if isinstance(value, list) else [value]
    return every if any(isinstance(each, dict) and fits(each) for each in every) else []


def first_of(message: Mapping[str, Any], names: Iterable[str]) -> Any:
    """The value of the first field that exists and is not null."""
    return next((message[name] for name in names if message.get(name) is not None), None)


def text_of(content: Any, between: str = "\n\n") -> str:
    """The text of message content: a string, a list of parts, or an object with either.

    Images, reasoning and tool calls have no text.
    """
    if isinstance(content, str):
        return content
    if isinstance(content, list):
        return between.join(filter(None, (text_of(part, between) for part in content)))
    if isinstance(content, dict) and str(content.get("type")) not in _HIDDEN_PARTS:
        return text_of(first_of(content, _PART_TEXT), between)
    return ""


def speaker_of(author: Any) -> str | None:
    """The speaker's name, from a string or an object with a name field. Raises ValueError."""
    if isinstance(author, dict):
        if isinstance(author.get("user"), dict):  # Teams
            author = author["user"]
        author = next((author[name] for name in _NAMES if author.get(name)), None)
    if not isinstance(author, str | None):
        raise ValueError("the speaker is not text")
    return author


def _moment(text: str) -> datetime:
    """Parse a time in ISO 8601 or in the format of Google Chat. Raises ValueError."""
    if text.endswith("M UTC"):
        return datetime.strptime(text, _GOOGLE_CHAT).replace(tzinfo=UTC)
    return datetime.fromisoformat(text)


def time_of(value: Any, *, is_local: bool = False) -> str | None:
    """Convert ISO 8601, or Unix seconds, milliseconds or microseconds, to ISO 8601.

    With `is_local`, a naive time is local time. Raises ValueError, also for a time too far in the
    future.
    """
    if value is None:
        return None
    try:
        if isinstance(value, str) and _NUMBER.fullmatch(value.strip()):
            value = float(value)
        if isinstance(value, str):
            moment = _moment(" ".join(value.split()))
        elif isinstance(value, int | float) and not isinstance(value, bool):
            while 1e11 < abs(value) < 1e20:
                value /= 1000
            moment = datetime.fromtimestamp(value, UTC)
        else:
            raise ValueError
        if moment.tzinfo is None:
            if not is_local:
                raise ValueError
            moment = moment.astimezone()
    except (ValueError, OverflowError, OSError):
        raise ValueError(
            "the time is invalid: expected ISO 8601 with a time zone, or seconds since 1970"
        ) from None
    if moment > datetime.now(UTC) + MAX_AHEAD:
        raise ValueError("the time is more than 24 hours ahead")
    return moment.isoformat(timespec="milliseconds")


def turn(at: str, text: str, who: str | None, time: str | None, **more: Any) -> Piece:
    """Build the Piece (memory to import) of a chat message.

    `at` is its location in the file; `more` has further fields.
    """
    return Piece(at, text, fields={"type": "turn", "who": who, "created_at": time} | more)


def turns(
    messages: Iterable[Any], conversation: str | None = None, title: object = None
) -> Iterator[ReadResult]:
    """Yield a Piece for each message with text, in order; a Fault for an invalid one.

    `conversation` identifies the conversation across files. Naive times are local time; an
    unparsable time is kept as metadata.
    """
    about = {"title": title} if title and isinstance(title, str) else {}
    for number, message in enumerate(messages, 1):
        at = f"[{number}]"
        if not isinstance(message, dict):
            yield Fault(at, "is not a message")
            continue
        text = text_of(first_of(message, TEXT))
        if not text.strip():
            continue
        metadata, given = dict(about), first_of(message, TIME)
        try:
            time = time_of(given, is_local=True)
        except ValueError:
            time, metadata["time"] = None, str(given)
        try:
            who = speaker_of(first_of(message, SPEAKER))
        except ValueError as error:
            yield Fault(at, str(error))
            continue
        key = first_of(message, ID)
        piece = turn(at, text, who, time, metadata=metadata or None)
        yield replace(piece, conversation=conversation, key=None if key is None else str(key))


def branch(parents: Mapping[str, str | None], last: str | None) -> list[str]:
    """The path from the root to a message, following parent links."""
    path: dict[str, None] = {}
    while last is not None and last in parents and last not in path:
        path[last] = None
        last = parents[last]
    return [*reversed(path)]

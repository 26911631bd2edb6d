"""Turns the messages of a conversation into pieces."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from typing import Any, Final

from mnemesh.scrub import scrub, without_context
from node.importing.parsers.content import first_of, speaker_of, without_citations
from node.importing.parsers.piece import Fault, Piece, ReadResult, SourceFile
from node.importing.parsers.record import (
    RESTRICTING,
    SPEAKER,
    TEXT,
    TIME,
    Shape,
    field_name,
    read_record,
    text_in,
)
from node.importing.parsers.sides import Content, Sides
from node.importing.parsers.textless import content_of

NO_TEXT: Final = "left out: notices, tool calls, attachments and other messages without text"
_ID: Final = ("id", "uuid", "message_id", "event_id", "ID", "ts")
_READ: Final = frozenset(
    {*TEXT, *SPEAKER, *TIME, *RESTRICTING, "tags", "importance", "pinned", "scope", "metadata"}
)
"""Other fields of a message are the application's own, such as reactions and avatars."""


@dataclass(frozen=True, slots=True)
class Extracted:
    """The fields that a reader took from a message, and the message as the export has it."""

    fields: dict[str, Any]
    original: object = None  # None if its text is left out on purpose, as that of a notice is


def content_in(message: Extracted) -> Content:
    """What a message holds. A context that mnemesh had added to it does not count as text."""
    text = text_in(message.fields)
    if not text:
        return content_of(message.original)
    return Content.TEXT if without_context(text).strip() else Content.OTHER


def list_if_any(value: Any, fits: Callable[[dict[str, Any]], bool]) -> list[Any]:
    """`value` as a list if any element is an object that satisfies `fits`, else an empty list."""
    every = value if isinstance(value, list) else [value]
    return every if any(isinstance(each, dict) and fits(each) for each in every) else []


def oldest_first[T](messages: list[T], time_of: Callable[[T], Any]) -> list[T]:
    """Messages with ISO times in the order of their chat, since an API may list them backwards."""
    times = [time for time in map(time_of, messages) if isinstance(time, str)]
    return messages[::-1] if times and times[0] > times[-1] else messages


def turn(message: Mapping[str, Any], at: str, file: SourceFile) -> Piece | Fault:
    """The piece for one message."""
    found = read_record(message, at, file, Shape.MESSAGE)
    if isinstance(found, Fault):
        return found
    whole = without_citations(found.text) if found.fields.get("who") == "assistant" else None
    return replace(found, fields={**found.fields, "type": "turn"}, whole=whole)


def turns(
    messages: Iterable[Any],
    file: SourceFile,
    conversation: str | None = None,
    title: object = None,
    *,
    is_of_team: bool = False,
) -> Iterator[ReadResult]:
    """A piece for each message with text; `conversation` is an id that holds across files.

    They count as a person's own, unless the export shows that they are from a team's channel.
    """
    about = {"title": scrub(title)} if title and isinstance(title, str) else {}
    unread: set[str] = set()
    sides = Sides()
    for number, given in enumerate(messages, 1):
        at = f"[{number}]"
        if not isinstance(given, dict | Extracted):
            yield Fault(at, "is not a message")
            continue
        extracted = given if isinstance(given, Extracted) else Extracted(given, given)
        message = extracted.fields
        content = content_in(extracted)
        sides.add(_speaker(message), content)
        if content is not Content.TEXT:
            file.note(NO_TEXT)
            continue
        known = {name: value for name, value in message.items() if field_name(name) in _READ}
        unread.update(name for name in message.keys() - known.keys() if message[name])
        found = turn(about | known, at, file)
        key = first_of(message, _ID)
        if isinstance(found, Piece):
            found = replace(
                found,
                conversation=conversation,
                key=None if key is None else str(key),
                is_personal=not is_of_team,
            )
        yield found
    file.note_missing_side(sides)
    if names := sorted(unread - {*_ID, "type"}):
        file.note(f"left out: the message fields {', '.join(names)[:200]}")


def _speaker(message: Mapping[str, Any]) -> str | None:
    try:
        return speaker_of(first_of(message, ("role", *SPEAKER)))
    except ValueError:  # `turn` reports this for a message with text
        return None


def branch(parents: Mapping[str, str | None], last: str | None, file: SourceFile) -> list[str]:
    """The path from the root to a message, following parent links."""
    path: dict[str, None] = {}
    while last is not None and last in parents and last not in path:
        path[last] = None
        last = parents[last]
    file.note("left out: messages that were edited or regenerated", count=len(parents) - len(path))
    return [*reversed(path)]

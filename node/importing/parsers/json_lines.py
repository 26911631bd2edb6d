"""JSON Lines: memories, messages, conversations, agent transcripts and MCP memory files."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import replace
from itertools import chain, islice
from typing import Any, Final

from node.importing.parsers import exports, mcp_memory, message_list
from node.importing.parsers.assistants import claude_code, codex
from node.importing.parsers.piece import Fault, Piece, ReadResult, Skipped, SourceFile
from node.importing.parsers.record import read_record
from node.text_files import TextError, parse_json
from storage.users import is_user_record

_TRANSCRIPTS: Final = (claude_code, codex)
_SNIFFED: Final = 200
"""Leading lines in which a transcript must identify itself; new releases add events to its top."""


def read(file: SourceFile) -> Iterator[ReadResult]:
    """The memory or messages of each line. A file that is one indented value is read as JSON."""
    first = next((line for _, line in file.read_lines()), "")
    if isinstance(first, str) and (first.lstrip().startswith("[") or first.strip() == "{"):
        yield from exports.read_file(file)
        return
    lines = _parsed(file.read_lines())
    head = [*islice(lines, _SNIFFED)]
    objects = [value for _, value in head if isinstance(value, dict)]
    kind = next((each for each in _TRANSCRIPTS if any(map(each.fits, objects))), None)
    transcript = kind and kind.Transcript(file)
    for at, value in chain(head, lines):
        if transcript and isinstance(value, dict):
            transcript.read(value, at)
        else:
            yield from read_value(value, at, file)
    if transcript:
        yield from transcript.pieces()


def _parsed(lines: Iterable[tuple[int, str | TextError]]) -> Iterator[tuple[str, Any]]:
    for number, line in lines:
        yield f":{number}", parse_line(line)


def parse_line(line: str | TextError) -> Any:
    """The value of a line, or a TextError."""
    try:
        return line if isinstance(line, TextError) else parse_json(line)
    except TextError as error:
        return error


def read_value(value: Any, at: str, file: SourceFile) -> Iterator[ReadResult]:
    """The memories of a parsed line; `at` is its location, such as `:12`."""
    if isinstance(value, TextError):
        yield Fault(at, str(value))
    elif is_user_record(value):
        file.note("left out: records of a user's export that are no memories", at)
    elif mcp_memory.fits(value):
        yield from mcp_memory.read(value, at, file)
    elif isinstance(value, dict) and message_list.conversations(value):
        for found in message_list.read(value, file):
            if isinstance(found, Piece):
                found = replace(found, conversation=f"#{at}")
            yield found if isinstance(found, Skipped) else replace(found, at=f"{at}{found.at}")
    elif isinstance(value, dict) and isinstance(value.get("results"), list) and len(value) == 1:
        yield from exports.read_value(value, file)  # mem0, piped
    else:
        yield read_record(value, at, file)

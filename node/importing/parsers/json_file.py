"""`.json` files: one JSON value, or JSON Lines under the wrong name."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice

from node.importing.parsers import exports, json_lines
from node.importing.parsers.piece import ReadResult, SourceFile
from node.text_files import TextError, parse_json


def read(file: SourceFile) -> Iterator[ReadResult]:
    """The memories or messages of a file."""
    return json_lines.read(file) if _has_lines(file) else exports.read_file(file)


def _has_lines(file: SourceFile) -> bool:
    """Whether the first line is a whole object and more follows, as in older MCP memory files."""
    lines = [line for _, line in islice(file.read_lines(), 2)]
    if not lines or not isinstance(lines[0], str) or not lines[0].lstrip().startswith("{"):
        return False
    if len(lines) == 1 and len(lines[0]) > 1 << 16:
        return False
    try:
        first = parse_json(lines[0])
    except TextError:
        return False
    return len(lines) > 1 or first.get("type") == "entity"

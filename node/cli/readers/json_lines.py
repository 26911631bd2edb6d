"""JSON lines: memories, chat messages, and lists of messages as `{"messages": [...]}`."""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import replace

from node.cli.readers import json_file, message_list
from node.cli.readers.piece import Fault, Piece, ReadResult, Skipped, SourceFile
from node.cli.readers.record import read_record


def read(file: SourceFile) -> Iterator[ReadResult]:
    """Yield each line's memory or messages; a file that starts with `[` is read as JSON."""
    for number, line in file.read_lines():
        if number == 1 and line.lstrip().startswith("["):
            yield from json_file.read(file)
            return
        yield from read_line(line, f":{number}")


def read_line(line: str, at: str) -> Iterator[ReadResult]:
    """The memory or the messages of a line; `at` is its location in the file, such as `:12`."""
    try:
        value = json.loads(line)
    except (ValueError, RecursionError):
        yield Fault(at, "is not JSON")
        return
    if not isinstance(value, dict) or not message_list.conversations(value):
        yield read_record(value, at)
        return
    for found in message_list.read(value):
        if isinstance(found, Piece):
            found = replace(found, conversation=f"#{at}")
        yield found if isinstance(found, Skipped) else replace(found, at=f"{at}{found.at}")

"""Chats with one message a line: `[TIME] WHO: TEXT`, or a JSON object."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from node.cli.readers import json_lines
from node.cli.readers.conversation import time_of, turn
from node.cli.readers.piece import Fault, ReadResult, SourceFile

_MESSAGE: Final = re.compile(
    r"(?:\[(?P<time>[^\]]{1,64})\]\s*)?(?P<who>[^:\[\]]{1,80}):\s+(?P<text>.*)"
)


def read(file: SourceFile) -> Iterator[ReadResult]:
    """Yield one message per line, or a Fault for an invalid line."""
    for number, line in file.read_lines():
        at = f":{number}"
        message = _MESSAGE.fullmatch(line.strip())
        if line.lstrip().startswith("{"):
            yield from json_lines.read_line(line, at)
        elif message is None:
            yield Fault(at, "is not a chat message: expected `[TIME] WHO: TEXT` or `WHO: TEXT`")
        else:
            try:
                time = time_of(message["time"])
            except ValueError as error:
                yield Fault(at, str(error))
            else:
                yield turn(at, message["text"], message["who"].strip(), time)

"""Chats with one message per line: `[TIME] WHO: TEXT`, or a JSON object."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from node.importing.parsers import json_lines
from node.importing.parsers.conversation import turn
from node.importing.parsers.piece import Fault, ReadResult, SourceFile

_MESSAGE: Final = re.compile(
    r"(?:\[(?P<time>[^\]]{1,64})\]\s*+)?(?P<who>[^:\[\]]{1,80}):\s+(?P<text>.*)"
)


def read(file: SourceFile) -> Iterator[ReadResult]:
    """One message per line."""
    for number, line in file.read_lines():
        at = f":{number}"
        if not isinstance(line, str) or line.lstrip().startswith("{"):
            yield from json_lines.read_value(json_lines.parse_line(line), at, file)
        elif message := _MESSAGE.fullmatch(line.strip()):
            yield turn(message.groupdict() | {"who": message["who"].strip()}, at, file)
        else:
            yield Fault(at, "is not a chat message: expected `[TIME] WHO: TEXT` or `WHO: TEXT`")

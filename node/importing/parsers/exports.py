"""Application exports and lists of memories in JSON, recognised by their content."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from dataclasses import replace
from typing import IO, Any, Final

from node.importing.parsers import letta, mcp_memory, message_list, meta, slack, telegram, zep
from node.importing.parsers.assistants import (
    chatgpt,
    claude,
    claude_memory,
    gemini,
    grok,
    open_webui,
)
from node.importing.parsers.piece import Fault, Piece, ReadResult, Skipped, SourceFile
from node.text_files import MIB, TextError, check_json, parse_json, too_large

MAX_BYTES: Final = 64 * MIB
"""A larger file must be a list, which is then parsed one element at a time."""
MAX_ELEMENT: Final = 16 * MIB
EXPORTS: Final = (
    chatgpt.READER,
    claude.READER,
    claude_memory.READER,
    gemini.READER,
    grok.READER,
    open_webui.READER,
    telegram.READER,
    slack.READER,
    meta.READER,  # Messenger and Instagram
    mcp_memory.READER,
    letta.READER,
    zep.READER,
    message_list.READER,
    message_list.RECORD_READER,
)
UNKNOWN: Final = "is neither a chat export nor a list of memories"
_BETWEEN: Final = re.compile(r"[\s,]*")


def read_file(file: SourceFile) -> Iterator[ReadResult]:
    """The conversations or memories of a file that holds one JSON value."""
    if file.path.stat().st_size > MAX_BYTES:
        yield from _read_large(file)
    else:
        value = parse_json(file.read(MAX_BYTES))
        file.has_several_users = open_webui.has_several_users(open_webui.records_in(value))
        yield from read_value(value, file)


def read_value(value: Any, file: SourceFile) -> Iterator[ReadResult]:
    """Read a value with the first matching parser; a damaged conversation does not stop others."""
    for parser in EXPORTS:
        if conversations := parser.conversations(value):
            break
    else:
        yield Skipped(UNKNOWN)
        return
    for number, conversation in enumerate(conversations, 1):
        at = f"[{number}]" if len(conversations) > 1 else ""
        try:
            for found in parser.read(conversation, file):
                if isinstance(found, Piece) and parser.is_personal:
                    found = replace(found, is_personal=True)
                yield found if isinstance(found, Skipped) else replace(found, at=f"{at}{found.at}")
        except (AttributeError, KeyError, TypeError, ValueError) as error:
            yield Fault(at, f"is damaged: {type(error).__name__} {error}")


def _read_large(file: SourceFile) -> Iterator[ReadResult]:
    are_users_known = False
    with file.open() as stream:
        for number, element in enumerate(_elements(stream), 1):
            if not are_users_known and open_webui.fits(element):
                with file.open() as whole_list:
                    file.has_several_users = open_webui.has_several_users(_elements(whole_list))
                are_users_known = True
            for found in read_value([element], file):
                if not isinstance(found, Skipped):
                    yield replace(found, at=f"[{number}]{found.at}")
                elif number == 1:
                    yield found
                    return
                else:
                    file.note("left out: list elements without text", f"[{number}]")


def _elements(stream: IO[str]) -> Iterator[Any]:
    """The elements of a JSON list. Raises TextError."""
    decoder = json.JSONDecoder()
    text = stream.read(MIB).lstrip()
    start = 1
    if not text.startswith("["):
        raise too_large(MAX_BYTES)
    while True:
        start = _BETWEEN.match(text, start).end()  # type: ignore[union-attr]
        if text.startswith("]", start):
            return
        try:
            element, end = decoder.raw_decode(text, start)
        except ValueError:  # probably cut off by the end of the buffer
            text = text[start:]
            start = 0
            if len(text) > MAX_ELEMENT:
                raise TextError(
                    f"has a list element that is invalid or exceeds {MAX_ELEMENT // MIB} MiB"
                ) from None
            if not (more := stream.read(max(MIB, len(text)))):
                raise TextError("is not JSON: the list is damaged or truncated") from None
            text += more
        else:
            check_json(text[start:end])
            start = end
            yield element

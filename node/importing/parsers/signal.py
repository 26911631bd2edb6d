"""Signal: `chat.md` written by signal-export, which has WhatsApp's line format."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from node.importing.parsers import whatsapp
from node.importing.parsers.piece import Piece, ReadResult, SourceFile

_ADDED: Final = re.compile(
    r"(?:^|\n)\(- .* -\)(?=\s|\Z)|(?:^|\n)\(\( .* \)\)(?=\s|\Z)"
    r"|!?\[[^\[\]\n]*\]\(\./media/[^\[)\n]*\)"
)
"""Reactions, stickers and attachments, which signal-export writes into the text."""
_TIME: Final = re.compile(r"^\[\d{4}-\d\d-\d\d \d\d:\d\d(?::\d\d)?\] ([^:\n]{1,100}:)?", re.M)
_NOTICES: Final = frozenset({"", "Incoming call", "Outgoing call"})


def fits(text: str) -> bool:
    """Whether a Markdown file starts with a message, and every line with a time is one."""
    times = _TIME.findall(text) if _TIME.match(text.lstrip()) else []
    return bool(times) and all(times)


def read(text: str, file: SourceFile) -> Iterator[ReadResult]:
    """The messages, without reactions and attachments."""
    file.note("guessed: this is a Signal chat; --format markdown reads it as a document")
    for found in whatsapp.read_messages(text, file):
        if isinstance(found, Piece):
            said, count = _ADDED.subn("", found.text)
            found = replace(found, text=said.strip())
            if count or found.text in _NOTICES:
                file.note("left out: reactions, attachments and calls", found.at)
        if not isinstance(found, Piece) or found.text not in _NOTICES:
            yield found

"""Signal: `chat.md` written by signal-export, which has WhatsApp's line format."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from node.cli.readers import whatsapp
from node.cli.readers.piece import Piece, ReadResult

_ADDED: Final = re.compile(
    r"(?:^|\n)\(- .* -\)(?=\s|\Z)|(?:^|\n)\(\( .* \)\)(?=\s|\Z)"
    r"|!?\[[^\[\]\n]*\]\(\./media/[^\[)\n]*\)"
)
"""Reactions, stickers and attachments, which signal-export writes into the text."""
_NOTICES: Final = frozenset({"", "Incoming call", "Outgoing call"})


def read(text: str) -> Iterator[ReadResult]:
    """The user messages, without reactions or attachments. `whatsapp.fits` accepts this format."""
    for found in whatsapp.read(text):
        if isinstance(found, Piece):
            found = replace(found, text=_ADDED.sub("", found.text).strip())
        if not isinstance(found, Piece) or found.text not in _NOTICES:
            yield found

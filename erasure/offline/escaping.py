"""Keeps control characters from a terminal."""

from __future__ import annotations

import re

_CONTROL = re.compile("[\x7f-\x9f]")


def escaped(text: str) -> str:
    """JSON text with DEL and the C1 controls escaped, which JSON allows and terminals interpret."""
    return _CONTROL.sub(lambda match: f"\\u{ord(match[0]):04x}", text)


def printable(text: str) -> str:
    """`text` with control characters replaced, since a terminal would interpret them."""
    return "".join(one if one.isprintable() else "\N{REPLACEMENT CHARACTER}" for one in text)

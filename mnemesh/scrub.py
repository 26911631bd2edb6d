"""Removes from a message what must not be stored: injected context, private text, credentials.

The hook imports this before each prompt, so it needs only `re`.
"""

from __future__ import annotations

import re

from mnemesh.credentials import REDACTED as REDACTED
from mnemesh.credentials import without_credentials as without_credentials

TAG = "mnemesh-context"
"""The element that encloses a context."""

_BLOCK = rf"(?s)<{TAG}>(?:(?!<{TAG}>).)*?</{TAG}>\n*"
_PRIVATE = r"(?i)<\s{0,8}(/?)\s{0,8}private(?:\s[^<>]{0,200})?>"


def without_context(text: str) -> str:
    """The text without the contexts that were injected into it."""
    if "<" not in text or TAG not in text:  # a single character is ten times faster to rule out
        return text
    return re.sub(_BLOCK, "", text)


def without_private(text: str) -> str:
    """The text without its `<private>` elements; one that is never closed extends to the end."""
    kept = []
    depth = 0
    start = 0
    for tag in re.finditer(_PRIVATE, text):
        if not tag[1]:
            if not depth:
                kept.append(text[start : tag.start()])
            depth += 1
        elif depth:
            depth = depth - 1
            start = tag.end()
    return "".join(kept if depth else [*kept, text[start:]])


def scrub(text: str) -> str:
    """What may be stored of a message."""
    return without_credentials(without_private(without_context(text))).strip()

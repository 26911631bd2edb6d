"""Removes from a message what must not be stored: contexts, private text, files, credentials.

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
_BASE64 = (
    r"[A-Za-z0-9+/%_-]{16,}+"
    r"(?:\r?\n[A-Za-z0-9+/]{60,}+)*"  # wrapped lines
    r"""(?:\r?\n[A-Za-z0-9+/]*+(?==+(?!\w)|[)"]|'(?!\w)))?=*"""  # the last one, if it has an end
)
_PARAMETERS = r"(?:;[\w=.%+-]{1,200}){0,4}"
_SVG = r"(?:<|%3[Cc])svg(?:(?!data:)[^\n])*?(?:/|%2[Ff])svg(?:>|%3[Ee])"
EMBEDDED = (
    r"(?m)(?:^\[[^\[\]\n]{1,100}\]: ?<?)?"  # Google Docs defines its images as link references
    rf"data:(?:(?:[\w.+-]{{1,40}}/[\w.+-]{{1,80}})?{_PARAMETERS};base64,{_BASE64}"
    rf"|image/svg\+xml{_PARAMETERS},{_SVG})"
    r"(?:>$)?"
)
"""A picture or another file as a data URL."""


def may_have_embedded(text: str) -> bool:
    """Whether EMBEDDED can match, which is much faster to tell."""
    return ";base64," in text or "data:image/svg" in text


def without_embedded(text: str) -> str:
    """The text without the pictures and files that it has as data URLs."""
    return re.sub(EMBEDDED, "", text) if may_have_embedded(text) else text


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
    said = without_embedded(without_context(text))
    return without_credentials(without_private(said)).strip()

"""Removes from a message what must not be stored: contexts, private text, files, credentials.

The hook imports this before each prompt, so it needs only `re` and `zlib`.
"""

from __future__ import annotations

import re

from mnemesh.credentials import REDACTED as REDACTED
from mnemesh.credentials import credential_spans, replaced
from mnemesh.credentials import without_credentials as without_credentials
from mnemesh.private_text import private_spans, without_tags
from mnemesh.repeats import fingerprints, repeated_spans

TAG = "mnemesh-context"
"""The element that encloses a context."""

MIN_REPEATED_CHARS = 6
"""A shorter credential is not looked for in replies, where it could stand by chance."""

_BLOCK = rf"(?s)<{TAG}>(?:(?!<{TAG}>).)*?</{TAG}>\n*"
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


def contexts_in(text: str) -> list[str]:
    """The contexts that were injected into a text."""
    return re.findall(_BLOCK, text) if TAG in text else []


def without_private(text: str) -> str:
    """The text without what `<private>` hides."""
    return replaced(text, private_spans(text), "")


def scrub(text: str) -> str:
    """What may be stored of a message."""
    return Scrubber().scrub(text).strip()


class Scrubber:
    """Scrubs the messages of one conversation, and finds what they have hidden in later ones."""

    def __init__(self, hidden: set[int] | None = None) -> None:
        self.hidden = hidden or set()
        """The fingerprints of what was removed; see `repeats.py`."""

    def scrub(self, text: str) -> str:
        """What may be stored of a message. One from which nothing is removed stays as it is."""
        said = without_embedded(without_context(text))
        private = private_spans(said)
        for start, end in private:
            self.hidden.update(fingerprints(without_tags(said[start:end])))
        said = replaced(said, private, "")
        credentials = credential_spans(said)
        for start, end in credentials:
            credential = said[start:end].strip("\\\"'`")
            if len(credential) >= MIN_REPEATED_CHARS and not _is_words(credential):
                self.hidden.update(fingerprints(credential))
        said = replaced(said, credentials, REDACTED)
        return text if said == text else said.strip()

    def without_repeats(self, reply: str) -> str:
        """A scrubbed reply with REDACTED in place of each repetition of what was removed."""
        return replaced(reply, repeated_spans(reply, self.hidden), REDACTED)


def _is_words(credential: str) -> bool:
    """Whether it is like `postgres` or `change-me`, which a reply may well use for other things."""
    return re.fullmatch(r"[A-Za-z][a-z]*(?:[ _.-][A-Za-z][a-z]*)?", credential) is not None

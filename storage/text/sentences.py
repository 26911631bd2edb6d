"""Where the sentences of a text end.

Imports cut documents by rules of their own, because their cuts are stored: a file must be cut in
the same places when a later release imports it again.
"""

from __future__ import annotations

import re
from typing import Final, NamedTuple

from storage.text.lexicon import ABBREVIATIONS, CLOSING_ABBREVIATIONS


def _not_after(words: frozenset[str]) -> str:
    """A pattern that fails after one of these words and its full stop."""
    by_length = ([each for each in sorted(words) if len(each) == n] for n in {*map(len, words)})
    return "".join(rf"(?<!\b(?i:{'|'.join(each)})\.)" for each in by_length)


_AFTER_FULL_STOP: Final = (
    rf"(?<=\.)(?=\s){_not_after(ABBREVIATIONS)}"
    r"(?<!\b(?<!['’])[A-Za-z]\.)(?<![Ss]tr\.)"  # an initial, or a German street
    r"(?!(?:(?<=\b\d\.)|(?<=\b\d\d\.)) [A-Za-z]+ \d)"  # the day in "3. Mai 2020"
    rf"(?:{_not_after(CLOSING_ABBREVIATIONS)}|(?! [a-z]))\s+"
)
_BREAK: Final = re.compile(
    rf"[\n\0]\s*|(?<=[.!?؟。！？])(?:{_AFTER_FULL_STOP}|(?<=[!?؟])\s+|(?<=[。！？])\s*"
    r"|(?<=[.!?]{2})(?=[^\W\d]))"
)
"""What stands between two sentences. A line break ends one, and so does a masking NUL."""


class Span(NamedTuple):
    """A part of a text."""

    start: int
    end: int


def split_sentences(text: str) -> list[str]:
    """The sentences of a text, each with its closing mark."""
    return [*filter(None, map(str.strip, _BREAK.split(text)))]


def sentence_breaks(text: str, start: int, end: int) -> list[Span]:
    """The gaps between the sentences in a part of a text; a gap may be empty."""
    return [Span(*each.span()) for each in _BREAK.finditer(text, start, end)]

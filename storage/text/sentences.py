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
_CLOSING_MARKS: Final = ".!?؟。！？"
_MARK_AND_GAP: Final = re.compile(
    rf"[\n\0{_CLOSING_MARKS}](?:(?<=[\n\0])\s*|(?![\n\0])"
    rf"({_AFTER_FULL_STOP}|(?<=[!?؟])\s+|(?<=[。！？])\s*|(?<=[.!?]{{2}})(?=[^\W\d])))"
)
"""What stands between two sentences: group 1 after a closing mark, or else the whole match. A line
break ends a sentence, and so does a masking NUL. The pattern begins with a set of characters,
because `re` skips to one of those several times as fast as it tries each place."""


class Span(NamedTuple):
    """A part of a text."""

    start: int
    end: int


def split_sentences(text: str) -> list[str]:
    """The sentences of a text, each with its closing mark."""
    sentences = []
    start = 0
    for found in _MARK_AND_GAP.finditer(text):
        sentences.append(text[start : found.start(found.lastindex or 0)].strip())
        start = found.end()
    sentences.append(text[start:].strip())
    return [*filter(None, sentences)]


def sentence_breaks(text: str, start: int, end: int) -> list[Span]:
    """The gaps between the sentences in a part of a text; a gap may be empty."""
    if 0 < start <= len(text) and text[start - 1] in _CLOSING_MARKS:
        start -= 1  # the part may begin with a gap
    matches = _MARK_AND_GAP.finditer(text, start, end)
    return [Span(*found.span(found.lastindex or 0)) for found in matches]

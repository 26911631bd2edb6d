"""Recognises hidden text when a reply repeats it word for word.

Only fingerprints are kept: one for each sentence, or for each five words in a row of a longer one.
Fewer words, such as "at the end of", would match by chance.
"""

from __future__ import annotations

import re
import zlib

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator

    from mnemesh.credentials import Span

RUN_WORDS = 5
MIN_CHARS = 3
MAX_HIDDEN = 20_000
"""Fingerprints that a request for a context may have."""
_COMMON_WORDS = frozenset(
    {"yes", "no", "true", "false", "none", "null", "ok", "okay", "fine", "good", "well", "sure"}
    | {"hi", "hello", "thanks", "thank", "please", "help", "sorry", "right", "now", "too", "so"}
    | {"the", "a", "and", "or", "not", "is", "it", "that", "this", "i", "you", "me", "what", "why"}
)
"""A sentence of these alone tells nothing, and any reply may have it."""
_UNSPACED = r"\u0e00-\u0e7f\u3040-\u9fff"
"""Thai, Japanese and Chinese, in which each character counts as a word."""
_WORD = rf"[{_UNSPACED}]|[^\W_{_UNSPACED}]+"
_SENTENCE_END = r"(?<!\b[A-Z][a-z])[.!?;]\s|[\n。！？]"
"""The full stop of a title such as "Dr." ends no sentence."""


def fingerprints(hidden: str) -> Iterator[int]:
    """What a repetition of a text, or of a part of it, has in common with it."""
    for sentence in re.split(_SENTENCE_END, hidden):
        words = re.findall(_WORD, sentence)
        letters = "".join(words)
        is_too_short = len(letters) < MIN_CHARS and letters.isascii()
        if is_too_short or all(word.casefold() in _COMMON_WORDS for word in words):
            continue
        codes = tuple(map(_code, words))
        for first in range(max(len(codes) - RUN_WORDS, 0) + 1):
            yield hash(codes[first : first + RUN_WORDS])


def repeated_spans(text: str, known: set[int]) -> list[Span]:
    """The parts of a text that have one of these fingerprints, in order and without overlaps."""
    if not known:
        return []
    words = [*re.finditer(_WORD, text)]
    codes = tuple(_code(word[0]) for word in words)
    spans: list[Span] = []
    covered_to = -1  # the index of the word after the last span
    for first in range(len(codes)):
        ends = range(min(first + RUN_WORDS, len(codes)), first, -1)
        end = next((each for each in ends if hash(codes[first:each]) in known), None)
        if end is None or end <= covered_to:
            continue
        start = spans.pop()[0] if first <= covered_to else words[first].start()
        spans.append((start, words[end - 1].end()))
        covered_to = end
    return spans


def _code(word: str) -> int:
    """A number, since the hash of a text differs from one run of the hook to the next."""
    return zlib.crc32(word.casefold().encode(errors="replace"))

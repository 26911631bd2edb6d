"""What the ranking needs to know about the wording of a text, as bits. It is read once, when the
text enters a table of rows, and no search reads it again unless a rule is due."""

from __future__ import annotations

import re
from collections.abc import Iterable
from itertools import filterfalse
from string import digits
from typing import Final
from zlib import crc32

from storage.text import dates
from storage.text.languages import LANGUAGES, phrases, words_of
from storage.text.lexicon import ANY_NEGATIONS, CORRECTING, EVENTS, FILLERS, LIKING
from storage.text.terms import text_cache

LENGTH: Final = 0xFFFF
"""The low bits have the number of characters, up to this many."""
ASKS: Final = 1 << 16
"""It has a question mark."""
MAY_NAME_DATE: Final = 1 << 17
PERSONAL: Final = 1 << 18
"""It has a pronoun of the first person. Each of LANGUAGES has a bit, from this one upwards."""
TIMELY: Final = PERSONAL << len(LANGUAGES)
"""It has a time word, with a bit for each language, too."""
MAY_REVISE: Final = TIMELY << len(LANGUAGES)
"""It has a negation or a word of change, as most corrections do."""
UNUSED: Final = MAY_REVISE << 1
"""The lowest of eight bits that are left for the traits of a memory; see `storage/row_table.py`."""
SHAPE: Final = UNUSED << 8
"""The bits from this one upwards have a hash of its words without numbers and dates."""

READ_CHARACTERS: Final = 1_000
LONGEST_REWORDED: Final = 240
"""Characters above which only an equal text says the same."""

_PREFIXES: Final = re.compile(r"\b\w\w\w")
_EMPTY_PREFIXES: Final = frozenset(each[:3] for each in FILLERS | LIKING)
_IN_ANY_LANGUAGE: Final = MAY_REVISE - TIMELY
_SHAPES: Final = (1 << 64) // SHAPE
_DIGITS: Final = re.compile(r"\d+")
_OF_DATES: Final = dates.TRIGGERS | {"am", "pm"}


def _traits_by_word() -> dict[str, int]:
    found = dict.fromkeys(dates.TRIGGERS, MAY_NAME_DATE)
    changes = [word for each in LANGUAGES for word in phrases(each.changes) if word not in EVENTS]
    for word in (*changes, *ANY_NEGATIONS, *CORRECTING):
        found[word] = found.get(word, 0) | MAY_REVISE
    for number, language in enumerate(LANGUAGES):
        for trait, words in (
            (PERSONAL, phrases(language.first_person)),
            (TIMELY, dates.time_words(language)),
        ):
            for word in words:
                found[word] = found.get(word, 0) | trait << number
    return found


_BY_WORD: Final = _traits_by_word()


def traits_of(text: str) -> tuple[int, int]:
    """The traits of a text, and the `signature` of its `prefixes`."""
    length = min(len(text), LENGTH)
    start = text[:READ_CHARACTERS]
    traits, wording = _read(start)
    if len(text) > len(start):
        wording = signature([f"{length} {start}"])
    return traits | length | ASKS * ("?" in text), wording


@text_cache  # the hot graph and the cold index read a new text in turn
def _read(text: str) -> tuple[int, int]:
    words = words_of(text)
    # In a script without spaces, a number is a part of a long word.
    traits = SHAPE * _shape(words if text.isascii() else words_of(_DIGITS.sub(" ", text)))
    for word in _BY_WORD.keys() & words:
        traits |= _BY_WORD[word]
    has_digit = not text.isascii() or any(map(text.__contains__, digits))  # saves two searches
    if has_digit and dates.HAS_YEAR.search(text):
        traits |= MAY_NAME_DATE
    if has_digit and dates.TIME_IN_DIGITS.search(text):
        traits |= _IN_ANY_LANGUAGE
    return traits, signature(prefixes(text))


def _shape(words: Iterable[str]) -> int:
    constant = filterfalse(_OF_DATES.__contains__, filter(str.isalpha, words))
    return crc32(" ".join(constant).encode("utf-8", "surrogatepass")) % _SHAPES


def prefixes(text: str) -> frozenset[str]:
    """The beginnings of a text's content words. Most pairs are told apart by these alone."""
    if len(text) > LONGEST_REWORDED:
        return frozenset((text,))
    return frozenset(_PREFIXES.findall(text.lower())) - _EMPTY_PREFIXES


def signature(words: Iterable[str]) -> int:
    """A set as 64 bits, the same in every process. A long text has several bits to itself."""
    bits = 0
    for word in words:
        code = crc32(word.encode("utf-8", "surrogatepass"))
        bits |= 1 << (code & 63)
        if len(word) > LONGEST_REWORDED:
            bits |= sum({1 << (code >> shift & 63) for shift in (6, 12, 18, 24)})
    return bits

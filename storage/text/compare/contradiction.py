"""Whether two short statements may contradict or replace each other, for a person to review.

These are loose rules on English words, and never hide a statement.
"""

from __future__ import annotations

from typing import Final, Literal

import msgspec

from storage.text.lexicon import ANTONYMS, NUMBERS, STATE_CHANGES
from storage.text.statement import Statement, parse

# Shared words suggest that two statements have one subject. Words such as "the" count too, so a
# single one means nothing, and a weaker sign of a change needs more of them.
_MIN_WORDS_FOR_RISK: Final = 2
"""For a negation or an antonym to be reported as a possible contradiction."""
_MIN_WORDS_AROUND_NUMBERS: Final = 2
"""For a replacement in which only numbers differ, as in "rent is 900" and "rent is 950"."""
_MIN_WORDS_FOR_REPLACEMENT: Final = 3
"""For a replacement with other numbers or a negation, whose other words may differ too."""
_MIN_WORDS_FOR_STATE_CHANGE: Final = 4
"""For a replacement whose only sign is a word of `STATE_CHANGES`."""


class Risk(msgspec.Struct, frozen=True):
    """The result of a check; `overlap` counts the first text's words that are in the second."""

    overlap: int
    reason: Literal["negation_mismatch", "antonym_conflict"] | None = None
    """None: no contradiction was found."""


def contradiction_risk(left: str, right: str) -> Risk:
    """Check whether two texts with common words differ by a negation or an antonym."""
    one = parse(left)
    other = parse(right)
    overlap = _overlap(one, other)
    if overlap < _MIN_WORDS_FOR_RISK:
        return Risk(overlap)
    if one.is_negated != other.is_negated:
        return Risk(overlap, "negation_mismatch")
    for pair in ANTONYMS:
        own, theirs = ({*pair}.intersection(each.compounds) for each in (one, other))
        if len(own) == len(theirs) == 1 and own != theirs:
            return Risk(overlap, "antonym_conflict")
    return Risk(overlap)


def is_likely_supersession(new_text: str, old_text: str) -> bool:
    """Whether a new statement looks like a replacement of an old one."""
    new = parse(new_text)
    old = parse(old_text)
    numbers, former = ({*filter(_is_number, each.compounds)} for each in (new, old))
    has_other_numbers = bool(numbers and former and numbers != former)
    rest, before = ([x for x in each.compounds if not _is_number(x)] for each in (new, old))
    if has_other_numbers and rest == before and len(rest) >= _MIN_WORDS_AROUND_NUMBERS:
        return True
    overlap = _overlap(new, old)
    return overlap >= _MIN_WORDS_FOR_REPLACEMENT and (
        has_other_numbers
        or (overlap >= _MIN_WORDS_FOR_STATE_CHANGE and new.has(STATE_CHANGES))
        or new.is_negated != old.is_negated
    )


def _overlap(one: Statement, other: Statement) -> int:
    known = frozenset(other.compounds)
    return sum(each in known for each in one.compounds)


def _is_number(word: str) -> bool:
    return word.isdigit() or word in NUMBERS

"""Whether two short statements may contradict or replace each other, for a person to review.

These are loose rules on English words, and never hide a statement.
"""

from __future__ import annotations

from typing import Literal

import msgspec

from storage.text.lexicon import ANTONYMS, NUMBERS, STATE_CHANGES
from storage.text.statement import Statement, parse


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
    if overlap < 2:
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
    if has_other_numbers and rest == before and len(rest) >= 2:
        return True
    overlap = _overlap(new, old)
    return overlap >= 3 and (
        has_other_numbers
        or (overlap >= 4 and new.has(STATE_CHANGES))
        or new.is_negated != old.is_negated
    )


def _overlap(one: Statement, other: Statement) -> int:
    known = frozenset(other.compounds)
    return sum(each in known for each in one.compounds)


def _is_number(word: str) -> bool:
    return word.isdigit() or word in NUMBERS

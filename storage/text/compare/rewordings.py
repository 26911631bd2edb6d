"""Whether two texts say the same.

Embeddings cannot decide this: "I like tea" is nearer to "I like coffee" than to many of its
rewordings. So the words decide. Texts that differ in a number, name or negation never say the same.
"""

from __future__ import annotations

from storage.text.lexicon import LIKING
from storage.text.statement import Statement, difference
from storage.text.traits import LONGEST_REWORDED


def is_rewording(one: Statement, other: Statement) -> bool:
    """Whether two short texts differ only in word order, endings and filler words."""
    if one.text == other.text or max(len(one.text), len(other.text)) > LONGEST_REWORDED:
        return one.text == other.text
    if one.tokens == other.tokens:
        return one.particulars == other.particulars
    return len(one.content) > 1 and one.content == other.content and not _differ(one, other)


def resembles(one: Statement, other: Statement, asked: set[str]) -> bool:
    """Whether two texts share half of what they add to the `asked` words."""
    if any(name not in other.text.lower() for name in one.names):  # saves the stems
        return False
    own = one.content - asked
    theirs = other.content - asked
    is_alike = not (own and theirs) or 2 * len(own & theirs) >= min(len(own), len(theirs))
    return is_alike and not _differ(one, other)


def _differ(one: Statement, other: Statement) -> bool:
    """Whether they differ in a number, name, negation or tense, or in one part of a pattern."""
    if one.particulars != other.particulars:
        return True
    names = one.names | other.names
    own, theirs = (
        [name for token in each.tokens if (name := token.removesuffix("s")) in names]
        for each in (one, other)
    )
    if own != theirs:
        return True
    # "The key is in the box" and "The key is on the box", or "... in the car".
    _, left, right, _ = difference(one.tokens, other.tokens)
    if not (left and right) or LIKING.issuperset((*left, *right)):
        return False
    is_swap = len(left) == len(right) > 1 and left[1:-1] == right[1:-1]
    return is_swap or max(len(left), len(right)) <= 2 < len(one.tokens)

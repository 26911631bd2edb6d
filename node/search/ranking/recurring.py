"""Finds turns among the hits that differ at most in their numbers and dates, as polls do. No IO."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from node.search.hits import RecallHit
from storage.row_table import is_ordered
from storage.text.question import Question
from storage.text.traits import SHAPE, traits_of

MIN_RECURRENCES: Final = 12
"""Fewer messages of one shape are more likely to be facts, such as the classes of a week."""


def recurring_turns(hits: Sequence[RecallHit], least: int) -> dict[int, list[RecallHit]]:
    """The turns of each shape that at least `least` of these hits have, in their order."""
    by_shape: dict[int, list[RecallHit]] = {}
    for hit in hits:
        details = hit.memory.details
        if details is not None and details.who is not None and is_ordered(hit.memory):
            by_shape.setdefault(traits_of(hit.memory.content)[0] // SHAPE, []).append(hit)
    return {shape: turns for shape, turns in by_shape.items() if len(turns) >= least}


def tells_apart(question: Question) -> bool:
    """Whether a question may ask for particular ones of such turns, by a time or a number."""
    return bool(question.periods or question.asks_when) or any(map(str.isdigit, question.text))

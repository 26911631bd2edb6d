"""Counts a message that keeps coming, such as an hourly poll, only once. No IO.

Messages are the same if they differ at most in their numbers and dates. The newest one stands for
all, unless the prompt tells them apart: "Invoice 1042 is paid" stays for a prompt with 1042 in it,
and so does the last one of a period that the prompt names.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from node.contexts.columns import NONE, Mask, ScopePlaces, column_at, places_in, previous_turns
from storage.kernels.tables import Scope
from storage.kernels.words import word_bits
from storage.row_table import ENDS_IN_QUESTION, OWN_WORDS, shapes_of
from storage.text.passage_pool import PASSAGE_BYTES
from storage.text.question import Question
from storage.text.quotes import MAX_ANSWER_CHARS
from storage.text.traits import LENGTH

MIN_RECURRENCES: Final = 5
"""Fewer messages of one shape are more likely to be different facts."""
MIN_RECURRING_CHARS: Final = 12
"""A shorter one, such as "yes", means something else each time."""


def are_superfluous(scope: Scope, places: ScopePlaces, questions: Sequence[Question]) -> Mask:
    """Mark the earlier occurrences of recurring messages, and of the short replies to them."""
    is_superfluous = np.zeros(len(places), np.bool_)
    traits = column_at(scope, "traits", places)
    may_recur = traits & LENGTH > MIN_RECURRING_CHARS
    # An assistant's question stays for the sake of each answer to it.
    may_recur &= traits & (ENDS_IN_QUESTION | OWN_WORDS) != ENDS_IN_QUESTION
    shapes = shapes_of(traits)
    ordered = np.sort(shapes[may_recur])
    later = ordered[MIN_RECURRENCES - 1 :]
    frequent = later[later == ordered[: len(later)]]
    if not len(frequent):
        return is_superfluous

    recurs = may_recur & np.isin(shapes, frequent)
    groups = shapes.astype(np.int64) + column_at(scope, "speakers", places)
    positions = column_at(scope, "positions", places)
    previous = previous_turns(column_at(scope, "sequences", places), positions)
    is_short_reply = (traits & OWN_WORDS == 0) & (traits & LENGTH <= PASSAGE_BYTES)
    is_short_reply &= (previous != NONE) & (recurs & (traits & OWN_WORDS > 0))[previous]
    groups[is_short_reply] = ~groups[previous[is_short_reply]]
    is_answer = (previous != NONE) & (
        traits[previous] & (ENDS_IN_QUESTION | OWN_WORDS) == ENDS_IN_QUESTION
    )
    is_answer &= recurs & (traits & LENGTH <= MAX_ANSWER_CHARS)
    groups[is_answer] += shapes[previous[is_answer]].astype(np.int64)  # it needs the same question

    members = places_in(recurs | is_short_reply)
    created = column_at(scope, "created", places[members])
    keys = [groups[members], *_marks_of_prompt(scope, places[members], created, questions)]
    order = np.lexsort((positions[members], created, *keys))
    has_later_equal = np.logical_and.reduce([key[order[:-1]] == key[order[1:]] for key in keys])
    is_superfluous[members[order[:-1][has_later_equal]]] = True
    return is_superfluous


def _marks_of_prompt(
    scope: Scope, places: ScopePlaces, created: NDArray[np.int64], questions: Sequence[Question]
) -> list[NDArray[Any]]:
    """Columns in which two messages differ if the prompt may mean only one of them."""
    marks: list[NDArray[Any]] = []
    for question in questions[:1]:
        marks.append(word_bits(scope, question.words, places))
        marks += [(start <= created) & (created < end) for start, end in question.periods]
    return marks

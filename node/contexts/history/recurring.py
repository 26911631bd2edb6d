"""Counts a message that keeps coming, such as an hourly poll, only once. No IO.

Messages are the same if they differ at most in their numbers and dates. The newest one stands for
all, unless the prompt tells them apart: "Invoice 1042 is paid" stays for a prompt with 1042 in it,
and so does the last one of a period that the prompt names. Of the short replies to such a message,
the newest stays, and so does each different one that the recall has found.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from node.contexts.columns import NONE, Places, ScopePlaces, column_at, places_in, previous_turns
from node.contexts.tables import View
from node.search.ranking.recurring import MIN_RECURRENCES
from storage.kernels.tables import Scope
from storage.kernels.words import word_bits
from storage.row_table import ENDS_IN_QUESTION, OWN_WORDS, shapes_of
from storage.text.passage_pool import PASSAGE_BYTES
from storage.text.question import Question
from storage.text.quotes import MAX_ANSWER_CHARS
from storage.text.traits import LENGTH

MIN_RECURRING_CHARS: Final = 12
"""A shorter one, such as "yes", means something else each time."""


def recurrences(view: View, places: ScopePlaces, questions: Sequence[Question]) -> Places:
    """For each row, the number of messages that it stands for; 0 if another one stands for it."""
    scope = view.scope
    counts = np.ones(len(places), np.intp)
    traits = column_at(scope, "traits", places)
    by_user = traits & OWN_WORDS > 0
    # An assistant's question stays for the sake of each answer to it.
    is_question = (traits & ENDS_IN_QUESTION > 0) & ~by_user
    may_recur = (traits & LENGTH > MIN_RECURRING_CHARS) & ~is_question
    shapes = shapes_of(traits)
    if not len(_frequent(shapes[may_recur])):  # the usual case
        return counts

    positions = column_at(scope, "positions", places)
    previous = previous_turns(column_at(scope, "sequences", places), positions)
    has_previous = previous != NONE
    groups = column_at(scope, "speakers", places) + shapes
    # A short answer means the same only after the same question.
    is_answer = (
        by_user & has_previous & is_question[previous] & (traits & LENGTH <= MAX_ANSWER_CHARS)
    )
    groups[is_answer] += shapes[previous[is_answer]]
    recurs = may_recur & np.isin(groups, _frequent(groups[may_recur]))
    is_reply = ~by_user & has_previous & (recurs & by_user)[previous]
    is_reply &= traits & LENGTH <= PASSAGE_BYTES
    is_reply[previous[is_answer & ~recurs]] = False  # the user has taken it up
    is_found = np.isin(places, view.given)
    is_routine = is_reply & ~is_found & ~recurs
    groups[is_routine] = ~groups[previous[is_routine]]

    members = places_in(recurs | is_reply)
    if not len(members):
        return counts
    created = column_at(scope, "created", places[members])
    keys = [groups[members], *_marks_of_prompt(scope, places[members], created, questions)]
    order = np.lexsort((positions[members], created, *keys))
    has_later_equal = np.logical_and.reduce([key[order[:-1]] == key[order[1:]] for key in keys])
    counts[members[order[:-1][has_later_equal]]] = 0
    newest = np.append(places_in(~has_later_equal), len(order) - 1)
    counts[members[order[newest]]] = np.diff(newest, prepend=-1)
    counts[is_routine] = counts[is_routine] > 0  # they need not be alike
    return counts


def _frequent(values: NDArray[Any]) -> NDArray[Any]:
    """The values that occur MIN_RECURRENCES times or more, some of them repeatedly."""
    ordered = np.sort(values)
    later = ordered[MIN_RECURRENCES - 1 :]
    frequent: NDArray[Any] = later[later == ordered[: len(later)]]
    return frequent


def _marks_of_prompt(
    scope: Scope, places: ScopePlaces, created: NDArray[np.int64], questions: Sequence[Question]
) -> list[NDArray[Any]]:
    """Columns in which two messages differ if the prompt may mean only one of them."""
    marks: list[NDArray[Any]] = []
    for question in questions[:1]:
        marks.append(word_bits(scope, question.words, places))
        marks += [(start <= created) & (created < end) for start, end in question.periods]
    return marks

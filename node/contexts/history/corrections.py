"""Finds what a user later said against a statement of the profile. No IO.

    I'm allergic to hazelnuts.
    Correction: it's walnuts I'm allergic to, not hazelnuts.

The columns name the later messages that have a negation or a word of change, and a vector near
that of the statement. Their texts then decide. A wrong guess only adds a line to the context.
"""

from __future__ import annotations

from typing import Final

import numpy as np

from node.contexts.columns import Places, places_in
from node.contexts.history.candidates import Candidates
from node.contexts.history.values import Values
from storage.model import NO_DETAILS
from storage.text.compare.retractions import may_retract
from storage.text.quotes import MAX_WHOLE_CHARS
from storage.text.standing import statements_of
from storage.text.traits import MAY_REVISE

MIN_CORRECTION_COSINE: Final = 0.3
"""Between vectors without their mean; see `Values`."""
MAX_SUSPECTS: Final = 3
"""The nearest messages that are read for each statement."""


class Corrections:
    """The likely corrections of those statements that a context has looked at."""

    def __init__(self, candidates: Candidates, values: Values) -> None:
        self._candidates = candidates
        self._values = values
        is_quotable = (candidates.lengths <= MAX_WHOLE_CHARS) | candidates.has_statement
        may_revise = candidates.columns.rows["traits"] & MAY_REVISE > 0
        self._revising = places_in(
            may_revise & candidates.by_user & candidates.is_own & is_quotable
        )
        self._suspects: dict[int, list[int]] = {}
        self._confirmed: dict[int, list[int]] = {}

    def suspects(self, statements: Places) -> list[int]:
        """The candidates that must be read to know the corrections of these."""
        if not (len(statements) and len(self._revising)):
            return []
        order = self._candidates.stated_order
        cosines = self._values.cosines_between(statements, self._revising)
        cosines *= order[self._revising] > order[statements, np.newaxis]
        rows, columns = (cosines >= MIN_CORRECTION_COSINE).nonzero()
        nearest_first = (-cosines[rows, columns]).argsort(kind="stable")
        stated = statements[rows[nearest_first]].tolist()
        for at, later in zip(stated, self._revising[columns[nearest_first]].tolist(), strict=True):
            suspects = self._suspects.setdefault(at, [])
            if len(suspects) < MAX_SUSPECTS and later not in suspects:
                suspects.append(later)
        return [later for each in self._suspects.values() for later in each]

    def of(self, at: int) -> list[int]:
        """The corrections of a candidate, and theirs in turn."""
        if at not in self._suspects:
            return []
        if at not in self._confirmed:
            self._confirmed[at] = self._confirm(at)
        return self._confirmed[at]

    def _confirm(self, at: int) -> list[int]:
        memories = self._candidates.memories
        suspects = [each for each in self._suspects[at] if each in memories]
        text = memories[at].content
        statements = statements_of(memories[at].details or NO_DETAILS, text)
        stated = ". ".join(text[each.start : each.end] for each in statements) or text
        found = [later for later in suspects if may_retract(memories[later].content, stated)]
        return list(dict.fromkeys(each for later in found for each in (later, *self.of(later))))

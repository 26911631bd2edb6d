"""Translates a question for the search kernel, and applies the rules that need a text."""

from __future__ import annotations

import math
import re
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final, TypeAlias

from node.search.prepared_query import PreparedQuery
from node.search.ranking.links import names_to_follow, weigh_names
from node.search.ranking.periods import refers_to_period
from node.search.settings import SearchSettings
from storage.filter_columns import speaker_label
from storage.kernels.scores import Query
from storage.kernels.tables import Part
from storage.model import Resident
from storage.rows.search.full_text import WORD_POOL
from storage.text.dates import Period
from storage.text.languages import LANGUAGES
from storage.text.question import ASSISTANTS, MAX_CHARACTERS, USERS, Words
from storage.text.traits import signature
from storage.words.bm25 import term_weights

OVERFETCH: Final = 3
"""Candidates by vector, and by words, for each requested hit."""
POOL_ROWS: Final = 125_000
"""Row count above which `word_pool` grows with its square root."""
_SYMBOL: Final = re.compile(r"[A-Za-z]\w[._]_*[A-Za-z]\w")
"""Part of a name in source code, such as `os.path` or `is_file`."""

Weigh: TypeAlias = Callable[[list[int], int], Sequence[float]]
"""The weight of each term, from the number of rows with it and the number of all rows."""


def word_pool(rows: int) -> int:
    """Matches by words whose cosines are compared, per candidate, for this row count."""
    return round(WORD_POOL * math.sqrt(max(rows / POOL_ROWS, 1)))


def candidates_for(prepared: PreparedQuery, settings: SearchSettings) -> int:
    """How many candidates the search by vector takes, and about how many that by words."""
    return max(prepared.wanted, settings.top_k) * OVERFETCH


class QuestionReader:
    """Builds the query of one kernel call, and answers the kernel's callbacks.

    `record_of` returns None for a cold row that has not been read yet.
    """

    def __init__(
        self, prepared: PreparedQuery, record_of: Callable[[Part, int], Resident | None]
    ) -> None:
        self.question = prepared.question
        """After the call, its periods are those that were searched."""
        self._prepared = prepared
        self._record_of = record_of

    def query(
        self,
        settings: SearchSettings,
        limit: int,
        depth: int,
        rows: int,
        weigh: Weigh | None = None,
    ) -> Query:
        """Build the kernel's query for a search among `rows` rows; see `Query` for the rest."""
        prepared = self._prepared
        question = self.question
        words = [forms[0] for forms in question.words[:64]]
        speakers = list(map(speaker_label, question.speakers))
        if question.speakers in (USERS, ASSISTANTS):
            speakers.append(speaker_label(None))  # a memory without a speaker is the user's own
        wanted = candidates_for(prepared, settings)
        return Query(
            vector=prepared.vector,
            words=question.words,
            background_words=question.aside,
            speaker_mask=_mask_of(words, question.names),
            marked_mask=_mask_of(words, question.marked_among(words)),
            identifier_mask=_mask_of(words, question.identifiers),
            wording=signature([word[:3] for word in words]),
            speakers=speakers,
            periods=question.periods,
            language=LANGUAGES.index(question.language),
            # The meaning of a symbol is no better guide than its words, even if no text has them.
            keeps_alpha=_SYMBOL.search(question.topic, 0, MAX_CHARACTERS) is not None,
            asks_when=question.asks_when,
            is_plain=question.is_plain,
            is_yearly=question.is_yearly,
            follows_names=question.is_sentence and not prepared.all_matches,
            candidate_count=wanted,
            word_pool_size=wanted * word_pool(rows),
            limit=limit,
            depth=depth,
            alpha=settings.alpha,
            weights=settings.weights,
            weigh=weigh or partial(term_weights, question.words),
            text_rules=self,
        )

    def anchor(self, newest_ms: int) -> Sequence[Period] | None:
        """Move periods without a year back to the newest candidate; None if they stay."""
        asked = self.question
        self.question = self.question.anchored([newest_ms])
        return None if asked is self.question else self.question.periods

    def names_period(self, part: Part, row: int) -> bool:
        """Whether a row's text names a date in one of the periods."""
        memory = self._record_of(part, row)
        return memory is not None and refers_to_period(memory, self.question)

    def names_in(self, part: Part, row: int, coverage: float) -> Words:
        """The names by which the best candidate leads to others."""
        return names_to_follow(partial(self._record_of, part, row), coverage, self.question)

    weigh_names = staticmethod(weigh_names)


def _mask_of(words: Sequence[str], chosen: frozenset[str]) -> int:
    """An integer with bit n set if word n is among the chosen ones."""
    if not chosen:
        return 0
    return sum([1 << at for at, word in enumerate(words) if word in chosen])

"""What each memory is worth in the context for a prompt. No IO.

    match = meaning + RECALL_WEIGHT * score in a recall / best score
    value = match + NEIGHBOUR_WEIGHT * match of a neighbour + bonuses - LENGTH_PENALTY * log(length)

`meaning` is the cosine to the prompt, in standard deviations above that of the average candidate.
There are bonuses for the user's own words, for standing statements such as "I am vegan", for
passages with the prompt's words, and for the newest turns.

Length matters as much as meaning: people state facts in few words, and one long answer takes the
room of ten of them. The weights were chosen from a coarse grid on the data of `bench quality`.
"""

from __future__ import annotations

from collections.abc import Container, Sequence
from datetime import datetime
from functools import reduce
from typing import Final

import numpy as np

from node.contexts.columns import Floats, Places, places_in
from node.contexts.history.candidates import Candidates
from node.search.recall import RecallResult
from storage.filter_columns import speaker_label
from storage.kernels.vectors import Centred
from storage.model import to_ms
from storage.text.question import ASSISTANTS, Question

NEIGHBOUR_WEIGHT: Final = 0.25
"""The weight of the better neighbouring turn's match with the prompt; a memory's own has 1."""
RECALL_WEIGHT: Final = 3.0
"""What the best hit of a recall gains. The others gain in proportion to their scores."""
RECALL_WEIGHT_IF_NAMED: Final = 6.0
"""The same for a prompt that names a speaker or a past period, which only a recall understands."""
USER_BONUS: Final = 1.5
STATEMENT_BONUSES: Final = np.array([0, 1, 2, 4, 0, 4, 4], np.float32)
"""Indexed by the `Weight` of a standing statement, which is 0 for any other text."""
LENGTH_PENALTY: Final = 1.3
"""The factor on the logarithm of a text's length."""
ENTRY_OVERHEAD_CHARS: Final = 16
"""Characters that any entry needs besides its text."""
MIN_COUNTED_CHARS: Final = 40
"""A shorter text counts as this long, or "ta" would win by its length alone."""
KEYWORD_WEIGHT: Final = 5.0
"""The weight of the cube of a passage's share of the prompt's words."""
LAST_TURN_BONUS: Final = 4.0
"""The bonus of the last turn, to which a prompt may refer in any words."""
RECENCY_DECAY: Final = 0.8
"""Each earlier turn has this share of the next one's bonus."""
LONG_CHARS: Final = 600
"""The length above which a text can lose its bonus for being recent. Most passages are shorter."""
MIN_UPDATE_COSINE: Final = 0.2
"""The cosine from which a later text may update an earlier one."""
ZEROS_IN_MEAN: Final = 10
"""The mean of a few vectors says little, so this many zero vectors are averaged in."""


class Values:
    """The values of the candidates of one context.

    All texts of one person resemble each other, and a small model mostly sees that. So vectors are
    compared after their mean is subtracted, which leaves what is particular to each.
    """

    def __init__(
        self, candidates: Candidates, recalls: Sequence[RecallResult], now: datetime, newest: Places
    ) -> None:
        """`newest` are the last turns, starting with the very last."""
        self._candidates = candidates
        self._vectors = Centred(candidates.columns.codes, candidates.columns.scales, ZEROS_IN_MEAN)
        self._speakers = candidates.columns.rows["speakers"] * ~candidates.by_user
        self._successors: dict[int, Places] = {}
        meanings = []
        recalled = np.zeros(candidates.count, np.float32)
        for found in recalls:
            prepared = found.prepared
            if prepared is None or not candidates.count:
                continue
            if prepared.has_vector:
                meanings.append(self._vectors.standard_scores(prepared.vector))
            weight = (
                RECALL_WEIGHT_IF_NAMED
                if _names_speaker_or_past(prepared.question, now)
                else RECALL_WEIGHT
            )
            best = max((hit.score for hit in found.hits), default=0.0) or 1.0
            for hit in found.hits:
                if (at := candidates.index.get(hit.memory.id)) is not None:
                    recalled[at] = max(recalled.item(at), weight * hit.score / best)
        meaning = reduce(np.maximum, meanings) if meanings else np.zeros_like(recalled)
        self._meaning_deficits = np.maximum(-meaning, 0)
        match = meaning + recalled
        self._base_values = (
            match
            + NEIGHBOUR_WEIGHT * candidates.of_better_neighbour(match)
            + USER_BONUS * candidates.by_user
        )
        self._recency = np.zeros(candidates.count, np.float32)
        self._recency[newest] = LAST_TURN_BONUS * RECENCY_DECAY ** np.arange(len(newest))

    def of(
        self,
        places: Places,
        weights: Places,
        lengths: Places,
        shares: Floats,
        *,
        has_clear_hit: bool,
    ) -> Floats:
        """Compute the value of one text, whole or quoted, from each of these candidates.

        For each text, `weights` has the weight of its standing statement, `lengths` its characters,
        and `shares` the share of the prompt's words that it contains.

        With `has_clear_hit`, a long text gains nothing by being recent, since the last answer could
        otherwise take half of the budget from the prompt's subject.
        """
        recency = self._recency[places]
        if has_clear_hit:
            recency[lengths > LONG_CHARS] = 0
        cost = LENGTH_PENALTY * np.log(
            np.maximum(lengths, MIN_COUNTED_CHARS).astype(np.float32) + ENTRY_OVERHEAD_CHARS
        )
        # A passage with the prompt's words must not suffer from the subject of the text around it.
        for_words = (KEYWORD_WEIGHT + self._meaning_deficits[places]) * shares * shares * shares
        bonus = STATEMENT_BONUSES[weights] + for_words + recency
        return np.asarray(self._base_values[places] + bonus - cost, np.float32)

    def cosines_between(self, places: Places, others: Places) -> Floats:
        """A matrix with a row for each of the `places`."""
        return self._vectors.cosines_between(places, others)

    def successor(self, at: int, among: Container[int]) -> int | None:
        """The most similar thing that the same person said later, which may be an update.

        A wrong guess only adds a line to the context.
        """
        memories = self._candidates.memories
        earlier = memories[at]
        for each in self.successors(at).tolist():
            if each in among:
                later = memories[each]
                if (later.agent_id, later.user_id) == (earlier.agent_id, earlier.user_id):
                    return int(each)
        return None

    def successors(self, at: int) -> Places:
        """The later candidates of the same speaker that are like this one, the most alike first."""
        if at not in self._successors:
            self._successors[at] = self._later_and_alike(at)
        return self._successors[at]

    def _later_and_alike(self, at: int) -> Places:
        speaker = self._speakers.item(at)
        if speaker and speaker in map(speaker_label, ASSISTANTS):
            return np.empty(0, np.intp)
        cosines = self._vectors.cosines_to_row(at)
        is_later = self._candidates.stated_order > self._candidates.stated_order[at]
        alike = places_in((cosines >= MIN_UPDATE_COSINE) & (self._speakers == speaker) & is_later)
        return alike[(-cosines[alike]).argsort(kind="stable")]


def _names_speaker_or_past(question: Question, now: datetime) -> bool:
    is_past = any(each.end_ms <= to_ms(now) for each in question.periods)
    return bool(question.names) or question.speakers == ASSISTANTS or is_past

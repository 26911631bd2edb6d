"""What each memory is worth in the context for a prompt. No IO.

Length matters as much as meaning: people state facts in few words, and one long answer takes the
room of ten of them. The weights were chosen from a coarse grid on the data of `bench quality`.
"""

from __future__ import annotations

from collections.abc import Container, Sequence
from datetime import datetime
from functools import reduce
from typing import Final

import numpy as np

from node.search.recall import RecallResult
from node.sessions.candidates import Candidates, Floats, Places, places_in
from storage.filter_columns import speaker_label
from storage.kernels.vectors import Centred
from storage.model import to_ms
from storage.text.question import ASSISTANTS, Question

NEIGHBOUR: Final = 0.25
"""The weight of the better neighbouring turn's match with the prompt; a memory's own has 1."""
RECALL: Final = 3.0
"""The weight of its score in a recall, as a share of the best score."""
RECALL_IF_NAMED: Final = 6.0
"""The same for a prompt that names a speaker or a past period, which only a recall understands."""
BY_USER: Final = 1.5
STATEMENT: Final = np.array([0, 1, 2, 4], np.float32)
"""By the weight of a standing statement, which is 0 for any other text."""
LENGTH: Final = 1.3
"""The weight of the logarithm of its length."""
LABEL: Final = 16
"""Characters that any entry needs besides its text."""
LEAST_CHARS: Final = 40
"""A shorter text counts as this long, or "ta" would win by its length alone."""
KEYWORDS: Final = 5.0
"""The weight of the cube of a passage's share of the prompt's words."""
NEWEST: Final = 4.0
"""The bonus of the last turn, to which a prompt may refer in any words."""
NEWEST_DECAY: Final = 0.8
"""Each earlier turn has this share of the next one's bonus."""
LONG_CHARS: Final = 600
"""The length above which a text can lose its bonus for being recent. Most passages are shorter."""
ALIKE: Final = 0.2
"""The cosine from which a later text may update an earlier one."""
FEW: Final = 10
"""The mean of a few vectors says little, so it is taken as if so many more were zero."""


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
        self._vectors = Centred(candidates.columns.codes, candidates.columns.scales, FEW)
        self._speakers = candidates.columns.rows["speakers"] * ~candidates.by_user
        self._successors: dict[int, Places] = {}
        meanings = []
        recalled = np.zeros(candidates.count, np.float32)
        for found in recalls:
            if (search := found.search) is None or not candidates.count:
                continue
            if search.has_vector:
                meanings.append(self._vectors.standard_scores(search.vector))
            weight = RECALL_IF_NAMED if _names_its_source(search.question, now) else RECALL
            best = max((hit.score for hit in found.hits), default=0.0) or 1.0
            for hit in found.hits:
                if (at := candidates.index.get(hit.memory.id)) is not None:
                    recalled[at] = max(recalled.item(at), weight * hit.score / best)
        meaning = reduce(np.maximum, meanings) if meanings else np.zeros_like(recalled)
        self._unlikeness = np.maximum(-meaning, 0)
        match = meaning + recalled
        self._worth = match + NEIGHBOUR * candidates.beside(match) + BY_USER * candidates.by_user
        self._recency = np.zeros(candidates.count, np.float32)
        self._recency[newest] = NEWEST * NEWEST_DECAY ** np.arange(len(newest))

    def of(
        self, places: Places, weights: Places, lengths: Places, shares: Floats, *, is_clear: bool
    ) -> Floats:
        """The values of texts from these candidates.

        Each has the weight of its statement, a length, and a share of the prompt's words.
        `is_clear` says that some memory is clearly relevant. A long text then gains nothing by
        being recent, or the last answer could take half of the budget from the prompt's subject.
        """
        recency = self._recency[places]
        if is_clear:
            recency[lengths > LONG_CHARS] = 0
        cost = LENGTH * np.log(np.maximum(lengths, LEAST_CHARS).astype(np.float32) + LABEL)
        # A passage with the prompt's words must not suffer from the subject of the text around it.
        for_words = (KEYWORDS + self._unlikeness[places]) * shares * shares * shares
        bonus = STATEMENT[weights] + for_words + recency
        return np.asarray(self._worth[places] + bonus - cost, np.float32)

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
        alike = places_in((cosines >= ALIKE) & (self._speakers == speaker) & is_later)
        return alike[(-cosines[alike]).argsort(kind="stable")]


def _names_its_source(question: Question, now: datetime) -> bool:
    is_past = any(each.end_ms <= to_ms(now) for each in question.periods)
    return bool(question.names) or question.speakers == ASSISTANTS or is_past

"""The memories among which a context chooses, as the columns of their rows. No IO.

They are a person's history, and whatever a recall or the profile adds to it. The history of a user
is all of their memories; that of an agent without users is its conversations. A text is read only
when its traits leave a question open, or when it may enter the context.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final, TypeAlias

import numpy as np
from numpy.typing import NDArray

from storage import row_table
from storage.model import MemoryId, Resident, Viewer
from storage.rows.memory.sessions import SessionKey
from storage.text.quotes import ANSWER, GAP, closing_question, is_short
from storage.text.traits import LENGTH

Floats: TypeAlias = NDArray[np.float32]
Places: TypeAlias = NDArray[np.intp]
Mask: TypeAlias = NDArray[np.bool_]

NONE: Final = -1


class Candidates:
    """Memories in the order in which they were said. Arrays have one row for each.

    `pinned` may be in the profile as they are, and `stating` if their statements say so.
    """

    def __init__(
        self,
        memories: Sequence[Resident],
        rows: row_table.Described,
        vectors: Floats,
        viewer: Viewer,
        pinned: Sequence[Resident],
        stating: set[MemoryId],
    ) -> None:
        stated = rows["created"].copy()
        for at in np.flatnonzero(rows["traits"] & row_table.RESTATED).tolist():
            stated[at] = memories[at].stated_ms
        order = np.lexsort((rows["positions"], rows["sequences"], stated))
        self._rows = rows = rows[order]
        self.memories = memories = [memories[at] for at in order.tolist()]
        self.index = {each.id: at for at, each in enumerate(memories)}
        self.vectors: Floats = vectors[order]
        """Zeros for a hit that only other nodes store."""
        self.pinned = pinned
        self.with_statements = [self.index[each] for each in stating if each in self.index]

        agent_id, user_id, traits = viewer.agent_id, viewer.user_id, rows["traits"]
        of_agent = np.array([each.agent_id == agent_id for each in memories], np.bool_)
        of_user = np.array(
            [(each.details and each.details.user_id) == user_id for each in memories], np.bool_
        )
        self.is_own: Mask = of_agent & of_user
        self.is_turn: Mask = (rows["speakers"] != 0) & (rows["sequences"] != 0)
        self.is_history: Mask = of_user if user_id is not None else self.is_own & self.is_turn
        self.by_user: Mask = of_user & (traits & row_table.OWN_WORDS > 0)
        self.ends_in_question: Mask = traits & row_table.ENDS_IN_QUESTION > 0
        self.weights: list[int] = row_table.standing_weights(traits).tolist()
        """The `weight_of` the statements of each, or 0."""
        self._before, self._after = self._neighbours(-1), self._neighbours(1)
        self.before: list[int] = self._before.tolist()
        self.after: list[int] = self._after.tolist()
        """The indexes of the neighbouring turns."""
        is_asking = np.append(self.ends_in_question & ~self.by_user, False)
        is_answer = self.by_user & (traits & LENGTH <= ANSWER) & is_asking[self._before]
        self.answers: list[int] = np.flatnonzero(is_answer).tolist()
        """The short turns of a user that follow a question, in their order."""
        self._questions: dict[int, str] = dict.fromkeys(self.answers, "")

    def _neighbours(self, step: int) -> Places:
        sequences = self._rows["sequences"]
        keys = sequences + self._rows["positions"]  # a label is a hash, so that sum is one, too
        order = keys.argsort(kind="stable")
        found = order.take(keys[order].searchsorted(keys + step, "right") - 1)
        is_next = (keys[found] == keys + step) & (sequences != 0) & (sequences[found] == sequences)
        return np.where(is_next, found, NONE)

    def beside(self, values: Floats) -> Floats:
        """For each memory the value of the better neighbouring turn, or 0 if that is more."""
        padded = np.append(np.maximum(values, 0), np.float32(0))  # NONE is the index of the last
        found: Floats = np.maximum(padded[self._before], padded[self._after])
        return found

    def where(self, test: Callable[[Resident], bool], session: SessionKey | None) -> Mask:
        """Which turns and summaries of a session pass a test."""
        found = np.zeros(len(self.memories), np.bool_)
        if session is not None:
            label = row_table.sequence_label(session.agent_id, session.user_id, session.key)
            sequences = self._rows["sequences"]
            places = np.flatnonzero((sequences == label) | (sequences == 0) & ~self.by_user)
            found[places] = [test(self.memories[at]) for at in places.tolist()]
        return found

    def alike(self, among: Mask) -> Places:
        """Those that may have the same text as another of these."""
        places = np.flatnonzero(among)
        rows = self._rows[places]
        keys = rows["wordings"] + (rows["traits"] & LENGTH) + rows["speakers"].view(np.uint64)
        ordered = np.sort(keys)
        repeated = ordered[1:][ordered[1:] == ordered[:-1]]
        return places[np.isin(keys, repeated)] if len(repeated) else places[:0]

    def question(self, at: int) -> str | None:
        """The question that one of the `answers` follows; None for any other memory."""
        found = self._questions.get(at)
        if found == "":
            text = self.memories[self.before[at]].content
            found = self._questions[at] = text[slice(*closing_question(text) or (0, len(text)))]
        return found

    def quoted_question(self, at: int) -> str:
        """The `question`, with the rest of its turn if that is short."""
        text = self.memories[self.before[at]].content
        return text if is_short(text) else f"{GAP} {self.question(at)}"

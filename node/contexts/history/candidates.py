"""The memories that one context chooses from, as columns. No IO.

A candidate is known by its index in the columns, and `Places` is an array of such indexes. Most
candidates are never read, which means that their texts are not fetched.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Mapping, Sequence
from typing import Any, Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from node.contexts.columns import NONE, Floats, Mask, Places, id_of, places_in, previous_turns
from node.contexts.library import shelves
from storage import filter_columns, row_table
from storage.filter_columns import Condition
from storage.model import MemoryId, Resident, Viewer
from storage.rows.memory.sessions import Session
from storage.rows.memory.standing import MOST_STATEMENTS
from storage.text.question import USERS, Words
from storage.text.quotes import GAP, MAX_ANSWER_CHARS, closing_question, is_short
from storage.text.traits import LENGTH


def _speaker_labels(names: Iterable[str]) -> set[int]:
    """The labels of some names in their usual cases. A label is a hash of the exact spelling."""
    cases = (str, str.lower, str.upper, str.capitalize, str.title)
    return {filter_columns.speaker_label(case(name)) for name in names for case in cases}


_UNNAMED: Final = _speaker_labels(USERS) | {filter_columns.speaker_label(None)}
"""The speakers of notes, and of turns that have only a role."""


class Columns(NamedTuple):
    """What the indexes know about some memories, in the order of their creation."""

    memories: Sequence[Resident | MemoryId]
    """A memory whose text is only in PostgreSQL is known by its id."""
    is_given: Mask
    """Marks the hits of recalls and the claims, whose records the context already has."""
    rows: Mapping[str, NDArray[Any]]
    """The columns of `storage/row_table.py`, by name."""
    codes: NDArray[np.int8]
    scales: Floats
    """A vector is its code times its scale, which is 0 for a hit that only other nodes store."""
    words_held: Mapping[Words, Mask]
    """For the words of each question, a matrix with a row for each word."""

    def subset(self, places: Places) -> Columns:
        """The columns of the memories at these places."""
        return Columns(
            [self.memories[at] for at in places],
            self.is_given[places],
            {name: values[places] for name, values in self.rows.items()},
            self.codes[places],
            self.scales[places],
            {words: held[:, places] for words, held in self.words_held.items()},
        )


class Candidates:
    """Arrays with one row for each memory, and the records of the few that were read.

    The `given` memories count as read.
    """

    def __init__(
        self,
        columns: Columns,
        viewer: Viewer,
        given: Mapping[MemoryId, Resident],
    ) -> None:
        self.columns = columns
        self.count = len(columns.memories)
        self.has_user = viewer.user_id is not None
        rows = columns.rows
        traits = rows["traits"]
        of_user = self._rows_meeting(filter_columns.HAS_USER.one_of([self.has_user]))
        self.is_own: Mask = of_user & self._rows_meeting(
            filter_columns.AGENT.one_of([viewer.agent_id])
        )
        self.is_turn: Mask = shelves.are_turns(rows)
        self.is_history: Mask = self.is_own & self.is_turn if viewer.user_id is None else of_user
        self.is_pinned: Mask = traits & row_table.PINNED > 0
        self.by_user: Mask = of_user & (traits & row_table.OWN_WORDS > 0)
        self.ends_in_question: Mask = traits & row_table.ENDS_IN_QUESTION > 0
        self.lengths: Places = (traits & LENGTH).astype(np.intp)
        self.statement_weights: Places = row_table.standing_weights(traits).astype(np.intp)
        """How much each memory's standing statements, such as "I am vegan", matter; 0 for none."""
        if viewer.user_id is not None:
            self._exclude_other_speakers(viewer.user_id)

        given_places = places_in(columns.is_given).tolist()
        self.previous = previous_turns(rows["sequences"], rows["positions"])
        self.following = np.full(self.count, NONE, np.intp)
        """The indexes of the neighbouring turns, or NONE."""
        with_previous = places_in(self.previous != NONE)
        self.following[self.previous[with_previous]] = with_previous
        is_asking = self.ends_in_question & ~self.by_user
        follows_question = is_asking[self.previous] & (self.previous != NONE)
        self.is_answer: Mask = self.by_user & (self.lengths <= MAX_ANSWER_CHARS) & follows_question
        """The short turns of a user that follow a question."""

        self.memories: dict[int, Resident] = {}
        self.index: dict[MemoryId, int] = {}
        """The memories that were read, and their indexes."""
        self.is_read = np.zeros(self.count, np.bool_)
        self._questions: dict[int, str | None] = {}
        self.add_records(given_places, [given[id_of(columns.memories[at])] for at in given_places])
        self.stated_order = np.arange(self.count, dtype=np.float32)
        """Sorts the memories by time. A given one that was stated again counts from then on."""
        for at, memory in self.memories.items():
            if memory.details is not None and memory.details.restated_ms is not None:
                first_later = rows["created"].searchsorted(memory.stated_ms, "right")
                self.stated_order[at] = first_later - 0.5
        self.has_statement = self._newest_statements()
        """Marks the memories whose statements are considered for the profile."""

    def _rows_meeting(self, condition: Condition) -> Mask:
        return condition.among(self.columns.rows[condition.column])

    def _exclude_other_speakers(self, user_id: str) -> None:
        """If a speaker has the user's id as a name, those with other names are not the user."""
        speakers = self.columns.rows["speakers"]
        named = set(speakers[self.by_user].tolist()) - _UNNAMED
        if not named:
            return
        own = _speaker_labels([user_id])
        if named & own:
            of_others = np.isin(speakers, list(named - own)) & self.by_user
            self.by_user[of_others] = False
            self.statement_weights[of_others] = 0

    def _newest_statements(self) -> Mask:
        """Mark the newest statements of each weight, and those of the given memories."""
        found = self.is_own & (self.statement_weights > 0)
        counts = np.bincount(self.statement_weights[found], minlength=max(MOST_STATEMENTS) + 1)
        for weight, most in MOST_STATEMENTS.items():
            if counts[weight] > most:
                older = places_in(found & (self.statement_weights == weight))[:-most]
                found[older] = self.is_read[older]
        return found

    def add_records(self, places: Sequence[int], records: Sequence[Resident | None]) -> None:
        """Note the records that were read. None stands for a memory that may not be shown."""
        for at, record in zip(places, records, strict=True):
            if record is not None:
                self.memories[at] = record
                self.index[record.id] = at
        self.is_read[list(self.memories)] = True
        self._questions = dict.fromkeys(
            at for at in self.read_among(self.is_answer) if self.before(at) != NONE
        )

    def read_among(self, mask: Mask) -> list[int]:
        """The ascending indexes of the marked candidates that were read."""
        places: list[int] = places_in(mask & self.is_read).tolist()
        return places

    def before(self, at: int) -> int:
        """The index of the previous turn if that was read; else NONE."""
        other: int = self.previous.item(at)
        return other if other in self.memories else NONE

    def after(self, at: int) -> int:
        """The index of the next turn if that was read; else NONE."""
        other: int = self.following.item(at)
        return other if other in self.memories else NONE

    def of_better_neighbour(self, values: Floats) -> Floats:
        """For each memory the value of the better neighbouring turn, or 0 if that is more."""
        padded = np.zeros(self.count + 1, np.float32)  # NONE is the index of the last
        np.maximum(values, 0, out=padded[:-1])
        found: Floats = np.maximum(padded[self.previous], padded[self.following])
        return found

    def of_session(self, session: Session | None) -> Mask:
        """The summary of a session, and the turns that came after that summary."""
        if session is None:
            return np.zeros(self.count, np.bool_)
        rows = self.columns.rows
        label = row_table.sequence_label(session.agent_id, session.user_id, session.key)
        found: Mask = (rows["sequences"] == label) & (rows["positions"] >= session.summarised_to)
        has_key = self._rows_meeting(filter_columns.SEQUENCE.one_of([session.key]))
        found |= has_key & (rows["sequences"] == 0) & self.is_own & ~self.by_user
        return found

    def exchanges_of(self, ids: Container[MemoryId]) -> Mask:
        """Mark the short answers among these memories, and the questions before them.

        Only "What is your PIN?" shows that the answer "4711" is a secret.
        """
        found = np.zeros(self.count, np.bool_)
        for at in places_in(self.is_answer):
            found[at] = id_of(self.columns.memories[at]) in ids
        found[self.previous[found]] = True
        return found

    def fingerprints(self, places: Places) -> Places:
        """A number for each place, which is the same for equal texts of one speaker."""
        rows = self.columns.rows
        keys = rows["wordings"][places].view(np.int64) + rows["speakers"][places]
        found: Places = keys + self.lengths[places]
        return found

    @property
    def answers(self) -> list[int]:
        """The answers that were read together with their questions, in their order."""
        return list(self._questions)

    def question(self, at: int) -> str | None:
        """The question that one of the `answers` follows; None for any other memory."""
        if at not in self._questions:
            return None
        if self._questions[at] is None:
            text = self.memories[self.before(at)].content
            span = closing_question(text)
            self._questions[at] = text[span.start : span.end] if span else text
        return self._questions[at]

    def quoted_question(self, at: int) -> str:
        """The `question`, with the rest of its turn if that is short."""
        text = self.memories[self.before(at)].content
        return text if is_short(text) else f"{GAP} {self.question(at)}"

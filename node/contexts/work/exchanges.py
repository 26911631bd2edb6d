"""Divides the conversations of a repository into exchanges, by their columns alone. No IO.

    user       Why is the export slow?                   begins an exchange
    assistant  It reads row by row. Shall I batch it?
    user       yes                                       only answers a question
    assistant  Done; it takes 2 s now.
    user       Now rename the command.                   begins the next

A conversation of several agents is one exchange, since it has one task.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping
from datetime import UTC, datetime

import numpy as np

from mnemesh.assistants.speakers import SCRIPT
from node.contexts.columns import Mask, Places, ScopePlaces, column_at, id_of, places_in
from node.contexts.draft import ContextDraft
from node.contexts.hits import RatedHit, RatedHits
from node.contexts.packing import Conversation
from node.contexts.request import hidden_turns
from node.contexts.tables import View
from node.contexts.work.runs import ROW_NAMES, Run, in_conversations, promising_turns
from node.contexts.work.turn_labels import are_shared_turns, find_labels
from storage.conversations import TURN
from storage.filter_columns import AGENT, HAS_USER, SOURCE_TYPE, applies_in, speaker_label
from storage.kernels.tables import Scope
from storage.kernels.words import word_bits, words_held
from storage.model import MemoryId, Resident
from storage.row_table import ENDS_IN_QUESTION, OWN_WORDS, SPOKEN
from storage.text.question import Words
from storage.text.quotes import MAX_ANSWER_CHARS
from storage.text.traits import ASKS, LENGTH


class Exchanges:
    """The visible exchanges of a repository, without the turns that the model already has.

    Turns are known by their index in `rows`, and exchanges by their index in `starts`. Each method
    needs the graph's lock, under which `view` was made.
    """

    def __init__(self, view: View, draft: ContextDraft) -> None:
        self._scope = scope = view.scope
        self._viewer = draft.tables.viewer
        places = _turns_in_repository(scope, draft)
        rows = {name: column_at(scope, name, places) for name in ROW_NAMES}
        order, is_first = in_conversations(rows)
        self._places = places[order]
        self.rows = rows = {name: column[order] for name, column in rows.items()}
        self.lengths: Places = (rows["traits"] & LENGTH).astype(np.intp)
        self.is_request: Mask = rows["traits"] & OWN_WORDS > 0
        self.is_request |= column_at(scope, "speakers", self._places) == speaker_label(SCRIPT)
        is_first[1:] &= np.diff(rows["sequences"]) != 0  # a session goes on after a silence
        self.conversations = places_in(is_first)
        """The first turn of each conversation."""
        self._conversation_of = is_first.cumsum() - 1
        agents = AGENT.of(rows["authors"])
        is_joint = self._in_conversation_with(
            agents != agents[self.conversations][self._conversation_of]
        )
        is_of_colleague = agents != AGENT.packed(self._viewer.agent_id)
        has_user = HAS_USER.of(rows["kinds"]) > 0
        self.is_teams: Mask = is_joint | (is_of_colleague & ~has_user)
        """Marks the turns of teams' runs. A user's chat with one agent is none."""
        self.is_own: Mask = ~(is_joint | is_of_colleague) & (has_user == bool(self._viewer.user_id))

        is_start = is_first | (~is_joint & (self._begins_request() | self._follows_removed()))
        self.starts = places_in(is_start)
        self.ends = np.append(self.starts[1:], len(order))[: len(self.starts)]
        self.exchange_of = is_start.cumsum() - 1
        self.has_request: Mask = (self.is_request | (rows["positions"] == 0))[self.starts]
        self.chars = self._summed(self.lengths)
        self.answer_chars = self._summed(self.lengths * ~self.is_request)

    def _summed(self, of_turns: Places) -> Places:
        found: Places = np.add.reduceat(of_turns, self.starts)
        return found

    def _in_conversation_with(self, is_marked: Mask) -> Mask:
        found: Mask = np.logical_or.reduceat(is_marked, self.conversations)[self._conversation_of]
        return found

    def _begins_request(self) -> Mask:
        follows_request = np.roll(self.is_request, 1)
        follows_question = np.roll(self.rows["traits"] & ENDS_IN_QUESTION > 0, 1)
        is_answer = follows_question & (self.lengths <= MAX_ANSWER_CHARS)
        is_answer &= self.rows["traits"] & ASKS == 0
        return self.is_request & ~follows_request & ~is_answer

    def _follows_removed(self) -> Mask:
        """What follows a removed turn may answer that turn, and not the request before it.

        An import can add earlier turns at later positions, so a jump alone proves nothing.
        """
        keys = self.rows["sequences"] + self.rows["positions"]
        found: Mask = (np.roll(keys, 1) != keys - 1) & (self.rows["positions"] > 0)
        if found.any():
            is_there, _ = find_labels(keys[found] - 1, np.sort(keys))
            found[found] = ~is_there
        return found

    def words_held(self, words: Words) -> Mask:
        """A matrix with a row for each exchange, and a column for each of up to 64 words."""
        of_turns = word_bits(self._scope, words, self._places)
        bits = np.bitwise_or.reduceat(of_turns, self.starts).astype("<u8")
        bytes_of_each = bits.view(np.uint8).reshape(-1, 8)
        return np.unpackbits(bytes_of_each, axis=1, count=len(words), bitorder="little").view(
            np.bool_
        )

    def hits_by_exchange(
        self, given: ScopePlaces, hits: RatedHits
    ) -> dict[int, dict[int, RatedHit]]:
        """The hits of each exchange that has any, by their places in it."""
        turns = places_in(np.isin(self._places, given))
        found: dict[int, dict[int, RatedHit]] = defaultdict(dict)
        for turn, memory in zip(turns.tolist(), self.memories(turns), strict=True):
            if hit := hits.get(id_of(memory)):
                exchange = self.exchange_of.item(turn)
                found[exchange][turn - self.starts.item(exchange)] = hit
        return found

    def _is_next_request(self, turn: int) -> bool:
        """Whether the first turn after an exchange is a request in the same conversation."""
        if turn == len(self.lengths):
            return False
        is_same = self._conversation_of[turn] == self._conversation_of[turn - 1]
        return bool(is_same and self.is_request[turn])

    def memories(self, turns: Places) -> list[Resident | MemoryId]:
        return self._scope.memories_at(self._places[turns])

    def run(self, exchange: int, score: float, hits: Mapping[int, RatedHit], words: Words) -> Run:
        """An exchange with the turns that are worth reading. Its name lacks the session's key."""
        start = self.starts.item(exchange)
        turns = slice(start, self.ends.item(exchange))
        promising = promising_turns(
            self.lengths[turns],
            {place: each.share for place, each in hits.items()},
            lambda: words_held(self._scope, words, self._places[turns]),
        )
        places = sorted({*hits, *promising.tolist()})
        if self._is_next_request(turns.stop):  # it may object, or say that the outcome has failed
            places.append(turns.stop - start)
        first = self.conversations.item(self._conversation_of[start])
        name = Conversation(
            start=datetime.fromtimestamp(self.rows["created"].item(first) / 1000, UTC),
            session="",
            is_personal=bool(HAS_USER.of(self.rows["kinds"][first])),
            is_teams=self.is_teams.item(first),
        )
        return Run(
            name,
            score,
            is_chat=False,
            size=turns.stop - start,
            places=places,
            turns=self.memories(np.array(places) + start),
            offset=start - first,
        )


def _turns_in_repository(scope: Scope, draft: ContextDraft) -> ScopePlaces:
    wanted = draft.wanted
    places = scope.with_traits(SPOKEN)
    kinds = column_at(scope, "kinds", places)
    sequences = column_at(scope, "sequences", places)
    is_kept = SOURCE_TYPE.one_of([TURN]).among(kinds) & (sequences != 0)
    if (repository := wanted.filters.repository) is not None:
        authors = column_at(scope, "authors", places)
        applies = applies_in(repository).among(authors)
        if wanted.with_unassigned:
            applies |= applies_in(repository, unassigned=True).among(authors) & are_shared_turns(
                kinds
            )
        is_kept &= applies
    if (hidden := hidden_turns(draft.hidden)) is not None:
        is_later = column_at(scope, "positions", places) >= hidden.first_position
        is_kept &= ~((sequences == hidden.sequence_label) & is_later)
    kept: ScopePlaces = places[is_kept]
    return kept

"""Adds the best passages of teams' conversations to a context, one at a time. No IO."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from heapq import heapify, heappop, heappush
from typing import Final

import numpy as np
from numpy.typing import NDArray

from node.contexts.columns import Mask, Places, places_in
from node.contexts.entries import Entries
from node.contexts.history.offers import MIN_COVERAGE_FOR_SECRETS, Offers
from node.contexts.history.values import NOVELTY_WEIGHT, TurnSignals, passage_values
from node.contexts.packing import Packing
from node.contexts.secret_texts import has_secret
from node.contexts.small_talk import is_pleasantry, is_trace
from node.contexts.work.team_turns import BEST_CONVERSATIONS, LAST_TURNS, Team
from storage.model import NO_DETAILS, AgentId, Resident
from storage.text.passage_pool import PassagePool
from storage.text.passages import best_parts, keywords_of, quote_parts
from storage.text.quotes import MAX_ANSWER_CHARS, closing_question, is_short
from storage.text.sentences import Span
from storage.text.standing import is_own_words

MAX_MISFITS: Final = 12
"""When this many passages have not fitted, the rest of the room is not worth filling."""
BEFORE_OUTCOMES: Final = 2
"""After this many passages come the ends of the best runs, however many other passages match."""
MIN_SCORE_FOR_OUTCOME: Final = 0.9
"""A run with this share of the best one's score is among those."""
TASK_BYTES: Final = 300
"""How much of its first turn comes with a conversation, to tell which task its results are for."""


class TeamPassages:
    """The passages of a team's turns. The entry of a turn grows with each one that is chosen."""

    def __init__(self, entries: Entries, offers: Offers, team: Team, packing: Packing) -> None:
        self._entries = entries
        self._offers = offers
        self._team = team
        self._packing = packing
        self._turns: list[Resident] = []
        self._previous: list[Resident | None] = []
        """For each turn the one before it, if that was read."""
        self._conversations: list[int] = []
        """For each turn the number of its conversation."""
        self._openings: dict[int, int] = {}
        """For each of the best conversations its first turn."""
        signals = self._list_turns()
        words = offers.prompt_words
        self._keywords = keywords_of(words, [1.0] * len(words))
        texts = [each.content for each in self._turns]
        self._pool = pool = PassagePool(texts, [each.forms for each in self._keywords])
        pool.learn_text(offers.wanted.query)
        is_repeated = _are_repeated(pool, np.array(self._conversations)[pool.texts])
        self._values = passage_values(pool, signals, is_repeated)
        first_values = self._values + NOVELTY_WEIGHT * pool.novelties()
        self._waiting = [(-value, at) for at, value in enumerate(first_values.tolist())]
        """A heap of the passages, by the value that each had when it was last valued."""
        heapify(self._waiting)
        self._quoted: dict[int, list[Span]] = defaultdict(list)
        self._chosen: dict[int, int] = {}
        """The fingerprint of each passage that was added."""
        self._begun: set[int] = set()
        """The conversations that have a passage in the context."""
        self._outcomes = self._find_outcomes(first_values)
        """The passages with which the best runs end, until they are added."""
        self.tokens = 0
        """What the chosen passages take."""

    def _list_turns(self) -> list[TurnSignals]:
        """Fill the lists of turns, and return their signals."""
        signals = []
        for number, conversation in enumerate(self._team.conversations):
            size = conversation.size
            # A coding assistant keeps each context, and must not collect its colleagues' chats.
            needs_hit = conversation.is_chat and self._offers.wanted.adds_up
            turns = {
                place: turn
                for place, turn in zip(conversation.places, conversation.turns, strict=True)
                if isinstance(turn, Resident)
            }
            for place, turn in turns.items():
                if self._offers.model_has(turn):
                    continue
                previous = turns.get(place - 1)
                if needs_hit and not (self._is_relevant(turn) or self._is_relevant(previous)):
                    continue
                is_reply = previous is not None and _speaker(previous) != _speaker(turn)
                if place == 0 and number < BEST_CONVERSATIONS and not conversation.is_chat:
                    self._openings[number] = len(self._turns)
                self._turns.append(turn)
                self._previous.append(previous)
                self._conversations.append(number)
                signals.append(
                    TurnSignals(
                        conversation=conversation.score,
                        recalled=self._share_of(turn),
                        replies_to=self._share_of(previous) if is_reply else 0.0,
                        is_last=place >= size - LAST_TURNS,
                        place=place / max(size - 1, 1),
                        is_in_chat=conversation.is_chat,
                        is_users=is_own_words(turn.details or NO_DETAILS),
                    )
                )
        return signals

    def _find_outcomes(self, values: NDArray[np.float64]) -> list[int]:
        """For each of the best runs, the best passage of its last turn that is no small talk."""
        found = []
        for number, conversation in enumerate(self._team.conversations[:BEST_CONVERSATIONS]):
            if conversation.is_chat or conversation.score < MIN_SCORE_FOR_OUTCOME:
                continue
            turns = [at for at, each in enumerate(self._conversations) if each == number]
            while turns and is_pleasantry(self._turns[turns[-1]].content):
                turns.pop()
            passages = places_in(np.isin(self._pool.texts, turns[-1:]))
            found += passages[values[passages].argsort()[-1:]].tolist()
        return found

    def _share_of(self, turn: Resident | None) -> float:
        hit = None if turn is None else self._team.hits.get(turn.id)
        return 0.0 if hit is None else hit.share

    def _is_relevant(self, turn: Resident | None) -> bool:
        hit = None if turn is None else self._team.hits.get(turn.id)
        return hit is not None and hit.is_relevant

    def take(self, limit: int) -> None:
        """Add passages by descending value while the context has fewer than `limit` tokens.

        Each chosen passage makes the others less novel. Values therefore only fall, and it is
        enough to value the best waiting passage again.
        """
        pool = self._pool
        waiting = self._waiting
        misfits: list[tuple[float, int]] = []
        while waiting and len(misfits) < MAX_MISFITS:
            while self._outcomes and len(self._chosen) >= BEFORE_OUTCOMES:
                outcome = self._outcomes.pop(0)
                if self._is_worth_showing(outcome):
                    self._add(outcome, limit)
            _, at = heappop(waiting)
            value = self._values.item(at) + NOVELTY_WEIGHT * pool.novelty(at)
            if waiting and value < -waiting[0][0]:
                heappush(waiting, (-value, at))
                continue
            is_new = self._conversations[pool.texts.item(at)] not in self._begun
            if misfits and self._begun and is_new:
                misfits.append((-value, at))  # a scrap is not worth another conversation
                continue
            may_fit = pool.tokens.item(at) <= self._packing.tokens_left(limit)
            if not may_fit or (self._is_worth_showing(at) and not self._add(at, limit)):
                misfits.append((-value, at))
        waiting += misfits  # a later call may have more room
        heapify(waiting)

    def _is_worth_showing(self, at: int) -> bool:
        span = self._pool.span(at)
        is_long = span.end - span.start > MAX_ANSWER_CHARS
        is_repetition = is_long and self._pool.fingerprints.item(at) in self._chosen.values()
        if is_repetition or at in self._chosen:
            return False
        return self._may_quote(self._pool.texts.item(at), span)

    def _may_quote(self, number: int, span: Span) -> bool:
        """Whether a part of a turn is neither small talk nor a secret that nobody asked for."""
        turn = self._turns[number]
        if turn.id in self._packing and not self._quoted[number]:
            return False  # the profile or the user's history has quoted it
        text = turn.content[span.start : span.end]
        wanted = self._offers.wanted
        if wanted.adds_up and is_trace(text) and not is_trace(wanted.query):
            return False
        previous = self._previous[number]
        if is_pleasantry(text) and not self._share_of(previous):
            return False  # but "No." may be the whole reply to a hit
        if self._is_asked_for(turn) or (is_short(turn.content) and self._is_asked_for(previous)):
            return True
        # The words that tell a secret may be beyond the edge of the passage, or in a question.
        around = turn.content[max(span.start - MAX_ANSWER_CHARS, 0) : span.end + MAX_ANSWER_CHARS]
        return not has_secret(around, _question(previous) if is_short(turn.content) else None)

    def _is_asked_for(self, turn: Resident | None) -> bool:
        found = None if turn is None else self._team.hits.get(turn.id)
        return found is not None and found.hit.coverage >= MIN_COVERAGE_FOR_SECRETS

    def _add(self, at: int, limit: int) -> bool:
        """Add a passage if it fits. The first one of a conversation brings its task."""
        pool = self._pool
        number = pool.texts.item(at)
        if not self._quote(number, [pool.span(at)], limit):
            return False
        self._chosen[at] = pool.fingerprints.item(at)
        pool.learn(at)
        conversation = self._conversations[number]
        opening = self._openings.get(conversation, number)
        if conversation not in self._begun and opening != number:
            parts = best_parts(self._turns[opening].content, self._keywords, TASK_BYTES)
            if parts and all(self._may_quote(opening, each) for each in parts):
                self._quote(opening, parts, limit)
        self._begun.add(conversation)
        return True

    def _quote(self, number: int, parts: Sequence[Span], limit: int) -> bool:
        """Add these parts to the entry of a turn, if they fit."""
        packing = self._packing
        turn = self._turns[number]
        parts = [*self._quoted[number], *parts]
        found = self._team.hits.get(turn.id)
        entry = self._entries.of("memories", turn, score=found.hit.score if found else None)
        room = packing.tokens_left(limit)
        if not packing.add([entry.quoting(quote_parts(turn.content, parts))], limit):
            return False
        self.tokens += room - packing.tokens_left(limit)
        self._quoted[number] = parts
        return True


def _speaker(turn: Resident) -> tuple[AgentId, str | None]:
    return turn.agent_id, (turn.details or NO_DETAILS).who


def _question(turn: Resident | None) -> str | None:
    """The question with which a turn ends."""
    span = None if turn is None else closing_question(turn.content)
    return None if turn is None or span is None else turn.content[span.start : span.end]


def _are_repeated(pool: PassagePool, conversations: Places) -> Mask:
    """Which passages also occur in another conversation, as instructions and page headers do."""
    _, first, index = np.unique(pool.fingerprints, return_index=True, return_inverse=True)
    is_repeated = np.zeros(len(first), np.bool_)
    is_repeated[index[conversations != conversations[first][index]]] = True
    return is_repeated[index]

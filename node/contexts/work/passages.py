"""Adds the best passages of some runs to a context. No IO."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from heapq import heapify, heappop, heappush
from itertools import islice
from typing import Final

import numpy as np
from numpy.typing import NDArray

from node.contexts.columns import places_in
from node.contexts.draft import ContextDraft
from node.contexts.hits import MIN_COVERAGE_FOR_SECRETS, RatedHits
from node.contexts.packing import Entry
from node.contexts.request import LAST_TURNS, is_own_turn
from node.contexts.secret_texts import has_secret
from node.contexts.sharing import Offer, Source
from node.contexts.small_talk import is_pleasantry, is_trace
from node.contexts.work.runs import (
    MIN_OUTCOME_CHARS,
    Answer,
    Run,
    is_request,
    outcome_among,
    takes_back,
)
from node.contexts.work.team_turns import BEST_CONVERSATIONS
from node.contexts.work.values import NOVELTY_WEIGHT, TurnSignals, passage_values
from node.sessions.summaries import quotation
from storage.model import NO_DETAILS, AgentId, Resident
from storage.text.compare.retractions import reports_failure
from storage.text.passage_pool import PassagePool
from storage.text.passages import best_parts, keywords_of, quote_parts
from storage.text.question import Words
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


class RunPassages:
    """The passages of some runs' turns. The entry of a turn grows with each one that is chosen.

    The best run comes first, and `words` are those of the prompt.
    """

    def __init__(
        self, draft: ContextDraft, runs: Sequence[Run], hits: RatedHits, words: Words
    ) -> None:
        self._draft = draft
        self._entries = draft.entries
        self._packing = draft.packing
        self._runs = runs
        self._hits = hits
        self._turns: list[Resident] = []
        self._previous: list[Resident | None] = []
        """For each turn the one before it, if that was read."""
        self._conversations: list[int] = []
        """For each turn the number of its conversation."""
        self._openings: dict[int, int] = {}
        """For each run its first turn, if that was read."""
        signals = self._list_turns()
        self._keywords = keywords_of(words, [1.0] * len(words))
        texts = [each.content for each in self._turns]
        self._pool = pool = PassagePool(texts, [each.forms for each in self._keywords])
        pool.learn_text(draft.wanted.query)
        self._values = passage_values(pool, signals)
        self._first_values = first_values = self._values + NOVELTY_WEIGHT * pool.novelties()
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

    def _list_turns(self) -> list[TurnSignals]:
        """Fill the lists of turns, and return their signals."""
        signals = []
        for number, conversation in enumerate(self._runs):
            size = conversation.size
            turns = conversation.records
            for place, turn in turns.items():
                self._entries.places[turn.id] = (conversation.name, conversation.offset + place)
                is_next_task = place >= size and not takes_back(turn)
                if is_next_task or is_own_turn(turn, self._draft.hidden):
                    continue
                previous = turns.get(place - 1)
                is_reply = previous is not None and _speaker(previous) != _speaker(turn)
                if place == 0 and not conversation.is_chat:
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
        for number, conversation in enumerate(self._runs[:BEST_CONVERSATIONS]):
            if conversation.is_chat or conversation.score < MIN_SCORE_FOR_OUTCOME:
                continue
            turns = [at for at, each in enumerate(self._conversations) if each == number]
            while turns and is_pleasantry(self._turns[turns[-1]].content):
                turns.pop()
            passages = places_in(np.isin(self._pool.texts, turns[-1:]))
            found += passages[values[passages].argsort()[-1:]].tolist()
        return found

    def _share_of(self, turn: Resident | None) -> float:
        hit = None if turn is None else self._hits.get(turn.id)
        return 0.0 if hit is None else hit.share

    def add_with_requests(self, count: int, is_near: Callable[[str], bool]) -> None:
        """Add each run whole or not at all: its request, and up to `count` passages of answers.

        An objection to those answers comes with them. A run is left out if the model has those
        passages from an earlier context, or if all of that text is not near the prompt.
        """
        pool = self._pool
        for number in self._openings:
            quoted: dict[int, list[Span]] = defaultdict(list)
            for at in islice(self._passages_of_answers(number), count):
                quoted[pool.texts.item(at)].append(pool.span(at))
                self._chosen[at] = pool.fingerprints.item(at)
            answers = [self._entry(turn, parts) for turn, parts in quoted.items()]
            requests = {self._openings[number], *map(self._request_before, quoted)}
            requests.update(self._objections(number, after=max(quoted, default=len(self._turns))))
            beginnings = {at: quotation(self._turns[at].content) for at in sorted(requests)}
            if self._draft.unseen(answers) and not any(map(has_secret, beginnings.values())):
                asked = [self._entry(at).quoting(text) for at, text in beginnings.items()]
                if is_near("\n".join(each.content for each in (*asked, *answers))):
                    self._packing.add([*asked, *answers])

    def _passages_of_answers(self, number: int) -> Iterator[int]:
        """The beginning of a run's outcome, and then the passages that match the prompt better.

        An answer usually begins with its result. Short messages on the way only announce steps.
        """
        pool = self._pool
        later = range(self._openings[number] + 1, len(self._turns))
        answers = [
            Answer(at, len(self._turns[at].content), self._turns[at].created_ms)
            for at in later
            if self._conversations[at] == number and not is_request(self._turns[at])
        ]
        # An answer that a failure has followed is no outcome, if there was a further attempt.
        failures = [at for at in later if answers and at < answers[-1].turn and self._fails(at)]
        answers = [each for each in answers if each.turn > max(failures, default=0)]
        if not answers:
            return
        outcome = outcome_among(answers)
        substantial = [each.turn for each in answers if each.chars >= MIN_OUTCOME_CHARS]
        passages = places_in(np.isin(pool.texts, [outcome, *substantial]))
        beginning = passages[pool.texts[passages] == outcome][:1]
        matches = pool.matches()
        better = passages[matches[passages] > matches[beginning].sum()]
        better = better[(-self._first_values[better]).argsort(kind="stable")]
        yield from filter(self._is_worth_showing, [*beginning.tolist(), *better.tolist()])

    def _fails(self, at: int) -> bool:
        return is_request(self._turns[at]) and reports_failure(self._turns[at].content)

    def _objections(self, number: int, after: int) -> list[int]:
        later = (
            at for at in range(after + 1, len(self._turns)) if self._conversations[at] == number
        )
        return [at for at in later if takes_back(self._turns[at])]

    def _request_before(self, answer: int) -> int:
        """The last request before a turn, such as "yes, the second"; of a long one, its start."""
        opening = self._openings[self._conversations[answer]]
        requests = [at for at in range(opening, answer) if is_request(self._turns[at])] or [opening]
        time = self._turns[requests[-1]].created_ms
        return next(at for at in requests if self._turns[at].created_ms == time)

    async def offers(self, worth: float) -> Source:
        """Offer the passages by descending value.

        Each chosen passage makes the others less novel. Values therefore only fall, and it is
        enough to value the best waiting passage again.
        """
        pool = self._pool
        waiting = self._waiting
        misfits = 0
        while waiting and misfits < MAX_MISFITS:
            while self._outcomes and len(self._chosen) >= BEFORE_OUTCOMES:
                at = self._outcomes.pop(0)
                if self._is_worth_showing(at) and (yield Offer(worth, pool.tokens.item(at))):
                    self._add(at)
            _, at = heappop(waiting)
            value = self._values.item(at) + NOVELTY_WEIGHT * pool.novelty(at)
            if waiting and value < -waiting[0][0]:
                heappush(waiting, (-value, at))
                continue
            is_new = self._conversations[pool.texts.item(at)] not in self._begun
            is_scrap = misfits and self._begun and is_new  # not worth another conversation
            if is_scrap or pool.tokens.item(at) > self._packing.room:
                misfits += 1
            elif self._is_worth_showing(at):
                is_accepted = yield Offer(worth, pool.tokens.item(at))
                misfits += not (is_accepted and self._add(at))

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
        wanted = self._draft.wanted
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
        found = None if turn is None else self._hits.get(turn.id)
        return found is not None and found.hit.coverage >= MIN_COVERAGE_FOR_SECRETS

    def _add(self, at: int) -> bool:
        """Add a passage if it fits. The first one of a conversation brings its task."""
        pool = self._pool
        number = pool.texts.item(at)
        if not self._quote(number, [pool.span(at)]):
            return False
        self._chosen[at] = pool.fingerprints.item(at)
        pool.learn(at)
        conversation = self._conversations[number]
        opening = self._openings.get(conversation, number)
        if conversation not in self._begun and opening != number:
            parts = best_parts(self._turns[opening].content, self._keywords, TASK_BYTES)
            if parts and all(self._may_quote(opening, each) for each in parts):
                self._quote(opening, parts)
        self._begun.add(conversation)
        return True

    def _quote(self, number: int, parts: Sequence[Span]) -> bool:
        """Add these parts to the entry of a turn, if they fit."""
        parts = [*self._quoted[number], *parts]
        if not self._packing.add([self._entry(number, parts)]):
            return False
        self._quoted[number] = parts
        return True

    def _entry(self, number: int, parts: Sequence[Span] = ()) -> Entry:
        """The entry of a turn with these parts of its text, or else with all of it."""
        turn = self._turns[number]
        found = self._hits.get(turn.id)
        entry = self._entries.of("memories", turn, score=found.hit.score if found else None)
        return entry.quoting(quote_parts(turn.content, parts)) if parts else entry


def _speaker(turn: Resident) -> tuple[AgentId, str | None]:
    return turn.agent_id, (turn.details or NO_DETAILS).who


def _question(turn: Resident | None) -> str | None:
    """The question with which a turn ends."""
    span = None if turn is None else closing_question(turn.content)
    return None if turn is None or span is None else turn.content[span.start : span.end]

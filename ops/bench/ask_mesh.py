"""Simulated nodes that query each other, using `gossip.cores` and the ranking of a real node.

All texts share one word index and one matrix; a text's `place` is its row. A node is a mask over
the texts, and the index counts only those, so a search behaves as on a node with only these texts.
"""

from __future__ import annotations

import heapq
import random
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from itertools import count, zip_longest
from typing import Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from gossip.cores.ask import AskEffect, AskEvent, AskWave, Begin, Finish, SendAsk, Wake, WakeAt
from gossip.cores.digest import (
    DIGEST_BYTES,
    MAX_DIGEST,
    DigestHead,
    DigestRow,
    build,
    decode,
    digest_key,
)
from gossip.cores.digest_index import Question
from gossip.cores.member_choice import ASKED, KnownDigests, MemberChoice
from gossip.cores.merge_hits import MemberHit, MemberReply, Merged, merge
from gossip.cores.moment import Moment
from gossip.cores.profile import Profile
from gossip.cores.round_trip import RoundTrips
from node.memory.settings import MemorySettings
from node.search.mesh.ranking import _pool as merged_pool
from node.search.ranking.context import REACH, Floats, context_signals
from node.search.ranking.question import NO_QUESTION
from node.search.ranking.question import Question as RankedQuestion
from node.search.ranking.relevance import Balance, WordCoverage, best_matches, words_held
from node.search.ranking.scoring import Pool, score
from node.search.recall import OVERFETCH
from ops.bench.synthetic import Vectors
from storage.model import Details, MemoryKind, Resident, Visibility
from storage.words.terms import query_words
from storage.words.word_index import Document, WordIndex, word_frequencies

PROJECT: Final = b"p" * 16
KEY: Final = digest_key(b"k" * 32, PROJECT)
MODEL: Final = "bundled"
ALPHA: Final = 0.5
TOP: Final = 10
CANDIDATES: Final = MemorySettings().top_k * OVERFETCH
"""Candidates that a node takes from its vector search and from its word search."""
DEADLINE_MS: Final = 1_000
ROUND_TRIP_MS: Final = (5, 80)

TextMask = NDArray[np.bool_]
"""Which texts a node has; shape (n,)."""


class _AllLive:
    """Stands in for the hot graph: every text is live, and its label is its row + 1."""

    def __init__(self, size: int) -> None:
        self.general = size

    def are_live(self, labels: NDArray[np.int64]) -> TextMask:
        return labels > 0


class Found(NamedTuple):
    """A text with its score."""

    place: int
    score: float
    context: tuple[float, ...] = ()


class Corpus:
    """All texts with their vectors and words."""

    def __init__(
        self, texts: Sequence[str], vectors: Vectors, order: Sequence[tuple[str, int]] = ()
    ) -> None:
        self.texts, self.vectors = texts, vectors
        details = [Details(sequence=talk, position=position) for talk, position in order]
        self.memories = [
            Resident(b"", MemoryKind.CELL, b"", None, Visibility.GLOBAL, text, 0, details=each)
            for text, each in zip_longest(texts, details)
        ]
        self._places = {each: place for place, each in enumerate(order)}
        self.order = order
        self.words = WordIndex(_AllLive(len(texts)))  # type: ignore[arg-type]
        self.words.add(
            [Document(at + 1, at.to_bytes(16, "big"), text) for at, text in enumerate(texts)]
        )
        while self.words.merge():
            pass

    def digest(self, places: Iterable[int], node: int, max_bytes: int = DIGEST_BYTES) -> bytes:
        """The digest (summary for choosing members) of a node that owns these texts."""
        rows = [DigestRow(self.vectors[place], self.texts[place]) for place in places]
        return build(rows, DigestHead(node_id(node), PROJECT, MODEL, 1), KEY, max_bytes)

    def question(self, text: str, vector: NDArray[np.float32]) -> Question:
        """A query in the form that `KnownDigests.choose` takes."""
        words = tuple(query_words(text, self.words.languages))
        return Question(PROJECT, KEY, MODEL, vector, words)

    def read(self, text: str) -> RankedQuestion:
        """A query in the form that the ranking takes; speakers and dates are not looked for."""
        return RankedQuestion(text, text, tuple(query_words(text, self.words.languages)))

    def recall(self, text: str, vector: NDArray[np.float32], held: TextMask) -> list[Found]:
        """The first 10 hits of a node that has these texts, as `node.search.recall` ranks them."""
        words = query_words(text, self.words.languages)
        cosines = self.vectors @ vector
        near = np.argsort(-np.where(held, cosines, -2.0), kind="stable")[:CANDIDATES]
        found = self.words.search(
            words, CANDIDATES, int(held.sum()), lambda labels: held[labels - 1] & (labels > 0)
        )
        places = list(dict.fromkeys([*near[held[near]].tolist(), *(found.labels - 1).tolist()]))
        places = list(dict.fromkeys([*places, *self._around(places, held)]))
        by_term = found.by_term.of(np.array(places, np.int64) + 1)
        ranks = by_term.sum(axis=1)
        best = float(ranks.max(initial=0.0))
        ranks /= max(best, 1e-9)
        frequencies = word_frequencies(words, found.rows)
        read = self.read(text)
        matches = [
            self.texts[places[at]] for at in best_matches(ranks.tolist(), range(len(places)))
        ]
        coverage = WordCoverage(read, found.weights, frequencies)
        balance = coverage.balance(ALPHA, partial(words_held, matches, read))
        alpha = balance.alpha
        cosines, context = np.maximum(cosines[places], 0.0), None
        if self.order and places and words:
            starts = np.cumsum([0, *map(len, words[:-1])])
            rarity = np.array([found.weights[forms[-1]] for forms in words], np.float32)
            shares = (np.add.reduceat(by_term, starts, axis=1) > 0) * rarity / rarity.sum()
            own, no_keys = alpha * cosines + (1 - alpha) * ranks, np.zeros(len(words), np.bool_)
            memories = [self.memories[place] for place in places]
            context = context_signals(memories, cosines, own, shares, no_keys, alpha)
        return self.scored(places, cosines, ranks, context, balance)

    def _around(self, places: Sequence[int], held: TextMask) -> list[int]:
        ordered = [self.order[place] for place in places] if self.order else []
        near = [
            self._places.get((talk, position + offset))
            for talk, position in ordered
            for offset in range(-REACH, REACH + 1)
        ]
        return [place for place in near if place is not None and held[place]]

    def scored(
        self,
        places: Sequence[int],
        cosines: Floats,
        words: Floats,
        context: Floats | None,
        balance: Balance,
    ) -> list[Found]:
        """The top 10 of these candidates."""
        pool = Pool(
            [self.memories[place] for place in places], cosines, words, context, balance.scale
        )
        return [
            Found(places[at], total, () if context is None else tuple(context[at].tolist()))
            for at, total, _ in score(pool, NO_QUESTION, balance.alpha, TOP)
        ]


class Answer(NamedTuple):
    """The answer to one question."""

    places: list[int]
    asked: int
    ms: int
    partial: bool


@dataclass(slots=True)
class SimulatedMesh:
    """Nodes with their own texts and copies of others."""

    library: Corpus
    described: Sequence[NDArray[np.int64]]  # the texts in each node's digest
    held: Sequence[TextMask]  # owned texts and replicas
    profiles: Mapping[bytes, Profile]
    silent: float = 0.0  # share of the questions that a member does not answer
    liars: frozenset[int] = frozenset()
    """Nodes whose digest describes all texts, and that answer with the worst one."""
    absent: frozenset[int] = frozenset()  # nodes that are offline
    known: KnownDigests = field(default_factory=KnownDigests)
    digest_bytes: list[int] = field(default_factory=list)
    _rng: random.Random = field(default_factory=lambda: random.Random(0))
    _round_trips: RoundTrips = field(default_factory=RoundTrips)
    _now_ms: int = 0

    def __post_init__(self) -> None:
        """Build each node's digest and add it to `known`."""
        for node, places in enumerate(self.described):
            if node in self.absent:
                continue
            is_liar = node in self.liars
            described = np.arange(len(self.library.texts)) if is_liar else places
            body = self.library.digest(described, node, MAX_DIGEST if is_liar else DIGEST_BYTES)
            self.known.accept(decode(body))
            if not is_liar:
                self.digest_bytes.append(len(body))

    def ask(self, asker: int, text: str, vector: NDArray[np.float32]) -> Answer:
        """Run a query on a node and the members that it chooses; returns the merged answer."""
        question = self.library.question(text, vector)
        others = [
            node_id(node)
            for node in range(len(self.held))
            if node != asker and node not in self.absent
        ]
        now = Moment(self._now_ms, self._now_ms)
        choice = self.known.choose(question, others, ALPHA, now, ASKED, self.profiles)
        finish, ms = self._wave(choice, text, vector)
        own = self._hits(self.library.recall(text, vector, self.held[asker]), vector)
        merged = merge(
            own, finish.replies, partial(self.library.words.score, weights=choice.weights)
        )
        places = [int.from_bytes(hit.memory_id, "big") for hit in merged.hits]
        read, texts = self.library.read(text), [hit.text for hit in merged.hits]
        held = words_held(texts, read)
        coverage = WordCoverage(read, choice.weights, [*map(sum, zip(*held, strict=True))])
        scores = [self.library.words.score(each, choice.weights) for each in texts]

        def balance_of(among: Iterable[int]) -> Balance:
            return coverage.balance(ALPHA, lambda: [held[at] for at in best_matches(scores, among)])

        balance = balance_of(range(len(scores)))
        memories = [self.library.memories[place] for place in places]
        pool = merged_pool(merged, memories, scores, balance, balance_of)
        ranked = self.library.scored(places, pool.cosines, pool.words, pool.context, balance)
        self._learn(finish, merged)
        return Answer([each.place for each in ranked], len(finish.asked), ms, finish.partial)

    def _hits(self, found: Sequence[Found], vector: NDArray[np.float32]) -> tuple[MemberHit, ...]:
        library = self.library
        return tuple(
            MemberHit(
                each.place.to_bytes(16, "big"),
                1,
                library.texts[each.place],
                float(library.vectors[each.place] @ vector),
                context=each.context,
            )
            for each in found
        )

    def _wave(
        self, choice: MemberChoice, text: str, vector: NDArray[np.float32]
    ) -> tuple[Finish, int]:
        """Run one scatter-gather round over a simulated network with round trips of 5 to 80 ms."""
        wave = AskWave(choice, DEADLINE_MS, self._round_trips)
        started, numbers = self._now_ms, count()
        events: list[tuple[int, int, AskEvent]] = [(started, next(numbers), Begin())]
        while True:
            self._now_ms, _, event = heapq.heappop(events)
            effects: list[AskEffect] = wave.handle(event, Moment(self._now_ms, self._now_ms))
            for effect in effects:
                match effect:
                    case SendAsk(member) if self._rng.random() >= self.silent:
                        told = MemberReply(member, self._told(member, text, vector))
                        at = self._now_ms + self._rng.randint(*ROUND_TRIP_MS)
                        heapq.heappush(events, (at, next(numbers), told))
                    case WakeAt(at):
                        heapq.heappush(events, (at, next(numbers), Wake()))
                    case Finish():
                        return effect, self._now_ms - started

    def _told(self, member: bytes, text: str, vector: NDArray[np.float32]) -> tuple[MemberHit, ...]:
        node = int.from_bytes(member, "big")
        if node in self.liars:
            worst = int((self.library.vectors @ vector).argmin())
            return self._hits([Found(worst, 0.0)], vector)
        return self._hits(self.library.recall(text, vector, self.held[node]), vector)

    def _learn(self, finish: Finish, merged: Merged) -> None:
        now = Moment(self._now_ms, self._now_ms)
        for asked in finish.asked:
            best = max(
                (
                    ALPHA * float(merged.cosines[at]) + (1 - ALPHA) * float(merged.words[at])
                    for at, via in enumerate(merged.via)
                    if asked.member in via
                ),
                default=0.0,
            )
            self.known.learn(asked.member, asked.bound, best, now)


def node_id(node: int) -> bytes:
    """The id of a simulated node."""
    return node.to_bytes(16, "big")

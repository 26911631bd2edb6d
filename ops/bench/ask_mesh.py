"""Simulated nodes that query each other, using `gossip.cores` and the ranking of a real node.

All texts share one table; a text's `place` is its row. A node is a mask over the texts, and the
ranking counts only those, so a search behaves as on a node with only these texts.
"""

from __future__ import annotations

import heapq
import random
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import count, zip_longest
from typing import TYPE_CHECKING, Final, NamedTuple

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
from node.search.mesh.ranking import _table_of_hits as merged_part
from node.search.prepared_query import PreparedQuery
from node.search.ranking.reader import QuestionReader, Weigh
from node.search.settings import SearchSettings
from ops.bench.synthetic import Vectors
from storage.filters import NO_FILTERS
from storage.kernels.scores import Query
from storage.kernels.search import rank, rank_given
from storage.kernels.tables import Part, Scope
from storage.kernels.words import Packed
from storage.model import Details, MemoryKind, ReadPolicy, Resident, Viewer, Visibility
from storage.row_table import small_part
from storage.text.question import Question as RankedQuestion
from storage.text.terms import query_words, text_terms
from storage.words.user_words import packed_terms
from storage.words.word_index import LANGUAGE_SHARE

if TYPE_CHECKING:
    from storage.kernels.search import Scored

PROJECT: Final = b"p" * 16
KEY: Final = digest_key(b"k" * 32, PROJECT)
MODEL: Final = "bundled"
ALPHA: Final = 0.5
TOP: Final = 10
SETTINGS: Final = SearchSettings(alpha=ALPHA)
VIEWER: Final = Viewer(b"", ReadPolicy.SHARED)
DEADLINE_MS: Final = 1_000
ROUND_TRIP_MS: Final = (5, 80)

TextMask = NDArray[np.bool_]
"""Which texts a node has; shape (n,)."""


class Found(NamedTuple):
    """A text with its score, and its match by meaning and words, which a digest predicts."""

    place: int
    score: float = 0.0
    match: float = 0.0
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
        self.order = order
        found = [*map(text_terms, texts)]
        languages = Counter(each.language for each in found)
        self._languages = [x for x, n in languages.items() if n >= LANGUAGE_SHARE * len(texts)]
        self._mean_words = sum(each.words for each in found) / max(len(texts), 1)
        self._table = small_part(self.memories, np.zeros(len(texts), np.float32), 0.0).table
        self._words = Packed([*map(packed_terms, texts)], self._mean_words)

    def digest(self, places: Iterable[int], node: int, max_bytes: int = DIGEST_BYTES) -> bytes:
        """The digest (summary for choosing members) of a node that owns these texts."""
        rows = [DigestRow(self.vectors[place], self.texts[place]) for place in places]
        return build(rows, DigestHead(node_id(node), PROJECT, MODEL, 1), KEY, max_bytes)

    def question(self, text: str, vector: NDArray[np.float32]) -> Question:
        """A query in the form that `KnownDigests.choose` takes."""
        return Question(PROJECT, KEY, MODEL, vector, tuple(query_words(text, self._languages)))

    def recall(self, text: str, vector: NDArray[np.float32], held: TextMask) -> list[Found]:
        """The first 10 hits of a node that has these texts, by the ranking of a real node."""
        rows = np.flatnonzero(held).astype(np.int32)
        self._table.arrays["cosines"][:] = self.vectors @ vector
        part = Part(
            self._table, len(held), np.ones(1, np.int8), len(rows), [self._words], rows=rows
        )
        query = self._query(text, vector, self.memories, TOP)
        return [_found(hit[1], hit) for hit in rank(Scope([part], 0), query).hits]

    def ranked(
        self, text: str, vector: NDArray[np.float32], merged: Merged, weights: Mapping[str, float]
    ) -> list[Found]:
        """All hits of several nodes, the best first; `weights` are those of the query's terms."""
        places = [int.from_bytes(hit.memory_id, "big") for hit in merged.hits]
        memories = [self.memories[place] for place in places]
        words = query_words(text, self._languages)
        by_term = [weights.get(term, 0.0) for forms in words for term in forms]
        query = self._query(text, vector, memories, len(places), lambda *_: by_term)
        scope = Scope([merged_part(merged, memories, self._mean_words)], 0)
        return [_found(places[hit[1]], hit) for hit in rank_given(scope, query).hits]

    def _query(
        self,
        text: str,
        vector: NDArray[np.float32],
        memories: Sequence[Resident],
        limit: int,
        weigh: Weigh | None = None,
    ) -> Query:
        """A query in the form that the ranking takes; speakers and dates are not looked for."""
        question = RankedQuestion(text, text, tuple(query_words(text, self._languages)))
        search = PreparedQuery(vector, TOP, VIEWER, NO_FILTERS, False, question)
        reader = QuestionReader(search, lambda _, row: memories[row])
        return reader.query(SETTINGS, limit, limit, len(memories), weigh)


def _found(place: int, hit: Scored) -> Found:
    _, _, (score, cosine, words, _), _, context = hit
    return Found(place, score, ALPHA * cosine + (1 - ALPHA) * words, context)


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
        merged = merge(own, finish.replies)
        ranked = self.library.ranked(text, vector, merged, choice.weights)
        self._learn(finish, ranked)
        return Answer([each.place for each in ranked[:TOP]], len(finish.asked), ms, finish.partial)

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
            return self._hits([Found(worst)], vector)
        return self._hits(self.library.recall(text, vector, self.held[node]), vector)

    def _learn(self, finish: Finish, ranked: Sequence[Found]) -> None:
        now, matches = Moment(self._now_ms, self._now_ms), {x.place: x.match for x in ranked}
        best = {
            member: max((matches[int.from_bytes(x.memory_id, "big")] for x in hits), default=0.0)
            for member, hits in finish.replies
        }
        for asked in finish.asked:
            self.known.learn(asked.member, asked.bound, best.get(asked.member, 0.0), now)


def node_id(node: int) -> bytes:
    """The id of a simulated node."""
    return node.to_bytes(16, "big")

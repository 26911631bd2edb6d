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
from itertools import count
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
from node.memory.ranking import SequencePosition, fuse
from node.memory.recall import OVERFETCH
from node.memory.settings import MemorySettings
from ops.bench.synthetic import Vectors
from storage.words.terms import query_words
from storage.words.word_index import Document, WordIndex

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
        self._size = size

    def __len__(self) -> int:
        return self._size

    def are_live(self, labels: NDArray[np.int64]) -> TextMask:
        return labels > 0


class Found(NamedTuple):
    """A text with its score."""

    place: int
    score: float


class Corpus:
    """All texts with their vectors and words."""

    def __init__(
        self, texts: Sequence[str], vectors: Vectors, order: Sequence[tuple[str, int]] = ()
    ) -> None:
        self.texts, self.vectors = texts, vectors
        self.positions: Mapping[int, SequencePosition] = {
            place: (b"", talk, position) for place, (talk, position) in enumerate(order)
        }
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

    def recall(self, text: str, vector: NDArray[np.float32], held: TextMask) -> list[Found]:
        """The first 10 hits of a node that has these texts, as `node.memory.recall` ranks them."""
        words = query_words(text, self.words.languages)
        cosines = self.vectors @ vector
        near = np.argsort(-np.where(held, cosines, -2.0), kind="stable")[:CANDIDATES]
        labels, scores, *_ = self.words.search(
            words, CANDIDATES, int(held.sum()), lambda labels: held[labels - 1] & (labels > 0)
        )
        by_words = dict(zip((labels - 1).tolist(), scores.tolist(), strict=True))
        places = list(dict.fromkeys([*near[held[near]].tolist(), *by_words]))
        ranks = np.array([by_words.get(place, 0.0) for place in places], np.float32)
        return self.fused(places, cosines[places], ranks / max(ranks.max(initial=0.0), 1e-9))

    def fused(
        self, places: Sequence[int], cosines: NDArray[np.float32], words: NDArray[np.float32]
    ) -> list[Found]:
        """The top 10 of these candidates by fused vector and word score."""
        positions = {
            at: self.positions[place] for at, place in enumerate(places) if place in self.positions
        }
        ranked = fuse(
            np.maximum(cosines, 0.0),
            words,
            alpha=ALPHA,
            min_score=0.0,
            limit=TOP,
            positions=positions,
        )
        return [Found(places[each.place], each.score) for each in ranked]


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
    own: Sequence[NDArray[np.int64]]  # the texts that each node owns
    held: Sequence[TextMask]  # owned texts and replicas
    profiles: Mapping[bytes, Profile]
    silent: float = 0.0  # share of the questions that a member does not answer
    liars: frozenset[int] = frozenset()
    """Nodes whose digest describes all texts, and that answer with the worst one."""
    known: KnownDigests = field(default_factory=KnownDigests)
    digest_bytes: list[int] = field(default_factory=list)
    _rng: random.Random = field(default_factory=lambda: random.Random(0))
    _round_trips: RoundTrips = field(default_factory=RoundTrips)
    _now_ms: int = 0

    def __post_init__(self) -> None:
        """Build each node's digest and add it to `known`."""
        for node, places in enumerate(self.own):
            is_liar = node in self.liars
            described = np.arange(len(self.library.texts)) if is_liar else places
            body = self.library.digest(described, node, MAX_DIGEST if is_liar else DIGEST_BYTES)
            self.known.accept(decode(body))
            if not is_liar:
                self.digest_bytes.append(len(body))

    def ask(self, asker: int, text: str, vector: NDArray[np.float32]) -> Answer:
        """Run a query on a node and the members that it chooses; returns the merged answer."""
        question = self.library.question(text, vector)
        others = [node_id(node) for node in range(len(self.own)) if node != asker]
        now = Moment(self._now_ms, self._now_ms)
        choice = self.known.choose(question, others, ALPHA, now, ASKED, self.profiles)
        finish, ms = self._wave(choice, text, vector)
        own = self._hits(self.library.recall(text, vector, self.held[asker]), vector)
        merged = merge(
            own, finish.replies, partial(self.library.words.score, weights=choice.weights)
        )
        places = [int.from_bytes(hit.memory_id, "big") for hit in merged.hits]
        ranked = self.library.fused(places, merged.cosines, merged.words)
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

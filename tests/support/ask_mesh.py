"""Nodes that ask each other over a network that loses, delays, repeats and lies.

They have the cores of questions and digests, and rank what members tell as a node does. What a
question leaves at the asked node is in tables: see `tests/postgres/gossip/test_questions.py`.
"""

from __future__ import annotations

import heapq
import pickle
import random
from collections.abc import Callable, Collection
from dataclasses import dataclass, field
from datetime import UTC, datetime
from types import SimpleNamespace
from typing import Any

import numpy as np
import trio

from gossip.cores.ask import (
    ANSWERED,
    REPLACEMENTS,
    AskEvent,
    AskWave,
    Begin,
    Failed,
    Finish,
    SendAsk,
    Wake,
    WakeAt,
)
from gossip.cores.digest import DIGEST_BYTES, MemberDigest, build, decode
from gossip.cores.member_choice import ASKED, KnownDigests, MemberChoice
from gossip.cores.merge_hits import MemberHit, MemberReply, Merged, merge
from gossip.cores.round_trip import RoundTrips
from gossip.questions.remote_hits import RemoteRecord, records_of, without
from node.index.correction_index import CorrectionIndex
from node.search.hits import RecallHit, Source
from node.search.mesh.ranking import MeshRanking, rank, rank_checked
from node.search.prepared_query import PreparedQuery
from node.search.settings import SearchSettings
from storage.filters import NO_FILTERS
from storage.identity.records import DiffMeta
from storage.model import MemoryKind, ProjectId, ReadPolicy, Resident, Viewer, Visibility
from storage.text.question import among, understand
from tests.support.ask_cores import (
    ALPHA,
    KEY,
    OTHER_PROJECT,
    PROJECT,
    at,
    head,
    node,
    question,
    rows,
    sentences,
    vector,
)

DEADLINE_MS = 1_000
LIMIT = 3
"""Hits of an answer."""
MOST_EVENTS = 50_000
"""Events after which a run counts as endless."""


@dataclass
class Faults:
    """Of each frame: the share lost, the share repeated, and the longest delay in ms."""

    loss: float = 0.0
    repeat: float = 0.0
    delay_ms: int = 20


@dataclass
class AskingNode:
    number: int
    texts: dict[int, str] = field(default_factory=dict)
    """Its own memories; those with even numbers are of `PROJECT`, the others of another one."""
    known: KnownDigests = field(default_factory=KnownDigests)
    trips: RoundTrips = field(default_factory=RoundTrips)
    removed: dict[int, int] = field(default_factory=dict)
    """By home, when the last removal that arrived here was made."""
    gone: set[int] = field(default_factory=set)
    """Memories whose removal arrived here."""
    strangers: set[int] = field(default_factory=set)
    """Nodes that left the projects, as far as is known here."""
    lies: bool = False

    def texts_of(self, project: ProjectId) -> dict[int, str]:
        return {at: text for at, text in self.texts.items() if project_of(at) == project}


def project_of(memory: int) -> ProjectId:
    return OTHER_PROJECT if memory % 2 else PROJECT


def number_of(identity: bytes) -> int:
    """The number of a node or memory."""
    return int.from_bytes(identity, "big")


@dataclass
class Question:
    """A question that was asked, and its end."""

    asker: int
    memory: int
    text: str
    choice: MemberChoice
    wave: AskWave
    started_ms: int
    asked: list[int] = field(default_factory=list)
    end: Finish | None = None
    ended_ms: int = 0
    hits: list[tuple[int, str, float]] = field(default_factory=list)
    """Memory, text and score."""


class AskMesh:
    """`size` nodes with 12 memories each. What must always hold is checked while it runs."""

    def __init__(self, size: int, seed: int, liars: int = 0) -> None:
        self.rng = random.Random(seed)
        self.faults = Faults()
        self.now = 1
        self.log: list[str] = []
        self.questions: list[Question] = []
        self.left_out = 0
        """Hits that members told and that may not be shown."""
        self._queue: list[tuple[int, int, Callable[[], None]]] = []
        self._ticket = 0
        self.nodes = [AskingNode(number) for number in range(size)]
        self.written = dict(enumerate(sentences(12 * size, seed)))
        """What the agents wrote and signed, forgotten memories included."""
        for memory, text in self.written.items():
            self.nodes[memory // 2 % size].texts[memory] = text
        for liar in self.nodes[size - liars :]:
            liar.lies = True

    def send(self, frame: Callable[[], None]) -> None:
        """Put a frame on the network."""
        copies = (self.rng.random() >= self.faults.loss) + (self.rng.random() < self.faults.repeat)
        for _ in range(copies):
            self.later(self.now + self.rng.randint(1, self.faults.delay_ms), frame)

    def later(self, ms: int, event: Callable[[], None]) -> None:
        self._ticket += 1
        assert self._ticket < MOST_EVENTS
        heapq.heappush(self._queue, (ms, self._ticket, event))

    def run(self, ms: int = 1 << 40) -> None:
        """Run what happens in this time."""
        end = self.now + ms
        while self._queue and self._queue[0][0] <= end:
            self.now, _, event = heapq.heappop(self._queue)
            event()
        self.now = end if self._queue else self.now

    def pull(self, home: AskingNode) -> None:
        """Each other node pulls the digests of this one."""
        for project in (PROJECT, OTHER_PROJECT):
            texts = [*home.texts_of(project).values()]
            if home.lies:
                texts = [text for each in self.nodes for text in each.texts_of(project).values()]
            about = head(home.number, self.now, project)
            body = build(rows(texts), about, KEY)
            assert len(body) <= DIGEST_BYTES
            assert body == build(rows(texts[::-1]), about, KEY)
            digest = decode(body)
            for asker in self.nodes:
                if asker is not home:
                    self.send(lambda asker=asker, digest=digest: self._receive(asker, digest))

    def _receive(self, asker: AskingNode, digest: MemberDigest) -> None:
        home, project, _, version = digest.head
        if number_of(home) not in asker.strangers:
            before = asker.known.version(home, project) or 0
            is_new = asker.known.accept(digest)
            assert (asker.known.version(home, project) or 0) >= before
            self.log.append(f"{self.now} {asker.number} digest {version} {is_new}")

    def forget(self, memory: int) -> None:
        """Delete a memory at its home, whose tombstone travels to all others."""
        home = next(each for each in self.nodes if memory in each.texts)
        del home.texts[memory]
        home.gone.add(memory)
        self.now += 1
        stamp = self.now

        def apply(other: AskingNode) -> None:
            other.gone.add(memory)
            other.removed[home.number] = max(stamp, other.removed.get(home.number, 0))
            other.known.forget_older(node(home.number), stamp)

        for other in self.nodes:
            if other is not home:
                self.send(lambda other=other: apply(other))

    def leave(self, home: AskingNode) -> None:
        """Remove a node from the projects; the others learn it one after the other."""

        def apply(other: AskingNode) -> None:
            other.strangers.add(home.number)
            other.known.forget(node(home.number))

        for other in self.nodes:
            self.later(self.now + self.rng.randint(1, 400), lambda other=other: apply(other))

    def ask(self, asker: int, memory: int) -> None:
        """Ask the other nodes for a memory by its text."""
        own, project, text = self.nodes[asker], project_of(memory), self.written[memory]
        for known in own.known.heads():
            home = number_of(known.node_id)
            assert known.version >= own.removed.get(home, 0)
            assert home not in own.strangers
        members = {each.number for each in self.nodes} - {asker} - own.strangers
        choice = own.known.choose(
            question(text, project), [*map(node, members)], ALPHA, at(self.now)
        )
        for member, bound in choice.order:
            assert number_of(member) in members
            assert not bound or own.known.version(member, project) is not None
        wave = AskWave(choice, DEADLINE_MS, own.trips)
        asked = Question(asker, memory, text, choice, wave, self.now)
        self.questions.append(asked)
        self._handle(asked, Begin())

    def _handle(self, asked: Question, event: AskEvent) -> None:
        for effect in asked.wave.handle(event, at(self.now)):
            self.log.append(f"{self.now} {asked.asker} {effect}")
            assert asked.end is None
            match effect:
                case SendAsk(member):
                    other = self.nodes[number_of(member)]
                    asked.asked.append(other.number)
                    self.send(lambda other=other: self._answer(asked, other))
                case WakeAt(ms):
                    self.later(ms, lambda: self._handle(asked, Wake()))
                case Finish():
                    asked.end, asked.ended_ms = effect, self.now
                    self._check_end(asked, effect)
                    self._rank(asked, effect)

    def _answer(self, asked: Question, other: AskingNode) -> None:
        """What the asked node has, sent back; it sends no question itself.

        One that lies tells a false text under the signature of the memory, and what was forgotten.
        """
        found = other.texts_of(project_of(asked.memory))
        if other.lies:
            found = {each: text for each, text in self.written.items() if self._is_forgotten(each)}
            found[asked.memory] = f"{asked.text} and more"
        hits = [told_hit(asked, memory, text, other) for memory, text in found.items()]
        answer: AskEvent = MemberReply(node(other.number), tuple(hits))
        if self.faults.loss and self.rng.random() < 0.1:
            answer = Failed(node(other.number), "busy")
        self.send(lambda: self._handle(asked, answer))

    def _is_forgotten(self, memory: int) -> bool:
        return not any(memory in each.texts for each in self.nodes)

    def _check_end(self, question: Question, end: Finish) -> None:
        asked = question.asked
        assert question.ended_ms - question.started_ms <= DEADLINE_MS
        assert len(asked) == len(set(asked)) <= ASKED + REPLACEMENTS
        assert question.asker not in asked
        told = [each.member for each in end.replies]
        assert told == sorted(each.member for each in end.asked if each.status == ANSWERED)
        assert end.partial or len(told) == len(asked)
        unasked = {*question.choice.order} - {(each.member, each.bound) for each in end.asked}
        assert end.best_unasked == max([each.bound for each in unasked], default=0.0)
        merged = merge([], end.replies)
        others = [*end.replies, *end.replies]
        self.rng.shuffle(others)
        assert as_bytes(merge([], others)) == as_bytes(merged)

    def _rank(self, question: Question, end: Finish) -> None:
        """Make the answer: that of the true hits alone, whatever else members told.

        Without any, it is that of this node.
        """
        asker, weights = self.nodes[question.asker], question.choice.weights
        search = search_for(question.text)
        here = [
            own_hit(question, memory, text)
            for memory, text in asker.texts_of(project_of(question.memory)).items()
        ]

        def is_gone(told: RemoteRecord) -> bool:
            return number_of(told.resident.id) in asker.gone

        def is_forged(told: RemoteRecord) -> bool:
            return told.resident.content != self.written[number_of(told.resident.id)]

        async def outdated(told: Collection[RemoteRecord]) -> set[RemoteRecord]:
            return {*filter(is_gone, told)}

        async def forged(told: Collection[RemoteRecord]) -> set[RemoteRecord]:
            return {*filter(is_forged, told)}

        wrong = {each for each in records_of(end.replies) if is_gone(each) or is_forged(each)}
        self.left_out += len(wrong)
        ranking = trio.run(
            rank_checked, CONTEXT, search, here, end.replies, weights, LIMIT, outdated, forged
        )
        question.hits = first(ranking)
        assert question.hits == first(
            rank(CONTEXT, search, here, without(end.replies, wrong), weights)
        )
        for member, bound, *_ in end.asked:
            asker.known.learn(member, bound, ranking.best_of(member), at(self.now))

    def check_end(self) -> None:
        """Every question has an end, and nothing that members told is left at a node."""
        assert all(each.end for each in self.questions)
        for each in self.nodes:
            kept = pickle.dumps((each.known, each.trips))
            assert not any(text.encode() in kept for text in self.written.values())

    def found(self) -> float:
        """The share of the questions whose memory was the best hit."""
        best = [(each.hits[0][0], each.memory) for each in self.questions if each.hits]
        return sum(hit == memory for hit, memory in best) / len(self.questions)


CONTEXT: Any = SimpleNamespace(
    settings=SearchSettings(alpha=ALPHA),
    residency=SimpleNamespace(words=SimpleNamespace(mean_words=0.0), corrections=CorrectionIndex()),
)
"""What a ranking reads of a node."""


def search_for(text: str) -> PreparedQuery:
    """A query with the words of this text, and with no speaker or date."""
    read = understand(text, datetime(2026, 1, 1, tzinfo=UTC), among([]))
    viewer = Viewer(node(0), ReadPolicy.SHARED)
    return PreparedQuery(np.ones(1, np.float32), LIMIT, viewer, NO_FILTERS, False, read)


def _resident(memory: int, text: str) -> Resident:
    project = project_of(memory)
    return Resident(node(memory), MemoryKind.CELL, node(0), project, Visibility.GLOBAL, text, 0)


def _cosine(asked: Question, text: str) -> float:
    return float(vector(text) @ vector(asked.text))


def own_hit(asked: Question, memory: int, text: str) -> RecallHit:
    cosine = _cosine(asked, text)
    return RecallHit(_resident(memory, text), cosine, Source.HYBRID, "hot", cosine, 0.0)


def told_hit(asked: Question, memory: int, text: str, home: AskingNode) -> MemberHit:
    body = SimpleNamespace(parents=(), meta=DiffMeta(created_ms=0))
    inbound: Any = SimpleNamespace(diff_id=(memory, text), record=body)
    record = RemoteRecord(_resident(memory, text), node(home.number), inbound)
    return MemberHit(node(memory), 0, text, _cosine(asked, text), record)


def first(ranking: MeshRanking) -> list[tuple[int, str, float]]:
    """The hits of the answer: memory, text and score."""
    found = [(hit.memory, hit.score) for _, hit in ranking.scored[:LIMIT]]
    return [(number_of(each.id), each.content, round(score, 6)) for each, score in found]


def as_bytes(merged: Merged) -> tuple[object, ...]:
    return merged.hits, merged.via, merged.cosines.tobytes()

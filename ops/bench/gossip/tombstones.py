"""Tombstones in a simulated mesh with loss, churn and partitions.

The walk, the claims and the quarantine are the real cores. Outbox, pulls and the check of copies
against tombstones are modelled after their drivers, which tests/postgres/gossip covers. Each node
has a few standing links; the outbox dials any member. A lost frame costs its request a timeout.
"""

from __future__ import annotations

import heapq
import itertools
import random
from collections import Counter, defaultdict
from collections.abc import Generator, Iterable, Sequence
from dataclasses import dataclass, field
from typing import Any, Final, TypeAlias

import numpy as np

from gossip.cores import tombstone_walk
from gossip.cores.affinity import quantise
from gossip.cores.claims import PATIENCE_MS, Claims
from gossip.cores.moment import Moment
from gossip.cores.profile import Profile, ProfileEntry
from gossip.cores.quarantine import MemberChanged, Quarantine, Started, Synced
from gossip.cores.tombstone_walk import Sends, Surroundings
from gossip.settings import GossipSettings
from gossip.wire.field_limits import TOMBS_PER_PAGE
from ops.bench.gossip.options import Options
from ops.bench.result import Result

RUNS: Final = 1_000
SIZES: Final = (4, 12, 24, 48)
FORGETS: Final = 5  # in each run
DIM, TAU_PPM = 32, 600_000
NEAREST, RANDOM = 3, 1  # links that a node opens, besides one to the next member
LOSS: Final = 0.03
CHURN: Final = 0.25  # share of the nodes that stop for a while
UNRECORDED: Final = 0.2  # share of the copies whose delivery record is lost
TIMEOUT_MS, FAULTS_END_MS, LIMIT_MS = 20_000, 180_000, 1_800_000
SETTINGS: Final = GossipSettings()

Task: TypeAlias = Generator[int, None, Any]
"""A process of a node; it yields the milliseconds that it waits."""


@dataclass(eq=False)
class Node:
    """One member. A restart keeps its rows and ends its tasks."""

    profile: Profile
    neighbours: list[Node] = field(default_factory=list)
    copies: set[bytes] = field(default_factory=set)
    contacts: defaultdict[bytes, list[Node]] = field(default_factory=lambda: defaultdict(list))
    """By memory: its home, and the peers that it came from or went to."""
    log: list[bytes] = field(default_factory=list)  # tombstones, in the order of arrival
    marks: Counter[Node] = field(default_factory=Counter)
    outbox: dict[tuple[Node, bytes], None] = field(default_factory=dict)
    up: bool = True
    side: int = 0  # of a partition
    life: int = 0
    claims: Claims = field(default_factory=Claims)
    walked: set[bytes] = field(default_factory=set)
    quarantine: Quarantine = field(default_factory=lambda: Quarantine(SETTINGS.quarantine))

    @property
    def id(self) -> bytes:
        return self.profile.node_id


class Mesh:
    """One seeded run."""

    def __init__(self, size: int, seed: int) -> None:
        self.rng, self.now = random.Random(seed), 0
        self.counts: Counter[str] = Counter()
        self.transfers: Counter[bytes] = Counter()  # sends of each record, lost ones included
        self._queue: list[tuple[int, int, Node | None, int, Task]] = []
        self._order = itertools.count()
        self._numpy = np.random.default_rng(seed)
        self._topics = self._numpy.standard_normal((self.rng.choice((2, 6, 24)), DIM))
        self._unrecorded: set[tuple[Node, bytes]] = set()
        self._wanted_by: dict[bytes, list[Node]] = {}
        self.nodes = [Node(self._profile()) for _ in range(size)]
        self._by_id = {node.id: node for node in self.nodes}
        known = self.rng.choice((1.0, 1 / 6))
        self._link()
        self._profiles = {
            node: {
                each.id: each.profile
                for each in self.nodes
                if each is node or each in node.neighbours or self.rng.random() < known
            }
            for node in self.nodes
        }

    def run(self) -> Counter[str]:
        """Forget some memories amid faults, and go on until the mesh is at rest."""
        for node in self.nodes:
            self._boot(node, 0)
            if self.rng.random() < CHURN:
                self._spawn(None, self._stop_for_a_while(node))
        if self.rng.random() < 0.5:
            self._spawn(None, self._partition())
        for _ in range(FORGETS):
            self._spawn(None, self._share_and_forget(self.rng.choice(self.nodes)))
        for until in range(FAULTS_END_MS, LIMIT_MS, 10_000):
            self._advance(until)
            if all(self._is_at_rest(node) for node in self.nodes):
                break
        for node in self.nodes:
            self.counts["copies_left"] += len(node.copies)
            self.counts["tombstones_missed"] += FORGETS - len(node.log)
            self.counts["left_in_quarantine"] += not node.quarantine.may_send_content
        return self.counts

    # The set-up

    def _near(self, topic: int) -> Any:
        return (self._topics[topic] + 0.4 * self._numpy.standard_normal(DIM)).astype(np.float32)

    def _profile(self) -> Profile:
        topics = self.rng.sample(range(len(self._topics)), self.rng.randint(1, 2))
        entries = [
            ProfileEntry(self.rng.randbytes(16), quantise(self._near(n)).raw, 0) for n in topics
        ]
        return Profile(self.rng.randbytes(16), tuple(entries), TAU_PPM, "simulated", 1, b"p" * 16)

    def _link(self) -> None:
        first = np.array(
            [n.profile.interests.directions[0].values for n in self.nodes], dtype=float
        )
        nearest = np.argsort(-(first @ first.T), axis=1)[:, : NEAREST + 1]
        for number, node in enumerate(self.nodes):
            chosen = [self.nodes[n] for n in (*nearest[number], number - 1)]
            for peer in (*chosen, *self.rng.sample(self.nodes, RANDOM)):
                if peer is not node and peer not in node.neighbours:
                    node.neighbours.append(peer)
                    peer.neighbours.append(node)

    # Time and frames

    def _spawn(self, node: Node | None, task: Task) -> None:
        life = node.life if node else 0
        heapq.heappush(self._queue, (self.now, next(self._order), node, life, task))

    def _advance(self, until: int) -> None:
        while self._queue and self._queue[0][0] <= until:
            self.now, _, node, life, task = heapq.heappop(self._queue)
            if (node is None or node.life == life) and (wait := next(task, None)) is not None:
                heapq.heappush(self._queue, (self.now + wait, next(self._order), node, life, task))

    def _moment(self) -> Moment:
        return Moment(self.now, self.now)

    def _reaches(self, node: Node, peer: Node) -> bool:
        return node.up and peer.up and node.side == peer.side

    def _frame(self, sender: Node, receiver: Node) -> Task:
        """Returns whether the frame arrived."""
        yield 1 + int(40 * self.rng.random())
        return self._reaches(sender, receiver) and self.rng.random() >= LOSS

    def _is_at_rest(self, node: Node) -> bool:
        return len(node.log) == FORGETS and not node.outbox and node.quarantine.may_send_content

    # Faults

    def _boot(self, node: Node, down_ms: int) -> None:
        node.up, node.claims, node.walked = True, Claims(), set()
        members = frozenset(peer.id for peer in node.neighbours)
        event = Started(down_ms, members, cause=node.quarantine.cause)
        node.quarantine = Quarantine(SETTINGS.quarantine)
        node.quarantine.handle(event, self._moment())
        for peer in node.neighbours:
            self._spawn(node, self._repair(node, peer))
        for peer, memory in node.outbox:
            self._spawn(node, self._deliver(node, peer, memory, is_news=False))

    def _stop_for_a_while(self, node: Node) -> Task:
        yield self.rng.randint(0, 60_000)
        node.up, down_ms = False, self.rng.randint(1_000, 110_000)
        node.life += 1
        yield down_ms
        self._boot(node, down_ms)

    def _partition(self) -> Task:
        yield self.rng.randint(0, 60_000)
        for node in self.nodes:
            node.side = self.rng.randint(0, 1)
        cut = [(a, b) for a in self.nodes for b in a.neighbours if a.side != b.side]
        for node, peer in cut:
            node.quarantine.handle(MemberChanged(peer.id, alive=False), self._moment())
        yield self.rng.randint(20_000, 110_000)
        for node in self.nodes:
            node.side = 0
        for node, peer in cut:
            node.quarantine.handle(MemberChanged(peer.id, alive=True), self._moment())

    # Memories

    def _share_and_forget(self, home: Node) -> Task:
        memory, vector = self.rng.randbytes(16), self._near(self.rng.randrange(len(self._topics)))
        q = quantise(vector)
        wanted_by = [node for node in self.nodes if node is not home and node.profile.wants(q)]
        self._wanted_by[memory] = wanted_by
        home.copies.add(memory)
        holders = [home]
        for node in wanted_by:
            if self.rng.random() < 0.8:  # the others get late copies by repair
                sender = self.rng.choice(holders)
                node.copies.add(memory)
                node.contacts[memory] += [home, sender]
                holders.append(node)
                if self.rng.random() < UNRECORDED:
                    self._unrecorded.add((node, memory))
                    self.counts["unrecorded_holders"] += 1
                else:
                    sender.contacts[memory].append(node)
        yield self.rng.randint(1_000, 90_000)
        while not home.up:
            yield 1_000
        known = {peer.id for peer in home.contacts[memory]}
        self._apply(home, [memory], home)
        around = self._surroundings(home)
        key = tombstone_walk.route_keys(around, {memory: vector})[memory]
        home.walked.add(memory)
        self._walk(home, memory, tombstone_walk.start(around, key, known, self.rng))

    def _copy(self, sender: Node, node: Node, memory: bytes) -> Task:
        """A copy by repair, which may be overtaken by its tombstone."""
        sender.contacts[memory].append(node)
        yield self.rng.randint(0, 5_000)
        if (yield from self._frame(sender, node)):
            if memory in node.log:
                self.counts["late_copies_refused"] += 1
            else:
                node.copies.add(memory)
                node.contacts[memory].append(sender)

    # Tombstones

    def _apply(self, node: Node, memories: Iterable[bytes], sender: Node) -> None:
        for memory in memories:
            if memory in node.log:
                continue
            node.log.append(memory)
            self.counts["holders"] += memory in node.copies
            node.copies.discard(memory)
            for peer in dict.fromkeys(node.contacts[memory]):
                if peer is not sender:
                    node.outbox[peer, memory] = None
                    self._spawn(node, self._deliver(node, peer, memory, is_news=sender is node))

    def _surroundings(self, node: Node) -> Surroundings:
        linked = [peer.id for peer in node.neighbours if self._reaches(node, peer)]
        live = sum(self._reaches(node, peer) for peer in self.nodes) - 1
        return Surroundings(node.id, live, linked, self._profiles[node])

    def _walk(self, node: Node, memory: bytes, sends: Sends) -> None:
        def hop(peer: Node, step: tombstone_walk.Step) -> Task:
            if (yield from self._frame(node, peer)):
                is_first = memory not in peer.log and (peer, memory) in self._unrecorded
                self.counts["unrecorded_holders_found_by_walk"] += is_first
                self._apply(peer, [memory], node)
                if step.energy and memory not in peer.walked:
                    peer.walked.add(memory)
                    around = self._surroundings(peer)
                    self._walk(
                        peer, memory, tombstone_walk.forward(around, step, node.id, self.rng)
                    )

        self.transfers[memory] += len(sends)
        self.counts["walk_sends"] += len(sends)
        for peer_id, step in sends:
            self._spawn(None, hop(self._by_id[peer_id], step))

    def _deliver(self, node: Node, peer: Node, memory: bytes, *, is_news: bool) -> Task:
        """One row of the outbox."""
        while True:
            if not self._reaches(node, peer):
                is_news = False
                yield 5_000
                continue
            self.transfers[memory] += is_news
            if (yield from self._frame(node, peer)):
                if is_news:
                    self._apply(peer, [memory], node)
                has_it = is_news or (yield from self._obtain(peer, node, [memory]))
                if has_it and (yield from self._frame(peer, node)):
                    del node.outbox[peer, memory]
                    return
            is_news = False
            yield TIMEOUT_MS

    def _repair(self, node: Node, peer: Node) -> Task:
        """The pulls over one standing link."""
        while True:
            while not self._reaches(node, peer):
                yield 5_000
            if (yield from self._frame(node, peer)):
                ids, in_sync = peer.log[node.marks[peer] :], peer.quarantine.may_send_content
                if (yield from self._frame(peer, node)) and (
                    yield from self._obtain(node, peer, ids)
                ):
                    node.marks[peer] += len(ids)
                    node.quarantine.handle(Synced(peer.id, in_sync), self._moment())
                    self._pull_copies(node, peer)
            yield round(1_000 * SETTINGS.repair.period_s * self.rng.uniform(0.8, 1.2))

    def _pull_copies(self, node: Node, peer: Node) -> None:
        if peer.quarantine.may_send_content and node.id not in peer.quarantine.paused:
            for memory in sorted(peer.copies - node.copies):
                if node in self._wanted_by[memory]:
                    self._spawn(None, self._copy(peer, node, memory))

    def _obtain(self, node: Node, peer: Node, ids: Sequence[bytes]) -> Task:
        """Returns whether the node has all of these tombstones now."""
        self.counts["ids"] += len(ids)
        rest, claims, patience_ms = list(ids), node.claims, PATIENCE_MS
        while rest:
            claim, rest = claims.claim(peer.id, rest, TOMBS_PER_PAGE, self.now)
            if missing := [each for each in claim.ids if each not in node.log]:
                if is_asked := (yield from self._frame(node, peer)):
                    self.transfers.update(missing)
                if not (is_asked and (yield from self._frame(peer, node))):
                    yield TIMEOUT_MS
                    claims.release(claim)
                    return False
                self._apply(node, missing, peer)
            claims.release(claim)
            if not claim.ids and patience_ms > 0:
                patience_ms -= 100
                yield 100
            elif not claim.ids:
                claims.overrule(rest, self.now)
        return True


def simulate(seeds: Iterable[int]) -> dict[str, float]:
    """The figures of one run per seed. Transfers are per forget and member other than its home."""
    total: Counter[str] = Counter()
    shares: list[float] = []
    for seed in seeds:
        size = SIZES[seed % len(SIZES)]
        mesh = Mesh(size, seed)
        total.update(mesh.run())
        total.update(runs=1, members=FORGETS * (size - 1), transfers=mesh.transfers.total())
        shares.append(mesh.transfers.total() / FORGETS / (size - 1))
    counts = ("runs", "holders", "copies_left", "tombstones_missed", "left_in_quarantine")
    found, unrecorded = total["unrecorded_holders_found_by_walk"], total["unrecorded_holders"]
    return {
        **{name: total[name] for name in (*counts, "late_copies_refused")},
        "transfers_per_member": total["transfers"] / total["members"],
        "transfers_per_member_worst_run": max(shares),
        "walk_sends_per_member": total["walk_sends"] / total["members"],
        "ids_per_member": total["ids"] / total["members"],
        "unrecorded_holders_found_by_walk": found / max(1, unrecorded),
    }


def measure(result: Result, options: Options) -> None:
    """Run 1,000 seeds, or `options.size`."""
    figures = simulate(range(options.seed, options.seed + (options.size or RUNS)))
    for name, what in (
        ("copies_left", "copies of forgotten memories that stayed or returned"),
        ("tombstones_missed", "tombstones that a member never got"),
        ("left_in_quarantine", "nodes that stayed in quarantine"),
    ):
        result.check(f"tombstones_{name}", what, figures.pop(name), "==", 0)
    name, what = "transfers_per_member_worst_run", "transfers per forget and member, worst run"
    result.check(f"tombstones_{name}", what, figures.pop(name), "<=", 2)
    result.figures.update({f"tombstones_{name}": round(n, 3) for name, n in figures.items()})

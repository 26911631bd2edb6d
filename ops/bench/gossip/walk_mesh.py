"""A discrete-event mesh that drives real walk cores: no sockets, no clock, one seed.

Links delay, drop and repeat frames, and a node's rows are a dict. A copy for a node that is down
never leaves, since no link to it opens. The same goes for one across a partition, except on the
pairs that had a standing link, where frames vanish. The rules that a walk must keep at all times
are asserted while it runs (`always_*`).
"""

from __future__ import annotations

import heapq
import random
from collections import Counter, defaultdict
from collections.abc import Collection
from dataclasses import dataclass, field
from typing import Any, Final

import msgspec
import numpy as np

from gossip.cores import energy, walk_events
from gossip.cores.affinity import Quantised, quantise
from gossip.cores.member_order import MemberOrder
from gossip.cores.moment import Moment
from gossip.cores.profile import Candidate, Profile, ProfileEntry, View
from gossip.cores.walk import Walk
from gossip.cores.walk_events import (
    CopyDropped,
    CopyLeft,
    CopyStorage,
    InEvent,
    Persist,
    RecvCopy,
    SeenWalk,
    SendCopy,
    StartWalk,
    WalkContext,
    WalkDiff,
)
from gossip.settings import GossipSettings
from gossip.wire.messages import Branch
from storage.identity import clock

DIM: Final = 32
MODEL: Final = "simulated"
PROJECT: Final = b"p" * 16
TAU_PPM: Final = 450_000
WALL: Final = 1_700_000_000_000
STANDING_LINKS: Final = 16


@dataclass(frozen=True)
class Faults:
    """Per frame: the share lost, the share sent twice, and the range of delays in ms."""

    loss: float = 0.0
    repeat: float = 0.0
    delay_ms: tuple[int, int] = (1, 40)


@dataclass
class Node:
    """One node: its core, its rows, what it knows of others."""

    id: bytes
    number: int
    profile: Profile
    walk: Walk
    known: Collection[bytes] = ()  # the members whose profile it has
    seen: dict[bytes, SeenWalk] = field(default_factory=dict)
    stored: set[bytes] = field(default_factory=set)
    up: bool = True
    side: int = 0  # of a partition
    extra_dwell_ms: int = 0
    owned_dwell_ms: int = 0
    """The part of the dwell that the node admits in `age_ms`."""


class WalkMesh:
    """`size` nodes with 1 to 4 interests each, out of `topics` random directions.

    Each knows the profiles of a random `known_share` of the others.
    """

    def __init__(
        self,
        size: int,
        seed: int,
        *,
        topics: int = 20,
        known_share: float = 1.0,
        faults: Faults | None = None,
        settings: GossipSettings | None = None,
        ring: bool = False,
    ) -> None:
        self.rng = random.Random(seed)
        self.numpy = np.random.default_rng(seed)
        self.faults = faults or Faults()
        self.ring = ring
        self.settings = settings or GossipSettings()
        self.now = 0
        self.metrics: Counter[tuple[str, str]] = Counter()
        self.scores: Counter[tuple[bytes, bytes, str]] = Counter()
        self.sends: dict[bytes, int] = defaultdict(int)  # that were paid for, by diff
        self.frames = 0  # copies put on a link, with the resent ones
        self.explored: Counter[bytes] = Counter()  # copies to peers not known to want them, by diff
        self.hops: Counter[int] = Counter()  # stored copies by the length of their path
        self.sent_pairs: set[tuple[bytes, bytes, bytes]] = set()
        self.diffs: dict[bytes, WalkDiff] = {}
        self.bad: set[bytes] = set()
        self._queue: list[tuple[int, int, bytes, Any]] = []
        self._ticket = 0
        self.topics = self.numpy.normal(size=(topics, DIM))
        ids = [self.rng.randbytes(16) for _ in range(size)]
        self.nodes = {node_id: self._node(node_id, n) for n, node_id in enumerate(ids)}
        self._order = MemberOrder(ids)
        self._candidates = {
            each.id: (Candidate(each.id, None), Candidate(each.id, each.profile))
            for each in self.nodes.values()
        }
        count = round(known_share * (size - 1))
        for n, node in enumerate(self.nodes.values()):
            others = ids[:n] + ids[n + 1 :]
            node.known = self.nodes if count == size - 1 else set(self.rng.sample(others, count))
        self._live: dict[int, list[bytes]] = {0: sorted(ids)}  # as the nodes believe, by side
        self._believed_sides = dict.fromkeys(ids, 0)
        self._views: dict[bytes, View] = {}

    def _node(self, node_id: bytes, number: int) -> Node:
        count = min(self.rng.randint(1, 4), len(self.topics))
        entries = tuple(
            ProfileEntry(self.rng.randbytes(16), self.vector(topic, 0.15).raw, 0)
            for topic in self.rng.sample(range(len(self.topics)), count)
        )
        walk = Walk(node_id, self.settings, random.Random(self.rng.random()))
        profile = Profile(node_id, entries, TAU_PPM, MODEL, clock.from_millis(WALL), PROJECT)
        return Node(node_id, number, profile, walk)

    def vector(self, topic: int, noise: float) -> Quantised:
        """A direction near a topic."""
        return quantise(self.topics[topic] + self.numpy.normal(size=DIM) * noise)

    def wanting(self, diff: WalkDiff) -> set[bytes]:
        """The nodes that want the diff, without its origin."""
        return {
            n.id for n in self.nodes.values() if n.profile.wants(diff.q) and n.id != diff.origin
        }

    def believe(self, dead: Collection[bytes], sides: Collection[bytes] = ()) -> None:
        """Let all nodes know of the `dead`, and that those in `sides` are cut off from the rest."""
        self._believed_sides = {each: int(each in sides) for each in self.nodes}
        live = sorted(self.nodes.keys() - dead)
        self._live = {s: [n for n in live if self._believed_sides[n] == s] for s in (0, 1)}
        self._views.clear()

    def reaches(self, node: Node, other: Node) -> bool:
        """Whether frames of one node arrive at another now."""
        return other.up and node.side == other.side

    def publish(self, origin: bytes | None = None, *, body: int = 800) -> WalkDiff:
        """Sign and announce a diff at a node, as the service would."""
        node = self.nodes[origin] if origin else self.rng.choice(list(self.nodes.values()))
        q = self.vector(self.rng.randrange(len(self.topics)), 0.5)
        members = len(self.believed_live(node))
        interested = energy.estimate_interested(members, *self._view(node).count_interested(q))
        diff = WalkDiff(
            self.rng.randbytes(32),
            self.rng.randbytes(16),
            node.id,
            q,
            body,
            clock.from_millis(WALL + self.now),
            energy.budget(self.settings.kappa, interested, members),
            self.settings.ttl_s * 1_000,
            self.settings.hop_max,
        )
        self.diffs[diff.diff_id] = diff
        node.stored.add(diff.diff_id)
        self._handle(node, StartWalk(diff, self._facts(node, diff)))
        return diff

    def inject(self, sender: bytes, to: bytes, diff: WalkDiff, hop: Branch) -> None:
        """Put a frame on a link, whatever its header says."""
        self.diffs[diff.diff_id] = diff
        self._push(self.now + 1, to, ("copy", sender, diff.diff_id, hop))

    def run(self, until_ms: int | None = None) -> None:
        """Run until nothing is left to happen, or until a time."""
        while self._queue and (until_ms is None or self._queue[0][0] <= until_ms):
            self.now, _, to, event = heapq.heappop(self._queue)
            self._deliver(self.nodes[to], event)
        if until_ms is not None:
            self.now = max(self.now, until_ms)

    def recall(self) -> float:
        """Share of (diff, node that wants it) pairs where the diff has arrived."""
        valid = [d for d in self.diffs.values() if d.diff_id not in self.bad]
        pairs = [(d, n) for d in valid for n in self.wanting(d)]
        return sum(d.diff_id in self.nodes[n].stored for d, n in pairs) / max(1, len(pairs))

    def believed_live(self, node: Node) -> list[bytes]:
        """The members that a node believes to be alive."""
        return self._live[self._believed_sides[node.id]]

    def _view(self, node: Node) -> View:
        """All others; in a ring the two neighbours, by a node that knows of further ones."""
        if node.id not in self._views:
            live = self.believed_live(node)
            if self.ring:
                ids = list(self.nodes)
                live = sorted({ids[node.number - 1], ids[(node.number + 1) % len(ids)]})
            candidates = tuple(self._candidates[n][n in node.known] for n in live if n != node.id)
            is_complete = all(each.profile is not None for each in candidates) and not self.ring
            self._views[node.id] = View(candidates, is_complete)
        return self._views[node.id]

    def _facts(self, node: Node, diff: WalkDiff) -> WalkContext:
        return WalkContext(
            seen=node.seen.get(diff.diff_id),
            own=node.profile,
            view=self._view(node),
            members=len(self.believed_live(node)),
            stamp=clock.from_millis(WALL + self.now),
            order=self._order,
            refusal=walk_events.Refusal.SIGNATURE if diff.diff_id in self.bad else None,
        )

    def _deliver(self, node: Node, event: tuple[Any, ...]) -> None:
        if not node.up:
            return
        match event:
            case ("copy", sender, diff_id, hop):
                diff, is_new = self.diffs[diff_id], diff_id not in node.stored
                opened = None if diff_id in self.bad else diff
                self._handle(node, RecvCopy(sender, diff_id, hop, opened, self._facts(node, diff)))
                self.hops[hop.hop] += is_new and diff_id in node.stored
            case ("ack", sender, diff_id, status):
                self._handle(node, walk_events.RecvAck(sender, diff_id, status))
            case ("timer", peer, diff_id):
                self._handle(node, walk_events.TimerExpired(peer, diff_id))
            case ("no link", peer, diff_id):
                diff = self.diffs[diff_id]
                self._handle(node, CopyDropped(peer, diff_id, diff, self._facts(node, diff)))

    def _handle(self, node: Node, event: InEvent) -> None:
        intended: set[tuple[bytes, bytes]] = set()
        for effect in node.walk.handle(event, Moment(WALL + self.now, self.now)):
            match effect:
                case walk_events.Metric():
                    self.metrics[effect.name, effect.label] += effect.n
                case Persist():
                    self.always_conserving(effect)
                    node.seen[effect.diff_id] = effect.seen
                    intended |= {(effect.diff_id, intent.peer) for intent in effect.intents}
                    self.explored[effect.diff_id] += sum(i.role == "relay" for i in effect.intents)
                    if effect.storage is CopyStorage.STORE:
                        node.stored.add(effect.diff_id)
                case SendCopy():
                    if effect.attempt == 0:
                        self.always_one_send(node, effect, intended)
                    self._send_copy(node, effect)
                case walk_events.SendAck():
                    frame = ("ack", node.id, effect.diff_id, effect.status)
                    self._transmit(node, effect.peer, frame)
                case walk_events.ScheduleTimer():
                    self._push(effect.at_ms, node.id, ("timer", effect.peer, effect.diff_id))
                case walk_events.ScorePeer():
                    self.scores[node.id, effect.peer, effect.event.value] += 1

    def _send_copy(self, node: Node, send: SendCopy) -> None:
        peer, ack = self.nodes[send.peer], self.settings.ack
        is_standing = (node.number + peer.number) % len(self.nodes) < STANDING_LINKS
        if not self.reaches(node, peer) and not (peer.up and is_standing):
            given_up = self.now + round(ack.timeout_s * (ack.retries + 1) * 1_000)
            self._push(given_up, node.id, ("no link", send.peer, send.diff_id))
            return
        self.frames += 1
        hop = msgspec.structs.replace(send.hop, age_ms=send.hop.age_ms + node.owned_dwell_ms)
        self._transmit(node, send.peer, ("copy", node.id, send.diff_id, hop))
        self._handle(node, CopyLeft(send.peer, send.diff_id))

    def always_conserving(self, persist: Persist) -> None:
        """A node spends at most the energy that it received, which is at most the signed budget."""
        seen, diff = persist.seen, self.diffs[persist.diff_id]
        assert 0 <= seen.energy_out <= seen.energy_in <= diff.e0_milli
        assert seen.fanout <= 24

    def always_one_send(
        self, node: Node, send: SendCopy, intended: set[tuple[bytes, bytes]]
    ) -> None:
        """No peer gets a diff twice from one node, and no frame leaves before its intent."""
        assert (send.diff_id, send.peer) in intended
        pair = (node.id, send.peer, send.diff_id)
        assert pair not in self.sent_pairs
        self.sent_pairs.add(pair)
        self.sends[send.diff_id] += 1

    def finally_bounded(self) -> None:
        """Each send costs at least a unit of the budget, each explorer two units of its share."""
        for diff_id, count in self.sends.items():
            e0_milli = self.diffs[diff_id].e0_milli
            assert count * energy.UNIT <= e0_milli
            assert self.explored[diff_id] * 2 * energy.UNIT <= self.settings.eps * e0_milli

    def _transmit(self, node: Node, to: bytes, frame: tuple[Any, ...]) -> None:
        if not self.reaches(node, self.nodes[to]) or self.rng.random() < self.faults.loss:
            return
        for _ in range(2 if self.rng.random() < self.faults.repeat else 1):
            delay = self.rng.randint(*self.faults.delay_ms) + node.extra_dwell_ms
            self._push(self.now + delay, to, frame)

    def _push(self, at: int, to: bytes, event: tuple[Any, ...]) -> None:
        self._ticket += 1
        heapq.heappush(self._queue, (at, self._ticket, to, event))

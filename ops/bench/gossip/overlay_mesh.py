"""A simulated project whose nodes run the real failure detector and choice of links.

Messages are the real ones, and each is charged as its own TLS record in its own TCP segment, with
an ACK. A lost segment delays its link as TCP would. Signatures are sent but not computed.
"""

from __future__ import annotations

import heapq
import itertools
import random
from collections import Counter, defaultdict
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Final

from gossip.cores import liveness as detector
from gossip.cores.liveness import Liveness, LivenessEvent, PeerState
from gossip.cores.moment import Moment
from gossip.cores.overlay import IDLE, REVISIT_MS, VISIT_MS, Overlay, Project
from gossip.cores.redial import Redials
from gossip.drivers.links.channel import ChannelLimits
from gossip.settings import GossipSettings
from gossip.wire.messages import Bye, LinkState, Message, Ping, Pong, Presence, Presences
from ops.bench.gossip import frame_sizes
from storage.model import NodeId

TICK_MS: Final = 250
LATENCY_MS: Final = 20
RETRANSMIT_MS: Final = 200 + 2 * LATENCY_MS
CONNECT_MS: Final = round(ChannelLimits().connect_s * 1_000)
EPOCH_MS: Final = 1_800_000_000_000
UPTIME_MS: Final = 2**33
"""Added to the numbers of pings, which are as long as on a machine that has run for months."""
PROJECT: Final = bytes(16)
TOPICS: Final = 12


@dataclass(slots=True, eq=False)
class Link:
    """One end of a link."""

    repair_ms: int
    free_ms: int = 0  # when the last frame sent arrives
    told: LinkState | None = None
    has_gossip: bool = False
    other: Link | None = None


@dataclass(slots=True, eq=False)
class SimulatedNode:
    """The cores of one node, and its links."""

    id: NodeId
    liveness: Liveness
    overlay: Overlay
    redials: Redials
    nearness: dict[NodeId, float]
    links: dict[NodeId, Link] = field(default_factory=dict)
    dialling: set[NodeId] = field(default_factory=set)
    is_planned: bool = False
    is_running: bool = True


class OverlayMesh:
    """Nodes that have just started, and have already visited each other."""

    def __init__(self, size: int, seed: int, settings: GossipSettings | None = None) -> None:
        self.settings = settings or GossipSettings()
        self.rng = rng = random.Random(seed)
        self.ms = 0
        self.loss = 0.0
        self.sent: Counter[NodeId] = Counter()  # bytes
        self.verdicts: list[tuple[int, NodeId, NodeId, PeerState]] = []  # when, by, about, what
        self._events: list[tuple[int, int, Callable[[], None]]] = []
        self._numbers = itertools.count()
        self._sizes = frame_sizes.measure()
        self.nodes: dict[NodeId, SimulatedNode] = {}
        topics = {rng.randbytes(16): rng.randrange(TOPICS) for _ in range(size)}
        charm = {node: rng.random() / 10 for node in topics}  # some are near to many
        membership = self.settings.membership
        for own, topic in topics.items():
            others = [peer for peer in topics if peer != own]
            node = self.nodes[own] = SimulatedNode(
                own,
                Liveness(own, membership, lambda _: bytes(64)),
                Overlay(own, membership.links, rng),
                Redials(rng),
                {peer: 0.7 * (topics[peer] == topic) + charm[peer] for peer in others},
            )
            for peer in others:
                node.liveness.add(peer, Moment(EPOCH_MS, 0))
                node.overlay.link_down(peer, IDLE, 0)
            self._after(rng.randrange(TICK_MS), partial(self._tick, node))
        if size - 1 > membership.links:
            self._after(0, self._visit)

    def run(self, seconds: float) -> None:
        """Advance the clock."""
        until = self.ms + round(seconds * 1_000)
        while self._events[0][0] <= until:
            self.ms, _, action = heapq.heappop(self._events)
            action()
        self.ms = until

    def running(self) -> list[SimulatedNode]:
        """The nodes that were not frozen."""
        return [node for node in self.nodes.values() if node.is_running]

    def _after(self, ms: int, action: Callable[[], None]) -> None:
        heapq.heappush(self._events, (self.ms + ms, next(self._numbers), action))

    def _visit(self) -> None:
        """Visits at their long-run rate. The earlier of two ends' timers averages 5/6 of one."""
        node = self.rng.choice(self.running())
        if away := [peer for peer in node.nearness if peer not in node.links]:
            node.overlay.want(self.rng.choice(away), self.ms, VISIT_MS)
        pairs = len(self.nodes) * (len(self.nodes) - 1) // 2
        self._after(max(1, REVISIT_MS * 5 // 6 // pairs), self._visit)

    # What `OverlayDriver` and the dialers do

    def _tick(self, node: SimulatedNode) -> None:
        self._after(TICK_MS, partial(self._tick, node))
        if not node.is_running:
            return
        overlay, ms = node.overlay, self.ms
        if not node.is_planned:
            node.is_planned, live = True, node.liveness.live()
            project = Project(
                frozenset(node.nearness), live, node.nearness, dict.fromkeys(live, True)
            )
            overlay.plan({PROJECT: project}, (), ms)
        node.liveness.set_relays(tuple(sorted(p[:4] for p in overlay.relays if p in node.links)))
        self._tell(node, detector.LivenessTick())
        overlay.tick(ms)
        news: defaultdict[NodeId, list[Presence]] = defaultdict(list)
        for presence, senders in node.liveness.take_news():
            for peer in node.links:
                if peer not in senders:
                    news[peer].append(presence)
        for peer, presences in news.items():
            self._send(node, peer, Presences(tuple(presences)))
        for peer, link in node.links.items():
            self._update(node, peer, link)
        for peer, reason in overlay.surplus(ms):
            self._send(node, peer, Bye(reason))
            self._close(node, peer, reason)
        for peer in sorted(overlay.wanted(ms) - node.links.keys() - node.dialling):
            on_demand = not overlay.is_standing(peer)
            if node.redials.due([peer], ms) and node.redials.take(ms, on_demand=on_demand):
                self._dial(node, self.nodes[peer])

    def _update(self, node: SimulatedNode, peer: NodeId, link: Link) -> None:
        named: list[NodeId] = []
        if not link.has_gossip and node.overlay.stands(peer):
            link.has_gossip, named = True, [*self.nodes]
            self.sent[node.id] += len(named) * self._sizes.per_member
        elif link.told is None:
            named = [node.id, peer]
        if known := [each for one in named if (each := node.liveness.presence(one))]:
            self._send(node, peer, Presences(tuple(known)))
        state = LinkState(node.overlay.use(peer, self.ms), quarantined=False)
        if state != link.told:
            link.told = state
            self._send(node, peer, state)
        if self.ms >= link.repair_ms:
            link.repair_ms = self.ms + round(self._repair_period_ms() * self.rng.uniform(0.8, 1.2))
            for request in frame_sizes.REPAIR_ROUND:
                self._send(node, peer, request)

    def _repair_period_ms(self) -> int:
        return round(self.settings.repair.period_s * 1_000)

    def _tell(self, node: SimulatedNode, event: LivenessEvent) -> None:
        for effect in node.liveness.handle(event, Moment(EPOCH_MS + self.ms, self.ms)):
            match effect:
                case detector.SendPing():
                    self._send(node, effect.peer, Ping(UPTIME_MS + self.ms))
                case detector.Probe():
                    node.overlay.probe(effect.peer, self.ms)
                    if effect.is_news:
                        node.redials.forget(effect.peer)
                case detector.DropLink():
                    self._send(node, effect.peer, Bye("silent"))
                    self._close(node, effect.peer, "silent")
                case detector.StateChanged():
                    self.verdicts.append((self.ms, node.id, effect.peer, effect.after))
                    node.is_planned &= PeerState.DEAD not in (effect.before, effect.after)

    def _receive(self, node: SimulatedNode, peer: NodeId, link: Link, message: Message) -> None:
        if not node.is_running or node.links.get(peer) is not link:
            return
        self.sent[node.id] += frame_sizes.SEGMENT  # the ACK
        self._tell(node, detector.FrameReceived(peer))
        match message:
            case Ping():
                self._send(node, peer, Pong(message.seq, EPOCH_MS + self.ms))
            case LinkState():
                node.overlay.told(peer, message.use)
            case Presences():
                for presence in message.items:
                    self._tell(node, detector.Heard(presence, peer))
            case Bye():
                self._close(node, peer, message.reason)
            case _:
                if (answer := frame_sizes.REPAIR_ROUND.get(message)) is not None:
                    self._send(node, peer, answer)

    # The network

    def _delay_ms(self, timeout_ms: int) -> tuple[int, int]:
        """When a segment arrives, and how often it was sent."""
        tries = 1
        while self.rng.random() < self.loss:
            tries += 1
        return LATENCY_MS + timeout_ms * ((1 << tries - 1) - 1), tries

    def _send(self, node: SimulatedNode, peer: NodeId, message: Message) -> None:
        if (link := node.links.get(peer)) is None or link.other is None:
            return
        delay_ms, tries = self._delay_ms(RETRANSMIT_MS)
        self.sent[node.id] += tries * frame_sizes.on_wire(message)
        link.free_ms = max(link.free_ms, self.ms + delay_ms)
        arrive = partial(self._receive, self.nodes[peer], node.id, link.other, message)
        self._after(link.free_ms - self.ms, arrive)

    def _dial(self, node: SimulatedNode, target: SimulatedNode) -> None:
        """One attempt, without the second chance that relays give a real node."""
        node.dialling.add(target.id)
        connect_ms = sum(self._delay_ms(1_000)[0] for _ in range(2))
        handshake_ms = sum(self._delay_ms(RETRANSMIT_MS)[0] for _ in range(6))
        works = target.is_running and max(connect_ms, handshake_ms) < CONNECT_MS
        wait_ms = connect_ms + handshake_ms if works else CONNECT_MS
        self._after(wait_ms, partial(self._dialled, node, target, works))

    def _dialled(self, node: SimulatedNode, target: SimulatedNode, works: bool) -> None:
        node.dialling.discard(target.id)
        if not works:
            self.sent[node.id] += 3 * frame_sizes.SEGMENT
            node.redials.ended([target.id], 0, self.ms)
            self._tell(node, detector.Unreachable(target.id))
        elif target.id not in node.links:
            ends = Link(self.ms), Link(self.ms)
            for one, peer, link, other in ((node, target, *ends), (target, node, *ends[::-1])):
                self.sent[one.id] += self._sizes.opening
                one.links[peer.id], link.other = link, other
                one.overlay.link_up(peer.id)
                self._tell(one, detector.LinkUp(peer.id))

    def _close(self, node: SimulatedNode, peer: NodeId, reason: str) -> None:
        del node.links[peer]
        node.is_planned &= reason == IDLE
        is_agreed = node.overlay.link_down(peer, reason, self.ms)
        self._tell(node, detector.LinkDown(peer, is_agreed))

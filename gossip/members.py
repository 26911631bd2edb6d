"""The other members: whether they live, whether they have a link, and how to reach them."""

from __future__ import annotations

import random
import time
from collections import defaultdict, deque
from dataclasses import dataclass, field
from datetime import datetime
from functools import partial
from typing import Final, Literal

import trio

from erasure.erasure_context import Count
from gossip.cores.liveness import DOMAIN_PRESENCE, Liveness, PeerState
from gossip.cores.overlay import Overlay
from gossip.cores.redial import Redials
from gossip.drivers.links.channel import PeerChannel
from gossip.drivers.links.links import Links
from gossip.drivers.links.send_queue import MAX_WAITING, SendQueue
from gossip.settings import MembershipSettings
from gossip.wire.messages import LinkState, Message
from storage.identity import records
from storage.local_node import LocalNode, Notifier
from storage.model import NodeId, ProjectId
from storage.rows.mesh.registry import LiveAccess

CONNECT_MS: Final = 10_000
"""How long a message or a caller waits for a link that is opened on demand."""


def mono_ms() -> int:
    """The monotonic clock in milliseconds."""
    return time.monotonic_ns() // 1_000_000


@dataclass(slots=True)
class Peer:
    """What this node knows about another member. The record outlives the member's links."""

    release: str | None = None  # of its last hello; None without a link since the start
    last_contact: datetime | None = None  # time of the last frame
    clock_ahead_s: int | None = None  # relative to this node; negative: behind
    quarantined: bool = False  # as it last said on the open link

    # The open link
    queue: SendQueue | None = None  # set once its session runs
    told: LinkState | None = None  # the last state that this node sent on it
    has_records: bool = True  # it is sent the records and cards of all members, not only our own
    has_gossip: bool = False  # it was sent the presences and profile versions of all members

    # While no link is open
    held: deque[tuple[Message, int]] = field(default_factory=deque)  # each until a monotonic ms
    failed_routes: set[Literal["direct", "relayed"]] = field(default_factory=set)
    is_unreachable: bool = False  # both routes have failed


class Members:
    """A record of each member, and the cores that judge them and choose their links."""

    def __init__(
        self,
        node: LocalNode,
        access: LiveAccess,
        links: Links,
        settings: MembershipSettings,
        count: Count,
        rng: random.Random,
    ) -> None:
        self._own = node.node_id
        self._access = access
        self._links = links
        self._count = count
        sign = partial(records.sign, node.identity.private_key, DOMAIN_PRESENCE)
        self.peers: defaultdict[NodeId, Peer] = defaultdict(Peer)
        self.liveness = Liveness(node.node_id, settings, sign)
        self.overlay = Overlay(node.node_id, settings.links, rng)
        self.configured: set[NodeId] = set()  # found at the addresses in `gossip.peers`
        self.dials = Redials(rng)
        self.relay_dials = Redials(rng)
        # why the last dial of an address failed; removed when a link to it opens
        self.dial_faults: dict[str, str] = {}
        self.dial_due = Notifier()  # members, addresses or the wanted links changed
        self.dial_ended = Notifier()  # a link opened, or a member proved unreachable

    def of(self, project: ProjectId) -> frozenset[NodeId]:
        """Members of a project without this node."""
        access = self._access.current.projects.get(project)
        return frozenset(access.nodes) - {self._own} if access else frozenset()

    def forget(self, peer: NodeId) -> None:
        """Drop what is known about a node that is no longer a member."""
        self.peers.pop(peer, None)
        self.liveness.remove(peer)
        self.configured.discard(peer)

    def addresses(self, peer: NodeId) -> list[str]:
        """Where to dial a member."""
        return self._links.roster.addresses_of(peer, self._access.current)

    def working_addresses(self, peer: NodeId) -> list[str]:
        """The addresses of a member whose last dial did not fail."""
        return [each for each in self.addresses(peer) if each not in self.dial_faults]

    # Links

    def channel(self, peer: NodeId) -> PeerChannel | None:
        """An open link to a member."""
        live = self._links.live(peer)
        return live[0] if live else None

    def is_linked(self, peer: NodeId) -> bool:
        """Whether messages can be sent now. A session outlives its link until its tasks end."""
        queue = self.peers[peer].queue
        return queue is not None and queue.is_open

    def is_on_call(self, peer: NodeId) -> bool:
        """Whether a dial on demand is promising; not if a standing link has just failed."""
        state = self.liveness.state(peer)
        return state is PeerState.ALIVE or (
            state is PeerState.SUSPECT and not self.overlay.is_standing(peer)
        )

    def want_link(self, peer: NodeId) -> None:
        """Open a link to a live member, or keep the open one for a minute. Never blocks."""
        if peer in self.liveness.live() and self.overlay.want(peer, mono_ms()):
            self.dial_due.notify()

    def probe(self, peer: NodeId, *, is_news: bool) -> None:
        """Find out soon whether a member can be reached; with `is_news`, ignore failed dials."""
        self.overlay.probe(peer, mono_ms())
        if is_news:
            self.peers[peer].failed_routes.clear()
            self.dials.forget(peer)
            self.relay_dials.forget(peer)

    async def connect(self, peer: NodeId) -> PeerChannel | None:
        """A link to a member, opened if need be; None if there is none within 10 s."""
        self.want_link(peer)
        with trio.move_on_after(CONNECT_MS / 1_000):
            while not self.is_linked(peer) and self.is_expected(peer):
                await self.dial_ended.event.wait()
        return self.channel(peer)

    def is_expected(self, peer: NodeId) -> bool:
        """Whether a member is on call, and no dial has failed since its last link."""
        return self.is_on_call(peer) and not self.peers[peer].is_unreachable

    def is_within_reach(self, peer: NodeId) -> bool:
        """Whether a member is linked or expected, or its first dial since the start may succeed."""
        if self.channel(peer) is not None or self.is_expected(peer):
            return True
        was_linked = self.peers[peer].release is not None
        is_dialled = self.overlay.is_standing(peer) and bool(self.working_addresses(peer))
        return is_dialled and not was_linked

    def post(self, peer: NodeId, message: Message) -> bool:
        """Queue a message for a member, and open a link if it has none. Never blocks.

        False if the member cannot be reached or its queue is full. A message that has found no link
        after 10 s is dropped.
        """
        known = self.peers[peer]
        self.want_link(peer)
        if known.queue is not None and known.queue.is_open:
            return known.queue.post(message)
        is_opening = self.channel(peer) is not None
        if not (is_opening or self.is_on_call(peer)) or len(known.held) >= MAX_WAITING:
            self._count("send_failed_total", "no_link")
            return False
        known.held.append((message, mono_ms() + CONNECT_MS))
        return True

    def tell(self, peer: NodeId, message: Message) -> bool:
        """Queue a message on an open link, without counting that as a use of the link."""
        queue = self.peers[peer].queue
        return queue is not None and queue.post(message)

    def drop_overdue(self) -> None:
        """Drop the messages that have waited too long for a link."""
        mono = mono_ms()
        for known in self.peers.values():
            while known.held and known.held[0][1] < mono:
                known.held.popleft()
                self._count("send_failed_total", "no_link")

    def link_up(self, channel: PeerChannel, queue: SendQueue) -> None:
        """Send through the queue of a new session from now on."""
        known = self.peers[channel.peer_id]
        known.queue = queue
        known.told = None
        known.is_unreachable = False
        known.has_gossip = False
        known.has_records = (
            self.overlay.is_standing(channel.peer_id)
            or channel.hello.quarantined  # it needs all cards to verify the tombstones it pulls
            or not channel.shared_projects <= self.overlay.sparse
        )
        known.failed_routes.clear()
        self.overlay.link_up(channel.peer_id)
        while known.held:
            queue.post(known.held.popleft()[0])
        self.dial_ended.notify()

    def link_down(self, channel: PeerChannel) -> bool:
        """End the use of a link; True if it was closed because it was no longer needed."""
        known = self.peers[channel.peer_id]
        known.queue = None
        known.quarantined = False
        return self.overlay.link_down(channel.peer_id, channel.end_reason, mono_ms())

    def route_failed(self, peer: NodeId, *, relayed: bool) -> bool:
        """Note a failed dial; True once dials and relays have both failed."""
        known = self.peers[peer]
        if self._links.live(peer):
            return False
        known.failed_routes.add("relayed" if relayed else "direct")
        if not self.addresses(peer):
            known.failed_routes.add("direct")
        if len(known.failed_routes) < 2:
            self.dial_due.notify()  # the other route need not wait any longer
            return False
        known.failed_routes.clear()
        known.is_unreachable = True
        self.dial_ended.notify()
        return True

"""The open links of one node, and the certificates of the peers that may have one.

The listener and the dialer share them. A node that leaves the access lists loses its links at once.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import UTC, datetime

import trio

from gossip.cores.roster import Roster
from gossip.cores.twins import TURN_S, TWIN, Twins
from gossip.drivers.links.channel import ChannelLimits, LinkError, PeerChannel
from gossip.drivers.links.tls import PinnedCertificates
from gossip.wire.hello import OtherProtocol
from gossip.wire.messages import Hello
from storage.model import NodeId, ProjectId


class PeerUnreachable(LinkError):
    """No link was established; try again later."""

    code = "peer_unreachable"


class LinkRefused(LinkError):
    """The peer refused this node."""

    code = "peer_refused"
    retryable = False


class PeerUntrusted(LinkError):
    """This node refused the peer."""

    code = "peer_untrusted"
    retryable = False


class PeerOutdated(LinkError):
    """The peer speaks another protocol, so the older of the two nodes must be upgraded."""

    code = "peer_outdated"
    retryable = False


def _wall() -> datetime:
    return datetime.now(UTC)


@dataclass(slots=True)
class Links:
    """The open links, and the state needed to open new ones. For one trio run."""

    pinned: PinnedCertificates
    make_hello: Callable[[bytes, NodeId], Hello]  # from a nonce and the peer
    # projects whose access list names a node; called at each use
    projects_of: Callable[[NodeId], Collection[ProjectId]]
    limits: ChannelLimits = field(default_factory=ChannelLimits)
    wall: Callable[[], datetime] = _wall  # wall clock
    # the peers whose last handshake showed another protocol
    outdated: dict[NodeId, OtherProtocol] = field(default_factory=dict)
    count_outdated: Callable[[], None] = lambda: None  # called for each such handshake
    roster: Roster = field(default_factory=Roster)  # has the rotated keys that peers must prove
    # set while gossip runs: serves a node that is not pinned, and starts the listener
    first_contact: Callable[[trio.SocketStream], Awaitable[None]] | None = None
    listen: Callable[[str], Awaitable[None]] | None = None
    bound: tuple[str, ...] = ()  # host:port of each listener
    may_serve: Callable[[], bool] = lambda: True  # False while a standby may have taken over
    twins: Twins = field(default_factory=Twins)
    _live: dict[NodeId, list[PeerChannel]] = field(default_factory=dict)
    _half_open: Counter[str] = field(default_factory=Counter)  # handshakes by IP address

    def replace_pinned(self, certificates: Iterable[bytes]) -> frozenset[NodeId]:
        """Pin exactly these certificates and close the links of removed nodes; returns those.

        Raises CertificateRefused and changes nothing when one cannot be pinned.
        """
        removed = self.pinned.replace(certificates)
        self.disconnect(removed, "not_admitted")
        return removed

    def disconnect(self, nodes: Iterable[NodeId], reason: str) -> int:
        """Close all links of these nodes without a `Bye` message; returns their number."""
        links = [channel for node in set(nodes) for channel in self._live.get(node, ())]
        for channel in links:
            channel.abort(reason)
        return len(links)

    def live(self, node: NodeId | None = None) -> tuple[PeerChannel, ...]:
        """The open links of one node, or of all."""
        if node is not None:
            return tuple(self._live.get(node, ()))
        return tuple(channel for channels in self._live.values() for channel in channels)

    def is_direct(self, node: NodeId) -> bool:
        """Whether a node has a link that runs through no relay."""
        return any(channel.relay is None for channel in self.live(node))

    def has_twin(self, node: NodeId) -> bool:
        """Whether two machines use the identity of a member."""
        return bool(self.twins.addresses(node, trio.current_time()))

    async def close_duplicate(self, channel: PeerChannel, silent_s: float) -> bool:
        """Close all links to a peer but one; False when `channel` was closed.

        A direct link is preferred, then the one dialled by the smaller node id, so that both nodes
        close the same one. An older link without a frame for `silent_s` seconds may be broken and
        is closed in any case. Twins take turns.
        """
        own = self.pinned.identity.node_id
        peer = channel.peer_id

        def rank(link: PeerChannel) -> tuple[bool, NodeId]:
            return link.relay is not None, own if link.outbound else peer

        for each in self.live(peer):
            self.twins.heard(peer, each.hello.run_id, each.address, each.received_at)
        reason = TWIN if self.has_twin(peer) else "duplicate"
        for other in self.live(peer):
            if other is channel:
                continue
            silent = trio.current_time() - other.received_at > silent_s
            is_preferred = silent or rank(channel) <= rank(other)
            if reason == TWIN and channel.hello.run_id != other.hello.run_id:
                is_preferred = trio.current_time() - other.opened_at > TURN_S
            if is_preferred:
                await other.aclose(reason)
            else:
                await channel.aclose(reason)
                return False
        return not channel.closed

    @contextmanager
    def take_slot(self, source: str) -> Iterator[bool]:
        """Take a slot for a connection without an accepted hello; yields False when none is free.

        `source` is the peer's IP address or relay, which has a limit of its own.
        """
        free = (
            self._half_open.total() < self.limits.half_open
            and self._half_open[source] < self.limits.half_open_per_source
        )
        self._half_open[source] += free
        try:
            yield free
        finally:
            self._half_open[source] -= free
            if not self._half_open[source]:
                del self._half_open[source]

    def add(self, channel: PeerChannel) -> None:
        """Add a link."""
        self._live.setdefault(channel.peer_id, []).append(channel)

    def remove(self, channel: PeerChannel) -> None:
        """Remove a link; does nothing for an unknown one."""
        if channel.end_reason == TWIN and not self.has_twin(channel.peer_id):
            self.twins.told(channel.peer_id, trio.current_time())
        channels = self._live.get(channel.peer_id, [])
        if channel in channels:
            channels.remove(channel)
        if not channels:
            self._live.pop(channel.peer_id, None)

"""Exchanges pings, link states and presences, the signed signs of life of members.

Nothing here reads the database, so a slow one does not delay pings.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from gossip.cores.limits import PeerEvent
from gossip.cores.liveness import DOMAIN_PRESENCE, Heard, signed_part
from gossip.drivers.interests.profile_exchange import ProfileExchange
from gossip.drivers.links.channel import PeerChannel
from gossip.drivers.members.card_exchange import CardExchange
from gossip.drivers.members.failure_detector import FailureDetector
from gossip.drivers.members.roster_exchange import RosterExchange
from gossip.members import Members
from gossip.replica import Replica
from gossip.wire.field_limits import PRESENCES_PER_PAGE
from gossip.wire.messages import LinkState, Ping, Pong, Presence, Presences
from storage.identity import records
from storage.model import NodeId

MAX_TRIP_MS: Final = 60_000


@dataclass(eq=False)
class PresenceExchange:
    """The messages about liveness and links, and what a standing link is told first."""

    replica: Replica
    members: Members
    cards: CardExchange
    roster_exchange: RosterExchange
    profile_exchange: ProfileExchange
    detector: FailureDetector

    def send_records(self, channel: PeerChannel) -> None:
        """Send the member records and the cards of all members of the shared projects."""
        for project in sorted(channel.shared_projects):
            for page in self.roster_exchange.record_messages(
                self.replica.access.current.projects[project]
            ):
                self.members.tell(channel.peer_id, page)
        for cards in self.cards.agent_messages(channel.shared_projects):
            self.members.tell(channel.peer_id, cards)

    def send_gossip(self, channel: PeerChannel) -> None:
        """Send the presences and the profile versions of all members of the shared projects."""
        projects = self.replica.access.current.projects
        nodes = {node for project in channel.shared_projects for node in projects[project].nodes}
        self.send_known(channel, nodes)

    def send_known(self, channel: PeerChannel, nodes: set[NodeId]) -> None:
        """Send the presences and the profile versions of these nodes."""
        presences = [
            each for node in sorted(nodes) if (each := self.members.liveness.presence(node))
        ]
        self.send(channel.peer_id, presences)
        self.profile_exchange.name(channel, nodes)

    def send(self, peer: NodeId, presences: Sequence[Presence]) -> None:
        """Send presences on an open link."""
        for start in range(0, len(presences), PRESENCES_PER_PAGE):
            self.members.tell(peer, Presences(tuple(presences[start : start + PRESENCES_PER_PAGE])))

    def take(self, channel: PeerChannel, message: Ping | Pong | LinkState | Presences) -> None:
        """Handle a message about liveness or the link."""
        peer = channel.peer_id
        match message:
            case Ping():
                self.members.tell(peer, Pong(message.seq, self.replica.now().wall_ms))
            case Pong():
                self._take_pong(channel, message)
            case LinkState() if not channel.closed:
                self.members.overlay.told(peer, message.use)
                self.members.peers[peer].quarantined = message.quarantined
            case Presences():
                self._take_presences(channel, message.items)

    def _take_pong(self, channel: PeerChannel, pong: Pong) -> None:
        """A pong was stamped somewhere in its round trip, so it only bounds the clock offset."""
        now = self.replica.now()
        known = self.members.peers[channel.peer_id]
        round_trip_ms = max(0, min(now.mono_ms - pong.seq, MAX_TRIP_MS))
        min_ahead_ms = pong.wall_ms - now.wall_ms
        max_ahead_ms = min_ahead_ms + round_trip_ms
        if min_ahead_ms <= 0 <= max_ahead_ms:  # the clocks may agree
            known.clock_ahead_s = 0
        else:
            previous_ms = (known.clock_ahead_s or 0) * 1_000
            ahead_ms = min(max(previous_ms, min_ahead_ms), max_ahead_ms)
            known.clock_ahead_s = round(ahead_ms / 1_000)

    def _take_presences(self, channel: PeerChannel, items: Sequence[Presence]) -> None:
        replica = self.replica
        projects = [replica.access.current.projects[each] for each in channel.shared_projects]
        for presence in items:
            entry = next(
                (p.nodes[presence.node] for p in projects if presence.node in p.nodes), None
            )
            if entry is None:  # it is sent again after the access list that names its node
                continue
            signed = signed_part(presence.node, presence.incarnation, presence.relays)
            if self.members.liveness.is_news(presence) and not records.verified(
                entry.public_key, DOMAIN_PRESENCE, signed, presence.sig
            ):
                replica.hooks.count("refused_total", "card")
                replica.record(channel.peer_id, PeerEvent.MALFORMED)
                return
            self.detector.update(Heard(presence, channel.peer_id))

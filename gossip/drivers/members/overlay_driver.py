"""Runs the failure detector and the choice of links, four times a second, or twice at rest.

Nothing here reads the database, so a slow one does not delay pings.
"""

from __future__ import annotations

import ipaddress
from collections import defaultdict
from collections.abc import Hashable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

import trio

from gossip.cores.affinity import nearest_cosine
from gossip.cores.liveness import LivenessTick
from gossip.cores.overlay import Project
from gossip.drivers.interests.profile_exchange import ProfileExchange
from gossip.drivers.links.channel import PeerChannel
from gossip.drivers.links.links import Links
from gossip.drivers.links.relays import Relays
from gossip.drivers.members.failure_detector import FailureDetector
from gossip.drivers.members.presence_exchange import PresenceExchange
from gossip.members import Members
from gossip.replica import Replica
from gossip.settings import parse_address
from gossip.wire.field_limits import MAX_RELAYS
from gossip.wire.messages import LinkState, Presence
from storage.model import Hlc, NodeId, ProjectId

PLAN_MS: Final = 1_000
STALL_MS: Final = 1_000
"""After a longer pause of this process, answers may be waiting unread, so one tick is skipped."""
LOCAL_NETWORKS: Final = tuple(
    map(
        ipaddress.ip_network,
        ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10", "fc00::/7"),
    )
)


@dataclass(slots=True)
class OverlayDriver:
    """Keeps what it needs between two ticks."""

    replica: Replica
    links: Links
    members: Members
    relays: Relays
    detector: FailureDetector
    presences: PresenceExchange
    profile_exchange: ProfileExchange
    nursery: trio.Nursery  # for closing links
    _ticked_ms: int | None = None
    _planned_ms: int = 0
    _planned_for: Hashable = None
    _skipped: bool = False
    _nearness: dict[tuple[NodeId, ProjectId], tuple[Hlc, Hlc, float | None]] = field(
        default_factory=dict
    )

    async def tick(self) -> None:
        """Ping, judge, choose links, and tell the peers what has changed. Every 250 ms."""
        mono = self.replica.mono_ms()
        members = self.members
        overlay = self.members.overlay
        is_late = self._ticked_ms is not None and mono - self._ticked_ms > STALL_MS
        self._ticked_ms, self._skipped = mono, is_late and not self._skipped
        if self._skipped:
            return
        known = self.members.liveness.live(), id(self.replica.access.current)
        if known != self._planned_for or mono - self._planned_ms >= PLAN_MS:
            self._planned_for = known
            self._planned_ms = mono
            self._plan(mono)
            self.profile_exchange.spread()
            members.drop_overdue()
        self.detector.update(LivenessTick())
        for peer in self.relays.in_use():
            members.want_link(peer)
        overlay.tick(mono)
        channels = [
            each for each in self.links.live() if members.peers[each.peer_id].queue is not None
        ]
        self._spread_news(channels)
        for channel in channels:
            self._update(channel, mono)
        for peer, reason in overlay.surplus(mono):
            for channel in self.links.live(peer):
                if channel.closed_for is None:
                    self.nursery.start_soon(channel.aclose, reason)

    def _plan(self, mono: int) -> None:
        members = self.members
        live = self.members.liveness.live()
        before = members.overlay.wanted(mono)
        projects = {
            each: self._describe(each, live) for each in self.replica.access.current.projects
        }
        members.overlay.plan(projects, members.configured, mono)
        relays = [each[:4] for each in members.overlay.relays if self.links.is_direct(each)]
        self.members.liveness.set_relays(tuple(sorted(relays[:MAX_RELAYS])))
        for project in members.overlay.sparse:
            for peer in self._awaited(project, projects[project].live):
                members.want_link(peer)
        if members.overlay.wanted(mono) - before:
            members.dial_due.notify()

    def _describe(self, project: ProjectId, live: frozenset[NodeId]) -> Project:
        members = self.members
        others = members.of(project)
        if len(others) <= self.replica.settings.membership.links:
            return Project(others, others & live)
        # While a direct link is open, nothing corrects the record of an earlier failed dial.
        working = {
            peer: members.addresses(peer)
            if self.links.is_direct(peer)
            else members.working_addresses(peer)
            for peer in others & live
        }
        dialable = {peer: any(map(is_public, found)) for peer, found in working.items() if found}
        return Project(others, others & live, self._nearness_in(project, working), dialable)

    def _nearness_in(self, project: ProjectId, peers: Iterable[NodeId]) -> Mapping[NodeId, float]:
        own = self.replica.own_profile(project)
        found = {}
        for peer in peers:
            other = self.replica.profiles.get(peer, project)
            if own is None or other is None or own.model != other.model:
                self._nearness.pop((peer, project), None)
                continue
            cached = self._nearness.get((peer, project))
            if cached is None or cached[:2] != (own.version, other.version):
                cosine = nearest_cosine(own.interests, other.interests)
                cached = self._nearness[peer, project] = own.version, other.version, cosine
            if cached[2] is not None:
                found[peer] = cached[2]
        return found

    def _awaited(self, project: ProjectId, live: frozenset[NodeId]) -> set[NodeId]:
        """The members whose tombstones a quarantine is waiting for."""
        replica = self.replica
        awaited = live.intersection(replica.quarantines.paused(project))
        if replica.quarantines.may_send_content(project):
            return set(awaited)
        ranked = sorted(live, key=lambda peer: (self.members.peers[peer].queue is None, peer))
        return {*awaited, *ranked[: replica.settings.quarantine.peers]}

    def _spread_news(self, channels: Sequence[PeerChannel]) -> None:
        """Send each changed presence to the peers that share a project with its node."""
        found: defaultdict[NodeId, list[Presence]] = defaultdict(list)
        for presence, senders in self.members.liveness.take_news():
            projects = {*self.links.projects_of(presence.node)}
            for channel in channels:
                if channel.peer_id not in senders and projects & channel.shared_projects:
                    found[channel.peer_id].append(presence)
        for peer, presences in found.items():
            self.presences.send(peer, presences)

    def _update(self, channel: PeerChannel, mono: int) -> None:
        peer = channel.peer_id
        members = self.members
        known = self.members.peers[peer]
        state = LinkState(members.overlay.use(peer, mono), self.replica.quarantined())
        if not known.has_gossip and members.overlay.stands(peer):
            if not known.has_records:
                self.presences.send_records(channel)
            known.has_gossip = known.has_records = True
            self.presences.send_gossip(channel)
        elif known.told is None:  # the peer may have to refute, or to replace an old profile
            self.presences.send_known(channel, {self.replica.node.node_id, peer})
        if state != known.told and members.tell(peer, state):
            known.told = state


def is_public(address: str) -> bool:
    """Whether host:port may be reachable from outside its own network."""
    host = parse_address(address)[0]
    try:
        ip = ipaddress.ip_address(host)
    except ValueError:
        return "." in host and not host.endswith((".local", ".internal", ".lan"))
    return not (ip.is_loopback or ip.is_link_local or any(ip in each for each in LOCAL_NETWORKS))

"""Runs the failure detector and the choice of links, and exchanges their messages.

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
from gossip.cores.limits import PeerEvent
from gossip.cores.liveness import DOMAIN_PRESENCE, Heard, LivenessTick, signed_part
from gossip.cores.overlay import Project
from gossip.drivers import membership, profile_exchange, roster_exchange
from gossip.drivers.channel import PeerChannel
from gossip.gossip_context import GossipContext
from gossip.members import speaks_overlay
from gossip.settings import parse_address
from gossip.wire.field_limits import MAX_RELAYS, PRESENCES_PER_PAGE
from gossip.wire.messages import LinkState, Ping, Pong, Presence, Presences
from storage.identity import records
from storage.model import Hlc, NodeId, ProjectId

PLAN_MS: Final = 1_000
STALL_MS: Final = 1_000
"""After a longer pause of this process, answers may be waiting unread, so one tick is skipped."""
MAX_TRIP_MS: Final = 60_000
LOCAL_NETWORKS: Final = tuple(
    map(
        ipaddress.ip_network,
        ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10", "fc00::/7"),
    )
)


@dataclass(slots=True)
class OverlayDriver:
    """The periodic part."""

    mesh: GossipContext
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
        mesh, mono = self.mesh, self.mesh.mono_ms()
        members, overlay = mesh.members, mesh.members.overlay
        is_late = self._ticked_ms is not None and mono - self._ticked_ms > STALL_MS
        self._ticked_ms, self._skipped = mono, is_late and not self._skipped
        if self._skipped:
            return
        known = mesh.liveness.live(), id(mesh.access.current)
        if known != self._planned_for or mono - self._planned_ms >= PLAN_MS:
            self._planned_for, self._planned_ms = known, mono
            self._plan(mono)
            profile_exchange.spread(mesh)
            members.drop_overdue()
        membership.update_liveness(mesh, LivenessTick())
        for peer in mesh.relays.in_use():
            members.want_link(peer)
        overlay.tick(mono)
        channels = [
            each
            for each in mesh.links.live()
            if speaks_overlay(each) and members.peers[each.peer_id].queue is not None
        ]
        self._spread_news(channels)
        for channel in channels:
            self._update(channel, mono)
        for peer, reason in overlay.surplus(mono):
            for channel in mesh.links.live(peer):
                if channel.closed_for is None:
                    self.nursery.start_soon(channel.aclose, reason)

    def _plan(self, mono: int) -> None:
        mesh, members = self.mesh, self.mesh.members
        live, before = mesh.liveness.live(), members.overlay.wanted(mono)
        projects = {each: self._describe(each, live) for each in mesh.access.current.projects}
        insisting = {each for each in live if not members.has_overlay(each)} | members.configured
        members.overlay.plan(projects, insisting, mono)
        relays = [each[:4] for each in members.overlay.relays if mesh.links.is_direct(each)]
        mesh.liveness.set_relays(tuple(sorted(relays[:MAX_RELAYS])))
        for project in members.overlay.sparse:
            for peer in self._awaited(project, projects[project].live):
                members.want_link(peer)
        if members.overlay.wanted(mono) - before:
            members.dial_due.notify()

    def _describe(self, project: ProjectId, live: frozenset[NodeId]) -> Project:
        members = self.mesh.members
        others = members.of(project)
        if len(others) <= self.mesh.settings.membership.links:
            return Project(others, others & live)
        # While a direct link is open, nothing corrects the record of an earlier failed dial.
        working = {
            peer: members.addresses(peer)
            if self.mesh.links.is_direct(peer)
            else members.working_addresses(peer)
            for peer in others & live
        }
        dialable = {peer: any(map(is_public, found)) for peer, found in working.items() if found}
        return Project(others, others & live, self._nearness_in(project, working), dialable)

    def _nearness_in(self, project: ProjectId, peers: Iterable[NodeId]) -> Mapping[NodeId, float]:
        own, found = self.mesh.own_profile(project), {}
        for peer in peers:
            other = self.mesh.profiles.get(peer, project)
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
        mesh = self.mesh
        awaited = live.intersection(mesh.quarantines.paused(project))
        if mesh.quarantines.may_send_content(project):
            return set(awaited)
        ranked = sorted(live, key=lambda peer: (mesh.peers[peer].queue is None, peer))
        return {*awaited, *ranked[: mesh.settings.quarantine.peers]}

    def _spread_news(self, channels: Sequence[PeerChannel]) -> None:
        """Send each changed presence to the peers that share a project with its node."""
        found: defaultdict[NodeId, list[Presence]] = defaultdict(list)
        for presence, senders in self.mesh.liveness.take_news():
            projects = {*self.mesh.links.projects_of(presence.node)}
            for channel in channels:
                if channel.peer_id not in senders and projects & channel.shared_projects:
                    found[channel.peer_id].append(presence)
        for peer, presences in found.items():
            _send_presences(self.mesh, peer, presences)

    def _update(self, channel: PeerChannel, mono: int) -> None:
        mesh, peer = self.mesh, channel.peer_id
        members, known = mesh.members, mesh.peers[peer]
        state = LinkState(members.overlay.use(peer, mono), mesh.quarantined())
        if not known.has_gossip and members.overlay.stands(peer):
            if not known.has_records:
                send_records(mesh, channel)
            known.has_gossip = known.has_records = True
            send_gossip(mesh, channel)
        elif known.told is None:  # the peer may have to refute, or to replace an old profile
            _send_known(mesh, channel, {mesh.node.node_id, peer})
        if state != known.told and members.tell(peer, state):
            known.told = state


def send_records(mesh: GossipContext, channel: PeerChannel) -> None:
    """Send the member records and the cards of all members of the shared projects."""
    for project in sorted(channel.shared_projects):
        for page in roster_exchange.record_messages(mesh, mesh.access.current.projects[project]):
            mesh.members.tell(channel.peer_id, page)
    for cards in membership.agent_card_messages(mesh, channel.shared_projects):
        mesh.members.tell(channel.peer_id, cards)


def send_gossip(mesh: GossipContext, channel: PeerChannel) -> None:
    """Send the presences and the profile versions of all members of the shared projects."""
    projects = mesh.access.current.projects
    nodes = {node for project in channel.shared_projects for node in projects[project].nodes}
    _send_known(mesh, channel, nodes)


def _send_known(mesh: GossipContext, channel: PeerChannel, nodes: set[NodeId]) -> None:
    presences = [each for node in sorted(nodes) if (each := mesh.liveness.presence(node))]
    _send_presences(mesh, channel.peer_id, presences)
    profile_exchange.name_profiles(mesh, channel, nodes)


def _send_presences(mesh: GossipContext, peer: NodeId, presences: Sequence[Presence]) -> None:
    for start in range(0, len(presences), PRESENCES_PER_PAGE):
        mesh.members.tell(peer, Presences(tuple(presences[start : start + PRESENCES_PER_PAGE])))


def take(
    mesh: GossipContext, channel: PeerChannel, message: Ping | Pong | LinkState | Presences
) -> None:
    """Handle a message about liveness or the link."""
    peer = channel.peer_id
    match message:
        case Ping():
            mesh.members.tell(peer, Pong(message.seq, mesh.now().wall_ms, mesh.quarantined()))
        case Pong():
            _take_pong(mesh, channel, message)
        case LinkState():
            mesh.members.overlay.told(peer, message.use)
            mesh.peers[peer].quarantined = message.quarantined
        case Presences():
            _take_presences(mesh, channel, message.items)


def _take_pong(mesh: GossipContext, channel: PeerChannel, pong: Pong) -> None:
    """A pong was stamped at some time during its round trip, so it only bounds the clock offset."""
    now, known = mesh.now(), mesh.peers[channel.peer_id]
    least = pong.wall_ms - now.wall_ms
    most = least + max(0, min(now.mono_ms - pong.seq, MAX_TRIP_MS))
    before = (known.clock_ahead_s or 0) * 1_000
    known.clock_ahead_s = round((0 if least <= 0 <= most else min(max(before, least), most)) / 1e3)
    if not speaks_overlay(channel):  # others send every change in a `LinkState`
        known.quarantined = pong.quarantined


def _take_presences(mesh: GossipContext, channel: PeerChannel, items: Sequence[Presence]) -> None:
    projects = [mesh.access.current.projects[each] for each in channel.shared_projects]
    for presence in items:
        entry = next((p.nodes[presence.node] for p in projects if presence.node in p.nodes), None)
        if entry is None:  # it is sent again after the access list that names its node
            continue
        signed = signed_part(presence.node, presence.incarnation, presence.relays)
        if mesh.liveness.is_news(presence) and not records.verified(
            entry.public_key, DOMAIN_PRESENCE, signed, presence.sig
        ):
            mesh.hooks.count("refused_total", "card")
            mesh.record(channel.peer_id, PeerEvent.MALFORMED)
            return
        membership.update_liveness(mesh, Heard(presence, channel.peer_id))


def is_public(address: str) -> bool:
    """Whether host:port may be reachable from outside its own network."""
    host = parse_address(address)[0]
    try:
        ip = ipaddress.ip_address(host)
    except ValueError:
        return "." in host and not host.endswith((".local", ".internal", ".lan"))
    return not (ip.is_loopback or ip.is_link_local or any(ip in each for each in LOCAL_NETWORKS))

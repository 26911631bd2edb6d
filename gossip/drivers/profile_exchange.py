"""Publishes this node's profiles, and receives, passes on and drops those of others.

A profile goes to the linked members when it changes. In a sparse project they pass it on, see
`cores/profile_spread.py`. An unchanged profile stays valid while its node lives, and is sent again
only for members of earlier versions, which drop it after 21 minutes.
"""

from __future__ import annotations

from collections.abc import Collection, Hashable
from dataclasses import dataclass, replace
from datetime import timedelta
from typing import Final

from gossip.cores import profile
from gossip.cores.affinity import measure_tau, tau_range
from gossip.cores.limits import PeerEvent
from gossip.cores.profile import Profile, ProfileCandidate
from gossip.drivers.channel import PeerChannel
from gossip.gossip_context import GossipContext
from gossip.members import speaks_overlay
from gossip.own_profiles import PublishedProfile
from gossip.settings import PPM
from gossip.wire.messages import ForwardedProfile, ProfileMsg, ProfilePull, ProfileVersions
from storage.errors import InvalidInput
from storage.identity import clock
from storage.identity.clock import ObserveResult
from storage.model import MemoryKind, NodeId, ProjectId, Scope, ScopeKind
from storage.postgres.pool import Tx
from storage.rows import peers, scopes, tombstones

CHECK_S: Final = 5.0
RENEWAL = timedelta(seconds=3 * CHECK_S)
"""How long a peer's profile is kept after a deletion on that peer, which resends it within 5 s."""
SOURCES: Final = (
    *("agents", "memories", "embeddings", "diffs", "clusters"),
    *("tombstones", "withdrawals", "fences", "scopes", "projects"),
)
"""The tables from which this node's profiles are built."""
RECHECKS_MS: Final = (profile.MIN_PERIOD_MS, profile.REFRESH_MS)
"""When a change that was too small to send becomes due. Summaries come of age, too: hourly."""
HOUR_MS: Final = 3_600_000
TAU_NOISE_PPM: Final = 5_000
"""A measured threshold varies by this much with its sample."""


@dataclass(slots=True)
class ProfileChecks:
    """Publishes and drops profiles, without a query while nothing has changed."""

    mesh: GossipContext
    _published_for: Hashable = None
    _changed_ms: int = 0
    _checked_ms: int = 0
    _dropped_for: Hashable = None
    _drop_until_ms: int = 0

    async def run(self) -> None:
        """Every 5 s."""
        mesh, mono = self.mesh, self.mesh.mono_ms()
        mesh.profiles.confirm(_confirmed(mesh))
        k_min = mesh.erasure.settings.k_min
        inputs = mesh.db.changes.version(*SOURCES), mesh.settings, k_min, *mesh.published.outdated
        if inputs != self._published_for:
            self._changed_ms = mono
        if inputs != self._published_for or self._is_due(mono):
            await publish_profiles(mesh)
            self._published_for, self._checked_ms = inputs, mono
        inputs_of_drop = mesh.db.changes.version("tombstones", "profiles")
        if inputs_of_drop != self._dropped_for:
            self._dropped_for = inputs_of_drop
            self._drop_until_ms = mono + round((RENEWAL.total_seconds() + CHECK_S) * 1_000)
        if self._drop_until_ms or any(_expired(mesh, p) for p in mesh.access.current.projects):
            await drop_profiles(mesh)
            if mono >= self._drop_until_ms:
                self._drop_until_ms = 0

    def _is_due(self, mono: int) -> bool:
        mesh, changed_ms = self.mesh, self._changed_ms + round(CHECK_S * 1_000)
        return (
            any(self._checked_ms < changed_ms + wait <= mono for wait in RECHECKS_MS)
            or mono - self._checked_ms >= HOUR_MS
            or any(
                mono - sent.sent_ms >= profile.REFRESH_MS and _must_refresh(mesh, project, sent)
                for project, sent in mesh.published.items()
            )
        )


# This node's profiles


async def publish_profiles(mesh: GossipContext) -> None:
    """Send this node's profile of each project to its members, when it is due."""
    published = [await _publish(mesh, each) for each in sorted(mesh.access.current.projects)]
    if any(published):
        mesh.repair_due.notify()


async def _publish(mesh: GossipContext, project: ProjectId) -> bool:
    """Send a profile when it is new or changed enough, and after a deletion."""
    interests = await mesh.hooks.interests(project)
    if interests is None:
        mesh.published.pop(project, None)
        return False
    entries = profile.select_entries(
        [
            *(
                ProfileCandidate(
                    each, MemoryKind.AGENT, vector, is_description=each not in interests.means
                )
                for each, vector in interests.agent_vectors
            ),
            *interests.summaries,
        ],
        mesh.mean_margin_ppm(),
    )
    mono, own = mesh.mono_ms(), mesh.node.node_id
    sent, old = mesh.published.get(project), mesh.own_profile(project)
    if sent is None and not entries and project not in mesh.published.outdated:
        return False
    is_void = sent is None or old is None
    if sent is not None and old is not None:
        is_void = await mesh.db.read(tombstones.newer, project, own, old.version)
        if not is_void and not profile.should_publish(old, entries, mono - sent.sent_ms):
            return False
    threshold, highest = tau_range(mesh.settings, mesh.model_tau)
    noise_ppm = 0
    if threshold < highest:
        vectors = await mesh.hooks.sample(project)
        threshold = min(measure_tau(vectors, threshold, mesh.rng), highest)
        noise_ppm = TAU_NOISE_PPM
    tau_ppm = round(threshold * PPM)
    if (
        sent is not None
        and not is_void
        and entries == sent.profile.entries
        and abs(tau_ppm - sent.profile.tau_ppm) <= noise_ppm
        and not _must_refresh(mesh, project, sent)
    ):
        if mesh.published.get(project) is sent:
            mesh.published[project] = replace(sent, sent_ms=mono)
        return False
    fresh = Profile(own, entries, tau_ppm, mesh.model, mesh.node.clock.now(), project)
    agents = {each for each, _ in interests.agent_vectors} & {each.memory_id for each in entries}
    if agents - {each.memory_id for each in (old.entries if old else ())}:
        mesh.members.overlay.visit_all()  # a new agent also wants the older memories
        if old is not None:
            mesh.diff_repair.want_older(project)
    small = replace(fresh, entries=profile.fitting(entries, profile.SMALL_PROFILE))
    published = PublishedProfile(fresh, _signed(mesh, fresh), _signed(mesh, small), mono)
    mesh.published[project] = published
    mesh.published.outdated.discard(project)
    mesh.profiles.accept(fresh, mono)
    for channel in mesh.links.live():
        if project in channel.shared_projects and not channel.tombstones_only:
            mesh.members.tell(channel.peer_id, published.message_for(channel.hello))
    return True


def _must_refresh(mesh: GossipContext, project: ProjectId, sent: PublishedProfile) -> bool:
    """Whether a linked member of an earlier version will soon drop a profile for its age."""
    age_ms = mesh.now().wall_ms - clock.millis(sent.profile.version)
    return age_ms >= profile.REFRESH_MS and any(
        project in each.shared_projects and not speaks_overlay(each) for each in mesh.links.live()
    )


def _signed(mesh: GossipContext, own: Profile) -> ProfileMsg:
    body = profile.encode(own)
    return ProfileMsg(body, profile.sign(mesh.node.identity.private_key, body))


# The profiles of others


async def load_profiles(mesh: GossipContext) -> None:
    """Load saved profiles of peers, so that the first walks after a restart can choose peers."""
    for body in await mesh.db.read(peers.profiles):
        saved = profile.decode(body)
        if saved.node_id in mesh.peers_of(saved.project):
            mesh.profiles.accept(saved, mesh.mono_ms())
    await drop_profiles(mesh)


async def drop_profiles(mesh: GossipContext) -> None:
    """Drop the profiles that have expired, or were not renewed since a deletion on their node."""
    now = mesh.node.wall()
    for project in mesh.access.current.projects:
        kept = _confirmed(mesh) & mesh.peers_of(project)
        rule = project, _oldest(mesh), kept, now - RENEWAL
        expired = _expired(mesh, project)
        for node_id in {*expired, *await mesh.db.transact(peers.drop_profiles, *rule)}:
            mesh.profiles.forget(node_id, project)


def _confirmed(mesh: GossipContext) -> set[NodeId]:
    return {each for each in mesh.liveness.live() if mesh.members.has_overlay(each)}


def _oldest(mesh: GossipContext) -> int:
    return clock.from_millis(mesh.now().wall_ms - profile.CURRENT_MS)


def _expired(mesh: GossipContext, project: ProjectId) -> list[NodeId]:
    """Members with an old profile that are dead, or should have refreshed it."""
    oldest = _oldest(mesh)
    return [
        peer
        for peer in mesh.peers_of(project) - _confirmed(mesh)
        if (held := mesh.profiles.get(peer, project)) is not None and held.version < oldest
    ]


async def take_profile(
    mesh: GossipContext, channel: PeerChannel, message: ProfileMsg | ForwardedProfile
) -> None:
    """Store a profile if it is valid, newer, and for a shared project that is not erased."""
    try:
        node_id = channel.peer_id
        if isinstance(message, ForwardedProfile):
            named = profile.decode(message.body)
            node_id = named.node_id
            if not mesh.profile_spread.was_pulled(node_id, named.project):
                return
        entry = mesh.access.current.nodes().get(node_id)
        if entry is None:
            return
        received = profile.decode_signed(message.body, message.sig, node_id, entry.public_key)
    except InvalidInput:
        mesh.hooks.count("refused_total", "profile")
        mesh.record(channel.peer_id, PeerEvent.MALFORMED)
        return
    project = received.project
    is_shared = project in channel.shared_projects and node_id in mesh.peers_of(project)
    if not is_shared or mesh.node.clock.observe(received.version) is ObserveResult.REFUSED:
        mesh.hooks.count("refused_total", "profile")
        return
    is_known = received.version == mesh.profiles.version_of(node_id, project)
    if is_known or not await mesh.db.transact(_keep_profile, mesh, received, message.body):
        return
    if mesh.profiles.accept(received, mesh.mono_ms()) and project in mesh.members.overlay.sparse:
        for other in mesh.links.live():
            if other.peer_id not in (channel.peer_id, node_id):
                name_profiles(mesh, other, [node_id])


async def _keep_profile(tx: Tx, mesh: GossipContext, received: Profile, body: bytes) -> bool:
    """Save a profile; False if its project is erased, or an agent of its node was erased since."""
    scope = Scope(ScopeKind.PROJECT, received.project)
    row = await scopes.by_handle(tx, scope.kind, mesh.node.handle(scope))
    if row is not None and row.open_epoch is None:  # erased, and not reopened
        return False
    about = received.project, received.node_id, received.version
    if await tombstones.fenced_after(tx, *about):
        return False
    await peers.set_profile(tx, *about, body)
    return True


def name_profiles(mesh: GossipContext, channel: PeerChannel, nodes: Collection[NodeId]) -> None:
    """Tell a peer soon which versions of these members' profiles this node has."""
    if speaks_overlay(channel) and not channel.tombstones_only:
        for project in channel.shared_projects:
            named = (
                nodes if project in mesh.members.overlay.sparse else {*nodes} & {channel.peer_id}
            )
            mesh.profile_spread.tell(channel.peer_id, [(node, project) for node in named])


def spread(mesh: GossipContext) -> None:
    """Name the profiles that are news, and pull those that peers have named. Once a second."""
    for peer, versions in mesh.profile_spread.announcements(mesh.quarantines.may_send_content):
        mesh.members.tell(peer, versions)
    for peer, pull in mesh.profile_spread.pulls(mesh.mono_ms()):
        mesh.members.tell(peer, pull)


def take_versions(mesh: GossipContext, channel: PeerChannel, message: ProfileVersions) -> None:
    """Note the profiles that a peer has."""
    project = message.project
    if project not in channel.shared_projects:
        return
    members = mesh.peers_of(project) & mesh.liveness.live()
    for node_id, version in message.versions:
        if node_id in members:
            mesh.profile_spread.offered(channel.peer_id, project, node_id, version)
        elif node_id == mesh.node.node_id and project not in mesh.published:
            mesh.published.outdated.add(project)


def serve_pull(mesh: GossipContext, channel: PeerChannel, request: ProfilePull) -> None:
    """Send the profiles that a peer asks for, unless a missed erasure may cover them."""
    peer, project = channel.peer_id, request.project
    if project in channel.shared_projects and mesh.quarantines.may_send_content(project):
        for node_id in dict.fromkeys(request.nodes):
            if (held := mesh.profiles.get(node_id, project)) is not None and held.signature:
                mesh.members.tell(peer, ForwardedProfile(profile.encode(held), held.signature))

"""Publishes this node's profiles, and receives, passes on and drops those of others.

A profile goes to the linked members when it changes. In a sparse project they pass it on, see
`cores/profile_spread.py`. An unchanged profile stays valid while its node lives.
"""

from __future__ import annotations

from collections.abc import Collection, Hashable
from dataclasses import dataclass, field, replace
from datetime import timedelta
from typing import Final

import trio

from gossip.cores import profile, profile_format
from gossip.cores.limits import PeerEvent
from gossip.cores.profile import Profile
from gossip.cores.profile_spread import ProfileSpread
from gossip.cores.traits import Traits
from gossip.drivers.copies.diff_repair import DiffRepair
from gossip.drivers.links.channel import PeerChannel
from gossip.drivers.links.links import Links
from gossip.hooks import LocalInterests
from gossip.members import Members
from gossip.replica import Replica
from gossip.wire.messages import ForwardedProfile, ProfileMsg, ProfilePull, ProfileVersions
from storage.errors import InvalidInput
from storage.identity import clock
from storage.identity.clock import ObserveResult
from storage.local_node import Notifier
from storage.model import NodeId, ProjectId, Scope, ScopeKind
from storage.postgres.pool import Tx
from storage.rows.deletion import scopes, tombstones
from storage.rows.mesh import peers, shared_rows

CHECK_S: Final = 5.0
RENEWAL = timedelta(seconds=3 * CHECK_S)
"""How long a peer's profile is kept after a deletion on that peer, which resends it within 5 s."""
SOURCES: Final = ("agents", "memories", "tombstones", "withdrawals", "fences", "scopes", "projects")
"""The tables from which this node's profiles are built."""
RECHECKS_MS: Final = (profile.MIN_PERIOD_MS, profile.REFRESH_MS)
"""Delays after a change at which profiles are built again, as a small change is sent only later.

They are also built every hour, because copies expire without any change in the tables.
"""
HOUR_MS: Final = 3_600_000


@dataclass(frozen=True, slots=True)
class PublishedProfile:
    """The newest profile of this node, as peers receive it."""

    profile: Profile
    message: ProfileMsg
    sent_ms: int  # monotonic; also when it was last found to be unchanged


class OwnProfiles(dict[ProjectId, PublishedProfile]):
    """The published profiles by project."""

    def __init__(self) -> None:
        super().__init__()
        # projects in which a peer has a profile to replace: from before the restart, or of a twin
        self.outdated: set[ProjectId] = set()

    def make_due(self) -> None:
        """Build all profiles again at the next check."""
        for project, sent in self.items():
            self[project] = replace(sent, sent_ms=sent.sent_ms - profile.REFRESH_MS)


@dataclass(eq=False)
class ProfileExchange:
    """Fills `Replica.profiles`."""

    replica: Replica
    links: Links
    members: Members
    diff_repair: DiffRepair
    repair_due: Notifier
    published: OwnProfiles = field(default_factory=OwnProfiles, init=False)
    profile_spread: ProfileSpread = field(init=False)
    _publishing: trio.Lock = field(default_factory=trio.Lock, init=False)
    _full_at: dict[ProjectId, int] = field(default_factory=dict, init=False)
    """The projects that have reached `keep_all`, with its value at that time."""

    def __post_init__(self) -> None:
        self.profile_spread = ProfileSpread(self.replica.profiles.version_of)

    def tau_ppm(self) -> int | None:
        """The lowest threshold of this node's profiles, as a cosine in ppm; None without one."""
        return min((each.profile.tau_ppm for each in self.published.values()), default=None)

    def own_message(self, project_id: ProjectId) -> ProfileMsg | None:
        """This node's newest profile in a project, None without one."""
        sent = self.published.get(project_id)
        return sent.message if sent and self.replica.own_profile(project_id) else None

    async def publish_early(self) -> None:
        """`publish`, unless a profile has just been sent; peers limit their rate."""
        latest_ms = max((each.sent_ms for each in self.published.values()), default=0)
        if self.replica.mono_ms() - latest_ms >= CHECK_S * 1_000:
            await self.publish()

    async def publish(self) -> None:
        """Send this node's profile of each project to its members, when it is due."""
        async with self._publishing:
            projects = sorted(self.replica.access.current.projects)
            published = [await self._publish(each) for each in projects]
        if any(published):
            self.repair_due.notify()

    async def load(self) -> None:
        """Load saved profiles, so that the first walks after a restart can choose peers."""
        replica = self.replica
        for body in await replica.db.read(peers.profiles):
            saved = profile_format.decode(body)
            if saved.node_id in self.members.of(saved.project):
                replica.profiles.accept(saved, replica.mono_ms())
        await self.drop_old()

    async def drop_old(self) -> None:
        """Drop expired profiles, and those not renewed since a deletion on their node."""
        replica = self.replica
        now = replica.node.wall()
        for project in replica.access.current.projects:
            kept = self.members.liveness.live() & self.members.of(project)
            rule = project, _oldest(replica), kept, now - RENEWAL
            expired = self.expired(project)
            for node_id in {*expired, *await replica.db.transact(peers.drop_profiles, *rule)}:
                replica.profiles.forget(node_id, project)

    def expired(self, project: ProjectId) -> list[NodeId]:
        """The dead members whose profile is old."""
        oldest = _oldest(self.replica)
        return [
            peer
            for peer in self.members.of(project) - self.members.liveness.live()
            if (held := self.replica.profiles.get(peer, project)) is not None
            and held.version < oldest
        ]

    async def take(self, channel: PeerChannel, message: ProfileMsg | ForwardedProfile) -> None:
        """Store a profile if it is valid, newer, and for a shared project that is not erased."""
        replica = self.replica
        try:
            node_id = channel.peer_id
            if isinstance(message, ForwardedProfile):
                named = profile_format.decode(message.body)
                node_id = named.node_id
                if not self.profile_spread.was_pulled(node_id, named.project):
                    return
            entry = replica.access.current.nodes().get(node_id)
            if entry is None:
                return
            received = profile_format.decode_signed(
                message.body, message.sig, node_id, entry.public_key
            )
        except InvalidInput:
            replica.hooks.count("refused_total", "profile")
            replica.record(channel.peer_id, PeerEvent.MALFORMED)
            return
        project = received.project
        is_shared = project in channel.shared_projects and node_id in self.members.of(project)
        if not is_shared or replica.node.clock.observe(received.version) is ObserveResult.REFUSED:
            replica.hooks.count("refused_total", "profile")
            return
        if received.version == replica.profiles.version_of(node_id, project):
            return
        if not await replica.db.transact(_keep_profile, replica, received, message.body):
            return
        if (
            replica.profiles.accept(received, replica.mono_ms())
            and project in self.members.overlay.sparse
        ):
            for other in self.links.live():
                if other.peer_id not in (channel.peer_id, node_id):
                    self.name(other, [node_id])

    def name(self, channel: PeerChannel, nodes: Collection[NodeId]) -> None:
        """Tell a peer soon which versions of these members' profiles this node has."""
        for project in channel.shared_projects:
            is_sparse = project in self.members.overlay.sparse
            keys = [(node, project) for node in nodes if is_sparse or node == channel.peer_id]
            self.profile_spread.tell(channel.peer_id, keys)

    def spread(self) -> None:
        """Announce new profiles, and pull those that peers have announced. Once a second."""
        for peer, versions in self.profile_spread.announcements(
            self.replica.quarantines.may_send_content
        ):
            self.members.tell(peer, versions)
        for peer, pull in self.profile_spread.pulls(self.replica.mono_ms()):
            self.members.tell(peer, pull)

    def take_versions(self, channel: PeerChannel, message: ProfileVersions) -> None:
        """Note the profiles that a peer has."""
        project = message.project
        if project not in channel.shared_projects:
            return
        members = self.members.of(project) & self.members.liveness.live()
        for node_id, version in message.versions:
            if node_id in members:
                self.profile_spread.offered(channel.peer_id, project, node_id, version)
            elif node_id == self.replica.node.node_id:
                sent = self.published.get(project)
                if sent is None or sent.profile.version < version:
                    self.published.outdated.add(project)

    def serve_pull(self, channel: PeerChannel, request: ProfilePull) -> None:
        """Send the profiles that a peer asks for, unless a missed erasure may cover them."""
        peer = channel.peer_id
        project = request.project
        if project in channel.shared_projects and self.replica.quarantines.may_send_content(
            project
        ):
            for node_id in dict.fromkeys(request.nodes):
                held = self.replica.profiles.get(node_id, project)
                if held and held.signature:
                    body = profile_format.encode(held)
                    self.members.tell(peer, ForwardedProfile(body, held.signature))

    async def _has_room(self, project: ProjectId) -> bool:
        """Whether this node has few enough copies in a project to keep everything."""
        replica = self.replica
        limit = self.replica.settings.keep_all
        access = replica.access.current.projects.get(project)
        if not limit or access is None:
            return False
        own = replica.node.node_id
        others = [agent for agent, card in access.cards.items() if card.home_node != own]
        copies = await replica.db.read(shared_rows.count_copies, project, others, limit)
        has_stopped = self._full_at.pop(project, None) == limit
        if profile.should_keep_all(copies, limit, has_stopped=has_stopped):
            return True
        self._full_at[project] = limit
        return False

    async def _publish(self, project: ProjectId) -> bool:
        """Send a profile when it is new or changed enough, and after a deletion."""
        replica = self.replica
        interests = await replica.hooks.interests(project)
        if interests is None:
            self.published.pop(project, None)
            return False
        fresh = await self._build(project, interests)
        mono = replica.mono_ms()
        sent = self.published.get(project)
        old = replica.own_profile(project)
        if sent is not None and old is not None and not await self._is_void(old, interests):
            if not profile.should_publish(old, fresh, mono - sent.sent_ms):
                return False
            if replace(fresh, version=old.version) == old:
                if self.published.get(project) is sent:
                    self.published[project] = replace(sent, sent_ms=mono)
                return False
        if old is None:
            self.members.overlay.visit_all()
        elif profile.asks_for_more(old, fresh):
            self.members.overlay.visit_all()
            self.diff_repair.want_older(project)
        published = PublishedProfile(fresh, _signed(replica, fresh), sent_ms=mono)
        self.published[project] = published
        self.published.outdated.discard(project)
        replica.profiles.accept(fresh, mono)
        for channel in self.links.live():
            if project in channel.shared_projects:
                self.members.tell(channel.peer_id, published.message)
        return True

    async def _build(self, project: ProjectId, interests: LocalInterests) -> Profile:
        """The present profile, with a new version."""
        replica = self.replica
        entries, tau_ppm = profile.entries_of(interests.interests, interests.plain_ppm)
        keeps_all = await self._has_room(project)
        bare = Profile(
            replica.node.node_id,
            entries,
            tau_ppm,
            replica.model,
            replica.node.clock.now(),
            project,
            keep_all_dim=replica.dim if keeps_all else 0,
            keeps_users=replica.settings.keep_users,
        )
        # Peers need not learn of a subscription whose memories come here anyway.
        needed = [
            each for each in interests.subscriptions if not bare.keeps(Traits(each.with_users))
        ]
        return profile_format.fitting(replace(bare, subscriptions=tuple(needed)))

    async def _is_void(self, old: Profile, interests: LocalInterests) -> bool:
        """Whether peers must get a new version, even if nothing else is new in it."""
        if old.project in self.published.outdated or old.version < interests.valid_from:
            return True
        return await self.replica.db.read(tombstones.newer, old.project, old.node_id, old.version)


@dataclass(slots=True)
class ProfileChecks:
    """Publishes and drops profiles, without a query while nothing has changed."""

    replica: Replica
    exchange: ProfileExchange
    _published_for: Hashable = None
    _changed_ms: int = 0
    _checked_ms: int = 0
    _dropped_for: Hashable = None
    _drop_until_ms: int = 0

    async def run(self) -> None:
        """Publish and drop what is due; called every 5 s."""
        replica = self.replica
        mono = replica.mono_ms()
        replica.profiles.confirm(self.exchange.members.liveness.live())
        inputs = (
            replica.db.changes.version(*SOURCES),
            replica.settings,
            replica.hooks.interests_version(),
            *self.exchange.published.outdated,
        )
        if inputs != self._published_for:
            self._changed_ms = mono
        if inputs != self._published_for or self._is_due(mono):
            await self.exchange.publish()
            self._published_for = inputs
            self._checked_ms = mono
        inputs_of_drop = replica.db.changes.version("tombstones", "profiles")
        if inputs_of_drop != self._dropped_for:
            self._dropped_for = inputs_of_drop
            self._drop_until_ms = mono + round((RENEWAL.total_seconds() + CHECK_S) * 1_000)
        if self._drop_until_ms or any(
            self.exchange.expired(p) for p in replica.access.current.projects
        ):
            await self.exchange.drop_old()
            if mono >= self._drop_until_ms:
                self._drop_until_ms = 0

    def _is_due(self, mono: int) -> bool:
        changed_ms = self._changed_ms + round(CHECK_S * 1_000)
        return (
            any(self._checked_ms < changed_ms + wait <= mono for wait in RECHECKS_MS)
            or mono - self._checked_ms >= HOUR_MS
        )


def _signed(replica: Replica, own: Profile) -> ProfileMsg:
    body = profile_format.encode(own)
    return ProfileMsg(body, profile_format.sign(replica.node.identity.private_key, body))


def _oldest(replica: Replica) -> int:
    return clock.from_millis(replica.now().wall_ms - profile.CURRENT_MS)


async def _keep_profile(tx: Tx, replica: Replica, received: Profile, body: bytes) -> bool:
    """Save a profile; False if its project is erased, or an agent of its node was erased since."""
    scope = Scope(ScopeKind.PROJECT, received.project)
    row = await scopes.by_handle(tx, scope.kind, replica.node.handle(scope))
    if row is not None and row.open_epoch is None:  # erased, and not reopened
        return False
    about = received.project, received.node_id, received.version
    if await tombstones.fenced_after(tx, *about):
        return False
    await peers.set_profile(tx, *about, body)
    return True

"""Wires the parts of gossip together, and is the handle by which upper layers reach them.

The parts keep the state. One trio run owns them; no method here blocks.
"""

from __future__ import annotations

import random
from collections import defaultdict
from dataclasses import dataclass, field

from erasure.erasure_context import ErasureContext
from gossip.audience import Audience
from gossip.cores.affinity import tau_range
from gossip.cores.limits import (
    PeerEvent,
    PeerGrade,
    PeerScores,
)
from gossip.cores.liveness import Liveness
from gossip.cores.moment import Moment
from gossip.cores.profile import KnownProfiles, Profile
from gossip.cores.profile_spread import ProfileSpread
from gossip.cores.quarantine import Quarantines
from gossip.cores.roster import Roster
from gossip.drivers.channel import PeerChannel
from gossip.drivers.diff_repair import DiffRepair
from gossip.drivers.hellos import Hellos
from gossip.drivers.links import Links
from gossip.drivers.outbox_sender import Outbox
from gossip.drivers.own_addresses import own_addresses
from gossip.drivers.pending_replies import Calls
from gossip.drivers.relay_cache import RelayCache
from gossip.drivers.relays import Relays
from gossip.drivers.tls import PinnedCertificates
from gossip.drivers.tombstone_repair import TombstoneRepair
from gossip.drivers.tombstone_walks import TombstoneWalks
from gossip.drivers.walk_driver import WalkDriver
from gossip.drivers.walk_starts import WalkStarts
from gossip.hooks import MeshHooks
from gossip.members import Members, mono_ms
from gossip.own_profiles import OwnProfiles
from gossip.peer import Peer
from gossip.questions.digest_pull import MemberDigests
from gossip.questions.own_digests import OwnDigests
from gossip.settings import PPM, AskSettings, GossipSettings
from gossip.wire.messages import Message
from storage.local_node import LocalNode, Notifier
from storage.model import NodeId, ProjectId
from storage.postgres.cached_read import CachedRead
from storage.postgres.pool import Database
from storage.rows import repair
from storage.rows.registry import LiveAccess


@dataclass(slots=True, kw_only=True)
class GossipContext:
    """The dependencies of gossip on one node, and its parts."""

    node: LocalNode
    db: Database
    access: LiveAccess
    erasure: ErasureContext
    settings: GossipSettings
    hooks: MeshHooks
    model: str  # id of the embedding model
    model_tau: float | None  # calibrated cosine threshold for interest; None if uncalibrated
    dim: int  # components of its vectors
    model_tau_of_means: float | None = None  # `model_tau` for a mean of memories
    diff_grace_h: int = 24  # hours that an expired diff is kept
    tombstones_kept_d: int = 90  # days after which tombstones may be collected
    rng: random.Random = field(default_factory=random.Random)
    relay: RelayCache = field(default_factory=RelayCache)
    profiles: KnownProfiles = field(default_factory=KnownProfiles)  # of peers and of this node
    outbox_due: Notifier = field(default_factory=Notifier)  # outbox rows were committed
    ask: AskSettings = field(default_factory=AskSettings)
    # compact summaries of a node's memories, by which peers decide whether to query it
    own_digests: OwnDigests = field(default_factory=OwnDigests)
    digests: MemberDigests = field(default_factory=MemberDigests)
    calls: Calls = field(default_factory=Calls)

    hellos: Hellos = field(init=False)
    links: Links = field(init=False)
    relays: Relays = field(init=False)
    members: Members = field(init=False)
    peers: defaultdict[NodeId, Peer] = field(init=False)  # those of `members`
    liveness: Liveness = field(init=False)  # that of `members`
    scores: PeerScores = field(init=False)
    audience: Audience = field(init=False)
    walks: WalkDriver = field(init=False)
    walk_starts: WalkStarts = field(init=False)
    quarantines: Quarantines = field(init=False)
    outbox: Outbox = field(init=False)
    tombstone_walks: TombstoneWalks = field(init=False)
    tombstone_repair: TombstoneRepair = field(init=False)
    diff_repair: DiffRepair = field(init=False)
    published: OwnProfiles = field(default_factory=OwnProfiles, init=False)
    profile_spread: ProfileSpread = field(init=False)
    bound: tuple[str, ...] = field(default=(), init=False)  # host:port of each listener
    repair_due: Notifier = field(default_factory=Notifier, init=False)  # repair is due early
    peer_synced: Notifier = field(default_factory=Notifier, init=False)  # a tombstone pull ended

    def __post_init__(self) -> None:
        self.quarantines = Quarantines(self.settings.quarantine)
        self.hellos = Hellos(
            node=self.node,
            access=self.access,
            model=self.model,
            roster=Roster(),
            quarantines=self.quarantines,
            officer_nodes=lambda: self.erasure.settings.officer_nodes,
        )
        self.links = Links(
            pinned=PinnedCertificates(self.node.identity),
            make_hello=self.hellos.make,
            roster=self.hellos.roster,
            projects_of=lambda peer: [
                each.project_id for each in self.access.current.shared_with(peer)
            ],
            wall=self.node.wall,
        )
        self.relays = Relays(self.links, lambda: self.settings.limits)
        self.members = Members(
            self.node, self.access, self.links, self.settings.membership, self.hooks.count, self.rng
        )
        self.peers, self.liveness = self.members.peers, self.members.liveness
        self.profile_spread = ProfileSpread(self.profiles.version_of)
        self.scores = PeerScores(self.settings.limits)
        self.audience = Audience(
            own=self.node.node_id,
            model=self.model,
            members=self.members,
            links=self.links,
            profiles=self.profiles,
            scores=self.scores,
            quarantines=self.quarantines,
            settings=lambda: self.settings,
            now=self.now,
        )
        self.walks = WalkDriver(self, self.settings, self.rng)
        self.walk_starts = WalkStarts(self, self.walks, self.settings.limits, self.mono_ms)
        self.outbox = Outbox(
            db=self.db,
            node=self.node,
            settings=self.settings.outbox,
            due=self.outbox_due,
            want_link=self.want_link,
            count=self.hooks.count,
            rng=self.rng,
        )
        self.tombstone_walks = TombstoneWalks(
            self.db, self.audience.surroundings, self.members.tell, self.rng
        )
        marks = CachedRead(self.db, repair.marks, "sync_marks")
        self.tombstone_repair = TombstoneRepair(
            self.db, marks, self.quarantines, self.audience.neighbours, self.mono_ms
        )
        self.diff_repair = DiffRepair(
            db=self.db,
            node_id=self.node.node_id,
            marks=marks,
            profiles=self.profiles,
            quarantines=self.quarantines,
            wall=self.node.wall,
            mono_ms=self.mono_ms,
            expects_copies=self.walks.expects_copies,
        )
        self.configure(self.settings, self.diff_grace_h, self.tombstones_kept_d, self.ask)

    def configure(
        self,
        settings: GossipSettings,
        diff_grace_h: int,
        tombstones_kept_d: int = 90,
        ask: AskSettings | None = None,
    ) -> None:
        """Apply reloaded settings; some of them change only at a restart.

        A changed threshold is published with the next profiles, within 5 s.
        """
        if (settings.tau, settings.tau_floor) != (self.settings.tau, self.settings.tau_floor):
            self.published.make_due()
        self.settings = self.walks.core.settings = settings
        self.outbox.settings = settings.outbox
        self.diff_grace_h = self.diff_repair.diff_grace_h = diff_grace_h
        self.tombstones_kept_d = self.diff_repair.tombstones_kept_d = tombstones_kept_d
        self.scores.set_rates(settings.limits)
        self.walk_starts.limits.set_rates(settings.limits)
        self.quarantines.configure(settings.quarantine)
        if ask is not None and ask != self.ask:
            self.ask = ask
            self.own_digests.drop()
        self.relay.max_bytes = settings.relay_cache_mib << 20
        self.relay.max_age_ms = settings.relay_cache_s * 1000
        self.repair_due.notify()

    def mono_ms(self) -> int:
        """The monotonic clock in milliseconds."""
        return mono_ms()

    def now(self) -> Moment:
        """The wall clock and the monotonic clock, in milliseconds."""
        return Moment(int(self.node.wall().timestamp() * 1000), self.mono_ms())

    # This node

    def address(self) -> str:
        """host:port where peers reach this node; empty when it does not listen."""
        return next(iter(own_addresses(self.settings, self.bound)), "")

    def own_profile(self, project: ProjectId) -> Profile | None:
        """The newest profile that was published in a project."""
        return self.profiles.get(self.node.node_id, project)

    def tau_ppm(self) -> int:
        """The lowest interest threshold (tau) of this node's profiles, as a cosine in ppm."""
        threshold = round(tau_range(self.settings, self.model_tau)[0] * PPM)
        return min((each.profile.tau_ppm for each in self.published.values()), default=threshold)

    def mean_margin_ppm(self) -> int:
        """How far above a calibrated threshold the cosine to a mean of memories must be."""
        if self.settings.tau is not None or self.model_tau_of_means is None:
            return 0
        margin = self.model_tau_of_means - tau_range(self.settings, self.model_tau)[0]
        return max(0, round(margin * PPM))

    def wake(self) -> None:
        """Start walks and send outbox rows now; call it after their commit."""
        self.walk_starts.wake()
        self.outbox_due.notify()

    # Peers

    @property
    def roster(self) -> Roster:
        """The names, addresses and rotated keys of members."""
        return self.links.roster

    def retry_unverified(self) -> None:
        """Pull unverified records again; call it when keys or known erasures have changed.

        Triggers a repair at most every 5 s; otherwise the next periodic repair pulls them.
        """
        self.diff_repair.retry_missing()
        if self.tombstone_repair.retry_unverified():
            self.repair_due.notify()

    def post(self, peer: NodeId, item: Message) -> bool:
        """See `Members.post`."""
        return self.members.post(peer, item)

    def want_link(self, peer: NodeId) -> None:
        """See `Members.want_link`."""
        self.members.want_link(peer)

    def is_standing(self, peer: NodeId) -> bool:
        """Whether this node keeps a link to a member even when it is idle; it may be down now."""
        return self.members.overlay.is_standing(peer)

    def record(self, peer: NodeId, event: PeerEvent) -> None:
        """Add an event to a peer's score."""
        mono = self.mono_ms()
        self.scores.of(peer, mono).record(event, mono, self.settings.eps_ppm)

    def grade(self, peer: NodeId) -> PeerGrade:
        """The peer's current grade, which follows from its score and limits what it may send."""
        mono = self.mono_ms()
        return self.scores.of(peer, mono).grade(mono)

    def channel(self, peer: NodeId) -> PeerChannel | None:
        """An open link to a peer."""
        return self.members.channel(peer)

    def peers_of(self, project: ProjectId) -> frozenset[NodeId]:
        """Members of a project without this node."""
        return self.members.of(project)

    def knows_users(self, peer: NodeId) -> bool:
        """Whether a peer keeps users apart, so that it may be sent their data."""
        return self.members.knows_users(peer)

    def quarantined(self) -> bool:
        """True while any project is in quarantine."""
        return bool(self.quarantines.quarantined)

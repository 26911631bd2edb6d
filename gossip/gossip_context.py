"""The gossip state of one node, and its interface for upper layers.

The modules of `gossip` share this object. One trio run owns it; no method blocks or opens a link.
"""

from __future__ import annotations

import random
from collections import defaultdict
from dataclasses import dataclass, field

from erasure.erasure_context import ErasureContext
from gossip.cores import energy
from gossip.cores.affinity import from_q8, tau_range
from gossip.cores.limits import (
    PeerEvent,
    PeerGrade,
    PeerScores,
    QuestionRates,
)
from gossip.cores.liveness import Liveness
from gossip.cores.moment import Moment
from gossip.cores.profile import KnownProfiles, Profile, View
from gossip.cores.profile_spread import ProfileSpread
from gossip.cores.quarantine import Quarantines
from gossip.cores.roster import Roster
from gossip.cores.round_trip import RoundTrips
from gossip.cores.tombstone_walk import Surroundings
from gossip.drivers.channel import PeerChannel
from gossip.drivers.diff_repair import DiffRepair
from gossip.drivers.links import Links
from gossip.drivers.outbox_sender import Outbox
from gossip.drivers.own_addresses import own_addresses
from gossip.drivers.pending_replies import RunningCall, RunningQuestion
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
from gossip.wire.field_limits import MAX_PROJECTS
from gossip.wire.hello import (
    ANSWERS_OFFICERS,
    FEATURES,
    PROTOCOL_VERSION,
    ROTATED_KEY,
    shares_deltas,
)
from gossip.wire.messages import Hello, Message
from storage.local_node import LocalNode, Notifier
from storage.model import NodeId, ProjectId
from storage.postgres.cached_read import CachedRead
from storage.postgres.pool import Database
from storage.rows import repair
from storage.rows.registry import LiveAccess


@dataclass(slots=True, kw_only=True)
class GossipContext:
    """The state of gossip on one node, and its dependencies."""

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
    features: tuple[str, ...] = FEATURES  # of the hello
    rng: random.Random = field(default_factory=random.Random)
    relay: RelayCache = field(default_factory=RelayCache)
    profiles: KnownProfiles = field(default_factory=KnownProfiles)  # of peers and of this node
    outbox_due: Notifier = field(default_factory=Notifier)  # outbox rows were committed
    ask: AskSettings = field(default_factory=AskSettings)
    # compact summaries of a node's memories, by which peers decide whether to query it
    own_digests: OwnDigests = field(default_factory=OwnDigests)
    digests: MemberDigests = field(default_factory=MemberDigests)
    questions: dict[bytes, RunningQuestion] = field(default_factory=dict)  # by request id
    officer_calls: dict[bytes, RunningCall] = field(default_factory=dict)  # by request id

    links: Links = field(init=False)
    relays: Relays = field(init=False)
    members: Members = field(init=False)
    peers: defaultdict[NodeId, Peer] = field(init=False)  # those of `members`
    liveness: Liveness = field(init=False)  # that of `members`
    scores: PeerScores = field(init=False)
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
    # hash of the access list that was last sent to the peers
    announced_acls: dict[ProjectId, bytes] = field(default_factory=dict, init=False)
    announced_hlc: int = field(default=0, init=False)  # of the newest agent key sent to peers
    ask_trips: RoundTrips = field(default_factory=RoundTrips, init=False)  # of questions
    question_rates: QuestionRates = field(default_factory=QuestionRates, init=False)

    def __post_init__(self) -> None:
        self.links = Links(
            pinned=PinnedCertificates(self.node.identity),
            make_hello=self.hello,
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
        self.walks = WalkDriver(self, self.settings, self.rng)
        self.walk_starts = WalkStarts(self, self.walks, self.settings.limits, self.mono_ms)
        self.quarantines = Quarantines(self.settings.quarantine)
        self.outbox = Outbox(
            db=self.db,
            node=self.node,
            settings=self.settings.outbox,
            due=self.outbox_due,
            want_link=self.want_link,
            count=self.hooks.count,
            rng=self.rng,
        )
        self.tombstone_walks = TombstoneWalks(self.db, self._surroundings, self.post, self.rng)
        marks = CachedRead(self.db, repair.marks, "sync_marks")
        self.tombstone_repair = TombstoneRepair(
            self.db, marks, self.quarantines, self._neighbours, self.mono_ms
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

    def named_projects(self, peer: NodeId) -> list[ProjectId]:
        """The projects listed in the hello to a peer: those shared with it, at most 256."""
        shared = self.access.current.shared_with(peer)
        return sorted(each.project_id for each in shared)[:MAX_PROJECTS]

    def hello(self, nonce: bytes, peer: NodeId) -> Hello:
        """The first message of this node on a new link."""
        projects = [self.access.current.projects[each] for each in self.named_projects(peer)]
        return Hello(
            proto=PROTOCOL_VERSION,
            features=self.features_for(peer),
            node_id=self.node.node_id,
            mesh_id=self.node.mesh_id,
            nonce=nonce,
            projects=tuple((each.project_id, each.acl.version, each.digest) for each in projects),
            models=(self.model[:64],),
            quarantined=self.quarantined(),
        )

    def features_for(self, peer: NodeId) -> tuple[str, ...]:
        """The features advertised in the hello to a peer."""
        answers = peer in self.erasure.settings.officer_nodes
        extras = {ANSWERS_OFFICERS: answers, ROTATED_KEY: self.roster.rotated_key is not None}
        return (*self.features, *(name for name, applies in extras.items() if applies))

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

    def _neighbours(self, project: ProjectId) -> list[NodeId]:
        return [*filter(self.is_standing, self.peers_of(project) & self.liveness.live())]

    def _surroundings(self, project: ProjectId) -> Surroundings:
        own, live = self.node.node_id, self.peers_of(project) & self.liveness.live()
        linked = {
            each.peer_id
            for each in self.links.live()
            if project in each.shared_projects and shares_deltas(each.own, each.hello)
        }
        known = {node: self.profiles.get(node, project) for node in sorted({own, *live})}
        profiles = {node: each for node, each in known.items() if each and each.model == self.model}
        return Surroundings(own, len(live), sorted(linked), profiles)

    def live_members(self, project: ProjectId) -> int:
        """Number of live members of a project, this node included."""
        return 1 + len(self.peers_of(project) & self.liveness.live())

    def knows_users(self, peer: NodeId) -> bool:
        """Whether a peer keeps users apart, so that it may be sent their data."""
        return self.members.knows_users(peer)

    def view(self, project: ProjectId, *, of_user: bool = False) -> View:
        """The peers that a walk in a project may choose from now, for a memory `of_user` or not."""
        now = self.now()
        barred = self.liveness.suspect_too_long(now) | self.scores.barred(now.mono_ms)
        barred |= {each.peer_id for each in self.links.live() if each.tombstones_only}
        barred |= set(self.quarantines.paused(project))  # their tombstones have not arrived yet
        live = self.peers_of(project) & self.liveness.live()
        if of_user:
            live = live - {each for each in live if not self.knows_users(each)}
        return self.profiles.view(project, live, self.model, now.mono_ms, barred)

    def walk_energy(self, project: ProjectId, q8: bytes) -> int:
        """The forwarding budget (energy) in milli-units for a new diff with this int8 vector."""
        live = self.peers_of(project) & self.liveness.live()
        view = self.profiles.view(project, live, self.model, self.mono_ms())
        interested = energy.estimate_interested(1 + len(live), *view.count_interested(from_q8(q8)))
        return energy.budget(self.settings.kappa, interested, 1 + len(live))

    def quarantined(self) -> bool:
        """True while any project is in quarantine."""
        return bool(self.quarantines.quarantined)

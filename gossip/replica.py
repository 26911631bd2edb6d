"""This node as gossip sees it, without the network: its store, settings and view of its peers."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any

import trio

from erasure.erasure_context import ErasureContext
from gossip.cores.limits import PeerEvent, PeerGrade, PeerScores
from gossip.cores.moment import Moment
from gossip.cores.profile import KnownProfiles, Profile
from gossip.cores.quarantine import Quarantines
from gossip.hooks import MeshHooks
from gossip.members import mono_ms
from gossip.settings import AskSettings, GossipSettings
from storage.activity import REST_S
from storage.group_commit import GroupCommit
from storage.local_node import LocalNode
from storage.model import NodeId, ProjectId
from storage.postgres.pool import Database
from storage.rows.mesh.registry import LiveAccess


@dataclass(slots=True, kw_only=True)
class Replica:
    """All that is needed to check, store and sign records. No method blocks."""

    node: LocalNode
    db: Database
    access: LiveAccess
    erasure: ErasureContext
    hooks: MeshHooks
    model: str  # id of the embedding model
    dim: int  # components of its vectors
    settings: GossipSettings
    ask: AskSettings = field(default_factory=AskSettings)
    diff_grace_h: int = 24  # hours that an expired diff is kept
    tombstones_kept_d: int = 90  # days after which tombstones may be collected
    profiles: KnownProfiles = field(default_factory=KnownProfiles)  # of peers and of this node
    copy_commits: GroupCommit[Any, Any] = field(default_factory=GroupCommit)  # of all links
    catching_up: trio.Lock = field(default_factory=trio.Lock)
    """Links take turns in storing large fetches, since several at once would starve recalls."""
    quarantines: Quarantines = field(init=False)
    scores: PeerScores = field(init=False)

    def __post_init__(self) -> None:
        self.quarantines = Quarantines(self.settings.quarantine)
        self.scores = PeerScores(self.settings.limits)

    async def pause(
        self, seconds: float, resting_s: float, until: trio.Event | None = None
    ) -> None:
        """`Activity.pause` for a task that has nothing to do on a node without projects."""
        has_projects = bool(self.access.current.projects)
        await self.db.activity.pause(seconds, resting_s if has_projects else REST_S, until)

    def mono_ms(self) -> int:
        """The monotonic clock in milliseconds."""
        return mono_ms()

    def now(self) -> Moment:
        """The wall clock and the monotonic clock, in milliseconds."""
        return Moment(int(self.node.wall().timestamp() * 1000), mono_ms())

    def own_profile(self, project: ProjectId) -> Profile | None:
        """The newest profile that this node has published in a project."""
        return self.profiles.get(self.node.node_id, project)

    def deletions_version(self) -> int | None:
        """A number that changes with each tombstone and withdrawal; None while one is written."""
        return self.db.changes.settled_version("tombstones", "withdrawals")

    def quarantined(self) -> bool:
        """True while any project is in quarantine."""
        return bool(self.quarantines.quarantined)

    def record(self, peer: NodeId, event: PeerEvent) -> None:
        """Add an event to a peer's score."""
        mono = mono_ms()
        self.scores.of(peer, mono).record(event, mono, self.settings.eps_ppm)

    def grade(self, peer: NodeId) -> PeerGrade:
        """The peer's current grade, which follows from its score and limits what it may send."""
        mono = mono_ms()
        return self.scores.of(peer, mono).grade(mono)

"""Exchanges positions, and shuts out a member that went back; see `gossip/cores/horizon.py`.

A position is the first message of a link, so it is judged before any memory or deletion of that
link. It is sent again only when it has changed.
"""

from __future__ import annotations

import logging
from datetime import UTC, datetime
from typing import Final

from gossip.cores.horizon import Verdict, credible, judge
from gossip.cores.quarantine import QuarantineCause, WentBack
from gossip.drivers.deletions.quarantine_driver import QuarantineDriver
from gossip.drivers.deletions.tombstone_repair import SavedMarks
from gossip.drivers.links.channel import PeerChannel
from gossip.replica import Replica
from gossip.wire.messages import Position
from storage.local_node import Notifier
from storage.model import NodeId, ProjectId
from storage.postgres.cached_read import CachedRead
from storage.rows.mesh import horizons
from storage.rows.mesh.horizons import ProjectTimes
from storage.rows.mesh.repair import Marks

log = logging.getLogger(__name__)

RETURN_MS: Final = 600_000
"""For this long after its start, a node judges its absence by the position that it started with."""
RENEW_MS: Final = 6 * 3_600_000
"""A position is saved this often even if there are no new deletions."""


class Positions:
    """What the links of a node share: its own positions, and its verdicts on those of peers."""

    def __init__(self, replica: Replica, marks: SavedMarks, quarantine: QuarantineDriver) -> None:
        self.verdicts: dict[tuple[NodeId, ProjectId], Verdict] = {}
        """The pairs that exchange nothing, because one of the two went back."""
        self.told = Notifier()  # this node has learnt that it went back
        self._replica = replica
        self._marks = marks
        self._quarantine = quarantine
        self._times = CachedRead(replica.db, horizons.of_projects, "horizons")
        self._at_start: dict[ProjectId, ProjectTimes] = {}
        self._started_ms = 0

    async def load(self) -> None:
        """Read the positions with which the node starts."""
        self._at_start = await self._times.get()
        self._started_ms = self._replica.mono_ms()

    def went_back(self, project: ProjectId) -> bool:
        """Whether this node knows that it went back."""
        return self._replica.quarantines.cause(project) is QuarantineCause.WENT_BACK

    def is_doubted(self, project: ProjectId) -> bool:
        """Whether this node went back, or a member says so."""
        verdicts = [each for key, each in self.verdicts.items() if key[1] == project]
        return self.went_back(project) or Verdict.SELF_WENT_BACK in verdicts

    def is_refused(self, peer: NodeId, project: ProjectId) -> bool:
        """Whether this node and a peer must not repair each other."""
        return self.went_back(project) or (peer, project) in self.verdicts

    def forget(self, peer: NodeId) -> None:
        """Drop the verdicts on a removed member."""
        self.verdicts = {key: each for key, each in self.verdicts.items() if key[0] != peer}

    async def own(self, peer: NodeId, project: ProjectId) -> Position:
        """This node's position towards a peer."""
        times = await self._times_of(project)
        marks = await self.marks_of(peer, project)
        with_anyone_ms = max(times.synced_ms, times.horizon_ms)
        return Position(
            project,
            synced_ms=marks.synced_ms or with_anyone_ms,
            with_anyone_ms=with_anyone_ms,
            horizon_ms=times.horizon_ms,
            went_back=self.went_back(project),
        )

    async def marks_of(self, peer: NodeId, project: ProjectId) -> Marks:
        """What is saved about the repair with a peer."""
        return (await self._marks.get()).get((peer, project), Marks())

    async def take(self, peer: NodeId, theirs: Position, *, is_first: bool) -> None:
        """Judge the position of a peer; `is_first` on its link."""
        replica = self._replica
        project = theirs.project
        verdict = judge(await self.own(peer, project), theirs)
        is_sound = verdict is Verdict.SOUND
        replica.quarantines.bar(project, peer, replica.now(), is_barred=not is_sound)
        if is_sound:
            self.verdicts.pop((peer, project), None)
            await self._save(peer, theirs, is_first=is_first)
            return
        self.verdicts[peer, project] = verdict
        if verdict is Verdict.SELF_WENT_BACK and await self._was_away_since(theirs):
            await self._withdraw(peer, project)

    async def _times_of(self, project: ProjectId) -> ProjectTimes:
        now_ms = self._replica.now().wall_ms
        return (await self._times.get()).get(project) or ProjectTimes(now_ms, now_ms, 0)

    async def _save(self, peer: NodeId, theirs: Position, *, is_first: bool) -> None:
        db = self._replica.db
        project = theirs.project
        now_ms = self._replica.now().wall_ms
        marks = await self.marks_of(peer, project)
        if is_first and marks.reported_ms and theirs.with_anyone_ms > theirs.synced_ms:
            ran_until = datetime.fromtimestamp(min(theirs.with_anyone_ms, now_ms) / 1000, UTC)
            await db.transact(horizons.note_missed, project, marks.acked, ran_until)
        if theirs.synced_ms > (marks.reported_ms or 0):
            await db.transact(horizons.note_reported, project, peer, theirs.synced_ms)
        times = await self._times_of(project)
        inherited_ms = min(credible(theirs.horizon_ms, now_ms), times.joined_ms)
        if inherited_ms > times.horizon_ms:
            await db.transact(horizons.raise_horizon, project, inherited_ms)

    async def _was_away_since(self, theirs: Position) -> bool:
        """Whether this node's own records agree that it has synced with nobody since a horizon."""
        now = self._replica.now()
        times = await self._times_of(theirs.project)
        if now.mono_ms - self._started_ms < RETURN_MS:
            times = self._at_start.get(theirs.project, times)
        return times.synced_ms < credible(theirs.horizon_ms, now.wall_ms)

    async def _withdraw(self, peer: NodeId, project: ProjectId) -> None:
        if self._replica.quarantines.handle(project, WentBack(), self._replica.now()):
            log.error(
                "this node's data is older than deletions that its peers have discarded",
                extra={"data": {"peer": peer}},
            )
            self.told.notify()
            await self._quarantine.save()


class PositionExchange:
    """The positions on one link."""

    def __init__(self, replica: Replica, shared: Positions, channel: PeerChannel) -> None:
        self._replica = replica
        self._shared = shared
        self._channel = channel
        self._sent: dict[ProjectId, tuple[int, int, bool]] = {}
        self._heard: set[ProjectId] = set()
        self._saved: dict[ProjectId, tuple[int, int]] = {}  # the mark of the pull, and when

    async def tell(self, project: ProjectId) -> None:
        """Send this node's position, unless the peer has it."""
        if project not in self._channel.shared_projects:
            return
        own = await self._shared.own(self._channel.peer_id, project)
        judged = own.synced_ms, own.horizon_ms, own.went_back
        if self._sent.get(project) != judged:
            await self._channel.send(own)
            self._sent[project] = judged

    async def take(self, theirs: Position) -> None:
        """Judge the position of the peer. For the reader task."""
        if theirs.project in self._channel.shared_projects:
            is_first = theirs.project not in self._heard
            await self._shared.take(self._channel.peer_id, theirs, is_first=is_first)
            self._heard.add(theirs.project)

    async def advance(self, project: ProjectId) -> None:
        """Move this node's position after a pull of deletions; most idle pulls write nothing."""
        peer = self._channel.peer_id
        now_ms = self._replica.now().wall_ms
        received = (await self._shared.marks_of(peer, project)).received
        saved_mark, saved_ms = self._saved.get(project, (None, 0))
        if received != saved_mark or now_ms - saved_ms >= RENEW_MS:
            await self._replica.db.transact(horizons.note_synced, project, peer, now_ms)
            self._saved[project] = received, now_ms
            await self.tell(project)

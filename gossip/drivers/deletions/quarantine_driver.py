"""Starts and ends quarantines, in which a node that may have missed deletions sends no content."""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import dataclass, field

from gossip.cores.liveness import PeerState
from gossip.cores.quarantine import MemberChanged, QuarantineCause, Started, Synced
from gossip.members import Members
from gossip.replica import Replica
from storage.local_node import Notifier
from storage.model import NodeId, ProjectId
from storage.rows.local import node_state


@dataclass(eq=False)
class QuarantineDriver:
    """Tells `Replica.quarantines` what happens, and saves its changes."""

    replica: Replica
    members: Members
    on_release: Callable[[], None]  # a quarantine has ended
    peer_synced: Notifier = field(default_factory=Notifier, init=False)  # a tombstone pull ended

    async def start(self, projects: Collection[ProjectId], down_ms: int) -> None:
        """Start quarantines from their saved causes and the downtime of the node."""
        replica = self.replica
        now = replica.now()
        for project_id in projects:
            saved = await replica.db.read(node_state.get, quarantine_key(project_id))
            members = self.members.of(project_id)
            dead = {
                each
                for each in members
                if each in self.members.liveness
                and self.members.liveness.state(each) is PeerState.DEAD
            }
            cause = QuarantineCause(saved.decode()) if saved else None
            event = Started(down_ms, members - dead, frozenset(dead), cause)
            replica.quarantines.start(project_id, event, now)
        await self.save()

    async def save(self) -> None:
        """Commit the reason for each changed quarantine, so that a restart does not end it."""
        replica = self.replica
        for project_id, cause in replica.quarantines.unsaved():
            value = cause.value.encode() if cause else b""
            await replica.db.transact(node_state.put, quarantine_key(project_id), value)
            replica.quarantines.mark_saved(project_id, cause)

    async def synced(self, project: ProjectId, peer: NodeId, *, in_sync: bool) -> None:
        """Count a successful tombstone sync for the project's quarantine."""
        if self.replica.quarantines.handle(project, Synced(peer, in_sync), self.replica.now()):
            await self.save()
            self.on_release()
        self.peer_synced.notify()

    def member_changed(self, node_id: NodeId, event: MemberChanged) -> None:
        """Pass on that a member has died or come back."""
        replica = self.replica
        for project in replica.access.current.shared_with(node_id):
            replica.quarantines.handle(project.project_id, event, replica.now())


def quarantine_key(project_id: ProjectId) -> str:
    """The key in `node_state` of a project's quarantine."""
    return f"quarantine:{project_id.hex()}"

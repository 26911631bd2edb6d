"""Whether this node is in step: it holds what it wants of all that its members are known to hold.

After a start or a quarantine, a node is in step once it has compared with each neighbour that it
can reach, and with one member at least. It falls out of step again when repair finds a gap. The
return of another member changes nothing until then, since some laptop is always just returning.
"""

from __future__ import annotations

from gossip.drivers.copies.diff_repair import DiffRepair
from gossip.drivers.deletions.position_exchange import Positions
from gossip.members import Members
from gossip.replica import Replica
from storage.local_node import Notifier
from storage.model import NodeId, ProjectId


class Agreement:
    """Derives the state of each project from the comparisons with its members."""

    def __init__(
        self,
        replica: Replica,
        members: Members,
        repair: DiffRepair,
        positions: Positions,
        repair_due: Notifier,
    ) -> None:
        self._replica = replica
        self._members = members
        self._repair = repair
        self._positions = positions
        self._repair_due = repair_due
        self._in_step: set[ProjectId] = set()
        self.updated = Notifier()
        self._quarantined: set[ProjectId] = set()

    def is_in_step(self, project: ProjectId | None) -> bool:
        """True also without a project, or without other members. Thread-safe."""
        return project is None or project in self._in_step or not self._members.of(project)

    def is_all_in_step(self) -> bool:
        """Whether the node is in step in every project."""
        return all(map(self.is_in_step, self._replica.access.current.projects))

    async def wait(self) -> None:
        """Return when the node is in step in every project."""
        while not self.is_all_in_step():
            await self.updated.event.wait()

    def with_member(self, peer: NodeId) -> bool | None:
        """Whether this node has what it wants of a member's memories; None if that is unknown."""
        projects = [each.project_id for each in self._replica.access.current.shared_with(peer)]
        exchanges = [self._repair.exchanges[peer, each] for each in projects]
        is_barred = any(peer in self._replica.quarantines.barred(each) for each in projects)
        if is_barred or any(each.is_behind for each in exchanges):
            return False
        is_known = all(each.is_comparable and each.comparisons.is_checked for each in exchanges)
        return is_known or None

    def awaited(self, project: ProjectId) -> list[NodeId]:
        """The members within reach with which this node has yet to compare or to catch up."""
        members = self._members
        found = []
        present = self._present(project)
        for peer in sorted(self._sound(project)):
            exchange = self._repair.exchanges[peer, project]
            is_neighbour = members.overlay.is_standing(peer) and members.is_within_reach(peer)
            is_ahead = exchange.is_behind and peer in present
            if is_ahead or (is_neighbour and not exchange.comparisons.is_checked):
                found.append(peer)
        return found

    def update(self) -> None:
        """Decide again; call it after a repair, and with each tick."""
        quarantined = set(self._replica.quarantines.quarantined)
        for project in quarantined - self._quarantined:
            self._repair.mark_out_of_touch(project)
            self._repair_due.notify()
        self._quarantined = quarantined
        projects = self._replica.access.current.projects.keys() - quarantined
        self._in_step = set(filter(self._has_caught_up, projects))
        self.updated.notify()

    def _has_caught_up(self, project: ProjectId) -> bool:
        if self._positions.is_doubted(project):
            return False
        if project in self._in_step:
            ahead = self._repair.ahead(project)
            return not ahead or ahead.isdisjoint(self._present(project))
        if not self._members.of(project):
            return True
        exchanges = [self._repair.exchanges[peer, project] for peer in self._present(project)]
        return any(each.comparisons.is_checked for each in exchanges) and not self.awaited(project)

    def _present(self, project: ProjectId) -> frozenset[NodeId]:
        return self._sound(project) & self._members.liveness.live()

    def _sound(self, project: ProjectId) -> frozenset[NodeId]:
        return self._members.of(project).difference(self._replica.quarantines.barred(project))

"""The members that walks, questions and repair may choose from in a project."""

from __future__ import annotations

from dataclasses import dataclass

from gossip.cores import energy
from gossip.cores.affinity import from_q8
from gossip.cores.profile import Profile, View
from gossip.cores.tombstone_walk import Surroundings
from gossip.cores.traits import Traits
from gossip.drivers.links.links import Links
from gossip.members import Members
from gossip.replica import Replica
from storage.model import NodeId, ProjectId


@dataclass(frozen=True, slots=True)
class Audience:
    """Combines liveness, profiles, scores and quarantines. It has no state of its own."""

    replica: Replica
    links: Links
    members: Members

    def live(self, project: ProjectId) -> frozenset[NodeId]:
        """The other members that are not dead."""
        return self.members.of(project) & self.members.liveness.live()

    def neighbours(self, project: ProjectId) -> list[NodeId]:
        """The live members to which this node keeps a standing link."""
        return [*filter(self.members.overlay.is_standing, self.live(project))]

    def absent_homes(self, project: ProjectId) -> frozenset[NodeId]:
        """The nodes whose memories only their holders can offer now: offline, or removed."""
        access = self.replica.access.current.projects.get(project)
        away = {each for each in self.members.of(project) if not self.members.is_expected(each)}
        return frozenset({*away, *(access.kept if access else ())})

    def describers(self, project: ProjectId) -> list[Profile]:
        """The profiles of the present members that have had a link; their digests cover copies."""
        present = self.members.of(project) - self.absent_homes(project)
        found = [
            self.replica.profiles.get(each, project)
            for each in present
            if self.members.peers[each].release is not None
        ]
        return [each for each in found if each and each.model == self.replica.model]

    def surroundings(self, project: ProjectId) -> Surroundings:
        """What the walk of a tombstone chooses from."""
        own = self.replica.node.node_id
        live = self.live(project)
        linked = {each.peer_id for each in self.links.live() if project in each.shared_projects}
        known = {node: self.replica.profiles.get(node, project) for node in sorted({own, *live})}
        profiles = {
            node: each for node, each in known.items() if each and each.model == self.replica.model
        }
        return Surroundings(own, len(live), sorted(linked), profiles)

    def view(self, project: ProjectId) -> View:
        """What the walk of a memory chooses from."""
        now = self.replica.now()
        live = self.live(project)
        barred = self.members.liveness.suspect_too_long(now) | self.replica.scores.barred(
            now.mono_ms
        )
        # The tombstones of these members have not arrived yet.
        barred |= set(self.replica.quarantines.paused(project))
        return self.replica.profiles.view(project, live, self.replica.model, now.mono_ms, barred)

    def walk_energy(self, project: ProjectId, q8: bytes, traits: Traits) -> int:
        """The forwarding budget in milli-units for a new diff with this int8 vector."""
        live = self.live(project)
        view = self.replica.profiles.view(
            project, live, self.replica.model, self.replica.now().mono_ms
        )
        wanting, sampled = view.count_interested(from_q8(q8), traits)
        interested = energy.estimate_interested(1 + len(live), wanting, sampled)
        return energy.budget(self.replica.settings.kappa, interested, 1 + len(live))

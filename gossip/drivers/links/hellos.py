"""What this node tells a peer about itself when a link opens."""

from __future__ import annotations

import secrets
from dataclasses import dataclass, field

from gossip.cores.quarantine import Quarantines
from gossip.cores.roster import Roster
from gossip.wire.field_limits import MAX_PROJECTS
from gossip.wire.hello import PROTOCOL_VERSION
from gossip.wire.messages import Hello
from storage.local_node import LocalNode
from storage.model import NodeId, ProjectId
from storage.rows.mesh.registry import LiveAccess


@dataclass(slots=True, kw_only=True)
class Hellos:
    """Builds hellos from the node's current state."""

    node: LocalNode
    access: LiveAccess
    model: str
    roster: Roster
    quarantines: Quarantines
    version: str  # of mnemesh
    run_id: bytes = field(default_factory=lambda: secrets.token_bytes(16))

    def make(self, nonce: bytes, peer: NodeId) -> Hello:
        """The first message of this node on a new link."""
        projects = [self.access.current.projects[each] for each in self.named_projects(peer)]
        return Hello(
            proto=PROTOCOL_VERSION,
            release=self.version,
            run_id=self.run_id,
            node_id=self.node.node_id,
            mesh_id=self.node.mesh_id,
            nonce=nonce,
            projects=tuple((each.project_id, each.acl.version, each.digest) for each in projects),
            models=(self.model[:64],),
            quarantined=bool(self.quarantines.quarantined),
            has_rotated_key=self.roster.rotated_key is not None,
        )

    def named_projects(self, peer: NodeId) -> list[ProjectId]:
        """The projects listed in the hello to a peer: those shared with it, at most 256."""
        shared = self.access.current.shared_with(peer)
        return sorted(each.project_id for each in shared)[:MAX_PROJECTS]

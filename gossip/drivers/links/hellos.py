"""What this node tells a peer about itself when a link opens."""

from __future__ import annotations

import secrets
from collections.abc import Callable, Collection
from dataclasses import dataclass, field

from gossip.cores.quarantine import Quarantines
from gossip.cores.roster import Roster
from gossip.wire.field_limits import MAX_PROJECTS
from gossip.wire.hello import (
    ANSWERS_OFFICERS,
    FEATURES,
    PROTOCOL_VERSION,
    ROTATED_KEY,
    RUN_PREFIX,
    VERSION_PREFIX,
)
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
    officer_nodes: Callable[[], Collection[NodeId]]
    version: str  # of mnemesh
    features: tuple[str, ...] = FEATURES
    run_id: str = field(default_factory=lambda: secrets.token_hex(8))

    def make(self, nonce: bytes, peer: NodeId) -> Hello:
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
            quarantined=bool(self.quarantines.quarantined),
        )

    def named_projects(self, peer: NodeId) -> list[ProjectId]:
        """The projects listed in the hello to a peer: those shared with it, at most 256."""
        shared = self.access.current.shared_with(peer)
        return sorted(each.project_id for each in shared)[:MAX_PROJECTS]

    def features_for(self, peer: NodeId) -> tuple[str, ...]:
        """The features advertised in the hello to a peer."""
        extras = {
            ANSWERS_OFFICERS: peer in self.officer_nodes(),
            f"{VERSION_PREFIX}{self.version}"[:64]: True,
            f"{RUN_PREFIX}{self.run_id}": True,
            ROTATED_KEY: self.roster.rotated_key is not None,
        }
        return (*self.features, *(name for name, applies in extras.items() if applies))

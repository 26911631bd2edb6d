"""What the two stores of digests need of the node. They are built before the rest of gossip."""

from __future__ import annotations

from typing import Protocol

from gossip.drivers.channel import PeerChannel
from gossip.hooks import MeshHooks
from gossip.settings import AskSettings
from gossip.wire.messages import Message
from storage.local_node import LocalNode
from storage.model import NodeId, ProjectId
from storage.postgres.pool import Database
from storage.rows.registry import LiveAccess


class DigestHost(Protocol):
    """The node's identity, rows and settings, and a way to reach members."""

    node: LocalNode
    db: Database
    access: LiveAccess
    hooks: MeshHooks
    model: str
    ask: AskSettings

    def mono_ms(self) -> int: ...
    def peers_of(self, project: ProjectId) -> frozenset[NodeId]: ...
    def channel(self, peer: NodeId) -> PeerChannel | None: ...
    def post(self, peer: NodeId, item: Message) -> bool: ...

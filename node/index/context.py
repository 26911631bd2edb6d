"""What every reader and writer of memories needs."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from datetime import datetime

from node.agents.directory import AgentDirectory
from node.change_log import ChangeLog
from node.embed.embedder import Embedder
from node.index.cold_tier import ColdTier
from node.index.residency import Residency
from node.publisher import Publisher
from storage.local_node import LocalNode
from storage.model import AgentId
from storage.postgres.pool import Database
from storage.rows.mesh.registry import LiveAccess


@dataclass(kw_only=True)
class IndexContext:
    """The stored memories, their indexes, and who may read them.

    `SearchContext` and `WriteContext` add their own parts, and share these objects.
    """

    node: LocalNode
    now: Callable[[], datetime]
    """The wall clock, as a timezone-aware UTC time."""
    db: Database
    residency: Residency
    """Keeps the hot graph (in-memory vector index) in step with the rows."""
    cold: ColdTier
    """The index on disk, which finds memories outside the hot graph, too."""
    publisher: Publisher
    """Commits every change of memories, and tells those who follow it."""
    change_log: ChangeLog
    embedder: Embedder
    agents: AgentDirectory
    access: LiveAccess
    graph_owners: set[AgentId]
    """Agents that have, or had, a knowledge graph; those of other nodes once a claim has come."""

"""The dependencies of the memory use cases, such as remember, recall and forget."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from datetime import datetime
from functools import partial
from typing import Any

import trio

from node.agents.directory import AgentDirectory
from node.agents.registry import AgentRegistry
from node.embed.embedder import Embedder
from node.embed.reranker import Reranker
from node.index.cold_tier import ColdTier
from node.index.residency import Residency
from node.knowledge.walk_report import WalkReport
from node.memory.clusters import Clusters
from node.memory.delivery.local import LocalDelivery
from node.memory.settings import MemorySettings
from node.memory.writing.fair_queue import PAUSE_FACTOR, CallerLocks, FairQueue
from node.memory.writing.group_commit import GroupCommit
from node.memory.writing.quotas import Usages
from node.search.prepared_query import AccessMasks
from storage.local_node import LocalNode
from storage.model import AgentId, MemoryId, ProjectId, Resident
from storage.postgres.pool import Database
from storage.rows.deletion.scopes import OpenEpochs, ScopeKey
from storage.rows.mesh.registry import LiveAccess
from storage.rows.mesh.repair import Whereabouts


@dataclass(slots=True)
class MemoryContext:
    """Services and state that the use cases share; one for each node."""

    node: LocalNode
    now: Callable[[], datetime]
    """The wall clock, as a timezone-aware UTC time."""
    db: Database
    residency: Residency
    """Keeps the hot graph (in-memory vector index) in step with the rows."""
    cold: ColdTier
    """The index on disk, which finds memories outside the hot graph, too."""
    clusters: Clusters
    embedder: Embedder
    query_embedder: Embedder
    """The same model, for search queries."""
    agents: AgentDirectory
    registry: AgentRegistry
    access: LiveAccess
    deliveries: LocalDelivery
    """Passes shared memories to the agents of this node whose interest vector is similar."""
    settings: MemorySettings
    """A reload replaces the object."""
    walk_energy: Callable[[ProjectId, bytes], int]
    """Gossip forwarding budget of a new memory (milli-units), by project and int8 vector.

    Thread-safe.
    """
    notify_mesh: Callable[[], None]
    """Called after the commit of memory versions or tombstones to gossip; never blocks."""
    walk_tombstones: Callable[[Mapping[MemoryId, bytes], Mapping[MemoryId, Whereabouts]], None]
    """Starts the walks of committed tombstones; never blocks."""
    is_catching_up: Callable[[ProjectId | None], bool]
    """Whether this node may lack deletions that peers made in a project. Thread-safe."""
    lacks_copies: Callable[[ProjectId | None], bool] = lambda _: False
    """Whether other members of a project may have memories that this node has not. Thread-safe."""
    reranker: Reranker | None = None
    """Rescores the best hits of a recall, if one is configured."""
    commits: GroupCommit[Any, Any] = field(default_factory=GroupCommit)
    epochs: dict[ScopeKey, OpenEpochs] = field(default_factory=dict)
    """Cached erasure generations (epochs) of recently written agent and project pairs."""
    graph_owners: set[AgentId] = field(default_factory=set)
    """Agents that have, or had, a knowledge graph."""
    last_walks: dict[AgentId, WalkReport] = field(default_factory=dict)
    """The last knowledge graph traversal of each agent."""
    modifications: FairQueue = field(default_factory=FairQueue)
    """Held from the change of a row until the hot graph is updated."""
    long_texts: FairQueue = field(default_factory=partial(FairQueue, PAUSE_FACTOR))
    """Held while a long text is stored."""
    detections: trio.Lock = field(default_factory=trio.Lock)
    """Held while communities (clusters of a knowledge graph) are detected."""
    metadata_searches: CallerLocks = field(default_factory=CallerLocks)
    """Held while metadata is searched."""
    usages: Usages = field(default_factory=Usages)
    """Cached quota usage of agents and projects."""
    masks: AccessMasks = field(default_factory=AccessMasks)
    """Cached masks of what each viewer may see in the hot graph."""

    def is_unconfirmed(self, memory: Resident) -> bool:
        """Whether a memory is a copy that its home may have deleted without this node knowing."""
        return memory.foreign and self.is_catching_up(memory.project_id)

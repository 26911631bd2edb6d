"""What a recall needs beside the indexes."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field

from node.embed.embedder import Embedder
from node.embed.reranker import Reranker
from node.index.context import IndexContext
from node.process.fair_queue import CallerLocks
from node.search.known_claims import KnownClaims
from node.search.prepared_query import AccessMasks
from node.search.settings import SearchSettings
from node.search.walk_report import WalkReport
from storage.model import AgentId, ProjectId, ReadPolicy, Resident, Viewer


@dataclass(kw_only=True)
class SearchContext(IndexContext):
    """The settings, models and caches of recalls; one for each node."""

    settings: SearchSettings
    """A reload replaces the object."""
    query_embedder: Embedder
    """The model of `embedder`, for queries."""
    reranker: Reranker | None
    """Rescores the best hits of a recall, if one is configured."""
    is_catching_up: Callable[[ProjectId | None], bool]
    """Whether this node may lack deletions that peers made in a project. Thread-safe."""
    lacks_copies: Callable[[ProjectId | None], bool]
    """Whether other members of a project may have memories that this node has not. Thread-safe."""
    is_in_step: Callable[[ProjectId | None], bool]
    """Whether this node has fetched all that it wants from a project's members. Thread-safe."""
    last_walks: dict[AgentId, WalkReport]
    """The last knowledge graph traversal of each agent."""
    known_claims: KnownClaims
    metadata_searches: CallerLocks = field(default_factory=CallerLocks)
    """Held while metadata is searched."""
    masks: AccessMasks = field(default_factory=AccessMasks)
    """Cached masks of what each viewer may see in the hot graph."""

    def may_miss_copies(self, viewer: Viewer) -> bool:
        """Whether an agent could read shared memories that this node has yet to fetch."""
        reads_others = viewer.policy is not ReadPolicy.ISOLATED
        return reads_others and not self.is_in_step(viewer.project)

    def is_unconfirmed(self, memory: Resident) -> bool:
        """Whether a memory is a copy that its home may have deleted without this node knowing."""
        return memory.foreign and self.is_catching_up(memory.project_id)

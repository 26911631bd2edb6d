"""Settings of the memory use cases."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Literal, TypeAlias

from node.search.ranking.signals import WEIGHTS
from storage.rows.knowledge.graph_walk import TraversalConfig

RecallReach: TypeAlias = Literal["local", "auto", "mesh"]
DefaultReach: TypeAlias = Literal["local", "auto", "mesh", "project"]
"""`project` asks members unless this node keeps everything; see `mesh/default_reach.py`."""
"""Whether a recall also queries the project's other nodes; `auto`: only if local hits are weak."""


@dataclass(frozen=True, slots=True)
class Quota:
    """What one agent, or the agents of one project, may have on this node; None is no limit."""

    memories: int | None = None
    bytes: int | None = None
    """UTF-8 bytes of texts."""


@dataclass(frozen=True, slots=True)
class Quotas:
    """The quota of each agent, of each project, and of each user of an agent."""

    agent: Quota = Quota()
    project: Quota = Quota()
    user: Quota = Quota()


@dataclass(frozen=True, slots=True)
class MemorySettings:
    """Built from the configuration; the defaults are those of the configuration."""

    alpha: float = 0.7
    """Weight of the cosine in a score, if some text has all words of the question."""
    weights: Mapping[str, float] = field(default_factory=lambda: WEIGHTS)
    """The weight of each signal of the ranking."""
    top_k: int = 20
    """Minimum number of hits that a recall searches for."""
    min_score: float = 0.1
    relevance_floor: float = 0.1
    """The relevance below which a hit of this model is hardly ever an answer."""
    unread_scripts: tuple[str, ...] = ()
    """The scripts in which all texts look alike to this model; see `ranking.scripts`."""
    graph_weight: float = 0.3
    """Weight of importance in the score of a knowledge graph claim (fact); 0 disables traversal."""
    traversal: TraversalConfig = field(default_factory=TraversalConfig)
    entity_types: tuple[str, ...] = ()
    """The operator's own types of entities."""
    supersede: bool = True
    """Whether an added value of a claim replaces one that it corrects."""
    reach: DefaultReach = "local"
    """The default for recalls that specify none."""
    collapse_storage_whitespace: bool = True
    max_bytes: int = 1 << 20
    """Maximum UTF-8 bytes of a memory's content."""
    ttl_ms: int = 3_600_000
    """Time to live of an announcement (a memory version gossiped to peers), in milliseconds."""
    hop_max: int = 64
    """Maximum hops of an announcement."""
    diff_grace_ms: int = 86_400_000
    """Milliseconds that an expired announcement (diff) is kept."""
    soft_deleted_ttl_ms: int = 30 * 86_400_000
    """Milliseconds in which a soft-deleted memory can be recovered."""
    word_candidates: int = 1_000
    """Maximum rows per term that the full-text search in PostgreSQL ranks."""
    suppresses: bool = False
    """Whether a text is refused that an erasure deleted earlier."""
    quotas: Quotas = Quotas()
    recall_deadline_s: float = 2.0

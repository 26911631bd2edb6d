"""Settings of the memory use cases."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Literal, TypeAlias

RecallReach: TypeAlias = Literal["local", "auto", "mesh"]
"""Whether a recall asks members of the project, too; `auto`: if the hits of the node are weak."""


@dataclass(frozen=True, slots=True)
class Quota:
    """What one agent, or the agents of one project, may have on this node; None is no limit."""

    memories: int | None = None
    bytes: int | None = None
    """UTF-8 bytes of texts."""


@dataclass(frozen=True, slots=True)
class Quotas:
    """The quota of each agent and that of each project."""

    agent: Quota = Quota()
    project: Quota = Quota()


@dataclass(frozen=True, slots=True)
class MemorySettings:
    """Built from the configuration; the defaults are those of the configuration."""

    alpha: float = 0.7
    """Weight of the cosine in a score; the rest is the weight of words."""
    top_k: int = 20
    """Least number of hits that a recall searches for."""
    min_score: float = 0.1
    graph_weight: float = 0.3
    """Weight of the importance of claims that the knowledge graph leads to; 0: it is not read."""
    supersede: bool = True
    """Whether an added value of a claim replaces one that it corrects."""
    reach: RecallReach = "local"
    """The default for recalls that specify none."""
    collapse_storage_whitespace: bool = True
    max_bytes: int = 1 << 20
    """UTF-8 bytes of a content."""
    ttl_ms: int = 3_600_000
    """Milliseconds that an announcement travels."""
    hop_max: int = 12
    """Links that an announcement travels over."""
    diff_grace_ms: int = 86_400_000
    """Milliseconds that an expired announcement is kept."""
    soft_deleted_ttl_ms: int = 30 * 86_400_000
    """Milliseconds in which a soft-deleted memory can be recovered."""
    word_candidates: int = 1_000
    """Rows that the search by words ranks for a term."""
    suppresses: bool = False
    """Whether texts on the suppression list of erasures are refused."""
    quotas: Quotas = Quotas()
    recall_deadline_s: float = 2.0

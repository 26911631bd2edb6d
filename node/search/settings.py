"""The settings that recalls follow."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Literal, TypeAlias

from gossip.cores.interests import Routine
from node.search.ranking.signals import WEIGHTS
from storage.rows.knowledge.graph_walk import TraversalConfig

RecallReach: TypeAlias = Literal["local", "auto", "mesh"]
"""Whether a recall also queries the project's other nodes; `auto`: only if local hits are weak."""
DefaultReach: TypeAlias = Literal["local", "auto", "mesh", "project"]
"""`project` asks members unless this node keeps everything; see `mesh/default_reach.py`."""


@dataclass(frozen=True, slots=True)
class SearchSettings:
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
    """The scripts in which all texts look alike to this model; see `storage.text.scripts`."""
    routine: Routine | None = None
    """Where this model puts routine notes, which are no findings."""
    graph_weight: float = 0.3
    """Weight of importance in the score of a knowledge graph claim (fact); 0 disables traversal."""
    traversal: TraversalConfig = field(default_factory=TraversalConfig)
    reach: DefaultReach = "local"
    """The default for recalls that specify none."""
    word_candidates: int = 1_000
    """Maximum rows per term that the full-text search in PostgreSQL ranks."""
    collapse_storage_whitespace: bool = True
    """Whether whitespace is collapsed in stored texts, and so in queries."""
    recall_deadline_s: float = 2.0

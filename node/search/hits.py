"""The hits of a recall, and how claims of the knowledge graph join them. No IO."""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from functools import cache
from typing import Final

import numpy as np
from numpy.typing import NDArray

from node.search.ranking.relevance import relevance
from node.search.ranking.scoring import Pool, Scored
from storage.model import Memory, MemoryId, NodeId, Resident
from storage.rows.full_text import WORD_POOL
from storage.words.best import descending
from storage.words.terms import text_terms

BETWEEN_PARTS: Final = " / "
"""Separator of entity, aspect (topic), group (subtopic) and key (name) in the path of a claim."""
LEAST_MATCH: Final = 0.2
"""Minimum match between a query and a claim's path, 0 to 1; lower matches are ignored."""
POOL_ROWS: Final = 125_000
"""Row count above which `word_pool` grows with its square root."""
SEARCH_HIT_SHARE: Final = 0.4
"""Fraction of the results reserved for vector and full-text hits, if there are enough."""


class Source(StrEnum):
    """Which parts of a hit's score are above 0: cosine, word score, or both.

    `graph` for a hit to which the knowledge graph gave a higher score.
    """

    VECTOR = "vector"
    TEXT = "text"
    HYBRID = "hybrid"
    GRAPH = "graph"


@dataclass(frozen=True, slots=True)
class HitOrigin:
    """Where a hit comes from, in a recall that also queried peers."""

    home: NodeId
    """The node of its agent."""
    via: tuple[NodeId, ...] = ()
    """The peers that returned it; empty for a hit that only this node found."""
    verified: bool = True
    """Whether its agent's signature was checked. A peer may lack it for an old replica."""


@dataclass(slots=True)  # a frozen one takes four times as long to make
class RecallHit:
    """A memory with its score and the parts of the score; never changed."""

    memory: Resident  # the part of a memory that is kept in RAM
    score: float
    source: Source
    tier: str
    """`hot`: in the in-memory index; `cold`: read from PostgreSQL; `mesh`: only at peers."""
    cosine: float
    words: float
    """Word score divided by the best one of the search, 0 to 1."""
    origin: HitOrigin | None = None
    """Set when the recall also queried peers."""
    claim: str = ""
    """Entity, aspect, group and key of a claim in the graph of the agent that asks."""
    around: tuple[Memory, ...] = ()
    """Its neighbours in a sequence by position, where a recall asked for them."""
    signals: Mapping[str, float] = field(default_factory=dict)
    """Each signal's share of the score, by name. The shares add up to the score."""
    context: tuple[float, ...] = ()
    """Its `context_signals`, with which another node can score it."""
    coverage: float = 0.0
    """The share of the question's words that it has, weighted by rarity."""
    is_unread: bool = False
    """Whether the model cannot read the question's script, so the cosine says little."""
    rewordings: tuple[MemoryId, ...] = ()
    """The hits that were folded into it."""

    @property
    def relevance(self) -> float:
        """How well it matches, from 0 to 1. Unlike the score, it compares between questions."""
        return relevance(self.cosine * (self.coverage if self.is_unread else 1.0), self.coverage)


def scored_hit(pool: Pool, scored: Scored, tier: str, coverage: float) -> RecallHit:
    """The hit for a candidate of a pool."""
    place, total, signals = scored
    cosine, words = pool.cosines.item(place), pool.words.item(place)
    context = () if pool.context is None else tuple(pool.context[place].tolist())
    source = source_of(cosine, words)
    memory = pool.memories[place]
    return RecallHit(
        memory, total, source, tier, cosine, words, None, "", (), signals, context, coverage
    )


def word_pool(rows: int) -> int:
    """Full-text candidates to rescore by cosine, per requested hit, for this row count."""
    return round(WORD_POOL * math.sqrt(max(rows / POOL_ROWS, 1)))


def best_matches(
    cosines: NDArray[np.float32], ranks: NDArray[np.float32], alpha: float, count: int
) -> NDArray[np.intp]:
    """The ascending indexes of `count` full-text matches; `ranks` are descending BM25 scores.

    Two thirds are the best by BM25, which neighbours may lift; the rest the best by fused score.
    """
    scores = alpha * np.maximum(cosines, 0) + (1 - alpha) * ranks / ranks[0]
    scores[: 2 * count // 3] = np.inf
    return np.sort(descending(scores, count))


def source_of(cosine: float, words: float) -> Source:
    """Which parts of a score are above 0."""
    if words == 0.0:
        return Source.VECTOR
    return Source.TEXT if cosine == 0.0 else Source.HYBRID


def path_matcher(
    words: Sequence[tuple[str, ...]], weights: Mapping[str, float]
) -> Callable[[str], float]:
    """A function that returns the weighted fraction of the query's words in a claim's path.

    `words` has the forms (exact and stemmed) of each word, and `weights` their inverse document
    frequencies. The fraction is 0 for a memory that is not a claim, since its path is empty.
    """
    rarity = [max(weights.get(term, 0.0) for term in forms) for forms in words]
    total = sum(rarity)

    @cache
    def words_in(part: str) -> frozenset[int]:
        known = text_terms(part).weights
        return frozenset(at for at, forms in enumerate(words) if not known.keys().isdisjoint(forms))

    def match(path: str) -> float:
        if not (path and total):
            return 0.0
        found = frozenset[int]().union(*map(words_in, path.split(BETWEEN_PARTS)))
        return sum(rarity[at] for at in found) / total

    return match


def claim_score(cosine: float, importance: float, match: float, weight: float) -> float:
    """The score of a claim: the weighted sum of cosine and importance, or the match of its path.

    "Rufus" answers the question for the name of Ada's dog by its path alone: Ada, pets, dog name.
    """
    near = (1 - weight) * cosine + weight * importance
    return max(near, match) if match >= LEAST_MATCH else near


def best_of(from_graph: Sequence[bool], limit: int) -> list[int]:
    """The indexes of the `limit` best hits; the share SEARCH_HIT_SHARE is reserved for search hits.

    `from_graph` marks the hits from the knowledge graph, by descending score.
    """
    searched = [place for place, is_graph in enumerate(from_graph) if not is_graph]
    kept = searched[: int(SEARCH_HIT_SHARE * limit)]
    taken = set(kept)
    others = [place for place in range(len(from_graph)) if place not in taken]
    return sorted(kept + others[: limit - len(kept)])

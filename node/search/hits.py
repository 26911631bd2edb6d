"""The hits of a recall, and how claims of the knowledge graph join them. No IO."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from functools import cache
from typing import TYPE_CHECKING, Final

from gossip.wire.messages import WireEnding
from node.embed.calibration import relevance
from storage.model import Memory, MemoryId, NodeId, Resident
from storage.text.terms import text_terms

if TYPE_CHECKING:
    from storage.kernels.search import Scored

PATH_SEPARATOR: Final = " / "
"""Separator of entity, aspect (topic), group (subtopic) and key (name) in the path of a claim."""
MIN_PATH_MATCH: Final = 0.2
"""Minimum match between a query and a claim's path, 0 to 1; lower matches are ignored."""
UNSTATED_IMPORTANCE: Final = 0.5
"""A claim that was given no importance or confidence is stored with 0, and ranks with this."""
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
    endings: tuple[WireEnding, ...] = ()
    """The facts in it that are outdated, according to a peer."""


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
    """Its neighbours in a sequence or conversation, in order, where a recall asked for them."""
    around_before: int = 0
    """How many of them come before it."""
    signals: Mapping[str, float] = field(default_factory=dict)
    """Each signal's share of the score, by name. The shares add up to the score."""
    context: tuple[float, ...] = ()
    """For a turn, its signals `neighbours`, `session`, `reply` and `exact`, for other nodes."""
    coverage: float = 0.0
    """The share of the question's words that it has, weighted by rarity."""
    is_unread: bool = False
    """Whether the model cannot read the question's script, so the cosine says little."""
    rewordings: tuple[MemoryId, ...] = ()
    """The hits that were folded into it."""
    conflicts_with: tuple[MemoryId, ...] = ()
    """Other corrections of what it corrects; see `conflicts.py`."""
    outdated: tuple[tuple[str, str], ...] = ()
    """The facts in it that have ended, each with its date; see `verdicts.py`."""

    @property
    def relevance(self) -> float:
        """How well it matches, from 0 to 1. Unlike the score, it compares between questions."""
        return relevance(self.cosine * (self.coverage if self.is_unread else 1.0), self.coverage)


def scored_hit(memory: Resident, scored: Scored, tier: str) -> RecallHit:
    """The hit for a row that the compiled search has ranked."""
    _, _, (score, cosine, words, coverage), signals, context = scored
    if not words:
        source = Source.VECTOR
    elif cosine:
        source = Source.HYBRID
    else:
        source = Source.TEXT
    return RecallHit(
        memory,
        score,
        source,
        tier,
        cosine,
        words,
        signals=signals,
        context=context,
        coverage=coverage,
    )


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
        found = frozenset[int]().union(*map(words_in, path.split(PATH_SEPARATOR)))
        return sum(rarity[at] for at in found) / total

    return match


def claim_score(cosine: float, importance: float, match: float, weight: float) -> float:
    """The score of a claim: the weighted sum of cosine and importance, or the match of its path.

    "Rufus" answers the question for the name of Ada's dog by its path alone: Ada, pets, dog name.
    """
    near = (1 - weight) * cosine + weight * (importance or UNSTATED_IMPORTANCE)
    return max(near, match) if match >= MIN_PATH_MATCH else near


def best_of(from_graph: Sequence[bool], limit: int) -> list[int]:
    """The indexes of the `limit` best hits; the share SEARCH_HIT_SHARE is reserved for search hits.

    `from_graph` marks the hits from the knowledge graph, by descending score.
    """
    searched = [place for place, is_graph in enumerate(from_graph) if not is_graph]
    kept = searched[: int(SEARCH_HIT_SHARE * limit)]
    taken = set(kept)
    others = [place for place in range(len(from_graph)) if place not in taken]
    return sorted(kept + others[: limit - len(kept)])

"""Judges the hits of a context's recalls. No IO."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Final, NamedTuple, TypeAlias

from node.contexts.request import is_own_turn
from node.contexts.sharing import SPARE_WORTH
from node.contexts.small_talk import is_pleasantry
from node.search.hits import RecallHit
from node.search.recall import RecallResult
from storage.model import MemoryId
from storage.rows.memory.sessions import Session

CLEAR_RELEVANCE: Final = 0.3
"""The relevance from which a hit is clearly relevant."""
MIN_SHARE_OF_BEST: Final = 0.25
"""A relevant hit has at least this share of the best hit's relevance."""
MIN_COVERAGE_FOR_SECRETS: Final = 0.3
"""The share of the prompt's words from which a text is shown although it has a secret."""
HIT_DECAY: Final = 0.5
"""The hits of a conversation count 1, 1/2, 1/4 and so on, so that a long one cannot win by size."""


class RatedHit(NamedTuple):
    """A hit, compared with the others."""

    hit: RecallHit
    share: float
    """Its score divided by the best one of its recall."""
    is_relevant: bool


RatedHits: TypeAlias = Mapping[MemoryId, RatedHit]
"""By descending share."""


def rated_hits(recalls: Sequence[RecallResult], hidden: Session | None, floor: float) -> RatedHits:
    """The hits without small talk and the turns of `hidden`. `floor` is the embedding model's."""
    shown = [
        (hit, hit.score / (found.hits[0].score or 1.0))
        for found in recalls
        for hit in found.hits
        if not (is_own_turn(hit.memory, hidden) or is_pleasantry(hit.memory.content))
    ]
    least = least_relevance((hit.relevance for hit, _ in shown), floor)
    rated: dict[MemoryId, RatedHit] = {}
    for hit, share in sorted(shown, key=lambda each: -each[1]):
        is_relevant = is_update(hit) or hit.relevance >= least
        rated.setdefault(hit.memory.id, RatedHit(hit, share, is_relevant))
    return rated


def least_relevance(of_hits: Iterable[float], floor: float) -> float:
    """The relevance that a hit needs, given that of all hits and the model's floor."""
    return max(floor, MIN_SHARE_OF_BEST * max(of_hits, default=0.0))


def worth_of(share: float, relevance: float) -> float:
    """What a source is worth whose best hit has this share and relevance; see `sharing.py`."""
    return max(share * min(relevance / CLEAR_RELEVANCE, 1), SPARE_WORTH)


def worth_of_best(hits: Iterable[RatedHit]) -> float:
    return max((worth_of(each.share, each.hit.relevance) for each in hits), default=SPARE_WORTH)


def is_update(hit: RecallHit) -> bool:
    """Whether the recall has found it as the newer version of another hit."""
    return "recency" in hit.signals


def combined_score(shares: Iterable[float]) -> float:
    """What some hits are worth together."""
    ordered = sorted(shares, reverse=True)
    return sum(share * HIT_DECAY**rank for rank, share in enumerate(ordered))

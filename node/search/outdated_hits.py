"""Marks the hits that are outdated, and puts what is true now before them."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Final

import trio

from node.search.context import SearchContext
from node.search.degraded import OUTDATED_UNCHECKED
from node.search.hits import RecallHit, Source
from node.search.prepared_query import PreparedQuery, ResidentFilter
from node.search.query import RecallQuery, now_ms
from node.search.ranking.recency import SCORE_STEP
from node.search.ranking.updates import MIN_OVERTAKING_SHARE, RUNNERS_UP, asks_about_the_past
from node.search.recall import RecallResult
from node.search.verdicts import QUERY_S, Verdict, verdicts_on
from storage.errors import MnemeshError
from storage.model import MemoryId, Resident
from storage.rows.knowledge import claim_sources

SIGNAL: Final = "recency"


async def with_verdicts(
    context: SearchContext, query: RecallQuery, found: RecallResult
) -> RecallResult:
    """The result, in which an outdated hit says so and follows its successor.

    A question about the past keeps its order.
    """
    memories = (hit.memory for hit in found.hits)
    viewer = context.agents.viewer(query.agent)
    verdicts = await verdicts_on(context, viewer, memories, query.as_of)
    if verdicts is None:
        return replace(found, degraded=(*found.degraded, OUTDATED_UNCHECKED))
    outdated = {key: each for key, each in verdicts.items() if each.endings}
    if not outdated:
        return found
    hits = [_marked(hit, outdated.get(hit.memory.id)) for hit in found.hits]
    prepared = found.prepared
    if prepared is None or asks_about_the_past(prepared.question):
        return replace(found, hits=tuple(hits))
    try:
        with trio.fail_after(QUERY_S):
            cosines = await _cosines_of_claims(context, prepared, outdated)
    except (MnemeshError, trio.TooSlowError):
        return replace(found, hits=tuple(hits), degraded=(*found.degraded, OUTDATED_UNCHECKED))
    hits = _successors_first(context, prepared, hits, outdated, cosines)
    return replace(found, hits=tuple(hits[: max(query.limit, len(found.hits))]))


def _marked(hit: RecallHit, verdict: Verdict | None) -> RecallHit:
    if verdict is None:
        return hit
    return replace(hit, outdated=tuple((each.fact, each.since) for each in verdict.endings))


async def _cosines_of_claims(
    context: SearchContext, prepared: PreparedQuery, outdated: Mapping[MemoryId, Verdict]
) -> dict[MemoryId, float]:
    endings = [ending for each in outdated.values() for ending in each.endings]
    ids = {claim_id for each in outdated.values() for claim_id in each.current}
    ids |= {each.claim_id for each in endings}
    ids |= {each.successor.memory.id for each in endings if each.successor}
    model = context.embedder.model_id
    return await context.db.read_committed(claim_sources.cosines, ids, prepared.vector, model)


def _successors_first(
    context: SearchContext,
    prepared: PreparedQuery,
    hits: Sequence[RecallHit],
    outdated: Mapping[MemoryId, Verdict],
    cosines: Mapping[MemoryId, float],
) -> list[RecallHit]:
    """Move each successor before its outdated hit. For the best hits, a missing one is added."""
    accept = ResidentFilter(prepared, now_ms(context))
    waiting = {hit.memory.id: hit for hit in hits}
    ordered: dict[MemoryId, RecallHit] = {}
    for at, hit in enumerate(hits):
        verdict = outdated.get(hit.memory.id)
        successor = verdict and _successor_asked_for(context, hit, verdict, cosines)
        if successor and successor.id not in ordered and accept(successor):
            known = waiting.get(successor.id)
            if known is None and at <= RUNNERS_UP:
                cosine = max(cosines.get(successor.id, 0.0), 0.0)
                known = RecallHit(successor, 0.0, Source.GRAPH, hit.tier, cosine, 0.0)
            if known is not None:
                ceiling = min((each.score for each in ordered.values()), default=1.0)
                ordered[successor.id] = _raised(known, min(hit.score + SCORE_STEP, ceiling))
        ordered.setdefault(hit.memory.id, hit)
    return [*ordered.values()]


def _successor_asked_for(
    context: SearchContext, hit: RecallHit, verdict: Verdict, cosines: Mapping[MemoryId, float]
) -> Resident | None:
    """None if the query is about something else in the hit, as the cat in a note about a town."""
    ending = max(verdict.endings, key=lambda each: cosines.get(each.claim_id, 0.0))
    rivals = [MIN_OVERTAKING_SHARE * hit.cosine, *(cosines.get(x, 0.0) for x in verdict.current)]
    is_asked_for = cosines.get(ending.claim_id, 0.0) >= max(rivals)
    if ending.successor is None or not is_asked_for:
        return None
    return Resident.of(ending.successor.memory, context.node.node_id)


def _raised(hit: RecallHit, score: float) -> RecallHit:
    signals = {**hit.signals, SIGNAL: hit.signals.get(SIGNAL, 0.0) + score - hit.score}
    return replace(hit, score=score, signals=signals)

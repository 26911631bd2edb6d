"""Recall: hybrid vector and full-text search, in memory and in PostgreSQL, ranked as one list."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import datetime
from typing import Final, Literal

import msgspec
import trio

from gossip.questions.ask_driver import MeshAnswer
from node.knowledge.traversal import walk_of, with_claims
from node.memory.context import MemoryContext
from node.search import cold_search
from node.search.candidates import Candidates
from node.search.degraded import CATCHING_UP
from node.search.final_order import FinalHits, current_first, final_hits
from node.search.hits import RecallHit, Source
from node.search.prepared_query import PreparedQuery
from node.search.query import (
    RecallQuery,
    degraded_searches,
    now_ms,
    prepare_queries,
    read_question,
    search_hot,
)
from node.search.ranking.context import is_ordered
from node.search.ranking.question import USERS, Question
from node.search.ranking.recency import ranked_depth
from node.search.reranking import rerank
from node.search.searches import (
    Found,
    Stage,
    fetch_again,
    metadata_lock,
    run_searches,
    search_around,
    search_lacking,
)
from storage.errors import MnemeshError, Unavailable
from storage.hot.reports import HotHit
from storage.hot.timeline import name_words
from storage.rows import memory_lists
from storage.rows.knowledge.graph_walk import WalkedClaim

OVERFETCH: Final = 3
"""Candidates that each search returns per requested hit."""
DEEPER: Final = 40
"""Further hits that are ranked when rewordings took the places of other facts."""
GRAPH_DEADLINE: Final = "graph: deadline"


@dataclass(frozen=True, slots=True)
class RecallResult:
    """Hits by descending score. `stages` is ignored in comparisons."""

    hits: tuple[RecallHit, ...]
    degraded: tuple[str, ...] = ()
    """`search: reason` for each search that failed or timed out."""
    weak: bool = False
    """Whether there are matches, all with a score below `min_score`."""
    walk: tuple[WalkedClaim, ...] = ()
    """The knowledge graph traversal, if recalls read the graph."""
    mesh: MeshAnswer | None = None
    """The peers queried, for a recall that also searches other nodes."""
    stages: tuple[Stage, ...] = field(default=(), compare=False)

    @property
    def constraints(self) -> list[WalkedClaim]:
        """Rules about the entities that the query names."""
        return [each for each in self.walk if each.kind == "constraint"]


async def recall(
    context: MemoryContext, query: RecallQuery, *, with_reranker: bool = True
) -> RecallResult:
    """The best hits for a query among the memories that its agent may see.

    A search that fails or passes the deadline is named in `degraded`, the others still answer.
    Memories deleted meanwhile are left out. Cold hits become resident. Raises InvalidInput, and for
    a `fast` recall what the embedder raises.
    """
    started = trio.current_time()
    if query.fast:
        (answer,) = await recall_fast(context, [query])
        if isinstance(answer, MnemeshError):
            raise answer
        hot = Stage("hot", trio.current_time() - started, len(answer.hits))
        return replace(answer, stages=(hot,))
    (search,) = await prepare_queries(context, [query])
    if isinstance(search, MnemeshError):
        raise search
    embedded = Stage("embed", trio.current_time() - started, 1)
    result = await _answer(context, query, search, embedded, with_reranker)
    _count_accesses(context, result.hits)
    return result


async def recall_many(
    context: MemoryContext, queries: Sequence[RecallQuery]
) -> list[RecallResult | MnemeshError]:
    """`recall` for queries that are not `fast`, embedded together. Errors are returned."""
    started = trio.current_time()
    searches = await prepare_queries(context, queries)
    embedded = Stage("embed", trio.current_time() - started, 1)
    results: list[RecallResult | MnemeshError] = []
    for query, search in zip(queries, searches, strict=True):
        if isinstance(search, MnemeshError):
            results.append(search)
            continue
        try:
            results.append(await _answer(context, query, search, embedded))
        except MnemeshError as error:
            results.append(error)
    return _final(context, results)


def _final(
    context: MemoryContext, results: list[RecallResult | MnemeshError]
) -> list[RecallResult | MnemeshError]:
    """A batch without the memories deleted while its later queries ran. Counts the accesses."""
    was_removed, served = context.residency.was_removed, []
    for at, result in enumerate(results):
        if isinstance(result, RecallResult):
            hits = [hit for hit in result.hits if not was_removed(hit.memory.id)]
            if len(hits) < len(result.hits):
                results[at] = replace(result, hits=tuple(hits))
            served += hits
    _count_accesses(context, served)
    return results


def _count_accesses(context: MemoryContext, hits: Sequence[RecallHit]) -> None:
    """Count an access for each hit, and queue the cold ones for loading."""
    if cold := [hit.memory.id for hit in hits if hit.tier == "cold"]:
        context.residency.want(cold)
    context.residency.graph.touch([hit.memory.id for hit in hits], now_ms(context))


async def _answer(
    context: MemoryContext,
    query: RecallQuery,
    search: PreparedQuery,
    embedded: Stage,
    with_reranker: bool = True,
) -> RecallResult:
    """The pipeline from a prepared query to its hits."""
    deadline_s = context.settings.recall_deadline_s
    if query.deadline_s is not None:
        deadline_s = min(deadline_s, query.deadline_s)
    deadline = trio.current_time() + deadline_s
    search = _widened(context, search)
    walk = walk_of(context, query)
    is_reranked = with_reranker and search.text and not query.all_matches
    reranker = context.reranker if is_reranked else None
    limit = query.limit if reranker is None else max(query.limit, reranker.candidates)
    # Rank extra hits: claims can replace the best ones, and a share is reserved for search hits.
    depth = limit if walk is None else 2 * limit
    found = await run_searches(context, search, query.limit, deadline, walk, depth)
    if walk is not None:
        found.graph = walk.claims  # also those of a walk that was cut short
        if walk.timed_out and GRAPH_DEADLINE not in found.degraded:
            found.degraded += (GRAPH_DEADLINE,)
        is_whole = not any(name.startswith("graph:") for name in found.degraded)
        context.last_walks[query.agent.id] = walk.report(context.now(), is_whole=is_whole)
    if speakers := _cold_speakers(context, search, query.now, found):
        (again,) = await prepare_queries(context, [query], speakers)
        if isinstance(again, PreparedQuery):
            again = _widened(context, again)
            better = await run_searches(context, again, query.limit, deadline, depth=depth)
            if not better.degraded:
                search, found = again, replace(found, **better.results())
    ranking = trio.current_time()
    hits = await _ranked(context, search, depth if found.graph else limit, found, deadline)
    if found.graph:
        hits = with_claims(context, search, limit, hits, found.graph, found.words.weights)
        hits = current_first(hits, search.question, context.settings)
    fused = Stage("fuse", trio.current_time() - ranking, len(hits))
    stages = (*([embedded] if query.vector is None else []), *found.stages, fused)
    result = RecallResult(
        tuple(hits),
        (*search.degraded, *found.degraded, *_catching_up(context, hits)),
        not hits and found.has_any,
        tuple(found.graph),
        stages=stages,
    )
    if reranker is not None:
        result = await reranked(context, search.question, result, query.limit)
    return result


async def reranked(
    context: MemoryContext, question: Question, result: RecallResult, limit: int
) -> RecallResult:
    """The best `limit` hits after the reranker, if the node has one."""
    if context.reranker is None or not (question.text and result.hits):
        return replace(result, hits=result.hits[:limit])
    started = trio.current_time()
    asked = question.topic if question.background else question.text
    hits, degraded = await rerank(context, context.reranker, asked, result.hits)
    hits = good_hits(context, question, hits, limit)
    return replace(
        result,
        hits=tuple(hits),
        degraded=(*result.degraded, *degraded),
        weak=not hits,
        stages=(*result.stages, Stage("rerank", trio.current_time() - started, len(hits))),
    )


def _catching_up(context: MemoryContext, hits: Sequence[RecallHit]) -> tuple[str, ...]:
    return (CATCHING_UP,) if any(context.is_unconfirmed(hit.memory) for hit in hits) else ()


def _cold_speakers(
    context: MemoryContext, search: PreparedQuery, now: datetime | None, found: Found
) -> set[str]:
    """The speakers of the rows found, if the question names one of whom no memory is resident."""
    speakers = found.speakers
    if not (speakers - search.question.speakers and search.text):
        return set()
    words = {*name_words(search.text), *USERS}
    if all(words.isdisjoint(name_words(who)) for who in speakers - search.question.speakers):
        return set()
    question = read_question(context, search, search.text, now, speakers).question
    return set() if question.speakers == search.question.speakers else speakers


async def with_neighbours(
    context: MemoryContext, query: RecallQuery, found: RecallResult, distance: int
) -> RecallResult:
    """An answer with the memories up to `distance` positions before and after each hit.

    They are rows of this node that the agent may see, in the hit's scope. Of the other filters only
    `metadata` applies, which can tell users apart; the rest would hide the context asked for.
    """
    memories = [hit.memory for hit in found.hits]
    if not any(map(is_ordered, memories)):
        return found
    nearby = await context.db.read(
        memory_lists.around,
        memories,
        distance,
        context.agents.viewer(query.agent),
        context.now(),
        query.filters.metadata,
    )
    pairs = zip(found.hits, nearby, strict=True)
    return replace(found, hits=tuple(replace(hit, around=tuple(rows)) for hit, rows in pairs))


async def recall_fast(
    context: MemoryContext, queries: Sequence[RecallQuery]
) -> list[RecallResult | MnemeshError]:
    """Hits of the vector search alone, for a batch of queries.

    Cold memories are found through the cold index, but never by a slow search of the rows.
    The result of an invalid query is its error. Raises what the embedder raises.
    """
    searches = await prepare_queries(context, queries)
    results: list[RecallResult | MnemeshError] = []
    for search in searches:
        results.append(
            search if isinstance(search, MnemeshError) else await _nearest(context, search)
        )
    return _final(context, results)


async def _nearest(context: MemoryContext, search: PreparedQuery) -> RecallResult:
    degraded = degraded_searches(context)
    if not context.residency.has_cold:
        return _by_cosine(context, search, await _nearest_residents(context, search), degraded)
    with (
        trio.move_on_after(context.settings.recall_deadline_s),
        suppress(Unavailable, cold_search.TooFew),
    ):
        if await context.cold.catch_up():
            return _by_cosine(context, search, await _nearest_of_all(context, search))
    hits = await _nearest_residents(context, search)
    return _by_cosine(context, search, hits, degraded or ("cold: not searched",))


async def _nearest_residents(context: MemoryContext, search: PreparedQuery) -> list[HotHit]:
    async with metadata_lock(context, search):
        return await search_hot(context, search)


async def _nearest_of_all(context: MemoryContext, search: PreparedQuery) -> list[HotHit]:
    moves, extract = context.cold.moves, context.cold.extract()
    if extract is not None:
        hot = await _nearest_residents(context, search)
        if moves == context.cold.moves:  # or a memory may escape both searches
            least = cold_search.least_cosine(search, [hit.score for hit in hot])
            cold = await cold_search.nearest(context, search, extract, least)
            return [*{hit.resident.id: hit for hit in (*cold, *hot)}.values()]
    return await cold_search.nearest(context, search)


def _by_cosine(
    context: MemoryContext,
    search: PreparedQuery,
    found: Sequence[HotHit],
    degraded: tuple[str, ...] = (),
) -> RecallResult:
    settings, residency = context.settings, context.residency
    hits = [
        _vector_hit(settings.alpha, hit, "hot" if hit.resident.id in residency.graph else "cold")
        for hit in sorted(found, key=lambda hit: -hit.score)
        if not residency.was_removed(hit.resident.id)
    ]
    good = tuple(hit for hit in hits[: search.wanted] if hit.score >= settings.min_score)
    return RecallResult(good, (*degraded, *_catching_up(context, good)), bool(hits) and not good)


def _widened(context: MemoryContext, search: PreparedQuery) -> PreparedQuery:
    """The query with `wanted` raised to the number of candidates per search."""
    wanted = max(search.wanted, context.settings.top_k) * OVERFETCH
    return msgspec.structs.replace(search, wanted=wanted)


def _vector_hit(alpha: float, hit: HotHit, tier: Literal["hot", "cold"]) -> RecallHit:
    """The hit for a cosine alone; `alpha` is its weight in the score."""
    cosine = max(hit.score, 0.0)
    score = alpha * cosine
    return RecallHit(
        hit.resident, score, Source.VECTOR, tier, cosine, 0.0, signals={"meaning": score}
    )


async def search_only(
    context: MemoryContext, search: PreparedQuery, deadline_s: float
) -> list[RecallHit]:
    """The hits of `recall` without the knowledge graph, access counting or loading cold hits."""
    wide = _widened(context, search)
    deadline = trio.current_time() + deadline_s
    found = await run_searches(context, wide, search.wanted, deadline)
    return list(await _ranked(context, wide, search.wanted, found, deadline))


async def _ranked(
    context: MemoryContext, search: PreparedQuery, limit: int, found: Found, deadline: float
) -> Sequence[RecallHit]:
    """The best `limit` of what the searches found, and of the neighbours of that."""

    def final(candidates: Candidates, depth: int) -> FinalHits:
        hits, fold = candidates.rank(depth), not search.all_matches
        return final_hits(hits, candidates.question, context.settings, limit, fold=fold)

    depth = ranked_depth(search.question, limit)
    hits, has_room = final(await _candidates(context, search, limit, depth, found, deadline), depth)
    if not has_room:
        return hits
    depth = limit + DEEPER
    if (indexed := found.indexed) is not None:
        await fetch_again(context, search, depth, found, deadline)
        if found.indexed is indexed:  # it failed, and `degraded` says so
            return hits
    return final(await _candidates(context, search, limit, depth, found, deadline), depth).hits


async def _candidates(
    context: MemoryContext,
    search: PreparedQuery,
    limit: int,
    depth: int,
    found: Found,
    deadline: float,
) -> Candidates:
    """The candidates, ready to rank `depth` hits."""
    if found.indexed is not None:
        return found.indexed
    candidates = Candidates(
        context, search, found.hot, found.words, depth if found.is_whole else None
    )
    has_cold = context.residency.has_cold and not found.is_whole
    if found.cold or found.text:
        candidates.add_rows((*found.cold, *found.text))
    if has_cold and (wanted := candidates.lacking(limit)):
        await search_lacking(context, search, limit, wanted, found, deadline)
        candidates.add_rows(found.period)
    seeds = candidates.narrow(limit)
    if seeds and has_cold:
        known = [each.id for each in candidates.memories]
        await search_around(context, search, seeds, known, found, deadline)
        candidates.add_rows(found.around)
    candidates.follow_names()
    return candidates


def good_hits(
    context: MemoryContext, question: Question, hits: Sequence[RecallHit], limit: int
) -> list[RecallHit]:
    """See `final_hits`."""
    return final_hits(hits, question, context.settings, limit).hits

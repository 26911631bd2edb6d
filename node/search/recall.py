"""Recall: hybrid vector and full-text search, in memory and in PostgreSQL, ranked as one list."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import datetime
from typing import Final, Literal

import msgspec
import trio

from gossip.questions.ask_driver import MeshAnswer
from node.knowledge.traversal import walk_of, with_claims
from node.memory.context import MemoryContext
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
    search_hot_blocking,
    visible_hits,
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
from node.search.sources import files
from node.search.sources.ram import (
    search_vectors_blocking,
    search_words_blocking,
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
    context.residency.want(hit.memory.id for hit in result.hits if hit.tier == "cold")  # to load
    context.residency.graph.touch([hit.memory.id for hit in result.hits], now_ms(context))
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
        context.agents.reader(query.agent),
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
    degraded = degraded_searches(context)
    indexed: dict[int, RecallResult] = {}
    if context.residency.has_cold:
        with trio.move_on_after(context.settings.recall_deadline_s), suppress(Unavailable):
            for position, search in enumerate(searches):
                if isinstance(search, PreparedQuery) and await context.cold.catch_up():
                    with suppress(files.TooFew):
                        indexed[position] = await _fast_in_index(context, search)
        degraded = degraded or ("cold: not searched",)
    plain = {
        position: search
        for position, search in enumerate(searches)
        if isinstance(search, PreparedQuery)
        and not (search.filters.has_other_filters or position in indexed)
    }
    found = dict(zip(plain, search_hot_blocking(context, list(plain.values())), strict=True))
    results: list[RecallResult | MnemeshError] = []
    for position, search in enumerate(searches):
        if isinstance(search, MnemeshError):
            results.append(search)
            continue
        if position in indexed:
            results.append(indexed[position])
            continue
        if position not in found:
            async with metadata_lock(context, search):
                (found[position],) = visible_hits(context, [await search_hot(context, search)])
        good, weak = found[position]
        hits = tuple(_vector_hit(context.settings.alpha, hit) for hit in good)
        results.append(RecallResult(hits, (*degraded, *_catching_up(context, hits)), weak))
    return results


async def _fast_in_index(context: MemoryContext, search: PreparedQuery) -> RecallResult:
    settings, residency = context.settings, context.residency
    hits = [
        _vector_hit(settings.alpha, hit, "hot" if hit.resident.id in residency.graph else "cold")
        for hit in await files.nearest(context, search)
    ]
    hits.sort(key=lambda hit: -hit.cosine)
    good = tuple(hit for hit in hits[: search.wanted] if hit.score >= settings.min_score)
    residency.want(hit.memory.id for hit in good if hit.tier == "cold")
    residency.graph.touch([hit.memory.id for hit in good], now_ms(context))
    return RecallResult(good, _catching_up(context, good), weak=bool(hits) and not good)


def recall_residents(
    context: MemoryContext, searches: Sequence[PreparedQuery]
) -> Iterator[RecallResult]:
    """`recall` from memory alone, for unfiltered queries; valid while `Residency.is_complete`.

    Blocks for about 1 ms per query. Does not update access counts.
    """
    widened = [_widened(context, search) for search in searches]
    # Step by step rather than query by query, which keeps each step's code in the CPU's caches.
    nearest = [*search_vectors_blocking(context, widened)]
    matches = [search_words_blocking(context, each) for each in widened]
    for search, wide, near, words in zip(searches, widened, nearest, matches, strict=True):
        for depth in (ranked_depth(search.question, search.wanted), search.wanted + DEEPER):
            candidates = Candidates(context, wide, near, words, depth)
            candidates.narrow(search.wanted)
            candidates.follow_names()
            ranked = candidates.rank(depth)
            hits, has_room = final_hits(
                ranked, candidates.question, context.settings, search.wanted
            )
            if not has_room:
                break
        yield RecallResult(tuple(hits), search.degraded, weak=bool(ranked) and not hits)


def _widened(context: MemoryContext, search: PreparedQuery) -> PreparedQuery:
    """The query with `wanted` raised to the number of candidates per search."""
    wanted = max(search.wanted, context.settings.top_k) * OVERFETCH
    return msgspec.structs.replace(search, wanted=wanted)


def _vector_hit(alpha: float, hit: HotHit, tier: Literal["hot", "cold"] = "hot") -> RecallHit:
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
    is_whole = context.residency.is_complete and not (found.cold or found.text)
    candidates = Candidates(context, search, found.hot, found.words, depth if is_whole else None)
    if found.cold or found.text:
        candidates.add_rows((*found.cold, *found.text))
    if context.residency.has_cold and (wanted := candidates.lacking(limit)):
        await search_lacking(context, search, limit, wanted, found, deadline)
        candidates.add_rows(found.period)
    seeds = candidates.narrow(limit)
    if seeds and context.residency.has_cold:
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

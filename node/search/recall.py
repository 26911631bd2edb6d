"""A recall, from a query to its final hits."""

from __future__ import annotations

import time
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from typing import Final

import trio

from gossip.questions.ask_driver import MeshAnswer
from node.search.cold_speakers import speakers_in_index
from node.search.context import SearchContext
from node.search.degraded import CATCHING_UP, COLD_NOT_SEARCHED
from node.search.final_order import FinalHits, current_first, final_hits
from node.search.hits import RecallHit
from node.search.prepared_query import PreparedQuery
from node.search.query import RecallQuery, degraded_searches, now_ms, prepare, read_question
from node.search.ranked import Search, SearchResult, by_vector
from node.search.ranking.recency import ranked_depth
from node.search.reranking import rerank
from node.search.stages import Stage, Stages
from node.search.traversal import GraphWalk, walk_of, with_claims
from storage.errors import ungrouped
from storage.model import NO_DETAILS, Resident
from storage.row_table import is_ordered
from storage.rows.knowledge.graph_walk import WalkedClaim
from storage.rows.memory import memory_lists
from storage.text.question import Question

DEEPER: Final = 40
"""Further hits that are ranked when rewordings took the places of other facts."""
GRAPH_DEADLINE: Final = "graph: deadline"


@dataclass(frozen=True, slots=True)
class RecallResult:
    """Hits by descending score. `stages` and `search` are ignored in comparisons."""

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
    search: PreparedQuery | None = field(default=None, compare=False)
    """The query as it was read and embedded; None for a `fast` recall."""

    @property
    def constraints(self) -> list[WalkedClaim]:
        """Rules about the entities that the query names."""
        return [each for each in self.walk if each.kind == "constraint"]


async def recall(
    context: SearchContext, query: RecallQuery, *, with_reranker: bool = True
) -> RecallResult:
    """The best hits for a query among the memories that its agent may see.

    A search that fails or passes the deadline is named in `degraded`, the others still answer.
    Memories deleted meanwhile are left out. Cold hits become resident. Raises InvalidInput, and for
    a `fast` recall what the embedder raises.
    """
    started = time.perf_counter()
    search = await prepare(context, query)
    if query.fast:
        result = await _nearest(context, search, started)
    else:
        result = await _answer(context, query, search, started, with_reranker)
        context.residency.graph.note_recall_seconds(time.perf_counter() - started)
    residency = context.residency
    if cold := [hit.memory for hit in result.hits if hit.tier == "cold"]:
        # Loading a history costs more than the next prompts would save.
        residency.want(each.id for each in cold if not (query.is_for_chat and _is_turn(each)))
    residency.graph.touch([hit.memory.id for hit in result.hits], now_ms(context))
    return result


def _is_turn(memory: Resident) -> bool:
    return is_ordered(memory) and (memory.details or NO_DETAILS).who is not None


async def _nearest(context: SearchContext, search: PreparedQuery, started: float) -> RecallResult:
    """The answer of a `fast` recall."""
    hits, is_complete = await by_vector(context, search)
    good = tuple([hit for hit in hits if hit.score >= context.settings.min_score])
    degraded = () if is_complete else degraded_searches(context) or (COLD_NOT_SEARCHED,)
    return RecallResult(
        good,
        (*degraded, *_catching_up(context, good)),
        bool(hits) and not good,
        stages=(Stage("hot", time.perf_counter() - started, len(good)),),
    )


async def _answer(
    context: SearchContext,
    query: RecallQuery,
    search: PreparedQuery,
    started: float,
    with_reranker: bool,
) -> RecallResult:
    """The answer of any other recall."""
    deadline_s = context.settings.recall_deadline_s
    stages = Stages(trio.current_time() + min(deadline_s, query.deadline_s or deadline_s))
    if query.vector is None:
        stages.note("embed", time.perf_counter() - started, 1)
    is_reranked = with_reranker and search.text and not query.all_matches
    reranker = context.reranker if is_reranked else None
    limit = query.limit if reranker is None else max(query.limit, reranker.candidates)
    if (walk := walk_of(context, query)) is None:
        search, found, hits = await _hits(context, query, search, stages, limit)
    else:
        with ungrouped():
            async with trio.open_nursery() as nursery:
                nursery.start_soon(_walk, context, query, walk, stages)
                # Claims can replace the best hits, and a share is reserved for the others.
                search, found, hits = await _hits(context, query, search, stages, 2 * limit)
        was_removed = context.residency.was_removed
        hits = [hit for hit in hits if not was_removed(hit.memory.id)]
        if walk.claims:
            claimed = with_claims(context, search, limit, hits, walk.claims, found.weights)
            hits = [*current_first(claimed, search.question, context.settings)]
        hits = hits[:limit]
    others = sum([each.seconds for each in stages.done.values() if each.name != "graph"])
    stages.note("fuse", max(time.perf_counter() - started - others, 0.0), len(hits))
    result = RecallResult(
        tuple(hits),
        (*search.degraded, *sorted(stages.degraded), *_catching_up(context, hits)),
        not hits and found.has_any,
        () if walk is None else tuple(walk.claims),
        stages=tuple(stages.done.values()),
        search=search,
    )
    if reranker is not None:
        result = await reranked(context, search.question, result, query.limit)
    return result


async def _hits(
    context: SearchContext, query: RecallQuery, search: PreparedQuery, stages: Stages, limit: int
) -> tuple[PreparedQuery, SearchResult, list[RecallHit]]:
    """The best `limit` hits. The query is read again if it names a speaker of cold memories."""
    if context.residency.has_cold and search.text:
        speakers = await speakers_in_index(context, search, stages)
        search = await _with_speakers(context, query, search, speakers) or search
    searching = Search(context, search, stages)
    found, hits = await _final(context, search, searching, limit)
    if (speakers := searching.speakers_in_rows) and search.text:
        if (reread := await _with_speakers(context, query, search, speakers)) is None:
            return search, found, hits
        search = reread
        again = Stages(stages.deadline)
        better = await _final(context, search, Search(context, search, again), limit)
        if not again.degraded:
            found, hits = better
    return search, found, hits


async def _final(
    context: SearchContext, search: PreparedQuery, searching: Search, limit: int
) -> tuple[SearchResult, list[RecallHit]]:
    """The result of a search, and its best `limit` hits after the rules on wording."""

    def final(found: SearchResult) -> FinalHits:
        fold = not search.all_matches and found.ranking is not None and found.ranking.may_fold
        if search.is_for_chat and all(_is_turn(hit.memory) for hit in found.hits):
            fold = False  # every turn is a candidate of the context, so none can crowd out another
        return final_hits(found.hits, found.question, context.settings, limit, fold=fold)

    found = await searching.ranked(limit, ranked_depth(search.question, limit))
    hits, has_room = final(found)
    if has_room and (deeper := await searching.ranked(limit, limit + DEEPER)).hits:
        return deeper, final(deeper).hits
    return found, hits


async def _walk(
    context: SearchContext, query: RecallQuery, walk: GraphWalk, stages: Stages
) -> None:
    """Traverse the knowledge graph. A walk that is cut short keeps its claims."""

    async def run() -> Sequence[WalkedClaim]:
        await walk.run(context)
        return walk.claims

    is_complete = await stages.attempt("graph", run) is not None
    if walk.timed_out and GRAPH_DEADLINE not in stages.degraded:
        stages.degraded.append(GRAPH_DEADLINE)
    is_complete = is_complete and not walk.timed_out
    context.last_walks[query.agent.id] = walk.report(context.now(), is_complete=is_complete)


async def reranked(
    context: SearchContext, question: Question, result: RecallResult, limit: int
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


def _catching_up(context: SearchContext, hits: Sequence[RecallHit]) -> tuple[str, ...]:
    copies = [hit.memory for hit in hits if hit.memory.foreign]
    return (CATCHING_UP,) if any(map(context.is_unconfirmed, copies)) else ()


async def _with_speakers(
    context: SearchContext, query: RecallQuery, search: PreparedQuery, speakers: set[str]
) -> PreparedQuery | None:
    """The query as it reads if these speakers are known too; None if it names none of them."""
    if speakers <= search.question.speakers:
        return None
    speakers = speakers | search.question.speakers
    reread = read_question(context, search, search.text, query.now, speakers)
    if reread.question.speakers == search.question.speakers:
        return None
    if reread.question.topic == search.question.topic:  # which is what the vector stands for
        return reread
    return await prepare(context, query, speakers)


async def with_neighbours(
    context: SearchContext, query: RecallQuery, found: RecallResult, distance: int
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


async def search_only(
    context: SearchContext, search: PreparedQuery, deadline_s: float
) -> list[RecallHit]:
    """The hits of `recall` without the knowledge graph, access counting or loading cold hits."""
    searching = Search(context, search, Stages(trio.current_time() + deadline_s))
    return (await _final(context, search, searching, search.wanted))[1]


def good_hits(
    context: SearchContext, question: Question, hits: Sequence[RecallHit], limit: int
) -> list[RecallHit]:
    """See `final_hits`."""
    return final_hits(hits, question, context.settings, limit).hits

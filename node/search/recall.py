"""A recall on this node, from a query to its final hits.

A default recall takes these steps, each of which calls the next:

    recall                           prepares the query, and counts the accesses
    _recall_by_all_signals           adds the knowledge graph and the reranker
    _search_with_cold_speakers       recognises speakers whose memories are not in RAM
    _rank_and_order                  applies the rules of `final_order.py`
    Search.rank_all_tiers            falls back on PostgreSQL if the cold index is not usable
    Search._rank_tables              builds the kernel's query, and turns its rows into hits
    Finder.find_checked              reads cold texts, and retries without rejected rows
    Finder._run_inline_or_in_thread  keeps slow filters off the event loop
    Finder._run_under_lock           calls `storage.kernels.search.rank`
"""

from __future__ import annotations

import time
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from typing import Final, NamedTuple

import trio

from gossip.questions.ask_driver import MeshAnswer
from node.search.cold_speakers import speakers_in_index
from node.search.context import SearchContext
from node.search.degraded import CATCHING_UP, COLD_NOT_SEARCHED, NOT_IN_STEP
from node.search.final_order import FinalHits, current_first, final_hits
from node.search.hits import RecallHit
from node.search.prepared_query import PreparedQuery
from node.search.query import RecallQuery, degraded_searches, now_ms, prepare, read_question
from node.search.ranked import Search, SearchResult, nearest_hits
from node.search.ranking.recency import ranked_depth
from node.search.ranking.recurring import MIN_RECURRENCES, recurring_turns, tells_apart
from node.search.reranking import rerank
from node.search.stages import Stage, Stages
from node.search.traversal import GraphWalk, walk_of, with_claims
from storage.errors import ungrouped
from storage.model import NO_DETAILS, Resident
from storage.row_table import is_ordered
from storage.rows.knowledge.graph_walk import WalkedClaim
from storage.text.question import Question

EXTRA_HITS: Final = 40
"""Further hits that are ranked when rewordings, records or polls took the places of other facts."""
MIN_SUSPECTED_POLLS: Final = 4
MAX_POLL_ROUNDS: Final = 4
GRAPH_DEADLINE: Final = "graph: deadline"


@dataclass(frozen=True, slots=True)
class RecallResult:
    """Hits by descending score. `stages` and `prepared` are ignored in comparisons."""

    hits: tuple[RecallHit, ...]
    degraded: tuple[str, ...] = ()
    """An entry such as `cold: deadline` for each stage that failed or timed out."""
    weak: bool = False
    """Whether there are matches, all with a score below `min_score`."""
    walk: tuple[WalkedClaim, ...] = ()
    """The knowledge graph traversal, if recalls read the graph."""
    mesh: MeshAnswer | None = None
    """The peers queried, for a recall that also searches other nodes."""
    stages: tuple[Stage, ...] = field(default=(), compare=False)
    prepared: PreparedQuery | None = field(default=None, compare=False)
    """The query as it was read and embedded; None for a `fast` recall."""

    @property
    def constraints(self) -> list[WalkedClaim]:
        """Rules about the entities that the query names."""
        return [each for each in self.walk if each.kind == "constraint"]


class _Searched(NamedTuple):
    """What the search by meaning and words has produced."""

    prepared: PreparedQuery
    found: SearchResult
    hits: list[RecallHit]
    """The best hits of `found`, in their final order."""


async def recall(
    context: SearchContext, query: RecallQuery, *, with_reranker: bool = True
) -> RecallResult:
    """Find the best hits for a query among the memories that its agent may see.

    A stage that fails or passes the deadline is named in `degraded`, and the other stages still
    answer. Memories that are deleted meanwhile are left out, and cold hits are loaded into RAM.
    Raises InvalidInput. A `fast` recall also raises the errors of the embedder.
    """
    started = time.perf_counter()
    residency = context.residency
    prepared = await prepare(context, query)
    if query.fast:
        result = await _recall_by_vector(context, prepared, started)
    else:
        result = await _recall_by_all_signals(context, query, prepared, started, with_reranker)
    if cold := [hit.memory for hit in result.hits if hit.tier == "cold"]:
        # A context's turns stay cold: loading them costs more than the next prompts would save.
        residency.want(each.id for each in cold if not (query.is_for_context and _is_turn(each)))
    residency.graph.touch([hit.memory.id for hit in result.hits], now_ms(context))
    return result


def _is_turn(memory: Resident) -> bool:
    return is_ordered(memory) and (memory.details or NO_DETAILS).who is not None


async def _recall_by_vector(
    context: SearchContext, prepared: PreparedQuery, started: float
) -> RecallResult:
    """Answer a `fast` recall, which ranks by the cosine alone."""
    nearest, is_complete = await nearest_hits(context, prepared)
    hits = tuple([hit for hit in nearest if hit.score >= context.settings.min_score])
    degraded: tuple[str, ...] = ()
    if not is_complete:
        degraded = degraded_searches(context) or (COLD_NOT_SEARCHED,)
    return RecallResult(
        hits,
        degraded=(*degraded, *_catching_up(context, prepared, hits)),
        weak=bool(nearest) and not hits,
        stages=(Stage("hot", time.perf_counter() - started, len(hits)),),
    )


async def _recall_by_all_signals(
    context: SearchContext,
    query: RecallQuery,
    prepared: PreparedQuery,
    started: float,
    with_reranker: bool,
) -> RecallResult:
    """Answer a default recall: search, add the claims of the knowledge graph, and rerank."""
    longest_s = context.settings.recall_deadline_s
    stages = Stages(trio.current_time() + min(longest_s, query.deadline_s or longest_s))
    if query.vector is None:
        stages.note("embed", time.perf_counter() - started, 1)
    may_rerank = with_reranker and prepared.text and not query.all_matches
    reranker = context.reranker if may_rerank else None
    limit = query.limit if reranker is None else max(query.limit, reranker.candidates)

    walk = walk_of(context, query)
    if walk is None:
        searched = await _search_with_cold_speakers(context, query, prepared, stages, limit)
    else:
        searched = await _search_and_walk_graph(context, query, prepared, stages, limit, walk)
    prepared, found, hits = searched

    # The walk runs beside the search, so its time is not subtracted.
    timed_s = sum([stage.seconds for stage in stages.done.values() if stage.name != "graph"])
    stages.note("fuse", max(time.perf_counter() - started - timed_s, 0.0), len(hits))
    result = RecallResult(
        tuple(hits),
        degraded=(
            *prepared.degraded,
            *sorted(stages.degraded),
            *_catching_up(context, prepared, hits),
        ),
        weak=not hits and found.has_candidates,
        walk=() if walk is None else tuple(walk.claims),
        stages=tuple(stages.done.values()),
        prepared=prepared,
    )
    if reranker is not None:
        result = await reranked(context, prepared.question, result, query.limit)
    return result


async def _search_and_walk_graph(
    context: SearchContext,
    query: RecallQuery,
    prepared: PreparedQuery,
    stages: Stages,
    limit: int,
    walk: GraphWalk,
) -> _Searched:
    """Search while the knowledge graph is traversed, and merge its claims into the hits."""
    with ungrouped():
        async with trio.open_nursery() as nursery:
            nursery.start_soon(_walk_graph, context, query, walk, stages)
            # The best hits may turn out to be claims, and some places are reserved for other hits.
            searched = await _search_with_cold_speakers(context, query, prepared, stages, 2 * limit)
    prepared, found, hits = searched
    hits = [hit for hit in hits if not context.residency.was_removed(hit.memory.id)]
    if walk.claims:
        merged = with_claims(context, prepared, limit, hits, walk.claims, found.weights)
        hits = list(current_first(merged, prepared.question, context.settings))
    return _Searched(prepared, found, hits[:limit])


async def _search_with_cold_speakers(
    context: SearchContext, query: RecallQuery, prepared: PreparedQuery, stages: Stages, limit: int
) -> _Searched:
    """Search, and recognise speakers in the question even if none of their memories is in RAM.

    "What did Ann buy?" favours Ann's own turns only once Ann is known to be a speaker.
    """
    if context.residency.has_cold and prepared.text:
        cold_speakers = await speakers_in_index(context, prepared, stages)
        prepared = await _reread_with_speakers(context, query, prepared, cold_speakers) or prepared
    search = Search(context, prepared, stages)
    searched = await _rank_and_order(context, prepared, search, limit)

    # Without the cold index, such speakers show up only in the rows that the search has read.
    cold_speakers = search.speakers_in_rows
    if not (cold_speakers and prepared.text):
        return searched
    reread = await _reread_with_speakers(context, query, prepared, cold_speakers)
    if reread is None:
        return searched
    repeated_stages = Stages(stages.deadline)
    search = Search(context, reread, repeated_stages)
    repeated = await _rank_and_order(context, reread, search, limit)
    if repeated_stages.degraded:
        return searched._replace(prepared=reread)
    return repeated


async def _rank_and_order(
    context: SearchContext, prepared: PreparedQuery, search: Search, limit: int
) -> _Searched:
    """Rank the memories, and put the best in their final order. Rank deeper if that leaves room."""

    def ordered(found: SearchResult) -> FinalHits:
        if prepared.keeps_weak:
            return FinalHits(found.hits[:limit], has_room=False)
        fold = not prepared.all_matches and found.ranking is not None and found.ranking.may_fold
        if prepared.is_for_context and all(_is_turn(hit.memory) for hit in found.hits):
            fold = False  # every turn is a candidate of the context, so none can crowd out another
        return final_hits(found.hits, found.question, context.settings, limit, fold=fold)

    found = await search.rank_all_tiers(limit, ranked_depth(prepared.question, limit))
    hits, has_room = ordered(found)
    has_polls = len(found.hits) >= limit and _may_have_polls(prepared, found)
    if not (has_room or has_polls):
        return _Searched(prepared, found, hits)
    deeper = await search.rank_all_tiers(limit, limit + EXTRA_HITS)
    if not deeper.hits:
        return _Searched(prepared, found, hits)
    hits = ordered(deeper).hits
    if has_polls and (counted_once := await _count_polls_once(search, deeper, limit)):
        # The other polls take only the places that nothing else needs.
        first = {each.memory.id: each for each in ordered(counted_once).hits}
        others = [each for each in hits if each.memory.id not in first][: limit - len(first)]
        hits = sorted([*first.values(), *others], key=lambda each: -each.score)
    return _Searched(prepared, deeper, hits)


def _may_have_polls(prepared: PreparedQuery, found: SearchResult) -> bool:
    """A context has a rule of its own for them, which also counts them."""
    if prepared.keeps_weak or prepared.all_matches or prepared.is_for_context:
        return False
    may_repeat = found.ranking is not None and found.ranking.may_fold
    if not may_repeat or tells_apart(found.question):
        return False
    return bool(recurring_turns(found.hits, MIN_SUSPECTED_POLLS))


async def _count_polls_once(search: Search, found: SearchResult, limit: int) -> SearchResult | None:
    """Rank again with only the best of each recurring turn; None if no turn recurs."""
    result = None
    for _ in range(MAX_POLL_ROUNDS):  # the replies to a poll may show only once the poll is gone
        recurring = recurring_turns((result or found).hits, MIN_RECURRENCES)
        if not recurring:
            break
        for shape, turns in recurring.items():
            search.count_once(shape, turns[0].memory)
        result = await search.rank_all_tiers(limit, limit + EXTRA_HITS)
    return result


async def _walk_graph(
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
    hits = final_hits(hits, question, context.settings, limit).hits
    return replace(
        result,
        hits=tuple(hits),
        degraded=(*result.degraded, *degraded),
        weak=not hits,
        stages=(*result.stages, Stage("rerank", trio.current_time() - started, len(hits))),
    )


def _catching_up(
    context: SearchContext, prepared: PreparedQuery, hits: Sequence[RecallHit]
) -> list[str]:
    """The entries for `degraded` if a hit is a copy that may be deleted, or copies are missing."""
    copies = [hit.memory for hit in hits if hit.memory.foreign]
    entries = [CATCHING_UP] if any(map(context.is_unconfirmed, copies)) else []
    if context.may_miss_copies(prepared.viewer):
        entries.append(NOT_IN_STEP)
    return entries


async def _reread_with_speakers(
    context: SearchContext, query: RecallQuery, prepared: PreparedQuery, speakers: set[str]
) -> PreparedQuery | None:
    """Read the question again with more known speakers; None if it names none of them."""
    if speakers <= prepared.question.speakers:
        return None
    speakers = speakers | prepared.question.speakers
    reread = read_question(context, prepared, prepared.text, query.now, speakers)
    if reread.question.speakers == prepared.question.speakers:
        return None
    if reread.question.topic == prepared.question.topic:
        return reread  # the vector stands for the topic, so it can stay
    return await prepare(context, query, speakers)


async def search_only(
    context: SearchContext, prepared: PreparedQuery, deadline_s: float
) -> list[RecallHit]:
    """The hits of `recall` without the knowledge graph, access counting or loading cold hits."""
    search = Search(context, prepared, Stages(trio.current_time() + deadline_s))
    searched = await _rank_and_order(context, prepared, search, prepared.wanted)
    return searched.hits

"""Scores the memories of all tiers for one query. `final_order.py` then adjusts their order."""

from __future__ import annotations

import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from itertools import chain
from typing import Final, NamedTuple

import trio

from node.search import rows
from node.search.context import SearchContext
from node.search.finder import Finder, IndexFailed, Row
from node.search.hits import RecallHit, Source, scored_hit
from node.search.prepared_query import PreparedQuery
from node.search.ranking.reader import QuestionReader, Weigh, candidates_for
from node.search.stages import Stages
from storage.errors import ungrouped
from storage.hot.searcher import SPARE
from storage.kernels.search import Ranking, rank
from storage.kernels.tables import Scope
from storage.kernels.vectors import nearest
from storage.model import Resident
from storage.row_table import small_part
from storage.text.question import Question

MAX_CODE_ERROR: Final = 0.01
"""The largest error of a cosine from int8 codes."""


class SearchResult(NamedTuple):
    """The hits of a search, by descending score."""

    hits: list[RecallHit]
    question: Question
    """The question, with the periods that were actually searched."""
    ranking: Ranking | None = None
    """None if the search came too late."""
    seeds: Sequence[Resident] = ()
    """In a search without the cold index, the turns whose neighbours must be read."""

    @property
    def weights(self) -> Mapping[str, float]:
        """The weight of each term of the question, if that is above 0."""
        weights = self.ranking.weights if self.ranking else ()
        terms = chain(*self.question.words)
        return {term: weight for term, weight in zip(terms, weights, strict=False) if weight > 0}

    @property
    def has_candidates(self) -> bool:
        """Whether there were candidates, however weak."""
        return self.ranking is not None and bool(
            self.ranking.nearest_count or self.ranking.matched_count
        )


class Search:
    """The search of one query by meaning and words. It can be repeated for more hits."""

    def __init__(self, context: SearchContext, prepared: PreparedQuery, stages: Stages) -> None:
        self._context = context
        self._prepared = prepared
        self._stages = stages
        self._finder = Finder(context, prepared, stages, candidates_for(prepared, context.settings))
        self._weigh: Weigh | None = None
        self._has_chosen_tables = False

    @property
    def speakers_in_rows(self) -> set[str]:
        """The speakers of the cold memories that PostgreSQL found in place of the cold index."""
        if self._finder.rows is None:
            return set()
        records = self._finder.rows.records
        return {each.details.who for each in records if each and each.details and each.details.who}

    def count_once(self, shape: int, turn: Resident) -> None:
        """From now on, let this turn stand for all turns of its shape."""
        self._finder.only_of_shape[shape] = turn.id

    async def rank_all_tiers(self, limit: int, depth: int) -> SearchResult:
        """Rank the best `depth` hits, of which the final answer will have at most `limit`."""
        finder = self._finder
        if self._has_chosen_tables or await finder.use_index(self._stages.seconds_left / 2):
            self._has_chosen_tables = True
            with suppress(IndexFailed):
                return await self._rank_tables(limit, depth)
        finder.leave_index()
        self._has_chosen_tables = True
        return await self._rank_with_database_rows(limit, depth)

    async def _rank_tables(
        self, limit: int, depth: int, *, with_seeds: bool = False
    ) -> SearchResult:
        """Rank the rows of the tables that the finder has, with the kernel. Raises IndexFailed."""
        context = self._context
        prepared = self._prepared
        finder = self._finder

        def run_kernel(scope: Scope) -> tuple[tuple[Ranking, Question], list[Row]]:
            reader = QuestionReader(prepared, finder.record_of)
            query = reader.query(context.settings, limit, depth, scope.visible, self._weigh)
            ranking = rank(scope, query)
            finalists = [(part, row) for part, row, *_ in ranking.hits]
            if with_seeds:
                finalists += ranking.seeds
            return (ranking, reader.question), finalists

        found = await finder.find_checked(run_kernel)
        if found is None:
            return SearchResult([], prepared.question)
        (ranking, question), records = found
        self._record_stages(ranking)
        graph = context.residency.graph
        hits = {}
        for scored, memory in zip(ranking.hits, records, strict=False):
            if memory is not None and memory.id not in hits:  # rows may repeat residents
                tier = "hot" if memory.id in graph else "cold"
                hits[memory.id] = scored_hit(memory, scored, tier)
        seeds = list(filter(None, records[len(ranking.hits) :])) if with_seeds else ()
        return SearchResult(list(hits.values()), question, ranking, seeds)

    def _record_stages(self, ranking: Ranking) -> None:
        stages = self._stages
        if self._finder.has_vector:
            stages.note("hot", ranking.near_seconds, ranking.nearest_count)
            self._context.residency.graph.searcher.note_duration(ranking.near_seconds)
        if self._prepared.question.words:
            stages.note("words", ranking.word_seconds, ranking.matched_count)
        if self._finder.uses_index:
            stages.note("scan", 0.0, ranking.cold_count)

    async def _rank_with_database_rows(self, limit: int, depth: int) -> SearchResult:
        """Search PostgreSQL for the cold memories, and rank its rows in a table of their own."""
        context = self._context
        prepared = self._prepared
        stages = self._stages
        residents = await self._rank_tables(limit, depth)
        found = rows.FoundRows(
            context, prepared, [hit.memory for hit in residents.hits], residents.weights
        )

        async def rank_with_found_rows(*, with_seeds: bool = False) -> SearchResult:
            memories = list(found.memories.values())
            cosines = list(found.cosines.values())
            part = small_part(memories, cosines, context.residency.words.mean_words)
            self._finder.rows = part
            self._weigh = found.weigh
            # While the graph is being filled, a memory may take two places: as resident and as row.
            duplicates = sum(each.id in context.residency.graph for each in memories)
            result = await self._rank_tables(
                limit, depth + min(duplicates, depth), with_seeds=with_seeds
            )
            return residents if result.ranking is None else result

        with ungrouped():
            async with trio.open_nursery() as nursery:
                if prepared.has_vector and context.residency.has_cold:
                    nursery.start_soon(stages.attempt, "cold", lambda: found.add_nearest(limit))
                if residents.weights:
                    nursery.start_soon(stages.attempt, "text", found.add_word_matches)
        if not context.residency.has_cold:
            return await rank_with_found_rows()
        if found.has_period_or_speaker:
            await stages.attempt("period", lambda: found.add_by_period_or_speaker(limit))
        first = await rank_with_found_rows(with_seeds=True)
        if not first.seeds:
            return first
        added = await stages.attempt("around", lambda: found.add_neighbours(first.seeds))
        return await rank_with_found_rows() if added else first


async def nearest_hits(
    context: SearchContext, prepared: PreparedQuery
) -> tuple[list[RecallHit], bool]:
    """The nearest memories with their exact cosines, and whether all tiers were searched.

    Cold memories are found through the cold index, but never by a slow search in PostgreSQL.
    """
    started = time.perf_counter()
    searcher = context.residency.graph.searcher
    stages = Stages(trio.current_time() + context.settings.recall_deadline_s)
    finder = Finder(context, prepared, stages, prepared.wanted + SPARE, reads_cosines=True)

    def run_kernel(scope: Scope) -> tuple[list[float | None], list[Row]]:
        """The exact cosine of each finalist, or None for a cold one; and the finalists."""
        near = nearest(scope, prepared.vector, prepared.wanted + SPARE)
        if not near:
            return [], []
        # A row just beyond the wanted ones may overtake them once the cosines are exact.
        _, _, last_cosine = near[: prepared.wanted][-1]
        min_cosine = last_cosine - MAX_CODE_ERROR
        finalists = [(part, row) for part, row, cosine in near if cosine >= min_cosine]
        resident_rows = [row for part, row in finalists if part.ids is None]
        exact = iter(searcher.exact_cosines(resident_rows, prepared.vector))
        cosines = [next(exact) if part.ids is None else None for part, _ in finalists]
        return cosines, finalists

    is_complete = await finder.use_index(context.settings.recall_deadline_s, with_words=False)
    try:
        found = await finder.find_checked(run_kernel)
    except IndexFailed:
        finder.leave_index()
        found = await finder.find_checked(run_kernel)
        is_complete = False
    searcher.note_duration(time.perf_counter() - started)
    if found is None:
        return [], False

    hits = []
    for cosine, memory in zip(found.result, found.records, strict=True):
        if memory is None:
            continue
        tier = "hot"
        if cosine is None:
            tier = "cold"
            cosine = finder.cosines[memory.id]
        cosine = max(cosine, 0.0)
        score = context.settings.alpha * cosine
        signals = {"meaning": score}
        hits.append(RecallHit(memory, score, Source.VECTOR, tier, cosine, 0.0, signals=signals))
    hits.sort(key=lambda hit: -hit.cosine)
    return hits[: prepared.wanted], is_complete and not stages.degraded

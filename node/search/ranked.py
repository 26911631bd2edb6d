"""The hits of one query by descending score, before the rules on wording put them in order."""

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
from node.search.ranking.reader import Reader, Weigh, candidates_for
from node.search.stages import Stages
from storage.errors import ungrouped
from storage.hot.searcher import SPARE
from storage.kernels.search import Ranking, rank
from storage.kernels.tables import Scope
from storage.kernels.vectors import nearest
from storage.model import Resident
from storage.row_table import small_part
from storage.text.question import Question

ROUNDING: Final = 0.01
"""The largest error of a cosine from int8 codes."""


class SearchResult(NamedTuple):
    """The result of a search."""

    hits: list[RecallHit]
    question: Question
    """With the periods that were searched."""
    ranking: Ranking | None = None
    """None if the search came too late."""
    seeds: Sequence[Resident] = ()
    """In a search of the rows, the candidates whose neighbours count."""

    @property
    def weights(self) -> Mapping[str, float]:
        """The weight of each term of the question, if that is above 0."""
        weights = self.ranking.weights if self.ranking else ()
        return {x: y for x, y in zip(chain(*self.question.words), weights, strict=False) if y > 0}

    @property
    def has_any(self) -> bool:
        """Whether there were candidates, however weak."""
        return self.ranking is not None and bool(self.ranking.near or self.ranking.matched)


class Search:
    """The search of one query by meaning and words. It can be repeated for more hits."""

    def __init__(self, context: SearchContext, search: PreparedQuery, stages: Stages) -> None:
        self._context = context
        self._search = search
        self._stages = stages
        self._finder = Finder(context, search, stages, candidates_for(search, context.settings))
        self._weigh: Weigh | None = None
        self._is_prepared = False

    @property
    def speakers_in_rows(self) -> set[str]:
        """The speakers of the cold memories that PostgreSQL found in place of the cold index."""
        read = () if self._finder.rows is None else self._finder.rows.records
        return {x.details.who for x in read if x and x.details and x.details.who}

    async def ranked(self, limit: int, depth: int) -> SearchResult:
        """The best `depth` hits, for an answer of `limit`."""
        finder = self._finder
        if self._is_prepared or await finder.use_index(self._stages.seconds_left / 2):
            self._is_prepared = True
            with suppress(IndexFailed):
                return await self._ranked(limit, depth)
        finder.leave_index()
        self._is_prepared = True
        return await self._with_rows(limit, depth)

    async def _ranked(self, limit: int, depth: int, *, with_seeds: bool = False) -> SearchResult:
        context = self._context
        search = self._search
        finder = self._finder

        def call(scope: Scope) -> tuple[tuple[Ranking, Question], list[Row]]:
            reader = Reader(search, finder.record_of)
            query = reader.query(context.settings, limit, depth, scope.visible, self._weigh)
            ranking = rank(scope, query)
            seeds = ranking.seeds if with_seeds else []
            return (ranking, reader.question), [*(hit[:2] for hit in ranking.hits), *seeds]

        if (found := await finder.find(call)) is None:
            return SearchResult([], search.question)
        (ranking, question), records = found
        self._note(ranking)
        graph = context.residency.graph
        hits = {}
        for scored, memory in zip(ranking.hits, records, strict=False):
            if memory is not None and memory.id not in hits:  # rows may repeat residents
                hits[memory.id] = scored_hit(
                    memory, scored, "hot" if memory.id in graph else "cold"
                )
        seeds = [*filter(None, records[len(ranking.hits) :])] if with_seeds else ()
        return SearchResult([*hits.values()], question, ranking, seeds)

    def _note(self, ranking: Ranking) -> None:
        stages = self._stages
        if self._finder.has_vector:
            stages.note("hot", ranking.near_seconds, ranking.near)
            self._context.residency.graph.searcher.note_duration(ranking.near_seconds)
        if self._search.question.words:
            stages.note("words", ranking.word_seconds, ranking.matched)
        if self._finder.uses_index:
            stages.note("scan", 0.0, ranking.cold)

    async def _with_rows(self, limit: int, depth: int) -> SearchResult:
        """Search PostgreSQL for the cold memories, and rank its rows in a table of their own."""
        context = self._context
        search = self._search
        stages = self._stages
        residents = await self._ranked(limit, depth)
        found = rows.FoundRows(
            context, search, [x.memory for x in residents.hits], residents.weights
        )

        async def ranked(*, with_seeds: bool = False) -> SearchResult:
            memories = [*found.memories.values()]
            cosines = [*found.cosines.values()]
            part = small_part(memories, cosines, context.residency.words.mean_words)
            self._finder.rows = part
            self._weigh = found.weigh
            # While the graph is being filled, a memory may take two places: as resident and as row.
            twice = sum(each.id in context.residency.graph for each in memories)
            result = await self._ranked(limit, depth + min(twice, depth), with_seeds=with_seeds)
            return residents if result.ranking is None else result

        with ungrouped():
            async with trio.open_nursery() as nursery:
                if search.has_vector and context.residency.has_cold:
                    nursery.start_soon(stages.attempt, "cold", lambda: found.nearest(limit))
                if residents.weights:
                    nursery.start_soon(stages.attempt, "text", found.matching)
        if not context.residency.has_cold:
            return await ranked()
        if found.has_period_or_speaker:
            await stages.attempt("period", lambda: found.of_period_or_speaker(limit))
        first = await ranked(with_seeds=True)
        if not first.seeds:
            return first
        added = await stages.attempt("around", lambda: found.around(first.seeds))
        return await ranked() if added else first


async def by_vector(context: SearchContext, search: PreparedQuery) -> tuple[list[RecallHit], bool]:
    """The nearest memories with their exact cosines, and whether any cold ones were searched.

    Cold memories are found through the cold index, but never by a slow search of the rows.
    """
    started = time.perf_counter()
    searcher = context.residency.graph.searcher
    stages = Stages(trio.current_time() + context.settings.recall_deadline_s)
    finder = Finder(context, search, stages, search.wanted + SPARE, scored=True)

    def call(scope: Scope) -> tuple[list[float | None], list[Row]]:
        near = nearest(scope, search.vector, search.wanted + SPARE)
        least = near[: search.wanted][-1][2] - ROUNDING if near else 0.0
        finalists = [(part, row) for part, row, cosine in near if cosine >= least]
        own = [row for part, row in finalists if part.ids is None]
        exact = iter(searcher.exact_cosines(own, search.vector))
        return [next(exact) if part.ids is None else None for part, _ in finalists], finalists

    is_complete = await finder.use_index(context.settings.recall_deadline_s, with_words=False)
    try:
        found = await finder.find(call)
    except IndexFailed:
        finder.leave_index()
        found = await finder.find(call)
        is_complete = False
    searcher.note_duration(time.perf_counter() - started)
    hits = []
    alpha = context.settings.alpha
    for known, memory in zip(*found, strict=True) if found else ():
        if memory is not None:
            cosine = max(finder.cosines[memory.id] if known is None else known, 0.0)
            tier = "cold" if known is None else "hot"
            signals = {"meaning": alpha * cosine}
            hits.append(
                RecallHit(memory, alpha * cosine, Source.VECTOR, tier, cosine, 0.0, signals=signals)
            )
    hits.sort(key=lambda hit: -hit.cosine)
    return hits[: search.wanted], is_complete and not stages.degraded

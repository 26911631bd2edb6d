"""Searches in PostgreSQL, for cold memories while the cold index is not usable."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from itertools import chain
from typing import Final

import msgspec

from node.search.context import SearchContext
from node.search.prepared_query import PreparedQuery, ResidentFilter
from node.search.query import now_ms
from node.search.ranking.reader import candidates_for, word_pool
from storage.filters import Filters, readable_agents
from storage.kernels.scores import WINDOW_REACH
from storage.model import EPOCH, MemoryId, Resident, Viewer
from storage.row_table import is_ordered
from storage.rows.memory import memories
from storage.rows.memory.memories import FoundRow
from storage.rows.search import cold_rows, full_text, neighbours
from storage.users import GENERAL, NEW_USER
from storage.words.bm25 import term_weights

MIN_NEAREST_TURNS: Final = 40
"""At least this many rows are read if a speaker, a date or neighbours may raise their scores."""


class FoundRows:
    """Collects rows from PostgreSQL, which are then ranked together with the residents.

    `residents` are the best hits in RAM, and `weights` are the weights that the terms have there.
    """

    def __init__(
        self,
        context: SearchContext,
        prepared: PreparedQuery,
        residents: Sequence[Resident],
        weights: Mapping[str, float],
    ) -> None:
        self.memories: dict[MemoryId, Resident] = {}
        self.cosines: dict[MemoryId, float] = {}
        self._context = context
        self._prepared = prepared
        self._residents = residents
        self._weights = weights
        self._has_words = context.residency.has_words and not prepared.viewer.users.all_users
        """Whether RAM has the words of all residents that the viewer may see."""
        self._counts: Mapping[str, int] = {}
        self._total = 0

    def _add(self, rows: Iterable[FoundRow]) -> list[MemoryId]:
        context = self._context
        added = []
        for row in rows:
            if not (self._has_words and row.memory.id in context.residency.graph):
                self.memories[row.memory.id] = Resident.of(row.memory, context.node.node_id)
                self.cosines[row.memory.id] = row.cosine or 0.0
            added.append(row.memory.id)
        return added

    async def add_nearest(self, limit: int) -> list[MemoryId]:
        """Add the nearest rows. `limit` rows are enough if only the cosine can raise a score."""
        is_plain = self._prepared.question.is_plain and not any(
            map(is_ordered, self._residents[:1])
        )
        return await self._add_nearest_with(
            self._prepared.filters, limit if is_plain else max(limit, MIN_NEAREST_TURNS)
        )

    async def _add_nearest_with(self, filters: Filters, limit: int) -> list[MemoryId]:
        """The nearest general rows, and the nearest of the user's, which are compared exactly."""
        viewer = self._prepared.viewer
        rows: list[FoundRow] = []
        if viewer.users.general:
            general = replace(viewer, users=GENERAL if viewer.user_id is None else NEW_USER)
            rows += await self._nearest_general(general, filters, limit)
        if viewer.users != GENERAL:
            own = replace(viewer, users=viewer.users._replace(general=False))
            rows += await self._search_exactly(own, filters, limit)
        return self._add(rows)

    async def _nearest_general(
        self, viewer: Viewer, filters: Filters, limit: int
    ) -> Sequence[FoundRow]:
        context = self._context
        prepared = self._prepared
        if not filters.has_other_filters:  # a scan of the vectors alone is several times as fast
            general = msgspec.structs.replace(prepared, viewer=viewer, filters=filters)
            accept = ResidentFilter(general, now_ms(context))
            node_id = context.node.node_id
            agents = readable_agents(viewer, filters.agents)
            model = context.embedder.model_id
            rows, has_read_all = await context.db.read(
                cold_rows.nearest, prepared.vector, model, agents, 2 * limit
            )
            rows = [row for row in rows if accept(Resident.of(row.memory, node_id))]
            if has_read_all or len(rows) >= limit:
                return rows[:limit]
        return await self._search_exactly(viewer, filters, limit)

    async def _search_exactly(
        self, viewer: Viewer, filters: Filters, limit: int
    ) -> Sequence[FoundRow]:
        context = self._context
        prepared = self._prepared
        return await context.db.read(
            memories.search_vectors,
            prepared.vector,
            context.embedder.model_id,
            viewer,
            context.now(),
            limit=limit,
            filters=filters,
            superseded=prepared.superseded,
        )

    async def add_word_matches(self) -> list[MemoryId]:
        """Add the rows that match by words, and count the rows with each term."""
        context = self._context
        prepared = self._prepared
        viewer = prepared.viewer
        filters = prepared.filters
        db = context.db
        if viewer.user_id is None:
            total = await db.read(cold_rows.count, readable_agents(viewer, filters.agents))
        else:
            total = await db.read(memories.count_for_user, viewer, context.now())
        read = db.read if filters.is_indexed or viewer.user_id else db.read_committed
        rows, counts = await read(
            full_text.search,
            self._weights,
            prepared.vector,
            context.embedder.model_id,
            viewer,
            context.now(),
            limit=candidates_for(prepared, context.settings),
            alpha=context.settings.alpha,
            cap=context.settings.word_candidates,
            pool=word_pool(total),
            filters=filters,
            superseded=prepared.superseded,
            resident=context.residency.graph if self._has_words else (),
        )
        if not filters.has_other_filters:
            self._counts = counts
            self._total = total
        return self._add(rows)

    def weigh(self, counts: list[int], total: int) -> list[float]:
        """The weights of the terms among all rows, given their counts among those in RAM.

        PostgreSQL counts only up to a cap. The count of a more frequent term is extrapolated.
        """
        words = self._prepared.question.words
        cap = self._context.settings.word_candidates
        if not self._counts:
            return term_weights(words, counts, total)
        row_counts = []
        for term, count_in_ram in zip(chain(*words), counts, strict=True):
            counted = self._counts.get(term)
            if counted is None or counted >= cap:
                extrapolated = count_in_ram * self._total // max(total, 1)
                counted = max(counted or 0, extrapolated)
            row_counts.append(counted)
        return term_weights(words, row_counts, self._total)

    @property
    def has_period_or_speaker(self) -> bool:
        question = self._prepared.question
        is_named = question.periods or question.speakers
        return bool(is_named and question.words) and self._prepared.has_vector

    async def add_by_period_or_speaker(self, limit: int) -> list[MemoryId]:
        """Add the nearest rows of each period that the question names, and of its speakers."""
        question = self._prepared.question
        filters = self._prepared.filters
        known = (*self._residents, *self.memories.values())
        anchored = question.anchored(each.created_ms for each in known)
        wanted = []
        for period in dict.fromkeys((*question.periods, *anchored.periods)):
            since = _moment(period.start_ms)
            until = _moment(period.end_ms)
            since = max(since, filters.since or since)
            until = min(until, filters.until or until)
            wanted.append(replace(filters, since=since, until=until))
        if speakers := question.speakers & (filters.who or question.speakers):
            wanted.append(replace(filters, who=speakers))
        return [found for each in wanted for found in await self._add_nearest_with(each, limit)]

    async def add_neighbours(self, seeds: Sequence[Resident]) -> list[MemoryId]:
        """Add the rows next to `seeds` in their sequences."""
        context = self._context
        prepared = self._prepared
        rows = await context.db.read_committed(
            neighbours.around,
            seeds,
            WINDOW_REACH,
            prepared.vector,
            context.embedder.model_id,
            prepared.viewer,
            context.now(),
            superseded=prepared.superseded or prepared.as_of is not None,
            known=list(self.memories),
        )
        accept = ResidentFilter(prepared, now_ms(context))
        node_id = context.node.node_id
        return self._add(row for row in rows if accept(Resident.of(row.memory, node_id)))


def _moment(milliseconds: int) -> datetime:
    """The bound of a period as a time; an open end is far in the past or future."""
    return EPOCH + timedelta(milliseconds=max(min(milliseconds, 2**47), -(2**45)))

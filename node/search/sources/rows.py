"""Searches in PostgreSQL, for cold memories while the cold index is not usable.

The rows join the candidates from RAM through `Candidates.add_rows`.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

import msgspec

from node.memory.context import MemoryContext
from node.search.hits import word_pool
from node.search.prepared_query import PreparedQuery, ResidentFilter
from node.search.query import (
    has_words,
    now_ms,
)
from node.search.ranking.context import REACH
from node.search.sources.ram import (
    with_row_counts,
)
from node.search.sources.source import Matches
from storage.filters import Filters, readable_agents
from storage.model import MemoryId, Resident, Viewer
from storage.rows import cold_rows, full_text, memories, neighbours
from storage.rows.memories import FoundRow
from storage.users import GENERAL


async def nearest(
    context: MemoryContext, search: PreparedQuery, filters: Filters, limit: int
) -> Sequence[FoundRow]:
    """The nearest general rows, and the nearest of the user's, which are compared exactly."""
    viewer = search.viewer
    rows: list[FoundRow] = []
    if viewer.users.general:
        rows += await _nearest_general(
            context, search, replace(viewer, users=GENERAL), filters, limit
        )
    if viewer.users != GENERAL:
        rows += await context.db.read(
            memories.search_vectors,
            search.vector,
            context.embedder.model_id,
            replace(viewer, users=viewer.users._replace(general=False)),
            context.now(),
            limit=limit,
            filters=filters,
            superseded=search.superseded,
        )
    return rows


async def _nearest_general(
    context: MemoryContext, search: PreparedQuery, viewer: Viewer, filters: Filters, limit: int
) -> Sequence[FoundRow]:
    asked = search.vector, context.embedder.model_id, viewer, context.now()
    if not filters.has_other_filters:  # a scan of the vectors alone is several times as fast
        general = msgspec.structs.replace(search, viewer=viewer, filters=filters)
        accept, node_id = ResidentFilter(general, now_ms(context)), context.node.node_id
        agents = readable_agents(viewer, filters.agents)
        rows, is_all = await context.db.read(cold_rows.nearest, *asked[:2], agents, 2 * limit)
        rows = [row for row in rows if accept(Resident.of(row.memory, node_id))]
        if is_all or len(rows) >= limit:
            return rows[:limit]
    return await context.db.read(
        memories.search_vectors,
        *asked,
        limit=limit,
        filters=filters,
        superseded=search.superseded,
    )


async def matches(
    context: MemoryContext, search: PreparedQuery, words: Matches
) -> tuple[Sequence[FoundRow], Matches]:
    """The rows that match by words, and the residents' matches weighted by all rows."""
    user_id = search.viewer.user_id
    read = context.db.read if search.filters.is_indexed or user_id else context.db.read_committed
    if user_id is None:
        agents = readable_agents(search.viewer, search.filters.agents)
        total = await context.db.read(cold_rows.count, agents)
    else:
        total = await context.db.read(memories.count_for_user, search.viewer, context.now())
    rows, counts = await read(
        full_text.search,
        words.weights,
        search.vector,
        context.embedder.model_id,
        search.viewer,
        context.now(),
        limit=search.wanted,
        alpha=context.settings.alpha,
        cap=context.settings.word_candidates,
        pool=word_pool(total),
        filters=search.filters,
        superseded=search.superseded,
        resident=context.residency.graph if has_words(context, search) else (),
    )
    if counts and not search.filters.has_other_filters:
        words = with_row_counts(context, search, words, counts, total)
    return rows, words


async def around(
    context: MemoryContext,
    search: PreparedQuery,
    seeds: Sequence[Resident],
    known: Sequence[MemoryId],
) -> Sequence[FoundRow]:
    """The rows next to `seeds` in their sequences, except those `known`."""
    rows = await context.db.read_committed(
        neighbours.around,
        seeds,
        REACH,
        search.vector,
        context.embedder.model_id,
        search.viewer,
        context.now(),
        superseded=search.superseded or search.as_of is not None,
        known=known,
    )
    accept, node_id = ResidentFilter(search, now_ms(context)), context.node.node_id
    return [row for row in rows if accept(Resident.of(row.memory, node_id))]

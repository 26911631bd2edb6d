"""Reads memories for a context from every tier: first the columns of many, and then a few texts.

The hot graph and the cold index have the same columns, so cold memories cost only one query more.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from typing import Final, NamedTuple, TypeAlias

import numpy as np

from node.contexts.columns import Floats, ScopePlaces, id_of
from node.search.context import SearchContext
from node.search.finder import Finder
from node.search.prepared_query import PreparedQuery, ResidentFilter
from node.search.query import now_ms
from node.search.stages import Stages
from storage import row_table
from storage.cold.segment import Damaged, keys_of_ids
from storage.filters import NO_FILTERS, Filters, in_repository, passes
from storage.kernels.tables import Part, Scope
from storage.model import NO_DETAILS, MemoryId, Resident, Viewer
from storage.postgres.pool import Tx
from storage.row_table import is_ordered
from storage.rows.memory import memories, memory_lists, standing
from storage.rows.search import cold_rows
from storage.text.question import NO_QUESTION
from storage.text.standing import is_own_words
from storage.vectors.codes import quantised

MAX_NEWEST: Final = 200
"""The newest memories that a context always considers. While the cold index is being rebuilt, it
considers older cold ones only if they have a standing statement or a recall finds them."""
_NO_VECTOR: Final = np.zeros(0, np.float32)


class View(NamedTuple):
    """The rows that a viewer sees. It is valid while the graph's lock is held."""

    scope: Scope
    given: ScopePlaces
    """The places of `Tables.given`."""
    unindexed: ScopePlaces
    """The places of the memories that no index has, such as the hits of other nodes."""


FindIds: TypeAlias = Callable[[Tx], Awaitable[Sequence[MemoryId]]]


def resident_turns(
    context: SearchContext, viewer: Viewer, sequence: str, position: int, reach: int
) -> list[Resident]:
    """The viewer's own resident turns up to `reach` from a position, in their order."""
    searcher = context.residency.graph.searcher
    label = row_table.sequence_label(viewer.agent_id, viewer.user_id, sequence)
    everything_visible = PreparedQuery(
        vector=_NO_VECTOR, wanted=0, viewer=viewer, filters=NO_FILTERS, superseded=False
    )
    mask = context.masks.of(everything_visible)
    with searcher.lock:
        scope = Scope(searcher.parts(mask, NO_FILTERS), now_ms(context))
        places = scope.around(
            np.array([label], np.int64),
            np.array([position], np.int32),
            reach,
            in_shared_parts=viewer.user_id is None,
        )
        records = scope.memories_at(places)
    turns: list[Resident] = [each for each in records if each.project_id == viewer.project]
    return sorted(turns, key=lambda each: (each.details or NO_DETAILS).position or 0)


class Tables:
    """The memories of one viewer.

    `queries` are those of the context's recalls. The `given` memories, such as their hits, have
    been read already and need not pass the filters.
    """

    def __init__(
        self,
        context: SearchContext,
        viewer: Viewer,
        filters: Filters,
        queries: Sequence[PreparedQuery],
        given: Sequence[Resident],
        *,
        superseded: bool = False,
    ) -> None:
        self.context = context
        self.viewer = viewer
        self.filters = filters
        self.queries = queries
        self.given = {each.id: each for each in given}
        # What people say about themselves holds in every repository.
        anywhere = filters if filters.repository is None else replace(filters, repository=None)
        prepared = PreparedQuery(
            vector=_NO_VECTOR,
            wanted=0,
            viewer=viewer,
            filters=anywhere,
            superseded=superseded or filters.as_of is not None,
            question=queries[-1].question if queries else NO_QUESTION,
            writes=queries[0].writes if queries else None,
        )
        self._finder = Finder(context, prepared, Stages(deadline=np.inf), wanted=0)
        self._passes_anywhere = ResidentFilter(prepared, now_ms(context))
        self.may_have_general = True
        """False once the rows have shown that the viewer sees only a user's memories."""
        self.is_without_index = False
        """Whether there are cold memories, and their index was not usable."""
        self.lacks_older = False
        """Whether the cold index was not usable, and older memories were left out for that."""

    def with_superseded(self) -> Tables:
        """The same memories, and those that they have replaced."""
        given = list(self.given.values())
        return Tables(self.context, self.viewer, self.filters, self.queries, given, superseded=True)

    async def columns[T](self, copy: Callable[[View], T], find_without_index: FindIds) -> T:
        """Return what `copy` takes from the rows.

        While the cold index is not usable, its place is taken by the given memories, the pinned
        ones, and those that `find_without_index` returns.
        """
        context = self.context
        deadline_s = context.settings.recall_deadline_s
        if await self._finder.use_index(deadline_s):
            try:
                copied = self._copy(copy, {})
                if not self._finder.may_have_missed_evicted():
                    return copied
                if await self._finder.index_new_memories(deadline_s):
                    return self._copy(copy, {})
            except (Damaged, IndexError) as error:
                if not self._finder.uses_index:
                    raise
                context.cold.report_damage(error)
        self._finder.leave_index()
        if not context.residency.has_cold:
            return self._copy(copy, {})
        self.is_without_index = True
        cold = {}
        for row in await context.db.read(self._rows_without_index, find_without_index):
            record = Resident.of(row.memory, context.node.node_id)
            if record.id in self.given or self._passes_anywhere(record):
                cold[record.id] = (record, row.vector)
        return self._copy(copy, cold)

    def _copy[T](
        self, copy: Callable[[View], T], cold: dict[MemoryId, tuple[Resident, Floats]]
    ) -> T:
        """Call `copy` with the rows of the indexes, and of these records and vectors."""
        residency = self.context.residency
        searcher = residency.graph.searcher
        postings = residency.postings() if self.queries else ()
        with searcher.lock:
            scope = self._finder.scope(self._finder.parts(postings))
            given = self._places_of_given(scope)
            outside = {key: each for key, each in cold.items() if not searcher.is_resident(key)}
            located = {*map(id_of, scope.memories_at(given)), *outside}
            no_vector = np.zeros(self.context.embedder.dimension, np.float32)
            outside |= {
                key: (each, no_vector) for key, each in self.given.items() if key not in located
            }
            if not outside:
                self.may_have_general = not all(part.is_personal for part in scope.parts)
                return copy(View(scope, given, unindexed=given[:0]))
            part = _part_of(list(outside.values()))
            scope = self._finder.scope([*scope.parts, part])
            added = scope.places_of(part.table, range(len(outside)))
            given = np.append(given, added[[key in self.given for key in outside]])
            return copy(View(scope, given, added))

    def _places_of_given(self, scope: Scope) -> ScopePlaces:
        searcher = self.context.residency.graph.searcher
        rows = searcher.rows_of(self.given) if self._finder.uses_residents else []
        found = [scope.places_of(searcher.table, rows)]
        if len(rows) < len(self.given):
            keys = keys_of_ids(self.given)
            for table in {part.table for part in scope.parts if part.ids is not None}:
                stored = table.arrays["keys"]
                nearest = stored.searchsorted(keys)
                equal = nearest[stored.take(nearest, mode="clip") == keys]
                found.append(scope.places_of(table, equal.tolist()))
        return np.concatenate(found)

    async def _rows_without_index(self, tx: Tx, find: FindIds) -> Sequence[memories.StoredMemory]:
        context = self.context
        await standing.reuse_plans(tx)
        pinned = await standing.pinned(tx, self.viewer, context.now(), self.filters.as_of)
        ids = {*self.given, *pinned, *await find(tx)}
        cold = [each for each in ids if each not in context.residency.graph]
        return await memories.with_vectors(tx, cold, context.embedder.model_id)

    async def newest_ids(self, tx: Tx) -> list[MemoryId]:
        """For `find_without_index`: the newest memories that pass the filters."""
        await standing.allow_all_plans(tx)
        now = self.context.now()
        rows = await memory_lists.page(tx, self.viewer, now, limit=MAX_NEWEST, filters=self.filters)
        self.lacks_older |= len(rows) == MAX_NEWEST
        return [each.id for each in rows]

    async def neighbours_of(self, tx: Tx, ids: Sequence[MemoryId], reach: int) -> list[MemoryId]:
        """For `find_without_index`: the turns up to `reach` from these and the given memories."""
        await standing.allow_all_plans(tx)
        now = self.context.now()
        rows = await memory_lists.visible_by_ids(tx, ids, self.viewer, now, superseded=True)
        records = [Resident.of(each, self.context.node.node_id) for each in rows]
        turns = list(filter(is_ordered, (*self.given.values(), *records)))
        around = await memory_lists.around(tx, turns, reach, self.viewer, now) if turns else []
        return [row.id for rows in around for row in rows]

    async def allowed_records(self, wanted: Sequence[Resident | MemoryId]) -> list[Resident | None]:
        """The record of each memory; None for one that is gone or fails the filters."""
        records = await self.records(wanted)
        return [each if each and self._is_allowed(each) else None for each in records]

    async def records_of(
        self, wanted: Sequence[Resident | MemoryId], filters: Filters
    ) -> dict[MemoryId, Resident]:
        """The records of those memories that are still there, and pass exactly these filters."""
        was_removed = self.context.residency.was_removed
        records = [each for each in await self.records(wanted) if each and not was_removed(each.id)]
        is_filtered = filters != NO_FILTERS
        return {each.id: each for each in records if not is_filtered or passes(each, filters)}

    async def records(self, wanted: Sequence[Resident | MemoryId]) -> list[Resident | None]:
        """The record of each memory, in any repository; None for a cold one that is gone."""
        context = self.context
        found = self.given
        cold = [each for each in wanted if isinstance(each, bytes) and each not in found]
        if cold:
            rows = await context.db.read_committed(
                cold_rows.plain_records, cold, context.node.node_id
            )
            found = found | {each.id: each for each in rows if self._passes_anywhere(each)}
        return [found.get(each) if isinstance(each, bytes) else each for each in wanted]

    def _is_allowed(self, memory: Resident) -> bool:
        """Check what the columns know only by a hash, or not at all."""
        if self.context.residency.was_removed(memory.id):
            return False
        if self.filters is NO_FILTERS or memory.id in self.given:
            return True
        repository = self.filters.repository
        if repository is not None and not in_repository(memory, repository):
            is_own = memory.agent_id == self.viewer.agent_id
            if not (is_own and is_own_words(memory.details or NO_DETAILS)):
                return False
        return self._passes_anywhere(memory)


def _part_of(rows: Sequence[tuple[Resident, Floats]]) -> Part:
    """A table for memories that no index has, such as the hits of other nodes."""
    records = [record for record, _ in rows]
    codes, scales = quantised(np.array([vector for _, vector in rows]))
    no_cosines = np.zeros(len(rows), np.float32)
    return row_table.small_part(records, no_cosines, 0.0, {"codes": codes, "scales": scales})

"""Reads the candidates of a context from the row table, and from PostgreSQL if some are cold."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import replace
from itertools import compress
from typing import Final

import numpy as np

from node.search.context import SearchContext
from node.search.prepared_query import PreparedQuery, ResidentFilter
from node.search.query import now_ms
from node.sessions.candidates import Candidates, Floats, Mask
from storage import row_table
from storage.cold.parts import Selection
from storage.cold.segment import Damaged
from storage.filters import NO_FILTERS, Filters, in_repository, passes
from storage.kernels.tables import Part, Scope
from storage.kernels.vectors import cosines
from storage.model import NO_DETAILS, MemoryId, Resident, Viewer, Visibility
from storage.postgres.pool import Tx
from storage.row_table import ANY_STANDING, LISTED, PINNED, SPOKEN, is_ordered
from storage.rows.memory import memories, memory_lists, standing
from storage.text.standing import is_own_words

NEAREST: Final = 1_500
"""Of a longer history, only so many memories are candidates: those nearest to the prompt."""
NEWEST: Final = 1_000
"""Cold memories are candidates if they are among so many of the newest, or if a recall finds them.
"""
_NO_VECTOR: Final = np.zeros(0, np.float32)
_NO_ROWS: Final = np.empty(0, np.int32)


def resident_turns(
    context: SearchContext, viewer: Viewer, sequence: str, position: int, reach: int
) -> list[Resident]:
    """The viewer's own resident turns up to `reach` from a position, in their order."""
    searcher = context.residency.graph.searcher
    label = row_table.sequence_label(viewer.agent_id, viewer.user_id, sequence)
    mask = context.masks.of(PreparedQuery(_NO_VECTOR, 0, viewer, NO_FILTERS, False))
    with searcher.lock:
        scope = Scope(searcher.parts(mask, NO_FILTERS), now_ms(context))
        found = scope.around([(label, position)], reach, in_shared_parts=viewer.user_id is None)
        turns: list[Resident] = [part.records[row] for part, row in found]
    turns = [each for each in turns if each.project_id == viewer.project]
    return sorted(turns, key=lambda each: (each.details or NO_DETAILS).position or 0)


async def read_candidates(
    context: SearchContext,
    viewer: Viewer,
    filters: Filters,
    prompts: Sequence[Floats],
    given: Sequence[Resident],
) -> Candidates:
    """The history and the profile, and the memories `given` with the turns next to them.

    `prompts` are unit vectors; without any, a long history is cut to its newest memories.
    """
    reading = _Reading(context, viewer, filters, given)
    cold: Sequence[memories.StoredMemory] = ()
    if context.residency.has_cold and (ids := await reading.cold_ids()):
        cold = await context.db.read(memories.with_vectors, ids, context.embedder.model_id)
        context.residency.want(each.memory.id for each in cold)  # for the next prompt
    return reading.candidates(prompts, cold)


def _turns_of(described: row_table.Described) -> list[tuple[int, int]]:
    """The sequence label and position of those rows that have one."""
    turns = described[described["sequences"] != 0]
    return [*zip(turns["sequences"].tolist(), turns["positions"].tolist(), strict=True)]


class _Reading:
    """The rows of one context."""

    def __init__(
        self, context: SearchContext, viewer: Viewer, filters: Filters, given: Sequence[Resident]
    ) -> None:
        self._context, self._viewer, self._filters = context, viewer, filters
        self._given = {each.id: each for each in given}
        self._now_ms, self._superseded = now_ms(context), filters.as_of is not None
        search = PreparedQuery(_NO_VECTOR, 0, viewer, filters, self._superseded)
        self._mask = context.masks.of(search)
        self._passes = ResidentFilter(search, self._now_ms)
        own = Filters(agents=frozenset([viewer.agent_id]) & (filters.agents or {viewer.agent_id}))
        self._own = PreparedQuery(_NO_VECTOR, 0, viewer, own, self._superseded)
        """What the agent itself has stored."""
        self._searcher = context.residency.graph.searcher

    def _history(self, everyones: Sequence[Part], agents: Sequence[Part]) -> Sequence[Part]:
        """Of the parts that the viewer sees, and of those of its agent, the history's."""
        if self._viewer.user_id is not None:
            return [each for each in everyones if each.is_personal]
        return agents if self._own.filters.agents else ()

    @property
    def _traits(self) -> int:
        """A row of the history's parts that has any of these can be a candidate."""
        return SPOKEN | ANY_STANDING if self._viewer.user_id is None else LISTED

    def _turns(self, memories: Iterable[Resident]) -> list[tuple[int, int]]:
        return [
            (row_table.sequence_label(each.agent_id, x.user_id, x.sequence), x.position)
            for each in memories
            if (x := each.details) and x.sequence is not None and x.position is not None
        ]

    async def cold_ids(self) -> list[MemoryId]:
        """The cold memories that may be candidates."""
        context = self._context
        found = {*self._given}
        try:
            if await context.cold.try_catch_up(context.settings.recall_deadline_s / 2):
                with self._searcher.lock:
                    found.update(self._in_index())
            else:
                found.update(await context.db.read(self._in_rows))
        except (Damaged, IndexError) as error:
            context.cold.report_damage(error)
            found.update(await context.db.read(self._in_rows))
        return [each for each in found if each not in context.residency.graph]

    def _in_index(self) -> list[MemoryId]:
        assert self._context.cold.cold_marks is not None
        segments, viewer = self._context.cold.cold_marks.segments(), self._viewer

        def parts_of(filters: Filters) -> list[Part]:
            return Selection(viewer, filters, self._superseded, True).parts(segments)

        if not (parts := parts_of(Filters(agents=self._filters.agents))):
            return []
        scope, found = Scope(parts, self._now_ms), list[MemoryId]()
        turns = self._turns(self._given.values()) + self._resident_statements()
        for part in parts:
            found += [each.tobytes() for each in part.ids[scope.with_traits(part, PINNED)]]
        history = self._history(
            parts, parts_of(self._own.filters) if viewer.user_id is None else ()
        )
        rows = [(part, scope.with_traits(part, self._traits)) for part in history]
        if rows:
            ids = np.concatenate([part.ids[own] for part, own in rows])
            described = np.concatenate([row_table.described_rows(x.table, own) for x, own in rows])
            newest = np.argsort(-described["created"], kind="stable")
            weights = row_table.standing_weights(described["traits"][newest])
            chosen = [
                newest[weights == x][: 2 * most] for x, most in standing.MOST_STATEMENTS.items()
            ]
            found += [each.tobytes() for each in ids[np.concatenate([newest[:NEWEST], *chosen])]]
            turns += _turns_of(described[np.concatenate(chosen)])
        return found + [part.ids[row].tobytes() for part, row in scope.around(turns, 1)]

    def _resident_statements(self) -> list[tuple[int, int]]:
        """The resident turns with statements, whose question or answer may be cold."""
        scope = Scope((), self._now_ms)
        parts = self._resident_history(self._searcher.parts(self._mask, NO_FILTERS))
        rows = [
            row_table.described_rows(x.table, scope.with_traits(x, ANY_STANDING)) for x in parts
        ]
        return [turn for each in rows for turn in _turns_of(each)]

    def _resident_history(self, everyones: Sequence[Part]) -> Sequence[Part]:
        if self._viewer.user_id is not None:
            return self._history(everyones, ())
        return self._history(
            (), self._searcher.parts(self._context.masks.of(self._own), NO_FILTERS)
        )

    async def _in_rows(self, tx: Tx) -> list[MemoryId]:
        """What `_in_index` would find, and residents too."""
        viewer, now, filters = self._viewer, self._context.now(), self._filters
        await standing.reuse_plans(tx)
        found = await standing.history(tx, viewer, NEWEST)
        found += await standing.pinned(tx, viewer, now, filters.as_of)
        stating = await standing.with_statements(tx, viewer, now, filters.as_of, filters.repository)
        await standing.allow_all_plans(tx)
        found += stating
        said = await memory_lists.visible_by_ids(tx, stating, viewer, now, superseded=True)
        records = [Resident.of(each, self._context.node.node_id) for each in said]
        if turns := [*filter(is_ordered, (*self._given.values(), *records))]:
            around = await memory_lists.around(tx, turns, 1, viewer, now)
            found += [row.id for rows in around for row in rows]
        return found

    def candidates(
        self, prompts: Sequence[Floats], cold: Sequence[memories.StoredMemory]
    ) -> Candidates:
        """The candidates among the residents, these cold memories, and the given ones."""
        context, given = self._context, self._given
        others = {x.memory.id: Resident.of(x.memory, context.node.node_id) for x in cold} | given
        with self._searcher.lock:
            records, described, vectors = self._residents(prompts, others.values())
        ids = {each.id for each in records}
        is_visible = ResidentFilter(
            PreparedQuery(_NO_VECTOR, 0, self._viewer, NO_FILTERS, self._superseded), self._now_ms
        )
        extra = [
            x for key, x in others.items() if key not in ids and (key in given or is_visible(x))
        ]
        if extra:
            known = {row.memory.id: row.vector for row in cold}
            unknown = np.zeros(context.embedder.dimension, np.float32)
            records, described = records + extra, np.append(described, row_table.describe(extra))
            vectors = np.vstack((vectors, [known.get(each.id, unknown) for each in extra]))

        is_kept = described["traits"] & LISTED > 0
        if extra or context.residency.removing:
            is_kept &= ~np.array([context.residency.was_removed(x.id) for x in records], np.bool_)
        places = np.flatnonzero(is_kept & (described["traits"] & PINNED > 0))
        pinned = self._pinned(records[at] for at in places.tolist())
        stating = self._stating(records, described, is_kept)
        if self._filters is not NO_FILTERS:
            passed = [x.id in given or x.id in stating or self._passes(x) for x in records]
            is_kept &= np.array(passed, np.bool_)
        if not is_kept.all():
            records = [*compress(records, is_kept.tolist())]
            described, vectors = described[is_kept], vectors[is_kept]
        return Candidates(records, described, vectors, self._viewer, pinned, stating)

    def _residents(
        self, prompts: Sequence[Floats], others: Iterable[Resident]
    ) -> tuple[list[Resident], row_table.Described, Floats]:
        """Records, rows and vectors of the residents that may be candidates. Needs the lock.

        `others` are the given and the cold candidates, whose neighbours may be resident.
        """
        searcher, viewer = self._searcher, self._viewer
        parts = searcher.parts(self._mask, NO_FILTERS)
        scope, table, records = Scope(parts, self._now_ms), searcher.table, searcher.records
        own = [scope.with_traits(each, self._traits) for each in self._resident_history(parts)]
        history = rows = own[0] if own else _NO_ROWS
        chosen, turns = [*others], list[tuple[int, int]]()
        if len(history) > NEAREST:
            if prompts:
                values = np.max([cosines(table, history, each) for each in prompts], axis=0)
            else:
                values = table.arrays["created"].take(history)
            nearest = history[np.argpartition(-values, NEAREST)[:NEAREST]]
            rows = np.append(
                nearest, history[table.arrays["traits"].take(history) & ANY_STANDING > 0]
            )
            turns = _turns_of(row_table.described_rows(table, rows))
        elif viewer.user_id is not None:  # the history has the neighbours of the user's turns
            chosen = [each for each in chosen if each.user_id is None]
        more = [row for _, row in scope.around(turns + self._turns(chosen), 1)]
        more += searcher.rows_of(self._given)
        pinned = [scope.with_traits(each, PINNED) for each in parts]
        rows = np.unique(np.concatenate([rows, *pinned, np.array(more, np.int32)]))
        codes, scales = (table.arrays[name].take(rows, axis=0) for name in ("codes", "scales"))
        found = [records[row] for row in rows.tolist()]
        return found, row_table.described_rows(table, rows), codes * scales[:, np.newaxis]

    def _pinned(self, found: Iterable[Resident]) -> list[Resident]:
        """The agent's pinned memories and its team's pinned constraints, the user's first."""
        agent_id = self._viewer.agent_id
        chosen = [
            each
            for each in found
            if each.agent_id == agent_id
            or (each.type == "constraint" and each.visibility is Visibility.GLOBAL)
        ]
        chosen.sort(key=lambda x: (x.user_id is None, -x.importance, -x.created_ms, x.id))
        return [each for each in chosen[: standing.MOST] if passes(each, self._filters)]

    def _stating(
        self, records: Sequence[Resident], described: row_table.Described, among: Mask
    ) -> set[MemoryId]:
        """The newest memories with standing statements of each weight, and the given ones.

        With a repository, its own and all others are counted apart.
        """
        viewer, filters, repository = self._viewer, self._filters, self._filters.repository
        anywhere = filters if repository is None else replace(filters, repository=None)
        weights = row_table.standing_weights(described["traits"]) * among
        places = np.flatnonzero(weights)
        places = places[np.argsort(-described["created"][places], kind="stable")]
        counts, found = Counter[tuple[int, bool]](), set()
        for at, weight in zip(places.tolist(), weights[places].tolist(), strict=True):
            memory = records[at]
            details = memory.details or NO_DETAILS
            if memory.agent_id != viewer.agent_id or details.user_id != viewer.user_id:
                continue
            group = weight, repository is None or in_repository(memory, repository)
            if memory.id not in self._given:
                if counts[group] >= standing.MOST_STATEMENTS[weight]:
                    continue
                # What people say about themselves holds in every repository.
                applied = anywhere if repository is None or is_own_words(details) else filters
                if applied is not NO_FILTERS and not passes(memory, applied):
                    continue
            counts[group] += 1
            found.add(memory.id)
        return found

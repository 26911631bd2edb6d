"""Reads the candidates of a context: first the columns of all, and then the texts of the best.

The hot graph and the cold index have the same columns, so a cold history costs only one query more.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

import numpy as np
from numpy.typing import NDArray

from node.contexts.history.candidates import Candidates, Columns, Floats, Mask, id_of
from node.contexts.work.team_rows import ScopePlaces, TeamReader, column_at
from node.contexts.work.team_turns import Team
from node.search.context import SearchContext
from node.search.finder import Finder
from node.search.prepared_query import PreparedQuery, ResidentFilter
from node.search.query import now_ms
from node.search.stages import Stages
from storage import filter_columns, row_table
from storage.cold.segment import Damaged, keys_of_ids
from storage.filters import NO_FILTERS, Filters, in_repository
from storage.kernels.tables import Part, Scope
from storage.kernels.vectors import cosines_at
from storage.kernels.words import words_held
from storage.model import NO_DETAILS, MemoryId, Resident, Viewer
from storage.postgres.pool import Tx
from storage.row_table import ANY_STANDING, LISTED, PINNED, SPOKEN, is_ordered
from storage.rows.memory import memories, memory_lists, standing
from storage.rows.search import cold_rows
from storage.text.passages import searched_words
from storage.text.question import NO_QUESTION
from storage.text.standing import is_own_words
from storage.vectors.codes import quantised

MAX_NEAREST: Final = 1_500
"""Of a longer history, only this many memories nearest to the prompt are candidates."""
MAX_NEWEST: Final = 200
"""This many of the newest memories are candidates too. While the cold index is being rebuilt, older
cold memories are candidates only if they have a standing statement or a recall finds them."""
_NO_VECTOR: Final = np.zeros(0, np.float32)
_READ_COLUMNS: Final = tuple(name for name in row_table.COLUMNS if name not in ("expires", "tags"))


def resident_turns(
    context: SearchContext, viewer: Viewer, sequence: str, position: int, reach: int
) -> list[Resident]:
    """The viewer's own resident turns up to `reach` from a position, in their order."""
    searcher = context.residency.graph.searcher
    label = row_table.sequence_label(viewer.agent_id, viewer.user_id, sequence)
    mask = context.masks.of(PreparedQuery(_NO_VECTOR, 0, viewer, NO_FILTERS, False))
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


def _are_listed(scope: Scope, places: ScopePlaces) -> Mask:
    return column_at(scope, "traits", places) & LISTED > 0


def _highest(places: ScopePlaces, values: NDArray[np.generic], count: int) -> ScopePlaces:
    return places if len(places) <= count else places[values.argpartition(-count)[-count:]]


class CandidateReader:
    """Reads the history and the profile, and the memories `given` with the turns next to them.

    `queries` are those of the context's recalls. The given memories need not pass the filters.
    """

    def __init__(
        self,
        context: SearchContext,
        viewer: Viewer,
        filters: Filters,
        queries: Sequence[PreparedQuery],
        given: Sequence[Resident],
        team: TeamReader | None = None,
    ) -> None:
        self._context = context
        self._viewer = viewer
        self._filters = filters
        self._queries = queries
        self._given = {each.id: each for each in given}
        self._team = team
        # What people say about themselves holds in every repository.
        anywhere = filters if filters.repository is None else replace(filters, repository=None)
        writes = queries[0].writes if queries else None
        question = queries[-1].question if queries else NO_QUESTION
        prepared = PreparedQuery(
            _NO_VECTOR, 0, viewer, anywhere, filters.as_of is not None, question, writes=writes
        )
        self._finder = Finder(context, prepared, Stages(np.inf), 0)
        self._passes_anywhere = ResidentFilter(prepared, now_ms(context))
        self.lacks_older_history = False
        """Whether the cold index was not usable, and the history is longer than MAX_NEWEST."""

    async def read_columns(self) -> Candidates:
        """The candidates. Only the given ones have been read."""
        columns = await self._columns_of_all_tiers()
        if self._team is not None and (turns := await self._team.add_repetitions(self._records)):
            self._given |= {each.id: each for each in turns}
            columns = await self._columns_of_all_tiers()
        if filter_columns.needs_records(self._filters):
            records = await self._allowed_records(columns.memories)
            columns = columns.subset(np.flatnonzero([each is not None for each in records]))
            columns = columns._replace(memories=list(filter(None, records)))
        return Candidates(columns, self._viewer, self._given, self._filters.repository)

    async def read_texts(self, candidates: Candidates, wanted: Mask) -> None:
        """Give the wanted candidates their records, unless those are gone or fail the filters."""
        places = np.flatnonzero(wanted & ~candidates.is_read).tolist()
        memories = [candidates.columns.memories[at] for at in places]
        candidates.add_records(places, await self._allowed_records(memories))

    async def read_team(self) -> Team | None:
        """The conversations that `read_columns` has found, with their records; None without any."""
        return None if self._team is None else await self._team.read(self._records)

    async def _allowed_records(
        self, wanted: Sequence[Resident | MemoryId]
    ) -> list[Resident | None]:
        records = await self._records(wanted)
        return [each if each and self._is_allowed(each) else None for each in records]

    async def _records(self, wanted: Sequence[Resident | MemoryId]) -> list[Resident | None]:
        context = self._context
        found = self._given
        cold = [each for each in wanted if isinstance(each, bytes) and each not in found]
        if cold:
            rows = await context.db.read_committed(
                cold_rows.plain_records, cold, context.node.node_id
            )
            found = found | {each.id: each for each in rows if self._passes_anywhere(each)}
        return [found.get(each) if isinstance(each, bytes) else each for each in wanted]

    def _is_allowed(self, memory: Resident) -> bool:
        """Check what the columns know only by a hash, or not at all."""
        if self._context.residency.was_removed(memory.id):
            return False
        if self._filters is NO_FILTERS or memory.id in self._given:
            return True
        repository = self._filters.repository
        if repository is not None and not in_repository(memory, repository):
            is_own = memory.agent_id == self._viewer.agent_id
            if not (is_own and is_own_words(memory.details or NO_DETAILS)):
                return False
        return self._passes_anywhere(memory)

    # --- the columns -------------------------------------------------------------------------

    async def _columns_of_all_tiers(self) -> Columns:
        context = self._context
        deadline_s = context.settings.recall_deadline_s
        if await self._finder.use_index(deadline_s):
            try:
                columns = self._columns({})
                if not self._finder.may_have_missed_evicted():
                    return columns
                if await self._finder.index_new_memories(deadline_s):
                    return self._columns({})
            except (Damaged, IndexError) as error:
                if not self._finder.uses_index:
                    raise
                context.cold.report_damage(error)
        self._finder.leave_index()
        if not context.residency.has_cold:
            return self._columns({})
        cold = {}
        for row in await context.db.read(self._rows_without_index):
            record = Resident.of(row.memory, context.node.node_id)
            if record.id in self._given or self._passes_anywhere(record):
                cold[record.id] = (record, row.vector)
        return self._columns(cold)

    def _columns(self, unindexed: dict[MemoryId, tuple[Resident, Floats]]) -> Columns:
        """The columns of the candidates in the indexes, and of these records and vectors."""
        residency = self._context.residency
        searcher = residency.graph.searcher
        postings = residency.words.postings() if self._queries else ()
        with searcher.lock:
            scope = self._finder.scope(self._finder.parts(postings))
            history, is_whole = self._history(scope)
            pinned = scope.with_traits(PINNED)
            given = self._places_of_given(scope)

            outside_indexes = {
                key: each for key, each in unindexed.items() if not searcher.is_resident(key)
            }
            located = {*map(id_of, scope.memories_at(given)), *outside_indexes}
            no_vector = np.zeros(self._context.embedder.dimension, np.float32)
            outside_indexes |= {
                key: (each, no_vector) for key, each in self._given.items() if key not in located
            }
            if outside_indexes:
                part = _part_of(list(outside_indexes.values()))
                scope = self._finder.scope([*scope.parts, part])
                added = scope.places_of(part.table, range(len(outside_indexes)))
                given = np.append(given, added[[key in self._given for key in outside_indexes]])
                history = np.append(history, added)

            if self._team is not None:
                self._team.find(scope, given)
            neighbours = self._neighbours(scope, given if is_whole else np.append(given, history))
            places = np.sort(np.concatenate([history, pinned, given, neighbours]))
            is_kept = _are_listed(scope, places)
            is_kept[1:] &= places[1:] != places[:-1]
            return self._copy_columns(scope, places[is_kept], given)

    def _history(self, scope: Scope) -> tuple[ScopePlaces, bool]:
        """The candidates from the viewer's history, and whether they are all of that history."""
        needs_only_statements = self._filters.repository is not None
        if self._viewer.user_id is None:
            traits = ANY_STANDING if needs_only_statements else SPOKEN | ANY_STANDING
            places = scope.with_traits(traits)
            of_agent = filter_columns.AGENT.one_of([self._viewer.agent_id])
            places = places[of_agent.among(column_at(scope, of_agent.column, places))]
        else:
            traits = ANY_STANDING if needs_only_statements else LISTED
            places = scope.with_traits(traits, in_shared_parts=False)
        if needs_only_statements or len(places) <= MAX_NEAREST:
            return places, not needs_only_statements

        created = column_at(scope, "created", places)
        prompts = [each.vector for each in self._queries if each.has_vector]
        chosen = [_highest(places, created, MAX_NEWEST if prompts else MAX_NEAREST)]
        if prompts:
            nearness = np.max([cosines_at(scope, places, each) for each in prompts], axis=0)
            chosen.append(_highest(places, nearness, MAX_NEAREST))
        chosen.append(places[column_at(scope, "traits", places) & ANY_STANDING > 0])
        return np.concatenate(chosen), False

    def _places_of_given(self, scope: Scope) -> ScopePlaces:
        searcher = self._context.residency.graph.searcher
        rows = searcher.rows_of(self._given) if self._finder.uses_residents else []
        found = [scope.places_of(searcher.table, rows)]
        if len(rows) < len(self._given):
            keys = keys_of_ids(self._given)
            for table in {part.table for part in scope.parts if part.ids is not None}:
                stored = table.arrays["keys"]
                nearest = stored.searchsorted(keys)
                equal = nearest[stored.take(nearest, mode="clip") == keys]
                found.append(scope.places_of(table, equal.tolist()))
        return np.concatenate(found)

    def _neighbours(self, scope: Scope, places: ScopePlaces) -> ScopePlaces:
        has_general = self._viewer.user_id is None or any(
            each.user_id is None and is_ordered(each) for each in self._given.values()
        )
        sequences = scope.copy_column("sequences", places, np.empty(len(places), np.int64))
        positions = scope.copy_column("positions", places, np.empty(len(places), np.int32))
        return scope.around(sequences, positions, 1, in_shared_parts=has_general)

    def _copy_columns(self, scope: Scope, places: ScopePlaces, given: ScopePlaces) -> Columns:
        """The columns at ascending places, in the order in which the memories were created."""
        is_given = np.zeros(len(places), np.bool_)
        is_given[places.searchsorted(given[_are_listed(scope, given)])] = True
        keys = [column_at(scope, name, places) for name in ("positions", "sequences", "created")]
        order = np.lexsort(keys)
        places = places[order]
        codes = np.empty((len(places), self._context.embedder.dimension), np.int8)
        questions = dict.fromkeys(
            searched_words(each.question.topic_words) for each in self._queries
        )
        return Columns(
            scope.memories_at(places),
            is_given[order],
            {name: column_at(scope, name, places) for name in _READ_COLUMNS},
            scope.copy_column("codes", places, codes),
            scope.copy_column("scales", places, np.empty(len(places), np.float32)),
            {words: words_held(scope, words, places) for words in questions},
        )

    async def _rows_without_index(self, tx: Tx) -> Sequence[memories.StoredMemory]:
        """The cold candidates that PostgreSQL can find quickly."""
        context = self._context
        viewer = self._viewer
        filters = self._filters
        now = context.now()
        await standing.reuse_plans(tx)
        ids = [*self._given, *await standing.pinned(tx, viewer, now, filters.as_of)]
        if filters.repository is None:
            newest = await standing.history(tx, viewer, MAX_NEWEST)
            self.lacks_older_history = len(newest) == MAX_NEWEST
            ids += newest
        stating = await standing.with_statements(tx, viewer, now, filters.as_of, filters.repository)
        await standing.allow_all_plans(tx)
        said = await memory_lists.visible_by_ids(tx, stating, viewer, now, superseded=True)
        records = [Resident.of(each, context.node.node_id) for each in said]
        turns = list(filter(is_ordered, (*self._given.values(), *records)))
        if turns:
            around = await memory_lists.around(tx, turns, 1, viewer, now)
            ids += [row.id for rows in around for row in rows]
        if self._team is not None:
            of_teams, are_all = await self._team.ids_without_index(tx)
            self.lacks_older_history |= not are_all
            ids += of_teams
        cold = [each for each in {*ids, *stating} if each not in context.residency.graph]
        return await memories.with_vectors(tx, cold, context.embedder.model_id)


def _part_of(rows: Sequence[tuple[Resident, Floats]]) -> Part:
    """A table for memories that no index has, such as the hits of other nodes."""
    records = [record for record, _ in rows]
    codes, scales = quantised(np.array([vector for _, vector in rows]))
    no_cosines = np.zeros(len(rows), np.float32)
    return row_table.small_part(records, no_cosines, 0.0, {"codes": codes, "scales": scales})

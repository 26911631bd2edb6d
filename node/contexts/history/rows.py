"""Reads the candidates of a context: first the columns of all, and then the texts of the best."""

from __future__ import annotations

from typing import Final

import numpy as np

from node.contexts.columns import Mask, ScopePlaces, column_at, highest, id_of
from node.contexts.history.candidates import Candidates, Columns
from node.contexts.history.recurring import recurrences
from node.contexts.tables import MAX_NEWEST, Tables, View
from node.contexts.work.team_rows import TeamReader
from node.contexts.work.team_turns import Team
from storage import filter_columns, row_table
from storage.kernels.tables import Scope
from storage.kernels.vectors import cosines_at
from storage.kernels.words import words_held
from storage.model import MemoryId
from storage.postgres.pool import Tx
from storage.row_table import ANY_STANDING, LISTED, PINNED, SPOKEN, is_ordered
from storage.rows.memory import standing
from storage.text.passages import searched_words

MAX_NEAREST: Final = 1_500
"""Of a longer history, only this many memories nearest to the prompt are candidates."""
_READ_COLUMNS: Final = tuple(name for name in row_table.COLUMNS if name not in ("expires", "tags"))


def _are_listed(scope: Scope, places: ScopePlaces) -> Mask:
    return column_at(scope, "traits", places) & LISTED > 0


class CandidateReader:
    """Reads the history and the profile, and the given memories with the turns next to them."""

    def __init__(self, tables: Tables, team: TeamReader | None = None) -> None:
        self._tables = tables
        self._context = tables.context
        self._viewer = tables.viewer
        self._filters = tables.filters
        self._queries = tables.queries
        self._team = team
        self.recurrences: dict[MemoryId, int] = {}
        """For a candidate that stands for several recurring messages, their number."""

    async def read_columns(self) -> Candidates:
        """The candidates. Only the given ones have been read."""
        tables = self._tables
        columns = await tables.columns(self._columns, self._ids_without_index)
        if self._team is not None and (turns := await self._team.add_repetitions()):
            tables.given |= {each.id: each for each in turns}
            columns = await tables.columns(self._columns, self._ids_without_index)
        if filter_columns.needs_records(self._filters):
            records = await tables.allowed_records(columns.memories)
            columns = columns.subset(np.flatnonzero([each is not None for each in records]))
            columns = columns._replace(memories=list(filter(None, records)))
        return Candidates(columns, self._viewer, tables.given)

    async def read_texts(self, candidates: Candidates, wanted: Mask) -> None:
        """Give the wanted candidates their records, unless those are gone or fail the filters."""
        places = np.flatnonzero(wanted & ~candidates.is_read).tolist()
        memories = [candidates.columns.memories[at] for at in places]
        candidates.add_records(places, await self._tables.allowed_records(memories))

    async def read_team(self) -> Team | None:
        """The conversations that `read_columns` has found, with their records; None without any."""
        return None if self._team is None else await self._team.read()

    def _columns(self, view: View) -> Columns:
        scope, given, unindexed = view
        history = self._history(scope, unindexed)
        counts = recurrences(view, history, [each.question for each in self._queries])
        standing_for_more = map(id_of, scope.memories_at(history[counts > 1]))
        self.recurrences = dict(zip(standing_for_more, counts[counts > 1].tolist(), strict=True))
        superfluous = history[counts == 0]
        history = history[counts > 0]
        is_whole = len(history) <= MAX_NEAREST
        if not is_whole:
            history = self._nearest_and_newest(scope, history)
        if self._team is not None:
            self._team.find(scope, given)
        neighbours = self._neighbours(scope, given if is_whole else np.append(given, history))
        places = np.concatenate([history, unindexed, given, neighbours])
        if len(superfluous):
            places = places[~np.isin(places, superfluous)]
        places = np.sort(np.append(places, scope.with_traits(PINNED)))
        is_kept = _are_listed(scope, places)
        is_kept[1:] &= places[1:] != places[:-1]
        return self._copy_columns(scope, places[is_kept], given)

    def _history(self, scope: Scope, unindexed: ScopePlaces) -> ScopePlaces:
        """All memories of the user; without a user, the agent's own turns and statements."""
        if self._viewer.user_id is None:
            places = scope.with_traits(SPOKEN | ANY_STANDING)
            of_agent = filter_columns.AGENT.one_of([self._viewer.agent_id])
            return places[of_agent.among(column_at(scope, of_agent.column, places))]
        places = scope.with_traits(LISTED, in_shared_parts=False)
        if not len(unindexed):
            return places
        has_user = filter_columns.HAS_USER.of(column_at(scope, "kinds", unindexed)) > 0
        return np.append(places, unindexed[has_user])

    def _nearest_and_newest(self, scope: Scope, places: ScopePlaces) -> ScopePlaces:
        """The candidates from a long history, which include all standing statements."""
        created = column_at(scope, "created", places)
        prompts = [each.vector for each in self._queries if each.has_vector]
        chosen = [highest(places, created, MAX_NEWEST if prompts else MAX_NEAREST)]
        if prompts:
            nearness = np.max([cosines_at(scope, places, each) for each in prompts], axis=0)
            chosen.append(highest(places, nearness, MAX_NEAREST))
        chosen.append(places[column_at(scope, "traits", places) & ANY_STANDING > 0])
        return np.concatenate(chosen)

    def _neighbours(self, scope: Scope, places: ScopePlaces) -> ScopePlaces:
        has_general = self._viewer.user_id is None or any(
            each.user_id is None and is_ordered(each) for each in self._tables.given.values()
        )
        sequences = scope.copy_column("sequences", places, np.empty(len(places), np.int64))
        positions = scope.copy_column("positions", places, np.empty(len(places), np.int32))
        return scope.around(sequences, positions, 1, in_shared_parts=has_general)

    def _copy_columns(self, scope: Scope, places: ScopePlaces, given: ScopePlaces) -> Columns:
        """The columns at ascending places, in the order in which the memories were created."""
        is_given = np.zeros(len(places), np.bool_)
        nearest = places.searchsorted(given)
        if len(places):
            is_given[nearest[places.take(nearest, mode="clip") == given]] = True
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

    async def _ids_without_index(self, tx: Tx) -> list[MemoryId]:
        """The cold candidates that PostgreSQL can find quickly."""
        viewer = self._viewer
        newest = await standing.history(tx, viewer, MAX_NEWEST)
        self._tables.lacks_older |= len(newest) == MAX_NEWEST
        now = self._context.now()
        stating = await standing.with_statements(tx, viewer, now, self._filters.as_of, None)
        ids = [*newest, *stating, *await self._tables.neighbours_of(tx, stating, 1)]
        if self._team is not None:
            of_teams, are_all = await self._team.ids_without_index(tx)
            self._tables.lacks_older |= not are_all
            ids += of_teams
        return ids

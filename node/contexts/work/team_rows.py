"""Reads the turns of teams' conversations for a context: their columns, and then their texts."""

from __future__ import annotations

from functools import cached_property
from itertools import pairwise

import numpy as np

from node.contexts.columns import ScopePlaces, column_at, id_of
from node.contexts.draft import ContextDraft
from node.contexts.tables import MAX_NEWEST
from node.contexts.work.runs import ROW_NAMES, with_records
from node.contexts.work.team_turns import (
    BEST_CONVERSATIONS,
    LATEST_RUNS,
    Team,
    TeamRequest,
    TurnColumns,
    choose_turns,
)
from node.contexts.work.turn_labels import (
    are_shared_turns,
    find_labels,
    hours_of,
    joint_hours,
    label_of,
    labels_of,
)
from node.search.query import now_ms
from storage import row_table
from storage.conversations import ConversationKey, conversation_key
from storage.filter_columns import AGENT, HAS_USER, PROJECT
from storage.kernels.tables import Scope
from storage.kernels.words import words_held
from storage.model import MemoryId, Resident
from storage.postgres.pool import Tx
from storage.rows.memory import conversations
from storage.text.passages import searched_words
from storage.text.traits import LENGTH, traits_of


class TeamReader:
    """Finds the conversations to which a prompt's recalls lead, for a `CandidateReader`."""

    def __init__(self, draft: ContextDraft) -> None:
        self._draft = draft
        self._context = draft.tables.context
        self._viewer = draft.tables.viewer
        self._team: Team | None = None
        self._missed_repetitions: list[Resident | MemoryId] = []
        """The latest turns with the text of the best hit, if the recall had no room for them."""

    @cached_property
    def _request(self) -> TeamRequest:
        """A chat, which has no colleague's turn in sight, need not compute it."""
        draft = self._draft
        current = None
        if (session := draft.wanted.session) is not None:
            current = ConversationKey(self._viewer.project, self._viewer.user_id, session)
        if not any(conversation_key(hit.memory) for found in draft.recalls for hit in found.hits):
            return TeamRequest({}, current)
        shared = {
            key: each for key, each in draft.hits.items() if conversation_key(each.hit.memory)
        }
        return TeamRequest(shared, current)

    def find(self, scope: Scope, given: ScopePlaces) -> None:
        """Choose the turns to read; the hits are among the `given` ones. Needs the graph's lock."""
        self._team = self._find_team(scope, given)
        repeated = None if self._team is None else self._request.repeated_hit
        latest = [] if repeated is None else _latest_repetitions(scope, repeated.hit.memory)
        self._missed_repetitions = [x for x in latest if id_of(x) not in self._request.hits]

    async def add_repetitions(self) -> list[Resident]:
        """Count the missed repetitions of the best hit as hits, for which `find` must run again."""
        if not self._missed_repetitions:
            return []
        turns = list(filter(None, await self._draft.tables.records(self._missed_repetitions)))
        for turn in turns:
            self._request = self._request.with_repetition(turn)
        return turns

    async def read(self) -> Team | None:
        """The conversations that were found, with their records; None without any."""
        team = self._team
        if team is None:
            return None
        records = await self._draft.tables.records_of(
            [turn for run in team.runs for turn in run.turns], self._draft.wanted.filters
        )
        return team._replace(runs=[with_records(each, records) for each in team.runs])

    async def ids_without_index(self, tx: Tx) -> tuple[list[MemoryId], bool]:
        """The newest turns under the best keys and the replies to hits; and whether that is all."""
        viewer = self._viewer
        keys = dict.fromkeys(self._request.keys[: BEST_CONVERSATIONS + 1], viewer.agent_id)
        outlines = await conversations.outlines(tx, keys, viewer, self._context.now())
        ids = []
        for turns in outlines.values():
            ids += [each.id for each in turns[-MAX_NEWEST:]]
            ids += [reply.id for turn, reply in pairwise(turns) if turn.id in self._request.hits]
        return ids, all(len(turns) <= MAX_NEWEST for turns in outlines.values())

    def _find_team(self, scope: Scope, given: ScopePlaces) -> Team | None:
        viewer = self._viewer
        places = self._spoken_places(scope, given)
        authors = column_at(scope, "authors", places)
        is_own = AGENT.of(authors) == AGENT.packed(viewer.agent_id)
        if is_own.all() or not (keys := self._request.keys):
            return None

        rows = {name: column_at(scope, name, places) for name in ("kinds", "sources")}
        is_turn = are_shared_turns(rows["kinds"])
        is_turn &= PROJECT.of(authors) == PROJECT.packed(viewer.project)
        wanted_labels = np.unique(np.array([*map(label_of, keys)], np.uint64))
        is_wanted, _ = find_labels(labels_of(rows), wanted_labels)
        columns = self._turn_columns(scope, np.sort(places[is_turn & is_wanted]), given)
        now = now_ms(self._context)
        chosen = choose_turns(columns, self._request, viewer.agent_id, now)
        if not chosen:
            return None

        is_history = is_own if viewer.user_id is None else HAS_USER.of(rows["kinds"]) > 0
        rows["created"] = column_at(scope, "created", places)
        joint = joint_hours(hours_of(rows)[is_turn], authors[is_turn], is_history[is_turn])
        return Team(chosen, self._request.hits, joint)

    def _spoken_places(self, scope: Scope, given: ScopePlaces) -> ScopePlaces:
        """The visible rows with a speaker. The large parts are read only for general turns."""
        if self._viewer.user_id is None or any(key.user_id is None for key in self._request.keys):
            return scope.with_traits(row_table.SPOKEN)
        personal = scope.with_traits(row_table.SPOKEN, in_shared_parts=False)
        # The hits of other nodes are in no user's own part.
        return np.union1d(personal, given) if self._request.hits else personal

    def _turn_columns(self, scope: Scope, places: ScopePlaces, given: ScopePlaces) -> TurnColumns:
        """The columns at ascending places."""
        question = self._draft.tables.queries[0].question
        words = searched_words(question.topic_words)
        given = np.intersect1d(given, places)
        ids = map(id_of, scope.memories_at(given))
        indexes = zip(ids, places.searchsorted(given).tolist(), strict=True)
        return TurnColumns(
            {name: column_at(scope, name, places) for name in ROW_NAMES},
            {memory_id: at for memory_id, at in indexes if memory_id in self._request.hits},
            lambda chosen: scope.memories_at(places[chosen]),
            lambda chosen: words_held(scope, words, places[chosen]),
        )


def _latest_repetitions(scope: Scope, turn: Resident) -> list[Resident | MemoryId]:
    """The newest shared turns whose columns suggest that they repeat this one.

    A recall has room for only so many equal hits, and may have left out the latest.
    """
    traits, wording = traits_of(turn.content)
    places = scope.with_traits(row_table.SPOKEN, in_shared_parts=turn.user_id is None)
    places = places[column_at(scope, "wordings", places) == wording]
    is_alike = column_at(scope, "traits", places) & LENGTH == traits & LENGTH
    places = places[is_alike & are_shared_turns(column_at(scope, "kinds", places))]
    latest = places[column_at(scope, "created", places).argsort()[-LATEST_RUNS:]]
    return scope.memories_at(latest)

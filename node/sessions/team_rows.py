"""Finds the turns of teams' conversations in the columns of the indexes, or else in PostgreSQL."""

from __future__ import annotations

from datetime import datetime
from itertools import pairwise
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from node.sessions.candidates import id_of
from node.sessions.team_turns import (
    BEST_CONVERSATIONS,
    LATEST_RUNS,
    ROW_NAMES,
    Team,
    TeamRequest,
    TurnColumns,
    are_shared_turns,
    choose_turns,
    find_labels,
    hours_of,
    joint_hours,
    label_of,
    labels_of,
)
from storage import row_table
from storage.filter_columns import AGENT, HAS_USER, PROJECT, applies_in
from storage.kernels.tables import Scope
from storage.kernels.words import words_held
from storage.model import MemoryId, Resident, Viewer
from storage.postgres.pool import Tx
from storage.rows.memory import conversations
from storage.text.question import Words
from storage.text.traits import LENGTH, traits_of

ScopePlaces = NDArray[np.int32]

MAX_COLD_TURNS: Final = 200
"""While the cold index is not usable, a context reads only this many turns under a key."""


def column_at(scope: Scope, name: str, places: ScopePlaces) -> NDArray[Any]:
    """A copy of a column's values at these places."""
    return scope.copy_column(name, places, np.empty(len(places), row_table.ROW[name]))


def find_team(
    scope: Scope,
    viewer: Viewer,
    wanted: TeamRequest,
    given: ScopePlaces,
    repository: str | None,
    words: Words,
    now_ms: int,
) -> Team | None:
    """The conversations to which a request leads; None without any. Needs the graph's lock.

    The places of the hits are among the `given` ones.
    """
    keys = wanted.keys
    has_general = any(key.user_id is None for key in keys)
    places = scope.with_traits(row_table.SPOKEN, in_shared_parts=has_general)
    if not has_general:  # the hits of other nodes are in no user's own part
        places = np.union1d(places, given)
    authors = column_at(scope, "authors", places)
    is_own = AGENT.one_of([viewer.agent_id]).among(authors)
    if is_own.all():
        return None

    rows = {name: column_at(scope, name, places) for name in ("kinds", "sources")}
    is_turn = are_shared_turns(rows["kinds"])
    is_turn &= PROJECT.of(authors) == PROJECT.packed(viewer.project)
    if repository is not None:
        is_turn &= applies_in(repository, unassigned=wanted.with_unassigned).among(authors)
    wanted_labels = np.unique(np.array([*map(label_of, keys)], np.uint64))
    is_wanted, _ = find_labels(labels_of(rows), wanted_labels)
    columns = _turn_columns(scope, np.sort(places[is_turn & is_wanted]), wanted, given, words)
    chosen, best_score = choose_turns(columns, wanted, viewer.agent_id, now_ms)
    if not chosen:
        return None
    is_history = is_own if viewer.user_id is None else HAS_USER.of(rows["kinds"]) > 0
    rows["created"] = column_at(scope, "created", places)
    joint = joint_hours(hours_of(rows)[is_turn], authors[is_turn], is_history[is_turn])
    return Team(chosen, wanted.hits, best_score, joint)


def _turn_columns(
    scope: Scope, places: ScopePlaces, wanted: TeamRequest, given: ScopePlaces, words: Words
) -> TurnColumns:
    """The columns at ascending places."""
    given = np.intersect1d(given, places)
    ids = map(id_of, scope.memories_at(given))
    indexes = zip(ids, places.searchsorted(given).tolist(), strict=True)
    return TurnColumns(
        {name: column_at(scope, name, places) for name in ROW_NAMES},
        {memory_id: at for memory_id, at in indexes if memory_id in wanted.hits},
        lambda chosen: scope.memories_at(places[chosen]),
        lambda chosen: words_held(scope, words, places[chosen]),
    )


def latest_repetitions(scope: Scope, turn: Resident) -> list[Resident | MemoryId]:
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


async def cold_turn_ids(
    tx: Tx, viewer: Viewer, wanted: TeamRequest, now: datetime
) -> tuple[list[MemoryId], bool]:
    """The newest turns under the best keys and the replies to hits, and whether those are all."""
    keys = dict.fromkeys(wanted.keys[: BEST_CONVERSATIONS + 1], viewer.agent_id)
    outlines = (await conversations.outlines(tx, keys, viewer, now)).values()
    ids = []
    for turns in outlines:
        ids += [each.id for each in turns[-MAX_COLD_TURNS:]]
        ids += [reply.id for turn, reply in pairwise(turns) if turn.id in wanted.hits]
    return ids, all(len(turns) <= MAX_COLD_TURNS for turns in outlines)

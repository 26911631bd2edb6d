"""Follows an exchange whose answer did not help to the attempt that ended its task.

user       The export times out.
assistant  I raised the limit. That should fix it.
user       Same error as before.                     the task goes on
assistant  The cause is a missing index.             its outcome
user       Now rename the command.
"""

from __future__ import annotations

from functools import partial
from typing import Final

import numpy as np

from node.contexts.draft import ContextDraft
from node.contexts.tables import View
from node.contexts.work.runs import Run, is_request
from storage.model import NO_DETAILS, MemoryId, Resident
from storage.postgres.pool import Tx
from storage.row_table import sequence_label
from storage.text.compare.retractions import reports_failure

REACH: Final = 20
"""Twice this many turns after the first failure are read."""


async def with_later_attempts(draft: ContextDraft, run: Run) -> Run:
    """The run of an exchange, with the exchanges that follow as long as each reports a failure."""
    turns = run.records
    failure = turns.get(run.size)
    if failure is None or not reports_failure(failure.content):
        return run
    tables = draft.tables

    async def ids_without_index(tx: Tx) -> list[MemoryId]:
        return await tables.neighbours_of(tx, [failure.id], 2 * REACH)

    found = await tables.columns(partial(_turns_after, failure), ids_without_index)
    records = await tables.records_of(found, draft.wanted.filters)
    by_position = {_position(each): each for each in records.values()}
    size = run.size + 1
    while turn := by_position.get(_position(failure) + size - run.size):
        is_new_request = is_request(turn) and not is_request(turns[size - 1])
        if is_new_request and not reports_failure(turn.content):
            break
        turns[size] = turn
        size += 1
    if turn is not None:  # the next request may still object
        turns[size] = turn
    await draft.read_marks(turns.values())
    return run._replace(size=size, places=list(turns), turns=list(turns.values()))


def _turns_after(turn: Resident, view: View) -> list[Resident | MemoryId]:
    details = turn.details or NO_DETAILS
    label = sequence_label(turn.agent_id, details.user_id, details.sequence)
    middle = np.array([_position(turn) + REACH + 1], np.int32)
    return view.scope.memories_at(view.scope.around(np.array([label], np.int64), middle, REACH))


def _position(turn: Resident) -> int:
    return (turn.details or NO_DETAILS).position or 0

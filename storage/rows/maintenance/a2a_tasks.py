"""Rows of `a2a_tasks`: requests over the Agent2Agent (A2A) protocol; ids only, no texts."""

from __future__ import annotations

import json
from collections.abc import Mapping
from datetime import datetime
from typing import Any, Final, TypeAlias

import msgspec

from storage.model import AgentId, AgentProfile, ProjectId
from storage.postgres.pool import Record, Tx
from storage.postgres.queries import load
from storage.users import UserId

SQL = load("a2a_tasks")
OPEN: Final = "working"
"""The state of a task that has not ended."""
MAX_OPEN: Final = 1_000
"""Most open tasks of an agent; one credential may make half of them."""
MAX_ENDED: Final = 10_000
"""Most ended tasks of an agent that are kept; they count toward no quota."""
DROPPED_AT_ONCE: Final = 1_000
"""Most tasks that one call of `drop_surplus` deletes."""
MAX_COUNTED: Final = 10_000
"""Cap on the total count of a task list."""

TaskSortKey: TypeAlias = tuple[datetime, str]
"""The sort key of a task: the time of its last change, and its id."""


class StoredTask(msgspec.Struct, frozen=True, kw_only=True):
    """A task; `project_id` is that of the agent when the task was made."""

    task_id: str
    agent_id: AgentId
    project_id: ProjectId | None
    state: str
    payload: Mapping[str, Any]
    created_at: datetime
    updated_at: datetime
    user_id: UserId | None = None

    @property
    def place(self) -> TaskSortKey:
        """Its sort key, for keyset pagination."""
        return self.updated_at, self.task_id


class TaskFilter(msgspec.Struct, frozen=True, kw_only=True):
    """Filters on the tasks of an agent; None matches all."""

    state: str | None = None
    context: str | None = None  # the A2A `contextId`, which groups related tasks
    since: datetime | None = None
    """Only tasks last changed at or after this time."""


async def insert(tx: Tx, task: StoredTask) -> bool:
    """Store a task; False for an open one when its agent or credential is at the MAX_OPEN limit."""
    return bool(
        await tx.execute(
            SQL.insert_task,
            task_id=task.task_id,
            agent_id=task.agent_id,
            project_id=task.project_id,
            user_id=task.user_id,
            state=task.state,
            payload=json.dumps(task.payload),
            now=task.created_at,
            most=MAX_OPEN,
        )
    )


async def drop_surplus(tx: Tx, agent_id: AgentId) -> None:
    """Delete the oldest ended tasks of an agent above MAX_ENDED, at most 1,000."""
    await tx.execute(SQL.drop_surplus, agent_id=agent_id, most=MAX_ENDED, limit=DROPPED_AT_ONCE)


async def get(tx: Tx, task_id: str) -> StoredTask | None:
    """A task by its id."""
    row = await tx.fetchrow(SQL.get_task, task_id=task_id)
    return None if row is None else _from_row(row)


async def page(
    tx: Tx, agent: AgentProfile, wanted: TaskFilter, before: TaskSortKey | None, limit: int
) -> tuple[list[StoredTask], int]:
    """Tasks of an agent, last changed first, and their total number, up to MAX_COUNTED."""
    given = {
        "agent_id": agent.id,
        "project_id": agent.project_id,
        "confined": agent.confined,  # limited to its project
        "user_id": agent.user_id,
        "state": wanted.state,
        "context": wanted.context,
        "since": wanted.since,
    }
    moment, task_id = before or (None, None)
    rows = await tx.fetch(SQL.page_of_tasks, **given, before=moment, before_id=task_id, limit=limit)
    total = await tx.fetchval(SQL.count_tasks, **given, most=MAX_COUNTED)
    return [*map(_from_row, rows)], int(total)


async def cancel(tx: Tx, task_id: str, now: datetime) -> bool:
    """Cancel a task; False when it has ended."""
    return bool(await tx.execute(SQL.cancel_task, task_id=task_id, now=now))


async def note_delivery(tx: Tx, task_id: str, after: int, now: datetime) -> bool:
    """Store `after`, the cursor of a subscription to new memories; False if the task has ended."""
    return bool(await tx.execute(SQL.note_delivery, task_id=task_id, after=after, now=now))


def _from_row(row: Record) -> StoredTask:
    values = dict(row)
    return StoredTask(**values | {"payload": json.loads(values["payload"])})

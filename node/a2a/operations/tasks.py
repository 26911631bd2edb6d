"""Operations on tasks of the Agent2Agent (A2A) protocol: store, read, list and cancel."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Annotated, Any, Final, TypeAlias

import msgspec
from pydantic import Field

from node.access.refusals import AccessDenied
from node.access.tokens import Permission
from node.api.inputs import (
    CURSOR,
    EARLIEST,
    Input,
    Name,
    StorableText,
    Timestamp,
    User,
    clamped,
    converted,
    cursor_time,
    described,
)
from node.api.operation import Call, operation
from node.validation import expected
from storage.errors import Conflict, NotFound
from storage.local_node import LocalNode
from storage.model import AgentProfile, id_text
from storage.postgres.pool import Tx
from storage.rows.deletion import earlier_rows
from storage.rows.deletion.earlier_rows import EarlierRow
from storage.rows.maintenance import a2a_tasks
from storage.rows.maintenance.a2a_tasks import MAX_OPEN, StoredTask, TaskFilter, TaskSortKey

TRIM_SUFFIX: Final = "00"
"""A new task with this id suffix (1 in 256) prunes its agent's finished tasks to the limit."""
_CURSOR: Final = re.compile(r"([0-9]{1,17})-([0-9a-f-]{36})")


def _read_cursor(text: str) -> TaskSortKey:
    match = _CURSOR.fullmatch(text)
    if match is None:
        raise expected(CURSOR)
    return cursor_time(int(match[1])), match[2]


TaskCursor: TypeAlias = Annotated[
    TaskSortKey, converted(Annotated[str, described(pattern=f"^{_CURSOR.pattern}$")], _read_cursor)
]
"""The cursor of a page of tasks: the sort key of the last task of the previous page."""


def write_task_cursor(task: StoredTask) -> str:
    """The cursor after a task."""
    moment, task_id = task.place
    return f"{(moment - EARLIEST) // timedelta(microseconds=1)}-{task_id}"


@dataclass(slots=True, kw_only=True)
class TaskInput(Input):
    """One task."""

    id: Annotated[StorableText, Field(max_length=64)]
    user_id: User = None


@dataclass(slots=True, kw_only=True)
class TaskListInput(Input):
    """A page of the tasks of an agent, after a cursor."""

    agent_id: Name | None = None
    user_id: User = None
    state: StorableText | None = None
    context: StorableText | None = None
    since: Timestamp = None
    cursor: TaskCursor | None = None
    limit: Annotated[int, clamped(50, 1, 100)] = 50


class TaskPage(msgspec.Struct, frozen=True):
    """Tasks, most recently updated first, their total count, and the next page's cursor."""

    rows: list[StoredTask]
    total: int
    cursor: str | None


@operation(Permission.RECALL, rate="recall", reach="within")
async def get_task(call: Call, given: TaskInput) -> StoredTask:
    """An A2A task by its id, if the caller may read it."""
    task = await call.services.db.read(a2a_tasks.get, given.id)
    if task is None or not _is_readable(call, task):
        raise NotFound("task not found")
    return task


def _is_readable(call: Call, task: StoredTask) -> bool:
    """Whether the credential may read the task.

    A credential `confined` to one project reads only tasks that such a credential created, since
    others can have ids of memories outside the project.
    """
    try:
        agent = call.viewer(id_text(task.agent_id))
    except AccessDenied:
        return False
    in_reach = not agent.confined or "confined" in task.payload
    return in_reach and agent.owns(task)


def check_control(call: Call, task: StoredTask) -> None:
    """Raise AccessDenied unless the caller made the task, or may modify its agent's data.

    Reading a subscription, a task that streams the memories shared with its agent, advances its
    cursor, also for its creator.
    """
    is_maker = task.payload.get("made_by") == call.credential.actor
    if not is_maker and Permission.MODIFY not in call.credential.permissions:
        raise AccessDenied(
            "the task was created with another credential; this requires the 'modify' permission"
        )


@operation(Permission.RECALL, rate="recall", reach="within")
async def list_tasks(call: Call, given: TaskListInput) -> TaskPage:
    """The tasks of an agent, last changed first."""
    rows, total = await call.services.db.read(
        a2a_tasks.page,
        call.viewer(given.agent_id),
        TaskFilter(state=given.state, context=given.context, since=given.since),
        given.cursor,
        given.limit + 1,
    )
    found = rows[: given.limit]
    return TaskPage(found, total, write_task_cursor(found[-1]) if len(rows) > len(found) else None)


@operation(Permission.RECALL, rate="recall", reach="within")
async def cancel_task(call: Call, given: TaskInput) -> StoredTask:
    """Cancel a task that has not ended."""
    check_control(call, await get_task.handler(call, given))
    if not await call.services.db.transact(a2a_tasks.cancel, given.id, call.services.local.wall()):
        raise Conflict("the task has ended")
    return await get_task.handler(call, given)


async def keep_task(
    call: Call, agent: AgentProfile, state: str, payload: Mapping[str, Any]
) -> StoredTask:
    """Store a task of an agent; `payload` has only ids, numbers and what a watch asks for.

    Raises ScopeErased, and Conflict when the agent has too many open tasks.
    """
    node = call.services.local
    now = node.wall()
    task = StoredTask(
        task_id=id_text(node.new_id()),
        agent_id=agent.id,
        project_id=agent.project_id,
        user_id=agent.user_id,
        state=state,
        payload={
            **payload,
            "made_by": call.credential.actor,
            **({"confined": True} if agent.confined else {}),
        },
        created_at=now,
        updated_at=now,
    )
    await call.services.db.transact(_insert, node, task)
    return task


async def _insert(tx: Tx, node: LocalNode, task: StoredTask) -> None:
    # Raises if the agent or project is erased, or the agent has moved to another node.
    await node.scopes.epochs_for_write(tx, task.agent_id, task.project_id)
    if task.user_id is not None:  # the user may have been erased while the task ran
        origin = EarlierRow.captured(task.agent_id, task.project_id, task.user_id, task.created_at)
        await earlier_rows.check(tx, node.scopes.handle_key, origin)
    if not await a2a_tasks.insert(tx, task):
        raise Conflict(
            f"at most {MAX_OPEN} tasks can be open, and half that many per credential; cancel some"
        )
    if task.task_id.endswith(TRIM_SUFFIX):
        await a2a_tasks.drop_surplus(tx, task.agent_id)


async def note_delivery(call: Call, task_id: str, after: int) -> bool:
    """Store the cursor of a subscription; False when its task has ended."""
    now: datetime = call.services.local.wall()
    return await call.services.db.transact(a2a_tasks.note_delivery, task_id, after, now)

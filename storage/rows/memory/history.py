"""Rows of `memory_history`: the events of memories, kept after the memory is deleted."""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, Final, TypeAlias

from storage.model import EPOCH, ITEM, AgentId, AgentProfile, Memory, MemoryId, ProjectId
from storage.postgres.pool import Tx
from storage.postgres.queries import load
from storage.users import UserId

SQL = load("history")

EventSortKey: TypeAlias = tuple[datetime, int]
"""The sort key of an event in a memory's history: its time, and its number within that time."""
START: Final[EventSortKey] = (EPOCH, 0)


@dataclass(frozen=True, slots=True)
class Event:
    """An event of a memory; texts and reason are None once it is deleted permanently.

    The events of an item never have texts, since its earlier values are not kept.
    """

    number: int
    """Its index among the memory's events with the same time, from 1."""
    memory_id: MemoryId
    agent_id: AgentId
    project_id: ProjectId | None
    user_id: UserId | None
    event: str
    old_content: str | None
    new_content: str | None
    changed_by: str
    reason: str | None
    created_at: datetime
    metadata: dict[str, Any] = field(default_factory=dict)

    @property
    def place(self) -> EventSortKey:
        """Its position in the history, for use as a cursor."""
        return self.created_at, self.number


async def record(
    tx: Tx,
    memory: Memory,
    event: str,
    *,
    now: datetime,
    changed_by: str,
    old_content: str | None = None,
    new_content: str | None = None,
    reason: str | None = None,
    metadata: dict[str, Any] | None = None,
) -> None:
    """Append an event; that of an item has no texts."""
    if memory.source_type == ITEM:
        old_content = None
        new_content = None
    if event == "recovered":
        tx.log_deletion(event, [memory.id])
    await tx.execute(
        SQL.insert_event,
        memory_id=memory.id,
        agent_id=memory.agent_id,
        project_id=memory.project_id,
        user_id=memory.user_id,
        event=event,
        old_content=old_content,
        new_content=new_content,
        changed_by=changed_by,
        reason=reason,
        metadata=json.dumps(metadata or {}),
        created_at=now,
    )


async def record_deletions(
    tx: Tx, ids: Sequence[MemoryId], *, now: datetime, changed_by: str, reason: str | None
) -> None:
    """Append a `deleted` event for each memory in one statement, with its text unless an item's."""
    await tx.execute(
        SQL.insert_deletions, ids=list(ids), changed_by=changed_by, reason=reason, created_at=now
    )


async def of_memory(tx: Tx, memory_id: MemoryId, *, limit: int = 1000) -> list[Event]:
    """Events of a memory, oldest first."""
    return await _events(tx, memory_id, limit, START, 0)


async def page_of_memory(
    tx: Tx,
    memory_id: MemoryId,
    agent: AgentProfile,
    *,
    limit: int,
    after: EventSortKey | None = None,
    offset: int = 0,
) -> list[Event] | None:
    """Events after a cursor, oldest first; None unless the memory is or was the agent's."""
    first = await _events(tx, memory_id, 1, START, 0)
    if not first or not agent.owns(first[0]):
        return None
    return await _events(tx, memory_id, limit, after or START, offset)


async def deleted(
    tx: Tx, ids: Sequence[MemoryId]
) -> dict[MemoryId, tuple[AgentId, ProjectId | None]]:
    """Agent and project of those `ids` whose last event is a deletion, even if the row is gone."""
    rows = await tx.fetch(SQL.deleted, ids=list(ids))
    return {row["memory_id"]: (row["agent_id"], row["project_id"]) for row in rows}


async def _events(
    tx: Tx, memory_id: MemoryId, limit: int, after: EventSortKey, offset: int
) -> list[Event]:
    time, number = after
    rows = await tx.fetch(
        SQL.of_memory, memory_id=memory_id, time=time, number=number, limit=limit, offset=offset
    )
    return [
        Event(
            number=row["number"],
            memory_id=row["memory_id"],
            agent_id=row["agent_id"],
            project_id=row["project_id"],
            user_id=row["user_id"],
            event=row["event"],
            old_content=row["old_content"],
            new_content=row["new_content"],
            changed_by=row["changed_by"],
            reason=row["reason"],
            created_at=row["created_at"],
            metadata=json.loads(row["metadata"]),
        )
        for row in rows
    ]

"""Rows of `memory_jobs`: the queue of new memories to compare with earlier ones.

`node/memory/pipeline` runs the jobs. Rows contain ids and decisions, no content.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from datetime import datetime
from typing import Any

import msgspec

from storage.model import AgentId, AgentProfile, Memory, MemoryId
from storage.postgres.pool import Tx
from storage.postgres.queries import load

SQL = load("memory_jobs")


class LeasedJob(msgspec.Struct, frozen=True):
    """A job leased by a worker, for one memory."""

    id: int
    memory_id: MemoryId
    agent_id: AgentId
    target_id: MemoryId | None
    """The earlier memory of its previous decision, if it is judged again."""


class DecisionRow(msgspec.Struct, frozen=True):
    """The decision whether a memory repeats or supersedes an earlier one, the target."""

    memory_id: MemoryId
    target_id: MemoryId
    payload: dict[str, Any]
    decided_at: datetime


class DeadJob(msgspec.Struct, frozen=True):
    """A job that failed permanently, and the code of its last error."""

    memory_id: MemoryId
    error: str
    attempts: int
    failed_at: datetime


async def newest(tx: Tx) -> datetime | None:
    """When the newest memory with a job was stored."""
    found: datetime | None = await tx.fetchval(SQL.newest)
    return found


async def enqueue(tx: Tx, since: datetime, agents: Sequence[AgentId], limit: int) -> list[datetime]:
    """Add jobs for memories stored since a time, the oldest first; returns their times."""
    rows = await tx.fetch(SQL.enqueue, since=since, agents=list(agents), limit=limit)
    return [row["created_at"] for row in rows]


async def requeue(tx: Tx, ids: Sequence[MemoryId], *, itself: bool) -> None:
    """Judge again what awaits review about changed memories, and with `itself` those too."""
    await tx.execute(SQL.requeue, ids=list(ids), itself=itself)


async def enqueue_one(tx: Tx, memory: Memory) -> None:
    """Judge a live memory, for the first time or again, unless a reviewer has decided about it."""
    await tx.execute(
        SQL.enqueue_one,
        id=memory.id,
        agent_id=memory.agent_id,
        project_id=memory.project_id,
        at=memory.updated_at,
    )


async def release(
    tx: Tx, attempts: int, now: datetime, ids: Sequence[int] | None = None, error: str | None = None
) -> None:
    """Return leased jobs, by default all, to the queue; after `attempts` tries a job is dead."""
    chosen = None if ids is None else list(ids)
    await tx.execute(SQL.release, attempts=attempts, now=now, ids=chosen, error=error)


async def lease(tx: Tx, limit: int) -> list[LeasedJob]:
    """Lease the oldest pending jobs, and increment their attempt counts."""
    return [LeasedJob(**dict(row)) for row in await tx.fetch(SQL.lease, limit=limit)]


async def complete(
    tx: Tx,
    ids: Sequence[int],
    now: datetime,
    payload: dict[str, Any],
    target_id: MemoryId | None = None,
) -> None:
    """Complete these jobs with the same decision."""
    text = json.dumps(payload)
    await tx.execute(SQL.complete, ids=list(ids), now=now, payload=text, target_id=target_id)


async def settle(tx: Tx, memory_id: MemoryId, settled: str) -> None:
    """Record a reviewer's verdict on a decision."""
    await tx.execute(SQL.settle, memory_id=memory_id, settled=settled)


async def decisions(
    tx: Tx,
    agent: AgentProfile,
    *,
    memory_id: MemoryId | None = None,
    review: bool = False,
    limit: int = 1,
    offset: int = 0,
) -> list[DecisionRow]:
    """An agent's decisions with both memories live, newest first; `review`: only unreviewed."""
    rows = await tx.fetch(
        SQL.decisions,
        agent_id=agent.id,
        memory_id=memory_id,
        review=review,
        user_id=agent.user_id,
        confined=agent.confined,  # only memories of the agent's project
        project_id=agent.project_id,
        limit=limit,
        offset=offset,
    )
    return [
        DecisionRow(
            row["memory_id"], row["target_id"], json.loads(row["payload"]), row["completed_at"]
        )
        for row in rows
    ]


async def counts(tx: Tx) -> dict[str, int]:
    """The number of jobs by status."""
    return {row["status"]: row["jobs"] for row in await tx.fetch(SQL.count_jobs)}


async def dead(tx: Tx, limit: int) -> list[DeadJob]:
    """The newest jobs that failed permanently."""
    return [DeadJob(**dict(row)) for row in await tx.fetch(SQL.dead, limit=limit)]


async def revive(tx: Tx) -> int:
    """Put all dead jobs back into the queue; returns their number."""
    return await tx.execute(SQL.revive)

"""Memories that an agent stored before it was in a project."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime

from storage.model import AgentId, MemoryId, ProjectId
from storage.postgres.pool import Tx
from storage.postgres.queries import load

SQL = load("earlier_memories")


async def shareable(
    tx: Tx,
    agent_id: AgentId,
    project_id: ProjectId,
    model: str,
    now: datetime,
    among: Sequence[MemoryId] | None = None,
) -> list[MemoryId]:
    """The agent's memories without a project that may move into this one."""
    rows = await tx.fetch(
        SQL.shareable, agent_id=agent_id, project_id=project_id, model=model, now=now, ids=among
    )
    return [row["id"] for row in rows]


async def move(tx: Tx, ids: Sequence[MemoryId], project_id: ProjectId, epoch: int) -> None:
    """Put locked memories in a project; the caller stores their vectors again."""
    await tx.execute(SQL.move, ids=list(ids), project_id=project_id, epoch=epoch)


async def writers(tx: Tx, agents: Sequence[AgentId]) -> set[AgentId]:
    """Those of the agents that have stored a memory."""
    return {row["id"] for row in await tx.fetch(SQL.writers, agents=list(agents))}

"""Memories that an agent stored before it was in a project."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime

from storage.model import AgentId, MemoryId, NodeId, ProjectId
from storage.postgres.pool import Tx
from storage.postgres.queries import load
from storage.rows.memory import revisions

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
    """Put locked memories in a project; their vectors are then in no cluster."""
    revisions.log_shared(tx, revisions.Shared(project_id, epoch, list(ids)))
    await tx.execute(SQL.move, ids=list(ids), project_id=project_id, epoch=epoch)


async def in_project(tx: Tx, project_id: ProjectId, epoch: int) -> list[MemoryId]:
    """The memories of a project up to an epoch."""
    return [row["id"] for row in await tx.fetch(SQL.in_project, project_id=project_id, epoch=epoch)]


async def writers(tx: Tx, agents: Sequence[AgentId]) -> set[AgentId]:
    """Those of the agents that have stored a memory."""
    return {row["id"] for row in await tx.fetch(SQL.writers, agents=list(agents))}


async def left_by_erasure(tx: Tx, node_id: NodeId) -> set[ProjectId]:
    """The projects in which this node had an agent that was erased."""
    return {row["id"] for row in await tx.fetch(SQL.left_by_erasure, node_id=node_id)}

"""Vectors that describe what agents of this node are interested in."""

from __future__ import annotations

from datetime import datetime

import numpy as np
from numpy.typing import NDArray

from storage.model import AgentId, NodeId, ProjectId
from storage.postgres.pool import Tx
from storage.postgres.queries import load

SQL = load("interest_vectors")


async def agent_vectors(
    tx: Tx, agent_id: AgentId, model: str, origin: NodeId, limit: int
) -> list[NDArray[np.float32]]:
    """Vectors of memories that an agent wrote on node `origin`, newest first."""
    rows = await tx.fetch(
        SQL.agent_vectors, agent_id=agent_id, model=model, origin=origin, limit=limit
    )
    return [row["vector"] for row in rows]


async def announced_vectors(
    tx: Tx,
    agent_id: AgentId,
    project_id: ProjectId,
    model: str,
    origin: NodeId,
    now: datetime,
    limit: int,
) -> list[NDArray[np.float32]]:
    """As `agent_vectors`, only of memories announced (gossiped) to the project's members."""
    rows = await tx.fetch(
        SQL.announced_vectors,
        agent_id=agent_id,
        project_id=project_id,
        model=model,
        origin=origin,
        now=now,
        limit=limit,
    )
    return [row["vector"] for row in rows]


async def sample_vectors(
    tx: Tx, project_id: ProjectId, model: str, now: datetime, limit: int
) -> list[NDArray[np.float32]]:
    """Vectors of memories shared in a project, in id order, which is random."""
    rows = await tx.fetch(
        SQL.sample_vectors, project_id=project_id, model=model, now=now, limit=limit
    )
    return [row["vector"] for row in rows]

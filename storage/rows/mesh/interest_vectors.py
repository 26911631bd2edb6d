"""The vectors from which the interests of this node's agents are worked out."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from storage.model import AgentId, AgentProfile, Hlc, MemoryId, NodeId, ProjectId
from storage.postgres.pool import Tx
from storage.postgres.queries import load

SQL = load("interest_vectors")


class Note(NamedTuple):
    """One version of a general memory."""

    id: MemoryId
    version: Hlc
    vector: NDArray[np.float32]


class Written(NamedTuple):
    """An agent has written or changed general memories."""

    agent_id: AgentId
    project_id: ProjectId | None
    shared: int  # how many of them colleagues can read


async def own_notes(
    tx: Tx, agent: AgentProfile, model: str, origin: NodeId, now: datetime, limit: int
) -> tuple[list[Note], list[Note]]:
    """The newest memories that an agent wrote on node `origin`: the shared ones, and the others."""
    shared, others = [
        await tx.fetch(
            query,
            agent_id=agent.id,
            project_id=agent.project_id,
            model=model,
            origin=origin,
            now=now,
            limit=limit,
        )
        for query in (SQL.shared_notes, SQL.other_notes)
    ]
    return [Note(*row) for row in shared], [Note(*row) for row in others]


async def sample(tx: Tx, project_id: ProjectId | None, limit: int) -> dict[MemoryId, AgentId]:
    """Shared memories in random order, with their agents."""
    if project_id is None:
        rows = await tx.fetch(SQL.sample_without_project, limit=limit)
    else:
        rows = await tx.fetch(
            SQL.sample_of_project, project_id=project_id, of_users=False, limit=limit
        )
    return {row["id"]: row["agent_id"] for row in rows}


async def notes(
    tx: Tx, ids: Sequence[MemoryId], project_id: ProjectId | None, model: str, now: datetime
) -> list[Note]:
    """Those of the memories that are still shared in a project, in their order."""
    if not ids:
        return []
    rows = await tx.fetch(SQL.notes, ids=ids, project_id=project_id, model=model, now=now)
    return [Note(*row) for row in rows]


async def outdated(tx: Tx, versions: Mapping[MemoryId, Hlc]) -> set[MemoryId]:
    """The memories that are no longer stored in these versions."""
    if not versions:
        return set()
    rows = await tx.fetch(SQL.outdated, ids=[*versions], versions=[*versions.values()])
    return {row["id"] for row in rows}


async def written(tx: Tx, since: str | None) -> tuple[list[Written], str]:
    """Who has written since the call that returned the snapshot `since`, and the new snapshot."""
    rows = await tx.fetch(SQL.written, since=since)
    writers = [
        Written(row["agent_id"], row["project_id"], row["shared"])
        for row in rows
        if row["agent_id"] is not None
    ]
    return writers, rows[0]["snapshot"]

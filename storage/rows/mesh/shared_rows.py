"""Reads the memories shared in a project, to build digests and to serve and check remote hits."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from datetime import datetime
from typing import Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from storage.model import AgentId, Handle, Hlc, Memory, MemoryId, NodeId, ProjectId
from storage.postgres.pool import Tx
from storage.postgres.queries import load
from storage.rows.memory import memories

SQL = load("shared_rows")

MAX_DESCRIBED: Final = 20_000
"""Most memories that a digest describes; the node's newest are taken."""
DESCRIBED_CHARACTERS: Final = 4_096
"""Leading characters of each text whose words are included in a digest."""


class DescribedMemory(NamedTuple):
    """The fields of a memory from which a digest is built."""

    memory_id: MemoryId
    version: Hlc
    expires_at: datetime | None
    text: str
    vector: NDArray[np.float32]  # shape (dim,)


class SharedMemory(NamedTuple):
    """A memory shared with peers, with its vector of shape (dim,)."""

    memory: Memory
    vector: NDArray[np.float32]
    body: bytes | None  # of the signed diff of this version, None when it is not kept
    sig: bytes | None


class RemoteVersion(NamedTuple):
    """Identifies the version of a memory that a member returned as a hit."""

    memory_id: MemoryId
    agent_id: AgentId
    agent_handle: Handle  # pseudonym of the agent
    agent_epoch: int  # generation; each erasure ends one
    project_epoch: int
    version: Hlc


async def described(
    tx: Tx, project_id: ProjectId, node_id: NodeId, model: str, now: datetime
) -> list[DescribedMemory]:
    """The newest 20,000 memories that this node has shared with the members of a project."""
    rows = await tx.fetch(
        SQL.described,
        project_id=project_id,
        node_id=node_id,
        model=model,
        now=now,
        characters=DESCRIBED_CHARACTERS,
        limit=MAX_DESCRIBED,
    )
    return [
        DescribedMemory(
            row["id"],
            row["hlc"],
            row["expires_at"],
            row["text"],
            row["vector"],
        )
        for row in rows
    ]


async def described_copies(
    tx: Tx,
    project_id: ProjectId,
    node_id: NodeId,
    model: str,
    now: datetime,
    agents: Collection[AgentId],
) -> list[DescribedMemory]:
    """The newest 20,000 copies that this node has of these agents' memories."""
    rows = await tx.fetch(
        SQL.described_copies,
        project_id=project_id,
        node_id=node_id,
        agents=list(agents),
        model=model,
        now=now,
        characters=DESCRIBED_CHARACTERS,
        limit=MAX_DESCRIBED,
    )
    return [DescribedMemory(*row) for row in rows]


async def for_reply(
    tx: Tx, ids: Collection[MemoryId], project_id: ProjectId, model: str, now: datetime
) -> list[SharedMemory]:
    """Those of `ids` that are currently shared in a project, in the same order."""
    rows = await tx.fetch(SQL.for_reply, ids=list(ids), project_id=project_id, model=model, now=now)
    found = {
        row["id"]: SharedMemory(memories.from_row(row), row["vector"], row["body"], row["sig"])
        for row in rows
    }
    return [found[memory_id] for memory_id in ids if memory_id in found]


async def outdated(
    tx: Tx, remote_versions: Sequence[RemoteVersion], project_id: ProjectId, project_handle: Handle
) -> set[RemoteVersion]:
    """Those versions that were deleted, erased, unshared or replaced by a newer one."""
    if not remote_versions:
        return set()
    columns = [list(column) for column in zip(*remote_versions, strict=True)]
    names = ("ids", "agents", "handles", "agent_epochs", "project_epochs", "versions")
    rows = await tx.fetch(
        SQL.outdated,
        project_id=project_id,
        project_handle=project_handle,
        **dict(zip(names, columns, strict=True)),
    )
    return {remote_versions[row["place"]] for row in rows}


async def count_copies(
    tx: Tx, project_id: ProjectId, agents: Collection[AgentId], limit: int
) -> int:
    """The number of memories of other nodes' `agents` in a project, counted up to `limit`."""
    found: int = await tx.fetchval(
        SQL.count_copies, project_id=project_id, agents=list(agents), limit=limit
    )
    return found

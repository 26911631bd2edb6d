"""The ids and versions of this node's shared memories, as two members compare them."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from storage.model import AgentId, Hlc, MemoryId, NodeId, ProjectId
from storage.postgres.pool import Tx
from storage.postgres.queries import load

SQL = load("held_versions")


class Candidate(NamedTuple):
    """A version that is stored here, and that a peer lacks."""

    memory_id: MemoryId
    version: Hlc
    agent_id: AgentId
    origin_node: NodeId
    is_binding: bool  # it is a pinned rule, a correction or a shared item
    diff_id: bytes | None  # None if this node has no signed form of the version
    q8: bytes | None  # the vector of the diff, if that is of this node's model
    vector: NDArray[np.float32] | None  # otherwise the stored vector
    is_in_flight: bool  # a walk is bringing it to the peer
    was_confirmed: bool  # the peer once said that it stores the memory


async def packed(
    tx: Tx,
    project_id: ProjectId,
    ranges: Sequence[tuple[bytes, bytes]],
    limit: int,
    *,
    of_users: bool,
) -> list[bytes]:
    """The first `limit` versions of each range, which begins after one id and includes another."""
    await tx.execute(SQL.follow_index)
    rows = await tx.fetch(
        SQL.packed,
        project_id=project_id,
        of_users=of_users,
        afters=[after for after, _ in ranges],
        uptos=[upto for _, upto in ranges],
        limit=limit,
    )
    return [row["versions"] for row in rows]


async def candidates(
    tx: Tx,
    ids: Sequence[MemoryId],
    *,
    project_id: ProjectId,
    node_id: NodeId,
    peer_id: NodeId,
    model: str,
    fresh_hlc: Hlc,
    now: datetime,
) -> list[Candidate]:
    """Those of the memories that are still shared, by id."""
    rows = await tx.fetch(
        SQL.candidates,
        ids=list(ids),
        project_id=project_id,
        node_id=node_id,
        peer_id=peer_id,
        model=model,
        fresh_hlc=fresh_hlc,
        now=now,
    )
    return [Candidate(*row) for row in rows]


async def lacking(tx: Tx, versions: Mapping[MemoryId, Hlc]) -> set[MemoryId]:
    """The memories that are stored here neither in the given version nor in a newer one."""
    rows = await tx.fetch(SQL.lacking, ids=[*versions], versions=[*versions.values()])
    return {row["id"] for row in rows}


async def missing(tx: Tx, versions: Mapping[MemoryId, Hlc]) -> set[MemoryId]:
    """As `lacking`, without the versions that a deletion or a legal hold keeps out."""
    rows = await tx.fetch(SQL.refused, ids=[*versions], versions=[*versions.values()])
    return await lacking(tx, versions) - {row["id"] for row in rows}

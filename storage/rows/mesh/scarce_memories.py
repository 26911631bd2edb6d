"""Shared memories of this node that too few other members have confirmed."""

from __future__ import annotations

from collections.abc import Collection
from datetime import datetime
from typing import Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from storage.model import AgentId, MemoryId, NodeId, ProjectId
from storage.postgres.pool import Tx
from storage.postgres.queries import load

SQL = load("scarce_memories")

PAGE: Final = 1_000
"""Memories of any kind that one page examines."""
LAST_ID: Final = b"\xff" * 16
MAX_COUNTED: Final = 100_000


class ScarceMemory(NamedTuple):
    """A memory, and the members that have confirmed a copy."""

    memory_id: MemoryId
    agent_id: AgentId
    of_user: bool
    is_binding: bool  # it is a pinned rule, a correction or a shared item
    vector: NDArray[np.float32]
    holders: frozenset[NodeId]
    diff_id: bytes | None  # of its current version; None once that has expired


class Sharing(NamedTuple):
    """A project as a node shares in it; `with_users` includes the shared memories of users."""

    project_id: ProjectId
    node_id: NodeId
    members: frozenset[NodeId]  # without the node itself
    with_users: bool


async def page(
    tx: Tx,
    project_id: ProjectId,
    node_id: NodeId,
    members: Collection[NodeId],
    *,
    linked: Collection[NodeId],
    least: int,
    with_users: bool,
    model: str,
    now: datetime,
    after: bytes,
) -> tuple[list[ScarceMemory], MemoryId | None]:
    """The next memories with fewer than `least` holders that one of the `linked` members lacks.

    Also returns the `after` of the next page, None after the last one.
    """
    last: MemoryId | None = await tx.fetchval(SQL.page_end, after=after, size=PAGE)
    rows = await tx.fetch(
        SQL.page,
        project_id=project_id,
        node_id=node_id,
        members=list(members),
        linked=list(linked),
        least=least,
        with_users=with_users,
        model=model,
        now=now,
        after=after,
        upto=last or LAST_ID,
    )
    found = [
        ScarceMemory(memory_id, agent_id, of_user, is_binding, vector, frozenset(holders), diff_id)
        for memory_id, agent_id, of_user, is_binding, vector, holders, diff_id in rows
    ]
    return found, last


async def count_only_here(
    tx: Tx, project_id: ProjectId, node_id: NodeId, members: Collection[NodeId], now: datetime
) -> int:
    """The number of general memories that none of the members has confirmed, up to 100,000."""
    found: int = await tx.fetchval(
        SQL.count_only_here,
        project_id=project_id,
        node_id=node_id,
        members=list(members),
        now=now,
        limit=MAX_COUNTED,
    )
    return found


async def oldest_writer(tx: Tx) -> int:
    """The id of a transaction before which all have ended."""
    found: int = await tx.fetchval(SQL.oldest_writer)
    return found


async def only_here_after(
    tx: Tx, sharing: Sharing, after: bytes, now: datetime
) -> tuple[dict[MemoryId, datetime], MemoryId | None]:
    """The next memories that no member has confirmed, each with the time of its sharing.

    Also returns the `after` of the next page, None after the last one.
    """
    last: MemoryId | None = await tx.fetchval(SQL.page_end, after=after, size=PAGE)
    rows = await tx.fetch(
        SQL.only_here_between, **_parameters(sharing), after=after, upto=last or LAST_ID, now=now
    )
    return {row["id"]: row["announced_at"] for row in rows}, last


async def only_here_among(
    tx: Tx, sharing: Sharing, ids: Collection[MemoryId], *, changed_since: int, now: datetime
) -> dict[MemoryId, datetime]:
    """Up to 100,000 such memories, among `ids` and the rows written since an `oldest_writer`."""
    rows = await tx.fetch(
        SQL.only_here_among,
        **_parameters(sharing),
        ids=list(ids),
        since=changed_since,
        now=now,
        limit=MAX_COUNTED,
    )
    return {row["id"]: row["announced_at"] for row in rows}


def _parameters(sharing: Sharing) -> dict[str, object]:
    return sharing._asdict() | {"members": list(sharing.members)}

"""Restriction of processing (GDPR): memories that only officers and erasures can read."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from datetime import datetime

import msgspec

from storage.model import AgentId, MemoryId, ProjectId
from storage.postgres.pool import Tx
from storage.postgres.queries import load
from storage.rows.privacy.personal_texts import Id, Moment

SQL = load("restrictions")


class RestrictedMemory(msgspec.Struct, frozen=True):
    """A restricted memory, without its text."""

    id: Id
    agent_id: Id
    project_id: Id | None
    restricted_at: Moment


async def restrict(tx: Tx, ids: Sequence[MemoryId], now: datetime) -> list[MemoryId]:
    """Restrict soft-deleted memories; returns those that were not restricted before."""
    rows = await tx.fetch(SQL.restrict, ids=list(ids), now=now)
    tx.log_deletion("restricted", list(ids))
    return [row["id"] for row in rows]


async def lift(tx: Tx, memory_id: MemoryId) -> bool:
    """Lift a restriction; returns whether there was one, and it is why the memory is deleted."""
    return bool(await tx.fetchval(SQL.lift, id=memory_id))


async def keep_deleted(tx: Tx, ids: Sequence[MemoryId]) -> None:
    """Make those of `ids` that are restricted stay deleted when the restriction is lifted."""
    if ids:
        await tx.execute(SQL.keep_deleted, ids=list(ids))


async def among(tx: Tx, ids: Sequence[MemoryId]) -> set[MemoryId]:
    """Those of `ids` that are restricted."""
    if not ids:
        return set()
    return {row["id"] for row in await tx.fetch(SQL.among, ids=list(ids))}


async def last_hidden_first(tx: Tx, ids: Sequence[MemoryId]) -> list[MemoryId]:
    """Those of `ids` that are restricted, in the reverse order of their soft deletion."""
    return [row["id"] for row in await tx.fetch(SQL.last_hidden_first, ids=list(ids))]


async def page(
    tx: Tx,
    *,
    agent: AgentId | None = None,
    within: Collection[ProjectId | None] | None = None,
    after: MemoryId = b"",
    limit: int,
) -> list[RestrictedMemory]:
    """Restricted memories after an id, in id order; an entry None in `within` means no project."""
    projects = None if within is None else [each or b"" for each in within]
    rows = await tx.fetch(SQL.page, agent=agent, within=projects, after=after, limit=limit)
    return [RestrictedMemory(**dict(row)) for row in rows]

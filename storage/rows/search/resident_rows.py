"""Comparisons of the stored rows with the hot graph, for a warm start and a consistency check.

Changes since a snapshot are found by transaction ids. Times would miss a transaction that began
before the snapshot and committed after it.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime

import msgspec

from storage.hot.snapshot import SnapshotStamp
from storage.model import Hlc, Memory, MemoryId
from storage.postgres.pool import Tx
from storage.postgres.queries import load
from storage.rows.memory import memories
from storage.rows.memory.memories import StoredMemory

SQL = load("resident_rows")


class ResidentState(msgspec.Struct, frozen=True):
    """Why a memory is not live; for a live one only `has_row` is True."""

    has_row: bool
    deleted: bool  # soft-deleted
    tombstoned: bool  # deleted for good
    fenced: bool  # its agent or project was erased


async def stamp(tx: Tx, hlc: Hlc) -> SnapshotStamp:
    """The state of the database that a snapshot contains; `hlc` is the clock's newest timestamp."""
    row = await tx.fetchrow(SQL.stamp)
    assert row is not None  # a row of sub-queries
    # `recv_seq` numbers the newest deletion record, `ledger_seq` the newest erasure log entry.
    return SnapshotStamp(row["server"], row["xid"], row["recv_seq"], row["ledger_seq"], hlc)


async def live_count(tx: Tx, model: str, now: datetime, limit: int) -> int:
    """The number of unexpired live rows with a vector of the model, up to a limit."""
    await tx.execute(memories.SQL.plan_for_values)
    return int(await tx.fetchval(SQL.live_count, model=model, now=now, limit=limit))


async def live_sample(tx: Tx, model: str, now: datetime) -> list[MemoryId]:
    """The ids of up to 1,000 of the rows that `live_count` counts."""
    return memories.split_ids(await tx.fetchval(SQL.live_sample, model=model, now=now) or b"")


async def compare(
    tx: Tx, ids: Sequence[MemoryId], now: datetime, xid: int
) -> tuple[list[MemoryId], list[MemoryId]]:
    """Those of the ids without an unexpired live row, and the others written since `xid`."""
    await tx.execute(memories.SQL.plan_for_values)
    row = await tx.fetchrow(SQL.compared, ids=list(ids), now=now, xid=xid)
    assert row is not None  # a row of aggregates
    live = set(memories.split_ids(row["live"] or b""))
    return [each for each in ids if each not in live], memories.split_ids(row["written"] or b"")


async def written_since(tx: Tx, model: str, now: datetime, xid: int, limit: int) -> list[MemoryId]:
    """The last unexpired live rows that were written since transaction `xid`, the newest first."""
    found = await tx.fetchval(SQL.written_since, model=model, now=now, xid=xid, limit=limit)
    return memories.split_ids(found or b"")


async def live_page(tx: Tx, model: str, after: MemoryId | None, limit: int) -> list[StoredMemory]:
    """Live rows with vectors after an id."""
    rows = await tx.fetch(SQL.live_page, model=model, after=after, limit=limit)
    return [StoredMemory(memories.from_row(row), row["vector"]) for row in rows]


async def without_vector(tx: Tx, model: str, after: MemoryId | None, limit: int) -> list[Memory]:
    """Live rows that a vector search cannot find, after an id."""
    rows = await tx.fetch(SQL.without_vector, model=model, after=after, limit=limit)
    return [memories.from_row(row) for row in rows]


async def orphans(tx: Tx, limit: int) -> list[MemoryId]:
    """Vectors without a memory."""
    return [row["memory_id"] for row in await tx.fetch(SQL.orphans, limit=limit)]


async def with_wrong_owner(tx: Tx, limit: int) -> list[MemoryId]:
    """Vectors whose agent or project differs from that of their memory."""
    return [row["memory_id"] for row in await tx.fetch(SQL.with_wrong_owner, limit=limit)]


async def correct_owner(tx: Tx, ids: Sequence[MemoryId]) -> int:
    """Copy agent and project from memories to their vectors; returns the number of vectors."""
    return await tx.execute(SQL.correct_owner, ids=list(ids))


async def drop_orphans(tx: Tx, ids: Sequence[MemoryId]) -> int:
    """Delete vectors without a memory; returns their number."""
    return await tx.execute(SQL.delete_orphans, ids=list(ids))


async def states(tx: Tx, ids: Sequence[MemoryId]) -> dict[MemoryId, ResidentState]:
    """Why memories are not live, by id."""
    return {
        row["id"]: ResidentState(row["has_row"], row["deleted"], row["tombstoned"], row["fenced"])
        for row in await tx.fetch(SQL.states, ids=list(ids))
    }

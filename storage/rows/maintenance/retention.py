"""The steps of retention; each deletes at most `limit` rows in its caller's transaction.

Rows that are locked, under a legal hold or of an agent or project that is being erased are skipped.
The DELETE repeats the condition of the SELECT. The caller supplies the cutoff times.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import datetime, timedelta

from storage.model import Memory, MemoryId, NodeId
from storage.postgres.pool import Tx
from storage.postgres.queries import load
from storage.rows.knowledge import derived_memories
from storage.rows.memory import memories
from storage.rows.mesh import feeds, horizons, subscriptions, watched, withdrawals
from storage.rows.privacy import holds

SQL = load("retention")


async def expired(tx: Tx, before: datetime, limit: int) -> list[Memory]:
    """Live rows that expired before a time, oldest first, locked."""
    rows = await tx.fetch(SQL.expired, before=before, limit=limit)
    return [memories.from_row(row) for row in rows]


async def deleted(tx: Tx, before: datetime, limit: int) -> list[MemoryId]:
    """Rows that were soft-deleted before a time, oldest first, locked."""
    rows = await tx.fetch(SQL.soft_deleted, before=before, ids=None, limit=limit)
    return [row["id"] for row in rows]


async def count_deferred(
    tx: Tx, *, deleted_before: datetime, expired_before: datetime, limit: int
) -> int:
    """The number of due rows that a hold or an erasure keeps, at most `limit`."""
    return int(
        await tx.fetchval(
            SQL.count_deferred,
            deleted_before=deleted_before,
            expired_before=expired_before,
            limit=limit,
        )
    )


async def count_due(
    tx: Tx, node_id: NodeId, cutoffs: Mapping[str, datetime]
) -> dict[str, tuple[int, int]]:
    """(overdue rows, how many of them are deferred) by step; `cutoffs` has a time per kind."""
    rows = await tx.fetch(SQL.count_due, node_id=node_id, **cutoffs)
    return {row["step"]: (int(row["due"]), int(row["held"])) for row in rows}


async def oldest_unacknowledged(tx: Tx, node_id: NodeId) -> datetime | None:
    """The write time of the oldest tombstone that a member node has not acknowledged."""
    found: datetime | None = await tx.fetchval(SQL.oldest_unacknowledged, node_id=node_id)
    return found


async def count_mentions(tx: Tx, ids: Sequence[MemoryId]) -> int:
    """The number of links from these memories to the entities that they name."""
    return int(await tx.fetchval(SQL.count_mentions, ids=list(ids)))


async def drop_vectors(tx: Tx, ids: Sequence[MemoryId], before: datetime) -> int:
    """Delete the vectors of those of `ids` that are still soft-deleted; returns their number."""
    due = await _still_deleted(tx, ids, before)
    return await tx.execute(SQL.delete_vectors, ids=due, before=before)


async def lock_for_purge(tx: Tx, ids: Sequence[MemoryId], before: datetime) -> list[Memory]:
    """Those of `ids` that are still due, locked after their graphs; blocks new legal holds."""
    await derived_memories.lock_graphs(tx, ids)
    await holds.block_holds(tx)
    return await memories.by_ids(tx, await _still_deleted(tx, ids, before))


async def drop_recipients(tx: Tx, ids: Sequence[MemoryId]) -> None:
    """Delete the holder and delivery rows of those purged memories that have no tombstone."""
    if ids:
        await tx.execute(SQL.delete_holders_without_tombstone, ids=list(ids))
        await tx.execute(SQL.allow_purging)  # permits deletes in append-only tables
        await tx.execute(SQL.delete_deliveries_without_tombstone, ids=list(ids))


async def drop_history(tx: Tx, before: datetime, limit: int) -> int:
    """Delete old history events of memories; returns their number."""
    return await tx.execute(SQL.delete_history, before=before, limit=limit)


async def drop_graph_history(tx: Tx, before: datetime, limit: int) -> int:
    """Delete old finished knowledge graph operations and link history; returns the row count."""
    await tx.execute(SQL.allow_purging)
    count = await tx.execute(SQL.delete_operations, before=before, limit=limit)
    return count + await tx.execute(SQL.delete_link_events, before=before, limit=limit)


async def drop_erasure_names(tx: Tx, before: datetime, limit: int) -> int:
    """Delete the expired names of erased agents and projects; returns their number."""
    return await tx.execute(SQL.delete_erasure_names, before=before, limit=limit)


async def drop_leaves(tx: Tx, keyed: Sequence[str], before: datetime, limit: int) -> list[str]:
    """Delete Merkle leaves and encrypted names of old completed erasures; returns their ids.

    A leaf is the keyed hash of an erased record. `keyed` are the erasures that still have that key,
    which the caller destroys after the commit.
    """
    await holds.block_holds(tx)
    rows = await tx.fetch(SQL.delete_leaves, keyed=list(keyed), before=before, limit=limit)
    return [row["erasure_id"] for row in rows]


async def drop_registers(tx: Tx, before: datetime, limit: int) -> int:
    """Delete old answered data subject requests and old released holds; returns their number."""
    requests = await tx.execute(SQL.delete_requests, before=before, limit=limit)
    await tx.execute(SQL.delete_orders, before=before, limit=limit)
    return requests + await tx.execute(SQL.delete_holds, before=before, limit=limit)


async def drop_completed_jobs(tx: Tx, before: datetime, limit: int) -> int:
    """Delete old completed jobs; returns their number."""
    return await tx.execute(SQL.delete_completed_jobs, before=before, limit=limit)


async def drop_dead_jobs(tx: Tx, before: datetime, limit: int) -> int:
    """Delete old failed jobs; returns their number."""
    return await tx.execute(SQL.delete_dead_jobs, before=before, limit=limit)


async def redate_diffs(
    tx: Tx, ttl: timedelta, after: bytes, limit: int, *, also_earlier: bool
) -> bytes | None:
    """Give the diffs after an id another TTL; returns the last one's id, or None at the end."""
    last: bytes | None = await tx.fetchval(
        SQL.redate_diffs,
        ttl_s=ttl.total_seconds(),
        after=after,
        limit=limit,
        also_earlier=also_earlier,
    )
    return last


async def drop_diffs(tx: Tx, before: datetime, limit: int) -> int:
    """Delete expired `seen` rows and diffs, except those a holder lacks; returns diffs deleted.

    A copy keeps its signed diff, so that this node can pass it on while its home is offline.
    """
    # `seen` has the gossip forwarding state of each diff.
    await tx.execute(SQL.delete_seen, before=before, limit=limit)
    while await tx.execute(SQL.keep_diffs_of_copies, before=before, limit=limit):
        pass
    return await tx.execute(SQL.delete_diffs, before=before, limit=limit)


async def compact_deliveries(tx: Tx, before: datetime, limit: int) -> int:
    """Delete old deliveries that nothing depends on and return their number; also unused marks."""
    await tx.execute(SQL.allow_purging)
    purged = await tx.fetch(SQL.compact_deliveries, before=before, limit=limit)
    await feeds.note_purged(tx, [tuple(row) for row in purged if row["number"] is not None])
    await subscriptions.drop_unused(tx, before - subscriptions.KEPT_UNUSED)
    notices = await watched.purge(tx, before, limit - len(purged))
    # A mark is a flag on a diff: its memory was summarised with others.
    await tx.execute(SQL.delete_marks, limit=limit)
    return len(purged) + notices


async def end_idle_a2a_tasks(tx: Tx, now: datetime, limit: int) -> int:
    """Fail A2A (Agent2Agent) tasks that were open and unchanged for 7 days; returns how many."""
    return await tx.execute(SQL.end_idle_a2a_tasks, now=now, limit=limit)


async def drop_a2a_tasks(tx: Tx, before: datetime, limit: int) -> int:
    """Delete old tasks in a final state; returns their number."""
    return await tx.execute(SQL.delete_a2a_tasks, before=before, limit=limit)


async def collect_tombstones(
    tx: Tx, node_id: NodeId, before: datetime, limit: int
) -> list[MemoryId]:
    """Delete old tombstones that all members acknowledged, with their holders and deliveries.

    Withdrawals (revocations of sharing) of that age are deleted likewise. Returns the memory ids of
    the tombstones. A project's tombstones are deleted in timestamp order; the timestamp reached is
    saved as the project's floor, which never decreases. Its horizon rises, too.
    """
    arrivals = await withdrawals.collect(tx, node_id, before, limit)
    rows = await tx.fetch(SQL.collect_tombstones, node_id=node_id, before=before, limit=limit)
    arrivals += [(row["project_id"], row["created_at"]) for row in rows if row["is_signed"]]
    await horizons.note_discarded(tx, arrivals)
    gone = [row["memory_id"] for row in rows]
    if gone:
        await tx.execute(SQL.delete_selected, ids=gone)  # records that an erasure covered them
        await tx.execute(SQL.delete_holders, ids=gone)
        await tx.execute(SQL.allow_purging)
        await tx.execute(SQL.delete_deliveries, ids=gone)
    return gone


async def _still_deleted(tx: Tx, ids: Sequence[MemoryId], before: datetime) -> list[MemoryId]:
    rows = await tx.fetch(SQL.soft_deleted, before=before, ids=list(ids), limit=len(ids))
    return [row["id"] for row in rows]

"""Applies the deletions that a database has lost, from the deletion log, before the node loads.

Erasures get their fences back here, which hides their rows; `notices.repeat_lost` then runs them
again. Every step is idempotent, and skips rows that the database lost as well.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any, Final

import msgspec
import trio

from erasure import tombstone, users
from node.memory.soft_delete import soft_delete_rows
from storage.errors import StartRefused
from storage.identity import records
from storage.identity.records import SelectionFence, UserFence
from storage.local_node import LocalNode
from storage.model import MemoryId, ScopeKind
from storage.postgres.pool import Database, Tx
from storage.rows import (
    deletion_log,
    issued_tokens,
    memories,
    node_state,
    scopes,
    sessions,
    tombstones,
    withdrawals,
)
from storage.rows.deletion_log import DeletionLog, Step
from storage.rows.knowledge import derived_memories
from storage.rows.privacy import restrictions
from storage.rows.tombstones import Fence, Tombstone
from storage.rows.withdrawals import Withdrawal

ACTOR: Final = "failover"
PAGE: Final = 500


async def replay(db: Database, node: LocalNode, log: DeletionLog) -> int:
    """Apply the entries that the database lacks, then log new ones; returns the number applied."""
    position = await db.read(deletion_log.position, log.key)
    if position is None:
        position = 0
        await db.transact(deletion_log.set_position, position, log.key)
    recovered = await trio.to_thread.run_sync(_recoveries, log, position)
    applied = 0
    while entries := await trio.to_thread.run_sync(log.after, position, PAGE):
        if not applied:
            await db.transact(node_state.skip_deletion_numbers)
        for position, steps in entries:
            await db.transact(_apply_entry, node, log.key, position, steps, recovered)
        applied += len(entries)
    log.committed = position
    db.commit_deletions = log.commit
    return applied


def _recoveries(log: DeletionLog, position: int) -> dict[MemoryId, int]:
    """For each memory whose soft deletion was undone, the last entry that did so."""
    found: dict[MemoryId, int] = {}
    while entries := log.after(position, PAGE):
        for position, steps in entries:
            for kind, value in steps:
                if kind == "recovered":
                    found |= dict.fromkeys(value, position)
    return found


async def _apply_entry(
    tx: Tx,
    node: LocalNode,
    key: str,
    number: int,
    steps: Sequence[Step],
    recovered: Mapping[MemoryId, int],
) -> None:
    hidden: list[MemoryId] = []
    for kind, value in steps:
        if kind not in ("deleted", "restricted"):
            await _apply(tx, node, kind, value)
            continue
        ids = [each for each in value if recovered.get(each, 0) < number]
        if kind == "deleted":
            hidden += await _soft_delete(tx, node, ids)
        else:
            await restrictions.restrict(tx, ids, hidden, node.wall())
    await deletion_log.set_position(tx, number, key)


async def _apply(tx: Tx, node: LocalNode, kind: str, value: Any) -> None:
    match kind:
        case "tombstones":
            await _insert_tombstones(tx, msgspec.convert(value, list[Tombstone]))
        case "erased":
            await tombstones.insert_erased(tx, **value)
        case "selected":
            await tombstones.select_memories(tx, **value)
        case "fence":
            await _insert_fence(tx, node, msgspec.convert(value, Fence))
        case "withdrawal":
            await withdrawals.put(tx, msgspec.convert(value, Withdrawal))
        case "purged":
            await _purge(tx, node, value)
        case "revoked":
            await issued_tokens.revoke(tx, value, node.wall())
        case "sessions":
            await sessions.delete(tx, value)
        case "recovered":
            pass  # cancels earlier steps; see `_recoveries`
        case _:
            raise StartRefused("the log of deletions is from a newer mnemesh: install that version")


async def _insert_tombstones(tx: Tx, stones: Sequence[Tombstone]) -> None:
    here = {row.id for row in await memories.by_ids(tx, [each.memory_id for each in stones])}
    await tombstones.insert_all(
        tx,
        [
            replace(each, purged_at=None if each.memory_id in here else each.created_at)
            for each in stones
        ],
    )


async def _insert_fence(tx: Tx, node: LocalNode, fence: Fence) -> None:
    raw_id = None
    if fence.scope_kind == ScopeKind.USER:
        body, *_ = records.open_fence(fence.wire)
        assert isinstance(body, UserFence)
        await users.close_if_outdated(tx, node, users.scope_of(node, body), fence)
        await tombstones.insert_fence(tx, fence)
        return
    if fence.scope_kind == ScopeKind.SELECTION:
        body, *_ = records.open_fence(fence.wire)
        raw_id = body.selection if isinstance(body, SelectionFence) else None
    scope = await node.scopes.lock_by_handle(tx, fence.scope_kind, fence.scope_handle, raw_id)
    await tombstones.insert_fence(tx, fence)
    if fence.epoch_floor > scope.closed_epoch:
        await scopes.close_epoch(tx, scope.scope_id, fence.epoch_floor)


async def _purge(tx: Tx, node: LocalNode, ids: Sequence[MemoryId]) -> None:
    """Purge what was forgotten or withdrawn. Other purges moved a memory, or retention repeats."""
    due = sorted(await tombstones.existing(tx, ids) | await withdrawals.withdrawn(tx, ids))
    await derived_memories.lock_graphs(tx, due)
    rows = await memories.by_ids(tx, due, lock=True)
    await tombstone.purge_with_derived(tx, node, rows, actor=ACTOR)


async def _soft_delete(tx: Tx, node: LocalNode, ids: Sequence[MemoryId]) -> list[MemoryId]:
    live = [row for row in await memories.by_ids(tx, ids, lock=True) if row.deleted_at is None]
    own = [row for row in live if node.keys.has_agent(row.agent_id)]
    others = [row.id for row in live if not node.keys.has_agent(row.agent_id)]
    hidden = await soft_delete_rows(tx, node, own, actor=ACTOR)
    return hidden + await memories.soft_delete(tx, others, node.wall(), ACTOR)

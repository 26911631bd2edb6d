"""Removes records of an erased scope after its certificate.

Such records were under a legal hold, or come from a defect or a restored backup. The certificate
stays as signed; a signed addendum states what was removed.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from contextlib import aclosing
from dataclasses import replace
from functools import partial

import trio
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from erasure import addenda, backup_keys, removal, tree_heads
from erasure.addenda import LateChange
from erasure.erasure_context import ErasureContext, ErasureRun, State, reached
from erasure.logged_scopes import anonymise_erased
from erasure.offline import hashes
from erasure.offline.schema import AddendumKind
from erasure.tier_registry import (
    MEMORY_TIERS,
    REMOVAL_ORDER,
    SLOTS,
    TABLE_TIERS,
    Target,
    tier_named,
)
from storage.identity import records
from storage.model import MemoryId, Scope, ScopeKind
from storage.postgres.pool import Tx
from storage.rows.deletion import erasure_items, erasures, scopes, tombstones
from storage.rows.deletion.erasures import ErasureRow
from storage.rows.deletion.scopes import Bounds
from storage.rows.knowledge import derived_memories
from storage.rows.maintenance import logged_recalls
from storage.rows.memory import memories
from storage.table_registry import TableTier

CAUSE = "found again when the erasure was repeated"
RELEASED = "legal hold released"
ORPHANED = "entities without other data after a legal hold"

Found = dict[str, list[str]]
"""Record ids (`rids`: primary keys as text) by tier."""


async def remove_residue(ctx: ErasureContext, row: ErasureRow, scope: Scope) -> int:
    """Remove the scope's records up to the erased epoch; returns their number.

    `row` is a certified erasure of `scope`. Writes nothing when there are none.
    """
    leaf_key = await trio.to_thread.run_sync(ctx.node.keys.create_leaf_key, row.erasure_id)
    key = await trio.to_thread.run_sync(ctx.node.keys.erasure_key)
    row = replace(row, ext_id=scope.id)  # the stored id is deleted at the closure
    # True unless the scope accepts writes again: then records without an epoch are of the new one.
    whole_scope = await ctx.db.read(erasures.is_newest, row)
    selected = await ctx.db.read(tombstones.selected_memories, row.erasure_id)
    bounds = Bounds.of(scope, row.erasure_id, row.epoch, selected)
    run = ErasureRun(row, whole_scope, leaf_key, scope, bounds)
    total = 0
    found = await _clear_memory(ctx, run)
    while True:
        removed, ids = await ctx.db.transact(_remove_batch, ctx, run, key, found)
        if not removed:
            break
        total += removed
        if ctx.tiers.graph is not None and ids:
            await trio.to_thread.run_sync(ctx.tiers.graph.forget, ids)  # removes their vectors
        found = {}
    if total:
        await ctx.access.reload(ctx.db)
        await tree_heads.publish(ctx, run.id)  # the audit log's Merkle root, to the peers
    return total


async def remove_selected_later(ctx: ErasureContext, erasure_id: str) -> None:
    """Remove what a fence added to a selection after this node had planned its erasure.

    The fence is the signed erasure marker, the selection its list of memories. A peer cannot check
    the id of a selection against its list, so any member can send that id first, with fewer
    memories. Does nothing before the erasure is certified. Idempotent.
    """
    if found := await ctx.db.read_committed(_selection_with_residue, erasure_id):
        await remove_residue(ctx, *found)
        ctx.hidden.pop(erasure_id, None)


async def _selection_with_residue(tx: Tx, erasure_id: str) -> tuple[ErasureRow, Scope] | None:
    row = await erasures.get(tx, erasure_id)
    if row is None or not reached(row.state, State.CERTIFIED):
        return None
    ids = await tombstones.selected_memories(tx, erasure_id)
    left = {one.id for one in await memories.by_ids(tx, ids)}
    left -= await tombstones.under_hold(tx, ids)
    if not left and not await logged_recalls.owners(tx, ids):  # `ids` may name logged searches
        return None
    fence = await tombstones.fence_at(tx, row.kind, row.handle, row.epoch)  # handle: hashed id
    body = records.open_fence(fence.wire)[0] if fence else None
    if not isinstance(body, records.SelectionFence):
        return None
    return row, Scope(ScopeKind.SELECTION, body.selection)


async def remove_released(ctx: ErasureContext, erasure_id: str) -> None:
    """Remove the records whose hold was released since the certificate. Idempotent."""
    key = await trio.to_thread.run_sync(ctx.node.keys.erasure_key)
    leaf_key = await trio.to_thread.run_sync(ctx.node.keys.create_leaf_key, erasure_id)
    removed = 0
    while batch := await ctx.db.transact(_remove_released, ctx, erasure_id, key, leaf_key):
        removed += batch
    if removed:
        await backup_keys.destroy_released(ctx)
        await tree_heads.publish(ctx, erasure_id)


async def _remove_released(
    tx: Tx, ctx: ErasureContext, erasure_id: str, key: Ed25519PrivateKey, leaf_key: bytes
) -> int:
    row = await erasures.lock(tx, erasure_id)
    if row is None:
        return 0
    items = await erasure_items.released(tx, erasure_id, int(row.config["batch_rows"]))
    ids = [bytes.fromhex(item.rid) for item in items if item.tier in MEMORY_TIERS]
    named = await derived_memories.unlink(tx, ids)  # the knowledge graph entities that they mention
    removed = {}
    for name in dict.fromkeys(item.tier for item in items):
        part = [item for item in items if item.tier == name]
        rids = [item.rid for item in part]
        leaves = [item.leaf for item in part]
        await scopes.delete_records(tx, tier_named(name).remove, rids)
        await erasure_items.drop_held(tx, erasure_id, name, leaves)
        await erasure_items.keep_leaves(tx, erasure_id, {name: b"".join(leaves)})
        if name in MEMORY_TIERS:
            await tombstones.mark_purged(tx, [bytes.fromhex(rid) for rid in rids], ctx.node.wall())
        removed[name] = hashes.tier_root(leaves)
    if removed:
        change = LateChange(AddendumKind.HOLD_RELEASE, RELEASED, removed)
        await addenda.add(tx, ctx, row, key, change)
        await anonymise_erased(tx, ctx.node, row.scope_id)
    if orphans := await derived_memories.erase(tx, named):
        removed = await _keep_leaves(tx, erasure_id, leaf_key, orphans)
        await addenda.add(tx, ctx, row, key, LateChange(AddendumKind.SUPPLEMENT, ORPHANED, removed))
    return len(items)


async def _next_without_hold(tx: Tx, run: ErasureRun, tier: TableTier) -> list[str]:
    """The first records that are under no hold, at most `batch_rows`."""
    rows = scopes.select_records(tx, tier.plan, run.bounds, run.batch_rows, tier.constants)
    async with aclosing(rows) as pages:
        async for page in pages:
            if free := [rid for rid, action in page if action != "retain"]:
                return free
    return []


async def _tombstoned(tx: Tx, run: ErasureRun) -> tuple[MemoryId, ...]:
    pages = tombstones.ids_of_erasure(tx, run.id, run.batch_rows)
    return tuple([one async for page in pages for one in page])


async def _clear_memory(ctx: ErasureContext, run: ErasureRun) -> Found:
    """Remove the scope from the hot graph, caches and files; returns the records found."""
    ids = await ctx.db.read(_tombstoned, run)
    target = Target(run.scope, ids, run.whole_scope)
    found: Found = {}
    graph = ctx.tiers.graph
    if graph is not None:
        slots = await trio.to_thread.run_sync(graph.occupants, ids)  # ids whose vector it still has
        if slots:
            rebuild = run.row.config["graph"] == "rebuild"
            await trio.to_thread.run_sync(partial(graph.purge, rebuild=rebuild), sorted(slots))
            found[SLOTS] = [memory_id.hex() for memory_id in slots]
    for tier in removal.external_tiers(ctx):
        rids = list(await trio.to_thread.run_sync(tier.enumerate, target))
        await trio.to_thread.run_sync(removal.remove_from_tier, tier, target, rids)
        if rids:
            found.setdefault(tier.name, []).extend(rids)
    return found


async def _remove_batch(
    tx: Tx, ctx: ErasureContext, run: ErasureRun, key: Ed25519PrivateKey, cleared: Found
) -> tuple[int, list[MemoryId]]:
    """Remove up to `batch_rows` rows of each table, and sign an addendum about them and `cleared`.

    Returns the number of records and the ids of the memories among them.
    """
    row = await erasures.lock(tx, run.id)
    if row is None:
        return 0, []
    run = replace(run, row=row)
    found: Found = dict(cleared)
    for tier in TABLE_TIERS:
        if not tier.epoched and not run.whole_scope:  # epoched: its rows have an epoch
            continue
        rids = await _next_without_hold(tx, run, tier)
        if rids:
            found[tier.name] = rids
    if not found:
        return 0, []
    ids = [bytes.fromhex(rid) for name in MEMORY_TIERS for rid in found.get(name, ())]
    await removal.insert_tombstones(tx, ctx.node, run, ids)
    await erasures.allow_purging(tx)
    for name in REMOVAL_ORDER:
        if name in found:
            await scopes.delete_records(tx, tier_named(name).remove, found[name])
    await tombstones.mark_purged(tx, ids, ctx.node.wall())
    removed = await _keep_leaves(tx, run.id, run.leaf_key, found)
    await addenda.add(tx, ctx, row, key, LateChange(AddendumKind.SUPPLEMENT, CAUSE, removed))
    return sum(n for n, _ in removed.values()), ids


async def _keep_leaves(
    tx: Tx, erasure_id: str, leaf_key: bytes, found: Mapping[str, Collection[str]]
) -> dict[str, tuple[int, bytes]]:
    """Store the Merkle leaves (HMACs) of removed records; returns their number and root by tier."""
    removed = {}
    for name, rids in found.items():
        keyed = {hashes.leaf(leaf_key, name, rid) for rid in rids}
        removed[name] = hashes.tier_root(keyed)
        await erasure_items.keep_leaves(tx, erasure_id, {name: b"".join(sorted(keyed))})
    return removed

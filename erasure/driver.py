"""Drives erasures through their states; every erasure of a node runs through `drive`.

A failure leaves the erasure in its last committed state without a certificate, and the service
loop retries it.
"""

from __future__ import annotations

import logging
from dataclasses import replace

import trio
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from erasure import (
    backup_keys,
    issue,
    journal,
    ledger_check,
    removal,
    repeated,
    supplement,
    tree_heads,
    users,
    verification,
)
from erasure.erasure_context import ErasureContext, ErasureRun, ResidueFound, Role, State, reached
from erasure.issue import nodes_to_notify
from erasure.offline.schema import Graph
from erasure.tier_registry import MEMORY_TIERS, check_catalog, check_other_tiers
from storage.activity import REST_S
from storage.errors import MnemeshError, NotFound
from storage.health import TaskKind
from storage.model import Scope, ScopeKind
from storage.postgres.pool import Tx
from storage.rows.deletion import erasure_items, erasures, tombstones, user_scopes
from storage.rows.deletion.erasures import ErasureRow
from storage.rows.deletion.scopes import Bounds
from storage.rows.search import cluster_rows

log = logging.getLogger(__name__)
POLL_SECONDS = 1.0
"""Interval between polls for due erasures."""
IDLE_POLL_SECONDS = 5.0
"""Poll interval while no erasure is due; these polls find released legal holds."""
FIRST_RETRY_SECONDS, LAST_RETRY_SECONDS = 1.0, 60.0


async def drive(ctx: ErasureContext, erasure_id: str) -> ErasureRow:
    """Run an erasure until it is certified, and closed if no receipt is missing.

    Closing signs the final status of all peers. A second call waits for the first and returns the
    same row. Raises ResidueFound if data remains after the removal, and the errors of tiers.
    """
    async with ctx.run_lock(erasure_id):
        run = await _load_run(ctx, erasure_id)
        while not reached(run.row.state, State.CERTIFIED):
            ctx.checkpoint(run.row.state)  # a hook for tests
            state = run.row.state
            started = trio.current_time()
            with ctx.node.in_background():
                await _step(ctx, run)
            ctx.count("phase_seconds", state, trio.current_time() - started)
            run.row = await ctx.db.read_committed(_load, erasure_id)
            log.debug(
                "erasure state", extra={"data": {"erasure": erasure_id, "state": run.row.state}}
            )
        ctx.checkpoint(run.row.state)
    await tree_heads.publish(ctx, erasure_id)
    ctx.hidden.pop(erasure_id, None)
    if run.row.role == Role.ORIGIN:
        await issue.close_if_due(ctx, erasure_id)
    elif run.row.kind == ScopeKind.SELECTION:  # a set of memories
        await supplement.remove_selected_later(ctx, erasure_id)
    ctx.outbox_due.notify()
    ctx.certified.notify()
    return await ctx.db.read_committed(_load, erasure_id)


async def hide(ctx: ErasureContext, erasure_id: str) -> None:
    """Remove the memories of a new erasure from searches, also while it waits for other erasures.

    Does nothing once `drive` has started, because its first step does the same.
    """
    lock = ctx.run_lock(erasure_id)
    if lock.locked():
        return
    async with lock:
        row = await ctx.db.read_committed(_load, erasure_id)
        if row.state == State.INTENDED:  # committed, but no step has run
            with ctx.node.in_background():
                await _hide(ctx, await _load_run(ctx, erasure_id))


async def _hide(ctx: ErasureContext, run: ErasureRun) -> None:
    if run.bounds.user is not None:
        await ctx.db.transact(user_scopes.revoke_tokens, run.bounds.user, ctx.node.wall())
        await ctx.scope_closed(run.bounds.user)
        await ctx.user_closed()
        await removal.hide_user(ctx, run)
    elif run.bounds.selected:
        await trio.to_thread.run_sync(removal.hide_ids, ctx, run.id, run.bounds.selected)
    elif run.scope is not None and run.whole_scope:
        await ctx.scope_closed(run.scope)  # first, so that no insert follows the removal
        await trio.to_thread.run_sync(removal.hide_scope, ctx, run.id, run.scope)


async def _load_run(ctx: ErasureContext, erasure_id: str) -> ErasureRun:
    """The run of an erasure in its committed state. Raises NotFound."""
    row = await ctx.db.read_committed(_load, erasure_id)
    # False if the scope was reopened: rows of a later epoch (generation) must stay.
    whole_scope = await ctx.db.read_committed(erasures.is_newest, row)
    # The HMAC key for the Merkle leaves of the erased records.
    leaf_key = await trio.to_thread.run_sync(ctx.node.keys.create_leaf_key, erasure_id)
    scope: Scope | None
    if row.kind == ScopeKind.USER:
        scope = row.user if row.open_epoch is None else None  # else a later erasure has run
        selected = await ctx.db.read(users.planned_memories, ctx.node, row)
    else:
        scope = Scope(ScopeKind(row.kind), row.ext_id) if row.ext_id is not None else None
        selected = await ctx.db.read_committed(tombstones.selected_memories, erasure_id)
    bounds = Bounds.of(scope, erasure_id, row.epoch, selected)
    return ErasureRun(row, whole_scope, leaf_key, scope, bounds)


async def resume(ctx: ErasureContext) -> None:
    """Continue interrupted erasures; awaited at start before any listener opens.

    An erasure that fails again keeps its fence and is left to the service loop. Raises
    UnknownTier, RestoredDatabase and LedgerBroken.
    """
    for place in verification.searched_places(ctx, await ctx.db.read(check_catalog)):
        ctx.count("residues_total", place, 0)  # an alert needs the series before its first increase
    check_other_tiers(removal.external_tiers(ctx))
    await ledger_check.check(ctx)
    await journal.extend_file(ctx)
    await _remove_unused_keys(ctx)
    for erasure_id in await _due(ctx):
        await _attempt(ctx, erasure_id)


async def run(
    ctx: ErasureContext, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED
) -> None:
    """Service loop: drives and closes open erasures each second, and at once after a request.

    It also removes records that an erasure retained under a legal hold, once released. Failed
    erasures are retried after 1 s, then 2, 4, up to 60 s.
    """
    retries: dict[str, tuple[float, float]] = {}
    task_status.started()
    while True:
        due = ctx.run_due.event
        pause = POLL_SECONDS
        resting_s = POLL_SECONDS
        with ctx.node.health.attempt("erasures"):
            if not await _drive_due(ctx, retries):
                pause = IDLE_POLL_SECONDS
                resting_s = REST_S
        await ctx.db.activity.pause(pause, resting_s, due)


async def _drive_due(ctx: ErasureContext, retries: dict[str, tuple[float, float]]) -> int:
    due = await _due(ctx)
    ctx.node.health.keep_only(TaskKind.ERASURE, due)  # a repeated request may have finished one
    for erasure_id in due:
        at, pause = retries.get(erasure_id, (0.0, FIRST_RETRY_SECONDS))
        if trio.current_time() < at:
            continue
        if await _attempt(ctx, erasure_id):
            retries.pop(erasure_id, None)
        else:
            retries[erasure_id] = (
                trio.current_time() + pause,
                min(2 * pause, LAST_RETRY_SECONDS),
            )
    return len(due)


async def _due(ctx: ErasureContext) -> list[str]:
    running = [found for found, _, _ in await ctx.db.read_committed(erasures.open_ids)]
    released = await ctx.db.read_committed(erasure_items.with_released, MEMORY_TIERS)
    return [*dict.fromkeys([*running, *released])]


async def _attempt(ctx: ErasureContext, erasure_id: str) -> bool:
    row = await ctx.db.read_committed(_load, erasure_id)
    try:
        if reached(row.state, State.CERTIFIED):
            await supplement.remove_released(ctx, erasure_id)
            await issue.close_if_due(ctx, erasure_id)
        else:
            await drive(ctx, erasure_id)
    except Exception as error:  # one erasure must not hold up the others
        code = error.code if isinstance(error, MnemeshError) else type(error).__name__
        log.warning(
            "erasure not finished",
            exc_info=not isinstance(error, MnemeshError | OSError),
            extra={"data": {"erasure": erasure_id, "state": row.state, "code": code}},
        )
        ctx.node.health.failed(TaskKind.ERASURE, erasure_id, error)
        return False
    ctx.node.health.succeeded(TaskKind.ERASURE, erasure_id)
    return True


async def _step(ctx: ErasureContext, run: ErasureRun) -> None:
    state = State(run.row.state)
    if state is State.INTENDED:
        await _hide(ctx, run)
        await ctx.db.transact(erasures.set_state, run.id, State.QUIESCED.value)
    elif state is State.QUIESCED:
        run.whole_scope = await ctx.db.read_committed(erasures.is_newest, run.row)
        await removal.plan(ctx, run)
        await ctx.db.transact(_seal_plan, ctx, run)
        ctx.outbox_due.notify()
    elif state is State.SEALED:  # the records to remove are listed
        await removal.write_tombstones(ctx, run)
        key = await trio.to_thread.run_sync(ctx.node.keys.erasure_key)
        await ctx.db.transact(_send_notices, ctx, run, key)
        ctx.outbox_due.notify()
    elif state is State.TOMBSTONED:
        await removal.remove_rows(ctx, run)
        await ctx.db.transact(erasures.set_state, run.id, State.REMOVED.value)
    elif state is State.REMOVED:
        await removal.clear_memory(ctx, run)
        await ctx.db.transact(erasures.set_state, run.id, State.PURGED.value)
    elif state is State.PURGED:
        # Removed rows left their vector clusters marked dirty.
        while await ctx.db.transact(cluster_rows.recompute, ctx.node.wall()):
            ctx.checkpoint("batch:clusters")
        await ctx.clusters_changed()
        await ctx.db.transact(erasures.set_state, run.id, State.AGGREGATED.value)
    elif state is State.AGGREGATED:  # clusters are recomputed
        await removal.remove_files(ctx, run)
        await ctx.db.transact(erasures.set_state, run.id, State.SNAPSHOTTED.value)
    elif state is State.SNAPSHOTTED:  # snapshots and other files are removed
        run.whole_scope = await ctx.db.read_committed(erasures.is_newest, run.row)
        await _verify(ctx, run)
    else:
        await backup_keys.destroy(ctx, run)
        key = await trio.to_thread.run_sync(ctx.node.keys.erasure_key)
        await ctx.db.transact(_certify, ctx, run, key)


async def _certify(tx: Tx, ctx: ErasureContext, run: ErasureRun, key: Ed25519PrivateKey) -> None:
    signed = await repeated.signed_for(tx, ctx.node, run.id)
    if signed is not None and signed.role == run.row.role:
        await repeated.certify(tx, ctx, run, key, signed)
    elif run.row.role == Role.ORIGIN:
        await issue.issue_certificate(tx, ctx, run, key)
    else:
        await issue.issue_receipt(tx, ctx, run, key)


async def _seal_plan(tx: Tx, ctx: ErasureContext, run: ErasureRun) -> None:
    if run.scope is not None:
        await _add_recipients(tx, ctx, run)
    await erasures.set_state(tx, run.id, State.SEALED.value)


async def _add_recipients(tx: Tx, ctx: ErasureContext, run: ErasureRun) -> None:
    """Record the nodes to notify; at a peer, the nodes it forwarded copies to, for its receipt."""
    if run.row.role == Role.PEER:
        holders = await erasures.recipient_nodes(tx, [], run.bounds)
        holders.pop(ctx.node.node_id, None)
        await erasures.add_recipients(tx, run.id, holders)
        return
    nodes = await nodes_to_notify(tx, ctx.node, run.bounds)
    new = await erasures.add_recipients(tx, run.id, nodes)
    await issue.send_fence(tx, ctx, run.row, new)


async def _send_notices(
    tx: Tx, ctx: ErasureContext, run: ErasureRun, key: Ed25519PrivateKey
) -> None:
    row = await erasures.lock(tx, run.id)
    if row is None or reached(row.state, State.TOMBSTONED):
        return
    if run.row.role == Role.ORIGIN:
        nodes = [one.node_id for one in await erasures.recipients(tx, run.id)]
        await issue.issue_notice(tx, ctx, row, key, nodes, certificate_sha256=None)
    await erasures.set_state(tx, run.id, State.TOMBSTONED.value)


async def _verify(ctx: ErasureContext, run: ErasureRun) -> None:
    graph = Graph((run.row.tiers or {})["graph"])
    try:
        result = await verification.verify(ctx, run)
    except ResidueFound as error:
        log.warning("residue, removed once more: %s", error, extra={"data": {"erasure": run.id}})
        graph = await _remove_again(ctx, run)
        result = await verification.verify(ctx, run)
    if ctx.confirm_elsewhere is not None:
        confirmed, unconfirmed = await ctx.confirm_elsewhere(run.id)
        scanned = (*result.scanned, *confirmed)
        result = replace(result, scanned=scanned, unconfirmed=tuple(unconfirmed))
    await verification.finalize_counts(ctx, run, graph, result)


async def _remove_again(ctx: ErasureContext, run: ErasureRun) -> Graph:
    """Plan and remove the scope's present records; returns how the hot graph was cleaned."""
    await removal.hide_user(ctx, run)
    await removal.extend_plan(ctx, run)
    await removal.write_tombstones(ctx, run)
    await removal.remove_rows(ctx, run)
    graph = await removal.clear_memory(ctx, run)
    await removal.remove_files(ctx, run)
    return graph


async def _remove_unused_keys(ctx: ErasureContext) -> None:
    """Remove per-erasure HMAC keys whose request ended before the erasure was committed."""
    ids = await trio.to_thread.run_sync(ctx.node.keys.leaf_key_ids)
    known = await ctx.db.read(erasures.known_ids, ids)
    for erasure_id in sorted(set(ids) - known):
        await trio.to_thread.run_sync(ctx.node.keys.remove_leaf_key, erasure_id)


async def _load(tx: Tx, erasure_id: str) -> ErasureRow:
    """An erasure. Raises NotFound."""
    row = await erasures.get(tx, erasure_id)
    if row is None:
        raise NotFound()
    return row

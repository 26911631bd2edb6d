"""Destroys the keys under which encrypted backups hold the data of an erasure.

That happens after the rows are gone and before the certificate is signed. A backup that begins
later lacks the rows, and one that is running learns of the erasure from the keyring.
"""

from __future__ import annotations

import asyncio
from datetime import datetime, timedelta

import msgspec
import trio

from erasure.erasure_context import ErasureContext, ErasureRun, State, reached
from erasure.parts import DestroyedKeys
from storage.backups import binding, owners
from storage.backups.keyring import Keyring
from storage.backups.owners import Owners
from storage.model import Scope, ScopeKind
from storage.postgres.pool import Tx
from storage.rows.deletion import erasure_items, erasures
from storage.rows.deletion.erasures import ErasureRow
from storage.rows.memory.revisions import Shared
from storage.rows.mesh import registry
from storage.user_scope import UserScope


async def destroy(ctx: ErasureContext, run: ErasureRun) -> None:
    """Destroy the keys of a verified erasure, or mark them as held. Idempotent.

    A list of memories has no key, and a scope that was reopened shares its keys with newer data.
    """
    if run.scope is not None and run.scope.kind is not ScopeKind.SELECTION and run.whole_scope:
        await destroy_scope(ctx, run.id, run.scope, is_held=_has_held(run.row))


async def destroy_scope(
    ctx: ErasureContext, erasure_id: str, scope: Scope, *, is_held: bool = False
) -> None:
    """`destroy` for a scope of which nothing is left here, unless it `is_held`."""
    if ctx.keyring is not None:
        covered = await ctx.db.read_committed(_covered, scope)
        at = None if is_held else ctx.node.wall()
        await trio.to_thread.run_sync(ctx.keyring.erase, erasure_id, covered, at)


async def destroy_released(ctx: ErasureContext) -> None:
    """Destroy the keys that were kept for records which have been removed since."""
    if ctx.keyring is None:
        return
    for erasure_id in await trio.to_thread.run_sync(ctx.keyring.held_erasures):
        if await ctx.db.read(_is_released, erasure_id):
            await trio.to_thread.run_sync(ctx.keyring.release, erasure_id, ctx.node.wall())


async def has_keys(ctx: ErasureContext, user: UserScope) -> bool:
    """Whether encrypted backups may hold data of a user."""
    if ctx.keyring is None:
        return False
    data, *_ = await ctx.db.read_committed(_covered, user)
    return await trio.to_thread.run_sync(ctx.keyring.has_keys, data)


async def claim(ctx: ErasureContext, row: ErasureRow) -> DestroyedKeys | None:
    """What a certificate or receipt may state about the keys. In the asyncio thread.

    Nothing if a backup may still exist that has some of the data under no key or another owner's,
    or if a hold let later backups keep some.
    """
    if ctx.keyring is None or _has_held(row) or ctx.knows_no_backups():
        return None
    at = await asyncio.to_thread(ctx.keyring.destroyed_at, row.erasure_id)
    if at is None or at < row.started_at:  # an earlier run destroyed them, and the data came back
        return None
    last = await asyncio.to_thread(_last_readable_backup, ctx, ctx.keyring, row, at)
    window = row.config.get("backup_window_ms")
    if last is not None and (window is None or at - last < timedelta(milliseconds=window)):
        return None
    copies = ctx.keyring_copies_ms
    return DestroyedKeys(at, None if copies is None else at + timedelta(milliseconds=copies))


def _last_readable_backup(
    ctx: ErasureContext, keyring: Keyring, row: ErasureRow, at: datetime
) -> datetime | None:
    """When the last backup began in which the keys destroyed `at` leave some data readable."""
    backups = [keyring.last_backup(at, is_encrypted=False)]
    moves = [logged for logged, users in keyring.steps_of("given") if row.handle in users]
    if row.kind == ScopeKind.PROJECT:
        # An agent that has left this node may have shared its earlier memories elsewhere.
        moves += [logged for logged, _ in keyring.steps_of("moved")]
        for logged, value in keyring.steps_of("shared"):
            moved = msgspec.convert(value, Shared)
            project = Scope(ScopeKind.PROJECT, moved.project_id)
            if project.handle(ctx.node.scopes.handle_key) == row.handle:
                moves.append(moved.at or logged)
    if moves:
        backups.append(keyring.last_backup(max(moves), is_encrypted=True))
    return max(filter(None, backups), default=None)


def _has_held(row: ErasureRow) -> bool:
    return any(tier["retained"] for tier in (row.tiers or {})["tiers"].values())


async def _covered(tx: Tx, scope: Scope) -> list[Owners]:
    known = await binding.bound(tx)
    assert known is not None
    covered = [owners.data_of(scope, known.tag_key)]
    if isinstance(scope, UserScope):
        agents = {each.id: each.project_id for each in await registry.agents(tx)}
        covered += owners.tokens_of(scope, agents, known.tag_key)
    return covered


async def _is_released(tx: Tx, erasure_id: str) -> bool:
    row = await erasures.get(tx, erasure_id)
    if row is None or not reached(row.state, State.CERTIFIED):
        return False
    return not await erasure_items.count_held(tx, erasure_id)

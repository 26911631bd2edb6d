"""Destroys the keys under which encrypted backups hold the data of an erasure.

That happens after the rows are gone and before the certificate is signed. A backup that begins
later lacks the rows, and one that is running learns of the erasure from the keyring.
"""

from __future__ import annotations

import asyncio
from datetime import timedelta

import trio

from erasure.erasure_context import ErasureContext, ErasureRun, State, reached
from erasure.parts import DestroyedKeys
from storage.backups import binding, owners
from storage.backups.owners import Owners
from storage.model import Scope, ScopeKind
from storage.postgres.pool import Tx
from storage.rows import erasure_items, erasures, registry
from storage.rows.erasures import ErasureRow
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

    Nothing if a plain backup may still exist, or a hold let later backups keep some of the data.
    """
    if ctx.keyring is None or _has_held(row) or ctx.knows_no_backups():
        return None
    at = await asyncio.to_thread(ctx.keyring.destroyed_at, row.erasure_id)
    if at is None or at < row.started_at:  # an earlier run destroyed them, and the data came back
        return None
    plain = await asyncio.to_thread(ctx.keyring.last_plain_backup, at)
    window = row.config.get("backup_window_ms")
    if plain is not None and (window is None or at - plain < timedelta(milliseconds=window)):
        return None
    copies = ctx.keyring_copies_ms
    return DestroyedKeys(at, None if copies is None else at + timedelta(milliseconds=copies))


def _has_held(row: ErasureRow) -> bool:
    return any(tier["retained"] for tier in (row.tiers or {})["tiers"].values())


async def _covered(tx: Tx, scope: Scope) -> list[Owners]:
    known = await binding.bound(tx)
    assert known is not None
    covered = [owners.data_of(scope, known.tag_key)]
    if isinstance(scope, UserScope):
        projects = (x.project_id for x in await registry.agents(tx) if x.id == scope.owner.id)
        covered += owners.tokens_of(scope, next(projects, None), known.tag_key)
    return covered


async def _is_released(tx: Tx, erasure_id: str) -> bool:
    row = await erasures.get(tx, erasure_id)
    if row is None or not reached(row.state, State.CERTIFIED):
        return False
    return not await erasure_items.count_held(tx, erasure_id)

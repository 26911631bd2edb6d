"""Legal holds, which protect records from deletion until they are explicitly released.

The ledger, a node's append-only audit log that `journal` writes, records the number, legal ground
and time of each hold, so that an auditor can see that it preceded an erasure that retained records
under it.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from typing import Final

from erasure import journal, users
from erasure.erasure_context import ErasureContext
from erasure.log_entries import LedgerKind
from erasure.logged_scopes import LoggedScope
from storage.errors import Conflict, NotFound
from storage.model import MemoryId, Scope
from storage.postgres.pool import Tx
from storage.rows.deletion import user_scopes
from storage.rows.privacy import holds
from storage.rows.privacy.holds import Hold, HoldFacts
from storage.user_scope import UserScope

GROUNDS: Final = frozenset({*(f"gdpr-17-3-{letter}" for letter in "abcde"), "law", "other"})
"""Legal grounds of a hold, as stated in certificates: GDPR article 17 (3) a to e, and others."""


async def place(
    ctx: ErasureContext,
    held: Scope | Sequence[MemoryId],
    facts: HoldFacts,
    *,
    at: datetime | None = None,
    number: int | None = None,
) -> Hold:
    """Let the hold with this number, or a new one, cover an agent, project, user or some memories.

    Idempotent for a given number. Raises Conflict for an erased agent or project.
    """
    found = await ctx.db.transact(_place, ctx, held, facts, at or ctx.node.wall(), number)
    await journal.extend_file(ctx)
    return found


async def release(ctx: ErasureContext, hold_id: int, requester: bytes) -> Hold:
    """Release a hold; erasures then remove the retained records. Idempotent. Raises NotFound."""
    found = await ctx.db.transact(_release, ctx, hold_id, requester)
    await journal.extend_file(ctx)
    ctx.run_due.notify()
    return found


async def _place(
    tx: Tx,
    ctx: ErasureContext,
    held: Scope | Sequence[MemoryId],
    facts: HoldFacts,
    at: datetime,
    number: int | None,
) -> Hold:
    node = ctx.node
    hold_id = number or await holds.next_number(tx)
    is_new = not await holds.page(tx, hold_id=hold_id)
    if isinstance(held, Scope):
        locked = await node.scopes.lock(tx, held)
        if locked.open_epoch is None and is_new:  # erased, and not reopened since
            # A selection is a list of memory ids.
            raise Conflict(
                f"the {held.kind} was erased; place a hold on what remains of it as a selection"
            )
        await holds.block_removal(tx)
        if isinstance(held, UserScope):
            await users.lock(tx, node, held)
        await holds.place_on_scope(tx, hold_id, locked.scope_id, held, facts, at)
        covered: tuple[LoggedScope | None, Sequence[MemoryId]] = LoggedScope.of(node, held), ()
    else:
        await holds.block_removal(tx)
        await holds.place_on_memories(tx, hold_id, held, facts, at)
        covered = None, held
    tx.log_deletion("hold", (hold_id, facts.ground, at, facts.review_at, *covered))
    if is_new:
        await _log(tx, ctx, LedgerKind.HOLD_PLACED, hold_id, ground=facts.ground)
    return await _get(tx, hold_id)


async def _release(tx: Tx, ctx: ErasureContext, hold_id: int, requester: bytes) -> Hold:
    now = ctx.node.wall()
    if await holds.release(tx, hold_id, now):
        tx.log_deletion("released", (hold_id, (await _get(tx, hold_id)).placed_at, now))
        await user_scopes.anonymise(tx)
        await _log(tx, ctx, LedgerKind.HOLD_RELEASED, hold_id, requester=requester)
    return await _get(tx, hold_id)


async def _get(tx: Tx, hold_id: int) -> Hold:
    found = await holds.page(tx, hold_id=hold_id)
    if not found:
        raise NotFound("hold not found")
    return found[0]


async def _log(
    tx: Tx, ctx: ErasureContext, kind: LedgerKind, hold_id: int, **fields: str | bytes
) -> None:
    """A restored node gets its holds back before the end of its ledger, and must not append."""
    if not ctx.is_restoring:
        await journal.append(tx, ctx.node, kind, ctx.node.wall(), {"hold": hold_id, **fields})

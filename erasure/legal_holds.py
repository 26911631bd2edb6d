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
from erasure.tier_registry import has_rows
from storage.errors import Conflict, NotFound
from storage.local_node import LocalNode
from storage.model import MemoryId, Scope, id_text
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
    is_part: bool = False,
) -> Hold:
    """Place a hold on an agent, a project, a user or some memories.

    A hold can have a part on each of several nodes. The parts have numbers of their own, and belong
    together by the time `at` which the first was placed. This node's part may cover data that only
    other nodes have, so that it can be listed and released here. Any other hold raises NotFound,
    and is not placed, if this node lacks some of its data.

    Raises Conflict for an erased agent or project.
    """
    found = await ctx.db.transact(_place, ctx.node, held, facts, at, is_part)
    await journal.extend_file(ctx)
    return found


async def release(ctx: ErasureContext, hold_id: int, requester: bytes) -> Hold:
    """Release a hold; erasures then remove the retained records. Idempotent. Raises NotFound."""
    found = await ctx.db.transact(_release, ctx.node, hold_id, requester)
    await journal.extend_file(ctx)
    ctx.run_due.notify()
    return found


async def _place(
    tx: Tx,
    node: LocalNode,
    held: Scope | Sequence[MemoryId],
    facts: HoldFacts,
    at: datetime | None,
    is_part: bool,
) -> Hold:
    now = node.wall()
    at = at or now
    if isinstance(held, Scope):
        if not is_part and not await has_rows(tx, node, held):
            raise NotFound(f"{held.kind} not found")
        locked = await node.scopes.lock(tx, held)
        if locked.open_epoch is None:  # erased, and not reopened since
            # A selection is a list of memory ids.
            raise Conflict(
                f"the {held.kind} was erased; place a hold on what remains of it as a selection"
            )
        hold_id = await holds.place_on_scope(tx, locked.scope_id, facts, at)
        if isinstance(held, UserScope):
            await users.lock(tx, node, held)
            await holds.extend_to_user(tx, hold_id, held)
        covered: tuple[LoggedScope | None, Sequence[MemoryId]] = LoggedScope.of(node, held), ()
    else:
        hold_id, placed = await holds.place_on_memories(tx, held, facts, at)
        absent = [each for each in held if each not in placed]
        if absent and not is_part:
            raise NotFound(f"memory {id_text(absent[0])} not found")
        await holds.place_on_absent(tx, absent, facts, at, hold_id)
        covered = None, held
    tx.log_deletion("hold", (hold_id, facts.ground, at, facts.review_at, *covered))
    await _log(tx, node, LedgerKind.HOLD_PLACED, now, hold_id, ground=facts.ground)
    return await _get(tx, hold_id)


async def _release(tx: Tx, node: LocalNode, hold_id: int, requester: bytes) -> Hold:
    now = node.wall()
    if await holds.release(tx, hold_id, now):
        tx.log_deletion("released", (hold_id, (await _get(tx, hold_id)).placed_at, now))
        await user_scopes.anonymise(tx)
        await _log(tx, node, LedgerKind.HOLD_RELEASED, now, hold_id, requester=requester)
    return await _get(tx, hold_id)


async def _get(tx: Tx, hold_id: int) -> Hold:
    found = await holds.page(tx, hold_id=hold_id)
    if not found:
        raise NotFound("hold not found")
    return found[0]


async def _log(
    tx: Tx, node: LocalNode, kind: LedgerKind, at: datetime, hold_id: int, **fields: str | bytes
) -> None:
    await journal.append(tx, node, kind, at, {"hold": hold_id, **fields})

"""Erasure requests that delete nothing: dry runs, and signed statements that no data exists."""

from __future__ import annotations

import secrets
from collections.abc import Sequence
from typing import Any

import trio
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from erasure import issue, journal, removal, users
from erasure.certificates import Absence, seal
from erasure.erasure_context import ErasureContext, ScopePresent
from erasure.log_entries import LedgerKind
from erasure.offline import hashes
from erasure.parts import Verification
from erasure.tier_registry import OTHER_TIERS, TABLE_TIERS, Target, check_catalog, has_rows
from erasure.verification import TierRecords
from storage.errors import MnemeshError
from storage.model import MemoryId, Scope
from storage.postgres.pool import Tx
from storage.rows.deletion import erasure_items, erasures, scopes
from storage.rows.deletion.erasure_items import HELD, LeafBatch
from storage.rows.deletion.erasures import DocumentRow
from storage.rows.deletion.scopes import Bounds
from storage.table_registry import EXEMPT
from storage.user_scope import UserScope


class _RolledBack(MnemeshError):
    """Raised to roll back a dry run; contains its plan, the Merkle leaves by tier."""

    def __init__(self, plan: dict[str, list[LeafBatch]]) -> None:
        super().__init__("dry run")
        self.plan = plan


async def dry_run(
    ctx: ErasureContext, scope: Scope, selected: Sequence[MemoryId] = ()
) -> dict[str, Any]:
    """Count the records that an erasure would remove, without removing any.

    Returns the count by database tier (`tiers`), the count under a legal hold (`held`), and the
    Merkle root over both (`plan_root`, hex). The plan is written with a random HMAC key, in a
    transaction that is rolled back.
    """
    try:
        await ctx.db.transact(_plan, ctx, scope, selected)
    except _RolledBack as planned:
        return await trio.to_thread.run_sync(_count, planned.plan)
    raise MnemeshError("a dry run committed")


def _count(plan: dict[str, list[LeafBatch]]) -> dict[str, Any]:
    found = {name: TierRecords.of(batches) for name, batches in plan.items()}
    plan_root = hashes.top_root({name: (one.plan.n, one.plan.root) for name, one in found.items()})
    return {
        "tiers": {name: one.removal.n for name, one in found.items()},
        "held": sum(one.by_plan[HELD] for one in found.values()),
        "plan_root": plan_root.hex(),
    }


async def state_absence(ctx: ErasureContext, scope: Scope, requester: bytes | None) -> bytes:
    """The signed statement that no tier contains the scope, as a DSSE envelope.

    `requester` is a credential's pseudonym. Raises ScopePresent if records of the scope exist.
    """
    for tier in removal.external_tiers(ctx):
        if await trio.to_thread.run_sync(tier.count, Target(scope, ())):
            raise ScopePresent(f"the scope has records in {tier.name}")
    key = await trio.to_thread.run_sync(ctx.node.keys.erasure_key)
    data = await ctx.db.transact(_sign_absence, ctx, scope, requester, key)
    await journal.extend_file(ctx)  # updates the file copy of the audit log
    return data


async def _plan(tx: Tx, ctx: ErasureContext, scope: Scope, selected: Sequence[MemoryId]) -> None:
    row = await scopes.by_handle(tx, scope.kind, ctx.node.handle(scope))
    epoch = (row.open_epoch or row.closed_epoch) if row else 1
    if isinstance(scope, UserScope):
        selected, _ = await users.split_memories(tx, ctx.node, scope)
    bounds = Bounds.of(scope, "dry run", epoch, selected)
    await removal.plan_rows(
        tx, bounds, secrets.token_bytes(32), TABLE_TIERS, ctx.settings.batch_rows
    )
    planned = await erasure_items.leaves(tx, "dry run")
    raise _RolledBack({tier.name: planned.get(tier.name, []) for tier in TABLE_TIERS})


async def _sign_absence(
    tx: Tx,
    ctx: ErasureContext,
    scope: Scope,
    requester: bytes | None,
    key: Ed25519PrivateKey,
) -> bytes:
    if await has_rows(tx, ctx.node, scope):
        raise ScopePresent("the scope has rows now")
    node = ctx.node
    now = ctx.node.wall()
    handle = node.handle(scope)  # keyed hash of its id
    # EXEMPT tables have no content and keep their rows in an erasure.
    tables = [one for one in await check_catalog(tx) if one.name not in EXEMPT]
    paths = len(tables) + len(OTHER_TIERS)  # places searched
    entry = await journal.next_entry(tx, node, now)  # its place in the ledger (audit log)
    signed = seal(
        Absence(
            mesh_id=node.mesh_id,
            node_id=node.node_id,
            kind=scope.kind,
            handle=handle,
            software=ctx.software,
            requester=requester,
            searched_at=now,
            searched=(*(tier.name for tier in TABLE_TIERS), *OTHER_TIERS),
            verification=Verification(paths, paths, 0, 0, ()),
            ledger=entry,
            not_covered=await issue.not_covered(tx, ctx),
        ),
        key,
    )
    seq = await journal.append(
        tx,
        node,
        LedgerKind.ABSENCE,
        now,
        {"document": signed.sha256, "scope_handle": handle},
    )
    about = hashes.erasure_id(node.mesh_id, handle, 1)
    number = len(await erasures.documents(tx, about))
    await erasures.add_document(
        tx,
        about,
        DocumentRow(signed.sha256, "absence", node.node_id, number, signed.to_bytes(), seq),
    )
    return signed.to_bytes()

"""Accepts the fences and notices of peers.

A fence closes an epoch of a scope: this node refuses its writes and hides its memories at once. The
notice that follows, a signed request to erase, starts this node's own erasure of the scope, which
ends with a receipt. A node that was restored from a backup gets the fences again, but no notices,
since it had answered them.

The ledger, written by `journal`, is a node's append-only audit log.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import UTC, datetime, timedelta
from functools import partial

import trio
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from erasure import (
    addenda,
    backup_keys,
    certificates,
    driver,
    journal,
    removal,
    repeated,
    selection,
    supplement,
    tree_heads,
    users,
)
from erasure.certificates import DocumentRefused, ReceivedDocument
from erasure.erasure_context import ErasureContext, Role, State, reached
from erasure.log_entries import LedgerKind
from erasure.offline import hashes
from erasure.offline.schema import Doc
from erasure.receipts import erasure_key_of
from erasure.tombstone import SignedTombstone
from storage.errors import InvalidInput
from storage.identity import clock, records
from storage.identity.access_list import AccessList
from storage.identity.record_verification import Unverifiable, fence_home, verify_record
from storage.identity.records import FenceBody, SelectionFence, SignedRecord, UserFence
from storage.model import Handle, MemoryId, NodeId, Scope, ScopeKind
from storage.postgres.pool import Tx
from storage.rows.deletion import erasures, scopes, tombstones
from storage.rows.deletion.erasures import DocumentRow, ErasureIntent
from storage.rows.deletion.tombstones import Fence

APPLIED, ALREADY = "applied", "already"
MAX_FENCES = 10_000
"""Limit per sending node on fences for selections and for agents without data on this node."""
MAX_SCOPE_FENCES = 10_000
"""Limit per agent or project, which has one fence for each erased epoch."""


class TooManyFences(InvalidInput):
    """Too many fences: of one agent or project, or of a node's selections and unknown agents."""

    code = "too_many_fences"


async def accept_fence(ctx: ErasureContext, wire: bytes, peer: NodeId) -> str:
    """Close the epoch that a peer's fence names.

    Returns 'applied', 'already' or 'refused:<code>'; a refusal writes one ledger entry. Idempotent.
    """
    try:
        fence, signed, wires = records.open_fence(wire)
        if isinstance(fence, SelectionFence):
            return await _accept_selection(ctx, fence, signed, wires)
        if isinstance(fence, UserFence):
            return await _accept_user(ctx, fence, signed, wire)
        body = await _check_fence(ctx, fence, signed, wire)
        if body is None:
            return ALREADY
        local = _scope_of(ctx.access.current, body)
        new, scope, old_ids = await ctx.db.transact(_store_fence, ctx, body, wire, local)
    except InvalidInput as error:
        await journal.append_refusal(ctx, peer, "fence", wire, error.code)
        return f"refused:{error.code}"
    if scope is not None:
        if old_ids is None:
            await ctx.scope_closed(scope)
            await trio.to_thread.run_sync(removal.hide_scope, ctx, body.erasure_id, scope)
        else:
            await trio.to_thread.run_sync(removal.hide_ids, ctx, body.erasure_id, old_ids)
    return APPLIED if new else ALREADY


async def accept_notice(ctx: ErasureContext, data: bytes, peer: NodeId) -> str:
    """Start this node's erasure of the scope that a peer's notice names.

    Returns 'applied', 'already' or 'refused:<code>'; a refusal writes one ledger entry, except
    `refused:unknown_fence`: the peer sends the notice again after its fence. The receipt is sent
    through the outbox. Idempotent.
    """
    try:
        notice = certificates.read(data)
        if notice.doc is not Doc.NOTICE:
            raise DocumentRefused("unexpected_document")
        if notice.node_id not in ctx.access.current.nodes():
            raise DocumentRefused("no_member")
        key = await trio.to_thread.run_sync(ctx.node.keys.erasure_key)
        verdict = await ctx.db.transact(_store_notice, ctx, notice, key)
    except DocumentRefused as refusal:
        if str(refusal) != "unknown_fence":
            await journal.append_refusal(ctx, peer, "notice", data, str(refusal))
        return f"refused:{refusal}"
    await journal.extend_file(ctx)
    row = await ctx.db.read_committed(erasures.get, notice.erasure_id)
    if row is not None and reached(row.state, State.CERTIFIED):
        # The erasure ended before its notice came, so no witness has seen the receipt's entry.
        await tree_heads.publish(ctx, notice.erasure_id)
    await supplement.remove_selected_later(ctx, notice.erasure_id)
    ctx.intent_committed()  # wakes the worker that runs erasures
    return verdict


async def replay_fences(ctx: ErasureContext) -> int:
    """Start an erasure for each stored fence that has none; returns their number.

    For a node restored from a backup. The erasures run as after a peer's notice, and sign nothing
    but an addendum to a certificate or receipt that has come back. Also removes
    memories that were added to a selection after its erasure had listed the records to remove, and
    that a legal hold or a crash left.
    """
    unknown = await ctx.db.read(erasures.unknown_fences)
    for erasure_id, scope_id, epoch, handle in unknown:
        now = ctx.node.wall()
        await ctx.db.transact(_insert_intent, ctx, erasure_id, handle, scope_id, epoch, now, None)
    await journal.extend_file(ctx)
    for erasure_id, *_ in unknown:
        await driver.drive(ctx, erasure_id)
    for erasure_id in await ctx.db.read(erasures.with_unplanned):
        await supplement.remove_selected_later(ctx, erasure_id)
    return len(unknown)


async def repeat_lost(ctx: ErasureContext) -> int:
    """Restart erasures that are in the ledger but not in a restored database; returns how many.

    The next `driver.resume` runs them, as in `replay_fences`. The ledger has no memory ids,
    so selected memories are erased again only through the deletions of other nodes.
    """
    await ctx.db.transact(users.close_lost, ctx.node)
    lost = await ctx.db.read(erasures.lost)
    for erasure_id, scope_id, epoch, handle in lost:
        await ctx.db.transact(_repeat, ctx, erasure_id, handle, scope_id, epoch)
    others = await ctx.db.transact(_repeat_signed, ctx)
    await journal.extend_file(ctx)
    return len(lost) + others


async def _repeat_signed(tx: Tx, ctx: ErasureContext) -> int:
    """Restart the erasures of scopes without records here, so that their documents are served."""
    count = 0
    for erasure_id in await erasures.with_only_documents(tx, ctx.node.node_id):
        signed = await repeated.signed_for(tx, ctx.node, erasure_id)
        assert signed is not None
        scope = signed.document.predicate["scope"]
        kind = scope["kind"]
        handle = bytes.fromhex(scope["handle"])
        epoch = int(scope["epoch"])
        if kind == ScopeKind.SELECTION and not await tombstones.fence_at(tx, kind, handle, epoch):
            continue  # its memories are unknown and may be back, so its certificate would mislead
        row = await ctx.node.scopes.lock_by_handle(tx, kind, handle, None)
        if kind != ScopeKind.USER and epoch > row.closed_epoch:
            await scopes.close_epoch(tx, row.scope_id, epoch)
        await _insert_intent(
            tx, ctx, erasure_id, handle, row.scope_id, epoch, ctx.node.wall(), None
        )
        count += 1
    return count


async def _repeat(
    tx: Tx, ctx: ErasureContext, erasure_id: str, handle: Handle, scope_id: int, epoch: int
) -> None:
    await scopes.close_epoch(tx, scope_id, epoch)
    await _insert_intent(tx, ctx, erasure_id, handle, scope_id, epoch, ctx.node.wall(), None)


async def _accept_user(
    ctx: ErasureContext, body: UserFence, signed: SignedRecord, wire: bytes
) -> str:
    """Store a user's fence, and erase what it covers without waiting for the notice."""
    fence = users.fence_row(ctx.node, body, wire)
    new, is_begun = await ctx.db.transact(_store_user_fence, ctx, body, signed, fence)
    if is_begun:
        await journal.extend_file(ctx)
        ctx.intent_committed()
        await driver.hide(ctx, fence.erasure_id)
    elif ctx.keyring is not None:  # backups may have copies that this node has dropped since
        user = users.scope_of(ctx.node, body)
        if not await ctx.db.read(users.has_rows, user):
            await backup_keys.destroy_scope(ctx, fence.erasure_id, user)
    return APPLIED if new else ALREADY


async def _store_user_fence(
    tx: Tx, ctx: ErasureContext, body: UserFence, signed: SignedRecord, fence: Fence
) -> tuple[bool, bool]:
    """Whether the fence is new, and whether an erasure has begun for it."""
    node = ctx.node
    handle = fence.scope_handle
    epoch = fence.epoch_floor
    if await tombstones.fence_at(tx, fence.scope_kind, handle, epoch) is not None:
        return False, False
    user = await users.verify_fence(tx, node, ctx.access.current, body, signed)
    if await tombstones.count_scope_fences(tx, fence.scope_kind, handle) >= MAX_SCOPE_FENCES:
        raise TooManyFences()
    scope_id = await users.close_if_outdated(tx, node, user, fence)
    if await tombstones.insert_fence(tx, fence) is None:
        return False, False
    if scope_id is None or ctx.is_restoring:  # a restored node erases before it serves
        return True, False
    await _insert_intent(tx, ctx, fence.erasure_id, handle, scope_id, epoch, node.wall(), None)
    return True, True


async def _accept_selection(
    ctx: ErasureContext, fence: SelectionFence, signed: SignedRecord, wires: Sequence[bytes]
) -> str:
    """Hide the memories that a peer erases. Raises InvalidInput."""
    verify = partial(selection.verify_fence, ctx, fence, signed)
    erased: list[MemoryId] = []
    try:
        received = await trio.to_thread.run_sync(verify, wires)
    except Unverifiable:
        left, erased = await ctx.db.read(selection.partition_by_fence, ctx, wires)
        received = await trio.to_thread.run_sync(verify, left)
    new = await ctx.db.transact(_store_selection, ctx, fence, signed, received, erased)
    # A fence with a known id can name more memories than the first one.
    ids = [each.body.target for each in received]
    scope = Scope(ScopeKind.SELECTION, fence.selection)
    erasure_id = selection.erasure_of(ctx, scope)
    await trio.to_thread.run_sync(removal.hide_ids, ctx, erasure_id, ids)
    await supplement.remove_selected_later(ctx, erasure_id)
    return APPLIED if new else ALREADY


async def _store_selection(
    tx: Tx,
    ctx: ErasureContext,
    fence: SelectionFence,
    signed: SignedRecord,
    received: Sequence[SignedTombstone],
    erased: Sequence[MemoryId],
) -> bool:
    if await tombstones.count_fences(tx, fence.origin) >= MAX_FENCES:
        raise TooManyFences()
    return await selection.store_fence(tx, ctx, fence, signed, received, erased)


async def _check_fence(
    ctx: ErasureContext, body: FenceBody, signed: SignedRecord, wire: bytes
) -> FenceBody | None:
    """The verified fence, or None if it is already stored. Raises InvalidInput."""
    # `epoch_floor` is the last epoch that the fence closes, `scope_handle` the scope's pseudonym.
    stored = await ctx.db.read(
        tombstones.fence_at, body.scope_kind, body.scope_handle, body.epoch_floor
    )
    if stored is not None and stored.wire == wire:
        return None
    verify_record(body, signed, ctx.access.current, ctx.node.scopes.handle_key)
    expected = hashes.erasure_id(ctx.node.mesh_id, body.scope_handle, body.epoch_floor)
    if body.erasure_id != expected:
        raise DocumentRefused("other_erasure")
    return body


async def _store_fence(
    tx: Tx, ctx: ErasureContext, body: FenceBody, wire: bytes, local: Scope | None
) -> tuple[bool, Scope | None, list[MemoryId] | None]:
    """Store a fence and close its epoch.

    Returns (fence is new, scope whose epoch it closed, ids to hide or None for the whole scope).
    Raises TooManyFences, and Unverifiable for an agent without data on this node.
    """
    node = ctx.node
    row = await node.scopes.lock_by_handle(
        tx, body.scope_kind, body.scope_handle, local.id if local else None
    )
    if (
        await tombstones.count_scope_fences(tx, body.scope_kind, body.scope_handle)
        >= MAX_SCOPE_FENCES
    ):
        raise TooManyFences()
    home = fence_home(body, ctx.access.current)
    if local is None and row.ext_id is None:
        if home is None and not _was_member(ctx.access.current, body):
            raise Unverifiable("no member has signed the fence of an unknown agent as its home")
        if await tombstones.count_fences(tx, home) >= MAX_FENCES:
            raise TooManyFences()
    now_ms = clock.wall_ms(node.wall)
    new = await tombstones.insert_fence(
        tx,
        Fence(
            scope_kind=body.scope_kind,
            scope_handle=body.scope_handle,
            epoch_floor=body.epoch_floor,
            hlc_floor=clock.bounded(clock.from_bytes(body.hlc_floor), now_ms),
            erasure_id=body.erasure_id,
            wire=wire,
            hlc=clock.bounded(clock.from_bytes(body.hlc), now_ms),
            projects=[one for one in body.projects if one in ctx.access.current.projects],
            home=home,
        ),
    )
    if body.epoch_floor <= row.closed_epoch:
        return new is not None, None, None
    await scopes.close_epoch(tx, row.scope_id, body.epoch_floor)
    # An erased project may already have been opened again, in a newer epoch.
    await node.scopes.follow_reopenings(tx, ctx.access.current)
    if row.ext_id is None:
        return new is not None, None, None
    scope = Scope(ScopeKind(body.scope_kind), row.ext_id)
    old_ids = await erasures.old_ids(tx, scope.agent_id, scope.project_id, body.epoch_floor)
    return new is not None, scope, old_ids


async def _store_notice(
    tx: Tx, ctx: ErasureContext, notice: ReceivedDocument, key: Ed25519PrivateKey
) -> str:
    if notice.predicate["mesh_id"] != ctx.node.mesh_id:
        raise DocumentRefused("other_mesh")
    if not notice.signed_by(await erasure_key_of(tx, notice.node_id)):
        raise DocumentRefused("bad_signature")
    scope = notice.predicate["scope"]
    handle = bytes.fromhex(scope["handle"])
    epoch = int(scope["epoch"])
    fence = await tombstones.fence_at(tx, scope["kind"], handle, epoch)
    if fence is None:
        raise DocumentRefused("unknown_fence")
    if fence.erasure_id != notice.erasure_id:
        raise DocumentRefused("other_erasure")
    locked = await ctx.node.scopes.lock_by_handle(tx, scope["kind"], handle, None)
    row = await erasures.lock(tx, notice.erasure_id)
    is_first = row is None or (row.role == Role.PEER and row.notice_sha256 is None)
    if is_first and _fence_issuer(ctx, fence) not in (None, notice.node_id):
        raise DocumentRefused("unknown_fence")  # the receipt answers the first notice
    verdict = ALREADY
    if row is None:
        body, *_ = records.open_fence(fence.wire)
        if isinstance(body, UserFence) and epoch > locked.closed_epoch:
            await users.close(tx, ctx.node, users.scope_of(ctx.node, body), epoch)
        issued = datetime.fromisoformat(notice.predicate["issued_at"].replace("Z", "+00:00"))
        await _insert_intent(
            tx, ctx, notice.erasure_id, handle, locked.scope_id, epoch, issued, notice.sha256
        )
        verdict = APPLIED
    # The second notice of an erasure names its certificate.
    n = 1 if notice.digest("certificate_sha256") is None else 2
    await erasures.add_document(
        tx,
        notice.erasure_id,
        DocumentRow(notice.sha256, "notice", notice.node_id, n, notice.envelope.to_bytes(), None),
    )
    await erasures.set_notice(tx, notice.erasure_id, notice.sha256)
    row = await erasures.get(tx, notice.erasure_id)
    if row is not None and reached(row.state, State.CERTIFIED):
        await addenda.send_receipts(tx, ctx, row, key)
    return verdict


def _was_member(access: AccessList, body: FenceBody) -> bool:
    """Whether the fence comes from a removed node; its signature cannot be verified any more."""
    projects = [access.projects[one] for one in body.projects if one in access.projects]
    return any(body.origin in project.acl.retired for project in projects)


def _fence_issuer(ctx: ErasureContext, fence: Fence) -> NodeId | None:
    """The member that issued a fence; None if it has left, so others can repeat the erasure."""
    body, *_ = records.open_fence(fence.wire)
    return body.origin if body.origin in ctx.access.current.nodes() else None


async def _insert_intent(
    tx: Tx,
    ctx: ErasureContext,
    erasure_id: str,
    handle: Handle,
    scope_id: int,
    epoch: int,
    issued: datetime,
    notice_sha256: bytes | None,
) -> None:
    # The intent is the first record of an erasure; `basis` is its legal basis.
    now = ctx.node.wall()
    role = Role.PEER
    basis = "other"
    config = ctx.run_settings()
    if (signed := await repeated.signed_for(tx, ctx.node, erasure_id)) is not None:
        role = signed.role
        basis = signed.basis
        issued = signed.requested_at
        notice_sha256 = signed.notice_sha256
        config = {**config, "repeated": True}
    requested = min(max(issued, datetime.fromtimestamp(0, UTC)), now)  # year 1 is -infinity in SQL
    seq = await journal.append(
        tx,
        ctx.node,
        LedgerKind.INTENT,
        now,
        {"erasure_id": erasure_id, "epoch": epoch, "scope_handle": handle},
    )
    await erasures.insert(
        tx,
        ErasureIntent(
            erasure_id=erasure_id,
            scope_id=scope_id,
            epoch=epoch,
            role=role.value,
            basis=basis,
            requested_at=requested,
            due_by=requested + timedelta(milliseconds=ctx.settings.due_ms),
            started_at=now,
            config=config,
            intent_seq=seq,
            notice_sha256=notice_sha256,
        ),
    )


def _scope_of(access: AccessList, body: FenceBody) -> Scope | None:
    """The scope that a fence closes; None for an agent without a card here."""
    if body.key is None:
        return Scope(ScopeKind.PROJECT, body.projects[0])
    for project in access.projects.values():
        card = project.cards_by_handle.get(body.scope_handle)
        if card is not None:
            return Scope(ScopeKind.AGENT, card.agent_id)
    return None

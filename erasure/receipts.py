"""Accepts the signed documents of peers, and updates the recipients of this node's erasures.

A document is stored only after its signature was verified with the key of its node. The first
receipt of a node sets its status; a second one with other bytes is refused.
"""

from __future__ import annotations

import json

import trio
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from erasure import addenda, certificates, issue, journal, tree_heads
from erasure.addenda import LateChange
from erasure.certificates import DocumentRefused, ReceivedDocument
from erasure.erasure_context import ErasureContext, Role, State
from erasure.log_entries import LedgerKind, log_id
from erasure.offline.crosscheck import Crosscheck, SignedDocument
from erasure.offline.report import Report
from erasure.offline.schema import AddendumKind, Doc, ReceiptStatus, RecipientStatus
from erasure.parts import Recipient
from storage.model import NodeId, Scope, ScopeKind
from storage.postgres.pool import Tx
from storage.rows.deletion import erasures
from storage.rows.deletion.erasures import DocumentRow, ErasureRow, RecipientRow
from storage.rows.mesh import peers

ACCEPTED, DUPLICATE = "accepted", "duplicate"
MAX_ADDENDA = 1_000
"""Limit per node and erasure."""
MAX_ADDENDUM_BYTES = 32 << 10
"""Limit of an envelope; an addendum that names every table, cache and file needs under half."""

_STATUS = {
    ReceiptStatus.APPLIED.value: RecipientStatus.ACKED.value,
    ReceiptStatus.NEVER_HAD.value: RecipientStatus.NEVER_HAD.value,
    ReceiptStatus.PARTIAL.value: "partial",
}
_STORED_AS = {
    Doc.CERTIFICATE: "certificate",
    Doc.CLOSURE: "closure",
    Doc.ADDENDUM: "addendum",
    Doc.RECEIPT: "receipt",
}


async def record_document(ctx: ErasureContext, peer: NodeId, data: bytes) -> str:
    """Store a peer's certificate, receipt, closure or addendum.

    Returns 'accepted', 'duplicate' or 'refused:<code>'; a refusal writes one ledger entry. The last
    missing receipt closes the erasure. Idempotent.
    """
    try:
        document = certificates.read(data)
        if document.doc not in _STORED_AS:
            raise DocumentRefused("unexpected_document")
        if document.doc is Doc.ADDENDUM and len(data) > MAX_ADDENDUM_BYTES:
            raise DocumentRefused("addendum_too_large")
        if document.node_id == ctx.node.node_id:
            raise DocumentRefused("own_document")
        own_log = log_id(await trio.to_thread.run_sync(ctx.node.keys.ledger_key))
        if document.predicate["ledger"]["log_id"] == own_log:
            raise DocumentRefused("contradicts_others")
        key = await trio.to_thread.run_sync(ctx.node.keys.erasure_key)
        verdict = await ctx.db.transact(_record, ctx, document, key)
    except DocumentRefused as refusal:
        await journal.append_refusal(ctx, peer, "document", data, str(refusal))
        return f"refused:{refusal}"
    await journal.extend_file(ctx)
    if verdict != ACCEPTED:
        return verdict
    if document.doc is Doc.RECEIPT:
        ctx.count("receipts_total", document.predicate["status"])
        if await issue.close_if_due(ctx, document.erasure_id):
            return verdict
    row = await ctx.db.read(erasures.get, document.erasure_id)
    if row is not None and row.role == Role.ORIGIN and row.state == State.CLOSED:
        await tree_heads.publish(ctx, row.erasure_id)  # the ledger has entries after the closure
    return verdict


async def release_recipient(ctx: ErasureContext, peer: NodeId) -> int:
    """Stop waiting for the receipts of a node that left the mesh; returns the erasures changed."""
    key = await trio.to_thread.run_sync(ctx.node.keys.erasure_key)
    released = 0
    for erasure_id, _ in await ctx.db.read(erasures.unsettled_of_node, peer):
        released += await ctx.db.transact(_release, ctx, erasure_id, peer, key)
        if not await issue.close_if_due(ctx, erasure_id):
            await tree_heads.publish(ctx, erasure_id)
    return released


async def erasure_key_of(tx: Tx, node_id: NodeId) -> bytes | None:
    """The public key that signs a peer's documents, from its handshake; None before that."""
    for peer in await peers.all_peers(tx):
        if peer.peer_id == node_id:
            return peer.erasure_key
    return None


async def _record(
    tx: Tx, ctx: ErasureContext, document: ReceivedDocument, key: Ed25519PrivateKey
) -> str:
    if document.predicate["mesh_id"] != ctx.node.mesh_id:
        raise DocumentRefused("other_mesh")
    if not document.signed_by(await erasure_key_of(tx, document.node_id)):
        raise DocumentRefused("bad_signature")
    row = await erasures.lock(tx, document.erasure_id)
    if row is None:
        raise DocumentRefused("unknown_erasure")
    stored = await erasures.documents(tx, row.erasure_id)
    if any(one.sha256 == document.sha256 for one in stored):
        return DUPLICATE
    scope = document.predicate.get("scope")
    # What was erased: its generation (each erasure ends one), the keyed hash of its id, its kind.
    about = {"epoch": row.epoch, "handle": row.handle.hex(), "kind": row.kind}
    if scope is not None and scope != about:
        raise DocumentRefused("other_scope")
    if document.doc is Doc.RECEIPT and row.role == Role.ORIGIN:
        await _record_receipt(tx, ctx, row, document, stored, key)
        return ACCEPTED
    if document.doc is Doc.RECEIPT:
        raise DocumentRefused("not_the_origin")
    n = int(document.predicate["n"]) if document.doc is Doc.ADDENDUM else 0
    if n > MAX_ADDENDA:
        raise DocumentRefused("too_many_addenda")
    if n and row.role == Role.ORIGIN and not _fits(ctx.node.node_id, stored, document):
        raise DocumentRefused("contradicts_others")
    seq = None
    origins = {one.node_id for one in stored if one.doc == "certificate"}
    if n and row.role == Role.ORIGIN and document.node_id not in origins:
        seq = await journal.append(
            tx,
            ctx.node,
            LedgerKind.ADDENDUM,
            ctx.node.wall(),
            {"document": document.sha256, "erasure_id": row.erasure_id},
        )
    if not await _store(tx, row, document, n, seq):
        raise DocumentRefused("another_in_its_place")
    return ACCEPTED


def _fits(own: NodeId, stored: list[DocumentRow], addendum: ReceivedDocument) -> bool:
    """Whether the offline verifier accepts a recipient's addendum with the stored documents."""
    parts = {own: ("certificate", "notice"), addendum.node_id: ("receipt", "addendum")}
    known = [one for one in stored if one.doc in parts.get(one.node_id, ())]
    if any(one.doc == "certificate" and one.node_id == addendum.node_id for one in stored):
        return True  # another origin, whose addenda belong to its own certificate
    if addendum.predicate["recipients"]:
        return False  # only an origin states what others answered
    if {"certificate", "receipt"} - {one.doc for one in known}:
        return False  # the peer sends the addendum again later
    known.sort(key=lambda one: one.doc != "certificate")
    certificate, *others = (
        SignedDocument.from_envelope(json.loads(data), "document")
        for data in (*(one.envelope for one in known), addendum.envelope.to_bytes())
    )
    report = Report()
    documents = Crosscheck(certificate, report)
    for other in others:
        documents.add(other)
    documents.check()
    return not report.causes


async def _record_receipt(
    tx: Tx,
    ctx: ErasureContext,
    row: ErasureRow,
    receipt: ReceivedDocument,
    stored: list[DocumentRow],
    key: Ed25519PrivateKey,
) -> None:
    recipients = {one.node_id: one for one in await erasures.recipients(tx, row.erasure_id)}
    before = recipients.get(receipt.node_id)
    if before is None:
        raise DocumentRefused("no_recipient")
    own = {one.sha256: one.doc for one in stored if one.node_id == ctx.node.node_id}
    certificate = receipt.digest("certificate_sha256")
    if own.get(receipt.digest("notice_sha256") or b"") != "notice" or (
        certificate is not None and own.get(certificate) != "certificate"
    ):
        raise DocumentRefused("answers_another_notice")
    forwarded = {bytes.fromhex(one): "forwarded" for one in receipt.predicate["forwarded_to"]}
    projects = [
        each
        for each in ctx.access.current.projects.values()
        if row.kind != ScopeKind.PROJECT  # only its members can verify a project's erasure
        or row.handle == ctx.node.handle(Scope(ScopeKind.PROJECT, each.project_id))
    ]
    if forwarded.keys() - {one for each in projects for one in (*each.nodes, *each.acl.retired)}:
        raise DocumentRefused("unknown_recipient")
    now = ctx.node.wall()
    seq = await journal.append(
        tx,
        ctx.node,
        LedgerKind.RECEIPT,
        now,
        {"document": receipt.sha256, "erasure_id": row.erasure_id},
    )
    if not await _store(tx, row, receipt, 0, seq):
        raise DocumentRefused("second_receipt")
    status = _STATUS[receipt.predicate["status"]]
    await erasures.settle_recipient(
        tx, row.erasure_id, receipt.node_id, status, receipt.sha256, now
    )
    if row.state == State.CLOSED:
        await _add_late_receipt(tx, ctx, row, before, status, receipt.sha256, key)
    forwarded.pop(ctx.node.node_id, None)
    new = await erasures.add_recipients(tx, row.erasure_id, forwarded)
    await issue.send_all(tx, ctx, row, new)


async def _add_late_receipt(
    tx: Tx,
    ctx: ErasureContext,
    row: ErasureRow,
    before: RecipientRow,
    status: str,
    sha256: bytes,
    key: Ed25519PrivateKey,
) -> None:
    if status not in issue.FINAL or before.status != RecipientStatus.UNREACHABLE:
        return
    recipient = Recipient(before.node_id, RecipientStatus(status), sha256, ctx.node.wall())
    change = LateChange(
        AddendumKind.LATE_RECEIPT, "a receipt arrived after the closure", recipients=(recipient,)
    )
    await addenda.add(tx, ctx, row, key, change)


async def _release(
    tx: Tx, ctx: ErasureContext, erasure_id: str, peer: NodeId, key: Ed25519PrivateKey
) -> bool:
    row = await erasures.lock(tx, erasure_id)
    recipients = await erasures.recipients(tx, erasure_id)
    before = next((one for one in recipients if one.node_id == peer), None)
    if row is None or before is None or before.status in issue.FINAL:
        return False
    now = ctx.node.wall()
    await journal.append(
        tx, ctx.node, LedgerKind.DECOMMISSIONED, now, {"erasure_id": erasure_id, "node_id": peer}
    )
    await erasures.settle_recipient(tx, erasure_id, peer, "expelled", None, now)
    if await _is_in_closure(tx, ctx, row, peer):
        expelled = Recipient(peer, RecipientStatus.EXPELLED, before.receipt_sha256, now)
        cause = "an unreachable recipient left the mesh"
        change = LateChange(AddendumKind.RECIPIENT_EXPELLED, cause, recipients=(expelled,))
        await addenda.add(tx, ctx, row, key, change)
    return True


async def _is_in_closure(tx: Tx, ctx: ErasureContext, row: ErasureRow, peer: NodeId) -> bool:
    """Whether an addendum may name a recipient: not one that a late receipt added."""
    return any(
        entry["node_id"] == peer.hex()
        for one in await erasures.documents(tx, row.erasure_id)
        if one.doc == "closure" and one.node_id == ctx.node.node_id
        for entry in certificates.read(one.envelope).predicate["recipients"]
    )


async def _store(
    tx: Tx, row: ErasureRow, document: ReceivedDocument, n: int, seq: int | None
) -> bool:
    return await erasures.add_document(
        tx,
        row.erasure_id,
        DocumentRow(
            document.sha256,
            _STORED_AS[document.doc],
            document.node_id,
            n,
            document.envelope.to_bytes(),
            seq,
        ),
    )

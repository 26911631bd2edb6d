"""Signs the documents of an erasure and puts them into the outbox.

A document, its ledger entry and its outbox rows commit together. The origin signs a certificate,
each peer a receipt; both state the verified counts and never change. The closure states the final
status of every recipient. Later removals, late receipts and expelled recipients go into numbered
addenda, each with the digest of the previous one.
"""

from __future__ import annotations

from collections.abc import Collection
from datetime import datetime, timedelta
from typing import Any

import trio
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from erasure import backup_keys, journal, rewrite_times, selection, tree_heads
from erasure.certificates import (
    Certificate,
    Closure,
    Notice,
    Receipt,
    ReceivedDocument,
    read,
    seal,
)
from erasure.erasure_context import ErasureContext, ErasureRun, LedgerForked, Role, State
from erasure.log_entries import LedgerKind, log_id
from erasure.logged_scopes import anonymise_erased, log_restriction
from erasure.offline import hashes
from erasure.offline.schema import (
    LEFT_BYTES,
    NOT_COVERED,
    NOT_OF_USER,
    NOT_SELECTED,
    OTHER_BACKUPS,
    REVOKED_EARLIER,
    Graph,
    ReceiptStatus,
    RecipientStatus,
)
from erasure.offline.signed_json import Envelope
from erasure.parts import (
    DestroyedKeys,
    LedgerRef,
    Pending,
    Recipient,
    Request,
    Retained,
    RunSummary,
    ScopeRef,
    Tier,
    Verification,
)
from erasure.settings import MANUAL
from storage.identity import clock
from storage.local_node import LocalNode
from storage.model import NodeId, ProjectId, Scope, ScopeKind
from storage.postgres.pool import Tx
from storage.rows.deletion import erasures, ledger, scopes, tombstones, user_scopes
from storage.rows.deletion.erasures import DocumentRow, ErasureRow, RecipientRow
from storage.rows.deletion.scopes import Bounds
from storage.rows.maintenance import rewrite
from storage.rows.mesh import outbox
from storage.rows.mesh.outbox import OutboxTopic
from storage.rows.privacy import providers

FINAL = frozenset(
    {
        RecipientStatus.ACKED.value,
        RecipientStatus.NEVER_HAD.value,
        RecipientStatus.EXPELLED.value,
    }
)
"""Statuses after which no receipt is expected."""
SERVER_LOG, SERVER_COPIES = "database server log", "replicas of the database server"
"""Listed in `not_covered` by a node that uses an external PostgreSQL server."""
ONE_ROLE = "changes of the ledger by the node's database role, which owns the tables"
"""Listed in `not_covered` by a node whose role can switch off the triggers of the ledger."""
PROJECT_AGENTS = "names and descriptions of the project's agents"
"""Listed in `not_covered` for a project: they are in the scope of each agent."""
FORMER_HOMES = "unshared memories that a legal hold keeps on a node from which their agent moved"
"""Listed in `not_covered` for a selection: peers learn only the ids of shared memories."""
WAITING = (
    "files of exports and of moving agents",
    "turns that wait outside the workspace, as in a spool or an application's queue",
)
"""Listed in `not_covered`: a node refuses what arrives from there, but cannot delete it there."""
CARE_OF_BACKUPS = "whether backups are secured, left unused and deleted on time"
"""Listed in `not_covered` with the stance `beyond-use`. The format requires the statements of
`beyond_use` with that stance, but the operator declares only how long backups are kept."""
SHARED_FILES = "the agent's key and identity files in backups, encrypted under the cluster key"
"""Listed in `not_covered` with destroyed keys, by a node whose files are in its database."""
MIN_RECEIPT_WAIT = timedelta(days=1)
"""Minimum wait for receipts, from the start of an erasure, even if its due date has passed."""


async def issue_certificate(
    tx: Tx, ctx: ErasureContext, run: ErasureRun, key: Ed25519PrivateKey
) -> None:
    """Sign the certificate and a second notice that names it, and set the state `certified`.

    Does nothing unless the state is `verified`. Raises LedgerForked while the ledger contradicts
    a tree head that it signed before, until an operator has resolved that.
    """
    row = await _lock_verified(tx, run)
    if row is None:
        return
    node = ctx.node
    now = ctx.node.wall()
    if await ledger.has_open_fork(tx, bytes.fromhex(log_id(node.keys.ledger_key()))):
        raise LedgerForked()
    recipients = [one.node_id for one in await erasures.recipients(tx, run.id)]
    await erasures.set_counted(tx, run.id, recipients)
    clock_error = clock.largest_error_ms()
    entry = await journal.next_entry(tx, node, now)
    certificate = Certificate(
        run=await _summary(tx, ctx, row, entry),
        request=Request(
            id_digest=row.request_digest or bytes(32),
            basis=row.basis,
            requested_at=row.requested_at,
            due_by=row.due_by,
            requester=bytes.fromhex(row.requester) if row.requester else None,
            approver=bytes.fromhex(row.config.get("approver", "")) or None,
            two_keys="approver" in row.config,  # whether an approver was required
            by=row.requested_by,
        ),
        intent_seq=row.intent_seq,  # the ledger entry that began the erasure
        recipients=tuple(recipients),
        clock_source="unsynced" if clock_error is None else "ntp",
        clock_uncertainty_ms=clock_error,
        previous=await _previous_certificate(tx, ctx, row),
    )
    signed = seal(certificate, key)
    await store_document(tx, ctx, row, "certificate", signed, LedgerKind.CERTIFICATE, now)
    await issue_notice(tx, ctx, row, key, recipients, certificate_sha256=signed.sha256)
    await send_document(tx, ctx, recipients, signed, now)
    await answer_notices(tx, ctx, row, key)
    await set_certified(tx, ctx.node, row, run.scope)


async def issue_receipt(
    tx: Tx, ctx: ErasureContext, run: ErasureRun, key: Ed25519PrivateKey
) -> None:
    """Sign a peer's receipt, set the state `certified` and delete the scope's raw id.

    Only the pseudonym (handle) of the scope, the erased agent, project or selection of memories,
    remains. Does nothing unless the state is `verified`.
    """
    row = await _lock_verified(tx, run)
    if row is None:
        return
    await answer_notices(tx, ctx, row, key)
    await set_certified(tx, ctx.node, row, run.scope)
    await scopes.clear_raw_id(tx, row.scope_id)


async def set_certified(tx: Tx, node: LocalNode, row: ErasureRow, scope: Scope | None) -> None:
    """Set the state `certified`; a user who was erased can be stored for again."""
    await erasures.set_state(tx, row.erasure_id, State.CERTIFIED.value)
    if row.kind == ScopeKind.USER:  # a person who returns starts empty
        await user_scopes.reopen(tx, row.scope_id, node.clock.now())
    if scope is not None and scope.kind is not ScopeKind.SELECTION:
        for user in await user_scopes.end_restrictions(tx, scope):
            log_restriction(tx, node, user, restricted=False)


async def close_if_due(ctx: ErasureContext, erasure_id: str) -> bool:
    """Sign the closure of a certified erasure that started here; False when it is not due.

    Due when every recipient has a final status, or at `due_by` but at least a day after the start.
    """
    key = await trio.to_thread.run_sync(ctx.node.keys.erasure_key)
    if not await ctx.db.transact(_close, ctx, erasure_id, key):
        return False
    ctx.checkpoint(State.CLOSED.value)  # a hook for tests
    await tree_heads.publish(ctx, erasure_id)
    return True


def notice_of(documents: list[DocumentRow], receipt: ReceivedDocument) -> DocumentRow:
    """The notice that a receipt of this node answers."""
    answered = receipt.digest("notice_sha256")
    return next(one for one in documents if one.sha256 == answered)


async def answer_notices(
    tx: Tx, ctx: ErasureContext, row: ErasureRow, key: Ed25519PrivateKey
) -> None:
    """Send this node's receipt to every origin that sent a notice; signs missing receipts first.

    The run must be verified and `row` locked.
    """
    node = ctx.node
    now = ctx.node.wall()
    documents = await erasures.documents(tx, row.erasure_id)
    notices = [one for one in documents if one.doc == "notice" and one.node_id != node.node_id]
    notices.sort(key=lambda one: (one.sha256 != row.notice_sha256, one.n))
    own = [
        read(one.envelope)
        for one in documents
        if one.doc == "receipt" and one.node_id == node.node_id
    ]
    signed = {notice_of(documents, one).node_id: one.envelope for one in own}
    for notice in notices:
        if notice.node_id not in signed:
            receipt = await _sign_receipt(tx, ctx, row, key, read(notice.envelope))
            await store_document(
                tx,
                ctx,
                row,
                "receipt",
                receipt,
                LedgerKind.RECEIPT,
                now,
                n=len(signed),
                to=notice.node_id,
            )
            signed[notice.node_id] = receipt
    for origin, receipt in sorted(signed.items()):
        await send_document(tx, ctx, [origin], receipt, now)


async def _sign_receipt(
    tx: Tx, ctx: ErasureContext, row: ErasureRow, key: Ed25519PrivateKey, notice: ReceivedDocument
) -> Envelope:
    summary = await _summary(tx, ctx, row, await journal.next_entry(tx, ctx.node, ctx.node.wall()))
    found = any(tier.found for tier in summary.tiers.values())
    forwarded = {one.node_id for one in await erasures.recipients(tx, row.erasure_id)}
    return seal(
        Receipt(
            run=summary,
            status=ReceiptStatus.APPLIED if found else ReceiptStatus.NEVER_HAD,
            notice_sha256=notice.sha256,
            certificate_sha256=notice.digest("certificate_sha256"),
            forwarded_to=tuple(forwarded - {notice.node_id}) if row.role == Role.PEER else (),
        ),
        key,
    )


async def issue_notice(
    tx: Tx,
    ctx: ErasureContext,
    row: ErasureRow,
    key: Ed25519PrivateKey,
    nodes: list[NodeId],
    *,
    certificate_sha256: bytes | None,
) -> None:
    """Sign a notice and send it to `nodes`; the second one names the certificate."""
    now = ctx.node.wall()
    fence = await tombstones.fence_at(tx, row.kind, row.handle, row.epoch)
    ids = hashes.SortedRoot()
    async for part in tombstones.ids_of_erasure(tx, row.erasure_id, int(row.config["batch_rows"])):
        ids.extend([one.hex().encode("ascii") for one in part])
    signed = seal(
        Notice(
            mesh_id=ctx.node.mesh_id,
            node_id=ctx.node.node_id,
            scope=_scope_ref(row),
            hlc_floor=fence.hlc_floor if fence else 0,  # timestamps up to it are refused
            ids_n=ids.n,
            ids_root=ids.root,
            certificate_sha256=certificate_sha256,
            issued_at=now,
        ),
        key,
    )
    n = 1 if certificate_sha256 is None else 2
    document = DocumentRow(signed.sha256, "notice", ctx.node.node_id, n, signed.to_bytes(), None)
    if await erasures.add_document(tx, row.erasure_id, document):
        await _enqueue(tx, OutboxTopic.NOTICE, nodes, signed.sha256, signed.to_bytes(), now)


async def nodes_to_notify(
    tx: Tx, node: LocalNode, bounds: Bounds, projects: Collection[ProjectId] = ()
) -> dict[NodeId, str]:
    """The reason by node: members of `projects` or of the rows' projects, and peers with copies."""
    concerned = sorted({*projects, *await erasures.projects_of(tx, bounds)})
    found = await erasures.recipient_nodes(tx, concerned, bounds)
    return {node_id: source for node_id, source in found.items() if node_id != node.node_id}


async def send_fence(tx: Tx, ctx: ErasureContext, row: ErasureRow, nodes: list[NodeId]) -> None:
    """Put the signed fence into the outbox; its subject is the erasure id."""
    fence = await tombstones.fence_at(tx, row.kind, row.handle, row.epoch)
    if fence is None:
        return
    subject = row.erasure_id.encode("ascii")
    now = ctx.node.wall()
    if row.kind != ScopeKind.SELECTION:
        await _enqueue(tx, OutboxTopic.FENCE, nodes, subject, fence.wire, now)
        return
    for node_id in nodes:
        wire = await selection.message_for(tx, ctx, fence, node_id)
        await _enqueue(tx, OutboxTopic.FENCE, [node_id], subject, wire, now)


async def send_all(tx: Tx, ctx: ErasureContext, row: ErasureRow, nodes: list[NodeId]) -> None:
    """Send fence, notices and certificate to recipients that were added late."""
    await send_fence(tx, ctx, row, nodes)
    now = ctx.node.wall()
    for document in await erasures.documents(tx, row.erasure_id):
        if document.node_id != ctx.node.node_id or document.doc not in ("notice", "certificate"):
            continue
        topic = OutboxTopic.NOTICE if document.doc == "notice" else OutboxTopic.DOCUMENT
        await _enqueue(tx, topic, nodes, document.sha256, document.envelope, now)


async def send_document(
    tx: Tx, ctx: ErasureContext, nodes: list[NodeId], signed: Envelope, now: datetime
) -> None:
    """Put a document into the outbox; its subject is the SHA-256 of its payload."""
    await _enqueue(tx, OutboxTopic.DOCUMENT, nodes, signed.sha256, signed.to_bytes(), now)


async def store_document(
    tx: Tx,
    ctx: ErasureContext,
    row: ErasureRow,
    doc: str,
    signed: Envelope,
    kind: LedgerKind,
    now: datetime,
    n: int = 0,
    to: NodeId | None = None,
) -> None:
    """Store a document of this node and append its ledger entry.

    `signed` contains the entry's number from `journal.next_entry` in the same transaction. `to` is
    the node whose notice a receipt answers.
    """
    fields: dict[str, str | bytes] = {"document": signed.sha256, "erasure_id": row.erasure_id}
    if to is not None:
        fields["to"] = to
    seq = await journal.append(tx, ctx.node, kind, now, fields)
    await erasures.add_document(
        tx,
        row.erasure_id,
        DocumentRow(signed.sha256, doc, ctx.node.node_id, n, signed.to_bytes(), seq),
    )


async def pending(
    tx: Tx,
    ctx: ErasureContext,
    row: ErasureRow,
    at: datetime,
    *,
    found: bool,
    keys: DestroyedKeys | None = None,
) -> Pending:
    """Bytes left in database files and backups; none when no record was `found`.

    Backups are stated as the operator declared them: `erasure.backup_window`, 0 for none. With
    destroyed `keys`, only copies of the keyring remain to wait for, unless the server is external:
    its archived WAL and snapshots have no such keys.
    """
    if not found:
        return Pending()
    physical = (*LEFT_BYTES, "pg.log") if SERVER_LOG in ctx.not_covered else LEFT_BYTES
    due = None
    if ctx.settings.physical != MANUAL:
        due = rewrite_times.due(ctx.settings, at, row.due_by, await rewrite.database_bytes(tx))
    window = row.config.get("backup_window_ms")  # as declared when the erasure began
    if window is None and ctx.knows_no_backups():
        window = 0
    if keys is not None and keys.copies_until is not None and ctx.has_own_server:
        return Pending(physical, "ciphertext", None, due, keys)
    if not window:
        return Pending(physical, "undeclared" if window is None else "none", None, due, keys)
    # "beyond-use": backups exist, unused, until they expire.
    return Pending(physical, "beyond-use", (at + timedelta(milliseconds=window)).date(), due, keys)


async def not_covered(tx: Tx, ctx: ErasureContext) -> tuple[str, ...]:
    """What no search of this node covers, whatever the scope."""
    one_role = [ONE_ROLE] if await ledger.role_owns_tables(tx) else []
    sent = [f"copies kept by the recipient {each}" for each in await providers.recipients(tx)]
    backups = [OTHER_BACKUPS] if ctx.knows_no_backups() else []
    return (*NOT_COVERED, *WAITING, *ctx.not_covered, *one_role, *sent, *backups)


async def _enqueue(
    tx: Tx, topic: OutboxTopic, nodes: list[NodeId], subject: bytes, body: bytes, now: datetime
) -> None:
    if nodes:
        await outbox.enqueue(tx, topic, nodes, subject, body, project_id=None, now=now)


async def _lock_verified(tx: Tx, run: ErasureRun) -> ErasureRow | None:
    row = await erasures.lock(tx, run.id)
    return row if row is not None and row.state == State.VERIFIED else None


async def _previous_certificate(tx: Tx, ctx: ErasureContext, row: ErasureRow) -> bytes | None:
    # An epoch is one generation of the scope; each erasure ends one.
    before = await erasures.newest_of_scope(tx, row.scope_id, row.epoch - 1)
    if before is None:
        return None
    for document in await erasures.documents(tx, before.erasure_id):
        if document.doc == "certificate" and document.node_id == ctx.node.node_id:
            return document.sha256
    return None


def _other_owners(row: ErasureRow) -> str:
    """What the erasure of a user leaves out; a later receipt knows only the user's handle."""
    covers = "one agent or project" if row.user is None else f"one {row.user.owner.kind}"
    return f"what other agents store for the same user: this erasure covers {covers}"


def _beyond_keys(ctx: ErasureContext, row: ErasureRow) -> tuple[str, ...]:
    """What the destroyed keys of backups do not reach."""
    has_files = ctx.node.keys.is_shared and row.kind == ScopeKind.AGENT
    return (
        *([OTHER_BACKUPS] if ctx.has_own_server else ()),
        *([SHARED_FILES] if has_files else ()),
    )


def _scope_ref(row: ErasureRow) -> ScopeRef:
    return ScopeRef(ScopeKind(row.kind), row.handle, row.epoch)


async def _summary(tx: Tx, ctx: ErasureContext, row: ErasureRow, entry: LedgerRef) -> RunSummary:
    verified = row.verification or {}
    counted = row.tiers or {}
    tiers = {name: _tier(fields) for name, fields in counted["tiers"].items()}
    completed = row.completed_at or row.started_at
    # Even if the origin finds nothing, its files and backups may have what was deleted earlier.
    found = row.role == Role.ORIGIN or any(tier.found for tier in tiers.values())
    done = verified["done"]
    keys = await backup_keys.claim(ctx, row) if found else None
    left = await pending(tx, ctx, row, completed, found=found, keys=keys)
    return RunSummary(
        mesh_id=ctx.node.mesh_id,
        node_id=ctx.node.node_id,
        scope=_scope_ref(row),
        software=ctx.software,
        started_at=row.started_at,
        completed_at=completed,
        tiers=tiers,
        graph=Graph(counted["graph"]),  # how the in-memory vector index was cleaned
        retained=tuple(Retained(**one) for one in verified["retained"]),
        pending=left,
        verification=Verification(**{**done, "scanned": tuple(done["scanned"])}),
        ledger=entry,
        not_covered=(
            *await not_covered(tx, ctx),
            *verified.get("unconfirmed", ()),
            *((CARE_OF_BACKUPS,) if left.stance == "beyond-use" else ()),
            *(_beyond_keys(ctx, row) if keys else ()),
            *((*NOT_SELECTED, FORMER_HOMES) if row.kind == ScopeKind.SELECTION else ()),
            *((*NOT_OF_USER, _other_owners(row)) if row.kind == ScopeKind.USER else ()),
            *(
                f"node {one}, which was not asked: it last ran a release without users"
                for one in row.config.get("without_users", ())  # begun before 0.10
            ),
            *(f"node {one}, {REVOKED_EARLIER}" for one in row.config.get("revoked", ())),
            *((PROJECT_AGENTS,) if row.kind == ScopeKind.PROJECT else ()),
            *(
                f"node {one}, which was not searched completely"
                for one in row.config.get("not_searched", ())
            ),
            *(
                f"{number} of the listed memories, which node {one} did not find"
                for one, number in row.config.get("not_found", {}).items()
            ),
        ),
        mode=str(row.config["mode"]),  # how texts are stored; "clear": unencrypted
    )


def _tier(fields: dict[str, Any]) -> Tier:
    stated = {name: value for name, value in fields.items() if name != "n"}
    # Merkle roots over the removed records and over all that were found (the plan).
    roots = {name: bytes.fromhex(stated[name]) for name in ("root", "plan_root")}
    return Tier(**{**stated, **roots})


async def _close(tx: Tx, ctx: ErasureContext, erasure_id: str, key: Ed25519PrivateKey) -> bool:
    row = await erasures.lock(tx, erasure_id)
    if row is None or row.role != Role.ORIGIN or row.state != State.CERTIFIED:
        return False
    now = ctx.node.wall()
    recipients = await erasures.recipients(tx, erasure_id)
    missing = [one for one in recipients if one.status not in FINAL]
    if missing and now < max(row.due_by, row.started_at + MIN_RECEIPT_WAIT):
        return False
    await _sign_closure(tx, ctx, row, recipients, key, now)
    for one in missing:
        await erasures.settle_recipient(tx, erasure_id, one.node_id, "unreachable", None, now)
    await erasures.set_state(tx, erasure_id, State.CLOSED.value)
    await anonymise_erased(tx, ctx.node, row.scope_id)
    return True


async def _sign_closure(
    tx: Tx,
    ctx: ErasureContext,
    row: ErasureRow,
    recipients: list[RecipientRow],
    key: Ed25519PrivateKey,
    now: datetime,
) -> None:
    node = ctx.node
    documents = await erasures.documents(tx, row.erasure_id)
    own = [one for one in documents if one.node_id == node.node_id]
    # The date by which a silent peer should be revoked. The node does not do that by itself.
    expelled_at = now + timedelta(milliseconds=int(row.config["max_offline_ms"]))
    counted = set((row.tiers or {})["counted"])
    entry = await journal.next_entry(tx, node, now)
    signed = seal(
        Closure(
            erasure_id=row.erasure_id,
            certificate_sha256=_first(own, "certificate").sha256,
            mesh_id=node.mesh_id,
            node_id=node.node_id,
            closed_at=now,
            recipients=tuple(_recipient(one, now, expelled_at) for one in recipients),
            ledger=entry,
            added_after_certificate=tuple(
                one.node_id for one in recipients if one.node_id.hex() not in counted
            ),
            witnesses=await journal.witnesses(tx, entry.log_id),  # peers that cosigned the ledger
        ),
        key,
    )
    await store_document(tx, ctx, row, "closure", signed, LedgerKind.CLOSURE, now)
    await send_document(tx, ctx, [one.node_id for one in recipients], signed, now)


def _recipient(row: RecipientRow, now: datetime, expelled_at: datetime) -> Recipient:
    final = row.status in FINAL
    return Recipient(
        node_id=row.node_id,
        status=RecipientStatus(row.status) if final else RecipientStatus.UNREACHABLE,
        receipt_sha256=row.receipt_sha256,
        at=row.settled_at or now,
        until=None if final else expelled_at,
    )


def _first(documents: list[DocumentRow], doc: str) -> DocumentRow:
    for one in documents:
        if one.doc == doc:
            return one
    raise LookupError(f"this node has signed no {doc} of the erasure")

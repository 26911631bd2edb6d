"""Joins an erasure that runs again after a restore to the documents that were signed for it.

The certificate or receipt stays as signed. What the restore brought back is stated in an addendum,
which makes physical erasure pending again.
"""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from erasure import addenda, issue
from erasure.addenda import LateChange
from erasure.certificates import ReceivedDocument, read
from erasure.erasure_context import ErasureContext, ErasureRun, Role, State
from erasure.offline import hashes
from erasure.offline.schema import AddendumKind, Doc, ReceiptStatus, RecipientStatus
from storage.local_node import LocalNode
from storage.model import ScopeKind
from storage.postgres.pool import Tx
from storage.rows.deletion import erasures, ledger, scopes, tombstones
from storage.rows.deletion.erasures import DocumentRow, ErasureRow

CAUSE = "erased again after the database was restored"
UNKNOWN_IDS = "listed memories whose ids were lost with the restore, if the backup had them"
_STATUS = {
    ReceiptStatus.APPLIED.value: RecipientStatus.ACKED.value,
    ReceiptStatus.NEVER_HAD.value: RecipientStatus.NEVER_HAD.value,
}


@dataclass(frozen=True, slots=True)
class Signed:
    """What this node's certificate or first receipt says of an erasure."""

    role: Role
    document: ReceivedDocument

    @property
    def basis(self) -> str:
        return str(self.document.predicate.get("request", {}).get("basis", "other"))

    @property
    def requested_at(self) -> datetime:
        stated = self.document.predicate
        return datetime.fromisoformat(
            stated.get("request", {}).get("requested_at") or stated["started_at"]
        )

    @property
    def notice_sha256(self) -> bytes | None:
        return self.document.digest("notice_sha256") if self.role is Role.PEER else None


async def signed_for(tx: Tx, node: LocalNode, erasure_id: str) -> Signed | None:
    """This node's certificate of an erasure, or else its first receipt; None without either."""
    own = [one for one in await erasures.documents(tx, erasure_id) if one.node_id == node.node_id]
    for kind, role in (("certificate", Role.ORIGIN), ("receipt", Role.PEER)):
        for one in own:
            if one.doc == kind:
                return Signed(role, read(one.envelope))
    return None


async def restore_document(tx: Tx, node: LocalNode, erasure_id: str, document: DocumentRow) -> None:
    """Store a document that the database had lost, unless its ledger entry stays lost."""
    if document.ledger_seq is not None:
        entry = await ledger.entry(tx, document.ledger_seq)
        if entry is None or document.sha256.hex().encode("ascii") not in entry.payload:
            return
    if await erasures.add_document(tx, erasure_id, document):
        row = await erasures.lock(tx, erasure_id)
        if row is not None and row.role == Role.ORIGIN and row.state == State.CERTIFIED:
            await _follow_documents(tx, node, row)


async def certify(
    tx: Tx, ctx: ErasureContext, run: ErasureRun, key: Ed25519PrivateKey, signed: Signed
) -> None:
    """End a verified run whose certificate or receipt exists already."""
    row = await erasures.lock(tx, run.id)
    if row is None or row.state != State.VERIFIED:
        return
    tiers = (row.tiers or {})["tiers"]
    removed = {name: (x["n"], bytes.fromhex(x["root"])) for name, x in tiers.items() if x["n"]}
    not_covered: tuple[str, ...] = ()
    if row.kind == ScopeKind.SELECTION:
        stated = signed.document.predicate["tiers"]["pg.memories"]["found"]
        if len(await tombstones.selected_memories(tx, run.id)) < stated:
            not_covered = (UNKNOWN_IDS,)
    if removed or not_covered:
        change = LateChange(AddendumKind.RESTORE_REPLAY, CAUSE, removed, not_covered=not_covered)
        await addenda.extend_chains(tx, ctx, row, key, change)
    if row.role == Role.PEER:
        await issue.issue_receipt(tx, ctx, run, key)  # sends the one that exists
        return
    await issue.set_certified(tx, ctx.node, row, run.scope)
    await _count_recipients(tx, ctx, row, signed.document)
    await _follow_documents(tx, ctx.node, row)
    waiting = [x.node_id for x in await erasures.recipients(tx, run.id) if x.status == "pending"]
    await issue.send_all(tx, ctx, row, waiting)


async def _count_recipients(
    tx: Tx, ctx: ErasureContext, row: ErasureRow, certificate: ReceivedDocument
) -> None:
    """Find the nodes that the certificate counts; it has only the Merkle root of their ids."""
    access = ctx.access.current
    root = certificate.predicate["recipients"]["set_root"]
    present = {one.node_id for one in await erasures.recipients(tx, row.erasure_id)}
    members = [{*each.nodes} for each in access.projects.values()]
    guesses = [each - {ctx.node.node_id} for each in (present, set(), *members, {*access.nodes()})]
    counted = next(
        (each for each in guesses if hashes.id_set_root({x.hex() for x in each}).hex() == root),
        present,
    )
    await erasures.add_recipients(tx, row.erasure_id, dict.fromkeys(counted, "member"))
    await erasures.set_counted(tx, row.erasure_id, counted)


async def _follow_documents(tx: Tx, node: LocalNode, row: ErasureRow) -> None:
    """Give the recipients and the state of a certified erasure what its documents say."""
    stored = await erasures.documents(tx, row.erasure_id)
    documents = [read(one.envelope) for one in sorted(stored, key=lambda x: x.ledger_seq or 0)]
    statuses: dict[bytes, tuple[str, bytes | None]] = {}
    is_closed = False
    for one in documents:
        if one.node_id != node.node_id and one.doc is Doc.RECEIPT:
            statuses[one.node_id] = _STATUS.get(one.predicate["status"], "partial"), one.sha256
        elif one.node_id == node.node_id and one.doc in (Doc.CLOSURE, Doc.ADDENDUM):
            is_closed |= one.doc is Doc.CLOSURE
            for entry in one.predicate["recipients"]:
                if entry["status"] == RecipientStatus.EXPELLED:
                    statuses[bytes.fromhex(entry["node_id"])] = "expelled", None
                statuses.setdefault(bytes.fromhex(entry["node_id"]), ("unreachable", None))
    await erasures.add_recipients(tx, row.erasure_id, dict.fromkeys(statuses, "member"))
    for node_id, (status, receipt) in statuses.items():
        await erasures.settle_recipient(tx, row.erasure_id, node_id, status, receipt, node.wall())
    if is_closed:
        await erasures.set_state(tx, row.erasure_id, State.CLOSED.value)
        await scopes.clear_raw_id(tx, row.scope_id)

"""Signs addenda: numbered documents on changes after a node's erasure certificate or receipt."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from datetime import date, datetime, timedelta
from typing import Any

import msgspec
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from erasure import issue, journal
from erasure.certificates import Addendum, ReceivedDocument, read, seal
from erasure.erasure_context import ErasureContext, Role
from erasure.log_entries import LedgerKind
from erasure.offline.schema import ROWS, AddendumKind, Doc
from erasure.parts import DestroyedKeys, Evidence, LevelChange, Pending, Recipient
from storage.postgres.pool import Tx
from storage.rows.deletion import erasures
from storage.rows.deletion.erasures import DocumentRow, ErasureRow


@dataclass(frozen=True, slots=True)
class LateChange:
    """The content of an addendum."""

    kind: AddendumKind
    cause: str
    removed: Mapping[str, tuple[int, bytes]] = field(default_factory=dict)  # tier: (n, Merkle root)
    recipients: tuple[Recipient, ...] = ()  # notified peers whose status changed
    evidence: tuple[Evidence, ...] = ()  # measurements that support it
    not_covered: tuple[str, ...] = ()  # places that were not searched


async def add(
    tx: Tx, ctx: ErasureContext, row: ErasureRow, key: Ed25519PrivateKey, change: LateChange
) -> int:
    """Sign and send this node's next addendum; returns the number of documents signed.

    A peer with receipts for several origins signs one addendum per receipt. An addendum of kind
    `physical` (files were rewritten) is signed only if it resolves a pending item. `row` must be
    locked. A peer without a notice has no receipt and signs nothing; it stores every removal for
    `send_receipts`.
    """
    if change.removed and row.role == Role.PEER:
        removed = {name: [n, root.hex()] for name, (n, root) in change.removed.items()}
        stored = {"kind": change.kind.value, "cause": change.cause, "removed": removed}
        await erasures.add_late_removal(tx, row.erasure_id, stored)
    return await extend_chains(tx, ctx, row, key, change)


async def send_receipts(
    tx: Tx, ctx: ErasureContext, row: ErasureRow, key: Ed25519PrivateKey
) -> None:
    """Answer the notices of a certified erasure.

    A receipt states the counts of the verification, so a new one gets an addendum for each removal
    since then. `row` must be locked.
    """
    documents = await erasures.documents(tx, row.erasure_id)
    earlier = {chain[0].sha256 for chain in chains(ctx, row, documents)}
    await issue.answer_notices(tx, ctx, row, key)
    for one in (row.tiers or {}).get("late_removals", ()):
        removed = {name: (n, bytes.fromhex(root)) for name, (n, root) in one["removed"].items()}
        change = LateChange(AddendumKind(one["kind"]), one["cause"], removed)
        await extend_chains(tx, ctx, row, key, change, skip=earlier)


async def extend_chains(
    tx: Tx,
    ctx: ErasureContext,
    row: ErasureRow,
    key: Ed25519PrivateKey,
    change: LateChange,
    skip: Collection[bytes] = (),  # digests of receipts
) -> int:
    """Sign an addendum to each certificate or receipt that exists; `row` must be locked."""
    node = ctx.node
    now = ctx.node.wall()
    documents = await erasures.documents(tx, row.erasure_id)
    origin = row.role == Role.ORIGIN
    found = chains(ctx, row, documents)
    known = sum(len(chain) - 1 for chain in found)
    signed_now = 0
    for chain in found:
        if chain[0].sha256 in skip:
            continue
        about = chain[0]
        before = pending_after(chain)
        pending = before
        if change.kind is AddendumKind.PHYSICAL:
            pending = _cleared(ctx, chain, now)
            if pending == before:
                continue
        elif change.removed:
            pending = await issue.pending(tx, ctx, row, now, found=True)
        asked_by = None if origin else issue.notice_of(documents, about)
        certificates = [
            one.sha256
            for one in documents
            if one.doc == "certificate" and asked_by and one.node_id == asked_by.node_id
        ]
        signed_now += 1
        signed = seal(
            Addendum(
                erasure_id=row.erasure_id,
                about_sha256=about.sha256,
                certificate_sha256=about.sha256 if origin else next(iter(certificates), None),
                previous=chain[-1].sha256 if len(chain) > 1 else None,
                n=len(chain),
                kind=change.kind,
                cause=change.cause,
                mesh_id=node.mesh_id,
                node_id=node.node_id,
                software=ctx.software,
                at=now,
                pending=pending,
                ledger=await journal.next_entry(tx, node, now),  # its place in the audit log
                removed=change.removed,
                levels=_raised_levels(chain) if before.physical and not pending.physical else {},
                evidence=change.evidence,
                recipients=change.recipients,
                not_covered=change.not_covered,
            ),
            key,
        )
        await issue.store_document(
            tx, ctx, row, "addendum", signed, LedgerKind.ADDENDUM, now, n=known + signed_now
        )
        if asked_by is not None:
            nodes = [asked_by.node_id]
        else:
            nodes = [one.node_id for one in await erasures.recipients(tx, row.erasure_id)]
        await issue.send_document(tx, ctx, nodes, signed, now)
    return signed_now


def chains(
    ctx: ErasureContext, row: ErasureRow, documents: list[DocumentRow]
) -> list[list[ReceivedDocument]]:
    """This node's certificate, or each of its receipts, followed by the addenda about it."""
    own = [read(one.envelope) for one in documents if one.node_id == ctx.node.node_id]
    answer = Doc.CERTIFICATE if row.role == Role.ORIGIN else Doc.RECEIPT
    later = [one for one in own if one.doc is Doc.ADDENDUM]
    later.sort(key=lambda one: int(one.predicate["n"]))
    return [
        [about, *(one for one in later if one.subject == about.sha256)]
        for about in own
        if about.doc is answer
    ]


def pending_after(chain: list[ReceivedDocument]) -> Pending:
    """What is pending after a certificate or receipt and its addenda, which are in order."""
    stated = chain[-1].predicate["pending"]
    until = stated["backups"]["clear_after"]
    due = stated.get("physical_due")
    return Pending(
        tuple(stated["physical"]),
        stated["backups"]["stance"],
        date.fromisoformat(until) if until else None,
        datetime.fromisoformat(due) if due else None,
        msgspec.convert(stated.get("destroyed_keys"), DestroyedKeys | None),
    )


def _cleared(ctx: ErasureContext, chain: list[ReceivedDocument], now: datetime) -> Pending:
    """What stays pending after all files were rewritten: backups, until they expire.

    `stance` is the backup policy; `beyond-use` means that backups exist, unused, until they expire.
    """
    before = pending_after(chain)
    stance = before.stance
    until = before.clear_after
    window = ctx.settings.backup_window_ms
    if stance == "undeclared" and window is not None:
        until = (_removed_at(chain) + timedelta(milliseconds=window)).date() if window else None
        stance = "beyond-use" if window else "none"
        # A window that was shortened since does not end backups before a date already signed.
        dates = [until, *(pending_after([one]).clear_after for one in chain)]
        if until := max(filter(None, dates), default=None):
            stance = "beyond-use"
    if stance == "beyond-use" and until is not None and until < now.date():
        stance = "none"
        until = None
    keys = before.destroyed_keys
    if stance == "ciphertext" and keys and keys.copies_until and keys.copies_until <= now:
        stance = "none"
    return Pending((), stance, until, None, keys)


def _removed_at(chain: list[ReceivedDocument]) -> datetime:
    """When a node last deleted records of the erasure."""
    first, *addenda = (one.predicate for one in chain)
    times = [first["completed_at"], *(one["at"] for one in addenda if one["removed"])]
    return datetime.fromisoformat(max(times).replace("Z", "+00:00"))


def _raised_levels(chain: list[ReceivedDocument]) -> dict[str, LevelChange]:
    """The change to L2 (overwritten) for each database tier below it, as at L1 (unreachable)."""
    first, *addenda = (one.predicate for one in chain)
    levels: dict[str, Any] = {name: tier["level"] for name, tier in first["tiers"].items()}
    for one in addenda:
        levels |= dict.fromkeys(one["removed"], "L1")
        levels |= {name: change["to"] for name, change in one["levels"].items()}
    return {
        name: LevelChange(level, "L2", "vacuum-full")
        for name, level in levels.items()
        if name.startswith(ROWS) and level < "L2"
    }

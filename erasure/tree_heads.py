"""Exchanges signed tree heads with peers, which are the witnesses of this node's ledger.

A head is sent with a consistency proof from the head that the receiver last signed. The receiver
stores the largest head of each log, and cosigns a new one only if the proof verifies. If the proof
starts elsewhere, it replies with its stored head, and the sender makes a new proof.

A log without such a proof has forked: entries were changed or removed, or its database was rolled
back. Both nodes store the two conflicting heads, which are signed by the log's own key. The witness
signs no more heads, and the log's node no certificates, until an operator has resolved the fork on
that node.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from datetime import timedelta
from hashlib import sha256
from typing import Any

import trio
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from erasure import journal
from erasure.certificates import DocumentRefused
from erasure.erasure_context import ErasureContext
from erasure.log_entries import LedgerKind, cosign, log_id, stamp
from erasure.offline import checks, hashes, signed_json
from erasure.offline.schema import TREE_HEAD
from erasure.offline.signed_json import (
    HEAD_PAYLOAD,
    MAX_SIGNATURES,
    Envelope,
    Signature,
    keyid,
    public_bytes,
)
from storage.errors import NotFound
from storage.identity.access_list import AccessList
from storage.model import NodeId
from storage.postgres.pool import Tx
from storage.rows.deletion import erasures, ledger
from storage.rows.deletion.ledger import EntryRow, WitnessedRow
from storage.rows.mesh import outbox, peers
from storage.rows.mesh.outbox import OutboxTopic

FORKED = "refused:fork"
KEEPERS = 3
"""Members of each project that keep a copy of a node's ledger."""
MAX_AHEAD = timedelta(hours=1)
"""A head dated further ahead is not signed: its date serves as proof that backups have expired."""

_PROVEN = checks.record(
    {
        "from": checks.integer(1),
        "head": checks.record({}),
        "path": checks.sequence(checks.hexadecimal(32)),
    }
)


@dataclass(frozen=True, slots=True)
class TreeHead:
    """A tree head, and the proof that its log continues an earlier one."""

    signed: Envelope
    log: str  # key id of the log's key, in hex
    size: int
    root: bytes
    at: str  # RFC 3339
    proven_from: int = 0  # size of the earlier head, 0 without a proof
    path: tuple[bytes, ...] = ()  # see `hashes.consistency_path`

    def signature_by(self, public: bytes | None) -> Signature | None:
        """The valid signature by this 32-byte public key, or None."""
        if public is None:
            return None
        for one in self.signed.signatures:
            if one.keyid == keyid(public) and signed_json.verify(
                public, HEAD_PAYLOAD, self.signed.payload, one.sig
            ):
                return one
        return None

    def continues(self, kept: WitnessedRow) -> bool:
        """Whether the consistency proof shows that this head extends the stored head `kept`."""
        return hashes.verify_consistency(kept.size, self.size, kept.root, self.root, self.path)

    def to_bytes(self) -> bytes:
        """The message to a peer; a head without a proof is its envelope alone."""
        if not self.proven_from:
            return self.signed.to_bytes()
        return signed_json.encode(
            {
                "from": self.proven_from,
                "head": self.signed.as_json(),
                "path": [one.hex() for one in self.path],
            }
        )

    @classmethod
    def from_bytes(cls, data: bytes) -> TreeHead:
        """The head in a message, its signatures unverified. Raises DocumentRefused."""
        found = checks.Findings()
        try:
            value: Any = signed_json.read(data)
            proof: Any = {"from": 0, "path": []}
            if isinstance(value, dict) and "head" in value:
                _PROVEN(value, "head", found)
                value, proof = value["head"], value
            signed = Envelope.from_json(value)
            head: Any = signed_json.decode(signed.payload)
        except signed_json.Malformed as error:
            raise DocumentRefused("malformed") from error
        TREE_HEAD(head, "head", found)
        if found.faults or signed.payload_type != HEAD_PAYLOAD:
            raise DocumentRefused("malformed")
        return cls(
            signed,
            head["log_id"],
            head["size"],
            bytes.fromhex(head["root"]),
            head["at"],
            proof["from"],
            tuple(bytes.fromhex(one) for one in proof["path"]),
        )


def keepers(access: AccessList, node_id: NodeId) -> set[NodeId]:
    """The members that keep a copy of a node's ledger."""
    found: set[NodeId] = set()
    for project in access.projects.values():
        if node_id in project.nodes:
            others = project.nodes.keys() - {node_id}
            found.update(sorted(others, key=lambda one: sha256(node_id + one).digest())[:KEEPERS])
    return found


async def send_head(ctx: ErasureContext, nodes: Sequence[NodeId]) -> None:
    """Send the newest tree head to the nodes that did not sign it yet.

    Call it after `journal.extend_file`: no head leaves the node before its entries are in the file.
    """
    if not nodes:
        return
    # A peer answers each message once, so the exchange would end if an older head replaced a newer.
    async with ctx.head_lock:
        newest, signed_sizes, leaves = await ctx.db.read(_read_newest, nodes)
        if newest is None:
            return
        key = await trio.to_thread.run_sync(ctx.node.keys.ledger_key)
        for size in sorted(set(signed_sizes.values())):
            if size != newest.seq:
                head = await trio.to_thread.run_sync(_head_with_proof, newest, leaves, size)
                behind = [node_id for node_id, known in signed_sizes.items() if known == size]
                await ctx.db.transact(_enqueue, ctx, behind, bytes.fromhex(log_id(key)), head)
    ctx.outbox_due.notify()


async def record_head(ctx: ErasureContext, peer: NodeId, data: bytes) -> str:
    """Store a tree head that a peer sent: of its own log, or of this node's log with its signature.

    Returns 'accepted', 'duplicate' or 'refused:<code>'; a refusal writes one ledger entry.
    Idempotent.
    """
    key = await trio.to_thread.run_sync(ctx.node.keys.ledger_key)
    try:
        head = TreeHead.from_bytes(data)
        if head.log == log_id(key):
            if await ctx.db.transact(_record_cosignature, ctx, head, peer, key):
                await send_head(ctx, [peer])
            verdict = journal.ACCEPTED
        else:
            verdict = await ctx.db.transact(_record_peers, ctx, head, peer, key)
            ctx.outbox_due.notify()
            if verdict == FORKED:
                await journal.append_refusal(ctx, peer, "head", data, "fork")
    except DocumentRefused as refusal:
        await journal.append_refusal(ctx, peer, "head", data, str(refusal))
        return f"refused:{refusal}"
    return verdict


async def publish(ctx: ErasureContext, erasure_id: str) -> None:
    """Copy new entries to the file, and send the tree head to the other nodes of an erasure.

    The keepers of the ledger get it too, so that a restore learns of an erasure of private data.
    """
    await journal.extend_file(ctx)
    receivers = await ctx.db.read_committed(erasures.document_receivers, erasure_id)
    keeping = keepers(ctx.access.current, ctx.node.node_id)
    await send_head(ctx, sorted({*receivers, *keeping}))
    ctx.outbox_due.notify()


async def resolve_fork(ctx: ErasureContext, log_of: bytes) -> int:
    """Resolve the open forks of a log at an operator's request; returns their number.

    The log's next head is accepted without a proof. The conflicting heads stay as evidence, and the
    ledger gets an entry. Raises NotFound for a log without an open fork.
    """
    key = await trio.to_thread.run_sync(ctx.node.keys.ledger_key)
    settled = await ctx.db.transact(_settle, ctx, log_of, log_of.hex() == log_id(key))
    await journal.extend_file(ctx)
    return settled


async def _settle(tx: Tx, ctx: ErasureContext, log_of: bytes, own: bool) -> int:
    now = ctx.node.wall()
    if not await ledger.has_open_fork(tx, log_of):  # open: not yet settled (resolved)
        raise NotFound("this log has no unsettled fork")
    settled = await ledger.settle_forks(tx, log_of, now)
    if own:
        await ledger.forget_cosigned(tx)
    await journal.append(tx, ctx.node, LedgerKind.RESTORED, now, {"log_id": log_of})
    return settled


async def _read_newest(
    tx: Tx, nodes: Sequence[NodeId]
) -> tuple[EntryRow | None, dict[NodeId, int], list[bytes]]:
    """The newest entry, the size that each node signed, and all leaves if a proof needs them."""
    end = await ledger.head(tx)
    newest = await ledger.entry(tx, end.size) if end is not None else None
    if newest is None:
        return None, {}, []
    sizes = await ledger.cosigned_sizes(tx, nodes)
    proofs = any(0 < size < newest.seq for size in sizes.values())
    return newest, sizes, await ledger.leaves(tx, newest.seq) if proofs else []


def _head_with_proof(newest: EntryRow, leaves: Sequence[bytes], size: int) -> bytes:
    """The message with the newest head and a consistency proof from `size`, unless that is 0."""
    head = TreeHead.from_bytes(newest.head)
    if 0 < size < len(leaves):
        path = tuple(hashes.consistency_path(leaves, size))
        head = replace(head, proven_from=size, path=path)
    return head.to_bytes()


async def _enqueue(
    tx: Tx, ctx: ErasureContext, nodes: Sequence[NodeId], subject: bytes, body: bytes
) -> None:
    now = ctx.node.wall()
    await outbox.enqueue(
        tx, OutboxTopic.HEAD, nodes, subject, body, project_id=None, now=now, replace=True
    )


async def _key_of(tx: Tx, node_id: NodeId) -> bytes | None:
    for peer in await peers.all_peers(tx):
        if peer.peer_id == node_id:
            return peer.ledger_key
    return None


async def _record_cosignature(
    tx: Tx, ctx: ErasureContext, head: TreeHead, peer: NodeId, key: Ed25519PrivateKey
) -> bool:
    """Store a peer's signature over a head of this node's log.

    Returns False, and records a fork, if the log does not contain that head. The peer is then sent
    the newest head with an empty consistency proof, so that it detects the fork too.
    """
    own = head.signature_by(public_bytes(key))
    added = head.signature_by(await _key_of(tx, peer))
    if own is None or added is None or added.keyid == head.log:
        raise DocumentRefused("bad_signature")
    subject = bytes.fromhex(head.log)
    entry = await ledger.entry(tx, head.size)
    if entry is None or Envelope.from_bytes(entry.head).payload != head.signed.payload:
        newest, *_ = await _read_newest(tx, [])
        if newest is None:
            raise DocumentRefused("not_our_head")
        signed = WitnessedRow(head.size, head.root, head.signed.to_bytes())
        known = await ledger.restored_at(tx, subject) >= head.at  # a restore explains lost entries
        await ledger.add_fork(tx, subject, signed, newest.head, ctx.node.wall(), settled=known)
        claim = replace(TreeHead.from_bytes(newest.head), proven_from=head.size)
        await _enqueue(tx, ctx, [peer], subject, claim.to_bytes())
        return False
    await ledger.set_cosigned(tx, peer, head.size)
    stored = await ledger.witnessed(tx, subject, lock=True)
    if stored is None or stored.size <= head.size:
        same = stored is not None and stored.size == head.size
        base = Envelope.from_bytes(stored.head if stored and same else entry.head)
        others = [one for one in base.signatures if one.keyid != added.keyid]
        both = replace(base, signatures=(*others[: MAX_SIGNATURES - 1], added)).to_bytes()
        await ledger.put_witnessed(tx, subject, head.size, head.root, both)
    return True


async def _record_peers(
    tx: Tx, ctx: ErasureContext, head: TreeHead, peer: NodeId, key: Ed25519PrivateKey
) -> str:
    """Sign a head of a peer's log if it continues the stored one; the answer goes to the outbox."""
    signature = head.signature_by(await _key_of(tx, peer))
    if signature is None or signature.keyid != head.log:
        raise DocumentRefused("bad_signature")
    subject = bytes.fromhex(head.log)
    now = ctx.node.wall()
    if head.at > stamp(now + MAX_AHEAD):
        raise DocumentRefused("from_the_future")
    if await ledger.has_open_fork(tx, subject):
        return FORKED
    plain = replace(head.signed, signatures=(signature,))
    kept = await ledger.witnessed(tx, subject, lock=True)
    verdict = journal.ACCEPTED
    answer = plain
    if kept is not None and (kept.size, kept.root) == (head.size, head.root):
        verdict = journal.DUPLICATE
    elif kept is not None and kept.size not in (head.size, head.proven_from):
        verdict = journal.DUPLICATE
        answer = Envelope.from_bytes(kept.head)
    elif kept is not None and not head.continues(kept):
        await ledger.add_fork(tx, subject, kept, plain.to_bytes(), now)
        verdict = FORKED
        answer = Envelope.from_bytes(kept.head)
    else:
        await ledger.put_witnessed(tx, subject, head.size, head.root, plain.to_bytes())
    own = Signature(log_id(key), cosign(answer, key))
    back = replace(answer, signatures=(*answer.signatures, own)).to_bytes()
    asked = sha256(head.to_bytes()).digest()  # one answer to each message
    await outbox.drop_other_heads(tx, peer, [asked, bytes.fromhex(log_id(key))])  # older answers
    await outbox.enqueue(tx, OutboxTopic.HEAD, [peer], asked, back, project_id=None, now=now)
    return verdict

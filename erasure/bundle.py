"""Reads the documents and proofs of an erasure for the offline verifier.

Each document is an in-toto statement (subject and predicate) in a DSSE envelope.
"""

from __future__ import annotations

from typing import Any, Final

import msgspec
import trio

from erasure import journal, log_entries
from erasure.certificates import read
from erasure.erasure_context import ErasureContext, Role, State, reached
from erasure.log_entries import LedgerKind
from erasure.offline import hashes, signed_json
from erasure.offline.crosscheck import SignedDocument, still_held
from erasure.offline.log_range import write_range
from erasure.offline.schema import BY_TYPE
from erasure.offline.signed_json import Envelope, keyid, public_bytes
from erasure.offline.trust import KeyRole
from storage.errors import Conflict, NotFound
from storage.model import MemoryId, NodeId
from storage.postgres.pool import Tx
from storage.rows.deletion import erasure_items, erasures, ledger
from storage.rows.deletion.erasures import DocumentRow, ErasureRow
from storage.signers import peer_keys

MEMORIES: Final = "pg.memories"
"""The only table for whose erased records inclusion proofs (openings) are served."""
MAX_READS: Final = 3
"""Attempts to read the files of an erasure while it gets no new document."""


async def collect(ctx: ErasureContext, erasure_id: str) -> dict[str, Any]:
    """The files of one erasure by name; envelopes and JSON as bytes. Raises NotFound.

    `certificate`, `closure`, `proof`, `head`, `trust`: bytes, or None before they exist.
    `receipts`: bytes by node id in hex. `notices`, `addenda`: lists. `trust` contains the keys that
    this node knows; a verifier compares it with keys from another source.
    """
    own = {
        KeyRole.ERASURE: public_bytes(await trio.to_thread.run_sync(ctx.node.keys.erasure_key)),
        KeyRole.LEDGER: public_bytes(await trio.to_thread.run_sync(ctx.node.keys.ledger_key)),
    }
    former = await trio.to_thread.run_sync(ctx.node.keys.former_erasure_keys)
    return await ctx.db.read(_collect, ctx.node.node_id, erasure_id, own, former)


async def read_files(ctx: ErasureContext, erasure_id: str) -> dict[str, bytes]:
    """The files of an evidence folder by their paths in it. Raises NotFound."""
    for _ in range(MAX_READS):
        before = await ctx.db.read(erasures.documents, erasure_id)
        files = await _read_files_once(ctx, erasure_id)
        # The verifier would miss a document that arrived in time to be listed in the log.
        if len(await ctx.db.read(erasures.documents, erasure_id)) == len(before):
            break
    return files


async def _read_files_once(ctx: ErasureContext, erasure_id: str) -> dict[str, bytes]:
    found = await collect(ctx, erasure_id)
    if found["certificate"] is None:
        raise NotFound("no certificate yet")
    files = {f"{name}.json": data for name, data in found.items() if isinstance(data, bytes)}
    for prefix, envelopes in (
        ("receipts/receipts", [data for _, data in sorted(found["receipts"].items())]),
        ("receipts/notices", found["notices"]),
        ("addenda/addenda", found["addenda"]),
    ):
        files |= {f"{prefix}-{n:04d}.json": data for n, data in enumerate(envelopes, 1)}
    if log := await read_log(ctx, erasure_id):
        files["log.jsonl"] = b"".join(line + b"\n" for line in log)
    return files


async def read_log(ctx: ErasureContext, erasure_id: str) -> list[bytes] | None:
    """The ledger from the first receipt or the certificate on, as lines for the verifier.

    A receipt can arrive before the certificate is signed. None if this node signed no certificate.
    """
    documents = await ctx.db.read(erasures.documents, erasure_id)
    receipts = [one.ledger_seq for one in documents if one.doc == "receipt" and one.ledger_seq]
    for one in documents:
        if one.doc == "certificate" and one.node_id == ctx.node.node_id and one.ledger_seq:
            return await ctx.db.read(read_part, min([one.ledger_seq, *receipts]), None)
    return None


async def read_part(tx: Tx, first: int, limit: int | None) -> list[bytes]:
    """Ledger entries from number `first` on, after a header line with the preceding subtree roots.

    Raises NotFound if the ledger has fewer than `first - 1` entries.
    """
    before = await ledger.leaves(tx, first - 1)
    if len(before) < first - 1:
        raise NotFound(f"the ledger has no entry {first}")
    rows = await ledger.page(tx, first - 1, limit)
    return list(write_range(first, before, [row.payload for row in rows]))


async def is_held_by_peers(tx: Tx, own: NodeId, erasure_id: str) -> bool:
    """Whether a legal hold keeps records at another node, according to its signed documents."""
    rows = [one for one in await erasures.documents(tx, erasure_id) if one.node_id != own]
    later = [read(one.envelope) for one in rows if one.doc == "addendum"]
    return any(
        still_held(receipt.predicate, (a.predicate for a in later if a.subject == receipt.sha256))
        for receipt in (read(one.envelope) for one in rows if one.doc == "receipt")
    )


async def prove_inclusion(
    ctx: ErasureContext, erasure_id: str, memory_id: MemoryId, requester: bytes
) -> hashes.Opening:
    """The inclusion proof of a memory in this node's certificate; it reveals no other id.

    The ledger gets an entry with the keyed hash of the id and `requester`, the pseudonym of the
    credential. Raises NotFound for an unknown erasure or a memory that it did not count. Raises
    Conflict at a peer, before the certificate is signed, and after `erasure.audit_until`.
    """
    row = await ctx.db.read(erasures.get, erasure_id)
    if row is None:
        raise NotFound("erasure not found")
    if row.role != Role.ORIGIN:
        raise Conflict("the certificate was issued by another node; request it there")
    if not reached(row.state, State.CERTIFIED):
        raise Conflict("the erasure has no certificate yet")
    count = (row.tiers or {})["tiers"][MEMORIES]["n"]  # rows erased; a tier is a table or cache
    leaves = await ctx.db.read(erasure_items.first_leaves, erasure_id, MEMORIES, count)
    key = await trio.to_thread.run_sync(ctx.node.keys.leaf_key, erasure_id)
    if key is None or len(leaves) < count * erasure_items.LEAF_BYTES:
        raise Conflict("the hashes of the erased ids were destroyed; see erasure.audit_until")
    try:
        opening = await trio.to_thread.run_sync(
            hashes.open_record, key, MEMORIES, memory_id.hex(), erasure_items.split(leaves)
        )
    except LookupError:
        raise NotFound("the certificate does not cover this memory") from None
    fields: dict[str, str | bytes] = {
        "erasure_id": erasure_id,
        "leaf": opening.leaf,
        "requester": requester,
    }
    await ctx.db.transact(journal.append, ctx.node, LedgerKind.OPENED, ctx.node.wall(), fields)
    await journal.extend_file(ctx)
    return opening


def content_of(row: DocumentRow) -> SignedDocument:
    """The content of a stored document. It was validated when it was stored, and is not again."""
    payload = Envelope.from_bytes(row.envelope).payload
    statement = msgspec.json.decode(payload)
    return SignedDocument(
        label=row.doc,
        doc=BY_TYPE[statement["predicateType"]],
        predicate=statement["predicate"],
        subject=statement["subject"][0]["digest"]["sha256"],
        sha256=row.sha256.hex(),
    )


def evidence_among(
    documents: list[DocumentRow], row: ErasureRow, node_id: NodeId
) -> dict[str, list[DocumentRow]]:
    """The stored documents of an erasure that belong to one certificate, by their kind."""
    # Any member can send a certificate. An origin exports its own; a peer exports the certificate
    # of the node whose notice arrived first.
    certificates = [one for one in documents if one.doc == "certificate"]
    first = {one.node_id for one in documents if one.sha256 == row.notice_sha256}
    certificates.sort(key=lambda one: one.node_id not in first)
    issuer = certificates[0].node_id if certificates and row.role == Role.PEER else node_id
    other_issuers = {one.node_id for one in certificates} - {issuer}
    certificates = [one for one in certificates if one.node_id == issuer]
    closures = [one for one in documents if one.doc == "closure" and one.node_id == issuer]
    notices = [
        one
        for one in documents
        if one.doc == "notice" and (one.node_id == issuer or not certificates)
    ]
    asked = {one.sha256.hex() for one in notices}
    receipts = [one for one in documents if one.doc == "receipt"]
    receipts = [one for one in receipts if content_of(one).predicate["notice_sha256"] in asked]
    answers = {one.sha256.hex() for one in (*certificates, *receipts)}
    addenda = [
        one
        for one in documents
        if one.doc == "addendum"
        and one.node_id not in other_issuers
        and content_of(one).subject in answers
    ]
    return {
        "certificate": certificates[:1],
        "receipt": [*{one.node_id: one for one in receipts}.values()],
        "notice": notices,
        "closure": closures[:1],
        "addendum": addenda,
    }


async def _collect(
    tx: Tx, node_id: NodeId, erasure_id: str, own: dict[KeyRole, bytes], former: list[bytes]
) -> dict[str, Any]:
    row = await erasures.get(tx, erasure_id)
    if row is None:
        raise NotFound("erasure not found")
    documents = await erasures.documents(tx, erasure_id)
    evidence = evidence_among(documents, row, node_id)
    certificates = evidence["certificate"]
    proof = None
    head = None
    if certificates and certificates[0].ledger_seq is not None:
        log = keyid(own[KeyRole.LEDGER])
        proof, head = await _read_proof(tx, certificates[0].ledger_seq, bytes.fromhex(log))
    return {
        "certificate": certificates[0].envelope if certificates else None,
        "receipts": {one.node_id.hex(): one.envelope for one in evidence["receipt"]},
        "notices": [one.envelope for one in evidence["notice"]],
        "closure": next((one.envelope for one in evidence["closure"]), None),
        "addenda": [one.envelope for one in evidence["addendum"]],
        "proof": proof,
        "head": head,
        "trust": signed_json.encode(await _trust(tx, node_id, own, former, documents)),
    }


async def _read_proof(tx: Tx, seq: int, log: bytes) -> tuple[bytes | None, bytes | None]:
    """Inclusion proof and tree head: the largest cosigned head, else the newest."""
    entry = await ledger.entry(tx, seq)
    cosigned = await ledger.witnessed(tx, log)  # a tree head that a peer has signed, too
    if entry is None:
        return None, None
    if cosigned is not None and cosigned.size >= seq:
        size = cosigned.size
        head = cosigned.head
    else:
        end = await ledger.head(tx)
        last = await ledger.entry(tx, end.size) if end is not None else None
        if last is None:
            return None, None
        size = last.seq
        head = last.head
    proof = log_entries.proof(entry.payload, await ledger.leaves(tx, size))
    return signed_json.encode(proof), head


async def _trust(
    tx: Tx,
    node_id: NodeId,
    own: dict[KeyRole, bytes],
    former: list[bytes],
    documents: list[DocumentRow],
) -> dict[str, Any]:
    """The known public keys by key id, including replaced ones; `former` are this node's.

    Earlier versions stored keys without proof of possession, so several nodes can claim one key.
    This node's own keys take precedence, then keys that signed a document of the claiming node.
    """
    signers = {
        (one.node_id, KeyRole.ERASURE, signature.keyid)
        for one in documents
        for signature in Envelope.from_bytes(one.envelope).signatures
    }
    keys = [(node, KeyRole(role), public) for node, role, public in await peer_keys.known(tx)]
    keys.sort(key=lambda one: (one[0], one[1], keyid(one[2])) in signers)
    keys += [(node_id, KeyRole.ERASURE, public) for public in former]
    keys += [(node_id, role, public) for role, public in own.items()]
    return {
        keyid(public): {
            "public_hex": public.hex(),
            "role": role.value,
            "node_id": node.hex(),
            "not_before": None,
            "not_after": None,
            "revoked_at": None,
        }
        for node, role, public in keys
    }

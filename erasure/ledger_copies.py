"""Keeps encrypted copies of a node's ledger and signed documents at its peers.

A backup lacks the erasures since it was made. Without their ledger entries a restored node could
never complete a certificate, and its peers would report a fork. So a few witnesses fetch the new
entries whenever they cosign a head, and the restored node asks for them before it appends any entry
itself. Peers cannot read or change a copy; at worst they withhold its end.

Both directions use the same two messages, which travel through the outbox as documents.
"""

from __future__ import annotations

import logging
import secrets
from itertools import dropwhile
from typing import Any, Final

import msgspec
from msgspec import structs

from erasure import journal, repeated, sealed_evidence
from erasure.erasure_context import ErasureContext
from erasure.log_entries import LedgerBroken, LogState, replay
from erasure.offline import hashes, signed_json
from erasure.offline.signed_json import keyid
from erasure.sealed_evidence import Document
from erasure.tree_heads import keepers
from storage.errors import InvalidInput
from storage.model import NodeId
from storage.postgres.pool import Tx
from storage.rows.deletion import erasures, ledger, ledger_copies
from storage.rows.deletion.ledger import EntryRow
from storage.rows.deletion.ledger_copies import CopiedEntry, Position
from storage.rows.deletion.packed_envelopes import pack, unpack
from storage.rows.mesh import outbox, peers
from storage.rows.mesh.outbox import OutboxTopic

log = logging.getLogger(__name__)

PREFIX: Final = b"\0"
"""Begins these messages; signed documents are JSON."""
PAGE, PAGE_BYTES = 100, 256 << 10
MAX_BYTES: Final = 256 << 20
"""The most that is kept for one peer."""


class Want(msgspec.Struct, frozen=True, tag="want"):
    """Asks for the entries after one: of the receiver's ledger, or `back` of the sender's."""

    back: bool
    after: Position
    leaf: bytes
    nonce: bytes = msgspec.field(default_factory=lambda: secrets.token_bytes(8))


class Entries(msgspec.Struct, frozen=True, tag="entries"):
    """The answer to `Want`; an empty one says that there are no more."""

    back: bool
    entries: list[CopiedEntry]
    nonce: bytes


class _PackedEntry(EntryRow, frozen=True):
    """An entry with its documents, whose envelopes are packed.

    Releases up to 0.6 seal a pair of the entry and its plain documents. That pair is still the
    form, with an empty list, so that a node that goes back to such a release regains its ledger.
    """

    packed: list[Document] = msgspec.field(default_factory=list)


_decoder: Final[msgspec.msgpack.Decoder[Want | Entries]] = msgspec.msgpack.Decoder(Want | Entries)


async def follow_head(ctx: ErasureContext, peer: NodeId) -> None:
    """Ask a peer for the entries that this node has witnessed and should keep."""
    if ctx.node.node_id in keepers(ctx.access.current, peer):
        want = await ctx.db.read(_want_if_outdated, peer)
        if want is not None:
            await ctx.db.transact(_send, ctx, peer, want)
            ctx.outbox_due.notify()


async def ask_back(ctx: ErasureContext, peer: NodeId) -> None:
    """Ask a peer for the entries that this restored node lacks; see `ErasureContext.answered`."""
    head = await ctx.db.read(ledger.head)
    want = Want(back=True, after=head.size if head else 0, leaf=b"")
    await ctx.db.transact(_send, ctx, peer, want)
    ctx.outbox_due.notify()


async def receive(ctx: ErasureContext, peer: NodeId, data: bytes) -> str:
    """Handle a message of a peer; returns the verdict. Raises InvalidInput."""
    try:
        message = _decoder.decode(data.removeprefix(PREFIX))
    except msgspec.MsgspecError:
        raise InvalidInput("the message about a ledger's copy is malformed") from None
    if isinstance(message, Want):
        if not message.back and ctx.is_restoring:
            return journal.RESTORING  # the answer would shorten the peer's copy
        await ctx.db.transact(_answer, ctx, peer, message)
    elif not message.back:
        await ctx.db.transact(_keep, ctx, peer, message.entries)
    elif ctx.is_restoring:
        await _take_back(ctx, peer, message.entries)
    ctx.outbox_due.notify()
    return journal.ACCEPTED


async def _want_if_outdated(tx: Tx, peer: NodeId) -> Want | None:
    """The request that continues the copy of a ledger, unless it ends at the witnessed head."""
    key = next((one.ledger_key for one in await peers.all_peers(tx) if one.peer_id == peer), None)
    head = await ledger.witnessed(tx, bytes.fromhex(keyid(key))) if key else None
    last_seq, last_leaf = await ledger_copies.last(tx, peer)
    if head is None or head.size == last_seq:
        return None
    return Want(back=False, after=last_seq, leaf=last_leaf)


async def _send(tx: Tx, ctx: ErasureContext, peer: NodeId, message: Want | Entries) -> None:
    subject = f"ledger {type(message).__name__} {message.back}".encode("ascii")
    body = PREFIX + msgspec.msgpack.encode(message)
    now = ctx.node.wall()
    topic = OutboxTopic.DOCUMENT
    await outbox.enqueue(tx, topic, [peer], subject, body, project_id=None, now=now, replace=True)


async def _answer(tx: Tx, ctx: ErasureContext, peer: NodeId, want: Want) -> None:
    if want.back:
        found = await ledger_copies.page(tx, peer, want.after, PAGE)
    else:
        known = await ledger.entry(tx, want.after)
        after = want.after if known is not None and known.leaf == want.leaf else 0
        found = [await _sealed(tx, ctx, row) for row in await ledger.page(tx, after, PAGE)]
    while len(found) > 1 and sum(len(each.sealed) for each in found) > PAGE_BYTES:
        found.pop()
    await _send(tx, ctx, peer, Entries(want.back, found, want.nonce))


async def _sealed(tx: Tx, ctx: ErasureContext, row: EntryRow) -> CopiedEntry:
    """An entry with the document that it lists.

    Documents without an entry, such as notices, go with this node's certificate or receipt.
    """
    entry: Any = signed_json.decode(row.payload)
    documents: list[Document] = []
    if "document" in entry and "erasure_id" in entry:
        stored = await erasures.documents(tx, entry["erasure_id"])
        chosen = [one for one in stored if one.ledger_seq == row.seq]
        own = {one.doc for one in chosen if one.node_id == ctx.node.node_id}
        if own & {"certificate", "receipt"}:
            chosen += [one for one in stored if one.ledger_seq is None and one.doc != "addendum"]
        documents = [
            (entry["erasure_id"], structs.replace(one, envelope=pack(one.envelope)))
            for one in chosen
        ]
    packed = _PackedEntry(**structs.asdict(row), packed=documents)
    return CopiedEntry(row.seq, row.leaf, sealed_evidence.seal(ctx.node, (packed, [])))


async def _keep(tx: Tx, ctx: ErasureContext, peer: NodeId, entries: list[CopiedEntry]) -> None:
    if not entries:
        return
    first = entries[0].seq
    if first < 1 or [each.seq for each in entries] != [*range(first, first + len(entries))]:
        raise InvalidInput("the entries of a ledger's copy are not consecutive")
    if first > (await ledger_copies.last(tx, peer))[0] + 1:
        raise InvalidInput("the entries do not continue the ledger's copy")
    if await ledger_copies.size(tx, peer, first - 1) > MAX_BYTES:
        log.warning("the copy of a peer's ledger is full", extra={"data": {"peer": peer.hex()}})
        return
    if new := await _not_yet_kept(tx, peer, entries):
        await ledger_copies.replace_tail(tx, peer, new, ctx.access.current.nodes())
    want = await _want_if_outdated(tx, peer)
    if want is not None:
        await _send(tx, ctx, peer, want)


async def _not_yet_kept(tx: Tx, peer: NodeId, entries: list[CopiedEntry]) -> list[CopiedEntry]:
    """The entries from the first new one on. Answers overlap, since every head prompts a `Want`."""
    first = entries[0].seq
    if first == 1:  # the peer starts anew, as after a restore, so the rest of the copy must go
        return entries
    kept = await ledger_copies.page(tx, peer, first - 1, PAGE)
    leaves = {each.seq: each.leaf for each in kept}
    return list(dropwhile(lambda each: leaves.get(each.seq) == each.leaf, entries))


async def _take_back(ctx: ErasureContext, peer: NodeId, entries: list[CopiedEntry]) -> None:
    """Append what a peer kept of this node's ledger and ask for more, or note that it is done."""
    answered = ctx.answered  # the restore may end while this function waits
    assert answered is not None
    try:
        if entries:
            await ctx.db.transact(_append, ctx, entries)
            await journal.extend_file(ctx)
            await ask_back(ctx, peer)
            return
    except (LedgerBroken, sealed_evidence.NotOwnEvidence):
        data = {"peer": peer.hex()}
        log.warning("a peer's copy does not continue the restored ledger", extra={"data": data})
    answered.add(peer)


async def _append(tx: Tx, ctx: ErasureContext, entries: list[CopiedEntry]) -> None:
    """Append the entries that follow the ledger's end, and store their documents."""
    end = await ledger.lock_head(tx)
    state = LogState(end.last_leaf, hashes.Frontier(end.size, end.frontier)) if end else LogState()
    for each in entries:
        row, documents = sealed_evidence.unseal(
            ctx.node, each.sealed, tuple[_PackedEntry, list[Document]]
        )
        if row.seq > state.size:
            before = state
            state = replay([row.payload], state)
            await journal.insert(tx, row, before, state)
        for erasure_id, stored in (*documents, *row.packed):
            document = structs.replace(stored, envelope=unpack(stored.envelope))
            await repeated.restore_document(tx, ctx.node, erasure_id, document)

"""The node's ledger in PostgreSQL, with a copy in the file `ledger.jsonl`.

Entries are appended in the transaction that causes them and copied after its commit, before a
tree head is sent. After a crash the file can lag behind the database and is extended at the next
start. A database that lags behind the file was restored from a backup, and the node refuses to
start. Entries are never changed.
"""

from __future__ import annotations

import hashlib
import logging
import os
import re
from collections.abc import Mapping
from datetime import datetime
from pathlib import Path
from typing import Any

import trio

from erasure import log_entries
from erasure.erasure_context import ErasureContext, RefusedRecord
from erasure.log_entries import LedgerKind, LogState, log_id, tree_head
from erasure.offline import hashes, signed_json
from erasure.offline.signed_json import Envelope, keyid
from erasure.parts import LedgerRef, Witness
from mnemesh import disk
from storage.durable_files import sync_folder
from storage.errors import StartRefused
from storage.local_node import LocalNode
from storage.model import NodeId
from storage.postgres.pool import Tx
from storage.rows.deletion import ledger
from storage.rows.deletion.ledger import EntryRow
from storage.rows.mesh import peers

log = logging.getLogger(__name__)
PAGE = 500
"""Ledger entries that are read per batch."""
FILE = "ledger.jsonl"
MAX_REFUSALS = 4_096
"""Maximum number of refusals that one process writes to the ledger."""
ACCEPTED, DUPLICATE = "accepted", "duplicate"
RESTORING = "refused:restoring"
"""The verdict of a restored node that cannot append to its ledger yet; the peer sends again."""
DAMAGED = "the file copy of the ledger is damaged"
_REASON = re.compile(r"[a-z_]{1,64}\Z")

Field = int | str | bytes | None


class RestoredDatabase(StartRefused):
    """The database is older than the file copy of the ledger: run `mnemesh restore --finish`."""

    code = "database_restored"


async def next_entry(tx: Tx, node: LocalNode, at: datetime) -> LedgerRef:
    """The number that the next `append` in this transaction gives its entry.

    A signed document contains the number of its own ledger entry.
    """
    end = await _lock_end(tx, node, at)
    return LedgerRef(log_id(node.keys.ledger_key()), end.size + 1)


async def append(
    tx: Tx, node: LocalNode, kind: LedgerKind, at: datetime, fields: Mapping[str, Field]
) -> int:
    """Append an entry; returns its number, from 1. Raises InvalidEntry."""
    end = await _write(tx, node, await _lock_end(tx, node, at), kind, at, fields)
    return end.size


async def append_refusal(
    ctx: ErasureContext, peer: NodeId, what: str, data: bytes, reason: str
) -> None:
    """Log that a peer's record was refused, and append a `refused` entry.

    The same bytes from one peer make one entry, and a process writes at most 4,096 of them, so
    that peers cannot fill the ledger. `reason` is a code such as `bad_signature`.
    """
    reason = reason if _REASON.match(reason) else "malformed"
    log.warning(
        "a record of a peer was refused",
        extra={"data": {"kind": what, "peer": peer.hex(), "reason": reason}},
    )
    digest = hashlib.sha256(peer + data).digest()
    if digest in ctx.refusals or len(ctx.refusals) >= MAX_REFUSALS or ctx.is_restoring:
        return
    now = ctx.node.wall()
    ctx.refusals[digest] = RefusedRecord(peer, what, reason, now)
    fields: Mapping[str, Field] = {"node_id": peer, "what": what, "why": reason}
    await ctx.db.transact(append, ctx.node, LedgerKind.REFUSED, now, fields)
    await extend_file(ctx)


async def extend_file(ctx: ErasureContext) -> None:
    """Append committed entries to the file and sync it; call it after each commit."""
    async with ctx.ledger_lock:
        last = await trio.to_thread.run_sync(last_copied, ctx.ledger_dir)
        while rows := await ctx.db.read_committed(ledger.page, last[0], PAGE):
            await trio.to_thread.run_sync(_write_lines, ctx.ledger_dir, rows)
            last = (rows[-1].seq, rows[-1].leaf)
        if ctx.keyring is not None and ctx.keyring.ledger_size < last[0]:
            await ctx.db.read_committed(ctx.keyring.copy_ledger)


async def witnesses(tx: Tx, own_log: str) -> tuple[Witness, ...]:
    """Signatures of other nodes over the largest cosigned head of this node's log."""
    row = await ledger.witnessed(tx, bytes.fromhex(own_log))
    if row is None:
        return ()
    signed = Envelope.from_bytes(row.head)
    head: Any = signed_json.decode(signed.payload)
    node_of = {
        keyid(one.ledger_key): one.peer_id for one in await peers.all_peers(tx) if one.ledger_key
    }
    return tuple(
        Witness(
            node_id=node_of[one.keyid],
            keyid=one.keyid,
            log_id=own_log,
            size=row.size,
            root=row.root,
            at=datetime.fromisoformat(head["at"].replace("Z", "+00:00")),
            sig=one.sig,
        )
        for one in signed.signatures
        if one.keyid in node_of and one.keyid != own_log
    )


async def _lock_end(tx: Tx, node: LocalNode, at: datetime) -> LogState:
    """The end of the ledger, locked until commit; opens an empty ledger with `log_opened`."""
    row = await ledger.lock_head(tx)
    if row is None:
        return await _write(tx, node, LogState(), LedgerKind.LOG_OPENED, at, {})
    return LogState(row.last_leaf, hashes.Frontier(row.size, row.frontier))


async def _write(
    tx: Tx,
    node: LocalNode,
    end: LogState,
    kind: LedgerKind,
    at: datetime,
    fields: Mapping[str, Field],
) -> LogState:
    entry, after = log_entries.append(end, kind, at, fields)
    head = tree_head(after, at, node.keys.ledger_key()).to_bytes()
    row = EntryRow(entry.seq, entry.kind.value, entry.payload, entry.leaf, head)
    await insert(tx, row, end, after)
    return after


async def insert(tx: Tx, row: EntryRow, before: LogState, after: LogState) -> None:
    """Append a row between two states of the log; the ledger must be locked."""
    await ledger.append(
        tx,
        seq=row.seq,
        kind=row.kind,
        payload=row.payload,
        leaf=row.leaf,
        prev=before.prev,
        head=row.head,
        root=after.root,
        frontier=after.frontier.peaks,  # roots of the Merkle tree's complete subtrees
    )


def last_copied(folder: Path) -> tuple[int, bytes]:
    """Number and leaf hash of the last complete entry; (0, b"") without one.

    Truncates a line that a crash left incomplete.
    """
    path = folder / FILE
    if not path.exists():
        return 0, b""
    with path.open("rb+") as file:
        size = file.seek(0, os.SEEK_END)
        window = 1 << 16
        while True:
            start = max(0, size - window)
            file.seek(start)
            tail = file.read(size - start)
            whole = tail.rfind(b"\n") + 1
            line_start = tail.rfind(b"\n", 0, max(whole - 1, 0)) + 1
            if start == 0 or line_start > 0:
                break
            window *= 4
        if whole < len(tail):
            file.truncate(start + whole)
            file.flush()
            disk.sync(file.fileno())
    if whole == 0:
        return 0, b""
    try:
        line = signed_json.decode(tail[line_start : whole - 1])
        if not isinstance(line, dict) or not isinstance(line.get("entry"), str):
            raise RestoredDatabase(DAMAGED)
        payload = line["entry"].encode("utf-8")
        entry = signed_json.decode(payload)
    except signed_json.Malformed as error:
        raise RestoredDatabase(DAMAGED) from error
    if not isinstance(entry, dict) or not isinstance(entry.get("seq"), int):
        raise RestoredDatabase(DAMAGED)
    return int(entry["seq"]), hashes.leaf_hash(payload)


def line_of(row: EntryRow) -> bytes:
    """The line of an entry in the file: its payload as text, then the signed tree head."""
    return b'{"entry":%b,"head":%b}\n' % (signed_json.encode(row.payload.decode()), row.head)


def _write_lines(folder: Path, rows: list[EntryRow]) -> None:
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    path = folder / FILE
    fresh = not path.exists()
    handle = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_NOFOLLOW, 0o600)
    with os.fdopen(handle, "ab") as file:
        file.writelines(map(line_of, rows))
        file.flush()
        disk.sync(file.fileno())
    if fresh:
        sync_folder(folder)

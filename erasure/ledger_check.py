"""Checks the whole ledger against its file copy, and recovers lost entries from that file."""

from __future__ import annotations

import io
from pathlib import Path
from typing import IO, Any

import trio
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from erasure import journal
from erasure.erasure_context import ErasureContext
from erasure.journal import FILE, PAGE, RestoredDatabase
from erasure.log_entries import LedgerBroken, LogState, replay
from erasure.offline import hashes, signed_json
from erasure.offline.signed_json import HEAD_PAYLOAD, Envelope, public_bytes, verify
from storage.backups.keyring import Keyring
from storage.errors import StartRefused
from storage.postgres.pool import Database, Tx
from storage.rows.deletion import ledger
from storage.rows.deletion.ledger import EntryRow


async def check(ctx: ErasureContext) -> LogState:
    """Compare every entry in the database with the entry before it and with its line in the file.

    Returns the end of the log. The file may lack the newest entries. Raises RestoredDatabase, and
    LedgerBroken for entries that do not form a hash chain or do not match the signed head.
    """
    async with ctx.ledger_lock:
        await trio.to_thread.run_sync(journal.last_copied, ctx.ledger_dir)
        path = ctx.ledger_dir / FILE
        state = LogState()
        newest = None
        with path.open("rb") if path.exists() else io.BytesIO() as file:
            while rows := await ctx.db.read(ledger.page, state.size, PAGE):
                state = await trio.to_thread.run_sync(_compare, rows, state, file)
                newest = rows[-1]
            if file.read(1):
                raise RestoredDatabase()
    if newest is not None:
        key = await trio.to_thread.run_sync(ctx.node.keys.ledger_key)
        _check_head(newest.head, state, key)
    return state


async def recover(db: Database, folder: Path) -> bool:
    """Append the entries that a restored database lacks, from the file in `folder`.

    Returns False and changes nothing unless the database's ledger is a prefix of a valid file.
    """
    rows = await trio.to_thread.run_sync(_read_file, folder)
    return bool(rows) and await db.transact(_append_missing, rows)


async def follow_keyring(db: Database, keyring: Keyring) -> None:
    """Append the entries that only the keyring has, then copy those that it lacks."""
    end = await db.read(ledger.head)
    size = end.size if end else 0
    while rows := await trio.to_thread.run_sync(keyring.ledger_after, size):
        if size == (size := await db.transact(_append_following, rows)):
            break
    shared = await trio.to_thread.run_sync(keyring.ledger_end, size)
    own = await db.read(ledger.entry, shared.seq) if shared else None
    agreed = shared.seq if shared and own and own.leaf == shared.leaf else 0
    await trio.to_thread.run_sync(keyring.cut_ledger, agreed)
    await db.read_committed(keyring.copy_ledger)


async def _append_following(tx: Tx, rows: list[EntryRow]) -> int:
    """Append rows as long as they continue the ledger; returns its size."""
    state = await _lock_end(tx)
    for row in rows:
        try:
            after = replay([row.payload], state)
        except LedgerBroken:  # they are of another history, or earlier ones were pruned
            break
        await journal.insert(tx, row, state, after)
        state = after
    return state.size


async def _lock_end(tx: Tx) -> LogState:
    end = await ledger.lock_head(tx)
    return LogState(end.last_leaf, hashes.Frontier(end.size, end.frontier)) if end else LogState()


async def continues(db: Database, folder: Path) -> bool:
    """Whether the database's ledger is a prefix of a valid file in `folder`."""
    rows = await trio.to_thread.run_sync(_read_file, folder)
    end = await db.read(ledger.head)
    if end is None:
        return bool(rows)
    return len(rows) >= end.size and rows[end.size - 1].leaf == end.last_leaf


def _compare(rows: list[EntryRow], state: LogState, file: IO[bytes]) -> LogState:
    """The log state after these rows, checked against `state` and against the file's lines."""
    for row in rows:
        state = replay([row.payload], state)
        line = file.readline()
        if row.leaf != state.prev or (line and line != journal.line_of(row)):
            raise RestoredDatabase(
                f"entry {row.seq} of the ledger differs between the database and its file copy"
            )
    return state


def _check_head(data: bytes, state: LogState, key: Ed25519PrivateKey) -> None:
    signed = Envelope.from_bytes(data)
    head: Any = signed_json.decode(signed.payload)
    if (head["size"], head["root"]) != (state.size, state.root.hex()) or not any(
        verify(public_bytes(key), HEAD_PAYLOAD, signed.payload, one.sig)
        for one in signed.signatures
    ):
        raise LedgerBroken("the ledger's entries do not match its signed head")


def _read_file(folder: Path) -> list[EntryRow]:
    """All entries of the file; empty if it is missing or damaged."""
    try:
        if journal.last_copied(folder)[0] == 0:
            return []
        with (folder / FILE).open("rb") as file:
            rows = [_read_line(line) for line in file]
        replay([row.payload for row in rows])
    except (StartRefused, signed_json.Malformed, KeyError, TypeError, AttributeError):
        return []
    return rows


def _read_line(line: bytes) -> EntryRow:
    value: Any = signed_json.decode(line.removesuffix(b"\n"))
    payload = value["entry"].encode("utf-8")
    entry: Any = signed_json.decode(payload)
    head = Envelope.from_json(value["head"]).to_bytes()
    return EntryRow(entry["seq"], entry["kind"], payload, hashes.leaf_hash(payload), head)


async def _append_missing(tx: Tx, rows: list[EntryRow]) -> bool:
    """Append the rows after the ledger's end; False when the ledger is not a prefix of them."""
    state = await _lock_end(tx)
    if replay([row.payload for row in rows[: state.size]]) != state:
        return False
    for row in rows[state.size :]:
        before = state
        state = replay([row.payload], state)
        await journal.insert(tx, row, before, state)
    return True

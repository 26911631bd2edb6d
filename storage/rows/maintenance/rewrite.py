"""Rewrites the files of the database, so that they contain no bytes of deleted rows.

DELETE and VACUUM leave such bytes in pages, indexes, the planner's statistics and the write-ahead
log.

The log is cycled by filling it with blank messages, which needs no superuser. A server that keeps
or ships its log would store that filler too, so it gets none.
"""

from __future__ import annotations

import json
from base64 import b64decode
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import date, datetime
from typing import Final

from storage.model import NodeId
from storage.postgres.pool import Database, Tx
from storage.postgres.queries import Query, load
from storage.rows.deletion.packed_envelopes import unpack

SQL = load("rewrite")
STATISTICS_TABLE: Final = "pg_statistic"
CLEARS_STATISTICS: Final = 180_000
"""`server_version_num` of the first PostgreSQL whose statistics can be deleted."""
DOCUMENTS_AT_ONCE: Final = 50
"""Few, because other queries wait while the database's thread decodes them."""


@dataclass(frozen=True, slots=True)
class WalRetention:
    """The server's version and clock, and what it does with its WAL."""

    version: int
    now: datetime  # its clock
    archives: bool  # WAL archiving is on
    replicates: bool  # a standby or a replication slot exists
    keeps: bool  # for `wal_keep_size`, an archive, a standby or a slot that is in use
    segment_bytes: int


@dataclass(frozen=True, slots=True)
class TableFile:
    """The file of a table."""

    node: int  # changes with a rewrite
    is_past: bool  # it has no rows that were deleted before the given transaction id


@dataclass(frozen=True, slots=True)
class LeftBytes:
    """What the newest document that this node signed for an erasure lists as pending."""

    erasure_id: str
    entry: int  # of that document in the ledger
    since: datetime  # when it was signed
    due_by: datetime  # the erasure's own due date
    has_bytes: bool  # in the database files
    due: datetime | None  # their rewrite
    has_backups: bool
    backups_until: date | None


async def left_bytes(tx: Tx, node_id: NodeId, after: int) -> list[LeftBytes]:
    """For the erasures with a document after the ledger entry `after`, in the ledger's order."""
    pages = tx.pages(SQL.newest_documents, DOCUMENTS_AT_ONCE, node_id=node_id, after=after)
    return [_stated_as_left(*row) async for rows in pages for row in rows]


def _stated_as_left(erasure_id: str, entry: int, due_by: datetime, stored: bytes) -> LeftBytes:
    envelope = json.loads(unpack(stored))
    stated = json.loads(b64decode(envelope["payload"]))["predicate"]
    pending = stated["pending"]
    due = pending.get("physical_due")
    stance = pending["backups"]["stance"]
    if stance == "ciphertext":
        until = (pending.get("destroyed_keys") or {}).get("copies_until")
    else:
        until = pending["backups"]["clear_after"]
    return LeftBytes(
        erasure_id=erasure_id,
        entry=entry,
        since=datetime.fromisoformat(stated.get("completed_at") or stated["at"]),
        due_by=due_by,
        has_bytes=bool(pending["physical"]),
        due=datetime.fromisoformat(due) if due else None,
        has_backups=stance != "none",
        backups_until=datetime.fromisoformat(until).date() if until else None,
    )


async def database_bytes(tx: Tx) -> int:
    """The size of the database's files, without the write-ahead log."""
    return int(await tx.fetchval(SQL.database_bytes))


async def last_write(tx: Tx) -> int:
    """A number that grows whenever an agent of this node stores or changes a memory."""
    return int(await tx.fetchval(SQL.last_write))


async def server(tx: Tx) -> WalRetention:
    """The state of the server."""
    return WalRetention(**dict(await tx.fetchrow(SQL.server) or {}))


async def next_xid(tx: Tx) -> str:
    """A transaction id above those of all committed deletions."""
    return str(await tx.fetchval(SQL.next_xid))


async def horizon_holders(tx: Tx, xid: str, catalogs: bool) -> list[str]:
    """The transactions, standbys and slots that still need rows deleted before `xid`, in words.

    With `catalogs`, also those that need only rows of the system catalogs, as logical slots do.
    """
    rows = await tx.fetch(SQL.horizon_holders, xid=xid, catalogs=catalogs)
    return [row["holder"] for row in rows]


async def log_bytes(tx: Tx) -> int:
    """The size of the write-ahead log, with the segments that are kept for reuse."""
    return int(await tx.fetchval(SQL.log_bytes))


async def files(tx: Tx, tables: Sequence[str], xid: str) -> dict[str, TableFile]:
    """The file of each table, judged against the transaction id `xid`."""
    rows = await tx.fetch(SQL.files, tables=list(tables), xid=xid)
    return {row["name"]: TableFile(row["file"], row["is_past"]) for row in rows}


async def clear_statistics(tx: Tx, tables: Sequence[str]) -> int:
    """Delete the planner's statistics of tables; returns the number of columns. PostgreSQL 18+."""
    return int(await tx.fetchval(SQL.clear_statistics, tables=list(tables)))


async def rewrite_tables(db: Database, tables: Sequence[str]) -> None:
    """Rewrite tables and collect new statistics; skips those that the role may not maintain.

    Each table is locked meanwhile: reads and writes of it wait. Takes seconds for thousands of
    memories, minutes for a million.
    """
    statement = await db.read(lambda tx: tx.fetchval(SQL.vacuum_statement, tables=list(tables)))
    await db.maintain(Query("rewrite_tables", statement, ()))


async def rewrite_statistics(db: Database) -> None:
    """Rewrite the catalog of the planner's statistics, if the role may maintain it."""
    await db.maintain(SQL.rewrite_statistics)


async def checkpoint(db: Database) -> None:
    """Let the server delete or recycle the WAL segments that it no longer needs."""
    await db.maintain(SQL.checkpoint)


async def renew_log(db: Database, since: datetime) -> int:
    """Write a WAL segment and checkpoint; returns how many segments from before `since` remain."""
    await db.maintain(SQL.fill_log)
    await checkpoint(db)
    return await db.read(_older_segments, since)


async def _older_segments(tx: Tx, since: datetime) -> int:
    return int(await tx.fetchval(SQL.older_segments, since=since))

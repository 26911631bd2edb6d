"""Rewrites the files of the database, so that they contain no bytes of deleted rows.

DELETE and VACUUM leave such bytes in pages, indexes, the planner's statistics and the write-ahead
log.
"""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime
from typing import Final

from storage.postgres.pool import Database, Tx
from storage.postgres.queries import load

SQL = load("rewrite")
CLEARS_STATISTICS: Final = 180_000
"""`server_version_num` of the first PostgreSQL whose statistics can be deleted."""


@dataclass(frozen=True, slots=True)
class WalRetention:
    """The server's version and clock, and whether its WAL is archived or replicated."""

    version: int
    now: datetime  # its clock
    archives: bool  # WAL archiving is on
    replicates: bool  # a standby or a replication slot exists


async def server(tx: Tx) -> WalRetention:
    """The state of the server."""
    return WalRetention(**dict(await tx.fetchrow(SQL.server) or {}))


async def older_transactions(tx: Tx, since: datetime) -> int:
    """The number of transactions that began before `since` and can see rows deleted later."""
    return int(await tx.fetchval(SQL.older_transactions, since=since))


async def files(tx: Tx) -> dict[str, int]:
    """The file node of each table, which changes with a rewrite."""
    return {row["name"]: row["file"] for row in await tx.fetch(SQL.files)}


async def clear_statistics(tx: Tx) -> int:
    """Delete the planner's statistics of all columns; returns their number. PostgreSQL 18+."""
    return int(await tx.fetchval(SQL.clear_statistics))


async def rewrite_tables(db: Database) -> None:
    """Rewrite all tables that hold data of memories, and collect new statistics.

    Each table is locked meanwhile: reads and writes of it wait. Takes seconds for thousands of
    memories, minutes for a million.
    """
    await db.maintain(SQL.rewrite_tables)
    await db.maintain(SQL.rewrite_statistics)


async def renew_log(db: Database, since: datetime) -> int:
    """Write a WAL segment and checkpoint; returns how many segments from before `since` remain."""
    await db.maintain(SQL.fill_log)
    await db.maintain(SQL.checkpoint)
    return await db.read(_older_segments, since)


async def _older_segments(tx: Tx, since: datetime) -> int:
    return int(await tx.fetchval(SQL.older_segments, since=since))

"""Refuses new memories when the disk is nearly full, and keeps a small database small.

PostgreSQL stops when it has no space for its write-ahead log, and does not start again without it.
The remaining space is reserved for deletions, which write to that log, too.
"""

from __future__ import annotations

import shutil
from pathlib import Path
from typing import Final

import trio

from storage.postgres.database_errors import NoSpace
from storage.postgres.embedded import limit_wal
from storage.postgres.pool import Database
from storage.rows.local import node_state
from storage.settings import MAX_WAL_MB

MIN_FREE_BYTES: Final = 64 << 20
"""Four segments of the write-ahead log."""
MARGIN_BYTES: Final = 16 << 20
"""Free space above MIN_FREE_BYTES at which memories are accepted again."""
WAL_STEPS_MB: Final = ((32, 64), (64, 256), (128, 512), (256, 1_024))
"""The limit of the write-ahead log for a database below each size."""


async def check_free_space(db: Database, folder: Path | None) -> None:
    """Set or clear the database's fault `no_space`.

    `folder` is the embedded server's data folder; None for an external server, whose errors report
    a full disk. The fault is cleared when 8 MB can be written. Raises NoSpace until then.
    """
    has_fault = db.fault is not None and db.fault.code == NoSpace.code
    if folder is not None:
        free = shutil.disk_usage(folder).free
        if free < MIN_FREE_BYTES + (MARGIN_BYTES if has_fault else 0):
            text = (
                f"{free >> 20} MiB free in {folder}; at least {MIN_FREE_BYTES >> 20} MiB required"
            )
            db.set_fault(NoSpace.code, text)
            return
    if has_fault:
        await db.transact(node_state.probe_space)
        db.clear_fault(NoSpace.code)


class WalLimit:
    """Lets the write-ahead log of the embedded server grow with its database.

    A large database needs rare checkpoints, but PostgreSQL keeps the segments of any burst.
    """

    def __init__(self, db: Database, folder: Path) -> None:
        self._db = db
        self._folder = folder
        self._limit_mb = 0

    async def fit(self) -> None:
        """Set the limit for the present size. Raises OSError."""
        if self._db.fault or (self._limit_mb and self._db.activity.is_resting):
            return
        size_mb = await self._db.read_committed(node_state.database_bytes) >> 20
        limit_mb = next((limit for below, limit in WAL_STEPS_MB if size_mb < below), MAX_WAL_MB)
        if limit_mb != self._limit_mb:
            await trio.to_thread.run_sync(limit_wal, self._folder, limit_mb)
            self._limit_mb = limit_mb

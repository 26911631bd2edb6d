"""A query whose result is kept until one of its tables is written."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

import trio

from storage.postgres.pool import Database, Tx


class CachedRead[T]:
    """The result of `work`, one query. Deleted rows may stay in it until the next other write."""

    def __init__(self, db: Database, work: Callable[[Tx], Awaitable[T]], *tables: str) -> None:
        self._db = db
        self._work = work
        self._tables = tables
        self._kept: tuple[tuple[int, int], T] | None = None
        self._reading = trio.Lock()

    @property
    def version(self) -> tuple[int, int]:
        """Changes with the tables, and when the database may be another one after a failover."""
        lock = self._db.lock
        return self._db.changes.version(*self._tables), lock.term if lock else 0

    async def get(self) -> T:
        """The result, as of all transactions that have ended. Concurrent calls share a query."""
        async with self._reading:
            version = self.version
            if self._kept is None or self._kept[0] != version:
                self._kept = version, await self._db.read_committed(self._work)
            return self._kept[1]

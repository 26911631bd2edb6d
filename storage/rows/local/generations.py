"""The generation of the database, which every copy of its rows compares before it is used.

Copies follow the rows by transaction id, and ids mean nothing across two histories: a promoted
replica reuses those that it never received, and a restored dump has old rows under old ids. So each
run of a primary server is a generation with a random id and a counter, and a copy that is saved
then commits a mark: the id and the next number. The write-ahead log is a sequence, so a database
that has the mark also has all that the copy has read. A restore from a dump voids every mark.

None of this needs a privileged function, or a node that was running when the history changed.

A generation's row records the transaction that wrote it. A row that was restored from a dump has
another `xmin`, which is how the restore is recognised.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any, Final, TypeAlias

import trio

from storage.errors import Unavailable
from storage.postgres.pool import Database, Record, Tx
from storage.postgres.queries import Query, load

SQL = load("generations")
KEPT: Final = 1_000
"""Generations that are remembered; a copy from an earlier one is built again."""
REPLAY_S, REPLAY_POLL_S = 2.0, 0.02
"""Seconds that a new mark may take to reach a replica, and between two questions."""
MOST_STATES: Final = 100_000
"""Transactions whose state is looked up for one snapshot of a replica."""

Mark: TypeAlias = bytes
"""The id of a generation, 16 bytes, and a number within it, 8 bytes."""


async def add_mark(tx: Tx) -> Mark:
    """A new mark on the primary, outside of any savepoint; it is valid once `tx` has committed."""
    return bytes(await tx.fetchval(SQL.add_mark, kept=KEPT))


async def find(tx: Tx, mark: Mark) -> tuple[str, bool]:
    """Which server answers, and whether its history has the mark."""
    ((server, has_mark),) = await tx.fetch(SQL.find, mark=mark)
    return server, has_mark


async def renew(tx: Tx) -> None:
    """Begin a new generation that continues no other, so that every copy is built again.

    Saved snapshots are refused, cold indexes are rebuilt, and readers and standbys start again.
    """
    await tx.execute(SQL.drop_all)
    await add_mark(tx)


async def fetch_changes(
    tx: Tx, query: Query, since: str | None, snapshot: str | None = None, **params: Any
) -> Record:
    """The row of a query for the changes after the snapshot `since`, on a primary or a replica.

    On a replica the query has no row unless it is given the `snapshot` to return, which must be
    taken first. A change between the two statements is then found twice rather than never.
    """
    row = await tx.fetchrow(query, since=since, snapshot=snapshot, **params)
    if row is None:
        snapshot = await tx.fetchval(SQL.replica_snapshot, since=since, most=MOST_STATES)
        (row,) = await tx.fetch(query, since=since, snapshot=snapshot, **params)
    return row


class Marks:
    """Commits the marks of one copy. For the trio thread."""

    def __init__(self, db: Database) -> None:
        self._db = db
        self.commit: Callable[[], Awaitable[Mark]] | None = None
        """Replaces a transaction of the database, in a process that only reads through that."""

    async def after_reading(self, server: str) -> Mark:
        """A mark that follows all that was read from `server` so far.

        Raises Unavailable if another server answers by now, and what the database raises.
        """
        mark = await (self.commit() if self.commit else self._db.transact(add_mark))
        deadline = trio.current_time() + REPLAY_S
        while True:
            present, has_mark = await self._db.read_committed(find, mark)
            if present != server:
                raise Unavailable("the database server has changed")
            if has_mark:
                return mark
            if trio.current_time() >= deadline:
                raise Unavailable("the replica is behind the primary")
            await trio.sleep(REPLAY_POLL_S)

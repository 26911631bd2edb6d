"""A copy of recent protective changes outside the database, from which they are repeated.

An external database can go back in time, as after a failover to a standby that was behind. So each
transaction that deletes, hides, holds or revokes something writes a numbered entry to a SQLite file
in the workspace just before its COMMIT, and stores that number in the database. Entries with a
higher number than the database's are those that it has lost. The number is in every backup, and
entries refer to no row number, so they also apply to a database that was restored elsewhere. The
keyring of backups keeps the same entries.

Entries hold ids, keyed hashes, timestamps, signed tombstones and encrypted certificates, never the
text of a memory or a name.
"""

from __future__ import annotations

import asyncio
import secrets
import sqlite3
import threading
import time
from collections.abc import Awaitable, Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any, Final

import msgspec

from storage.errors import Unavailable
from storage.postgres.database_errors import CommitUnknown, DatabaseError
from storage.postgres.pool import Tx
from storage.rows.local import node_state

FILE_NAME: Final = "deletions.sqlite"
KEY: Final = "last_deletion"
"""The key in `node_state` with the number of the newest entry that the database has applied.

The workspaces of a node with standbys number their entries separately, under a key with a suffix.
"""

_SETUP: Final = """
PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; PRAGMA secure_delete = ON;
CREATE TABLE IF NOT EXISTS entries (number INTEGER PRIMARY KEY, at REAL NOT NULL, steps BLOB NOT NULL)
"""  # noqa: E501

Step = tuple[str, Any]
"""The arguments of one call of `Tx.log_deletion`."""


async def position(tx: Tx, key: str = KEY) -> int | None:
    """The number of the newest entry that the database has; None if it predates the log."""
    value = await node_state.get(tx, key)
    return None if value is None else int.from_bytes(value, "big")


async def set_position(tx: Tx, number: int, key: str = KEY) -> None:
    """Record that the database has all entries up to `number`."""
    await node_state.put(tx, key, number.to_bytes(8, "big"))


async def note(tx: Tx, kind: str, value: Any) -> None:
    """Log a step in a transaction of its own, for a change that has taken several."""
    tx.log_deletion(kind, value)


class DeletionLog:
    """The entries of one workspace. Methods that are no coroutines block; all raise Unavailable."""

    def __init__(self, path: Path, file: sqlite3.Connection, key: str = KEY) -> None:
        self.key = key
        self.committed = 0
        """The number of the newest entry whose transaction is known to have committed."""
        self._path = path
        self._file = file
        self._in_use = threading.Lock()
        self._committing = asyncio.Lock()

    async def commit(self, tx: Tx, commit: Callable[[], Awaitable[None]]) -> None:
        """Write the deletions of `tx` durably, then `commit` it. In the asyncio thread.

        One at a time, so that the numbers are in the order of the commits.
        """
        async with self._committing:
            number = await self._write(tx)
            try:
                await set_position(tx, number, self.key)
                await commit()
            except (DatabaseError, Unavailable) as error:  # the latter from a second log
                if not isinstance(error, CommitUnknown):
                    await asyncio.to_thread(self._retract, number)
                raise
            self._confirm(number)

    async def settle(self) -> None:
        """Wait for the commit that is under way, if any. In the asyncio thread."""
        async with self._committing:
            pass

    def after(self, number: int, limit: int) -> list[tuple[int, list[Step]]]:
        """The next entries after `number`, in order."""
        query = "SELECT number, steps FROM entries WHERE number > ? ORDER BY number LIMIT ?"
        rows = self._run(query, number, limit)
        return [(row[0], msgspec.msgpack.decode(row[1], type=list[Step])) for row in rows]

    def reaches_back_to(self, number: int) -> bool:
        """Whether the file has every committed entry after `number`."""
        ((oldest,),) = self._run("SELECT min(number) FROM entries")
        return number >= self.committed or (oldest is not None and oldest <= number + 1)

    def discard_after(self, number: int) -> None:
        """Delete the entries of transactions that did not commit."""
        self._run("DELETE FROM entries WHERE number > ?", number)

    def prune(self, keep_s: float) -> None:
        """Delete the entries that are older than `keep_s` seconds."""
        self._run("DELETE FROM entries WHERE at < ?", time.time() - keep_s)

    async def _write(self, tx: Tx) -> int:
        return await asyncio.to_thread(self._append, msgspec.msgpack.encode(tx.deletions))

    def _retract(self, number: int) -> None:
        self.discard_after(number - 1)

    def _confirm(self, number: int) -> None:
        self.committed = number

    def _append(self, steps: bytes) -> int:
        ((newest,),) = self._run("SELECT coalesce(max(number), 0) FROM entries")
        number: int = max(newest, self.committed) + 1
        self._run("INSERT INTO entries VALUES (?, ?, ?)", number, time.time(), steps)
        return number

    def _run(self, statement: str, *values: object) -> list[Any]:
        with self._in_use, _named_errors(self._path):
            return self._file.execute(statement, values).fetchall()


@contextmanager
def open_deletion_log(folder: Path, *, is_shared: bool = False) -> Iterator[DeletionLog]:
    """The log in `folder`, which is created if it is missing. Raises Unavailable.

    `is_shared` says that other workspaces use the database, too.
    """
    path = folder / FILE_NAME
    with _named_errors(path):
        path.touch(mode=0o600)
        file = sqlite3.connect(path, isolation_level=None, check_same_thread=False)
    with closing(file):
        with _named_errors(path):
            if is_shared and not file.execute("SELECT 1 FROM sqlite_master").fetchall():
                file.execute(f"PRAGMA user_version = {secrets.randbelow(2**31 - 1) + 1}")
            file.executescript(_SETUP)
            ((suffix,),) = file.execute("PRAGMA user_version").fetchall()
        yield DeletionLog(path, file, f"{KEY}:{suffix}" if suffix else KEY)


@contextmanager
def _named_errors(path: Path) -> Iterator[None]:
    try:
        yield
    except (sqlite3.Error, OSError) as error:
        raise Unavailable(f"the log of deletions ({path.name}) cannot be used: {error}") from error

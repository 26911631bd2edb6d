"""Keys and small files that the processes of one node share through its database.

Each is a row, encrypted together with its name under the operator's cluster key, and every process
has all of them in memory, because the code that signs cannot await a query. Only the active process
changes them.
"""

from __future__ import annotations

import asyncio
import hmac
import secrets
from collections.abc import Awaitable, Callable, Mapping
from typing import Final

import msgspec
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from storage.errors import NotActive, StartRefused
from storage.postgres.pool import Database, Tx
from storage.postgres.queries import load

SQL = load("node_files")
NONCE_BYTES: Final = 12

FileChanges = Mapping[str, bytes | None]
"""New contents by name; None deletes."""


class ClusterKeyError(StartRefused):
    """The cluster key is missing, malformed or wrong."""

    code = "cluster_key"


async def has_tables(tx: Tx) -> bool:
    """Whether the database is migrated far enough to be shared."""
    return bool(await tx.fetchval(SQL.has_tables))


async def is_shared(tx: Tx) -> bool:
    """Whether the node's keys are in the database; works on the schemas of all releases."""
    return await has_tables(tx) and await tx.fetchval(SQL.version) is not None


async def timeline(tx: Tx) -> str:
    """A text that each promotion of a PostgreSQL standby changes."""
    return str(await tx.fetchval(SQL.timeline))


class SealedFiles:
    """The decrypted files by their path in a workspace; any thread may read them."""

    def __init__(self, cluster_key: bytes) -> None:
        self.db: Database | None = None
        """Set once the pool is open; `refresh` and `change` need it."""
        self.on_change: Callable[[], Awaitable[object]] | None = None
        """Awaited by `refresh` after changes; if it fails, the next `refresh` calls it again."""
        keys = HKDF(hashes.SHA256(), 64, None, b"mnemesh/node-files/v1").derive(cluster_key)
        self._cipher = ChaCha20Poly1305(keys[:32])
        self._name_key = keys[32:]
        self._files: dict[str, bytes] = {}
        self._version = self._announced = 0
        self._updating = asyncio.Lock()

    @property
    def is_active(self) -> bool:
        """Whether this process holds the lease, and so may sign and change files."""
        lock = self.db.lock if self.db is not None else None
        return lock is not None and lock.is_held

    def read(self, name: str) -> bytes | None:
        """The content of a file; None if there is none."""
        return self._files.get(name)

    def names(self, prefix: str = "") -> list[str]:
        """The names that start with `prefix`."""
        return [name for name in [*self._files] if name.startswith(prefix)]

    def change(self, changes: FileChanges) -> None:
        """Commit changes atomically. Blocks, as a synced write of a file does.

        Not for the asyncio thread. Raises NotActive, and what the database raises.
        """
        if not self.is_active:
            raise NotActive
        self._database.asyncio_thread.call_blocking(self._change, changes)

    async def refresh(self, *, anew: bool = False) -> None:
        """Read what has changed, or with `anew` everything. Called from trio."""
        db = self._database
        await db.asyncio_thread.call(self._refresh, anew)
        version = self._version
        if self.on_change is not None and (anew or version != self._announced):
            await self.on_change()
            self._announced = version

    async def load(self, tx: Tx, anew: bool = False) -> None:
        """`refresh` within a transaction. Raises ClusterKeyError."""
        version = await tx.fetchval(SQL.version) or 0
        if version == self._version and not anew:
            return
        files = None
        if version > self._version and not anew:
            files = self._files | await self._since(tx, self._version)
        if files is None or len(files) != await tx.fetchval(SQL.count):  # some were deleted
            files = await self._since(tx, 0)
        self._files = files
        self._version = version

    async def store(self, tx: Tx, changes: FileChanges, least: int = 1) -> int:
        """Write changes within a transaction, but not to memory; returns their version."""
        version: int = await tx.fetchval(SQL.next_version, least=least)
        gone = [self._id(name) for name, data in changes.items() if data is None]
        if gone:
            await tx.execute(SQL.remove, ids=gone)
        rows = (
            {"id": self._id(name), "sealed": self._seal(name, data), "version": version}
            for name, data in changes.items()
            if data is not None
        )
        await tx.executemany(SQL.put, rows)
        return version

    async def repair(self, tx: Tx) -> None:
        """Write all files again if the database has lost changes, such as a rotation of a key.

        `tx` is the lock's session, outside a transaction; its caller closes it after an error.
        """
        async with self._updating:
            if (await tx.fetchval(SQL.version) or 0) < self._version:
                await tx.execute(SQL.begin)
                version = await self.store(tx, self._files, self._version + 1)
                await tx.execute(SQL.remove_others, ids=[*map(self._id, self._files)])
                await tx.execute(SQL.commit)
                self._version = version

    @property
    def _database(self) -> Database:
        assert self.db is not None
        return self.db

    async def _refresh(self, anew: bool) -> None:
        async with self._updating:
            await self._database.on_loop(lambda tx: self.load(tx, anew), readonly=True)

    async def _change(self, changes: FileChanges) -> None:
        async with self._updating:
            version = await self._database.on_loop(lambda tx: self.store(tx, changes))
            for name, data in changes.items():
                if data is None:
                    self._files.pop(name, None)
                else:
                    self._files[name] = data
            if version == self._version + 1:  # else `refresh` reads a change that seemed to fail
                self._version = version

    async def _since(self, tx: Tx, version: int) -> dict[str, bytes]:
        rows = await tx.fetch(SQL.since, version=version)
        return dict(self._open(row["id"], row["sealed"]) for row in rows)

    def _id(self, name: str) -> bytes:
        return hmac.digest(self._name_key, name.encode(), "sha256")

    def _seal(self, name: str, data: bytes) -> bytes:
        nonce = secrets.token_bytes(NONCE_BYTES)
        plain = msgspec.msgpack.encode((name, data))
        return nonce + self._cipher.encrypt(nonce, plain, self._id(name))

    def _open(self, row_id: bytes, sealed: bytes) -> tuple[str, bytes]:
        try:
            plain = self._cipher.decrypt(sealed[:NONCE_BYTES], sealed[NONCE_BYTES:], row_id)
        except (InvalidTag, ValueError):
            raise ClusterKeyError(
                "the cluster key does not decrypt the node's keys in the database: give every "
                "process the key with which the first one was started"
            ) from None
        return msgspec.msgpack.decode(plain, type=tuple[str, bytes])

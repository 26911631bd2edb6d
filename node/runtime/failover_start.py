"""The start of a process that has a cluster key: the keys, and whether it is active or waits."""

from __future__ import annotations

import platform
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from typing import Final

import trio

from node.access import cluster_keys
from node.process.workspace import Workspace
from node.runtime.failover import StartAgain
from node.runtime.shared_files import SharedFiles
from storage.durable_files import write_file
from storage.identity.keyring import KeyStore
from storage.postgres import migrate
from storage.postgres.asyncio_thread import AsyncioThread, AsyncioThreadClosed
from storage.postgres.failover_lock import FailoverLock, new_holder
from storage.postgres.node_lock import hold_lock, in_use
from storage.postgres.pool import Database, Tx
from storage.rows.local import generations, node_files, node_state
from storage.rows.local.node_files import SealedFiles
from storage.settings import DatabaseSettings

WAS_ACTIVE: Final = "was-active"
"""A file beside the ledger with the database's timeline and a mark, from when the workspace last
became active."""
RETRY_S: Final = 0.5


@dataclass(slots=True)
class Candidate:
    """A process that may become the active one; it outlasts a new start within the process."""

    key: bytes = field(repr=False)
    waits: bool
    """Whether it becomes a standby if the database is in use, rather than refusing to start."""
    announce: Callable[[str], None] = lambda line: None
    holder: str = field(default_factory=new_holder)
    has_joined: bool = False
    """Whether it has been active or a standby; from then on it outlasts outages of the database."""


class FailoverStart:
    """The steps of one start, in the order of the methods."""

    def __init__(
        self, candidate: Candidate, workspace: Workspace, asyncio_thread: AsyncioThread, dsn: str
    ) -> None:
        self.shared = SealedFiles(candidate.key)
        self.files = SharedFiles(workspace, self.shared)
        self._candidate = candidate
        self._workspace = workspace
        self._thread = asyncio_thread
        self._dsn = dsn
        self._has_tables = False
        self._has_run = False
        self._owner = ""

    async def read_keys(self) -> None:
        """Check the key and the workspace, and fetch the secrets. Raises StartRefused."""
        found = await cluster_keys.peek(self._thread, self._dsn, self.shared)
        self._has_tables, self._owner = found.has_tables, found.owner
        self._has_run = found.has_run and bool(self.shared.names())
        cluster_keys.check_workspace(self._workspace, self.shared, self._owner)
        if self.shared.names():
            cluster_keys.drop_local_keys(self._workspace, self.shared)
            await self.files.sync()

    @asynccontextmanager
    async def lock(
        self, lease_s: float, upgrade: Callable[[], Awaitable[object]]
    ) -> AsyncIterator[FailoverLock]:
        """The lock, taken or waiting; `upgrade` migrates the database. Raises StartRefused."""
        if not self._has_tables and self._owner:
            async with hold_lock(self._thread, self._dsn):  # a node of the last version may run
                await upgrade()
        elif not self._has_tables:
            await upgrade()
        lock = FailoverLock(self._dsn, DatabaseSettings(), self._candidate.holder, lease_s)
        restarts = False
        try:
            await self._take_or_wait(lock)
            if not lock.is_waiting:
                await upgrade()
            self._candidate.waits = self._candidate.has_joined = True
            yield lock
        except BaseException as error:
            restarts = BaseExceptionGroup("", [error]).subgroup(StartAgain) is not None
            raise
        finally:
            with trio.CancelScope(shield=True), suppress(AsyncioThreadClosed):
                await self._thread.call(lambda: lock.hand_over(restarts=restarts))

    async def attach(self, db: Database) -> None:
        """Use the open pool. The first active process moves the keys of its workspace in."""
        shared = self.shared
        workspace = self._workspace
        shared.db = db
        await shared.refresh(anew=True)
        if shared.names():
            cluster_keys.check_workspace(workspace, shared, self._owner)
        else:
            await db.transact(self._move_in, cluster_keys.collect_keys(workspace))
        shared.on_change = self.files.sync
        await shared.refresh(anew=True)
        cluster_keys.drop_local_keys(workspace, shared)

    async def _move_in(self, tx: Tx, keys: dict[str, bytes]) -> None:
        """In one transaction, so that a standby never finds an owner without keys."""
        node_id = KeyStore(self._workspace.keys).node().node_id
        await node_state.claim(tx, node_id, place_of(self._workspace))
        await self.shared.store(tx, keys)

    async def _take_or_wait(self, lock: FailoverLock) -> None:
        """Return with the lock, or when a standby can load: the active node has started once."""
        is_announced = False
        while (user := await self._thread.call(lock.take_unless_used)) is not None:
            if not self._candidate.waits and not was_active(self._workspace):
                raise in_use(user, "stop that one first, or add --standby to wait for it")
            await self.read_keys()
            is_old = bool(await migrate.pending(self._thread, self._dsn))
            if self._has_run and not is_old:
                return
            if self._has_run and not is_announced:
                is_announced = True
                self._candidate.announce(
                    f"standby: waiting to upgrade the database until {user} stops"
                )
            await trio.sleep(RETRY_S)


def place_of(workspace: Workspace) -> str:
    """The machine and folder of a workspace."""
    return f"{platform.node()}:{workspace.root}"


async def note_active(workspace: Workspace, db: Database) -> None:
    """Record that the workspace has become the active one."""
    timeline = await db.read(node_files.timeline)
    mark = await db.transact(generations.add_mark)
    text = f"{timeline}\n{mark.hex()}"
    await trio.to_thread.run_sync(write_file, workspace.ledger / WAS_ACTIVE, text.encode())


def was_active(workspace: Workspace) -> bool:
    """Whether the workspace has ever been the active one."""
    return (workspace.ledger / WAS_ACTIVE).exists()


async def has_same_history(workspace: Workspace, db: Database) -> bool:
    """False if the database has failed over or was restored since the workspace became active."""
    text = await trio.Path(workspace.ledger / WAS_ACTIVE).read_text(encoding="ascii")
    timeline, _, mark = text.partition("\n")  # 0.3 wrote no mark
    if await db.read(node_files.timeline) != timeline:
        return False
    return not mark or (await db.read(generations.find, bytes.fromhex(mark)))[1]

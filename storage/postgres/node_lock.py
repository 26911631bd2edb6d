"""The advisory lock that lets only one process at a time serve from an external database.

A node answers from memory, so a second process would keep serving what the first has deleted.

The lock is a lease on a session of its own: the server ends the session after `EXPIRY_S` without a
heartbeat, and the node stops trusting it after the shorter `LEASE_S`. A frozen or partitioned
process has therefore stopped serving before another one can start.

The session also pins the server. A database cannot go back in time under an open session, so every
pooled connection must show that it reaches the server with that session. After a failover none
does, until the node has taken the lock again and compared the database with its own files.
"""

from __future__ import annotations

import asyncio
import os
import platform
import secrets
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from typing import Any, Final

import asyncpg
import trio

from storage.errors import StartRefused
from storage.postgres.asyncio_thread import AsyncioThread, AsyncioThreadClosed
from storage.postgres.connector import NotConnected, Target, connect, dial, place_of
from storage.postgres.database_errors import DRIVER_ERRORS, translate
from storage.settings import DatabaseSettings

LOCK_CLASS: Final = 0x6D6E656D
"""The first key of both locks: `mnem` in ASCII. The second is 0, or random to mark the session."""
HEARTBEAT_S: Final = 1.0
LEASE_S: Final = 10.0
EXPIRY_S: Final = 15
POLL_S: Final = 0.1
RELEASE_S: Final = 1.0
_CLOCK: Final[int] = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)  # the same on macOS

_HOLDER: Final = """
SELECT l.pid, a.application_name, a.query_start
FROM pg_locks l LEFT JOIN pg_stat_activity a USING (pid)
WHERE l.locktype = 'advisory' AND l.granted AND l.classid = $1 AND l.objid = $2 AND l.objsubid = 2
  AND l.database = (SELECT oid FROM pg_database WHERE datname = current_database())
"""
_TRY: Final = "SELECT pg_try_advisory_lock($1, $2)"
_SESSION: Final = """
SELECT set_config('application_name', $1, false), set_config('idle_session_timeout', $2, false)
"""
_HEARTBEAT: Final = "SELECT current_setting('transaction_read_only') = 'off'"

CheckOwner = Callable[[asyncpg.Connection], Awaitable[bool]]
"""Whether the database has an owner yet; raises StartRefused if that is another node."""


class DatabaseInUse(StartRefused):
    """Another process serves from the database."""

    code = "database_in_use"


def in_use(name: str, remedy: str) -> DatabaseInUse:
    """The refusal of a start, which names the other process."""
    return DatabaseInUse(
        f"the database is in use by another process ({name}): {remedy}. A database has one active "
        "process at a time, and each node needs a database of its own"
    )


def elapsed() -> float:
    """Seconds on a clock that is never set, and that runs on while the machine is suspended."""
    return time.clock_gettime(_CLOCK)


def process_name() -> str:
    """This process, for the messages of others."""
    return f"mnemesh pid {os.getpid()} on {platform.node()}"


async def name_session(session: asyncpg.Connection, expiry_s: int) -> None:
    """Name a session that will hold the lock; the server ends it after `expiry_s` of silence."""
    await session.execute(_SESSION, process_name(), f"{expiry_s}s")


async def try_lock(session: asyncpg.Connection, key: int) -> bool:
    """Take the advisory lock with this second key, if it is free."""
    return bool(await session.fetchval(_TRY, LOCK_CLASS, key))


async def holder_name(session: asyncpg.Connection) -> str:
    """The name of the session that has the lock."""
    holder = await session.fetchrow(_HOLDER, LOCK_CLASS, 0)
    return str((holder and holder["application_name"]) or "unknown")


class NodeLock:
    """The lock of this process. Coroutines run in the asyncio thread, properties in any."""

    def __init__(self, target: Target, settings: DatabaseSettings) -> None:
        self.target = target
        self.reason = "the database lock is not taken yet"
        """Why the lock is not held, for the operator."""
        self.term = 0
        """How often the lock has been taken."""
        self.is_waiting = False
        """True for a standby, which may read without the lock."""
        self.on_loss: Callable[[], None] = lambda: None
        """Called in the asyncio thread as soon as the lock is lost."""
        self._settings = settings
        self._session: asyncpg.Connection | None = None
        self._mark = 0
        self._is_confirmed = False
        self._until = 0.0
        self._heart: asyncio.Task[None] | None = None
        self._lost = asyncio.Event()

    @property
    def is_held(self) -> bool:
        """Whether this process may use the database and answer from its memory."""
        return self._is_confirmed and elapsed() < self._until

    @property
    def allows_queries(self) -> bool:
        """Whether this process may use its connections."""
        return self.is_waiting or self.is_held

    def check(self) -> None:
        """Raise NotConnected unless this process may use its connections."""
        if not self.allows_queries:
            raise NotConnected(self.reason, is_transient=True)

    async def take_first(self, check_owner: CheckOwner | None) -> None:
        """Take the lock at the start of the process. Raises StartRefused."""
        try:
            await self._take(await connect(self.target, self._settings), check_owner)
        except NotConnected as error:
            raise StartRefused(f"the database cannot be used: {error.reason}") from None
        await self.confirm()

    async def take_again(self) -> asyncpg.Connection:
        """Take a lost lock; it counts only after `confirm`. Raises NotConnected, DatabaseInUse.

        Returns the lock's session, on which the caller checks the database meanwhile.
        """
        try:
            session = await dial(self.target, self._settings, statement_cache_size=0)
            await self._take(session)
        except NotConnected as error:
            self.reason = error.reason
            raise
        self.reason = "the node is comparing the database with its own files"
        return session

    async def confirm(self) -> None:
        """Count the taken lock as held, and start its heartbeats."""
        session = self._session
        if session is not None:
            self._is_confirmed = True
            self.reason = f"{place_of(self.target)} is not responding"
            self._heart = asyncio.create_task(self._beat(session))

    async def wait_lost(self) -> None:
        """Return once the lock is lost."""
        await self._lost.wait()

    async def dial(self, **session: Any) -> asyncpg.Connection:
        """A connection to the server that has the lock's session. Raises NotConnected.

        If only other servers accept writes, the primary has changed and the lock is lost.
        """
        return await self._dial_holder(self._settings, **session)

    async def _dial_holder(self, settings: DatabaseSettings, **session: Any) -> asyncpg.Connection:
        mark, is_elsewhere = self._mark, False

        async def has_session(connection: asyncpg.Connection) -> bool:
            nonlocal is_elsewhere
            found = await connection.fetchrow(_HOLDER, LOCK_CLASS, mark) is not None
            is_elsewhere |= not found
            return found

        try:
            return await dial(self.target, settings, has_session, **session)
        except NotConnected:
            if is_elsewhere and mark == self._mark:
                self.drop()
            raise

    def drop(self) -> None:
        """Give the lock up as lost. Called in the asyncio thread."""
        session = self._session
        self._session = None
        if session is None:
            return
        self._is_confirmed = False
        self.reason = f"the connection to {place_of(self.target)} was lost"
        if self._heart is not None:
            self._heart.cancel()
        session.terminate()
        self._lost.set()
        self.on_loss()

    async def release(self) -> None:
        """Unlock, so that the next process need not wait, and close the session."""
        session = self._session
        self._session = None
        self._is_confirmed = False
        if self._heart is not None:
            self._heart.cancel()
            await asyncio.wait([self._heart])
        if session is not None:
            with suppress(*DRIVER_ERRORS):  # then the end of the session unlocks
                await session.execute("SELECT pg_advisory_unlock_all()", timeout=RELEASE_S)
            session.terminate()

    async def _take(
        self, session: asyncpg.Connection, check_owner: CheckOwner | None = None
    ) -> None:
        try:
            async with asyncio.timeout(EXPIRY_S + LEASE_S):
                await name_session(session, EXPIRY_S)
                await _wait_for_lock(session, check_owner)
                await self._adopt(session, elapsed() + LEASE_S)
        except BaseException as error:
            session.terminate()
            if isinstance(error, DRIVER_ERRORS):
                reason = f"{place_of(self.target)} cannot be locked: {translate(error)}"
                raise NotConnected(reason, is_transient=True) from None
            raise

    async def _adopt(self, session: asyncpg.Connection, until: float) -> None:
        """Mark a session that has the lock, so that connections can find its server."""
        mark = secrets.randbelow(2**31 - 1) + 1
        await try_lock(session, mark)
        self._session = session
        self._mark = mark
        self._until = until
        self.term += 1
        self._lost.clear()
        session.add_termination_listener(self._session_ended)

    def _session_ended(self, session: asyncpg.Connection) -> None:
        if session is self._session:
            self.drop()

    async def _beat(self, session: asyncpg.Connection) -> None:
        """Renew the lease until the server stops answering or accepting writes."""
        with suppress(*DRIVER_ERRORS):  # `take_again` reports the cause
            while True:
                asked = elapsed()
                if not await session.fetchval(_HEARTBEAT, timeout=LEASE_S):
                    break
                self._until = asked + LEASE_S
                await asyncio.sleep(HEARTBEAT_S)
        self._session_ended(session)


async def _wait_for_lock(session: asyncpg.Connection, check_owner: CheckOwner | None) -> None:
    """Take the lock, waiting for the session of a dead process to expire.

    Raises DatabaseInUse as soon as the holder sends a heartbeat.
    """
    deadline = time.monotonic() + EXPIRY_S + 2 * HEARTBEAT_S
    first = None
    while not await try_lock(session, 0):
        holder = await session.fetchrow(_HOLDER, LOCK_CLASS, 0)
        first = first or holder
        is_alive = holder != first and (check_owner is None or await check_owner(session))
        if holder is not None and (is_alive or time.monotonic() > deadline):
            raise in_use(holder["application_name"], "stop that one first")
        await asyncio.sleep(POLL_S)


@asynccontextmanager
async def hold_lock(
    asyncio_thread: AsyncioThread, target: Target, check_owner: CheckOwner | None = None
) -> AsyncIterator[NodeLock | None]:
    """Lock an external database for the body. Called from trio; raises StartRefused.

    Yields None for the embedded server, which the lock of its workspace protects.
    """
    if not isinstance(target, str):
        yield None
        return
    lock = NodeLock(target, DatabaseSettings())
    try:
        await asyncio_thread.call(lock.take_first, check_owner)
        yield lock
    finally:
        with trio.CancelScope(shield=True), suppress(AsyncioThreadClosed):  # its sockets are closed
            await asyncio_thread.call(lock.release)

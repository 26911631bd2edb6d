"""A follower's connections to PostgreSQL, which outlive changes of the primary."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from functools import partial
from typing import Any, Concatenate, Final

import asyncpg
import trio

from node.process.roles import READER_READS, READER_WRITES
from storage.errors import StartRefused
from storage.postgres.asyncio_thread import AsyncioThread, AsyncioThreadClosed
from storage.postgres.connector import (
    NotConnected,
    Target,
    dial,
    place_of,
    prepare_session,
    set_search_path,
)
from storage.postgres.database_errors import DRIVER_ERRORS, DatabaseError
from storage.postgres.pool import PREPARED, Database, Record, Tx, close_pool
from storage.postgres.queries import Query
from storage.postgres.server_check import read_server
from storage.rows.local import followers
from storage.settings import DatabaseSettings

TIMEOUT_S: Final = 2.0
"""Seconds after which a primary that does not answer is given up."""
_SESSION: Final = (
    "SET application_name = 'mnemesh follower'; SET lock_timeout = '2s'; "
    "SET client_connection_check_interval = 1000"
)


class Session:
    """One connection to the primary, which is replaced after any failure. In the asyncio thread.

    Unlike a pooled one it gives up on a silent server at once. `on_notify` is called when followers
    are asked for something.
    """

    def __init__(self, target: Target, on_notify: Callable[[], object] | None = None) -> None:
        self._target = target
        self._on_notify = on_notify
        self._connection: asyncpg.Connection | None = None
        self._lock = asyncio.Lock()

    async def run[T](self, work: Callable[..., Awaitable[T]], *args: Any) -> T:
        """Run `work(tx, *args)`, each statement as its own transaction. Raises NotConnected."""
        async with self._lock:
            try:
                async with asyncio.timeout(TIMEOUT_S):
                    return await work(Tx(self._connection or await self._connect()), *args)
            except BaseException as error:
                self.close()
                if isinstance(error, NotConnected):
                    raise
                if not isinstance(error, (DatabaseError, TimeoutError, *DRIVER_ERRORS)):
                    raise
                cause = error.code if isinstance(error, DatabaseError) else "no answer"
            raise NotConnected(f"{place_of(self._target)}: {cause}", is_transient=True)

    async def _connect(self) -> asyncpg.Connection:
        self._connection = connection = await dial(self._target, READER_READS)
        await connection.execute(_SESSION)
        await set_search_path(connection, None)
        if (on_notify := self._on_notify) is not None:
            await connection.add_listener(followers.CHANNEL, lambda *_: on_notify())
        return connection

    def close(self) -> None:
        """Drop the connection; the next `run` opens another."""
        connection = self._connection
        self._connection = None
        if connection is not None:
            connection.terminate()


class ReaderDatabase(Database):
    """Reads from any server, and writes a reader's few records to the primary.

    A new connection must show the last beat that the reader has seen, which rules out a former
    primary, and a replica that has restarted and is further behind than it was.
    """

    def __init__(
        self, asyncio_thread: AsyncioThread, pool: asyncpg.Pool, primary: Database
    ) -> None:
        super().__init__(asyncio_thread, pool, READER_READS)
        self._primary = primary
        self.last_beat: tuple[bytes, int] | None = None
        self.has_lease: Callable[[], bool] = lambda: False

    @property
    def is_locked_out(self) -> bool:
        return not self.has_lease()

    async def transact[**P, T](
        self, work: Callable[Concatenate[Tx, P], Awaitable[T]], *args: P.args, **kwargs: P.kwargs
    ) -> T:
        return await self._primary.transact(work, *args, **kwargs)

    async def autocommit(self, query: Query, **params: Any) -> list[Record]:
        return await self._primary.autocommit(query, **params)

    async def reconnect(self) -> None:
        await super().reconnect()
        await self._primary.reconnect()

    async def is_current(self, connection: asyncpg.Connection) -> bool:
        """Whether the server of a new connection has the last beat."""
        if self.last_beat is None:
            return True
        run, beat = self.last_beat
        await set_search_path(connection, None)
        return await followers.last_beat(Tx(connection), run) >= beat


@asynccontextmanager
async def open_reader_database(
    asyncio_thread: AsyncioThread, primary: Target, replica: str | None
) -> AsyncIterator[ReaderDatabase]:
    """The database of a reader. Called from trio; raises NotConnected and StartRefused."""
    schema = await asyncio_thread.call(_vector_schema, primary)

    async def is_current(connection: asyncpg.Connection) -> bool:
        return await db.is_current(connection)

    async def new_pool(target: Target, settings: DatabaseSettings, wanted: str) -> asyncpg.Pool:
        async def connect(_dsn: None, **arguments: Any) -> asyncpg.Connection:
            return await dial(
                target, settings, is_current, target_session_attrs=wanted, **arguments
            )

        return await asyncpg.create_pool(
            connect=connect,
            min_size=settings.pool_min,
            max_size=settings.pool_max,
            command_timeout=settings.statement_timeout + settings.connect_timeout,
            statement_cache_size=PREPARED,
            max_cached_statement_lifetime=0,
            init=partial(prepare_session, settings=settings, vector_schema=schema),
            reset=_keep_session,
        )

    call = asyncio_thread.call
    writes = await call(new_pool, primary, READER_WRITES, "read-write")
    reads = await call(
        new_pool, replica or primary, READER_READS, "any" if replica else "read-write"
    )
    db = ReaderDatabase(asyncio_thread, reads, Database(asyncio_thread, writes, READER_WRITES))
    try:
        yield db
    finally:
        with trio.CancelScope(shield=True), suppress(AsyncioThreadClosed):
            for pool in (reads, writes):
                await call(close_pool, pool, READER_READS.close_grace)


async def _keep_session(_connection: asyncpg.Connection) -> None:
    """Sessions have no state to reset."""


async def _vector_schema(primary: Target) -> str:
    connection = await dial(primary, READER_READS)
    try:
        schema = (await read_server(connection)).vector_schema
    except DRIVER_ERRORS:
        raise NotConnected(
            f"{place_of(primary)} closed the connection", is_transient=True
        ) from None
    finally:
        connection.terminate()
    if schema is None:
        raise StartRefused("the database has no node yet: start the active node first")
    return schema

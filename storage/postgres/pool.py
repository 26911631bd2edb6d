"""Transactions on a connection pool.

`Database.transact` and `Database.read` run a function with a `Tx` inside one transaction in the
asyncio thread, so a whole transaction costs one thread switch. The function may await only `tx`. It
is repeated after a serialization failure or a deadlock, so it must change nothing but the database.

Errors contain SQLSTATE, constraint and table. The server's messages quote row contents, so the new
error has neither cause nor context.
"""

from __future__ import annotations

import asyncio
import logging
import random
import time
from collections.abc import (
    AsyncIterator,
    Awaitable,
    Callable,
    Iterable,
    Iterator,
    Mapping,
    Sequence,
)
from contextlib import AbstractAsyncContextManager, asynccontextmanager, nullcontext, suppress
from contextvars import ContextVar
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial
from typing import Any, Concatenate, Final, Protocol
from weakref import WeakValueDictionary

import asyncpg
import trio

from storage.activity import Activity
from storage.errors import StartRefused
from storage.foreground import PAUSES_FOR
from storage.memory_changes import MemoryChanges
from storage.postgres.asyncio_thread import AsyncioThread, AsyncioThreadClosed
from storage.postgres.connector import NotConnected, Target, connect, dial, prepare_session
from storage.postgres.database_errors import (
    DRIVER_ERRORS,
    READ_ONLY,
    CommitUnknown,
    DatabaseError,
    DatabaseFault,
    DatabaseUnavailable,
    NoSpace,
    ServerStopped,
    TransactionConflict,
    is_of_terminated_connection,
    translate,
)
from storage.postgres.node_lock import NodeLock
from storage.postgres.queries import Query
from storage.postgres.server_check import check_server, read_server
from storage.postgres.table_changes import TableChanges, written_by
from storage.settings import DatabaseSettings

log = logging.getLogger(__name__)


BEGIN = "BEGIN"
BEGIN_READ = "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY"
COMMIT = "COMMIT"
ROLLBACK = "ROLLBACK"
RELEASE_TIMEOUT = 5.0
"""Seconds for the reset of a connection that is returned to the pool."""
LOCK_S, MAINTENANCE_S = 30, 3600.0
"""Seconds that a maintenance statement may wait for table locks, and that it may run."""
PREPARED = 600
"""Size of a connection's cache of prepared statements, larger than the number of queries.

PostgreSQL plans the first five executions of each statement anew, some for 5 ms.
"""
RETRY_BASE = 0.01
"""Seconds before the first retry of a transaction; doubles with each."""
RETRY_CAP = 0.5
"""Longest pause before a retry, in seconds."""

CALLER: Final[ContextVar[str | None]] = ContextVar("caller", default=None)
"""The client on whose behalf a task reads; its reads use at most half of the connections."""


class Record(Protocol):
    """A row, by column name or position; iterating yields the values."""

    def __iter__(self) -> Iterator[Any]: ...

    def __getitem__(self, key: str | int) -> Any: ...
    def get(self, key: str, default: Any = None) -> Any: ...
    def keys(self) -> Iterable[str]: ...
    def values(self) -> Iterable[Any]: ...
    def items(self) -> Iterable[tuple[str, Any]]: ...
    def __len__(self) -> int: ...


async def _translated[T](call: Callable[..., Awaitable[T]], *args: Any, **kwargs: Any) -> T:
    """Call the driver and translate its errors.

    asyncpg raises for a lost connection when the method is called, not when it is awaited.
    """
    try:
        return await call(*args, **kwargs)
    except DRIVER_ERRORS as error:
        failure = translate(error)
    except AttributeError as error:
        if not is_of_terminated_connection(error):
            raise
        failure = translate(ConnectionAbortedError())
    raise failure


async def _statement[T](call: Callable[..., Awaitable[T]], *args: Any) -> T:
    """As `_translated`; a background task then waits for running searches before it continues."""
    result = await _translated(call, *args)
    foreground = PAUSES_FOR.get()
    if foreground is not None and time.perf_counter() < foreground.until:
        for seconds in foreground.sleeps():
            await asyncio.sleep(seconds)
    return result


def bind(query: Query, values: Mapping[str, Any]) -> tuple[Any, ...]:
    """The values of `$1, $2, ...`. Raises TypeError for missing and unknown parameters."""
    if values.keys() != set(query.params):
        wrong = ", ".join(sorted(values.keys() ^ set(query.params)))
        raise TypeError(f"query {query.name}: missing or unknown parameters: {wrong}")
    return tuple(values[name] for name in query.params)


class Tx:
    """Statements inside one open transaction, in the asyncio thread.

    `bytea` is bytes, times are aware datetimes, `halfvec` is a float32 array of shape (dim,),
    `jsonb` is text. After an error the transaction can only roll back.
    """

    def __init__(self, connection: asyncpg.Connection) -> None:
        self._connection = connection
        self.deletions: list[tuple[str, Any]] = []
        self.changes = MemoryChanges()
        """What its statements have done to memories."""
        self.written: set[str] = set()
        """The tables that its statements write to; see `TableChanges`."""

    def _bind(self, query: Query, values: Mapping[str, Any]) -> tuple[Any, ...]:
        self.written |= written_by(query.text)
        return bind(query, values)

    def log_deletion(self, kind: str, value: Any) -> None:
        """Note a deletion that must be applied again if the database loses this transaction.

        `node.runtime.deletion_replay` knows each `kind`. `value` must contain no text of users.
        """
        self.deletions.append((kind, value))

    async def fetch(self, query: Query, **params: Any) -> list[Record]:
        """All rows."""
        arguments = self._bind(query, params)
        rows: list[Record] = await _statement(self._connection.fetch, query.text, *arguments)
        return rows

    async def fetchrow(self, query: Query, **params: Any) -> Record | None:
        """The first row, or None."""
        arguments = self._bind(query, params)
        row: Record | None = await _statement(self._connection.fetchrow, query.text, *arguments)
        return row

    async def fetchval(self, query: Query, **params: Any) -> Any:
        """The first column of the first row, or None."""
        arguments = self._bind(query, params)
        return await _statement(self._connection.fetchval, query.text, *arguments)

    async def pages(self, query: Query, size: int, **params: Any) -> AsyncIterator[list[Record]]:
        """All rows in pages of `size` from one cursor; each page is fetched on demand.

        Other statements may run in between; the cursor does not see their changes.
        """
        arguments = self._bind(query, params)
        cursor = await _translated(self._connection.cursor, query.text, *arguments)
        while rows := await _statement(cursor.fetch, size):
            yield rows
            if len(rows) < size:
                return

    async def execute(self, query: Query, **params: Any) -> int:
        """Execute a statement; returns the number of affected rows, 0 for other statements."""
        arguments = self._bind(query, params)
        status: str = await _statement(self._connection.execute, query.text, *arguments)
        count = status.rpartition(" ")[2]
        return int(count) if count.isdigit() else 0

    async def executemany(self, query: Query, rows: Iterable[Mapping[str, Any]]) -> None:
        """Execute once for each row of parameters, pipelined."""
        arguments = [self._bind(query, row) for row in rows]
        if arguments:
            await _translated(self._connection.executemany, query.text, arguments)

    @asynccontextmanager
    async def savepoint(self) -> AsyncIterator[None]:
        """Undo what the body did when it raises; the transaction can go on. May be nested."""
        await _translated(self._connection.execute, "SAVEPOINT body")
        logged = len(self.deletions)
        changes = self.changes.copy()
        try:
            yield
        except Exception:
            del self.deletions[logged:]
            self.changes = changes
            await _translated(self._connection.execute, "ROLLBACK TO body; RELEASE body")
            raise
        await _translated(self._connection.execute, "RELEASE body")


CommitHook = Callable[[Tx, Callable[[], Awaitable[None]]], Awaitable[None]]
"""Gets a transaction and the function that commits it, and must call that function."""


class Database:
    """A pool of connections to one PostgreSQL; see `open_database`.

    Connections to a server that stopped or became read-only are replaced. `fault` is set from a
    failure to reach a writable server until a write succeeds, and while the disk is full.
    """

    def __init__(
        self,
        asyncio_thread: AsyncioThread,
        pool: asyncpg.Pool,
        settings: DatabaseSettings,
        lock: NodeLock | None = None,
    ) -> None:
        self.asyncio_thread = asyncio_thread
        self.lock = lock
        """Of a node on an external server; nothing runs while it is lost."""
        self.commit_deletions: CommitHook | None = None
        """Commits the transactions that called `Tx.log_deletion`."""
        self.fault: DatabaseFault | None = None
        self.on_transaction: Callable[[float, int, bool], None] | None = None
        """Called in the asyncio thread with the seconds, retries and success of each one."""
        self.writes = 0
        """Counts finished transactions that may have changed rows.

        While it is unchanged, tasks that poll for local changes can skip their query.
        """
        self.activity = Activity()
        self.changes = TableChanges(self.activity)
        self._pool = pool
        self._term = lock.term if lock else 0
        self._settings = settings
        self._in_use: set[asyncpg.Connection] = set()
        self._reads: WeakValueDictionary[str, asyncio.Semaphore] = WeakValueDictionary()
        if lock is not None:
            lock.on_loss = self._abort_transactions

    @property
    def is_locked_out(self) -> bool:
        """Whether the lock is lost, so that what this process has in memory may be outdated."""
        return self.lock is not None and not self.lock.allows_queries

    def _abort_transactions(self) -> None:
        for connection in [*self._in_use]:
            _terminate(connection)

    async def reconnect(self) -> None:
        """Replace all connections, after a change of the primary. In the asyncio thread."""
        self._abort_transactions()
        await self._pool.expire_connections()

    def set_fault(self, code: str, text: str) -> None:
        """Set `fault`, keeping its start time if the code is the same. A full disk has priority."""
        self.activity.stir()
        former = self.fault
        if former is not None and former.code == NoSpace.code != code:
            return
        if former is None or former.code != code:
            self.fault = DatabaseFault(code, text, datetime.now(UTC))
            log.warning("the database takes no writes", extra={"data": {"problem": text}})
        elif former.text != text:
            self.fault = replace(former, text=text)

    def clear_fault(self, code: str) -> None:
        """Remove `fault` if it has this code."""
        if self.fault is not None and self.fault.code == code:
            self.fault = None
            log.warning("the database takes writes again")

    def check_space(self) -> None:
        """Raise NoSpace while the disk is full; called before a memory is stored."""
        if self.fault is not None and self.fault.code == NoSpace.code:
            raise NoSpace

    async def transact[**P, T](
        self,
        work: Callable[Concatenate[Tx, P], Awaitable[T]],
        *args: P.args,
        **kwargs: P.kwargs,
    ) -> T:
        """Run `work(tx, ...)` in one READ COMMITTED transaction and commit. Called from trio.

        Serialization failures and deadlocks repeat it, `conflict_retries` times, then
        TransactionConflict is raised. Raises DatabaseUnavailable when no connection is free in time
        or it is lost before COMMIT (nothing was stored), CommitUnknown when it is lost during
        COMMIT. A cancellation before COMMIT rolls back; a COMMIT under way is awaited and its
        result returned.
        """

        def tracked(tx: Tx) -> Awaitable[T]:
            tx.written = written
            return work(tx, *args, **kwargs)

        try:
            with self.changes.tracking() as written:
                return await self.asyncio_thread.call(
                    self._retry, partial(self._attempt, False, tracked)
                )
        finally:
            self.writes += 1

    async def read[**P, T](
        self,
        work: Callable[Concatenate[Tx, P], Awaitable[T]],
        *args: P.args,
        **kwargs: P.kwargs,
    ) -> T:
        """As `transact`, READ ONLY and REPEATABLE READ: all queries see one snapshot."""
        return await self.asyncio_thread.call(
            self._retry, partial(self._attempt, True, lambda tx: work(tx, *args, **kwargs))
        )

    async def on_loop[T](self, work: Callable[[Tx], Awaitable[T]], *, readonly: bool = False) -> T:
        """As `transact` or `read`, for a caller in the asyncio thread; not counted in `writes`."""
        return await self._retry(partial(self._attempt, readonly, work))

    async def autocommit(self, query: Query, **params: Any) -> list[Record]:
        """The rows of one statement that is its own transaction: one round trip. Called from trio.

        Raises and repeats as `transact`. Once sent it is awaited, also when cancelled;
        CommitUnknown when the connection is lost meanwhile.
        """
        arguments = bind(query, params)
        try:
            with self.changes.tracking() as written:
                written |= written_by(query.text)
                return await self.asyncio_thread.call(
                    self._retry, partial(self._send, query.text, arguments)
                )
        finally:
            self.writes += 1

    async def maintain(self, query: Query) -> None:
        """Run a statement without parameters that may take an hour, such as VACUUM. From trio.

        It runs outside a transaction, on a dedicated connection. Waits LOCK_S for locks.
        """
        await self.asyncio_thread.call(self._maintain, query.text)

    async def read_committed[**P, T](
        self,
        work: Callable[Concatenate[Tx, P], Awaitable[T]],
        *args: P.args,
        **kwargs: P.kwargs,
    ) -> T:
        """As `read` without a transaction: each query has its own snapshot.

        Saves two round trips for work of one query.
        """
        return await self.asyncio_thread.call(
            self._outside_transaction, lambda tx: work(tx, *args, **kwargs)
        )

    @property
    def connections(self) -> tuple[int, int]:
        """The number of open and of idle connections."""
        return self._pool.get_size(), self._pool.get_idle_size()

    async def _retry[T](self, work: Callable[[], Awaitable[T]]) -> T:
        begun = time.perf_counter()
        retries = 0
        is_ok = False
        try:
            while True:
                try:
                    result = await work()
                    is_ok = True
                    return result
                except TransactionConflict:
                    if retries == self._settings.conflict_retries:
                        raise
                ceiling = min(RETRY_CAP, RETRY_BASE * 2**retries)
                _raise_if_cancelled()
                await asyncio.sleep(random.uniform(ceiling / 2, ceiling))
                retries += 1
        finally:
            if self.on_transaction is not None:
                self.on_transaction(time.perf_counter() - begun, retries, is_ok)

    async def _outside_transaction[T](self, work: Callable[[Tx], Awaitable[T]]) -> T:
        async with self._read_limit(), self._connection() as connection:
            return await work(Tx(connection))

    async def _attempt[T](self, readonly: bool, work: Callable[[Tx], Awaitable[T]]) -> T:
        limit = self._read_limit() if readonly else nullcontext()
        async with limit, self._connection() as connection:
            await _translated(connection.execute, BEGIN_READ if readonly else BEGIN)
            tx = Tx(connection)
            result = await work(tx)
            commit = partial(_commit_transaction, connection)
            if tx.deletions and self.commit_deletions is not None:
                await _shielded(self.commit_deletions(tx, commit))
            else:
                await commit()
        if not readonly:
            self.clear_fault(DatabaseUnavailable.code)
        return result

    def _read_limit(self) -> AbstractAsyncContextManager[None]:
        """The caller's semaphore for reads. Writes are not limited, since others wait for them."""
        caller = CALLER.get()
        if caller is None:
            return nullcontext()
        limit = self._reads.get(caller)
        if limit is None:
            most = max(1, self._settings.pool_max // 2)
            limit = self._reads[caller] = asyncio.Semaphore(most)
        return limit

    async def _send(self, text: str, arguments: Sequence[Any]) -> list[Record]:
        async with self._connection() as connection:
            rows: list[Record] = await _commit(connection.fetch, text, *arguments)
        self.clear_fault(DatabaseUnavailable.code)
        return rows

    async def _maintain(self, text: str) -> None:
        async with self._connection() as connection:
            try:
                limits = f"SET statement_timeout = 0; SET lock_timeout = '{LOCK_S}s'"
                await _translated(connection.execute, limits)
                await _translated(connection.execute, text, timeout=MAINTENANCE_S)
            finally:
                _terminate(connection)  # the pool opens another one, with its limits

    async def _take_from_pool(self) -> asyncpg.Connection:
        # The pool's own timeout costs a task before Python 3.12.
        async with asyncio.timeout(self._settings.acquire_timeout):
            return await self._pool.acquire()

    async def _acquire(self) -> asyncpg.Connection:
        if self.lock is None:
            return await _translated(self._take_from_pool)
        self.lock.check()
        if self._term != self.lock.term:  # idle connections may reach the former primary
            self._term = self.lock.term
            await self._pool.expire_connections()
        term = self._term
        connection = await _translated(self._take_from_pool)
        if self.lock.allows_queries and term == self.lock.term:
            return connection
        _terminate(connection)
        raise NotConnected(self.lock.reason, is_transient=True)

    @asynccontextmanager
    async def _connection(self) -> AsyncIterator[asyncpg.Connection]:
        try:
            connection = await self._acquire()
        except NotConnected as error:
            self.set_fault(error.code, error.reason)
            raise
        self._in_use.add(connection)
        try:
            yield connection
        except (ServerStopped, CommitUnknown) as error:
            await self._pool.expire_connections()
            # After a failover, commits at the old primary may wait forever for their standby.
            for left in [*self._in_use] if error.sqlstate == READ_ONLY else [connection]:
                _terminate(left)
            raise
        except BaseException as error:
            if isinstance(error, NoSpace) and self.fault is None:
                self.set_fault(error.code, "the disk of the PostgreSQL server is full")
            await _shielded(_roll_back(connection))
            raise
        finally:
            self._in_use.discard(connection)
            # The pool shields the release, and drops the connection if it fails. Neither a failure
            # nor a cancellation may hide the result of a commit.
            with suppress(asyncio.CancelledError, *DRIVER_ERRORS):
                await self._pool.release(connection, timeout=RELEASE_TIMEOUT)


async def _roll_back(connection: asyncpg.Connection) -> None:
    """End any open transaction; a connection that fails to is closed, which has the same effect.

    Needed outside a transaction, too: asyncpg prepares a statement and sends Sync in a second
    message, so a cancellation between them leaves the server inside an implicit transaction.
    """
    try:
        await connection.execute(ROLLBACK)
    except DRIVER_ERRORS:
        _terminate(connection)


def _terminate(connection: asyncpg.Connection) -> None:
    with suppress(asyncpg.InterfaceError):  # the pool has already reclaimed a lost connection
        connection.terminate()


async def _commit_transaction(connection: asyncpg.Connection) -> None:
    if await _commit(connection.execute, COMMIT) != COMMIT:
        # ROLLBACK: a statement had failed, and nothing was stored.
        raise DatabaseError("a unit of work went on after a statement had failed")


async def _commit[T](call: Callable[..., Awaitable[T]], *args: Any) -> T:
    """Call a method that commits and await its result even when cancelled.

    Raises CommitUnknown when the connection is lost meanwhile.
    """
    try:
        return await _shielded(_translated(call, *args))
    except (DatabaseUnavailable, asyncio.CancelledError) as error:
        if isinstance(error, DatabaseUnavailable) and error.is_refusal:
            raise
        unknown = CommitUnknown()
    raise unknown


async def _shielded[T](work: Awaitable[T]) -> T:
    """The result of `work`, awaited even when this task is cancelled."""
    task = asyncio.ensure_future(work)
    while not task.done():
        with suppress(asyncio.CancelledError):
            await asyncio.wait([task])
    return task.result()


def _raise_if_cancelled() -> None:
    task = asyncio.current_task()
    if task is not None and task.cancelling():
        raise asyncio.CancelledError


async def _keep_session(_connection: asyncpg.Connection) -> None:
    """Skip asyncpg's reset of a released connection, which costs a round trip.

    All settings and locks of this module end with their transaction. Code that changes the state of
    a session must undo that change itself.
    """


async def open_pool(
    target: Target, settings: DatabaseSettings, lock: NodeLock | None = None
) -> asyncpg.Pool:
    """The pool of a `Database`. Runs in the asyncio thread; raises StartRefused."""
    probe = await connect(target, settings)
    try:
        server = await _translated(read_server, probe)
    finally:
        probe.terminate()
    check_server(server)
    if server.vector_schema is None:
        raise StartRefused("the database has no mnemesh schema yet: run `mnemesh migrate`")

    async def new_connection(_dsn: None, **arguments: Any) -> asyncpg.Connection:
        if lock is not None:
            return await lock.dial(**arguments)
        return await dial(target, settings, **arguments)

    return await _translated(
        _make_pool,
        connect=new_connection,
        min_size=settings.pool_min,
        max_size=settings.pool_max,
        command_timeout=settings.statement_timeout + settings.connect_timeout,
        statement_cache_size=PREPARED,
        max_cached_statement_lifetime=0,
        init=partial(prepare_session, settings=settings, vector_schema=server.vector_schema),
        reset=_keep_session,
    )


async def _make_pool(**arguments: Any) -> asyncpg.Pool:
    return await asyncpg.create_pool(**arguments)


async def close_pool(pool: asyncpg.Pool, grace: float) -> None:
    """Close the connections, after `grace` seconds also those in use. In the asyncio thread."""
    try:
        await asyncio.wait_for(pool.close(), grace)
    except TimeoutError:
        pool.terminate()


@asynccontextmanager
async def open_database(
    asyncio_thread: AsyncioThread,
    target: Target,
    settings: DatabaseSettings | None = None,
    lock: NodeLock | None = None,
) -> AsyncIterator[Database]:
    """Check the server and open the pool for the body. Called from trio.

    The pool is closed within `close_grace`. Raises StartRefused: server unreachable, older than
    PostgreSQL 15, without pgvector 0.7, or not migrated.
    """
    settings = settings or DatabaseSettings()
    pool = await asyncio_thread.call(open_pool, target, settings, lock)
    try:
        yield Database(asyncio_thread, pool, settings, lock)
    finally:
        with trio.CancelScope(shield=True), suppress(AsyncioThreadClosed):  # its sockets are closed
            await asyncio_thread.call(close_pool, pool, settings.close_grace)

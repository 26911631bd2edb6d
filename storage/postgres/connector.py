"""Connections to the PostgreSQL server that accepts writes.

`database.dsn` may name several hosts, as in libpq: the members of one cluster with streaming
replication. All are dialled at the same time, because an unreachable one takes the whole
time-out, and the first that accepts writes is used. A failure names each host with its reason.
"""

from __future__ import annotations

import asyncio
import os
import re
import socket
import ssl
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from typing import Any, Final
from urllib.parse import parse_qsl, unquote, urlsplit

import asyncpg
from tenacity import AsyncRetrying, retry_if_exception, stop_after_delay, wait_fixed

from storage.errors import StartRefused
from storage.postgres.database_errors import DRIVER_ERRORS, STATEMENT_LOST, DatabaseUnavailable
from storage.postgres.dsn import UnusableParameter, connect_arguments
from storage.postgres.vector_types import register_vectors
from storage.settings import DatabaseSettings

Target = str | Mapping[str, Any]
"""A DSN, or the keyword arguments of asyncpg.connect."""

Accept = Callable[[asyncpg.Connection], Awaitable[bool]]
"""Decides whether a new connection has reached the right server."""

CONNECT_PAUSE_S = 0.1
DEFAULT_PORT: Final = 5432
SILENCE_S: Final = 5
"""Seconds without a TCP response from the server's host after which its connections are closed."""
MAX_REASON: Final = 200
"""Maximum characters quoted from a server's message."""

_WRITABLE: Final = {"target_session_attrs": "read-write"}
_HOST = re.compile(r"(\[[^]]+\]|[^:]*)(?::(\d+))?")


class NotConnected(DatabaseUnavailable):
    """The database cannot be reached."""

    def __init__(self, reason: str, *, is_transient: bool) -> None:
        super().__init__()
        self.reason = reason
        """For the operator; names the servers."""
        self.is_transient = is_transient
        """Whether a server may be starting."""


class DatabaseUnreachable(StartRefused):
    """No server accepts the connection of a process that starts."""


@dataclass(frozen=True, slots=True)
class Server:
    """Where a server listens: a host name, an address, or the folder of a unix socket."""

    host: str
    port: int

    def __str__(self) -> str:
        if self.host.startswith("/"):
            return f"{self.host}/.s.PGSQL.{self.port}"
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


def servers(target: Target) -> list[Server]:
    """The servers that a target or the environment names; empty for asyncpg's default.

    Raises ValueError.
    """
    if not isinstance(target, str):
        return [Server(target["host"], target.get("port", DEFAULT_PORT))]
    parts = urlsplit(target, allow_fragments=False)
    options = dict(parse_qsl(parts.query))
    hosts = parts.netloc.partition("@")[2] if "@" in parts.netloc else parts.netloc
    hosts = hosts or options.get("host") or os.environ.get("PGHOST", "")
    if "service" in options or not hosts:
        return []
    ports = (options.get("port") or os.environ.get("PGPORT") or str(DEFAULT_PORT)).split(",")
    found = []
    for number, each in enumerate(hosts.split(",")):
        match = _HOST.fullmatch(unquote(each))
        if match is None:
            raise ValueError("not a host with a port")
        port = match[2] or ports[min(number, len(ports) - 1)]
        found.append(Server(match[1].strip("[]"), int(port)))
    return found


def place_of(target: Target) -> str:
    """The servers of a usable target, for messages."""
    return ", ".join(map(str, servers(target))) or "database.dsn"


class _Connection(asyncpg.Connection):  # type: ignore[misc]
    """A connection that any thread may drop while it is still open.

    asyncpg closes such a connection in whichever thread collects the garbage. uvloop's sockets are
    not thread-safe, so that can crash the process.
    """

    __slots__ = ()

    def __del__(self) -> None:
        if self.is_closed():
            return
        try:
            self._loop.call_soon_threadsafe(super().__del__)
        except RuntimeError:  # the loop is closed, so no other thread uses the socket
            super().__del__()


async def dial(
    target: Target, settings: DatabaseSettings, accept: Accept | None = None, **session: Any
) -> asyncpg.Connection:
    """A connection to the server that accepts writes. Called in the asyncio thread.

    `session` are further arguments of asyncpg.connect. Raises NotConnected.
    """
    try:
        places: list[Server | None] = [*servers(target)] or [None]
        given = connect_arguments(target) if isinstance(target, str) else target
    except UnusableParameter as error:
        raise NotConnected(str(error), is_transient=False) from None
    except ValueError:
        raise NotConnected(_UNUSABLE, is_transient=False) from None
    arguments = {"timeout": settings.connect_timeout, **given, **_WRITABLE, **session}
    arguments["connection_class"] = _Connection
    tries = [asyncio.ensure_future(_dial(each, arguments, accept)) for each in places]
    waiting = set(tries)
    chosen = None
    try:
        while waiting and chosen is None:
            done, waiting = await asyncio.wait(waiting, return_when=asyncio.FIRST_COMPLETED)
            chosen = next((each for each in tries if each in done and not each.exception()), None)
    finally:
        # Nothing is awaited here, because a cancellation would lose the chosen connection.
        for each in tries:
            if each is not chosen:
                each.cancel()
                each.add_done_callback(_close_unused)
    if chosen is not None:
        return chosen.result()
    faults = []
    for each in tries:
        try:
            each.result()
        except NotConnected as fault:
            faults.append(fault)
    reason = "; ".join(fault.reason for fault in faults)
    raise NotConnected(reason, is_transient=any(fault.is_transient for fault in faults))


def _close_unused(attempt: asyncio.Task[asyncpg.Connection]) -> None:
    if not attempt.cancelled() and attempt.exception() is None:
        attempt.result().terminate()


async def _dial(
    server: Server | None, arguments: Mapping[str, Any], accept: Accept | None
) -> asyncpg.Connection:
    if server is not None:
        arguments = {**arguments, "host": server.host, "port": server.port}
    try:
        connection = await asyncpg.connect(**arguments)
    except (asyncpg.PostgresError, asyncpg.InternalClientError, OSError, ValueError) as error:
        fault = _fault(error, str(server or "the local PostgreSQL"), arguments["timeout"])
    except asyncpg.InterfaceError as error:
        fault = NotConnected(f"{_UNUSABLE} ({type(error).__name__})", is_transient=False)
    else:
        _close_when_silent(connection)
        if accept is None or await _is_accepted(connection, accept):
            return connection
        reason = f"{server or 'the server'} is not the primary that the node has checked"
        fault = NotConnected(reason, is_transient=True)
    raise fault


async def _is_accepted(connection: asyncpg.Connection, accept: Accept) -> bool:
    """Whether `accept` takes the connection, which is closed otherwise."""
    is_accepted = False
    try:
        is_accepted = await accept(connection)
    except DRIVER_ERRORS:
        return False
    finally:
        if not is_accepted:
            connection.terminate()
    return is_accepted


def _close_when_silent(connection: asyncpg.Connection) -> None:
    """Let the kernel close the connection when the server's host stops responding.

    Otherwise a statement to a machine without power waits for its whole time-out.
    """
    wire = connection._transport.get_extra_info("socket")
    if wire.family == socket.AF_UNIX or not hasattr(socket, "TCP_USER_TIMEOUT"):
        return
    wire.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    wire.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, 1)
    wire.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, 1)
    wire.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPCNT, SILENCE_S)
    wire.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, SILENCE_S * 1000)


_UNUSABLE: Final = (
    "database.dsn is not a valid connection string; in a password, write @ : / # as %40 %3A %2F %23"
)


def _fault(error: Exception, place: str, timeout_s: float) -> NotConnected:
    is_transient = False
    match error:
        case asyncpg.TargetServerAttributeNotMatched():
            reason = f"{place} does not accept writes (standby or read-only)"
            is_transient = True
        case asyncpg.CannotConnectNowError():
            reason = f"{place} is starting or stopping"
            is_transient = True
        case asyncpg.PostgresError():
            text = str(error).strip().partition("\n")[0][:MAX_REASON]
            reason = f"{place} refused the connection: {text}"
        case ConnectionRefusedError():
            reason = f"no PostgreSQL server is listening at {place}"
            is_transient = True
        case FileNotFoundError():
            reason = f"the socket {place} does not exist"
            is_transient = True
        case TimeoutError():
            reason = f"{place} did not respond within {timeout_s:g} s"
        case socket.gaierror():
            reason = f"the host of {place} cannot be resolved"
        case ssl.SSLCertVerificationError():
            reason = f"the certificate of {place} is not trusted: {error.verify_message}"
        case asyncpg.ClientConfigurationError() if "root certificate" in str(error):
            reason = "sslmode in database.dsn needs sslrootcert: a file, or `system`"
        case asyncpg.ClientConfigurationError() if "ssl" in str(error).partition(" ")[0]:
            reason = f"database.dsn: {str(error).partition(chr(10))[0][:MAX_REASON]}"
        case ssl.SSLError():
            reason = f"TLS handshake with {place} failed: {error.reason or type(error).__name__}"
        case ConnectionError() if "SSL" in str(error):
            reason = f"{place} does not support TLS, which sslmode in database.dsn requires"
        case OSError():
            reason = f"{place} cannot be reached: {error.strerror or type(error).__name__}"
        case _:
            reason = _UNUSABLE
    return NotConnected(reason, is_transient=is_transient)


async def prepare_session(
    connection: asyncpg.Connection, settings: DatabaseSettings, vector_schema: str
) -> None:
    """Set the timeouts and search path of a new connection and register the types of pgvector."""
    # Not as parameters of the connection: poolers refuse them.
    values = _session_settings(settings).items()
    await connection.execute("; ".join(f"SET {name} = '{value}'" for name, value in values))
    await set_search_path(connection, vector_schema)
    await register_vectors(connection, schema=vector_schema)


async def set_search_path(connection: asyncpg.Connection, vector_schema: str | None) -> None:
    """Resolve names in `public`, then in the schema of pgvector, whatever the role's default is."""
    await connection.execute(
        "SELECT set_config('search_path', concat_ws(', ', 'public', quote_ident($1)), false)",
        vector_schema,
    )


def _session_settings(settings: DatabaseSettings) -> dict[str, str]:
    """The settings of each session; timeouts are in ms."""
    return {
        "application_name": "mnemesh",
        "statement_timeout": str(int(settings.statement_timeout * 1000)),
        "lock_timeout": str(int(settings.lock_timeout * 1000)),
        "idle_in_transaction_session_timeout": str(
            int(settings.idle_in_transaction_timeout * 1000)
        ),
        "client_connection_check_interval": "1000",
        # The default suits spinning disks, and has small tables scanned once for each joined row.
        "random_page_cost": "1.1",
        "gin_pending_list_limit": "64kB",  # the minimum, since every word search scans the list
    }


async def connect(target: Target, settings: DatabaseSettings) -> asyncpg.Connection:
    """A single connection, in the asyncio thread; waits for a server that is starting.

    Raises StartRefused, also behind a pooler that shares a server session between clients. The
    message is one line and contains no password.
    """
    retrying = AsyncRetrying(
        retry=retry_if_exception(_is_transient),
        stop=stop_after_delay(settings.connect_retry_s),
        wait=wait_fixed(CONNECT_PAUSE_S),
        reraise=True,
    )
    try:
        return await retrying(_dedicated_session, target, settings)
    except NotConnected as error:
        refusal = error.reason
    # Raised outside of `except`, so that it carries no earlier error, which may name a password.
    raise DatabaseUnreachable(f"the database cannot be used: {refusal}")


def _is_transient(error: BaseException) -> bool:
    return isinstance(error, NotConnected) and error.is_transient


async def _dedicated_session(target: Target, settings: DatabaseSettings) -> asyncpg.Connection:
    """A connection with a server session of its own. Raises NotConnected."""
    # Unnamed prepared statements do not collide behind a pooler.
    connection = await dial(target, settings, statement_cache_size=0)
    places = place_of(target)
    reason = (
        f"{places} is a pooler in transaction mode, which does not keep prepared statements or "
        "locks: set pool_mode = session there, or point database.dsn directly at PostgreSQL"
    )
    is_usable = False
    try:
        is_usable = not await _is_shared(connection, target, settings)
    except (asyncpg.PostgresError, asyncpg.InterfaceError) as error:
        reason = f"{places} closed the connection ({type(error).__name__})"
    finally:
        if not is_usable:
            connection.terminate()
    if is_usable:
        return connection
    raise NotConnected(reason, is_transient=False)


async def _is_shared(first: asyncpg.Connection, target: Target, settings: DatabaseSettings) -> bool:
    """Whether a pooler shares one backend between two connections, or gives one several."""
    second = None
    try:
        if await _backend(first) == first.get_server_pid():
            return False  # no pooler at all
        second = await dial(target, settings, statement_cache_size=0)
        seen = [await _backend(each) for each in (first, second, first, second)]
    except asyncpg.PostgresError as error:
        if error.sqlstate in STATEMENT_LOST:
            return True
        raise
    finally:
        if second is not None:
            second.terminate()
    return seen[:2] != seen[2:] or seen[0] == seen[1]


async def _backend(connection: asyncpg.Connection) -> int:
    pid: int = await connection.fetchval("SELECT pg_backend_pid()")
    return pid

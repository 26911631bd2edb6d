"""What a node says when it cannot use the configured database: one line that names the server."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import trio

from ops.mesh.nodes import free_port
from storage.errors import StartRefused
from storage.postgres.asyncio_thread import AsyncioThread
from storage.postgres.connector import Target, connect
from storage.postgres.embedded import EmbeddedServer
from storage.postgres.migrate import migrate
from storage.postgres.pool import open_database
from storage.rows.local import node_state
from storage.settings import DatabaseSettings
from tests.support.cluster import PostgresServer, make_server, readable_folder
from tests.support.pooler import Pooler

pytestmark = pytest.mark.slow

SETTINGS = DatabaseSettings(connect_retry_s=0, connect_timeout=60)


@pytest.fixture(scope="module")
def server() -> Iterator[PostgresServer]:
    """A server as operators have it: a TCP port, no TLS, and a role with a password."""
    with readable_folder() as folder:
        made = make_server(folder / "pg")
        rules = made.folder / "pg_hba.conf"
        rules.write_text(f"host all locked all scram-sha-256\n{rules.read_text()}")
        made.sql(
            "CREATE ROLE locked LOGIN PASSWORD 'right'",
            "CREATE ROLE guest LOGIN",
            "CREATE DATABASE bare TEMPLATE template0",
            "SELECT pg_reload_conf()",
        )
        yield made


async def refusal(
    asyncio_thread: AsyncioThread, target: Target, settings: DatabaseSettings = SETTINGS
) -> str:
    """What the start says, in one line."""
    with trio.fail_after(120), pytest.raises(StartRefused) as refused:
        await asyncio_thread.call(connect, target, settings)
    text = str(refused.value)
    assert "\n" not in text
    return text.removeprefix("the database cannot be used: ")


@pytest.mark.parametrize(
    ("address", "line"),
    [
        (
            "guest@{here}/nowhere",
            '{here} refused the connection: database "nowhere" does not exist',
        ),
        ("nobody@{here}/mnemesh", '{here} refused the connection: role "nobody" does not exist'),
        (
            "locked:wrong@{here}/mnemesh",
            '{here} refused the connection: password authentication failed for user "locked"',
        ),
        (
            "guest@{here}/mnemesh?sslmode=require",
            "{here} does not support TLS, which sslmode in database.dsn requires",
        ),
        (
            "guest@{here}/mnemesh?sslrootcert=system",
            "{here} does not support TLS, which sslmode in database.dsn requires",
        ),
        (
            "guest@{here}/mnemesh?sslrootcert=system&sslmode=prefer",
            "sslrootcert=system in database.dsn requires sslmode=verify-full",
        ),
        (
            "guest@{here}/mnemesh?sslmode=verify-ca&sslrootcert=/no/ca.pem",
            "sslrootcert in database.dsn: cannot read the file /no/ca.pem",
        ),
        (
            "guest@{here}/mnemesh?channel_binding=require",
            "channel_binding in database.dsn is not supported: remove it, and authenticate the "
            "server with sslmode=verify-full and sslrootcert (a file, or `system`)",
        ),
        (
            "guest@{here}/mnemesh?connect_timeout=soon",
            "connect_timeout in database.dsn must be a whole number of seconds",
        ),
        ("guest@{free}/mnemesh", "no PostgreSQL server is listening at {free}"),
        ("guest@localhost:{port}/mnemesh", "no PostgreSQL server is listening at localhost:{port}"),
        (
            "guest@{free},nowhere.invalid:7/mnemesh",
            "no PostgreSQL server is listening at {free}; the host of nowhere.invalid:7 cannot be "
            "resolved",
        ),
        ("/mnemesh?host=/no/folder", "the socket /no/folder/.s.PGSQL.5432 does not exist"),
    ],
)
async def test_a_database_that_cannot_be_used_is_named_with_its_address(
    asyncio_thread: AsyncioThread, server: PostgresServer, address: str, line: str
) -> None:
    port = free_port()
    known = {"here": server.address, "free": f"127.0.0.1:{port}", "port": port}
    target = f"postgresql://{address.format(**known)}"
    assert await refusal(asyncio_thread, target) == line.format(**known)


async def test_a_wrong_port_is_named_after_the_time_that_a_server_has_to_start(
    asyncio_thread: AsyncioThread,
) -> None:
    assert DatabaseSettings().connect_retry_s < 5
    target = f"postgresql://guest@127.0.0.1:{free_port()}/mnemesh"
    with (
        trio.fail_after(60),
        pytest.raises(StartRefused, match="no PostgreSQL server is listening at"),
    ):
        await asyncio_thread.call(connect, target, DatabaseSettings())


async def test_a_server_that_says_nothing_is_given_up(asyncio_thread: AsyncioThread) -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        address = f"127.0.0.1:{silent.getsockname()[1]}"
        impatient = replace(SETTINGS, connect_timeout=0.5)
        line = await refusal(asyncio_thread, f"postgresql://guest@{address}/mnemesh", impatient)
    assert line == f"{address} did not respond within 0.5 s"


async def test_a_role_without_rights_gets_the_statements_that_help(
    asyncio_thread: AsyncioThread, server: PostgresServer
) -> None:
    """After these statements the same role creates the schema."""
    target = f"postgresql://guest@{server.address}/bare"
    with trio.fail_after(60):
        with pytest.raises(StartRefused) as refused:
            await migrate(asyncio_thread, target)
        text, _, statements = str(refused.value).rpartition("superuser: ")
        assert text == (
            "the role guest may not create the tables in the database bare: "
            "run in that database as a "
        )
        server.sql(*statements.split("; "), database="bare")
        assert await migrate(asyncio_thread, target)


async def test_a_silent_and_a_closed_host_are_passed_over(
    asyncio_thread: AsyncioThread, server: PostgresServer
) -> None:
    silent = socket.create_server(("127.0.0.1", 0))
    hosts = f"127.0.0.1:{silent.getsockname()[1]},127.0.0.1:{free_port()},{server.address}"

    async def connected_port() -> int:
        """In the thread of the connection, which no other one may end."""
        settings = replace(SETTINGS, connect_timeout=0.5, connect_retry_s=60)
        connection = await connect(f"postgresql://guest@{hosts}/mnemesh", settings)
        port: int = await connection.fetchval("SELECT inet_server_port()")
        connection.terminate()
        return port

    with trio.fail_after(120), silent:
        assert await asyncio_thread.call(connected_port) == server.port


@pytest.mark.parametrize("per_transaction", [True, False])
async def test_a_pooler_must_keep_the_session(
    asyncio_thread: AsyncioThread,
    postgres_server: EmbeddedServer,
    database_target: dict[str, Any],
    nursery: trio.Nursery,
    per_transaction: bool,
) -> None:
    place = Path(postgres_server.connect_kwargs["host"]) / ".s.PGSQL.5432"
    (listener,) = await trio.open_tcp_listeners(0, host="127.0.0.1")
    nursery.start_soon(Pooler(place, per_transaction).run, listener)
    port = listener.socket.getsockname()[1]
    target = f"postgresql://mnemesh@127.0.0.1:{port}/{database_target['database']}"
    if per_transaction:
        assert await refusal(asyncio_thread, target) == (
            f"127.0.0.1:{port} is a pooler in transaction mode, which does not keep prepared "
            "statements or locks: set pool_mode = session there, or point database.dsn directly at "
            "PostgreSQL"
        )
    else:
        async with open_database(asyncio_thread, target, SETTINGS) as db:
            assert await db.read_committed(node_state.is_writable)

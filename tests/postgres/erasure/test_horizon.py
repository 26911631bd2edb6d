"""Physical erasure stays pending while anything on the server still needs the deleted data."""

from __future__ import annotations

import itertools
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from dataclasses import replace
from unittest.mock import AsyncMock

import asyncpg
import pytest
import trio

from erasure import physical, requests, tier_registry
from ops.mesh.mesh_run import wait_until
from storage.postgres.asyncio_thread import AsyncioThread
from storage.postgres.migrate import migrate
from storage.postgres.pool import Database, open_database
from tests.support.cluster import PostgresServer, make_server, readable_folder
from tests.support.erasure_nodes import ErasureNode, add_agent, agent, remember, request
from tests.support.erasure_steps import MARKER, files_with, pending
from tests.support.postgres import SETTINGS

pytestmark = pytest.mark.slow

LIMIT = 120
READS = "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1"
WRITES = "BEGIN; SELECT pg_current_xact_id()"

_numbers = itertools.count()


@pytest.fixture(scope="module")
def server(session_asyncio_thread: AsyncioThread) -> Iterator[PostgresServer]:
    """A migrated server where the role of the node cannot see what other roles do."""
    with readable_folder() as folder:
        made = make_server(folder / "pg")
        made.configure(max_prepared_transactions="2", wal_level="logical", autovacuum="off")
        made.stop()
        made.start()
        made.sql(
            "CREATE ROLE analyst LOGIN",
            "CREATE DATABASE shop",
            "REVOKE pg_monitor FROM mnemesh",
            "GRANT CONNECT ON DATABASE mnemesh TO analyst",
        )
        trio.run(migrate, session_asyncio_thread, made.dsn)
        yield made


@pytest.fixture
async def db(asyncio_thread: AsyncioThread, server: PostgresServer) -> AsyncIterator[Database]:
    async with open_database(asyncio_thread, server.dsn, SETTINGS) as database:
        yield database


@pytest.fixture(autouse=True)
def short_waits(monkeypatch: pytest.MonkeyPatch) -> None:
    """No wait for holders, and no new log segments, which other tests cover."""
    monkeypatch.setattr(physical, "TRANSACTION_WAIT_S", 0)
    monkeypatch.setattr(physical, "_renew_log", AsyncMock())


@asynccontextmanager
async def session(
    node: ErasureNode, server: PostgresServer, database: str, statements: str
) -> AsyncIterator[None]:
    """A connection of another role that has run `statements`."""
    call = node.db.asyncio_thread.call
    connection = await call(asyncpg.connect, f"postgresql://analyst@{server.address}/{database}")
    try:
        await call(connection.execute, statements)
        yield
        await call(connection.execute, "ROLLBACK")
    finally:
        await call(connection.close)


async def erase(node: ErasureNode) -> str:
    name = f"a{next(_numbers)}"
    made = await add_agent(node, name)
    await remember(node, made, MARKER * 2)
    return (await requests.erase(node.ctx, request(agent(made), name))).erasure_id or ""


async def assert_pending(node: ErasureNode, erasure_id: str, cause: str) -> None:
    with pytest.raises(physical.FilesKept, match=cause):
        await physical.clean(node.ctx, erasure_id)
    assert "pg.heap" in (await pending(node, erasure_id))["physical"]


@pytest.mark.parametrize(("database", "statements"), [("mnemesh", READS), ("shop", WRITES)])
async def test_an_open_transaction_of_another_role_is_named(
    origin: ErasureNode, server: PostgresServer, database: str, statements: str
) -> None:
    with trio.fail_after(LIMIT):
        async with session(origin, server, database, statements):
            cause = f"the role analyst in the database {database} .pid"
            await assert_pending(origin, await erase(origin), cause)


async def test_a_reader_of_another_database_holds_nothing_back(
    origin: ErasureNode, server: PostgresServer
) -> None:
    with trio.fail_after(LIMIT):
        async with session(origin, server, "shop", READS):
            erasure_id = await erase(origin)
            assert await physical.clean(origin.ctx, erasure_id) == 1
    server.sql("CHECKPOINT")
    assert files_with(server.folder / "base", MARKER) == set()


async def test_a_holder_that_the_wait_missed_is_found_in_the_new_files(
    origin: ErasureNode, server: PostgresServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(physical, "_await_release", AsyncMock())
    with trio.fail_after(LIMIT):
        async with session(origin, server, "shop", WRITES):
            await assert_pending(origin, await erase(origin), "the role analyst")


@pytest.mark.parametrize(
    ("begin", "end", "cause"),
    [
        (
            f"{WRITES}; PREPARE TRANSACTION 'order 7'",
            "ROLLBACK PREPARED 'order 7'",
            "prepared transaction 'order 7' in the database shop",
        ),
        (
            "SELECT pg_create_logical_replication_slot('feed', 'pgoutput')",
            "SELECT pg_drop_replication_slot('feed')",
            "deleted rows for the replication slot feed",
        ),
    ],
    ids=["prepared", "logical slot"],
)
async def test_what_outlives_a_session_is_named(
    origin: ErasureNode, server: PostgresServer, begin: str, end: str, cause: str
) -> None:
    server.sql(begin, database="shop")
    try:
        with trio.fail_after(LIMIT):
            await assert_pending(origin, await erase(origin), cause)
    finally:
        server.sql(end, database="shop")


async def test_a_reader_on_a_standby_with_feedback_is_named(
    origin: ErasureNode, server: PostgresServer
) -> None:
    standby = server.copy("standby", synchronous=False)
    standby.configure(hot_standby_feedback="on")
    feedback = "SELECT 1 FROM pg_stat_replication WHERE backend_xmin IS NOT NULL"
    try:
        with trio.fail_after(LIMIT):
            async with session(origin, standby, "mnemesh", READS):
                wait_until(lambda: server.sql(feedback), LIMIT, "the feedback")
                await assert_pending(origin, await erase(origin), "the standby .*feedback")
    finally:
        standby.stop()
        wait_until(lambda: not server.sql(feedback), LIMIT, "the end of the feedback")


async def test_a_new_tier_is_rewritten_and_checked(
    origin: ErasureNode, server: PostgresServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    with trio.fail_after(LIMIT):
        erasure_id = await erase(origin)
        added = replace(tier_registry.TABLE_TIERS[0], name="pg.notes", table="notes")
        monkeypatch.setattr(tier_registry, "TABLE_TIERS", (*tier_registry.TABLE_TIERS, added))
        server.sql(f"CREATE TABLE notes AS SELECT '{MARKER}' AS text", "DELETE FROM notes")
        server.sql("ALTER DATABASE mnemesh OWNER TO postgres")  # its owner may rewrite any table
        await assert_pending(origin, erasure_id, "may not rewrite notes")
        server.sql("GRANT MAINTAIN ON notes TO mnemesh")
        assert await physical.clean(origin.ctx, erasure_id) == 1
    server.sql("CHECKPOINT")
    assert files_with(server.folder / "base", MARKER) == set()

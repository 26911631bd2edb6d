"""A PostgreSQL for the test session and an empty, migrated database for each test.

The server is the embedded one with fsync off. A database is copied from a migrated template. After
its test it is emptied and used again with its connections, whose caches are then filled; it
is dropped when the test changed its schema or left a lock.
"""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import AsyncIterator, Iterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import Any

import asyncpg
import pytest
import trio

from storage.postgres.asyncio_thread import AsyncioThread
from storage.postgres.data_folder import ROLE, SUPERUSER
from storage.postgres.database_errors import DRIVER_ERRORS
from storage.postgres.embedded import EmbeddedServer, allow_login, run_embedded
from storage.postgres.migrate import migrate
from storage.postgres.pool import Database, close_pool, open_database, open_pool
from storage.rows.maintenance import rewrite
from storage.settings import DatabaseSettings, EmbeddedSettings
from tests.support import prepared_cluster

TEMPLATE = "migrated_template"
SETTINGS = DatabaseSettings(pool_min=1, pool_max=4, connect_retry_s=1.0)

MOST_WAITING = 5
"""Emptied databases that are kept; each has up to 4 of the server's 80 connections."""

SCHEMA = """SELECT concat(
    (SELECT (count(*), max(xmin::text::bigint)) FROM pg_attribute),
    (SELECT (count(*), max(xmin::text::bigint)) FROM pg_constraint),
    (SELECT (count(*), max(xmin::text::bigint)) FROM pg_trigger),
    (SELECT (count(*), max(xmin::text::bigint)) FROM pg_proc),
    (SELECT (count(*), max(xmin::text::bigint)) FROM schema_migrations),
    (SELECT count(*) FROM pg_db_role_setting)
)"""
"""What differs after a change of the schema or of a setting."""
TABLES = """SELECT relname::text AS name, pg_relation_size(oid) / 8192 AS pages,
    reltuples >= 0 AS counted
FROM pg_class
WHERE relkind = 'r' AND relnamespace = 'public'::regnamespace AND relname <> 'schema_migrations'"""
"""`counted`: the planner has learned the table's size, and plans differently for it."""
FEW_PAGES = 10
"""The planner assumes at least this size of a table that was never counted."""
SERVER_SETUP = (
    f"GRANT SET ON PARAMETER session_replication_role TO {ROLE}",
    "ALTER SYSTEM SET autovacuum = off",  # it would change plans at a moment of its own choice
    "ALTER SYSTEM SET plan_cache_mode = force_generic_plan",
    "SELECT pg_reload_conf()",
)
"""Planning a statement costs more than running it on a few rows. The nodes of `tests/e2e` and the
servers of `cluster.py` plan as they do for users."""
USED = """SELECT string_agg(quote_ident(relname), ', ') FROM pg_class
WHERE relkind = 'r' AND relnamespace = 'public'::regnamespace AND relname <> 'schema_migrations'
    AND pg_relation_size(oid) > 0"""
SEQUENCES = """SELECT setval(quote_ident(sequencename)::regclass, start_value, false)
FROM pg_sequences WHERE last_value IS NOT NULL"""
WITHOUT_TRIGGERS = "SET LOCAL lock_timeout = '2s'; SET LOCAL session_replication_role = replica"
FOR_THE_OWNER = (
    "ALTER TABLE ledger DISABLE TRIGGER ledger_keep",
    "DROP TRIGGER ledger_keep ON ledger",
    "CREATE OR REPLACE TRIGGER ledger_keep AFTER INSERT ON ledger EXECUTE FUNCTION refuse_change()",
    "DROP FUNCTION refuse_change CASCADE",
    "DROP SCHEMA public CASCADE",
    "SET session_replication_role = replica",
    "SET ROLE mnemesh_owner",
    "TRUNCATE erasure_documents",
    "DELETE FROM fences",
    "DELETE FROM schema_migrations",
    "DELETE FROM ledger_head",
    "INSERT INTO ledger SELECT * FROM ledger",
    "CREATE TEMPORARY TABLE ledger ()",
    "CREATE TABLE other ()",
    "CREATE SCHEMA other",
)
"""Ways around the triggers, which are refused to the role of a node that owns no tables."""

_numbers = itertools.count(1)


async def run_sql(target: Mapping[str, Any], sql: str, *args: Any) -> list[Any]:
    """Run one statement on a connection of its own; to be called through an asyncio thread."""
    connection = await asyncpg.connect(**target)
    try:
        return list(await connection.fetch(sql, *args))
    finally:
        await connection.close()


async def create_database(
    asyncio_thread: AsyncioThread, server: EmbeddedServer, template: str
) -> dict[str, Any]:
    """Make a database from a template; returns what a connection to it needs.

    Copying the files takes half as long as the default, which writes them to the log, too.
    """
    name = f"test_{next(_numbers)}"
    sql = f"CREATE DATABASE {name} TEMPLATE {template} STRATEGY FILE_COPY"
    await asyncio_thread.call(run_sql, server.connect_kwargs, sql)
    return {**server.connect_kwargs, "database": name}


async def drop_database(
    asyncio_thread: AsyncioThread, server: EmbeddedServer, target: Mapping[str, Any]
) -> None:
    """Drop a database in spite of open connections."""
    sql = f"DROP DATABASE {target['database']} WITH (FORCE)"
    await asyncio_thread.call(run_sql, server.connect_kwargs, sql)


@pytest.fixture(scope="session")
def postgres_server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[EmbeddedServer]:
    """The running server of the session."""
    folder = tmp_path_factory.mktemp("postgres")
    prepared_cluster.place(folder / "pg")
    settings = EmbeddedSettings(shared_buffers_mb=64, durable=False, max_connections=80)
    with run_embedded(folder / "pg", folder / "postgres.log", settings) as server:
        with allow_login(server.data_dir, SUPERUSER):
            for statement in SERVER_SETUP:
                asyncio.run(run_sql(server.connect_kwargs | {"user": SUPERUSER}, statement))
        yield server


@pytest.fixture(scope="session")
def migrated_template(
    session_asyncio_thread: AsyncioThread, postgres_server: EmbeddedServer
) -> str:
    """Name of a database with all migrations, to be copied and never connected to."""
    admin = postgres_server.connect_kwargs

    async def make() -> None:
        with trio.fail_after(120):
            await session_asyncio_thread.call(run_sql, admin, f"CREATE DATABASE {TEMPLATE}")
            await migrate(
                session_asyncio_thread, {**admin, "database": TEMPLATE}, settings=SETTINGS
            )

    trio.run(make)
    return TEMPLATE


@dataclass
class WarmDatabase:
    """A migrated database with open connections, for one test after the other."""

    target: dict[str, Any]
    pool: asyncpg.Pool
    schema: str
    counted: set[str]
    """The tables that a migration has counted."""
    has_dead_rows: bool = False

    async def empty(self, quickly: bool = False) -> bool:
        """Delete all rows; False when the database cannot be used again.

        After a TRUNCATE each connection must plan its statements anew. `quickly` avoids that, but
        leaves dead rows, so that later rows are stored in an arbitrary order.
        """
        try:
            async with self.pool.acquire(timeout=5) as connection, connection.transaction():
                if await connection.fetchval(SCHEMA) != self.schema:
                    return False
                await connection.execute(WITHOUT_TRIGGERS)
                await connection.fetch(SEQUENCES)
                await self._empty_tables(connection, quickly)
        except (*DRIVER_ERRORS, TimeoutError):  # a test left a lock
            return False
        return True

    async def _empty_tables(self, connection: asyncpg.Connection, quickly: bool) -> None:
        tables = await connection.fetch(TABLES)
        counted = [each["name"] for each in tables if each["counted"]]
        counted = [name for name in counted if name not in self.counted]
        used = [each["name"] for each in tables if each["pages"]]
        is_small = all(each["pages"] <= FEW_PAGES for each in tables)
        self.has_dead_rows = bool(used) and quickly and is_small and not counted
        if self.has_dead_rows:
            await connection.execute("; ".join(f"DELETE FROM {name}" for name in used))
        elif used or counted:
            await connection.execute(f"TRUNCATE {', '.join({*used, *counted})} CASCADE")
        if counted:
            await connection.execute(rewrite.SQL.clear_statistics.text, counted)
        if "ledger" in used:
            await connection.execute("CHECKPOINT")  # less log for erasures to overwrite


@dataclass
class WarmDatabases:
    """Lends empty migrated databases to tests."""

    asyncio_thread: AsyncioThread
    server: EmbeddedServer
    template: str
    waiting: list[WarmDatabase] = field(default_factory=list)

    async def take(self) -> WarmDatabase:
        """The database that was given back last, or a new copy of the template."""
        if self.waiting:
            return self.waiting.pop()
        target = await create_database(self.asyncio_thread, self.server, self.template)
        pool = await self.asyncio_thread.call(open_pool, target, SETTINGS)
        schema = await self.asyncio_thread.call(pool.fetchval, SCHEMA)
        tables = await self.asyncio_thread.call(pool.fetch, TABLES)
        return WarmDatabase(target, pool, schema, {t["name"] for t in tables if t["counted"]})

    async def give_back(self, warm: WarmDatabase, *, quickly: bool = False) -> None:
        """Empty a database for the next test, or drop it."""
        has_room = len(self.waiting) < MOST_WAITING
        if has_room and await self.asyncio_thread.call(warm.empty, quickly):
            self.waiting.append(warm)
        else:
            await self._drop(warm)

    async def _drop(self, warm: WarmDatabase) -> None:
        await self.asyncio_thread.call(close_pool, warm.pool, 5.0)
        await drop_database(self.asyncio_thread, self.server, warm.target)

    @asynccontextmanager
    async def lend(self) -> AsyncIterator[WarmDatabase]:
        """A database without dead rows for the body of a fixture."""
        with trio.fail_after(120):
            while (warm := await self.take()).has_dead_rows:
                await self.give_back(warm)
        yield warm
        with trio.fail_after(120):
            await self.give_back(warm)


@pytest.fixture(scope="session")
def warm_databases(
    session_asyncio_thread: AsyncioThread, postgres_server: EmbeddedServer, migrated_template: str
) -> Iterator[WarmDatabases]:
    """The databases of the session; a fixture that takes one must also ask for `asyncio_thread`."""
    databases = WarmDatabases(session_asyncio_thread, postgres_server, migrated_template)
    yield databases
    for warm in databases.waiting:
        trio.run(session_asyncio_thread.call, close_pool, warm.pool, 5.0)


@pytest.fixture
async def warm_database(
    asyncio_thread: AsyncioThread, warm_databases: WarmDatabases
) -> AsyncIterator[WarmDatabase]:
    """An empty migrated database with open connections."""
    async with warm_databases.lend() as warm:
        yield warm


@pytest.fixture
def database_target(warm_database: WarmDatabase) -> dict[str, Any]:
    """Connection arguments of an empty migrated database."""
    return warm_database.target


@pytest.fixture
async def empty_database(
    asyncio_thread: AsyncioThread, postgres_server: EmbeddedServer
) -> AsyncIterator[dict[str, Any]]:
    """Connection arguments of a fresh database with pgvector and no tables."""
    with trio.fail_after(120):
        target = await create_database(asyncio_thread, postgres_server, "template1")
    yield target
    with trio.fail_after(120):
        await drop_database(asyncio_thread, postgres_server, target)


@pytest.fixture
def db(asyncio_thread: AsyncioThread, warm_database: WarmDatabase) -> Database:
    """A pool on an empty migrated database."""
    return Database(asyncio_thread, warm_database.pool, SETTINGS)


@pytest.fixture
async def empty_db(
    asyncio_thread: AsyncioThread, empty_database: dict[str, Any]
) -> AsyncIterator[Database]:
    """A pool on a fresh database with pgvector and no tables."""
    async with open_database(asyncio_thread, empty_database, SETTINGS) as database:
        yield database

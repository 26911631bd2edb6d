"""External databases as operators have them: locales, encodings, schemas, other roles."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

import pytest
import trio

from node.monitoring.server_problems import setup_problems
from storage.errors import StartRefused
from storage.postgres.asyncio_thread import AsyncioThread
from storage.postgres.migrate import migrate
from storage.postgres.pool import open_database
from storage.postgres.queries import SQL_DIR, compile_query, load
from storage.rows.privacy import data_subjects
from storage.rows.privacy.data_subjects import SearchedPart, SubjectTraces
from tests.support.cluster import PostgresServer, make_server, readable_folder
from tests.support.memory import make_world
from tests.support.postgres import SETTINGS

pytestmark = pytest.mark.slow

LIMIT = 120


@pytest.fixture(scope="module")
def server() -> Iterator[PostgresServer]:
    with readable_folder() as folder:
        yield make_server(folder / "pg")


def create(server: PostgresServer, name: str, *statements: str, options: str = "") -> str:
    """The DSN of a new database of the node's role, after the superuser's `statements` in it."""
    server.sql(f"CREATE DATABASE {name} OWNER mnemesh TEMPLATE template0 {options}")
    server.sql(*statements, "CREATE EXTENSION IF NOT EXISTS vector", database=name)
    return f"postgresql://mnemesh@{server.address}/{name}"


async def test_pgvector_in_another_schema_and_libpq_parameters_work(
    asyncio_thread: AsyncioThread, server: PostgresServer
) -> None:
    extension = ('CREATE SCHEMA "Add-ons"', 'CREATE EXTENSION vector SCHEMA "Add-ons"')
    dsn = create(server, "hosted", *extension, "CREATE SCHEMA AUTHORIZATION mnemesh")
    dsn += "?connect_timeout=10&channel_binding=prefer&keepalives_idle=30&gssencmode=disable"
    with trio.fail_after(LIMIT):
        with pytest.raises(StartRefused, match="pgvector is in the schema Add-ons") as refused:
            await migrate(asyncio_thread, dsn)
        server.sql(str(refused.value).rpartition("superuser: ")[2], database="hosted")
        await migrate(asyncio_thread, dsn)
        async with open_database(asyncio_thread, dsn, SETTINGS) as db:
            query = compile_query("q", "SELECT count(vector <#> :v) FROM public.embeddings")
            assert await db.read(lambda tx: tx.fetchval(query, v=[1.0])) == 0


@pytest.mark.parametrize(
    ("name", "statement", "options", "reason"),
    [
        ("latin", "SELECT", "ENCODING LATIN1 LOCALE_PROVIDER libc LOCALE 'C'", "encoding LATIN1"),
        ("rails", "CREATE TABLE schema_migrations (version text)", "", "belongs to another"),
        ("managed", "REVOKE ALL ON FUNCTION pg_notify FROM PUBLIC", "", "may not call pg_notify,"),
        ("tracker", "CREATE TABLE projects ()", "", '"projects" already exists; if it belongs'),
    ],
)
async def test_an_unsuitable_database_is_refused_with_the_reason(
    asyncio_thread: AsyncioThread,
    server: PostgresServer,
    name: str,
    statement: str,
    options: str,
    reason: str,
) -> None:
    dsn = create(server, name, statement, options=options)
    with trio.fail_after(LIMIT), pytest.raises(StartRefused, match=reason):
        await migrate(asyncio_thread, dsn)
    assert server.sql("SELECT to_regclass('memories') IS NULL", database=name) == ["t"]


async def test_a_name_is_found_in_any_case_in_the_locale_c(
    asyncio_thread: AsyncioThread, server: PostgresServer, tmp_path: Path
) -> None:
    dsn = create(server, "plain", options="LOCALE_PROVIDER libc LOCALE 'C'")
    with trio.fail_after(LIMIT):
        await migrate(asyncio_thread, dsn)
        async with open_database(asyncio_thread, dsn, SETTINGS) as db:
            world = await make_world(db, tmp_path)
            stored = await world.store(await world.agent("ann"), "He scored twice.", who="Özil")
            for traces in (SubjectTraces(who=["özil"]), SubjectTraces(texts=["özil"])):
                found = await db.read(data_subjects.search, traces, "", SearchedPart(), limit=5)
                assert [each.id for each in found] == [stored.id]


def test_no_query_changes_case_by_the_locale_of_the_database() -> None:
    # `lost` is a range of numbers, and `lower` and `upper` give its bounds.
    by_locale = re.compile(
        r"\b(?:lower|upper|initcap)\((?!upper\(|lost\)|[^()]*(?:\([^()]*)?COLLATE)|ILIKE"
    )
    queries = [query for path in SQL_DIR.glob("*.sql") for query in load(path.stem)]
    assert [query.name for query in queries if by_locale.search(query.text)] == []


async def test_other_roles_with_access_are_a_problem_until_its_statements_are_run(
    asyncio_thread: AsyncioThread, server: PostgresServer
) -> None:
    dsn = create(
        server,
        "exposed",
        'CREATE ROLE anon; CREATE ROLE "BI tool"; CREATE ROLE auditor IN ROLE pg_read_all_data',
        "GRANT anon TO mnemesh",
        "ALTER DEFAULT PRIVILEGES FOR ROLE mnemesh IN SCHEMA public GRANT ALL ON TABLES TO anon",
        "CREATE TABLE orders (); GRANT SELECT ON orders TO anon",
    )
    later = (
        'GRANT SELECT (content) ON memories TO "BI tool"',
        "GRANT SELECT ON live_rows TO PUBLIC",
    )
    with trio.fail_after(LIMIT):
        await migrate(asyncio_thread, dsn)
        server.sql(*later, database="exposed")
        async with open_database(asyncio_thread, dsn, SETTINGS) as db:
            (problem,) = await setup_problems(db, dsn)
            assert problem.code == "database_exposed"
            assert problem.text.endswith(': "BI tool", PUBLIC, anon, auditor')
            server.sql(problem.todo.partition(": ")[2], database="exposed")
            assert await setup_problems(db, dsn) == []
    assert server.sql(
        "SET ROLE mnemesh; CREATE TABLE added ()",
        "SELECT has_table_privilege('anon', unnest('{added,orders}'::text[]), 'SELECT')",
        database="exposed",
    ) == ["f", "t"]


async def test_rows_of_every_table_can_be_changed_while_all_tables_are_published(
    asyncio_thread: AsyncioThread, server: PostgresServer
) -> None:
    dsn = create(server, "published", "CREATE PUBLICATION everything FOR ALL TABLES")
    with trio.fail_after(LIMIT):
        await migrate(asyncio_thread, dsn)
    # PostgreSQL checks the replica identity before it looks at any row.
    server.sql(
        """DO $$ DECLARE name text; BEGIN
            FOR name IN SELECT tablename FROM pg_tables WHERE schemaname = 'public' LOOP
                EXECUTE format('DELETE FROM public.%I WHERE false', name);
            END LOOP;
        END $$""",
        database="published",
    )

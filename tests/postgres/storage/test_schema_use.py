"""Every column of the schema is written and read by the product's own SQL.

PostgreSQL says which columns a statement uses: a SQL function keeps its parsed statements, and
with them the columns for which the caller needs INSERT, UPDATE and SELECT. Bodies in PL/pgSQL are
kept as text and are searched by pattern.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any

import asyncpg
import pytest
import trio

from storage.postgres import failover_lock
from storage.postgres.asyncio_thread import AsyncioThread
from storage.postgres.queries import SQL_DIR, load
from tests.support.postgres import run_sql

pytestmark = pytest.mark.slow

Columns = set[tuple[str, str]]

UTILITIES = ("SET ", "VACUUM ", "CHECKPOINT", "BEGIN", "COMMIT", "ROLLBACK")
"""Beginnings of statements without a parse tree."""

ONE_ROW_KEYS = {("node_lease", "is_single")}
"""Constant primary keys, which keep a table to one row."""

FIRST_ATTRIBUTE = 7
"""PostgreSQL numbers columns in these sets from its lowest system column, which is -7 + 1."""

COLUMNS = """
SELECT c.oid::int, c.relname::text AS table, a.attnum::int, a.attname::text AS column,
       c.relkind = 'r' AS stored, a.attidentity <> '' OR a.attgenerated <> '' OR EXISTS (
           SELECT FROM pg_attrdef WHERE (adrelid, adnum) = (c.oid, a.attnum)
               AND pg_get_expr(adbin, adrelid) LIKE 'nextval%'
       ) AS generated
FROM pg_class c JOIN pg_attribute a ON a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped
WHERE c.relnamespace = 'public'::regnamespace AND c.relkind IN ('r', 'v')
  AND c.relname <> 'schema_migrations'
"""
TREES = """
SELECT prosqlbody::text FROM pg_proc
WHERE prosqlbody IS NOT NULL AND pronamespace = 'public'::regnamespace
UNION ALL
SELECT ev_action::text FROM pg_rewrite r JOIN pg_class c ON c.oid = r.ev_class
WHERE c.relnamespace = 'public'::regnamespace
"""
EXPRESSIONS = """
SELECT refobjid::int, refobjsubid::int FROM pg_depend
WHERE classid = 'pg_attrdef'::regclass AND refclassid = 'pg_class'::regclass AND deptype = 'n'
"""
BODIES = """
SELECT p.prosrc FROM pg_proc p JOIN pg_language l ON l.oid = p.prolang
WHERE l.lanname = 'plpgsql' AND p.pronamespace = 'public'::regnamespace
"""
TYPES = "SELECT parameter_types::text[] FROM pg_prepared_statements WHERE name = $1"
USE = re.compile(
    r"\{RTEPERMISSIONINFO :relid (\d+) .*?:selectedCols \(b([\d ]*)\) "
    r":insertedCols \(b([\d ]*)\) :updatedCols \(b([\d ]*)\)\}"
)


@dataclass
class ColumnUse:
    written: Columns = field(default_factory=set)
    read: Columns = field(default_factory=set)


def product_queries() -> Iterable[str]:
    for path in sorted(SQL_DIR.glob("*.sql")):
        yield from (query.text for query in load(path.stem))
    texts = (each for each in vars(failover_lock).values() if isinstance(each, str))
    yield from (text for text in texts if "public.node_lease" in text)


async def store_parsed(connection: asyncpg.Connection, number: int, query: str) -> None:
    """Keep a statement as the body of a function, so that the server shows its parse tree."""
    text = re.sub(r"\bexcluded\.\w+", "NULL", query)
    await connection.execute(f"PREPARE use_{number} AS {text}")
    types = await connection.fetchval(TYPES, f"use_{number}")
    await connection.execute(
        f"CREATE FUNCTION use_{number}({', '.join(types)}) RETURNS void BEGIN ATOMIC {text}; END"
    )


async def column_use(
    target: Mapping[str, Any], queries: Iterable[str]
) -> tuple[Columns, ColumnUse]:
    """All columns of tables, and those that queries, views, triggers and functions use."""
    connection = await asyncpg.connect(**target)
    try:
        rows = await connection.fetch(COLUMNS)
        for number, query in enumerate(queries):
            if not query.startswith(UTILITIES):
                await store_parsed(connection, number, query)
        trees = [row[0] for row in await connection.fetch(TREES)]
        expressions = await connection.fetch(EXPRESSIONS)
        bodies = [row[0] for row in await connection.fetch(BODIES)]
    finally:
        await connection.close()
    names = {(row["oid"], row["attnum"]): (row["table"], row["column"]) for row in rows}
    use = ColumnUse(written={names[row["oid"], row["attnum"]] for row in rows if row["generated"]})
    use.read |= {names[tuple(row)] for row in expressions if tuple(row) in names}
    for tree in trees:
        for oid, selected, inserted, updated in USE.findall(tree):
            use.read |= named(names, int(oid), selected)
            use.written |= named(names, int(oid), inserted) | named(names, int(oid), updated)
    everything = {(row["table"], row["column"]) for row in rows if row["stored"]}
    for body in bodies:
        add_body(use, everything, body)
    return everything, use


def named(names: Mapping[tuple[int, int], tuple[str, str]], oid: int, numbers: str) -> Columns:
    places = [(oid, int(number) - FIRST_ATTRIBUTE) for number in numbers.split()]
    return {names[place] for place in places if place in names}


def add_body(use: ColumnUse, everything: Columns, body: str) -> None:
    """Add the columns that a PL/pgSQL body inserts, sets and mentions otherwise."""
    for table, columns in re.findall(r"INSERT INTO (\w+) \(([^)]*)\)", body):
        use.written |= {(table, name) for name in re.findall(r"\w+", columns)}
    for table, assignments in re.findall(r"UPDATE (\w+) SET (.*?) WHERE", body, re.DOTALL):
        use.written |= {(table, name) for name in re.findall(r"(\w+) = ", assignments)}
    rest = re.sub(r"INSERT INTO (\w+) \([^)]*\)|excluded\.\w+|\w+ = excluded", r"\1", body)
    words = set(re.findall(r"\w+", rest))
    use.read |= {(table, column) for table, column in everything if {table, column} <= words}


async def test_every_column_is_written_and_read(
    asyncio_thread: AsyncioThread, database_target: dict[str, Any]
) -> None:
    with trio.fail_after(60):
        everything, use = await asyncio_thread.call(column_use, database_target, product_queries())
    assert everything - use.written == ONE_ROW_KEYS
    assert everything - use.read == ONE_ROW_KEYS


async def test_a_column_without_a_use_is_found(
    asyncio_thread: AsyncioThread, database_target: dict[str, Any]
) -> None:
    planted = "ALTER TABLE peers ADD COLUMN planted integer DEFAULT 0"
    with trio.fail_after(60):
        await asyncio_thread.call(run_sql, database_target, planted)
        everything, use = await asyncio_thread.call(column_use, database_target, product_queries())
    assert ("peers", "planted") in everything - use.written
    assert ("peers", "planted") in everything - use.read

"""Checks of the server at the start: versions of PostgreSQL and pgvector, rights of the role."""

from __future__ import annotations

import re

import asyncpg
import msgspec

from storage.errors import StartRefused

MIN_SERVER = 150_000  # `server_version_num` of PostgreSQL 15
MIN_VECTOR = (0, 7)

NEEDED_FUNCTIONS = (
    *("pg_advisory_lock", "pg_advisory_lock_shared", "pg_try_advisory_lock"),
    *("pg_advisory_xact_lock", "pg_advisory_xact_lock_shared", "pg_advisory_unlock_all"),
    *("pg_current_snapshot", "pg_snapshot_xmin", "pg_snapshot_xmax", "pg_snapshot_xip"),
    *("pg_current_xact_id", "pg_xact_status", "pg_export_snapshot", "pg_sequence_last_value"),
    *("pg_backend_pid", "pg_postmaster_start_time", "pg_is_in_recovery", "pg_notify"),
    *("pg_database_size", "pg_has_role", "pg_relation_filenode", "pg_size_bytes"),
)
"""The server's functions that every node calls. A test compares them with the statements."""

_DENIED = """
SELECT name FROM unnest($1::text[]) AS name
WHERE (SELECT bool_and(has_function_privilege(p.oid, 'EXECUTE')) FROM pg_catalog.pg_proc AS p
       WHERE p.proname = name AND p.pronamespace = 'pg_catalog'::regnamespace) IS NOT TRUE
"""

_FACTS = """
SELECT current_setting('server_version_num')::int AS version,
       (SELECT default_version FROM pg_catalog.pg_available_extensions WHERE name = 'vector')
         AS vector_available,
       e.extversion AS vector_installed,
       n.nspname AS vector_schema,
       current_user::text AS role, current_database()::text AS database,
       has_schema_privilege('public', 'CREATE') AS may_create,
       coalesce(has_schema_privilege(n.oid, 'USAGE'), true) AS may_use_vector,
       current_setting('server_encoding') AS encoding,
       (SELECT count(*) FILTER (WHERE attname IN ('checksum', 'compat')) = 2 OR count(*) = 0
        FROM pg_catalog.pg_attribute WHERE attrelid = to_regclass('public.schema_migrations'))
         AS has_own_migrations,
       (SELECT tableowner::text FROM pg_catalog.pg_tables
        WHERE schemaname = 'public' AND tablename = 'schema_migrations') AS owner
FROM (SELECT 1) AS one
LEFT JOIN pg_catalog.pg_extension AS e ON e.extname = 'vector'
LEFT JOIN pg_catalog.pg_namespace AS n ON n.oid = e.extnamespace
"""


class ServerFacts(msgspec.Struct, frozen=True):
    """Versions and rights: `version` as in server_version_num, `vector_*` None without pgvector."""

    version: int
    vector_available: str | None
    vector_installed: str | None = None
    vector_schema: str | None = None
    role: str = ""
    database: str = ""
    may_create: bool = True
    """Whether the role can create tables in the schema `public`."""
    owner: str | None = None
    """The role that owns the tables; None before the first migration."""
    may_use_vector: bool = True
    """Whether the role may use the schema of pgvector."""
    encoding: str = "UTF8"
    has_own_migrations: bool = True
    """False if `schema_migrations` is the table of another program."""


async def read_server(connection: asyncpg.Connection) -> ServerFacts:
    """Query the versions. Called in the asyncio thread."""
    row = await connection.fetchrow(_FACTS)
    return ServerFacts(**dict(row))


def check_server(facts: ServerFacts) -> None:
    """Raise StartRefused for old versions, an unusable pgvector, or another program's database."""
    if facts.version < MIN_SERVER:
        major = facts.version // 10_000
        raise StartRefused(f"PostgreSQL 15 or newer is required; this server is version {major}")
    vector = facts.vector_installed or facts.vector_available
    if vector is None:
        raise StartRefused(
            "the pgvector extension is not available: install pgvector 0.7 or newer on the server"
        )
    numbers = tuple(int(number) for number in re.findall(r"\d+", vector)[:2])
    if numbers < MIN_VECTOR:
        raise StartRefused(f"pgvector 0.7 or newer is required; this server has {vector}")
    if not facts.may_use_vector:
        raise StartRefused(
            f"pgvector is in the schema {facts.vector_schema}, which the role {facts.role} may not "
            "use: run in that database as a superuser: GRANT USAGE ON SCHEMA "
            f"{_quoted(facts.vector_schema)} TO {_quoted(facts.role)};"
        )
    if not facts.has_own_migrations:
        raise StartRefused(
            f"the table schema_migrations in the database {facts.database} belongs to another "
            "program: give mnemesh a database of its own"
        )


async def check_functions(connection: asyncpg.Connection, facts: ServerFacts) -> None:
    """Raise StartRefused if the role may not call a function that a node needs.

    A node that learned this after migrating would have locked out the previous version, too.
    """
    if denied := [row["name"] for row in await connection.fetch(_DENIED, NEEDED_FUNCTIONS)]:
        raise StartRefused(
            f"the role {facts.role} may not call {', '.join(denied)}, which mnemesh needs; the "
            f"database {facts.database} was not changed. Ask its administrator to GRANT EXECUTE "
            "on them"
        )


def check_encoding(facts: ServerFacts) -> None:
    """Raise StartRefused unless the database can store every text. A backup does not need that."""
    if facts.encoding != "UTF8":
        raise StartRefused(
            f"the database {facts.database} has the encoding {facts.encoding}, mnemesh needs UTF8: "
            "use one made with CREATE DATABASE ... ENCODING 'UTF8' TEMPLATE template0, and move "
            "existing memories there with `mnemesh backup` and `mnemesh restore`"
        )


def _quoted(name: str | None) -> str:
    escaped = (name or "").replace('"', '""')
    return f'"{escaped}"'


def missing_rights(facts: ServerFacts) -> str:
    """An error message for a role that may not migrate, with the SQL that grants the rights."""
    if facts.owner not in (None, facts.role):
        return (
            f"the role {facts.role} may not migrate the database {facts.database}: run `mnemesh "
            f"migrate` with the role {facts.owner}, which owns the tables, in MNEMESH_DSN"
        )
    statements = []
    if facts.vector_installed is None:
        statements.append("CREATE EXTENSION vector;")
    if not facts.may_create:
        statements.append(f"GRANT CREATE ON SCHEMA public TO {_quoted(facts.role)};")
    remedy = f"run in that database as a superuser: {' '.join(statements)}"
    return (
        f"the role {facts.role} may not create the tables in the database {facts.database}: "
        f"{remedy if statements else 'use the role that owns them'}"
    )

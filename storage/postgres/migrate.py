"""Schema migrations.

Files are named `NNNN_pre_name.sql` or `NNNN_post_name.sql`; `pre` and `post` have no effect. The
missing ones are applied in order, under an advisory lock and in one transaction, so that a failed
upgrade leaves a database that the previous version still opens. Their checksums are
recorded. The start is refused when a file changed after it was applied, when a number is missing,
and when a newer version of mnemesh has migrated the database. Migrations change the schema; long
changes of data are done by workers.

Release 0.1 had other migrations. For its databases `first_release.sql` takes the
place of migration 1.

`schema.sql` is the schema after all migrations; a test compares them. To write it:
`python -m storage.postgres.migrate --dump-schema`.
"""

from __future__ import annotations

import hashlib
import re
import subprocess
import sys
import tempfile
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from functools import cache, partial
from pathlib import Path

import asyncpg
import msgspec
import trio

from storage.errors import StartRefused
from storage.postgres.asyncio_thread import AsyncioThread, open_asyncio_thread
from storage.postgres.connector import Target, connect, set_search_path
from storage.postgres.database_errors import DRIVER_ERRORS, translate
from storage.postgres.embedded import EmbeddedServer, open_embedded
from storage.postgres.pool import Tx
from storage.postgres.server_check import (
    check_encoding,
    check_functions,
    check_server,
    missing_rights,
    read_server,
)
from storage.settings import DatabaseSettings, EmbeddedSettings

MIGRATIONS = Path(__file__).with_name("migrations")
SCHEMA_FILE = MIGRATIONS / "schema.sql"
FIRST_RELEASE_FILE = MIGRATIONS / "first_release.sql"
FIRST_RELEASE_CHECKSUMS = (
    "87e269bcc223a9ba99c5a903175cf2f2aea1f546dc9d5678c44737c73853341a",
    "031a53fcc8cbcc473ca60c16be737fd74cb256eaba50b3257b85166150ef1dd6",
    "d651a05faa8e279751945380fe51bcd658086955602c046b35ddb5277b6fc6e1",
)

LOCK_KEY = 0x6D6E656D_65736800
"""The key of the advisory lock of migrations: `mnemesh` in ASCII."""
LOCK_TIMEOUT_S = 60

_FILE = re.compile(r"(?P<version>\d{4})_(?:pre|post)_(?P<name>[a-z0-9_]+)\.sql\Z")
_TABLE = """
CREATE TABLE IF NOT EXISTS public.schema_migrations (
    version integer PRIMARY KEY,
    name text NOT NULL,
    checksum bytea NOT NULL,
    compat integer NOT NULL,
    applied_at timestamp with time zone NOT NULL DEFAULT now()
)
"""

Progress = Callable[[str], None]
Check = Callable[[Tx], Awaitable[None]]


class Migration(msgspec.Struct, frozen=True):
    """A migration file."""

    version: int
    name: str
    text: str
    checksum: bytes


class Applied(msgspec.Struct, frozen=True):
    """A row of `schema_migrations`."""

    version: int
    name: str
    checksum: bytes


def read_migrations(directory: Path = MIGRATIONS) -> tuple[Migration, ...]:
    """The migrations of a folder in order. Raises StartRefused unless they are 1, 2, 3, ..."""
    found = []
    for path in sorted(directory.glob("[0-9]*.sql")):
        match = _FILE.match(path.name)
        if match is None:
            raise StartRefused(f"migration {path.name}: the name must be NNNN_pre_name.sql")
        data = path.read_bytes()
        checksum = hashlib.sha256(data).digest()
        found.append(Migration(int(match["version"]), path.stem, data.decode(), checksum))
    for expected, migration in enumerate(found, start=1):
        if migration.version != expected:
            raise StartRefused(f"migration {migration.name}: number {expected:04d} was expected")
    return tuple(found)


@cache
def schema_version() -> int:
    """The version of the schema that this code writes."""
    return read_migrations()[-1].version


def missing_migrations(
    known: Sequence[Migration], applied: Sequence[Applied]
) -> tuple[Migration, ...]:
    """The known migrations that are not applied.

    Raises StartRefused when files and database do not match.
    """
    if tuple(row.checksum.hex() for row in applied) == FIRST_RELEASE_CHECKSUMS:
        conversion = FIRST_RELEASE_FILE.read_text(encoding="utf-8")
        first = msgspec.structs.replace(known[0], name=FIRST_RELEASE_FILE.stem, text=conversion)
        return (first, *known[1:])
    latest = known[-1].version if known else 0
    by_version = {migration.version: migration for migration in known}
    for row in applied:
        migration = by_version.get(row.version)
        if migration is None:
            raise StartRefused(
                f"the database is at schema version {applied[-1].version}; this mnemesh supports "
                f"up to {latest}: install a newer mnemesh"
            )
        if migration.checksum != row.checksum:
            raise StartRefused(
                f"migration {migration.name} was changed after it was applied: export the memories "
                "with the mnemesh version that wrote this database, and import them into a new "
                "workspace"
            )
    done = {row.version for row in applied}
    missing = tuple(migration for migration in known if migration.version not in done)
    if missing and done and missing[0].version < max(done):
        raise StartRefused(f"migration {missing[0].name} was skipped when later ones were applied")
    return missing


async def pending(
    asyncio_thread: AsyncioThread,
    target: Target,
    *,
    directory: Path = MIGRATIONS,
    settings: DatabaseSettings | None = None,
) -> tuple[str, ...]:
    """Names of the migrations that `migrate` would apply; read only."""
    known = read_migrations(directory)
    return await asyncio_thread.call(
        partial(_pending, target, known, settings or DatabaseSettings())
    )


async def migrate(
    asyncio_thread: AsyncioThread,
    target: Target,
    *,
    directory: Path = MIGRATIONS,
    settings: DatabaseSettings | None = None,
    progress: Progress | None = None,
    check: Check | None = None,
) -> tuple[str, ...]:
    """Apply the missing migrations; returns their names. Called from trio.

    `progress` is called with each name before the migration runs, in the asyncio thread.
    `check` runs before an existing schema is changed, and may raise StartRefused; its statements
    must work on the schemas of all releases. Raises StartRefused with one line; the database is
    then unchanged.
    """
    known = read_migrations(directory)
    work = partial(_migrate, target, known, settings or DatabaseSettings(), progress, check)
    return await asyncio_thread.call(work)


async def has_role(target: Target, name: str) -> bool:
    """Whether the server has this role. Called in the asyncio thread. Raises StartRefused."""
    async with _connection(target, DatabaseSettings()) as connection:
        return await connection.fetchval("SELECT to_regrole($1)", name) is not None


async def run_script(target: Target, script: str) -> None:
    """Run statements in one transaction. Called in the asyncio thread. Raises StartRefused."""
    async with _connection(target, DatabaseSettings()) as connection:
        await connection.execute(script)


@asynccontextmanager
async def _connection(
    target: Target, settings: DatabaseSettings
) -> AsyncIterator[asyncpg.Connection]:
    """A connection to a server that is new enough.

    Raises StartRefused, also for errors of the database in the body of the block.
    """
    connection = await connect(target, settings)
    try:
        server = await read_server(connection)
        check_server(server)
        check_encoding(server)
        await check_functions(connection, server)
        await set_search_path(connection, server.vector_schema)
        yield connection
        return
    except asyncpg.InsufficientPrivilegeError:
        refusal = missing_rights(server)
    except DRIVER_ERRORS as error:
        refusal = f"the database cannot be migrated: {translate(error)}"
    finally:
        connection.terminate()
    raise StartRefused(refusal)


async def _applied(connection: asyncpg.Connection) -> list[Applied]:
    if await connection.fetchval("SELECT to_regclass('public.schema_migrations')") is None:
        return []
    rows = await connection.fetch(
        "SELECT version, name, checksum FROM public.schema_migrations ORDER BY version"
    )
    return [Applied(**dict(row)) for row in rows]


async def _pending(
    target: Target, known: Sequence[Migration], settings: DatabaseSettings
) -> tuple[str, ...]:
    async with _connection(target, settings) as connection:
        missing = missing_migrations(known, await _applied(connection))
        return tuple(migration.name for migration in missing)


async def _migrate(
    target: Target,
    known: Sequence[Migration],
    settings: DatabaseSettings,
    progress: Progress | None,
    check: Check | None,
) -> tuple[str, ...]:
    async with _connection(target, settings) as connection:
        # A role can have a time-out that is shorter than a migration of many rows.
        await connection.execute(
            f"SET lock_timeout = '{LOCK_TIMEOUT_S}s'; SET statement_timeout = 0"
        )
        busy = False
        try:
            await connection.execute("SELECT pg_advisory_lock($1)", LOCK_KEY)
        except asyncpg.LockNotAvailableError:
            busy = True
        if busy:
            raise StartRefused("another process has been migrating this database for a minute")
        applied = await _applied(connection)
        missing = missing_migrations(known, applied)
        if not missing:  # the role then needs no right to create tables
            return ()
        async with connection.transaction():
            if applied and check is not None:
                await check(Tx(connection))
            await connection.execute(_TABLE)
            for migration in missing:
                if progress is not None:
                    progress(migration.name)
                await _apply(connection, migration)
        return tuple(migration.name for migration in missing)


async def _apply(connection: asyncpg.Connection, migration: Migration) -> None:
    """Apply a migration and record it, in the caller's transaction.

    Releases up to 0.9 start unless `compat` is above their own schema, so it equals the version.
    """
    refusal = None
    try:
        await connection.execute(migration.text)
        await connection.execute(
            "INSERT INTO public.schema_migrations (version, name, checksum, compat) "
            "VALUES ($1, $2, $3, $1)",
            migration.version,
            migration.name,
            migration.checksum,
        )
    except asyncpg.InsufficientPrivilegeError:
        raise
    except (asyncpg.DuplicateTableError, asyncpg.DuplicateObjectError) as error:
        refusal = (  # these messages quote only a name
            f"migration {migration.name}: {error.message}; if it belongs to another program, give "
            "mnemesh a database of its own"
        )
    except DRIVER_ERRORS as error:
        position = getattr(error, "position", None)
        line = migration.text.count("\n", 0, int(position)) + 1 if position else "?"
        kind = type(error).__name__
        refusal = f"migration {migration.name}, line {line}: {kind}: {translate(error)}"
    if refusal is not None:
        raise StartRefused(refusal)


def dump_schema(server: EmbeddedServer, database: str | None = None) -> str:
    """The schema of a database of the embedded server, in the form of `schema.sql`. Blocking.

    The output of pg_dump without comments, session settings and random tokens.
    """
    connection = server.connect_kwargs
    dump = subprocess.run(
        [
            server.programs / "pg_dump",
            "--schema-only",
            "--no-owner",
            "--no-privileges",
            f"--host={connection['host']}",
            f"--port={connection['port']}",
            f"--username={connection['user']}",
            database or connection["database"],
        ],
        capture_output=True,
        text=True,
        check=True,
        env={"PATH": "/usr/bin:/bin", "LC_ALL": "C.UTF-8"},
    ).stdout
    omitted = ("--", "SET ", "COMMENT ON EXTENSION", "SELECT pg_catalog.set_config", "\\")
    lines = [line.rstrip() for line in dump.splitlines() if not line.startswith(omitted)]
    text = re.sub(r"\n{2,}", "\n\n", "\n".join(lines)).strip()
    return f"SET check_function_bodies = false;\n\n{text}\n"


async def print_schema() -> None:
    """Migrate a temporary database and print its schema."""
    with tempfile.TemporaryDirectory() as scratch:
        folder = Path(scratch)
        settings = EmbeddedSettings(durable=False)
        async with (
            open_asyncio_thread() as asyncio_thread,
            open_embedded(folder / "pg", folder / "pg.log", settings) as server,
        ):
            await migrate(asyncio_thread, server.connect_kwargs)
            sys.stdout.write(await trio.to_thread.run_sync(dump_schema, server))


if __name__ == "__main__":
    if sys.argv[1:] != ["--dump-schema"]:
        raise SystemExit("usage: python -m storage.postgres.migrate --dump-schema > schema.sql")
    trio.run(print_schema)

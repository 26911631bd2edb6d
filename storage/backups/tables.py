"""Writes a database to a sealed file with its rows grouped by owner; loads such files and dumps.

pg_dump supplies the schema. Rows travel in the text form of COPY, which every version of PostgreSQL
reads, and the server sorts them, so this process holds one record at a time. Loading is a single
transaction that creates constraints and triggers last, as pg_restore does. That program does not
connect itself, since its statements suit neither older servers nor an ordinary role.
"""

from __future__ import annotations

import asyncio
import errno
import re
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from itertools import groupby
from pathlib import Path
from typing import IO, Final

import asyncpg
import msgspec

from storage.backups.owners import NOBODY, Ownership
from storage.backups.sealed_file import RECORD_BYTES, Record, SealedReader, SealedWriter
from storage.postgres import dump
from storage.postgres.connector import Target, connect
from storage.postgres.database_errors import DRIVER_ERRORS, DatabaseError, translate
from storage.postgres.dump_script import Script, is_own, own_script
from storage.postgres.pool import Tx
from storage.postgres.queries import load
from storage.postgres.server_check import missing_rights, read_server
from storage.settings import DatabaseSettings
from storage.table_registry import OWNED, REBUILT, TABLES

SQL = load("backups")
OUTLINE: Final = "outline"
MEMORIES: Final = "public.memories"
_SESSION: Final = """
SET statement_timeout = 0; SET idle_in_transaction_session_timeout = 0; SET row_security = off;
SET DateStyle = ISO; SET IntervalStyle = postgres; SET extra_float_digits = 3;
SET bytea_output = hex; SET search_path = public; SET work_mem = '32MB'; SET jit = off
"""
_DISK_ERRORS: Final = (errno.ENOSPC, errno.EDQUOT, errno.EFBIG, errno.EIO, errno.EROFS)
"""Errors of the backup's file; other errors of the system are those of the connection."""
_COPY: Final = re.compile(rb"COPY (.+?) (?:\((.*)\) )?FROM stdin;\n")
_SETVAL: Final = re.compile(r"^SELECT pg_catalog\.setval\('(.+)', (-?\d+)(?:, (\w+))?\);$", re.M)
_NAMED: Final = re.compile(r'public\."?([^" ]+)')
_ENCODING: Final = re.compile(rb"^SET client_encoding = '(\w+)';$", re.M)
_ERASED: Final = "erased_memories"
_REMOVE_TRACES: Final = f"""
DELETE FROM public.recall_log WHERE id IN (
    SELECT l.id FROM public.recall_log l, unnest(l.memory_ids) AS hit
    WHERE hit IN (SELECT id FROM public.{_ERASED}));
DELETE FROM public.memory_jobs WHERE target_id IN (SELECT id FROM public.{_ERASED});
DROP TABLE public.{_ERASED}
"""
"""As an erasure does, deletes the searches and jobs of others that name an erased memory."""
_DELETIONS: Final = "deleted_memories"
"""A backup that has this table records the changes of memories by their transaction ids."""
_BEGIN_STAMPING: Final = """
CREATE TRIGGER stamp_restored BEFORE INSERT ON public.memories
FOR EACH ROW EXECUTE FUNCTION public.stamp_change()
"""
"""Gives the memories the transaction id of the restore. The ids of the former server would pass for
new changes once this server reaches them, and each memory would be indexed a second time."""
_END_STAMPING: Final = f"""
DROP TRIGGER stamp_restored ON public.memories;
DELETE FROM public.{_DELETIONS}
"""
"""No index needs the former server's deletions, since a restored node rebuilds its indexes."""


class Table(msgspec.Struct, frozen=True):
    """A table; `name` is quoted and has its schema."""

    name: str
    own_name: str | None  # None for a table in another schema, which 0.4 backed up
    columns: list[str]
    schema_name: str
    table_name: str


class Outline(msgspec.Struct, frozen=True):
    """The first record: everything but the rows."""

    before: str
    tables: list[Table]
    orphan_removals: list[str]
    after: str


@dataclass(slots=True)
class LeftOut:
    """What a restore could not decrypt, and the objects of the backup that are not mnemesh's."""

    objects: list[str] = field(default_factory=list)
    keys: set[int] = field(default_factory=set)
    memories: int = 0


async def own_part(tx: Tx, target: Target, snapshot: str, *, is_newer: bool) -> dump.DumpSource:
    """The database without its operator's schemas and tables; `is_newer` is as in `own_script`."""
    others = [row["name"] for row in await tx.fetch(SQL.relations) if not is_own(row["own_name"])]
    schemas = [row[0] for row in await tx.fetch(SQL.other_schemas)]
    return dump.DumpSource(target, snapshot, schemas, [] if is_newer else others)


async def write_tables(
    source: dump.DumpSource, writer: SealedWriter, tick: Callable[[], None]
) -> None:
    """Write the database. In the asyncio thread; raises DumpFailed."""
    async with _connection(source.target) as connection:
        await connection.execute(
            "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; "
            f"SET TRANSACTION SNAPSHOT '{source.snapshot}'"
        )
        tables = [Table(**dict(row)) for row in await connection.fetch(SQL.tables.text)]
        tables = [each for each in tables if each.name not in source.other_tables]
        declared = {each.name for each in TABLES}
        if unknown := {each.own_name for each in tables if each.own_name} - declared:
            raise dump.DumpFailed(
                f"nothing tells whose data these tables have: {', '.join(sorted(unknown))}"
            )
        sequences = [row[0] for row in await connection.fetch(SQL.sequence_values.text)]
        outline = Outline(
            await asyncio.to_thread(dump.schema, source, "pre-data", tick),
            tables,
            [row[0] for row in await connection.fetch(SQL.orphan_removals.text)],
            await asyncio.to_thread(dump.schema, source, "post-data", tick) + "\n".join(sequences),
        )
        writer.write(OUTLINE, [(NOBODY, msgspec.msgpack.encode(outline), b"")])
        for table in tables:
            if table.own_name not in REBUILT:
                await _write_rows(connection, table, writer, tick)


async def load_dump(target: Target, file: Path, *, is_newer: bool) -> LeftOut:
    """`load_tables` for a file of pg_dump. Raises DumpFailed."""
    sections = [await asyncio.to_thread(_section, file, each) for each in ("pre-data", "post-data")]
    found = _ENCODING.search(sections[0])
    encoding = "UTF8" if not found or found[1] == b"SQL_ASCII" else found[1].decode()
    async with _connection(target) as connection:
        convert = "SELECT convert_from($1, $2)"
        before, after = [await connection.fetchval(convert, each, encoding) for each in sections]
        script = await _begin(connection, before, after, is_newer=is_newer)
        with dump.section_of(file, "data") as data:
            for line in data:
                if not (copy := _COPY.fullmatch(line)):
                    await _set_sequences(connection, line.decode("utf-8", "replace"))
                    continue
                name, columns = (each.decode("utf-8", "replace") for each in copy.groups(b""))
                if (table := name.removeprefix("public.").strip('"')) in script.tables:
                    await connection.copy_to_table(
                        table,
                        schema_name="public",
                        columns=[each.strip('"') for each in columns.split(", ")],
                        source=_copied_rows(data),
                        encoding=encoding,
                    )
                else:
                    async for _ in _copied_rows(data):
                        pass
        await _commit(connection, script)
    return LeftOut(script.left_out)


async def load_tables(target: Target, reader: SealedReader, *, is_newer: bool) -> LeftOut:
    """Fill an empty database, atomically. In the asyncio thread; raises BackupRefused.

    `is_newer` is as in `own_script`.
    """
    records = reader.records()
    (first,) = next(records).pieces
    outline = msgspec.msgpack.decode(reader.open(OUTLINE, first) or b"", type=Outline)
    tables = {each.name: each for each in outline.tables}
    async with _connection(target) as connection:
        after = _SETVAL.sub("", outline.after)
        script = await _begin(connection, outline.before, after, is_newer=is_newer)
        left_out = LeftOut(script.left_out)
        await connection.execute(f"SET search_path = public; CREATE TABLE {_ERASED} (id bytea)")
        for record in records:
            if (table := tables[record.subject]).own_name not in script.tables:
                continue
            rows, erased = _decrypt(record, reader, left_out)
            await connection.copy_to_table(
                table.table_name,
                schema_name=table.schema_name,
                columns=table.columns,
                source=memoryview(rows),
            )
            if erased:
                await connection.copy_to_table(_ERASED, source=memoryview(erased))
        await connection.execute(_REMOVE_TRACES)
        removals = [x for x in outline.orphan_removals if {*_NAMED.findall(x)} <= script.tables]
        changed = True
        while changed:  # rows of one owner can refer to an erased owner's, or to a summary
            changed = any([_count(await connection.execute(x)) for x in removals])
        await _set_sequences(connection, outline.after)
        await _commit(connection, script)
    return left_out


async def _begin(
    connection: asyncpg.Connection, before: str, after: str, *, is_newer: bool
) -> Script:
    """Begin the transaction of a restore, and create the tables."""
    server = await read_server(connection)
    try:
        await connection.execute("BEGIN; CREATE EXTENSION IF NOT EXISTS vector SCHEMA public")
        vector_schema = await connection.fetchval(SQL.vector_schema.text)
        script = own_script(before, after, vector_schema, is_newer=is_newer)
        await connection.execute(script.before)
    except asyncpg.InsufficientPrivilegeError:
        raise dump.DumpFailed(missing_rights(server)) from None
    if _DELETIONS in script.tables:
        await connection.execute(_BEGIN_STAMPING)
    return script


async def _commit(connection: asyncpg.Connection, script: Script) -> None:
    """Create the indexes, constraints and triggers, and end the transaction of a restore."""
    if _DELETIONS in script.tables:
        await connection.execute(_END_STAMPING)
    await connection.execute(f"{script.after}\n; COMMIT")


async def _set_sequences(connection: asyncpg.Connection, statements: str) -> None:
    """Run the calls of `setval` among these statements, for the sequences that were restored."""
    for name, value, is_called in _SETVAL.findall(statements):
        values = {"name": name, "value": int(value), "is_called": is_called != "false"}
        await Tx(connection).execute(SQL.set_sequence, **values)


def _section(file: Path, name: str) -> bytes:
    with dump.section_of(file, name) as script:
        return script.read()


async def _copied_rows(data: IO[bytes]) -> AsyncIterator[bytes]:
    """The lines up to the end of a COPY, in large pieces."""

    def read() -> tuple[bytes, bool]:
        rows = bytearray()
        for line in data:
            if line == b"\\.\n":
                break
            rows += line
            if len(rows) >= RECORD_BYTES:
                return bytes(rows), True
        return bytes(rows), False

    has_more = True
    while has_more:
        rows, has_more = await asyncio.to_thread(read)
        yield rows


async def _write_rows(
    connection: asyncpg.Connection, table: Table, writer: SealedWriter, tick: Callable[[], None]
) -> None:
    ownership = OWNED.get(table.own_name or "")
    waiting = bytearray()

    def flush() -> None:
        whole = waiting.rfind(b"\n") + 1
        lines = [line.partition(b"\t") for line in bytes(waiting[:whole]).split(b"\n")[:-1]]
        del waiting[:whole]
        pieces = []
        for label, group in groupby(lines, key=lambda line: line[0]):
            rows = [row for _, _, row in group]
            pieces.append((label, b"\n".join([*rows, b""]), _remains(table, ownership, rows)))
        if pieces:
            writer.write(table.name, pieces)
        tick()

    async def receive(data: bytes) -> None:
        waiting.extend(data)
        if len(waiting) >= RECORD_BYTES:
            flush()

    await connection.copy_from_query(_rows_query(table, ownership), output=receive)
    flush()


def _rows_query(table: Table, ownership: Ownership | None) -> str:
    """The rows after the label of their owner."""
    cleared = ownership.cleared if ownership else ()
    quoted = ['t."{}"'.format(name.replace('"', '""')) for name in table.columns]
    columns = ", ".join(
        "NULL" if name in cleared else column
        for name, column in zip(table.columns, quoted, strict=True)
    )
    if ownership is None:
        return f"SELECT '{NOBODY.decode()}', {columns} FROM ONLY {table.name} t"
    return (
        f'SELECT ({ownership.label}) COLLATE "C", {columns} FROM ONLY {table.name} t '
        f"{ownership.joins} WHERE {ownership.condition} ORDER BY 1"
    )


def _remains(table: Table, ownership: Ownership | None, rows: list[bytes]) -> bytes:
    """The ids of memories, the anonymous form of rows that outlast their owner, or nothing."""
    if table.name == MEMORIES:
        place = table.columns.index("id")
        return b"".join(row.split(b"\t", place + 1)[place] + b"\n" for row in rows)
    if ownership is None or not ownership.anonymous:
        return b""
    changed = ownership.anonymous
    return b"".join(
        b"\t".join(map(changed.get, table.columns, row.split(b"\t"))) + b"\n" for row in rows
    )


def _decrypt(record: Record, reader: SealedReader, left_out: LeftOut) -> tuple[bytes, bytes]:
    """The rows of a record, and the ids of its memories that cannot be decrypted."""
    rows = []
    erased = []
    for piece in record.pieces:
        if (data := reader.open(record.subject, piece)) is not None:
            rows.append(data)
            continue
        left_out.keys.add(piece.key)
        if record.subject == MEMORIES:
            left_out.memories += piece.remains.count(b"\n")
            erased.append(piece.remains)
        else:
            rows.append(piece.remains)
    return b"".join(rows), b"".join(erased)


def _count(status: str) -> int:
    return int(status.rpartition(" ")[2])


@asynccontextmanager
async def _connection(target: Target) -> AsyncIterator[asyncpg.Connection]:
    """A connection of its own, whose errors quote no row."""
    connection = await connect(target, DatabaseSettings())
    failure: DatabaseError | None = None
    try:
        await connection.execute(_SESSION)
        yield connection
    except DRIVER_ERRORS as error:
        if isinstance(error, OSError) and error.errno in _DISK_ERRORS:
            raise
        failure = translate(error)
    finally:
        connection.terminate()
    if failure is not None:
        raise failure

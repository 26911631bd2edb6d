"""Writes a database to a sealed file with its rows grouped by owner; loads such files and dumps.

pg_dump supplies the schema. Rows travel in the text form of COPY, which every version of PostgreSQL
reads, and the server sorts them, so this process holds one record at a time. Loading is a single
transaction that creates constraints and triggers last, as pg_restore does. That program does not
connect itself, since its statements suit neither older servers nor an ordinary role.

In that text form, a row is a line with tabs between its values. Tabs and line breaks within a value
are escaped, so rows can be split without being parsed.
"""

from __future__ import annotations

import asyncio
import errno
import re
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from itertools import groupby
from operator import itemgetter
from pathlib import Path
from typing import IO, Final, TypeAlias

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
Check: TypeAlias = Callable[[Tx], Awaitable[None]]
"""Reads the restored rows before their commit; if it raises, the database stays empty."""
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
_END_OF_COPY: Final = b"\\.\n"
_SETVAL: Final = re.compile(r"^SELECT pg_catalog\.setval\('(.+)', (-?\d+)(?:, (\w+))?\);$", re.M)
_TABLE_NAME: Final = re.compile(r'public\."?([^" ]+)')
_ENCODING: Final = re.compile(rb"^SET client_encoding = '(\w+)';$", re.M)
_ERASED_TABLE: Final = "erased_memories"
_REMOVE_TRACES: Final = f"""
DELETE FROM public.recall_log WHERE id IN (
    SELECT l.id FROM public.recall_log l, unnest(l.memory_ids) AS hit
    WHERE hit IN (SELECT id FROM public.{_ERASED_TABLE}));
DELETE FROM public.memory_jobs WHERE target_id IN (SELECT id FROM public.{_ERASED_TABLE});
DROP TABLE public.{_ERASED_TABLE}
"""
"""As an erasure does, deletes the searches and jobs of others that name an erased memory."""
_DELETIONS_TABLE: Final = "deleted_memories"
"""A backup that has this table records the changes of memories by their transaction ids."""
_BEGIN_STAMPING: Final = """
CREATE TRIGGER stamp_restored BEFORE INSERT ON public.memories
FOR EACH ROW EXECUTE FUNCTION public.stamp_change()
"""
"""Gives the memories the transaction id of the restore. The ids of the former server would pass for
new changes once this server reaches them, and each memory would be indexed a second time."""
_END_STAMPING: Final = f"""
DROP TRIGGER stamp_restored ON public.memories;
DELETE FROM public.{_DELETIONS_TABLE}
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

    before: str  # the statements that create the tables
    tables: list[Table]
    orphan_removals: list[str]
    after: str  # the statements for indexes, constraints, triggers and the values of sequences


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


async def load_dump(target: Target, file: Path, check: Check, *, is_newer: bool) -> LeftOut:
    """`load_tables` for a file of pg_dump. Raises DumpFailed."""
    sections = [await asyncio.to_thread(_section, file, each) for each in ("pre-data", "post-data")]
    encoding = _encoding_of(sections[0])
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
                table = name.removeprefix("public.").strip('"')
                if table in script.tables:
                    await connection.copy_to_table(
                        table,
                        schema_name="public",
                        columns=[each.strip('"') for each in columns.split(", ")],
                        source=_copied_rows(data),
                        encoding=encoding,
                    )
                else:
                    async for _ in _copied_rows(data):  # skips a table that is not mnemesh's
                        pass
        await _commit(connection, script, check)
    return LeftOut(script.left_out)


async def load_tables(
    target: Target, reader: SealedReader, check: Check, *, is_newer: bool
) -> LeftOut:
    """Fill an empty database, atomically. In the asyncio thread; raises BackupRefused.

    `is_newer` is as in `own_script`.
    """
    records = reader.records()
    (first,) = next(records).pieces
    outline = msgspec.msgpack.decode(reader.open(OUTLINE, first) or b"", type=Outline)
    tables = {each.name: each for each in outline.tables}
    async with _connection(target) as connection:
        after = _SETVAL.sub("", outline.after)  # `_set_sequences` runs those that apply
        script = await _begin(connection, outline.before, after, is_newer=is_newer)
        left_out = LeftOut(script.left_out)
        await connection.execute(
            f"SET search_path = public; CREATE TABLE {_ERASED_TABLE} (id bytea)"
        )
        for record in records:
            table = tables[record.subject]
            if table.own_name not in script.tables:
                continue
            rows, erased = _decrypt(record, reader, left_out)
            await connection.copy_to_table(
                table.table_name,
                schema_name=table.schema_name,
                columns=table.columns,
                source=memoryview(rows),
            )
            if erased:
                await connection.copy_to_table(_ERASED_TABLE, source=memoryview(erased))
        await connection.execute(_REMOVE_TRACES)
        await _remove_orphans(connection, outline, script)
        await _set_sequences(connection, outline.after)
        await _commit(connection, script, check)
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
    if _DELETIONS_TABLE in script.tables:
        await connection.execute(_BEGIN_STAMPING)
    return script


async def _commit(connection: asyncpg.Connection, script: Script, check: Check) -> None:
    """Create the indexes, constraints and triggers, and end the transaction of a restore."""
    await connection.execute("SAVEPOINT checked; SET LOCAL search_path = public")
    await check(Tx(connection))
    await connection.execute("ROLLBACK TO checked")  # the script depends on its own search path
    if _DELETIONS_TABLE in script.tables:
        await connection.execute(_END_STAMPING)
    await connection.execute(f"{script.after}\n; COMMIT")


async def _remove_orphans(connection: asyncpg.Connection, outline: Outline, script: Script) -> None:
    """Do what the foreign keys would have done if the rows that are left out had been deleted.

    A row can refer to that of an erased owner, or to a summary, which is not backed up. Removing it
    can orphan further rows, so the statements are repeated until they change nothing.
    """
    statements = [
        each for each in outline.orphan_removals if set(_TABLE_NAME.findall(each)) <= script.tables
    ]
    while True:
        affected = 0
        for statement in statements:
            affected += _affected_rows(await connection.execute(statement))
        if not affected:
            return


async def _set_sequences(connection: asyncpg.Connection, statements: str) -> None:
    """Run the calls of `setval` among these statements, for the sequences that were restored."""
    for name, value, is_called in _SETVAL.findall(statements):
        values = {"name": name, "value": int(value), "is_called": is_called != "false"}
        await Tx(connection).execute(SQL.set_sequence, **values)


def _encoding_of(script: bytes) -> str:
    """The encoding that a dump declares, or else UTF-8. SQL_ASCII means that none is known."""
    declared = _ENCODING.search(script)
    if declared is None or declared[1] == b"SQL_ASCII":
        return "UTF8"
    return declared[1].decode()


def _section(file: Path, name: str) -> bytes:
    with dump.section_of(file, name) as script:
        return script.read()


async def _copied_rows(data: IO[bytes]) -> AsyncIterator[bytes]:
    """The lines up to the end of a COPY, in large pieces."""

    def read() -> tuple[bytes, bool]:
        rows = bytearray()
        for line in data:
            if line == _END_OF_COPY:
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
    anonymous = _anonymous_values(table, ownership)
    waiting = bytearray()

    def flush() -> None:
        """Write the complete lines as a record, with one piece for each owner."""
        labelled = [line.partition(b"\t") for line in _take_lines(waiting)]
        pieces = []
        for label, group in groupby(labelled, key=itemgetter(0)):
            rows = [row for _, _, row in group]
            data = b"\n".join([*rows, b""])  # the empty item ends the last line
            pieces.append((label, data, _remains(table, anonymous, rows)))
        if pieces:
            writer.write(table.name, pieces)
        tick()

    async def receive(data: bytes) -> None:
        waiting.extend(data)
        if len(waiting) >= RECORD_BYTES:
            flush()

    await connection.copy_from_query(_rows_query(table, ownership), output=receive)
    flush()


def _take_lines(buffer: bytearray) -> list[bytes]:
    """Remove the complete lines from the buffer, and return them without their line breaks."""
    end = buffer.rfind(b"\n")
    if end < 0:
        return []
    lines = bytes(buffer[:end]).split(b"\n")
    del buffer[: end + 1]
    return lines


def _rows_query(table: Table, ownership: Ownership | None) -> str:
    """A query for the rows, sorted by an added first column: the label of their owner."""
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


def _anonymous_values(table: Table, ownership: Ownership | None) -> dict[int, bytes]:
    """The values that make a row anonymous, by the index of their column."""
    by_name = ownership.anonymous if ownership else {}
    return {index: by_name[name] for index, name in enumerate(table.columns) if name in by_name}


def _remains(table: Table, anonymous: Mapping[int, bytes], rows: list[bytes]) -> bytes:
    """What a restore gets in place of these rows once their owner's key is destroyed.

    Memories leave their ids, for `_REMOVE_TRACES`. Rows that must outlast their owner leave an
    anonymous form: a token, for example, stays as a revoked one without a label or a user.
    """
    if table.name == MEMORIES:
        id_index = table.columns.index("id")
        max_splits = id_index + 1  # the columns after the id need not be split
        return b"".join(row.split(b"\t", max_splits)[id_index] + b"\n" for row in rows)
    if not anonymous:
        return b""
    lines = []
    for row in rows:
        values = row.split(b"\t")
        for index, replacement in anonymous.items():
            values[index] = replacement
        lines.append(b"\t".join(values) + b"\n")
    return b"".join(lines)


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


def _affected_rows(status: str) -> int:
    """The number in a command's status, such as "DELETE 3"."""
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

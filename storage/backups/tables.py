"""Writes a database to a sealed file with its rows grouped by owner, and loads it again.

pg_dump supplies the schema. Rows travel in the text form of COPY, which every version of PostgreSQL
reads, and the server sorts them, so this process holds one record at a time. Loading is a single
transaction that creates constraints and triggers last, as pg_restore does.
"""

from __future__ import annotations

import asyncio
import errno
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from itertools import groupby
from typing import Final

import asyncpg
import msgspec

from storage.backups.owners import NOBODY, OWNED, REBUILT, UNOWNED, Ownership
from storage.backups.sealed_file import RECORD_BYTES, Record, SealedReader, SealedWriter
from storage.postgres import dump
from storage.postgres.connector import Target, connect
from storage.postgres.database_errors import DRIVER_ERRORS, DatabaseError, translate
from storage.postgres.queries import load
from storage.settings import DatabaseSettings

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
_ERASED: Final = "erased_memories"
_REMOVE_TRACES: Final = f"""
DELETE FROM public.recall_log WHERE id IN (
    SELECT l.id FROM public.recall_log l, unnest(l.memory_ids) AS hit
    WHERE hit IN (SELECT id FROM public.{_ERASED}));
DELETE FROM public.memory_jobs WHERE target_id IN (SELECT id FROM public.{_ERASED});
DROP TABLE public.{_ERASED}
"""
"""As an erasure does, deletes the searches and jobs of others that name an erased memory."""


class Table(msgspec.Struct, frozen=True):
    """A table; `name` is quoted and has its schema."""

    name: str
    own_name: str | None  # None for a table of the operator's, in another schema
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
    """What a restore could not decrypt."""

    keys: set[int] = field(default_factory=set)
    memories: int = 0


async def write_tables(
    target: Target, snapshot: str, writer: SealedWriter, tick: Callable[[], None]
) -> None:
    """Write the database as of an exported snapshot. In the asyncio thread; raises DumpFailed."""
    async with _connection(target) as connection:
        await connection.execute(
            "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; "
            f"SET TRANSACTION SNAPSHOT '{snapshot}'"
        )
        tables = [Table(**dict(row)) for row in await connection.fetch(SQL.tables.text)]
        if unknown := {each.own_name or "" for each in tables} - {"", *OWNED, *REBUILT, *UNOWNED}:
            raise dump.DumpFailed(
                f"nothing tells whose data these tables have: {', '.join(sorted(unknown))}; move "
                "them out of the schema public"
            )
        sequences = [row[0] for row in await connection.fetch(SQL.sequence_values.text)]
        outline = Outline(
            await asyncio.to_thread(dump.schema, target, snapshot, "pre-data", tick),
            tables,
            [row[0] for row in await connection.fetch(SQL.orphan_removals.text)],
            await asyncio.to_thread(dump.schema, target, snapshot, "post-data", tick)
            + "\n".join(sequences),
        )
        writer.write(OUTLINE, [(NOBODY, msgspec.msgpack.encode(outline), b"")])
        for table in tables:
            if table.own_name not in REBUILT:
                await _write_rows(connection, table, writer, tick)


async def load_tables(target: Target, reader: SealedReader) -> LeftOut:
    """Fill an empty database, atomically. In the asyncio thread; raises BackupRefused."""
    records, left_out = reader.records(), LeftOut()
    (first,) = next(records).pieces
    outline = msgspec.msgpack.decode(reader.open(OUTLINE, first) or b"", type=Outline)
    tables = {each.name: each for each in outline.tables}
    async with _connection(target) as connection:
        await connection.execute(
            f"BEGIN; {outline.before}; SET search_path = public; CREATE TABLE {_ERASED} (id bytea)"
        )
        for record in records:
            table, (rows, erased) = tables[record.subject], _decrypt(record, reader, left_out)
            await connection.copy_to_table(
                table.table_name,
                schema_name=table.schema_name,
                columns=table.columns,
                source=memoryview(rows),
            )
            if erased:
                await connection.copy_to_table(_ERASED, source=memoryview(erased))
        await connection.execute(_REMOVE_TRACES)
        changed = True
        while changed:  # rows of one owner can refer to an erased owner's, or to a summary
            changed = any([_count(await connection.execute(x)) for x in outline.orphan_removals])
        await connection.execute(f"{outline.after}; COMMIT")
    return left_out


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
    rows, erased = [], []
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

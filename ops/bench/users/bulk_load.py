"""Loads users' memories straight into a stopped node's database, and into the pgvector table.

Through the API, a million would take most of an hour. The rows are written by the node's own INSERT
statement, with their vectors, terms and history, but in large batches and before the indexes exist.
The node's own code builds the files of its cold index meanwhile, from the same terms.
"""

from __future__ import annotations

import asyncio
import multiprocessing
import os
import random
import shutil
from collections import Counter
from collections.abc import Sequence
from concurrent.futures import ProcessPoolExecutor
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Final

import asyncpg
import trio

from node.embed.embedder import load_bundled
from node.memory.writing.drafts import as_stored
from node.process.workspace import Workspace
from ops.bench.users import pgvector_users
from ops.bench.users.population import User
from storage.cold.entries import Entry, TextTotals
from storage.cold.files import ColdFolder, Manifest, Progress
from storage.cold.index import FULL_ROWS, UNSAVED_ROWS, ColdIndex
from storage.cold.segment import keys_of_ids
from storage.content import normalize
from storage.model import Memory, MemoryKind, Visibility, make_memory_id, to_ms
from storage.postgres.data_folder import SUPERUSER
from storage.postgres.embedded import allow_login, run_embedded
from storage.postgres.pool import Tx, bind
from storage.postgres.vector_types import register_vectors
from storage.rows.local import generations
from storage.rows.memory import new_memories
from storage.rows.memory.new_memories import NewMemory
from storage.rows.search import cold_rows
from storage.settings import EmbeddedSettings
from storage.text.terms import full_text_part

BATCH: Final = 1_000
"""Fewer texts than the cache of terms holds."""
SAVED_AT: Final = FULL_ROWS / UNSAVED_ROWS
"""`ColdIndex.unsaved` of a segment that needs no further merge."""
TABLES: Final = ("memories", "embeddings", "memory_history")
_SESSION: Final = {
    "synchronous_commit": "off",
    "maintenance_work_mem": "512MB",
    "jit": "off",
    "session_replication_role": "replica",  # no triggers: foreign keys hold, and no user is held
}
_SERVER: Final = EmbeddedSettings(shared_buffers_mb=1_024, max_wal_mb=8_192, stop_timeout=600.0)
"""The last checkpoint must finish, or the node would begin with a long crash recovery."""
_INDEXES: Final = """
SELECT indexrelid::regclass::text, pg_get_indexdef(indexrelid),
       ARRAY(SELECT attnum FROM pg_attribute WHERE attrelid = indexrelid AND attstattarget = 0)
FROM pg_index WHERE indrelid = ANY ($1::text[]::regclass[]) AND NOT indisprimary
"""

Row = tuple[str | None, str]
"""The user and the text of a memory."""


@dataclass(frozen=True, slots=True)
class Destination:
    """The node whose rows are made."""

    workspace: Path
    node_id: bytes
    agent_id: bytes


def load(
    into: Destination, users: Sequence[User], corpus: Sequence[str], baseline: Path | None = None
) -> None:
    """Store the users' memories, interleaved; `baseline` is pgvector's socket folder."""
    rows = [(user.id, text) for user in users for text in user.texts(corpus)]
    random.Random(1).shuffle(rows)
    data = into.workspace / "memory" / "pg"
    with (
        run_embedded(data, into.workspace.parent / "load.log", _SERVER) as server,
        allow_login(data, SUPERUSER),
    ):
        load_rows(into, {**server.connect_kwargs, "user": SUPERUSER}, rows, baseline)


def load_rows(
    into: Destination, superuser: dict[str, Any], rows: Sequence[Row], baseline: Path | None = None
) -> None:
    """Store memories in a running server; `superuser` has the arguments of a connection to it."""
    owner = {**superuser, "server_settings": _SESSION}
    indexes = asyncio.run(_drop_indexes(owner))
    workers = min(os.cpu_count() or 1, 8, -(-len(rows) // BATCH))
    cold = ColdFolder(Workspace(into.workspace).cold)
    parts = [into.workspace / f"cold-{n}" for n in range(workers)]
    with ProcessPoolExecutor(workers, multiprocessing.get_context("spawn")) as pool:
        for done in [
            pool.submit(_write, into, owner, rows[n::workers], baseline, part)
            for n, part in enumerate(parts)
        ]:
            done.result()
    _join(parts, cold, asyncio.run(_progress(owner)))
    asyncio.run(_create_indexes(owner, indexes, workers))


async def _progress(owner: dict[str, Any]) -> Progress:
    """That of a cold index with all present rows."""
    connection = await asyncpg.connect(**owner)
    try:
        now = await cold_rows.changes(Tx(connection), None)
        mark = await generations.add_mark(Tx(connection))
    finally:
        await connection.close()
    return Progress(now.server, now.snapshot, None, mark=mark)


def _join(parts: Sequence[Path], into: ColdFolder, progress: Progress) -> None:
    """Replace a cold index by the segments of these indexes."""
    into.path.mkdir(mode=0o700, exist_ok=True)
    into.keep_only(())
    totals, names = TextTotals(), []
    for part in parts:
        saved = ColdFolder(part).read()
        assert saved is not None
        for name in saved.segments:
            (part / name).rename(into.path / name)
        shutil.rmtree(part)
        names += saved.segments
        totals.words += saved.totals.words
        totals.documents += saved.totals.documents
        totals.languages = dict(Counter(totals.languages) + Counter(saved.totals.languages))
        into.write(Manifest(saved.model, saved.dimension, progress, totals, names))


async def _drop_indexes(owner: dict[str, Any]) -> list[str]:
    """Drop the secondary indexes; returns a script for each that creates it again."""
    connection = await asyncpg.connect(**owner)
    try:
        scripts = []
        for name, create, unsampled in await connection.fetch(_INDEXES, TABLES):
            await connection.execute(f"DROP INDEX {name}")
            alter = (f"ALTER INDEX {name} ALTER COLUMN {n} SET STATISTICS 0" for n in unsampled)
            scripts.append("; ".join([create, *alter]))
        return scripts
    finally:
        await connection.close()


async def _create_indexes(owner: dict[str, Any], scripts: Sequence[str], workers: int) -> None:
    async with asyncpg.create_pool(min_size=1, max_size=workers, **owner) as pool:
        for statements in (
            [script.partition("; ")[0] for script in scripts],
            [rest for script in scripts if (rest := script.partition("; ")[2])],
            [f"VACUUM ANALYZE {table}" for table in TABLES],
            ["CHECKPOINT"],
        ):
            await asyncio.gather(*map(pool.execute, statements))


def _write(
    into: Destination,
    owner: dict[str, Any],
    rows: Sequence[Row],
    baseline: Path | None,
    cold_folder: Path,
) -> None:
    """In a worker process."""
    embedder, query = load_bundled(), new_memories.SQL.insert_memories
    cold = ColdIndex(cold_folder, embedder.model_id, embedder.dimension)
    cold.progress = Progress("", "")  # `_join` sets it
    with asyncio.Runner() as runner:
        node = runner.run(asyncpg.connect(**owner))
        runner.run(register_vectors(node))
        other = runner.run(pgvector_users.connect(baseline)) if baseline else None
        for start in range(0, len(rows), BATCH):
            part = rows[start : start + BATCH]
            vectors = as_stored(trio.run(embedder.embed, [text for _, text in part]))
            now = datetime.now(UTC)
            made = [
                NewMemory(_memory(into, *row, now, number), vector)
                for number, (row, vector) in enumerate(zip(part, vectors, strict=True))
            ]
            values = new_memories.statement_arguments(embedder.model_id, made, ())
            runner.run(
                node.execute(
                    query.text,
                    *bind(
                        query,
                        values | {"as_variants": True, "is_importing": True, "with_events": True},
                    ),
                )
            )
            cold.apply(keys_of_ids(()), [*map(_entry, made)])
            if cold.unsaved >= SAVED_AT:
                cold.save()
            if other is not None:
                runner.run(pgvector_users.copy(other, part, vectors))
        for connection in filter(None, (node, other)):
            runner.run(connection.close())
    cold.save()


def _entry(new: NewMemory) -> Entry:
    one = new.memory
    return Entry(
        one.id,
        one.agent_id,
        one.project_id,
        full_text_part(one.searched_text),
        new.vector,
        is_global=False,
        created_ms=to_ms(one.created_at),
        user_id=one.user_id,
    )


def _memory(
    into: Destination, user_id: str | None, text: str, now: datetime, number: int
) -> Memory:
    content, stamp = normalize(text), int(now.timestamp() * 1000) << 16 | number
    return Memory(
        id=make_memory_id(into.agent_id, os.urandom(8)),
        kind=MemoryKind.CELL,
        agent_id=into.agent_id,
        project_id=None,
        user_id=user_id,
        content=content.given,
        storage_form=content.storage_form,
        normalized_content=content.normalized,
        content_hash=content.content_hash,
        visibility=Visibility.PRIVATE,
        created_at=now,
        updated_at=now,
        origin_node=into.node_id,
        agent_epoch=1,
        project_epoch=0,
        hlc=stamp,
        first_hlc=stamp,
    )

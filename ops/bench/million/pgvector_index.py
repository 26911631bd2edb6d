"""The baseline of vector search: a table with pgvector's HNSW index, on a server of its own."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import asyncpg
from pgvector.asyncpg import register_vector

from ops.bench.real_corpus import Question, RealCorpus
from ops.bench.request_load import by_tasks
from ops.bench.result import Timing
from storage.postgres.embedded import run_embedded
from storage.settings import EmbeddedSettings

SERVER: Final = EmbeddedSettings(shared_buffers_mb=1_024, durable=False)
"""Table and index fit into its cache. It is only searched, so durability does not matter."""
EFS: Final = (40, 64, 100, 150, 200, 300, 400, 600, 800, 1_000)
"""Values of `hnsw.ef_search`, up to the highest that pgvector allows."""
_TABLE: Final = "CREATE TABLE texts (id integer, content text, embedding vector({dimension}))"
_INDEX: Final = """
SET maintenance_work_mem = '1GB';
CREATE INDEX ON texts USING hnsw (embedding vector_ip_ops) WITH (m = 16, ef_construction = 64);
ANALYZE texts;
"""
_NEAREST: Final = "SELECT id, content FROM texts ORDER BY embedding <#> $1 LIMIT 10"


@dataclass(frozen=True, slots=True)
class PgvectorIndex:
    """The first `rows` texts of a corpus in PostgreSQL."""

    corpus: RealCorpus
    rows: int
    server: Mapping[str, Any]
    built: Future[None]

    def search(self, questions: Sequence[Question], wanted: float) -> tuple[int, float, Timing]:
        """The `ef`, recall and timing of the fastest search with this recall, else of the best."""
        self.built.result()
        return asyncio.run(self._search(questions, wanted))

    async def _search(
        self, questions: Sequence[Question], wanted: float
    ) -> tuple[int, float, Timing]:
        tenth = self.corpus.tenth_cosines(self.rows, questions)
        connection = await _connect(self.server)
        found: list[list[int]] = []

        async def near(question: Question) -> None:
            found.append([row["id"] for row in await connection.fetch(_NEAREST, question.vector)])

        try:
            for ef in EFS:
                await connection.execute(f"SET hnsw.ef_search = {ef}")
                await by_tasks(near, questions, 1)
                recall = self.corpus.recall(found[-len(questions) :], questions, tenth)
                if recall >= wanted:
                    break
            return ef, recall, await by_tasks(near, questions, 1)  # all pages are cached now
        finally:
            await connection.close()


@contextmanager
def pgvector_index(folder: Path, corpus: RealCorpus, rows: int) -> Iterator[PgvectorIndex]:
    """Run a server in a new folder, which builds the index in the background."""
    with (
        ThreadPoolExecutor(1) as thread,
        run_embedded(folder / "pg", folder / "postgresql.log", SERVER) as server,
    ):
        built = thread.submit(asyncio.run, _build(server.connect_kwargs, corpus, rows))
        yield PgvectorIndex(corpus, rows, server.connect_kwargs, built)


async def _build(server: Mapping[str, Any], corpus: RealCorpus, rows: int) -> None:
    connection = await _connect(server)
    try:
        await connection.execute(_TABLE.format(dimension=corpus.vectors.shape[1]))
        records = zip(range(rows), corpus.texts, corpus.vectors, strict=False)
        await connection.copy_records_to_table("texts", records=records)
        await connection.execute(_INDEX)
    finally:
        await connection.close()


async def _connect(server: Mapping[str, Any]) -> asyncpg.Connection:
    connection = await asyncpg.connect(**server)
    await connection.execute("CREATE EXTENSION IF NOT EXISTS vector")
    await register_vector(connection)
    return connection

"""A table with pgvector's HNSW index and a full-text index, over an asyncpg pool.

A hybrid search is one statement that fuses both rankings by reciprocal rank, as pgvector's manual
suggests. There a row must have all words of the question; a second form accepts any of them.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any, Final

import asyncpg
from pgvector.asyncpg import register_vector

from ops.bench.peer_postgres import BUILD_MEMORY
from ops.bench.peers.contender import MOST_CLIENTS, Answers, Contender, Material
from ops.bench.request_load import by_tasks
from ops.bench.result import Timing
from storage.postgres.data_folder import DATABASE, ROLE
from storage.postgres.embedded import PORT

NAME: Final = "pgvector"
DEFAULT_EF: Final = 40
_TABLE: Final = """
CREATE TABLE texts (
    id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    content text NOT NULL,
    embedding vector({dimension}) NOT NULL,
    words tsvector GENERATED ALWAYS AS (to_tsvector('english', content)) STORED
)
"""
_INDEXES: Final = f"""
SET maintenance_work_mem = '{BUILD_MEMORY}';
CREATE INDEX ON texts USING gin (words);
CREATE INDEX ON texts USING hnsw (embedding vector_ip_ops);
ANALYZE texts
"""
_INSERT: Final = "INSERT INTO texts (content, embedding) VALUES ($1, $2)"
_NEAREST: Final = "SELECT content FROM texts ORDER BY embedding <#> $1 LIMIT 10"
_HYBRID: Final = """
WITH near AS (
    SELECT content, embedding <#> $1 AS score FROM texts ORDER BY 2 LIMIT 40
), said AS (
    SELECT content, -ts_rank(words, query) AS score FROM texts, {query} AS query
    WHERE words @@ query ORDER BY 2 LIMIT 40
), ranked AS (
    SELECT content, rank() OVER (ORDER BY score) FROM near
    UNION ALL SELECT content, rank() OVER (ORDER BY score) FROM said
)
SELECT content FROM ranked GROUP BY content ORDER BY sum(1.0 / (60 + rank)) DESC LIMIT 10
"""
_ALL_WORDS: Final = "plainto_tsquery('english', $2)"
_ANY_WORD: Final = f"CAST(replace({_ALL_WORDS}::text, ' & ', ' | ') AS tsquery)"


class Table:
    """The filled table. `ef` is `hnsw.ef_search` for vector searches."""

    def __init__(self, runner: asyncio.Runner, pool: Any, material: Material) -> None:
        self._runner, self._pool, self._material = runner, pool, material
        self.ef = DEFAULT_EF
        hybrid = {"all words": _ALL_WORDS, "any word": _ANY_WORD}
        self.contender = Contender(
            hybrid={
                f"{NAME}, {name}": partial(self._search, _HYBRID.format(query=query))
                for name, query in hybrid.items()
            },
            vector={NAME: partial(self._search, _NEAREST)},
            store={NAME: self._store},
        )

    def _search(self, statement: str, questions: Sequence[str], clients: int) -> Answers:
        is_hybrid, hits = statement != _NEAREST, {}

        async def search(text: str) -> None:
            (vector,) = self._material.embed([text])
            rows = await self._pool.fetch(statement, *((vector, text) if is_hybrid else (vector,)))
            hits[text] = [row[0] for row in rows]

        self._runner.run(self._set_ef(DEFAULT_EF if is_hybrid else self.ef))
        return Answers(self._runner.run(by_tasks(search, questions, clients)), hits)

    async def _set_ef(self, ef: int) -> None:
        connections = [await self._pool.acquire() for _ in range(MOST_CLIENTS)]
        for connection in connections:
            await connection.execute(f"SET hnsw.ef_search = {ef}")
            await self._pool.release(connection)

    def _store(self, groups: Sequence[Sequence[str]], clients: int) -> Timing:
        async def store(texts: Sequence[str]) -> None:
            await self._pool.executemany(
                _INSERT, zip(texts, self._material.embed(texts), strict=True)
            )

        return self._runner.run(by_tasks(store, groups, clients, len(groups[0])))


@contextmanager
def open_table(sockets: Path, material: Material) -> Iterator[Table]:
    """Load the texts by COPY, then build the indexes."""
    with asyncio.Runner() as runner:
        pool = runner.run(_filled(sockets, material))
        try:
            yield Table(runner, pool, material)
        finally:
            runner.run(pool.close())


async def _filled(sockets: Path, material: Material) -> Any:
    async def prepare(connection: Any) -> None:
        await connection.execute("CREATE EXTENSION IF NOT EXISTS vector")
        await register_vector(connection)

    async def keep(connection: Any) -> None:
        """No reset of a released connection, which would cost a round trip."""

    place = {"host": str(sockets), "port": PORT, "user": ROLE, "database": DATABASE}
    pool = await asyncpg.create_pool(
        min_size=MOST_CLIENTS,
        max_size=MOST_CLIENTS,
        max_inactive_connection_lifetime=0,
        init=prepare,
        reset=keep,
        **place,
    )
    await pool.execute(_TABLE.format(dimension=material.dimension))
    rows = zip(material.texts, material.vectors, strict=True)
    await pool.copy_records_to_table("texts", records=rows, columns=["content", "embedding"])
    await pool.execute(_INDEXES)
    return pool

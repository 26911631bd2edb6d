"""A table with pgvector's HNSW index and a full-text index, over an asyncpg pool.

A hybrid search is one statement that fuses both rankings by reciprocal rank, as pgvector's manual
suggests. There a row must have all words of the question; a second form accepts any of them.
The texts of users are in a table of their own, with a B-tree on the user and no other index.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any, Final, TypeAlias

import asyncpg
from pgvector.asyncpg import register_vector

from ops.bench.bench_node import cpu_s_of
from ops.bench.peer_postgres import BUILD_MEMORY, FOLDER
from ops.bench.peers.contender import MOST_CLIENTS, Answers, Contender, Material, Search, with_cpu
from ops.bench.request_load import by_tasks
from ops.bench.result import Timing
from ops.mesh.nodes import processes_below
from storage.postgres.data_folder import DATABASE, ROLE
from storage.postgres.embedded import PORT

NAME: Final = "pgvector"
ALL_WORDS: Final = f"{NAME}, all words"
ANY_WORD: Final = f"{NAME}, any word"
DEFAULT_EF: Final = 40
_TABLE: Final = """
CREATE TABLE texts (
    id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    content text NOT NULL,
    embedding vector({dimension}) NOT NULL,
    words tsvector GENERATED ALWAYS AS (to_tsvector('english', content)) STORED
);
CREATE TABLE user_texts (LIKE texts INCLUDING ALL, user_id text NOT NULL)
"""
_INDEXES: Final = f"""
SET maintenance_work_mem = '{BUILD_MEMORY}';
CREATE INDEX ON texts USING gin (words);
CREATE INDEX ON texts USING hnsw (embedding vector_ip_ops);
CREATE INDEX ON user_texts (user_id);
ANALYZE texts, user_texts
"""
_INSERT: Final = "INSERT INTO texts (content, embedding) VALUES ($1, $2)"
_NEAREST: Final = "SELECT content FROM texts ORDER BY embedding <#> $1 LIMIT 10"
_HYBRID: Final = """
WITH near AS (
    SELECT content, embedding <#> $1 AS score FROM {rows} ORDER BY 2 LIMIT 40
), said AS (
    SELECT content, -ts_rank(words, query) AS score FROM {rows}, {query} AS query
    WHERE words @@ query ORDER BY 2 LIMIT 40
), ranked AS (
    SELECT content, rank() OVER (ORDER BY score) FROM near
    UNION ALL SELECT content, rank() OVER (ORDER BY score) FROM said
)
SELECT content FROM ranked GROUP BY content ORDER BY sum(1.0 / (60 + rank)) DESC LIMIT 10
"""
_OF_USER: Final = "(SELECT * FROM user_texts WHERE user_id = $3) AS texts"
_QUERIES: Final = {
    ALL_WORDS: "plainto_tsquery('english', $2)",
    ANY_WORD: "CAST(replace(plainto_tsquery('english', $2)::text, ' & ', ' | ') AS tsquery)",
}
_UNMATCHED: Final = """
SELECT avg(((SELECT count(*) FROM texts WHERE words @@ plainto_tsquery('english', q)) = 0)::int)
FROM unnest($1::text[]) AS q
"""

Arguments: TypeAlias = Callable[[str], tuple[str, ...]]
"""What a statement takes for a question, after its vector."""


class Table:
    """The filled table. `ef` is `hnsw.ef_search` for vector searches."""

    def __init__(self, runner: asyncio.Runner, pool: Any, material: Material) -> None:
        self._runner, self._pool, self._material = runner, pool, material
        self.ef = DEFAULT_EF
        self.contender = Contender(
            hybrid=self._hybrid("texts", lambda text: (text,)),
            vector={NAME: self._timed(_NEAREST, lambda _: ())},
            of_user=self._hybrid(_OF_USER, lambda text: (text, material.users.asker(text))),
            store={NAME: self._store},
        )

    def unmatched(self, questions: Sequence[str]) -> float:
        """The share of the questions of which no text has all words."""
        return float(self._runner.run(self._pool.fetchval(_UNMATCHED, questions)))

    def _hybrid(self, rows: str, arguments: Arguments) -> dict[str, Search]:
        return {
            name: self._timed(_HYBRID.format(rows=rows, query=query), arguments)
            for name, query in _QUERIES.items()
        }

    def _timed(self, statement: str, arguments: Arguments) -> Search:
        server = self._material.folder / FOLDER
        search = partial(self._search, statement, arguments)
        return with_cpu(search, lambda: cpu_s_of(processes_below(server)))

    def _search(
        self, statement: str, arguments: Arguments, questions: Sequence[str], clients: int
    ) -> Answers:
        hits = {}

        async def search(text: str) -> None:
            (vector,) = self._material.embed([text])
            rows = await self._pool.fetch(statement, vector, *arguments(text))
            hits[text] = [row[0] for row in rows]

        self._runner.run(self._set_ef(self.ef if statement == _NEAREST else DEFAULT_EF))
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
    for user, texts in material.users.texts.items():
        own = [(*each, user) for each in zip(texts, material.embed(texts), strict=True)]
        columns = ["content", "embedding", "user_id"]
        await pool.copy_records_to_table("user_texts", records=own, columns=columns)
    await pool.execute(_INDEXES)
    return pool

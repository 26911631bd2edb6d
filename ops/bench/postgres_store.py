"""Comparison: the PostgresStore of LangGraph."""

from __future__ import annotations

import asyncio
import importlib
import importlib.util
import json
import time
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager
from pathlib import Path
from typing import Any, Final

import asyncpg
from pgvector.asyncpg import register_vector

from ops.bench.chroma import BaselineMissing
from ops.bench.pgvector_table import BUILD_MEMORY
from ops.bench.result import Timing
from ops.bench.synthetic import Vectors
from storage.postgres.data_folder import DATABASE, ROLE
from storage.postgres.embedded import PORT

SPACE: Final = ("bench",)
INDEX: Final = "store_vectors_embedding_idx"


class GraphStore:
    """A store with a vector index over the field `text`."""

    def __init__(self, sockets: Path, store: Any, put: Callable[..., Any]) -> None:
        self._sockets = sockets
        self._store = store
        self._put = put

    def fill(self, texts: Sequence[str], vectors: Vectors) -> None:
        """Load many texts: COPY into the tables of the store, then build its index."""
        asyncio.run(_fill(self._sockets, texts, vectors))

    def batch(self, texts: Sequence[tuple[int, str]], size: int) -> Timing:
        """Store texts in batches of `size`; returns the timing."""
        latencies = []
        begun = time.perf_counter()
        for start in range(0, len(texts), size):
            one = time.perf_counter()
            self._store.batch(
                [
                    self._put(SPACE, str(place), {"text": text})
                    for place, text in texts[start : start + size]
                ]
            )
            latencies.append(time.perf_counter() - one)
        return Timing(tuple(latencies), time.perf_counter() - begun, size)


@contextmanager
def open_graph_store(
    sockets: Path, vectors: Vectors, content: Callable[[int], str]
) -> Iterator[GraphStore]:
    """A store whose embedding function looks vectors up. Raises BaselineMissing."""
    with open_postgres_store(sockets, vectors, content) as (store, put):
        yield GraphStore(sockets, store, put)


@contextmanager
def open_postgres_store(
    sockets: Path, vectors: Vectors, content: Callable[[int], str]
) -> Iterator[tuple[Any, Callable[..., Any]]]:
    """A PostgresStore and LangGraph's `PutOp` class. Raises BaselineMissing."""
    postgres = _package("langgraph.store.postgres")
    base = importlib.import_module("langgraph.store.base")
    known = _known(vectors, content)

    def embed(texts: Sequence[str]) -> list[list[float]]:
        return [known[text] for text in texts]

    index = {"dims": vectors.shape[1], "embed": embed, "fields": ["text"]}
    with postgres.PostgresStore.from_conn_string(_address(sockets), index=index) as store:
        store.setup()
        yield store, base.PutOp


@asynccontextmanager
async def open_asyncio_store(
    sockets: Path, vectors: Vectors, content: Callable[[int], str]
) -> AsyncIterator[Any]:
    """The same store for asyncio, which batches concurrent puts."""
    postgres = _package("langgraph.store.postgres")
    known = _known(vectors, content)

    async def embed(texts: Sequence[str]) -> list[list[float]]:
        return [known[text] for text in texts]

    index = {"dims": vectors.shape[1], "embed": embed, "fields": ["text"]}
    async with postgres.AsyncPostgresStore.from_conn_string(
        _address(sockets), index=index
    ) as store:
        await store.setup()
        yield store


def _package(name: str) -> Any:
    if importlib.util.find_spec(name) is None:
        raise BaselineMissing("the package langgraph-checkpoint-postgres is not installed")
    return importlib.import_module(name)


def _known(vectors: Vectors, content: Callable[[int], str]) -> dict[str, list[float]]:
    return {content(place): row.tolist() for place, row in enumerate(vectors)}


def _address(sockets: Path) -> str:
    return f"host={sockets} port={PORT} user={ROLE} dbname={DATABASE}"


async def _fill(sockets: Path, texts: Sequence[str], vectors: Vectors) -> None:
    place = {"host": str(sockets), "port": PORT, "user": ROLE, "database": DATABASE}
    connection = await asyncpg.connect(**place)
    try:
        await register_vector(connection)
        async with connection.transaction():
            made = await connection.fetchval(
                "SELECT indexdef FROM pg_indexes WHERE indexname = $1", INDEX
            )
            await connection.execute(f"DROP INDEX {INDEX}")
            space = ".".join(SPACE)
            values = [
                (space, f"base {place}", json.dumps({"text": text}))
                for place, text in enumerate(texts)
            ]
            await connection.copy_records_to_table(
                "store", records=values, columns=["prefix", "key", "value"]
            )
            rows = [
                (space, f"base {place}", "text", vector) for place, vector in enumerate(vectors)
            ]
            await connection.copy_records_to_table(
                "store_vectors", records=rows, columns=["prefix", "key", "field_name", "embedding"]
            )
            await connection.execute(f"SET LOCAL maintenance_work_mem = '{BUILD_MEMORY}'")
            await connection.execute(made)
    finally:
        await connection.close()

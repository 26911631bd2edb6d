"""Comparison: the PostgresStore of LangGraph."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager
from pathlib import Path
from typing import Any

from ops.bench.baselines import import_baseline
from ops.bench.peer_postgres import conninfo
from ops.bench.synthetic import Vectors


@contextmanager
def open_postgres_store(
    sockets: Path, vectors: Vectors, content: Callable[[int], str]
) -> Iterator[tuple[Any, Callable[..., Any]]]:
    """A PostgresStore and LangGraph's `PutOp` class. Raises BaselineMissing."""
    postgres = _package("langgraph.store.postgres")
    base = _package("langgraph.store.base")
    known = _known(vectors, content)

    def embed(texts: Sequence[str]) -> list[list[float]]:
        return [known[text] for text in texts]

    index = {"dims": vectors.shape[1], "embed": embed, "fields": ["text"]}
    with postgres.PostgresStore.from_conn_string(conninfo(sockets), index=index) as store:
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
        conninfo(sockets), index=index
    ) as store:
        await store.setup()
        yield store


def _package(name: str) -> Any:
    return import_baseline(name, "langgraph-checkpoint-postgres")


def _known(vectors: Vectors, content: Callable[[int], str]) -> dict[str, list[float]]:
    return {content(place): row.tolist() for place, row in enumerate(vectors)}

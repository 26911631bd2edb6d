"""Speed of the LangGraph store adapter, compared with LangGraph's PostgresStore and InMemoryStore.

All stores get the same calls on the same values in one run: from one thread, and puts also from 16
tasks of an event loop. The node embeds the texts; the other stores look up precomputed vectors,
at no cost.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any, Final

from langgraph.store.base import PutOp
from langgraph.store.memory import InMemoryStore
from rich.console import Console

from mnemesh.adapters.langgraph import MnemeshStore
from mnemesh.client import BlockingClient
from ops.bench import synthetic
from ops.bench.bench_node import on_a_node
from ops.bench.peer_postgres import baseline_server
from ops.bench.postgres_store import open_asyncio_store, open_postgres_store
from ops.bench.request_load import by_tasks
from ops.bench.result import Result, Timing
from ops.bench.synthetic import DIMENSION, content
from ops.mesh.nodes import Node

TOTAL: Final = 10_000
USERS: Final = 100
BATCH: Final = 100  # items per batch
AGAIN: Final = 10
"""Batches that are put again."""
ASKED: Final = 500  # gets, and searches
SINGLE: Final = 200
"""Items that are put one by one, first as inserts and then as updates."""
TASKS: Final = 16
AT_ONCE: Final = 1_600
"""Items that the concurrent tasks put in total."""

Row = tuple[tuple[str, ...], str, dict[str, Any]]


def run(console: Console, size: int = TOTAL) -> int:
    """Run the benchmark on a new node; returns the exit code."""
    return on_a_node("store", "PostgresStore", 2 * size, partial(_measure, size), console)


def _row(place: int) -> Row:
    """The item with this index, in the namespace of its user."""
    value = {"text": content(place), "subject": place % 997, "open": place % 2 == 0}
    return ("users", f"user {place % USERS}", "notes"), f"note {place}", value


def _changed(row: Row) -> Row:
    """The item with another value and the same text."""
    namespace, key, value = row
    return namespace, key, value | {"open": None}


def _puts(rows: Iterable[Row]) -> list[PutOp]:
    return [PutOp(*row) for row in rows]


def _measure(size: int, node: Node, result: Result, console: Console) -> None:
    vectors = synthetic.corpus(size + SINGLE + AT_ONCE, DIMENSION)
    known = {content(place): row.tolist() for place, row in enumerate(vectors)}
    index: Any = {
        "dims": DIMENSION,
        "embed": lambda texts: [known[text] for text in texts],
        "fields": ["text"],
    }
    result.figures |= {"items": size, "namespaces": USERS}
    taken: dict[str, dict[str, Timing]] = {}

    async def by_postgres_store(sockets: Path) -> Timing:
        async with open_asyncio_store(sockets, vectors, content) as store:
            return await _put_at_once(store, size)

    async def by_node() -> Timing:
        async with MnemeshStore(node.workspace, fields=["text"]) as store:
            return await _put_at_once(store, size)

    with baseline_server(node.workspace.parent) as sockets:
        console.print(f"{size:,} items in PostgresStore ...")
        with open_postgres_store(sockets, vectors, content) as (store, _):
            taken["PostgresStore"] = _time_operations(store, size)
        at_once = asyncio.run(by_postgres_store(sockets))
    console.print("the same in InMemoryStore ...")
    taken["InMemoryStore"] = _time_operations(InMemoryStore(index=index), size)
    console.print("the same on the node ...")
    with MnemeshStore(node.workspace, fields=["text"]) as store:
        own = taken["mnemesh"] = _time_operations(store, size)
    result.compare("put", TASKS, asyncio.run(by_node()), at_once)
    for name, timing in own.items():
        result.compare(name, 1, timing, taken["PostgresStore"][name])
        in_memory = taken["InMemoryStore"][name]
        result.figures[f"{name.replace(' ', '_')}_in_memory_p95_ms"] = in_memory.percentile(95)
    with BlockingClient(node.workspace) as client:
        ids = [item.id for item in client.search_items(limit=ASKED)]
        read = _timed(client.get, [(each,) for each in ids])
        recall = _timed(lambda text: client.recall(text), [(each,) for each in _texts(size)])
    result.compare("memory by id", 1, read, None)
    result.compare("recall by text", 1, recall, None)
    _limits(result, taken, read, recall)


def _limits(
    result: Result, taken: Mapping[str, Mapping[str, Timing]], read: Timing, recall: Timing
) -> None:
    own, peer = taken["mnemesh"], taken["PostgresStore"]
    get = own["get"].percentile(95) / read.percentile(95)
    put = own["put in batches"].rate / peer["put in batches"].rate
    search = own["search with filter"].percentile(95) / recall.percentile(95)
    spaces = own["list namespaces"].percentile(95)
    result.check("get_by_memory_get", "p95 of get by that of a memory by id", get, "<=", 2)
    result.check("put_by_postgres_store", "row `put in batches` by PostgresStore", put, ">=", 2)
    result.check("search_by_recall", "p95 of a filtered search by a recall", search, "<=", 1.5)
    result.check("namespaces_ms", "p95 of a list of all namespaces, ms", spaces, "<=", 20)
    result.notes.append(
        f"The limit for puts is that of batches of {BATCH}. A single put has none: it reads the "
        "key, embeds the text, writes a history, and waits for the disk alone."
    )


def _texts(size: int) -> list[str]:
    return [content(number * 7 % size) for number in range(ASKED)]


def _time_operations(store: Any, size: int) -> dict[str, Timing]:
    """Fill a store and query it; returns the timing of each operation."""
    rows = [_row(place) for place in range(size)]
    groups = [rows[first : first + BATCH] for first in range(0, size, BATCH)]
    extra = [_row(size + number) for number in range(SINGLE)]
    asked = [rows[number * 7 % size] for number in range(ASKED)]
    texts = _texts(size)

    def search(prefix: tuple[str, ...], text: str, **options: Any) -> None:
        assert store.search(prefix, query=text, limit=10, **options)

    return {
        "put in batches": _timed(store.batch, [(_puts(each),) for each in groups], BATCH),
        "put again in batches": _timed(
            store.batch, [(_puts(map(_changed, each)),) for each in groups[:AGAIN]], BATCH
        ),
        "put": _timed(store.put, extra),
        "put again": _timed(store.put, [_changed(row) for row in extra]),
        "get": _timed(store.get, [(space, key) for space, key, _ in asked]),
        "search with filter": _timed(
            partial(search, filter={"open": True}),
            [((*_row(number * 2)[0][:2],), text) for number, text in enumerate(texts)],
        ),
        "search of everything": _timed(
            partial(search, filter={"open": True}), [((), text) for text in texts[: ASKED // 10]]
        ),
        "list namespaces": _timed(partial(store.list_namespaces, limit=USERS), [()] * 50),
    }


async def _put_at_once(store: Any, size: int) -> Timing:
    async def put(row: Row) -> None:
        await store.aput(*row)

    rows = [_row(size + SINGLE + number) for number in range(AT_ONCE)]
    return await by_tasks(put, rows, TASKS)


def _timed(call: Callable[..., Any], arguments: Sequence[tuple[Any, ...]], per: int = 1) -> Timing:
    """Time `call` with each tuple of arguments, sequentially; `per` is the items per call."""
    latencies = []
    begun = time.perf_counter()
    for given in arguments:
        one = time.perf_counter()
        call(*given)
        latencies.append(time.perf_counter() - one)
    return Timing(tuple(latencies), time.perf_counter() - begun, per)

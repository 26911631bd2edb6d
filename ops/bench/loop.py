"""Delay of the event loop while the hot graph is written.

A task that sleeps for 2 ms measures its delay during recalls and one kind of write: inserts,
evictions, rebuilds, snapshots. The same task in an idle process is the control; the limits apply to
the difference.
"""

from __future__ import annotations

import gc
import shutil
import tempfile
import time
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path
from typing import Final

import trio
from rich.console import Console

from node.search.query_batcher import QueryBatcher
from ops.bench import hot_graphs
from ops.bench.hot_graphs import DIM, SIZE, TOP, Vectors
from ops.bench.loop_delay import control, sleep_and_measure
from ops.bench.result import Result, Timing
from storage.hot.graph import HotGraph
from storage.hot.searcher import VectorQuery
from storage.hot.settings import HotSettings
from storage.hot.snapshot import SnapshotFolder, SnapshotOwner, SnapshotStamp

SECONDS: Final = 20.0
"""Duration in seconds of the measurement for each kind of write."""
QUIET_S: Final = 5.0
P999_MS: Final = 20.0
MAX_MS: Final = 100.0
BATCH: Final = 50
NEW: Final = 20_000  # vectors inserted meanwhile
IDLE: Final = 2**62
"""A timestamp in ms so late that every memory counts as idle."""


def run(console: Console, size: int = SIZE, seconds: float = SECONDS) -> int:
    """Run the benchmark; returns the exit code."""
    result = Result("loop")
    folder = Path(tempfile.mkdtemp(prefix="mnb-"))
    try:
        _measure(console, size, seconds, folder, result)
    finally:
        shutil.rmtree(folder, ignore_errors=True)
    result.show(console, "control")
    return 0 if result.ok else 1


def _measure(console: Console, size: int, seconds: float, folder: Path, result: Result) -> None:
    console.print(f"{size:,} x {DIM} residents ...")
    settings = HotSettings(ceiling=size, idle_ms=1, index="graph")  # links make the slower writes
    graph = HotGraph(DIM, settings, hot_graphs.now_ms)
    hot_graphs.fill(graph, range(size), hot_graphs.make_vectors(size))
    gc.collect()
    gc.freeze()
    fresh = hot_graphs.make_vectors(NEW, seed=9)
    snapshots = SnapshotFolder(folder, SnapshotOwner(b"b" * 16, "bench", DIM, 1))
    work: dict[str, Callable[[], Awaitable[object]]] = {
        "quiet": _rest,
        "ingesting": lambda: _ingest(graph, fresh),
        "evicting": lambda: _in_thread(lambda: _evict(graph, fresh)),
        "rebuilding": lambda: _in_thread(graph.rebuild),
        "writing the snapshot": lambda: _in_thread(
            lambda: snapshots.write(graph, SnapshotStamp("bench", 1, 0, 0, 0))
        ),
    }
    own: list[float] = []
    other: list[float] = []
    for name, step in work.items():
        length = QUIET_S if name == "quiet" else seconds
        with control(length) as alone:
            delays, turns = trio.run(_watched, graph, fresh, step, length)
        timing, peer = Timing(tuple(delays), length), Timing(tuple(alone), length)
        result.compare(name, 1, timing, peer)
        key = name.replace(" ", "_")
        result.figures[f"{key}_turns"] = turns
        for percent in (99.9, 100):
            difference = timing.percentile(percent) - peer.percentile(percent)
            result.figures[f"{key}_p{percent:g}_difference_ms"] = round(difference, 2)
        if name != "quiet":
            own += delays
            other += alone
    timing, peer = Timing(tuple(own), 4 * seconds), Timing(tuple(other), 4 * seconds)
    for figure, what, percent, most in (
        ("p99_9_ms", "delay beyond the control's, 99.9 %", 99.9, P999_MS),
        ("max_ms", "longest delay beyond the control's", 100, MAX_MS),
    ):
        difference = timing.percentile(percent) - peer.percentile(percent)
        result.check(figure, what, difference, "<=", most)
        result.figures[f"{figure}_control"] = round(peer.percentile(percent), 2)
    result.figures["memories"] = size
    result.notes.append("The figures are the delays of a task that sleeps for 2 ms.")


async def _watched(
    graph: HotGraph, queries: Vectors, step: Callable[[], Awaitable[object]], seconds: float
) -> tuple[list[float], int]:
    """The delays of the sleeping task, and how often `step` completed."""
    delays: list[float] = []
    turns = 0
    batcher = QueryBatcher(graph)

    async def recall(first: int) -> None:
        at = first
        while True:
            await batcher.search(VectorQuery(queries[at % len(queries)], 3 * TOP))
            at += 1
            await trio.sleep(0.005)

    with trio.move_on_after(seconds):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(sleep_and_measure, delays)
            for first in range(4):
                nursery.start_soon(recall, first * 1_000)
            while True:
                await step()
                turns += 1
    return delays, turns


async def _ingest(graph: HotGraph, vectors: Vectors) -> None:
    """Insert four single memories and a batch, on the loop or in a thread as `Residency` does."""
    start = time.time_ns()
    at = start % (len(vectors) - BATCH)
    numbers = range(start, start + BATCH)
    for n in range(4):
        one = [hot_graphs.make_resident(start + 1_000 + n)]
        if graph.reuses_slots():
            await _in_thread(partial(graph.insert, one, vectors[at : at + 1]))
        else:
            graph.insert(one, vectors[at : at + 1])
            await trio.lowlevel.checkpoint()
    await _in_thread(
        lambda: graph.insert(
            [hot_graphs.make_resident(n) for n in numbers], vectors[at : at + BATCH]
        )
    )


def _evict(graph: HotGraph, vectors: Vectors) -> None:
    """Evict one batch of memories and insert as many new ones."""
    left = graph.evict(graph.plan_eviction(IDLE))
    numbers = range(start := time.time_ns(), start + left)
    graph.insert([hot_graphs.make_resident(n) for n in numbers], vectors[:left])


async def _rest() -> None:
    await trio.sleep(1)


async def _in_thread(work: Callable[[], object]) -> None:
    await trio.to_thread.run_sync(work)

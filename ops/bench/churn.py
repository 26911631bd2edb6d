"""Replaces half of the hot graph 20 times: recall@10, RSS and snapshot size must stay stable.

Of the removed memories 5 % are forgotten, which overwrites their slots, the others evicted. At the
end the recall is compared with that of a new graph of the same memories.
"""

from __future__ import annotations

import shutil
import tempfile
from pathlib import Path
from typing import Final

import numpy as np
from rich.console import Console

from ops.bench import hot_graphs
from ops.bench.hot_graphs import DIM, SIZE, TOP, Vectors, id_of, number_of
from ops.bench.result import Result
from storage.hot.graph import HotGraph
from storage.hot.snapshot import SnapshotFolder, SnapshotOwner, SnapshotStamp

ROUNDS: Final = 20  # in each, half of the vectors are replaced
QUERIES: Final = 1_000
FORGOTTEN: Final = 0.05  # share of the removed vectors that is forgotten, not evicted
RECALL: Final = 0.97  # minimum recall@10, relative to a newly built graph
FLAT: Final = 1.05  # maximum RSS and snapshot size of the last round, relative to the third
SETTLED: Final = 3
"""The round that later ones are compared with."""


def run(console: Console, size: int = SIZE) -> int:
    """Run the benchmark; returns the exit code."""
    result = Result("churn")
    folder = Path(tempfile.mkdtemp(prefix="mnb-"))
    try:
        _measure(console, size, folder, result)
    finally:
        shutil.rmtree(folder, ignore_errors=True)
    result.show(console, "-")
    return 0 if result.ok else 1


def _measure(console: Console, size: int, folder: Path, result: Result) -> None:
    rng = np.random.default_rng(5)
    snapshots = SnapshotFolder(folder, SnapshotOwner(b"b" * 16, "bench", DIM, 1))
    graph = hot_graphs.make_graph("graph")  # a flat index has nothing that could wear
    vectors = hot_graphs.make_vectors(size)
    console.print(f"{size:,} x {DIM}; {ROUNDS} rounds of {size // 2:,} out and in ...")
    result.figures["fill_per_s"] = round(hot_graphs.fill(graph, range(size), vectors), 1)
    numbers = np.arange(size)
    sizes, memory, rates, rebuilds = [], [], [], 0
    for turn in range(1, ROUNDS + 1):
        order = rng.permutation(size)
        leaving = order[: size // 2]
        gone = [id_of(int(numbers[row])) for row in leaving]
        kept = int(FORGOTTEN * len(gone))
        graph.forget(gone[:kept])
        graph.evict(gone[kept:])
        fresh = range(size * 2 * turn, size * 2 * turn + len(leaving))
        vectors[leaving] = hot_graphs.make_vectors(len(leaving), seed=100 + turn)
        numbers[leaving] = fresh
        rates.append(hot_graphs.fill(graph, fresh, vectors[leaving]))
        if graph.needs_rebuild():
            graph.rebuild()
            rebuilds += 1
        sizes.append(snapshots.write(graph, SnapshotStamp("bench", turn, 0, 0, 0)).size)
        memory.append(hot_graphs.resident_mib())
        console.print(
            f"round {turn:2}: {rates[-1]:,.0f} in a second, {memory[-1]:,.0f} MiB, "
            f"file {sizes[-1] / 2**20:,.1f} MiB",
            highlight=False,
        )
    residents = [number_of(each.id) for each in graph.residents()]
    result.check(
        "lost", "memories missing or duplicated at the end", _lost(residents, numbers), "==", 0
    )
    queries = hot_graphs.make_vectors(QUERIES, seed=2)
    best = hot_graphs.nearest(vectors, queries)
    recall, strangers = _recall(graph, queries, best, numbers)
    rebuilt = hot_graphs.make_graph("graph")
    hot_graphs.fill(rebuilt, range(size), vectors)
    fresh_recall, _ = _recall(rebuilt, queries, best, np.arange(size))
    result.figures |= {
        "recall": round(recall, 4),
        "recall_fresh": round(fresh_recall, 4),
        "rebuilds": rebuilds,
        "inserts_per_s": round(float(np.median(rates)), 1),
        "memories": size,
    }
    result.check(
        "kept_recall", "recall@10 to that of a fresh build", recall / fresh_recall, ">=", RECALL
    )
    result.check("strangers", "hits of removed memories", strangers, "==", 0)
    result.check(
        "memory", "RSS of the last round to the third", memory[-1] / memory[SETTLED - 1], "<=", FLAT
    )
    result.check(
        "file",
        "snapshot of the last round to the third",
        sizes[-1] / sizes[SETTLED - 1],
        "<=",
        FLAT,
    )


def _lost(residents: list[int], numbers: np.ndarray) -> int:
    wanted = set(numbers.tolist())
    return len(wanted ^ set(residents)) + len(residents) - len(set(residents))


def _recall(
    graph: HotGraph, queries: Vectors, best: list[set[int]], numbers: np.ndarray
) -> tuple[float, int]:
    """recall@10, and hits of memories that are not among `numbers`."""
    row_of = {int(number): row for row, number in enumerate(numbers)}
    found = strangers = 0
    for query, wanted in zip(queries, best, strict=True):
        rows = [row_of.get(number_of(hit.resident.id)) for hit in graph.search(query, TOP)]
        strangers += rows.count(None)
        found += len(wanted & {row for row in rows if row is not None})
    return found / (TOP * len(queries)), strangers

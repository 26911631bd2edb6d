"""Replaces half of a hot graph 20 times: recall@10, RSS and snapshot size should stay stable.

Of the removed memories 5 % are forgotten, which overwrites their slots, and the others are evicted.
At the end the recall is compared with that of a new graph of the same memories.
"""

from __future__ import annotations

import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import numpy as np
import psutil
from rich.console import Console

from ops.bench.real_corpus import TOP
from ops.bench.result import Result
from ops.bench.synthetic import DIMENSION, Vectors, clustered
from storage.hot.graph import HotGraph
from storage.hot.settings import HotSettings
from storage.hot.snapshot import SnapshotFolder, SnapshotOwner, SnapshotStamp
from storage.model import MemoryKind, Resident, Visibility

ROUNDS: Final = 20
QUERIES: Final = 1_000
BATCH: Final = 1_000
FORGOTTEN: Final = 0.05
SETTLED: Final = 3
"""The round that the last one is compared with."""
FLAT: Final = 1.05


def measure(size: int, result: Result, console: Console) -> None:
    """Add the figures of a graph with `size` memories."""
    console.print(f"churn: {ROUNDS} rounds of {size // 2:,} out and in ...", highlight=False)
    rng, numbers, vectors = np.random.default_rng(5), np.arange(size), clustered(size, seed=1)
    graph, files, memory = _graph_of(numbers, vectors), [], []
    with tempfile.TemporaryDirectory(prefix="mnb-") as folder:
        snapshots = SnapshotFolder(Path(folder), SnapshotOwner(b"b" * 16, "bench", DIMENSION, 1))
        for turn in range(1, ROUNDS + 1):
            leaving = rng.permutation(size)[: size // 2]
            gone, forgotten = _ids(numbers[leaving]), int(FORGOTTEN * len(leaving))
            graph.forget(gone[:forgotten])
            graph.evict(gone[forgotten:])
            numbers[leaving] = size * turn + np.arange(len(leaving))
            vectors[leaving] = clustered(len(leaving), seed=100 + turn)
            _insert(graph, numbers[leaving], vectors[leaving])
            if graph.needs_rebuild():
                graph.rebuild()
            files.append(snapshots.write(graph, SnapshotStamp("bench", turn, 0, 0, 0)).size)
            memory.append(psutil.Process().memory_info().rss)
    ids, residents = _ids(numbers), [each.id for each in graph.residents()]
    lost = len({*ids} ^ {*residents}) + len(residents) - len({*residents})
    result.check("churn_lost", "memories missing or duplicated at the end", lost, "==", 0)
    recall, strangers = _recall(graph, ids, vectors)
    fresh, _ = _recall(_graph_of(numbers, vectors), ids, vectors)
    result.check("churn_strangers", "hits of removed memories", strangers, "==", 0)
    result.aim("churn_recall", "recall@10, by that of a new graph", recall / fresh, ">=", 0.97)
    for name, sizes in (("memory", memory), ("snapshot", files)):
        what = f"{name} after the last round, by that after the third"
        result.aim(f"churn_{name}", what, sizes[-1] / sizes[SETTLED - 1], "<=", FLAT)


def _ids(numbers: np.ndarray) -> list[bytes]:
    return [number.to_bytes(16, "big") for number in numbers.tolist()]


def _graph_of(numbers: np.ndarray, vectors: Vectors) -> HotGraph:
    """A linked graph, since a flat index has nothing that could wear."""
    graph = HotGraph(DIMENSION, HotSettings(ceiling=2 * len(numbers), index="graph"), lambda: 0)
    _insert(graph, numbers, vectors)
    return graph


def _insert(graph: HotGraph, numbers: np.ndarray, vectors: Vectors) -> None:
    kind, visibility, said = MemoryKind.CELL, Visibility.GLOBAL, "what somebody said " * 5
    for start in range(0, len(numbers), BATCH):
        ids = _ids(numbers[start : start + BATCH])
        residents = [Resident(x, kind, bytes(16), None, visibility, said + x.hex(), 0) for x in ids]
        graph.insert(residents, vectors[start : start + BATCH])


def _recall(graph: HotGraph, ids: Sequence[bytes], vectors: Vectors) -> tuple[float, int]:
    """recall@10, and the number of hits that are not among `ids`."""
    known, found, strangers = {*ids}, 0, 0
    for query in clustered(QUERIES, seed=2):
        hits = {hit.resident.id for hit in graph.search(query, TOP)}
        found += len(hits & {ids[row] for row in np.argpartition(vectors @ query, -TOP)[-TOP:]})
        strangers += len(hits - known)
    return found / (TOP * QUERIES), strangers

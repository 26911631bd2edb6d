"""Synthetic vectors and hot graphs for benchmarks.

The vectors form 1000 clusters in a space of 24 dimensions, which is rotated into 256 with some
noise. They are rounded to half precision, as the tables store them.
"""

from __future__ import annotations

import resource
import time
from pathlib import Path
from typing import Final

import numpy as np
from numpy.typing import NDArray

from storage.hot.graph import HotGraph
from storage.hot.settings import HotSettings, IndexChoice
from storage.model import MemoryKind, Resident, Visibility

DIM: Final = 256
SIZE: Final = 100_000  # vectors
TOP: Final = 10  # neighbours of a query
_LATENT: Final = 24  # dimensions in which the clusters lie
_SUBJECTS: Final = 1_000  # clusters
_NOISE: Final = 0.05  # standard deviation of each component

Vectors = NDArray[np.float32]


def now_ms() -> int:
    """The wall clock in milliseconds."""
    return time.time_ns() // 1_000_000


def make_vectors(count: int, seed: int = 1) -> Vectors:
    """Unit vectors of shape (count, DIM); the clusters are the same for every seed."""
    shape = np.random.default_rng(7)
    turn = shape.normal(size=(_LATENT, DIM)).astype(np.float32) / np.float32(_LATENT**0.5)
    centres = shape.normal(size=(_SUBJECTS, _LATENT)).astype(np.float32)
    rng = np.random.default_rng(seed)
    made = np.empty((count, DIM), np.float32)
    for start in range(0, count, 10_000):
        part = made[start : start + 10_000]
        latent = centres[rng.integers(_SUBJECTS, size=len(part))]
        latent = latent + 0.5 * rng.normal(size=latent.shape).astype(np.float32)
        part[:] = latent @ turn + _NOISE * rng.normal(size=part.shape).astype(np.float32)
        part /= np.linalg.norm(part, axis=1, keepdims=True)
        part[:] = part.astype(np.float16)
    return made


def id_of(number: int) -> bytes:
    """The id of the memory with this number."""
    return number.to_bytes(16, "big")


def number_of(memory_id: bytes) -> int:
    """The number of the memory with this id."""
    return int.from_bytes(memory_id, "big")


def make_resident(number: int, agent: int = 0) -> Resident:
    """A memory with a text of about 120 characters."""
    return Resident(
        id=id_of(number),
        kind=MemoryKind.CELL,
        agent_id=id_of(agent),
        project_id=None,
        visibility=Visibility.GLOBAL,
        content=f"memory {number}: " + "what a person said about a subject " * 3,
        created_ms=number,
    )


def make_graph(index: IndexChoice = "auto") -> HotGraph:
    """An empty graph with the settings of a node."""
    return HotGraph(DIM, HotSettings(ceiling=1_000_000, index=index), now_ms)


def fill(graph: HotGraph, numbers: range, vectors: Vectors, agents: int = 1) -> float:
    """Insert memories with their vectors; returns inserts per second."""
    begun = time.perf_counter()
    for start in range(0, len(numbers), 1_000):
        part = numbers[start : start + 1_000]
        graph.insert(
            [make_resident(n, n % agents) for n in part], vectors[start : start + len(part)]
        )
    return len(numbers) / (time.perf_counter() - begun)


def nearest(vectors: Vectors, queries: Vectors, k: int = TOP) -> list[set[int]]:
    """The row indexes of the k nearest vectors of each query, by brute force."""
    found: list[set[int]] = []
    k = min(k, len(vectors) - 1)
    for start in range(0, len(queries), 100):
        scores = queries[start : start + 100] @ vectors.T
        found += [set(row.tolist()) for row in np.argpartition(-scores, k, axis=1)[:, :k]]
    return found


def resident_mib() -> float:
    """The current RSS of this process, in MiB."""
    pages = int(Path("/proc/self/statm").read_text(encoding="ascii").split()[1])
    return pages * resource.getpagesize() / 2**20

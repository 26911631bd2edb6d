"""The centroids of the clusters of shared memories, by which a new memory joins its cluster.

Clusters exist for their summaries, so only memories that are shared with a project have one.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Collection, Sequence
from typing import Final

import numpy as np
import trio
from numpy.typing import NDArray

from storage.model import ProjectId
from storage.postgres.pool import Database
from storage.rows.search import cluster_rows
from storage.rows.search.cluster_rows import Cluster

COUNTED_ROWS: Final = 32_000
"""Member count up to which every `refresh` recounts the members, which takes milliseconds."""
MANY_CLUSTERS: Final = 2_048
"""Clusters in a group from which `ClusterRoutes.nearest` uses pivots (second-level centroids)."""
PROBED: Final = 16
"""Number of nearest pivots whose clusters `ClusterRoutes.nearest` compares (nprobe)."""
PIVOT_ROUNDS: Final = 2
"""Iterations of k-means that move the pivots."""


class ClusterRoutes:
    """An immutable snapshot of the cluster centroids of one embedding model.

    A group has the clusters of one project. In a group of many clusters each belongs to the nearest
    of some pivots, as in an inverted file, so that `nearest` compares a few hundred centroids
    instead of all.
    """

    def __init__(self, clusters: Sequence[Cluster] = ()) -> None:
        groups: dict[ProjectId | None, list[Cluster]] = {}
        for cluster in clusters:
            groups.setdefault(cluster.project_id, []).append(cluster)
        # The clusters of a group are contiguous, so that `nearest` copies nothing.
        self._groups: dict[ProjectId | None, slice] = {}
        ordered: list[Cluster] = []
        for group, members in groups.items():
            self._groups[group] = slice(len(ordered), len(ordered) + len(members))
            ordered += members
        self._ids = np.array([cluster.id for cluster in ordered], np.int64)
        matrix = np.stack([cluster.centroid for cluster in ordered]) if ordered else np.empty(0)
        lengths = np.linalg.norm(matrix, axis=-1, keepdims=True)
        self._units = (matrix / np.maximum(lengths, 1e-12)).astype(np.float32)
        self._pivots = {
            group: self._sort_by_pivot(part)
            for group, part in self._groups.items()
            if part.stop - part.start >= MANY_CLUSTERS
        }

    def __len__(self) -> int:
        return len(self._ids)

    def _sort_by_pivot(self, part: slice) -> tuple[NDArray[np.float32], NDArray[np.intp]]:
        """Sort a group's clusters by pivot; returns the pivots and their clusters' bounds."""
        own = self._units[part]
        pivots = own[:: len(own) // math.isqrt(len(own))]
        for _ in range(PIVOT_ROUNDS):
            sums = np.zeros_like(pivots)
            np.add.at(sums, np.argmax(own @ pivots.T, axis=1), own)
            lengths = np.linalg.norm(sums, axis=1, keepdims=True)
            pivots = sums / np.maximum(lengths, np.float32(1e-12))
        chosen = np.argmax(own @ pivots.T, axis=1)
        order = np.argsort(chosen, kind="stable")
        self._units[part], self._ids[part] = own[order], self._ids[part][order]
        bounds = np.searchsorted(chosen[order], np.arange(len(pivots) + 1)) + part.start
        return pivots, bounds

    def nearest(self, vectors: NDArray[np.float32], group: ProjectId | None) -> list[int] | None:
        """The nearest cluster of a group for each vector, shape (n, dim); None if it has none.

        With MANY_CLUSTERS or more, only the clusters of the PROBED nearest pivots are compared.
        """
        part = self._groups.get(group)
        if part is None:
            return None
        if group in self._pivots:
            places = self._around_pivots(vectors, *self._pivots[group])
        else:
            places = part.start + (self._units[part] @ vectors.T).argmax(axis=0)
        found: list[int] = self._ids[places].tolist()
        return found

    def _around_pivots(
        self, vectors: NDArray[np.float32], pivots: NDArray[np.float32], bounds: NDArray[np.intp]
    ) -> NDArray[np.intp]:
        """The index of each vector's nearest centroid, with one matrix product per probed pivot."""
        probed = np.argpartition(-(vectors @ pivots.T), PROBED, axis=1)[:, :PROBED]
        scores = np.full(probed.shape, -np.inf, np.float32)
        places = np.full(probed.shape, bounds[0], np.intp)
        for pivot in set(probed.ravel().tolist()):
            start, stop = bounds[pivot : pivot + 2]
            if start < stop:
                asking = np.nonzero(probed == pivot)
                cosines = vectors[asking[0]] @ self._units[start:stop].T
                scores[asking], places[asking] = cosines.max(axis=1), start + cosines.argmax(axis=1)
        best: NDArray[np.intp] = places[np.arange(len(vectors)), scores.argmax(axis=1)]
        return best


class Clusters:
    """The clean clusters of one embedding model, and how many members each has."""

    def __init__(self) -> None:
        self.routes = ClusterRoutes()
        self.rows: Counter[int] = Counter()
        """Members by cluster, as of `refresh` and `place`."""
        self._counted = 0
        self._placed = 0
        """Rows assigned to a cluster since the last full count."""
        self._known: dict[int, Cluster] = {}
        self._refreshing = trio.Lock()

    async def refresh(self, db: Database, model: str) -> None:
        """Read the clusters that changed.

        Above COUNTED_ROWS, members are recounted only when those assigned since the last count
        exceed half of the total, which amortises the cost.
        """
        async with self._refreshing:
            await self._read(db, model)
            if self._counted <= COUNTED_ROWS or self._placed > self._counted // 2:
                self.rows = Counter(await db.read(cluster_rows.member_counts, model))
                self._counted = self.rows.total()
                self._placed = 0
            self.routes = await trio.to_thread.run_sync(ClusterRoutes, list(self._known.values()))

    async def current(self, db: Database, model: str) -> list[Cluster]:
        """The clusters in id order, without the dirty ones."""
        async with self._refreshing:
            await self._read(db, model)
            return list(self._known.values())

    async def _read(self, db: Database, model: str) -> None:
        known = self._known
        clean, _ = await db.read(cluster_rows.routing, model, known)
        for each in clean:
            if each.id not in known or known[each.id].size != each.size:
                self.rows[each.id] = each.size
        self._known = {each.id: each for each in clean}

    def place(
        self, vectors: Sequence[NDArray[np.float32]], project_id: ProjectId | None
    ) -> Sequence[int | None]:
        """Assign new rows to the nearest clusters of the project that they are shared with."""
        found = self.routes.nearest(np.array(vectors), project_id) if project_id else None
        if found is None:
            return [None] * len(vectors)
        self.count_placed(found)
        return found

    def count_placed(self, clusters: Collection[int]) -> None:
        """Count one new row for each entry of `clusters`."""
        self.rows.update(clusters)
        self._placed += len(clusters)

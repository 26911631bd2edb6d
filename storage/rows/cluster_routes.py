"""Routes vector searches and new rows to clusters of similar vectors, as in an IVF index."""

from __future__ import annotations

import math
from collections.abc import Collection, Mapping, Sequence
from types import MappingProxyType
from typing import Final

import numpy as np
from numpy.typing import NDArray

from storage.model import ProjectId
from storage.rows.cluster_rows import Cluster

MANY_CLUSTERS: Final = 2_048
"""`nearest` uses pivots for groups with at least this many clusters."""
PROBED: Final = 16
"""Pivots whose clusters `nearest` compares."""
PIVOT_ROUNDS: Final = 2
"""Iterations of k-means that move the pivots."""


class ClusterRoutes:
    """The centroids of the clusters of one model at one moment; immutable.

    A group has the clusters of one project, or those of memories that are not shared. In a group of
    many clusters each belongs to the nearest of some pivots, as in an inverted file, so that
    `nearest` compares a few hundred centroids instead of all.

    `rows` counts the rows of each cluster, deleted ones included. Every search also reads the
    `dirty` clusters, and the rows of clusters above `newest`, which are younger than this object.
    """

    def __init__(
        self,
        clusters: Sequence[Cluster] = (),
        dirty: Collection[int] = (),
        rows: Mapping[int | None, int] = MappingProxyType({}),
    ) -> None:
        self.dirty = tuple(dirty)
        self.newest = max([*(cluster.id for cluster in clusters), *dirty], default=0)
        groups: dict[ProjectId | None, list[Cluster]] = {}
        for cluster in clusters:
            groups.setdefault(cluster.project_id, []).append(cluster)
        # The clusters of a group are contiguous, so that a search ranks a view and copies nothing.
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
        self._sizes = np.array([rows.get(each, 0) for each in self._ids.tolist()], np.int64)
        self._mean_size = max(1, int(self._sizes.mean())) if ordered else 1

    def __len__(self) -> int:
        return len(self._ids)

    def _sort_by_pivot(self, part: slice) -> tuple[NDArray[np.float32], NDArray[np.intp]]:
        """Sort the clusters of a group by pivot; the pivots, and the bounds of their clusters."""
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
        """The nearest cluster of a group for vectors of shape (n, dim); None while it has none.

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
        """One product for each pivot, with all vectors that probe it."""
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

    def near(
        self, vector: NDArray[np.float32], projects: Collection[ProjectId] | None, budget: int
    ) -> list[int]:
        """The dirty clusters, then the nearest of the readable groups, up to `budget` rows.

        The clusters without a project are always readable; `projects` None means all groups.
        """
        groups = list(self._groups) if projects is None else [None, *projects]
        readable = [self._groups[group] for group in groups if group in self._groups]
        if not readable:
            return list(self.dirty)
        distances = np.concatenate([-(self._units[part] @ vector) for part in readable])
        sizes = np.concatenate([self._sizes[part] for part in readable])
        ids = np.concatenate([self._ids[part] for part in readable])
        likely = 2 * budget // self._mean_size + 8
        first = _smallest(distances, likely)
        if len(first) < len(distances) and sizes[first].sum() < budget:
            first = np.arange(len(distances))
        order = first[np.argsort(distances[first], kind="stable")]
        enough = int(np.searchsorted(np.cumsum(sizes[order]), budget)) + 1
        return [*self.dirty, *ids[order[:enough]].tolist()]


def _smallest(values: NDArray[np.float32], count: int) -> NDArray[np.intp]:
    return np.argpartition(values, count)[:count] if count < len(values) else np.arange(len(values))

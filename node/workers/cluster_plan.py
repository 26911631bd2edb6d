"""Plans the clustering of vectors. Deterministic, no IO.

Clusters have about 64 members, so that a summary has one topic. A cluster of more than 128 is
split, then vectors around it move to their nearest cluster, as in the LIRE protocol of SPFresh
(Xu et al., 2023).
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import numpy as np
from numpy.typing import NDArray

Floats = NDArray[np.float32]
Places = NDArray[np.intp]
"""A cluster index for each vector."""

CLUSTER_SIZE: Final = 64
"""Target number of members of a new cluster."""
MAX_CLUSTER_SIZE: Final = 2 * CLUSTER_SIZE
"""Members above which a cluster is split."""
ROUNDS: Final = 6
"""Iterations of k-means."""
BLOCK: Final = 4_096
"""Vectors that are compared with all centroids per batch."""
PER_PARENT: Final = 8
"""Target number of child clusters per parent cluster."""


def normalize_rows(vectors: Floats) -> Floats:
    """Rows scaled to length 1; a zero row, which a centroid can be, stays zero."""
    lengths = np.linalg.norm(vectors, axis=1, keepdims=True)
    scaled: Floats = (vectors / np.maximum(lengths, 1e-12)).astype(np.float32)
    return scaled


def nearest(vectors: Floats, centroids: Floats) -> Places:
    """Index of the centroid with the largest cosine for each vector, shape (n,)."""
    directions = normalize_rows(centroids).T
    parts = [
        np.argmax(vectors[start : start + BLOCK] @ directions, axis=1)
        for start in range(0, len(vectors), BLOCK)
    ]
    return np.concatenate(parts) if parts else np.empty(0, np.intp)


def spherical_kmeans(vectors: Floats, count: int, seed: int = 0) -> Places:
    """The group of each vector by spherical k-means, shape (n,), from 0 to `count` - 1.

    Groups may be empty; equal vectors share one.
    """
    if count <= 1 or len(vectors) <= 1:
        return np.zeros(len(vectors), np.intp)
    directions = normalize_rows(vectors)
    rng = np.random.default_rng(seed)
    centroids = directions[rng.choice(len(vectors), min(count, len(vectors)), replace=False)]
    for _ in range(ROUNDS):
        chosen = nearest(directions, centroids)
        centroids = np.stack([directions[chosen == each].sum(axis=0) for each in np.unique(chosen)])
    return nearest(directions, centroids)


def plan_placing(vectors: Floats, centroids: Floats) -> tuple[Places, int]:
    """The cluster of each vector, shape (n,), and the number of new clusters.

    Indexes from `len(centroids)` on are new clusters, which are created when there is no cluster or
    at least MAX_CLUSTER_SIZE vectors per existing one.
    """
    existing = len(centroids)
    if len(vectors) >= MAX_CLUSTER_SIZE * max(existing, 1) or not existing:
        groups = spherical_kmeans(vectors, max(1, len(vectors) // CLUSTER_SIZE))
        used, dense = np.unique(groups, return_inverse=True)
        return dense.astype(np.intp) + existing, len(used)
    return nearest(vectors, centroids), 0


def plan_splitting(vectors: Floats) -> Places:
    """The part of each member of a large cluster, shape (n,); part 0 keeps the cluster.

    All are in part 0 when their vectors are equal.
    """
    groups = spherical_kmeans(vectors, max(2, round(len(vectors) / CLUSTER_SIZE)))
    used, dense = np.unique(groups, return_inverse=True)
    return dense.astype(np.intp) if len(used) > 1 else np.zeros(len(vectors), np.intp)


def plan_moves(
    vectors: Floats,
    own: Sequence[int],  # the id of each vector's current cluster
    centroids: dict[int, Floats],
    *,
    gain: float = 0.0,
    fewest: int = 1,
) -> dict[int, int]:
    """The new cluster of each vector that should move, by index of the vector.

    A vector moves when its cosine grows by more than `gain` and at least `fewest` vectors leave its
    cluster, so that repeated reassignment ends.
    """
    ids = list(centroids)
    columns = {each: column for column, each in enumerate(ids)}
    scores = vectors @ normalize_rows(np.stack([centroids[each] for each in ids])).T
    mine = np.array([columns[each] for each in own])
    rows = np.arange(len(vectors))
    best = np.argmax(scores, axis=1)
    leaving = scores[rows, best] - scores[rows, mine] > gain
    counts = np.bincount(mine[leaving], minlength=len(ids))
    leaving &= counts[mine] >= fewest
    return {int(row): ids[best[row]] for row in np.flatnonzero(leaving)}


def plan_parents(centroids: Floats) -> list[list[int]]:
    """Groups of clusters, by index, that get a common parent; a single cluster gets none."""
    if len(centroids) < 2:
        return []
    groups = spherical_kmeans(centroids, max(1, round(len(centroids) / PER_PARENT)))
    return [
        members
        for group in np.unique(groups)
        if len(members := np.flatnonzero(groups == group).tolist()) > 1
    ]

"""Which cluster a new memory joins, against ranking all of them."""

from __future__ import annotations

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from node.memory.clusters import MANY_CLUSTERS, ClusterRoutes
from storage.model import ProjectId
from storage.rows.search.cluster_rows import Cluster

DIM = 8
GROUPS: tuple[ProjectId | None, ...] = (None, b"p" * 16, b"q" * 16)


def made(seed: int, count: int) -> list[Cluster]:
    """Clusters of mixed groups."""
    rng = np.random.default_rng(seed)
    return [
        Cluster(
            place + 1,
            GROUPS[rng.integers(len(GROUPS))],
            rng.normal(size=DIM).astype(np.float32),
            int(rng.integers(1, 100)),
        )
        for place in range(count)
    ]


def ranked(
    clusters: list[Cluster], vector: np.ndarray, groups: frozenset[ProjectId | None]
) -> list[int]:
    cosines = {
        cluster.id: float(cluster.centroid @ vector) / float(np.linalg.norm(cluster.centroid))
        for cluster in clusters
        if cluster.project_id in groups
    }
    return sorted(cosines, key=lambda each: -cosines[each])


@given(seed=st.integers(0, 2**31), group=st.sampled_from(GROUPS))
def test_a_new_memory_belongs_to_the_nearest_cluster_of_its_group(
    seed: int, group: bytes | None
) -> None:
    clusters = made(seed, 40)
    vector = np.random.default_rng(seed + 1).normal(size=DIM).astype(np.float32)
    order = ranked(clusters, vector, frozenset([group]))
    assert ClusterRoutes(clusters).nearest(vector[None], group) == (order[:1] or None)


@pytest.mark.slow
def test_among_many_clusters_the_chosen_one_is_mostly_the_nearest() -> None:
    rng = np.random.default_rng(3)
    middles = rng.normal(size=(60, 32))
    centroids = middles[rng.integers(60, size=MANY_CLUSTERS)] + 0.5 * rng.normal(
        size=(MANY_CLUSTERS, 32)
    )
    clusters = [
        Cluster(place + 1, None, centroid.astype(np.float32), 64)
        for place, centroid in enumerate(centroids)
    ]
    routes = ClusterRoutes(clusters)
    vectors = middles[rng.integers(60, size=100)] + 0.5 * rng.normal(size=(100, 32))
    found = routes.nearest(vectors.astype(np.float32), None) or []
    hits = sum(
        cluster == ranked(clusters, vector, frozenset([None]))[0]
        for vector, cluster in zip(vectors.astype(np.float32), found, strict=True)
    )
    assert hits >= 80

"""Rows of `clusters`: groups of similar vectors, and their summaries.

Clusters form a tree: level 1 groups memories, level 2 groups clusters of level 1, and level 3 is a
level 2 cluster that has stayed unchanged. The members of a cluster are all shared with one
project, and it may have a summary: a memory of kind l1, l2 or beacon (level 1, 2 or 3) with the
text of the medoid. Members refer to their cluster by `embeddings.cluster_id`, clusters to their
parent by `parent_id`.

When a member is deleted or changed, triggers mark its cluster and the ancestors dirty and delete
their summaries in the same transaction. A dirty cluster is not used until `recompute`.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from datetime import datetime
from types import MappingProxyType
from typing import Final

import msgspec
import numpy as np
from numpy.typing import NDArray

from storage.model import MemoryId, MemoryKind, ProjectId
from storage.postgres.pool import Record, Tx
from storage.postgres.queries import load
from storage.postgres.vector_types import decode_halfvecs

SQL = load("cluster_rows")

KIND: Final = {1: MemoryKind.L1, 2: MemoryKind.L2, 3: MemoryKind.BEACON}
"""The kind of a summary by the level of its cluster."""
RECOMPUTE_BATCH: Final = 50
"""Clusters that are recomputed in one transaction."""


class Cluster(msgspec.Struct, frozen=True, eq=False):
    """A cluster; `centroid` is the mean of its members, float32 of shape (dim,), not normalised.

    `project_id` is None only in clusters of earlier versions; see `drop_unshared`.
    """

    id: int
    project_id: ProjectId | None
    centroid: NDArray[np.float32]
    size: int
    version: int = 0
    """The row's `xmin`, which changes with every update."""


class ClusterMember(msgspec.Struct, frozen=True, eq=False, gc=False):
    """A vector with its memory, float32 of shape (dim,); without a cluster `cluster_id` is None."""

    memory_id: MemoryId
    vector: NDArray[np.float32]
    project_id: ProjectId | None = None
    cluster_id: int | None = None


async def routing(
    tx: Tx, model: str, known: Mapping[int, Cluster] = MappingProxyType({})
) -> tuple[list[Cluster], list[int]]:
    """The clean clusters of level 1 in id order, and the ids of the dirty ones.

    `known` has the clusters of an earlier call by id; only those that changed are read again.
    """
    rows = await tx.fetch(SQL.cluster_versions, model=model)
    clean = {row["cluster_id"]: row["version"] for row in rows if not row["dirty"]}
    kept = {each: known[each] for each in clean if each in known}
    kept = {each: cluster for each, cluster in kept.items() if cluster.version == clean[each]}
    changed = await tx.fetch(SQL.clean_clusters, ids=[each for each in clean if each not in kept])
    present = kept | {row["cluster_id"]: _cluster(row) for row in changed}
    found = [present[each] for each in clean if each in present]
    return found, [row["cluster_id"] for row in rows if row["cluster_id"] not in present]


async def member_counts(tx: Tx, model: str) -> dict[int, int]:
    """The number of vectors in each cluster, deleted memories included."""
    rows = await tx.fetch(SQL.member_counts, model=model)
    return {row["cluster_id"]: row["n"] for row in rows}


async def drop_unshared(tx: Tx) -> int:
    """Delete some clusters without a project, left by earlier versions; returns their number."""
    ids = [row["cluster_id"] for row in await tx.fetch(SQL.unshared, limit=RECOMPUTE_BATCH)]
    await drop(tx, ids)
    return len(ids)


async def recompute(tx: Tx, now: datetime, limit: int = RECOMPUTE_BATCH) -> int:
    """Recompute at most `limit` dirty clusters from their live members; returns their number.

    The old centroid is overwritten and kept nowhere. A cluster without members is deleted, and so
    is every dirty one above level 1, whose children are grouped again.
    """
    rows = await tx.fetch(SQL.lock_dirty, limit=limit)
    low = [row["cluster_id"] for row in rows if row["level"] == 1]
    gone = [row["cluster_id"] for row in rows if row["level"] > 1]
    if low:
        await tx.execute(SQL.unassign_moved, ids=low)
        gone += set(low) - await _set_centroids(tx, low, now)
    await drop(tx, gone)
    return len(rows)


async def _set_centroids(tx: Tx, ids: Sequence[int], now: datetime) -> set[int]:
    """Store the mean of each cluster's members; returns the clusters that have members.

    The node computes the mean, because `avg` crashes the embedded server on most ARM processors.
    """
    updates = []
    for cluster_id, size, encoded in await tx.fetch(SQL.member_vectors, ids=ids):
        centroid = decode_halfvecs(encoded, size).mean(axis=0, dtype=np.float64)
        updates.append({"cluster_id": cluster_id, "centroid": centroid, "size": size, "now": now})
    await tx.executemany(SQL.set_centroid, updates)
    return {each["cluster_id"] for each in updates}


async def computed_since(
    tx: Tx, model: str, after: tuple[datetime, int], limit: int
) -> list[tuple[datetime, int]]:
    """(time, id) of clusters of level 1 that were recomputed after `after`, oldest first."""
    rows = await tx.fetch(
        SQL.computed_since, model=model, at=after[0], cluster_id=after[1], limit=limit
    )
    return [(row["computed_at"], row["cluster_id"]) for row in rows]


async def drop(tx: Tx, ids: Collection[int]) -> None:
    """Delete clusters; their members become unassigned."""
    if not ids:
        return
    await tx.fetch(SQL.lock_for_delete, ids=list(ids))
    await tx.execute(SQL.unassign_members, ids=list(ids))
    await tx.execute(SQL.detach_children, ids=list(ids))
    await tx.execute(SQL.delete_clusters, ids=list(ids))


async def mark_dirty_with(tx: Tx, memory_ids: Sequence[MemoryId]) -> None:
    """Mark the clusters of memories that are about to change, locking them in their order.

    A trigger does the same for each row. With many rows, it would deadlock with the consolidation.
    """
    await tx.execute(SQL.mark_dirty_with, ids=list(memory_ids))


async def mark_dirty(tx: Tx, ids: Collection[int]) -> None:
    """Mark clusters and their ancestors dirty and delete their summaries."""
    await tx.execute(SQL.mark_dirty, ids=list(ids))


async def lock(tx: Tx, ids: Collection[int]) -> list[int]:
    """Lock clusters until commit; returns the ids of those that exist and are clean."""
    return [row["cluster_id"] for row in await tx.fetch(SQL.lock_clean, ids=sorted(ids))]


async def lock_unchanged(tx: Tx, read: Sequence[Cluster], others: Collection[int] = ()) -> bool:
    """Lock `read` and `others` until commit; whether all are clean and `read` is still current.

    Clean is not enough: a cluster that an erasure has recomputed is clean again.
    """
    ids = {*others, *(each.id for each in read)}
    rows = await tx.fetch(SQL.lock_clean, ids=sorted(ids))
    versions = {row["cluster_id"]: row["version"] for row in rows}
    return versions.keys() == ids and all(versions[each.id] == each.version for each in read)


async def unassigned(tx: Tx, model: str, limit: int) -> list[ClusterMember]:
    """Live shared memories without a cluster, in no order."""
    rows = await tx.fetch(SQL.unassigned, model=model, limit=limit)
    return [ClusterMember(row["memory_id"], row["vector"], row["project_id"]) for row in rows]


async def members(tx: Tx, ids: Sequence[int]) -> list[ClusterMember]:
    """Live members of clusters, by cluster and memory id."""
    rows = await tx.fetch(SQL.members, ids=list(ids))
    return [
        ClusterMember(row["memory_id"], row["vector"], cluster_id=row["cluster_id"]) for row in rows
    ]


async def insert(tx: Tx, model: str, project_id: ProjectId | None) -> int:
    """Insert an empty cluster, dirty until `recompute`; returns its id."""
    return int(await tx.fetchval(SQL.insert_cluster, model=model, project_id=project_id))


async def insert_parent(
    tx: Tx, model: str, project_id: ProjectId, below: Sequence[Cluster], now: datetime
) -> int:
    """Insert a cluster of level 2 over clusters that the caller has locked; returns its id."""
    masses = np.array([cluster.size for cluster in below], np.float64)
    centroids = np.stack([cluster.centroid for cluster in below])
    cluster_id = int(
        await tx.fetchval(
            SQL.insert_parent,
            model=model,
            project_id=project_id,
            centroid=np.average(centroids, axis=0, weights=masses).astype(np.float32),
            size=int(masses.sum()),
            now=now,
        )
    )
    await tx.execute(SQL.set_parent, ids=[cluster.id for cluster in below], parent_id=cluster_id)
    return cluster_id


async def assign(
    tx: Tx,
    model: str,
    rows: Sequence[tuple[MemoryId, int]],
    previous: int | None,
) -> int:
    """Move (memory, new cluster) pairs out of the cluster `previous`; returns how many moved."""
    return await tx.execute(
        SQL.assign,
        ids=[memory_id for memory_id, _ in rows],
        clusters=[cluster_id for _, cluster_id in rows],
        model=model,
        previous=previous,
    )


async def without_summary(tx: Tx, model: str, k_min: int, limit: int) -> list[tuple[Cluster, int]]:
    """(cluster, level) of clean project clusters with at least `k_min` members and no summary."""
    rows = await tx.fetch(SQL.without_summary, model=model, k_min=k_min, limit=limit)
    return [(_cluster(row), row["level"]) for row in rows]


async def medoid(
    tx: Tx, ids: Sequence[int], project_id: ProjectId, centroid: NDArray[np.float32]
) -> str | None:
    """The text of the member nearest to a centroid among those shared with the project, or None."""
    text = await tx.fetchval(SQL.medoid, ids=list(ids), project_id=project_id, centroid=centroid)
    return None if text is None else str(text)


async def set_summary(tx: Tx, cluster_id: int, memory_id: MemoryId) -> None:
    """Set the summary of a cluster that the caller has locked."""
    await tx.execute(SQL.set_summary, cluster_id=cluster_id, memory_id=memory_id)


async def children(tx: Tx, cluster_id: int) -> list[int]:
    """Ids of the clusters directly below one."""
    return [row["cluster_id"] for row in await tx.fetch(SQL.children, cluster_id=cluster_id)]


async def parentless(tx: Tx, model: str, limit: int) -> list[Cluster]:
    """Clusters of level 1 with a summary and no parent."""
    return [_cluster(row) for row in await tx.fetch(SQL.parentless, model=model, limit=limit)]


async def promote_stable(tx: Tx, before: datetime, now: datetime, limit: int) -> list[int]:
    """Turn level 2 summaries unchanged since `before` into beacons; returns their clusters."""
    ids = [row["cluster_id"] for row in await tx.fetch(SQL.lock_stable, before=before, limit=limit)]
    if ids:
        await tx.execute(SQL.promote_to_beacon, ids=ids, now=now)
    return ids


async def mark_diffs(tx: Tx, ids: Sequence[int], mark: str) -> int:
    """Mark the diffs of all members as `promoted` or `consolidated`; returns how many are new.

    `consolidated`: their cluster got an l1 summary; `promoted`: its parent's summary became a
    beacon.
    """
    return await tx.execute(SQL.mark_diffs, ids=list(ids), mark=mark)


def _cluster(row: Record) -> Cluster:
    return Cluster(
        row["cluster_id"],
        row["project_id"],
        row["centroid"],
        row["size"],
        row["version"],
    )

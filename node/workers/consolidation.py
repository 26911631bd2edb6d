"""Consolidation: clusters of the similar memories of a project, and their summary texts.

Each run does a bounded part of every step, in small transactions, with the arithmetic in a thread.
A trigger marks a cluster dirty when a member leaves it, so that its centroid and text are
recomputed. Summaries are never sent to peers. A beacon is the summary of a parent cluster that was
unchanged for 24 h.
"""

from __future__ import annotations

import logging
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass
from datetime import timedelta
from typing import Final

import numpy as np
import trio

from node.memory.clusters import Clusters
from node.process.periodic import every
from node.workers import cluster_plan
from storage.content import normalize
from storage.errors import ScopeErased
from storage.local_node import LocalNode
from storage.model import (
    AgentId,
    Memory,
    MemoryId,
    MemoryKind,
    ProjectId,
    Visibility,
    make_memory_id,
)
from storage.postgres.pool import Database, Tx
from storage.rows.memory import memories
from storage.rows.search import cluster_rows
from storage.rows.search.cluster_rows import KIND, Cluster, ClusterMember

log = logging.getLogger(__name__)

INTERVAL_S: Final = 60.0
MAX_PLACED: Final = 20_000
"""Maximum unclustered rows assigned per run."""
ROWS_PER_COMMIT: Final = 500
"""Rows assigned per transaction."""
MAX_SPLITS: Final = 1_000
"""Maximum clusters split per run."""
SPLITS_PER_MOVE: Final = 32
"""Clusters that are split before the rows around them are moved."""
FEW_SPLITS: Final = 8
UNSETTLED_SHARE: Final = 0.05
"""A run that splits more than a few clusters, and more than this share, writes no summaries."""
SPLIT_NEIGHBOURS: Final = 6
"""Clusters around a new part whose rows may move."""
REFINE_CLUSTERS: Final = 400
"""Maximum clusters with a new centroid whose members are compared with other centroids per run."""
REFINE_NEIGHBOURS: Final = 32
"""Nearest centroids that those members are compared with."""
MIN_GAIN: Final = 0.01
"""Minimum gain in cosine similarity for a member to move."""
MIN_MOVES: Final = 3
"""Minimum members that leave a cluster together, since a move deletes the cluster's summary."""
TEXTS_PER_STEP: Final = 200
"""Maximum summary texts written per step."""
PARENT_CANDIDATES: Final = 2_000
"""Maximum parentless clusters grouped per run."""
STABLE: Final = timedelta(hours=24)
"""Age without a change after which a summary becomes a beacon."""
DRIFT: Final = 0.25
"""Relative change in size beyond which a cluster's centroid is recomputed."""
MAX_DRIFTED: Final = 2_000
"""Maximum centroids recomputed per run because of DRIFT."""
MAX_DIRTY: Final = 5_000
"""Maximum dirty clusters recomputed per step."""
SOURCE: Final = "consolidation"
"""Source type and author of summary texts."""


@dataclass(frozen=True, slots=True)
class ConsolidationCounts:
    """Counts of one consolidation run."""

    recomputed: int = 0
    """Dirty clusters that were recomputed."""
    placed: int = 0
    """Rows that got a cluster."""
    split: int = 0
    moved: int = 0
    """Rows that changed their cluster."""
    texts: int = 0
    parents: int = 0
    beacons: int = 0


class Consolidation:
    """The worker for the rows of one model. `owner` returns the agent that owns the summaries."""

    def __init__(
        self,
        node: LocalNode,
        db: Database,
        clusters: Clusters,
        model: str,
        *,
        owner: Callable[[], AgentId],
        k_min: Callable[[], int],  # fewest members of a cluster with a summary
    ) -> None:
        self._node = node
        self._db = db
        self._clusters = clusters
        self._model = model
        self._owner = owner
        self._k_min = k_min
        self._whole: dict[int, int] = {}
        """Size of each cluster when a split last failed because its vectors were all equal."""
        self._refined = (node.wall(), 0)
        self._one_pass = trio.Lock()
        self._limiter = trio.CapacityLimiter(1)
        self._had_work = False

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Call `tick` after 1 s and then every minute until cancelled."""
        await every(
            lambda: INTERVAL_S,
            self.tick,
            name="consolidation",
            health=self._node.health,
            first_after=1.0,
            activity=self._db.activity,
            resting_s=lambda: INTERVAL_S * (1 if self._had_work else 10),
            task_status=task_status,
        )

    async def tick(self) -> ConsolidationCounts:
        """Run every step once."""
        async with self._one_pass:
            recomputed = await self._recompute_dirty()
            placed = await self._place()
            split, moved = await self._split()
            texts = parents = 0
            if not self._is_growing_fast(split):
                moved += await self._refine()
                texts = await self._texts()
                parents = await self._parents()
                texts += await self._texts()
            beacons = await self._beacons()
            if any((recomputed, placed, split, moved)):
                await self._clusters.refresh(self._db, self._model)
        done = ConsolidationCounts(recomputed, placed, split, moved, texts, parents, beacons)
        self._had_work = done != ConsolidationCounts()
        if self._had_work:
            log.info("consolidation", extra={"data": asdict(done)})
        return done

    def _is_growing_fast(self, split: int) -> bool:
        """Whether the next run would undo most refinements and summaries, as during an import."""
        return split > max(FEW_SPLITS, UNSETTLED_SHARE * len(self._clusters.routes))

    async def _recompute_dirty(self) -> int:
        total = 0
        while total < MAX_DIRTY:
            done = await self._db.transact(cluster_rows.recompute, self._node.wall())
            if not done:
                break
            total += done
        return total

    # Clusters of rows

    async def _place(self) -> int:
        rows = await self._db.read(cluster_rows.unassigned, self._model, MAX_PLACED)
        if not rows:
            return 0
        clusters = await self._clusters.current(self._db, self._model)
        placed = 0
        for project_id in {row.project_id for row in rows}:
            group = [row for row in rows if row.project_id == project_id]
            existing = [each for each in clusters if each.project_id == project_id]
            chosen, new = await trio.to_thread.run_sync(
                _plan_placing, group, existing, limiter=self._limiter
            )
            ids = [each.id for each in existing]
            if new:
                ids += await self._db.transact(_insert_clusters, self._model, project_id, new)
            by_cluster = sorted(zip(chosen, group, strict=True), key=lambda pair: pair[0])
            pairs = [(row.memory_id, ids[place]) for place, row in by_cluster]
            for start in range(0, len(pairs), ROWS_PER_COMMIT):
                part = pairs[start : start + ROWS_PER_COMMIT]
                placed += await self._db.transact(cluster_rows.assign, self._model, part, None)
                self._clusters.count_placed([cluster_id for _, cluster_id in part])
            await self._recompute_dirty()
        await self._clusters.refresh(self._db, self._model)
        return placed

    async def _split(self) -> tuple[int, int]:
        split = moved = 0
        clusters = await self._clusters.current(self._db, self._model)
        counts = self._clusters.rows.copy()
        by_id = {each.id: each for each in clusters}
        self._whole = {each.id: self._whole.get(each.id, 0) for each in clusters}
        large = [
            each
            for each in sorted(clusters, key=lambda each: -counts[each.id])
            if counts.get(each.id, 0)
            > max(cluster_plan.MAX_CLUSTER_SIZE, (1 + DRIFT) * self._whole[each.id])
        ][:MAX_SPLITS]
        for start in range(0, len(large), SPLITS_PER_MOVE):
            new = [await self._split_one(each) for each in large[start : start + SPLITS_PER_MOVE]]
            split += sum(bool(parts) for parts in new)
            await self._recompute_dirty()
            fresh = await self._clusters.current(self._db, self._model)
            by_id = {each.id: each for each in fresh}
            regions = await trio.to_thread.run_sync(_regions, new, by_id, limiter=self._limiter)
            for near in regions:
                moved += await self._reassign(near)
            await self._recompute_dirty()
        drifted = [
            each.id
            for each in by_id.values()
            if abs(counts.get(each.id, each.size) - each.size) > DRIFT * each.size
        ]
        for start in range(0, min(len(drifted), MAX_DRIFTED), cluster_rows.RECOMPUTE_BATCH):
            await self._db.transact(
                cluster_rows.mark_dirty, drifted[start : start + cluster_rows.RECOMPUTE_BATCH]
            )
            await self._recompute_dirty()
        if split or drifted:
            await self._clusters.refresh(self._db, self._model)
        return split, moved

    async def _split_one(self, cluster: Cluster) -> list[int]:
        """Split a cluster; returns the ids of all parts, none when it was not split."""
        rows = await self._db.read(cluster_rows.members, [cluster.id])
        if len(rows) <= cluster_plan.MAX_CLUSTER_SIZE:
            return []
        chosen = await trio.to_thread.run_sync(
            lambda: cluster_plan.plan_splitting(_vectors(rows)), limiter=self._limiter
        )
        new_parts: dict[int, list[MemoryId]] = defaultdict(list)
        for part, row in zip(chosen.tolist(), rows, strict=True):
            if part:
                new_parts[part].append(row.memory_id)
        if not new_parts:
            self._whole[cluster.id] = len(rows)
            return []
        made = await self._db.transact(
            _insert_parts, self._model, cluster, list(new_parts.values())
        )
        return [cluster.id, *made] if made else []

    async def _reassign(self, near: Sequence[Cluster]) -> int:
        """Move the rows of these clusters to the nearest of them; returns the count."""
        rows = await self._db.read(cluster_rows.members, [each.id for each in near])
        if not rows:
            return 0
        centroids = {each.id: each.centroid for each in near}
        own = [row.cluster_id or 0 for row in rows]
        moves = await trio.to_thread.run_sync(
            lambda: cluster_plan.plan_moves(_vectors(rows), own, centroids), limiter=self._limiter
        )
        return await self._db.transact(
            _move_members,
            self._model,
            [(rows[place].memory_id, own[place], target) for place, target in moves.items()],
            recentre=True,
        )

    async def _refine(self) -> int:
        """Move members of clusters with a new centroid to the nearest one; returns the count."""
        fresh = await self._db.read(
            cluster_rows.computed_since, self._model, self._refined, REFINE_CLUSTERS
        )
        if not fresh:
            return 0
        clusters = await self._clusters.current(self._db, self._model)
        neighbours = await trio.to_thread.run_sync(_Neighbours, clusters, limiter=self._limiter)
        by_id = {each.id: each for each in clusters}
        changed = [by_id[cluster_id] for _, cluster_id in fresh if cluster_id in by_id]
        moved = 0
        for start in range(0, len(changed), SPLITS_PER_MOVE):
            part = changed[start : start + SPLITS_PER_MOVE]
            moved += await self._refine_some(part, neighbours)
            await self._recompute_dirty()
        self._refined = fresh[-1]
        return moved

    async def _refine_some(self, part: Sequence[Cluster], neighbours: _Neighbours) -> int:
        rows = await self._db.read(cluster_rows.members, [each.id for each in part])
        members: dict[int, list[ClusterMember]] = defaultdict(list)
        for row in rows:
            members[row.cluster_id or 0].append(row)
        moves = await trio.to_thread.run_sync(
            _plan_refining, part, neighbours, members, limiter=self._limiter
        )
        self._clusters.rows.update(new for _, _, new in moves)
        return await self._db.transact(_move_members, self._model, moves, recentre=False)

    # Summary texts and parents

    async def _texts(self) -> int:
        made = 0
        for cluster, level in await self._db.read(
            cluster_rows.without_summary, self._model, self._k_min(), TEXTS_PER_STEP
        ):
            try:
                made += await self._db.transact(self._write_text, cluster, level)
            except ScopeErased as error:
                log.info("no text for a cluster: %s", error)
        return made

    async def _write_text(self, tx: Tx, cluster: Cluster, level: int) -> bool:
        """Write a summary; `level` is 1 for a cluster of memories, higher for one of clusters."""
        if cluster.project_id is None:
            return False
        epochs = await self._node.scopes.epochs_for_write(tx, self._owner(), cluster.project_id)
        inputs = [cluster.id] if level == 1 else await cluster_rows.children(tx, cluster.id)
        if not await cluster_rows.lock_unchanged(tx, [cluster], inputs):
            return False
        text = await cluster_rows.medoid(tx, inputs, cluster.project_id, cluster.centroid)
        if text is None:
            return False
        # The JSON value of a key-value item can exceed the size limit once normalized.
        now = self._node.wall()
        form = normalize(text, max_bytes=1 << 30)
        memory = Memory(
            id=make_memory_id(self._owner(), self._node.random_bytes(8)),
            kind=KIND[level],
            agent_id=self._owner(),
            project_id=cluster.project_id,
            content=text,
            storage_form=form.storage_form,  # whitespace collapsed
            normalized_content=form.normalized,
            content_hash=None,
            created_at=now,
            updated_at=now,
            origin_node=self._node.node_id,
            agent_epoch=epochs.agent,  # an epoch is a generation, ended by an erasure
            project_epoch=epochs.project,
            hlc=self._node.clock.now(),
            type="summary",
            visibility=Visibility.GLOBAL,  # not private
            source_type=SOURCE,
            updated_by=SOURCE,
        )
        if not await memories.insert(tx, memory, searchable=False):
            return False
        await cluster_rows.set_summary(tx, cluster.id, memory.id)
        if memory.kind is MemoryKind.L1:  # summary of a cluster of memories, not of a parent
            await cluster_rows.mark_diffs(tx, inputs, "consolidated")
        return True

    async def _parents(self) -> int:
        alone = await self._db.read(cluster_rows.parentless, self._model, PARENT_CANDIDATES)
        projects: dict[ProjectId, list[Cluster]] = defaultdict(list)
        for cluster in alone:
            if cluster.project_id is not None:
                projects[cluster.project_id].append(cluster)
        made = 0
        for project_id, clusters in projects.items():
            centroids = np.stack([each.centroid for each in clusters])
            for places in await trio.to_thread.run_sync(
                cluster_plan.plan_parents, centroids, limiter=self._limiter
            ):
                below = [clusters[place] for place in places]
                made += await self._db.transact(self._write_parent, project_id, below)
        return made

    async def _write_parent(self, tx: Tx, project_id: ProjectId, below: list[Cluster]) -> bool:
        if not await cluster_rows.lock_unchanged(tx, below):
            return False
        await cluster_rows.insert_parent(tx, self._model, project_id, below, self._node.wall())
        return True

    async def _beacons(self) -> int:
        return await self._db.transact(self._promote)  # stable summaries become beacons

    async def _promote(self, tx: Tx) -> int:
        now = self._node.wall()
        promoted = await cluster_rows.promote_stable(tx, now - STABLE, now, TEXTS_PER_STEP)
        for cluster_id in promoted:
            inputs = await cluster_rows.children(tx, cluster_id)
            await cluster_rows.mark_diffs(tx, inputs, "promoted")
        return len(promoted)


async def _insert_clusters(
    tx: Tx, model: str, project_id: ProjectId | None, count: int
) -> list[int]:
    return [await cluster_rows.insert(tx, model, project_id) for _ in range(count)]


async def _insert_parts(
    tx: Tx, model: str, cluster: Cluster, new_parts: Sequence[Sequence[MemoryId]]
) -> list[int]:
    """Move these members into new clusters; returns their ids, none if the cluster changed."""
    if not await cluster_rows.lock(tx, [cluster.id]):
        return []
    made = []
    for ids in new_parts:
        part = await cluster_rows.insert(tx, model, cluster.project_id)
        await cluster_rows.assign(tx, model, [(each, part) for each in ids], cluster.id)
        made.append(part)
    await cluster_rows.mark_dirty(tx, [cluster.id])
    return made


async def _move_members(
    tx: Tx, model: str, moves: Sequence[tuple[MemoryId, int, int]], *, recentre: bool
) -> int:
    """Move rows between clean clusters; returns the count. Source clusters become dirty.

    Without `recentre` the target clusters keep their centroids until DRIFT is exceeded, as after
    inserts. A new centroid has its members refined again, which would cascade over all clusters.
    """
    if not moves:
        return 0
    ids = {each for _, old, new in moves for each in (old, new)}
    clean = set(await cluster_rows.lock(tx, ids))
    by_old: dict[int, list[tuple[MemoryId, int]]] = defaultdict(list)
    for memory_id, old, new in moves:
        if old in clean and new in clean:
            by_old[old].append((memory_id, new))
    moved = 0
    for old in sorted(by_old):
        moved += await cluster_rows.assign(tx, model, by_old[old], old)
    if by_old:
        grown = {new for rows in by_old.values() for _, new in rows if recentre}
        await cluster_rows.mark_dirty(tx, {*by_old, *grown})
    return moved


def _plan_placing(
    rows: Sequence[ClusterMember], existing: Sequence[Cluster]
) -> tuple[list[int], int]:
    vectors = _vectors(rows)
    centroids = (
        np.stack([each.centroid for each in existing])
        if existing
        else np.empty((0, vectors.shape[1]), np.float32)
    )
    chosen, new = cluster_plan.plan_placing(vectors, centroids)
    return chosen.tolist(), new


def _plan_refining(
    part: Sequence[Cluster],
    neighbours: _Neighbours,
    members: Mapping[int, Sequence[ClusterMember]],
) -> list[tuple[MemoryId, int, int]]:
    """Moves of members as (memory, old cluster, new cluster)."""
    moves: list[tuple[MemoryId, int, int]] = []
    for cluster in part:
        rows = members.get(cluster.id, ())
        if not rows:
            continue
        around = neighbours.of(cluster, REFINE_NEIGHBOURS)
        near = {each.id: each.centroid for each in around.values()}
        targets = cluster_plan.plan_moves(
            _vectors(rows), [cluster.id] * len(rows), near, gain=MIN_GAIN, fewest=MIN_MOVES
        )
        moves += [(rows[place].memory_id, cluster.id, to) for place, to in targets.items()]
    return moves


class _Neighbours:
    """Finds the nearest clusters of the same project. For a worker thread."""

    def __init__(self, clusters: Iterable[Cluster]) -> None:
        self._groups: dict[ProjectId | None, list[Cluster]] = defaultdict(list)
        for cluster in clusters:
            self._groups[cluster.project_id].append(cluster)
        self._units = {
            project_id: cluster_plan.normalize_rows(np.array([each.centroid for each in group]))
            for project_id, group in self._groups.items()
        }

    def of(self, cluster: Cluster, count: int) -> dict[int, Cluster]:
        """The `count` nearest clusters by id, including the cluster itself."""
        group = self._groups[cluster.project_id]
        distances = -(self._units[cluster.project_id] @ cluster.centroid)
        places = np.argpartition(distances, min(count, len(group) - 1))[:count].tolist()
        return {cluster.id: cluster} | {group[place].id: group[place] for place in sorted(places)}


def _regions(splits: Sequence[Sequence[int]], by_id: Mapping[int, Cluster]) -> list[list[Cluster]]:
    """For each split, the parts that still exist and their neighbouring clusters."""
    neighbours = _Neighbours(by_id.values())
    regions = []
    for parts in splits:
        near: dict[int, Cluster] = {}
        for part in sorted(by_id.keys() & parts):
            near |= neighbours.of(by_id[part], SPLIT_NEIGHBOURS + 1)
        if near:
            regions.append(list(near.values()))
    return regions


def _vectors(rows: Sequence[ClusterMember]) -> cluster_plan.Floats:
    return np.array([row.vector for row in rows])

"""Vector search in PostgreSQL, for cold memories: those not in the in-memory index (hot graph).

The search is exact up to 8,000 rows that the reader (the searching agent) may see. Above that it
uses an inverted file (IVF): it reads the nearest clusters up to a row budget, and all rows that are
in no known cluster yet. The budget adapts to recall@10, which self-tests measure against an exact
search.
"""

from __future__ import annotations

import logging
import math
import random
from collections import Counter, deque
from collections.abc import Collection, Mapping, Sequence
from datetime import datetime
from types import MappingProxyType
from typing import Any, Final

import numpy as np
import trio
from numpy.typing import NDArray

from storage.filters import NO_FILTERS, Filters, readable_agents
from storage.model import AgentId, MemoryId, ProjectId, Reader
from storage.postgres.pool import Database, Record, Tx
from storage.rows import cluster_rows, memories
from storage.rows.cluster_rows import Cluster
from storage.rows.memories import FoundRow

log = logging.getLogger(__name__)

EXACT_ROWS: Final = 8_000
"""Row count up to which the search is exact, since IVF would take about as long."""
FIRST_BUDGET: Final = 8_192
"""Initial row budget of a search."""
BUDGET_ROWS: Final = 100_000
"""Row count above which the budget scales with its square root, since few self-tests run then."""
COUNTED_ROWS: Final = 32_000
"""Row count up to which every `refresh` recounts the rows, which takes milliseconds."""
MIN_BUDGET: Final = 128
MAX_BUDGET: Final = 65_536
MIN_RECALL: Final = 0.955
"""Recall below which the budget grows. Real queries reach a higher recall than self-tests."""
HIGH_RECALL: Final = 0.97
"""Recall above which the budget shrinks by a fifth."""
VERY_HIGH_RECALL: Final = 0.99
"""Recall above which the budget is halved."""
OVERFETCH: Final = 2
"""Candidate rows read per requested hit, since some may be invisible to the reader."""
MAX_TESTS: Final = 8
MIN_TESTS: Final = 2
MAX_TEST_ROWS: Final = 1_000_000
"""Rows that self-tests may compare per `measure` call, on average; with more, some run none."""
AVERAGED_TESTS: Final = 32
"""Self-tests over which the recall is averaged."""
TEST_HITS: Final = 10
"""The k of a self-test's recall@k."""
MANY_CLUSTERS: Final = 2_048
"""Clusters in a group from which `ClusterRoutes.nearest` uses pivots (second-level centroids)."""
PROBED: Final = 16
"""Number of nearest pivots whose clusters `ClusterRoutes.nearest` compares (nprobe)."""
PIVOT_ROUNDS: Final = 2
"""Iterations of k-means that move the pivots."""


class ClusterRoutes:
    """An immutable snapshot of the cluster centroids of one embedding model.

    A group has the clusters of one project, or those of memories that are not shared. In a group of
    many clusters each belongs to the nearest of some pivots, as in an inverted file, so that
    `nearest` compares a few hundred centroids instead of all.

    `rows` counts the rows of each cluster, deleted ones included. Every search also reads the
    `dirty` clusters (stale centroid), and those with an id above `newest`, which were added later.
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


class ColdTier:
    """The IVF search of one embedding model: centroids, row counts and the row budget."""

    def __init__(self, exact_rows: int = EXACT_ROWS) -> None:
        self.routes = ClusterRoutes()
        self.exact_rows = exact_rows
        self.budget = FIRST_BUDGET
        self.rows: Counter[int | None] = Counter()
        """Rows by cluster, as of `refresh` and `place`."""
        self._agents: Counter[AgentId] = Counter()
        self._total = 0
        self._placed = 0
        """Rows assigned to a cluster since the last full count."""
        self._known: dict[int, Cluster] = {}
        self._refreshing = trio.Lock()
        self._recalls: deque[float] = deque(maxlen=AVERAGED_TESTS)
        self._test_rows = 0
        """Token bucket: rows that self-tests may still compare."""

    @property
    def measured_recall(self) -> float | None:
        """Mean recall at 10 of the last 32 self-tests; None before the first."""
        return sum(self._recalls) / len(self._recalls) if self._recalls else None

    @property
    def row_budget(self) -> int:
        """Rows that a search may read: `budget`, growing with the square root of the row count."""
        return round(self.budget * math.sqrt(max(self._total / BUDGET_ROWS, 1)))

    @property
    def is_measured(self) -> bool:
        """Whether no more self-tests are needed until rows change."""
        return self._total <= self.exact_rows or len(self._recalls) == AVERAGED_TESTS

    async def refresh(self, db: Database, model: str) -> None:
        """Read the clusters that changed.

        Above COUNTED_ROWS, rows are recounted only when those assigned since the last count exceed
        half of the total, which amortises the cost.
        """
        async with self._refreshing:
            dirty = await self._read_clusters(db, model)
            if self._total <= COUNTED_ROWS or self._placed > self._total // 2:
                rows, agents = await db.read(_count_rows, model)
                self.rows, self._agents = Counter(rows), Counter(agents)
                self._total, self._placed = self._agents.total(), 0
            self.routes = await trio.to_thread.run_sync(
                ClusterRoutes, list(self._known.values()), dirty, self.rows.copy()
            )

    async def clusters(self, db: Database, model: str) -> list[Cluster]:
        """The current clusters in id order, without the dirty ones."""
        async with self._refreshing:
            await self._read_clusters(db, model)
            return list(self._known.values())

    async def _read_clusters(self, db: Database, model: str) -> list[int]:
        """Update the known clusters; returns the ids of the dirty ones."""
        known = self._known
        clean, dirty = await db.read(cluster_rows.routing, model, known)
        for each in clean:
            if each.id not in known or known[each.id].size != each.size:
                self.rows[each.id] = each.size
        self._known = {each.id: each for each in clean}
        return dirty

    def place(
        self, vector: NDArray[np.float32], group: ProjectId | None, agent_id: AgentId
    ) -> int | None:
        """Assign a new row to its nearest cluster and count it; None if the group has none."""
        return self.place_many([vector], group, agent_id)[0]

    def place_many(
        self, vectors: Sequence[NDArray[np.float32]], group: ProjectId | None, agent_id: AgentId
    ) -> Sequence[int | None]:
        """`place` for several rows, for which the centroids are read once."""
        found = self.routes.nearest(np.array(vectors), group) if self._known else None
        clusters: Sequence[int | None] = found or [None] * len(vectors)
        self._agents[agent_id] += len(vectors)
        self._total += len(vectors)
        self.count_placed(clusters)
        return clusters

    def count_rows(self, agents: Collection[AgentId] | None) -> int:
        """Approximate row count of these agents (None: all), including rows in the hot graph."""
        return self._total if agents is None else sum(self._agents[each] for each in agents)

    def count_placed(self, clusters: Collection[int | None]) -> None:
        """Count one new row for each entry of `clusters`."""
        self.rows.update(clusters)
        self._placed += len(clusters)

    async def search(
        self,
        tx: Tx,
        vector: NDArray[np.float32],
        model: str,
        reader: Reader,
        now: datetime,
        *,
        limit: int,
        filters: Filters = NO_FILTERS,
        superseded: bool = False,
        known: Collection[MemoryId] = (),
    ) -> list[FoundRow]:
        """Up to `limit` visible rows by descending cosine, without `known`, the caller's hits.

        Falls back to an exact search for filters other than `agents`, and when too few of the
        nearest rows are visible. `superseded` includes memories that another one has replaced.
        """
        if not filters.has_other_filters:
            found = await self._nearest(
                tx, vector, model, reader, now, limit, filters.agents, superseded, known
            )
            if found is not None:
                return found
        return await memories.search_vectors(
            tx, vector, model, reader, now, limit=limit, filters=filters, superseded=superseded
        )

    async def _nearest(
        self,
        tx: Tx,
        vector: NDArray[np.float32],
        model: str,
        reader: Reader,
        now: datetime,
        limit: int,
        wanted: frozenset[AgentId],
        superseded: bool,
        known: Collection[MemoryId],
    ) -> list[FoundRow] | None:
        """The nearest visible rows; None if fewer than `limit` were found but more may exist."""
        agents = readable_agents(reader, wanted)
        routes = self.routes
        clusters = self._clusters(routes, vector, reader, agents)
        reader_args = memories.reader_arguments(reader, now, superseded)
        # confined: even the reader's own memories are readable only in its `project`
        asked = {
            "vector": vector,
            "model": model,
            "agents": None if agents is None else sorted(agents),
            **{name: reader_args[name] for name in ("reader", "projects", "project", "confined")},
        }
        if clusters is None:
            return await _among_all(tx, asked, reader_args, limit, known)
        await tx.fetch(cluster_rows.SQL.plan_once)  # forces generic query plans
        rows = await tx.fetch(
            cluster_rows.SQL.near,
            clusters=clusters,
            newest=routes.newest,
            known=list(known),
            candidates=limit * OVERFETCH,
            limit=limit,
            **asked | reader_args,
        )
        return _best(rows) if len(rows) >= limit else None

    async def measure(
        self, db: Database, model: str, rng: random.Random, *, most: int = MAX_TESTS
    ) -> float | None:
        """Run self-tests near stored vectors, adapt the budget, and return the mean recall at 10.

        Each test scans all rows, so an idle node runs fewer. None while searches are exact.
        """
        if self._total <= self.exact_rows or not len(self.routes):
            self._recalls.clear()
            return None
        self._test_rows = min(self._test_rows, self._total) + MAX_TEST_ROWS
        tests = min(most, self._test_rows // self._total)
        self._test_rows -= tests * self._total
        self._recalls += await db.read(self._self_tests, model, rng.randbytes(16), tests)
        recall = self.measured_recall
        if recall is not None:
            self._adapt_budget(recall)
        return recall

    def _adapt_budget(self, recall: float) -> None:
        before, tests = self.budget, len(self._recalls)
        if recall < MIN_RECALL and tests >= AVERAGED_TESTS // 2:
            self.budget = min(self.budget * 3 // 2, MAX_BUDGET)
        elif recall > HIGH_RECALL and tests == AVERAGED_TESTS:
            less = self.budget // 2 if recall > VERY_HIGH_RECALL else self.budget * 4 // 5
            self.budget = max(less, MIN_BUDGET)
        if self.budget != before:
            self._recalls.clear()
            log.info("cold rows: recall %.3f, budget %d -> %d", recall, before, self.budget)

    async def _self_tests(self, tx: Tx, model: str, after: bytes, count: int) -> list[float]:
        await tx.execute(memories.SQL.plan_for_values)  # forces custom query plans
        recalls = []
        for row in await tx.fetch(
            cluster_rows.SQL.probe_vectors, model=model, after=after, limit=count
        ):
            vector = row["vector"]
            around = await self._routed(tx, vector, model)
            if not around:
                continue
            # Probe a point that is not a stored vector: half as far from this one as its tenth
            # neighbour, in the opposite direction.
            probe = 1.5 * vector - 0.5 * around[-1]["vector"]
            probe /= max(float(np.linalg.norm(probe)), 1e-12)
            found = {each["memory_id"] for each in await self._routed(tx, probe, model)}
            exact = await tx.fetch(
                cluster_rows.SQL.probe_exact, vector=probe, model=model, limit=TEST_HITS
            )
            recalls.append(len(found & {each["memory_id"] for each in exact}) / len(exact))
        return recalls

    async def _routed(self, tx: Tx, vector: NDArray[np.float32], model: str) -> list[Record]:
        routes = self.routes
        return await tx.fetch(
            cluster_rows.SQL.probe_routed,
            clusters=routes.near(vector, None, self.row_budget),
            newest=routes.newest,
            vector=vector,
            model=model,
            limit=TEST_HITS,
        )

    def _clusters(
        self,
        routes: ClusterRoutes,
        vector: NDArray[np.float32],
        reader: Reader,
        agents: frozenset[AgentId] | None,
    ) -> list[int] | None:
        """The clusters to read; None to compare all rows in scope."""
        scope = self.count_rows(agents)
        if scope <= self.exact_rows or not len(routes):
            return None
        budget = self.row_budget * self._total // scope
        return None if budget >= scope else routes.near(vector, reader.projects, budget)


def _smallest(values: NDArray[np.float32], count: int) -> NDArray[np.intp]:
    return np.argpartition(values, count)[:count] if count < len(values) else np.arange(len(values))


async def _among_all(
    tx: Tx,
    asked: Mapping[str, Any],
    reader_args: Mapping[str, Any],
    limit: int,
    known: Collection[MemoryId],
) -> list[FoundRow] | None:
    """The nearest of all rows in scope; None when too few of those checked are visible."""
    await tx.execute(memories.SQL.plan_for_values)
    rows = await tx.fetch(cluster_rows.SQL.near_all, limit=limit * OVERFETCH, **asked)
    distances = {row["memory_id"]: row["distance"] for row in rows}
    ranked, visible = list(distances), 0
    found: list[FoundRow] = []
    for part in (ranked[:limit], ranked[limit:]):
        if not part or visible >= limit:
            continue
        unknown = [memory_id for memory_id in part if memory_id not in known]
        fetched = await tx.fetch(cluster_rows.SQL.visible_rows, ids=unknown, **reader_args)
        found += [FoundRow(memories.from_row(row), -float(distances[row["id"]])) for row in fetched]
        visible += len(fetched) + len(part) - len(unknown)
    if visible < limit and len(rows) == limit * OVERFETCH:
        return None
    return _in_order(found)[:limit]


def _best(rows: Sequence[Record]) -> list[FoundRow]:
    """The rows by descending cosine, without those in `known`, whose id is NULL."""
    return _in_order(
        [
            FoundRow(memories.from_row(row), -float(row["distance"]))
            for row in rows
            if row["id"] is not None
        ]
    )


def _in_order(found: list[FoundRow]) -> list[FoundRow]:
    return sorted(found, key=lambda each: (-(each.cosine or 0.0), each.memory.id))


async def _count_rows(tx: Tx, model: str) -> tuple[dict[int | None, int], dict[AgentId, int]]:
    return await cluster_rows.member_counts(tx, model), await cluster_rows.agent_counts(tx, model)

"""Clusters and aggregates with an erased input are recomputed or dropped before the certificate."""

from __future__ import annotations

from functools import partial
from typing import Any

import numpy as np
import pytest
import trio

from erasure import requests
from node.memory.clusters import Clusters
from storage.postgres.pool import Database
from storage.rows.search import cluster_rows
from tests.support.erasure_nodes import (
    MODEL,
    ErasureNode,
    add_agent,
    agent,
    counts,
    join,
    predicate,
    project,
    remember,
    request,
    vector_of,
)
from tests.support.erasure_steps import K_MIN, worker

pytestmark = pytest.mark.slow

LIMIT = 60


async def test_no_answer_score_or_summary_carries_an_erased_fact(
    origin: ErasureNode,
) -> None:
    with trio.fail_after(LIMIT):
        p1 = await join([origin])
        a1, a2 = await add_agent(origin, "a1", p1), await add_agent(origin, "a2", p1)
        for number in range(8):
            await remember(origin, a1, f"fact F of a1, {number}", p1, seed=number)
            await remember(origin, a2, f"note of a2, {number}", p1, seed=100 + number)
        consolidation = worker(origin, a2)
        await consolidation.tick()
        assert await origin.one("SELECT count(*) FROM memories WHERE kind = 'l1'") > 0

        done = await requests.erase(origin.ctx, request(agent(a1)))
        await consolidation.tick()

        assert done.state == "closed"
        assert await origin.one("SELECT count(*) FROM memories WHERE content LIKE '%fact F%'") == 0
        clean, dirty = await origin.db.read(cluster_rows.routing, MODEL)
        assert dirty == []
        for cluster in clean:
            rows = await origin.db.read(cluster_rows.members, [cluster.id])
            mean = np.stack([row.vector for row in rows]).mean(axis=0, dtype=np.float64)
            np.testing.assert_allclose(cluster.centroid, mean, atol=1e-5)
        for text in await origin.sql("SELECT content FROM memories WHERE kind = 'l1'"):
            assert text["content"].startswith("note of a2")


async def test_the_certificate_counts_dropped_aggregates(
    origin: ErasureNode,
) -> None:
    with trio.fail_after(LIMIT):
        p1, p2 = await join([origin], "p1"), await join([origin], "p2")
        a1, a2 = await add_agent(origin, "a1", p1), await add_agent(origin, "a2", p1)
        for number in range(6):
            await remember(origin, a1, f"of a1, {number}", p1, seed=number)
            await remember(origin, a2, f"of a2 elsewhere, {number}", p2, seed=number)
        await worker(origin, a2).tick()
        others = await origin.one(
            "SELECT count(*) FROM memories WHERE kind = 'l1' AND project_id = $1", p2
        )
        derived = await origin.one(
            "SELECT count(*) FROM memories WHERE kind = 'l1' AND project_id = $1", p1
        )
        assert derived > 0
        assert others > 0

        done = await requests.erase(origin.ctx, request(agent(a1)))

        tiers = predicate(done.certificate)["tiers"]
        assert tiers["agg.l1"]["dropped"] == derived
        assert await origin.one("SELECT count(*) FROM memories WHERE kind = 'l1'") == others
        assert await origin.one("SELECT count(*) FROM clusters WHERE project_id = $1", p1) == 0


async def test_centroids_are_recomputed_and_aggregates_of_fewer_than_k_min_dropped(
    origin: ErasureNode,
) -> None:
    with trio.fail_after(LIMIT):
        p1 = await join([origin])
        a1, a2 = await add_agent(origin, "a1", p1), await add_agent(origin, "a2", p1)
        for number in range(2):
            await remember(origin, a1, f"of a1, {number}", p1, seed=1)
        for number in range(4):
            await remember(origin, a2, f"of a2, {number}", p1, seed=2)
        clusters = Clusters()
        consolidation = worker(origin, a2, clusters)
        await consolidation.tick()
        (before,) = await origin.sql("SELECT centroid::text AS old, size FROM clusters")
        assert before["size"] == 6
        aggregate = await origin.one("SELECT id FROM memories WHERE kind = 'l1'")

        origin.ctx.clusters_changed = partial(clusters.refresh, origin.db, MODEL)
        await requests.erase(origin.ctx, request(agent(a1)))

        (after,) = await origin.sql("SELECT centroid::text AS new, size, dirty FROM clusters")
        assert (after["size"], after["dirty"]) == (4, False)
        assert after["new"] != before["old"]
        assert clusters.routes.nearest(vector_of(2)[None], p1)
        await consolidation.tick()
        assert await origin.one("SELECT count(*) FROM memories WHERE kind = 'l1'") == 0
        assert (
            await origin.one("SELECT count(*) FROM memory_history WHERE memory_id = $1", aggregate)
            == 0
        )
        assert (
            await origin.one("SELECT count(*) FROM embeddings WHERE memory_id = $1", aggregate) == 0
        )


async def test_erasing_a_project_leaves_none_of_its_clusters(origin: ErasureNode) -> None:
    with trio.fail_after(LIMIT):
        p1 = await join([origin])
        a1 = await add_agent(origin, "a1", p1)
        for number in range(6):
            await remember(origin, a1, f"of p1, {number}", p1, seed=number)
        await worker(origin, a1).tick()
        done = await requests.erase(origin.ctx, request(project(p1)))
        assert counts(done.certificate)["agg.l1"] == 1
        assert await origin.one("SELECT count(*) FROM clusters") == 0
        assert await origin.one("SELECT count(*) FROM memories") == 0


@pytest.mark.parametrize("query", [cluster_rows.without_summary, cluster_rows.parentless])
async def test_clusters_that_were_read_before_an_erasure_get_no_summary_or_parent(
    origin: ErasureNode, monkeypatch: pytest.MonkeyPatch, query: object
) -> None:
    with trio.fail_after(LIMIT):
        p1 = await join([origin])
        a1, a2 = await add_agent(origin, "a1", p1), await add_agent(origin, "a2", p1)
        for seed in range(2):  # two clusters, each one below K_MIN without a1
            cluster = await origin.db.transact(cluster_rows.insert, MODEL, p1)
            for number, author in enumerate([a1, *[a2] * (K_MIN - 1)]):
                memory = await remember(origin, author, f"{seed}, {number}", p1, seed=seed)
                await origin.db.transact(cluster_rows.assign, MODEL, [(memory.id, cluster)], None)
        read = Database.read

        async def read_then_erase(db: Database, work: Any, *args: Any) -> Any:
            found = await read(db, work, *args)
            if work is query:
                monkeypatch.setattr(Database, "read", read)
                assert len(found) == 2
                await requests.erase(origin.ctx, request(agent(a1)))
            return found

        monkeypatch.setattr(Database, "read", read_then_erase)
        await worker(origin, a2).tick()

        rows = await origin.sql("SELECT level, size, aggregate_id FROM clusters")
        assert [tuple(row) for row in rows] == [(1, K_MIN - 1, None)] * 2

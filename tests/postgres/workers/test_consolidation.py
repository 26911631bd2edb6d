"""Clusters of near memories, their summary texts, and the loss of an input."""

from __future__ import annotations

import numpy as np
import pytest
import trio
from numpy.typing import NDArray

from node.memory import forget as ending
from node.memory.modify import Changes, modify
from node.memory.writing.drafts import Draft
from node.memory.writing.remember import remember_batch
from node.workers import consolidation as consolidating
from storage.items.values import ITEM
from storage.model import MemoryId, Visibility
from storage.postgres.pool import Tx
from storage.rows.search import cluster_rows
from tests.support.consolidation import PER_TOPIC, TOPICS, around, many, topics, worker
from tests.support.memory import World, lit


async def cluster_of(world: World, memory_id: MemoryId) -> int | None:
    value: int | None = await world.value(
        f"SELECT cluster_id FROM embeddings WHERE memory_id = {lit(memory_id)}"
    )
    return value


async def centroids(world: World) -> dict[int, NDArray[np.float32]]:
    clean, _ = await world.db.read(cluster_rows.routing, world.context.embedder.model_id)
    return {each.id: each.centroid for each in clean}


async def mean_of(world: World, cluster_id: int) -> NDArray[np.float32]:
    rows = await world.db.read(cluster_rows.members, [cluster_id])
    mean = np.stack([row.vector for row in rows]).mean(axis=0, dtype=np.float64)
    return np.asarray(mean, np.float32)


async def test_every_shared_cell_gets_a_cluster_and_each_centroid_is_the_mean_of_its_members(
    world: World,
) -> None:
    project = await world.project("team")
    a1 = await world.agent("a1", project_id=project)
    await topics(world, a1, project)
    await worker(world, a1).tick()
    assert (
        await world.value(
            "SELECT count(*) FROM embeddings e JOIN memories m ON m.id = e.memory_id"
            " WHERE m.kind = 'cell' AND cluster_id IS NULL"
        )
        == 0
    )
    for cluster_id, centroid in (await centroids(world)).items():
        np.testing.assert_allclose(centroid, await mean_of(world, cluster_id), atol=1e-5)


@pytest.mark.slow
async def test_a_group_that_grows_is_cut_and_near_memories_share_a_cluster(world: World) -> None:
    project = await world.project("team")
    a1 = await world.agent("a1", project_id=project)
    consolidation = worker(world, a1)
    for first in range(0, 48, 16):
        await topics(world, a1, project, numbers=range(first, first + 16))
        await consolidation.tick()
    while (await consolidation.tick()).split:
        continue
    sizes = await world.rows(
        "SELECT count(*) FROM embeddings WHERE cluster_id > 0 GROUP BY cluster_id"
    )
    assert len(sizes) > 1
    assert sum(row[0] for row in sizes) == TOPICS * 48
    assert max(row[0] for row in sizes) <= 128


async def test_a_large_cluster_of_equal_vectors_is_read_once(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("node.workers.cluster_plan.MAX_CLUSTER_SIZE", 8)
    project = await world.project("team")
    a1 = await world.agent("a1", project_id=project)
    drafts = [
        Draft(f"line {n}", agent_id=a1.id, project_id=project, vector=around(0, 0))
        for n in range(10)
    ]
    await remember_batch(world.context, drafts)
    consolidation = worker(world, a1)
    for _ in range(2):
        await consolidation.tick()

    async def refuse(*args: object) -> list[object]:
        raise AssertionError("the members were read again")

    monkeypatch.setattr(cluster_rows, "members", refuse)
    assert (await consolidation.tick()).split == 0


async def test_a_new_cell_gets_its_nearest_cluster_at_insert(world: World) -> None:
    project = await world.project("team")
    a1 = await world.agent("a1", project_id=project)
    rows = await topics(world, a1, project, numbers=range(60))
    await worker(world, a1).tick()
    new = await world.store(a1, "one more of topic 2", project_id=project, vector=around(2, 999))
    assert await cluster_of(world, new.id) == await cluster_of(world, rows[2][0].id)


async def test_a_cluster_that_is_gone_at_insert_counts_as_none(world: World) -> None:
    project = await world.project("team")
    a1 = await world.agent("a1", project_id=project)
    await topics(world, a1, project)
    await worker(world, a1).tick()
    await world.change("UPDATE embeddings SET cluster_id = NULL")
    await world.change("DELETE FROM clusters")
    new = await world.store(a1, "late", project_id=project, vector=around(1, 999))
    assert await cluster_of(world, new.id) is None


async def test_members_that_are_nearer_to_another_cluster_change_over(world: World) -> None:
    project = await world.project("team")
    a1 = await world.agent("a1", project_id=project)
    rows = await topics(world, a1, project, numbers=range(60))
    consolidation = worker(world, a1)
    while (done := await consolidation.tick()).split or done.moved:
        world.pass_time(seconds=60)
    home, abroad = [await cluster_of(world, rows[topic][0].id) for topic in (0, 1)]
    assert home != abroad
    lost = [row.id for row in rows[0][:5]]
    ids = ", ".join(lit(memory_id) for memory_id in lost)
    await world.change(f"UPDATE embeddings SET cluster_id = {abroad} WHERE memory_id IN ({ids})")
    await world.change(f"SELECT mark_clusters_dirty(ARRAY[{home}, {abroad}])")
    world.pass_time(seconds=60)
    assert (await consolidation.tick()).moved == len(lost)
    assert {await cluster_of(world, memory_id) for memory_id in lost} == {home}


async def test_global_cells_of_a_project_get_a_text_of_one_of_them_and_others_do_not(
    world: World,
) -> None:
    project = await world.project("team")
    a1 = await world.agent("a1", project_id=project)
    shared = await topics(world, a1, project)
    await topics(world, a1, project, range(100, 108), Visibility.PRIVATE)
    await topics(world, a1, None, range(200, 208))
    await worker(world, a1).tick()
    aggregates_ = await world.rows(
        "SELECT content, project_id, agent_id FROM memories WHERE kind = 'l1'"
    )
    texts = {memory.content for topic in shared for memory in topic}
    assert aggregates_
    assert all(row["content"] in texts for row in aggregates_)
    assert {row["project_id"] for row in aggregates_} == {project}
    mixed = await world.value(
        "SELECT count(*) FROM embeddings e JOIN memories m ON m.id = e.memory_id"
        " JOIN clusters c ON c.cluster_id = e.cluster_id"
        " WHERE c.aggregate_id IS NOT NULL AND (m.visibility <> 'global' OR m.project_id IS NULL)"
    )
    assert mixed == 0


async def test_aggregates_are_not_announced_nor_found_nor_listed_nor_resident(
    world: World,
) -> None:
    project = await world.project("team")
    a1 = await world.agent("a1", project_id=project)
    await topics(world, a1, project)
    announced = await world.value("SELECT count(*) FROM diffs")
    await worker(world, a1).tick()
    (text, aggregate_id), *_ = await world.rows(
        "SELECT content, id FROM memories WHERE kind = 'l1'"
    )
    assert await world.value("SELECT count(*) FROM diffs") == announced
    assert aggregate_id not in await world.found(a1, text, limit=50)
    await world.restart()
    assert aggregate_id not in world.graph
    assert not world.context.residency.has_cold


async def test_a_pass_places_no_more_rows_than_its_bound_and_the_next_goes_on(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    project = await world.project("team")
    a1 = await world.agent("a1", project_id=project)
    await topics(world, a1, project)
    unplaced = "SELECT count(*) FROM embeddings WHERE cluster_id IS NULL AND project_id IS NOT NULL"
    rows = await world.value(unplaced)
    monkeypatch.setattr(consolidating, "MAX_PLACED", 20)
    consolidation = worker(world, a1)
    assert (await consolidation.tick()).placed == 20
    assert await world.value(unplaced) == rows - 20
    while (await consolidation.tick()).placed:
        continue
    assert await world.value(unplaced) == 0


async def test_lineage_leads_from_a_memory_to_its_aggregate_and_back(world: World) -> None:
    project = await world.project("team")
    a1 = await world.agent("a1", project_id=project)
    stored = await many(world, a1, project)
    await worker(world, a1).tick()
    up = await world.rows(
        "SELECT e.memory_id, low.aggregate_id AS l1, high.aggregate_id AS l2, high.cluster_id"
        " FROM embeddings e JOIN clusters low ON low.cluster_id = e.cluster_id"
        " JOIN clusters high ON high.cluster_id = low.parent_id"
    )
    assert {row["memory_id"] for row in up} <= {memory.id for memory in stored}
    kinds = dict(
        [
            tuple(row)
            for row in await world.rows("SELECT id, kind FROM memories WHERE kind LIKE 'l_'")
        ]
    )
    assert {kinds[row["l1"]] for row in up} == {"l1"}
    assert {kinds[row["l2"]] for row in up} == {"l2"}
    for high in {row["cluster_id"] for row in up}:
        below = await world.db.read(cluster_rows.children, high)
        down = await world.db.read(cluster_rows.members, below)
        assert {row.memory_id for row in down} == {
            row["memory_id"] for row in up if row["cluster_id"] == high
        }


async def test_members_are_marked_as_consolidated(world: World) -> None:
    project = await world.project("team")
    a1 = await world.agent("a1", project_id=project)
    (revised, *_), *_ = await topics(world, a1, project)
    await modify(world.context, a1, revised.id, Changes(pinned=True))
    await worker(world, a1).tick()
    assert (
        await world.value("SELECT count(*) FROM diff_marks WHERE mark = 'consolidated'")
        == TOPICS * PER_TOPIC
    )


async def test_fewer_than_k_min_inputs_get_no_text(world: World) -> None:
    project = await world.project("team")
    a1 = await world.agent("a1", project_id=project)
    await topics(world, a1, project, range(1))
    await worker(world, a1).tick()
    assert await world.value("SELECT count(*) FROM clusters") > 0
    assert await world.value("SELECT count(*) FROM memories WHERE kind = 'l1'") == 0


@pytest.mark.slow
@pytest.mark.parametrize("how", ["forget", "delete", "supersede", "hide"])
async def test_a_lost_input_takes_text_and_parents_along_in_its_own_transaction(
    world: World, how: str
) -> None:
    project = await world.project("team")
    a1 = await world.agent("a1", project_id=project)
    rows = await many(world, a1, project)
    await worker(world, a1).tick()
    assert await world.value("SELECT count(*) FROM memories WHERE kind = 'l2'") > 0
    victim = rows[0]
    cluster = await cluster_of(world, victim.id)
    if how == "forget":
        await ending.forget(world.context, a1, [victim.id])
    elif how == "delete":
        await ending.soft_delete(world.context, a1, [victim.id])
    elif how == "supersede":
        await world.change(
            f"UPDATE memories SET superseded_by = {lit(rows[1].id)} WHERE id = {lit(victim.id)}"
        )
    else:
        await world.change(
            f"UPDATE memories SET visibility = 'private' WHERE id = {lit(victim.id)}"
        )
    state = await world.rows(
        f"SELECT dirty, aggregate_id FROM clusters WHERE cluster_id = {cluster}"
        f" OR cluster_id = (SELECT parent_id FROM clusters WHERE cluster_id = {cluster})"
    )
    assert [tuple(row) for row in state] == [(True, None), (True, None)]
    assert (
        await world.value(
            "SELECT count(*) FROM memories m WHERE kind IN ('l1', 'l2') AND"
            " NOT EXISTS (SELECT FROM clusters c WHERE c.aggregate_id = m.id)"
        )
        == 0
    )
    await worker(world, a1).tick()
    assert await world.value("SELECT count(*) FROM clusters WHERE dirty") == 0
    if cluster in (found := await centroids(world)) and cluster is not None:
        survivors = await world.db.read(cluster_rows.members, [cluster])
        assert victim.id not in {row.memory_id for row in survivors}
        np.testing.assert_allclose(found[cluster], await mean_of(world, cluster), atol=1e-5)


@pytest.mark.slow
async def test_an_untouched_second_level_becomes_a_beacon_and_promotes_its_inputs(
    world: World,
) -> None:
    project = await world.project("team")
    a1 = await world.agent("a1", project_id=project)
    await many(world, a1, project)
    consolidation = worker(world, a1)
    await consolidation.tick()
    second = await world.value("SELECT count(*) FROM memories WHERE kind = 'l2'")
    world.pass_time(hours=25)
    done = await consolidation.tick()
    assert second > 0
    assert done.beacons == second
    assert await world.value("SELECT count(*) FROM memories WHERE kind = 'beacon'") == second
    assert await world.value("SELECT count(*) FROM diff_marks WHERE mark = 'promoted'") > 0


@pytest.mark.slow
async def test_a_pass_over_clean_clusters_changes_nothing(world: World) -> None:
    project = await world.project("team")
    a1 = await world.agent("a1", project_id=project)
    await many(world, a1, project)
    consolidation = worker(world, a1)
    for _ in range(3):
        await consolidation.tick()
    before = await world.rows(
        "SELECT cluster_id, centroid::text, aggregate_id FROM clusters ORDER BY 1"
    )
    done = await consolidation.tick()
    assert (done.placed, done.split, done.texts, done.parents) == (0, 0, 0, 0)
    after = await world.rows(
        "SELECT cluster_id, centroid::text, aggregate_id FROM clusters ORDER BY 1"
    )
    assert [tuple(row) for row in after] == [tuple(row) for row in before]


@pytest.mark.slow
async def test_clusters_that_did_not_change_are_not_read_again(world: World) -> None:
    project = await world.project("team")
    a1 = await world.agent("a1", project_id=project)
    rows = await topics(world, a1, project, numbers=range(60))
    await worker(world, a1).tick()
    model = world.context.embedder.model_id
    clean, dirty = await world.db.read(cluster_rows.routing, model)
    assert (len(clean) > 1, dirty) == (True, [])
    known = {each.id: each for each in clean}
    await ending.forget(world.context, a1, [rows[0][0].id])
    left, dirty = await world.db.read(cluster_rows.routing, model, known)
    assert len(dirty) == 1
    assert [each for each in left if known[each.id] is not each] == []
    assert {each.id for each in left} == known.keys() - dirty


async def test_rows_placed_since_the_last_count_are_counted_without_reading_all(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    project = await world.project("team")
    a1 = await world.agent("a1", project_id=project)
    await topics(world, a1, project)
    await worker(world, a1).tick()
    monkeypatch.setattr("node.memory.clusters.COUNTED_ROWS", 0)
    await topics(world, a1, project, numbers=range(100, 103))
    await world.context.clusters.refresh(world.db, world.context.embedder.model_id)
    counted = await world.rows(
        "SELECT cluster_id, count(*) FROM embeddings WHERE cluster_id IS NOT NULL GROUP BY 1"
    )
    assert world.context.clusters.rows == {row["cluster_id"]: row["count"] for row in counted}


async def test_memories_that_are_not_shared_leave_their_old_clusters(world: World) -> None:
    a1 = await world.agent("a1")
    await topics(world, a1)
    old = await world.db.transact(cluster_rows.insert, world.context.embedder.model_id, None)
    await world.change(f"UPDATE embeddings SET cluster_id = {old}")
    assert await world.db.transact(cluster_rows.drop_unshared) == 1
    assert (await worker(world, a1).tick()).placed == 0
    assert await world.value("SELECT count(*) FROM clusters") == 0
    assert await world.value("SELECT count(cluster_id) FROM embeddings") == 0


async def test_consolidation_gives_up_texts_of_an_erased_scope(world: World) -> None:
    project = await world.project("team")
    a1 = await world.agent("a1", project_id=project)
    await topics(world, a1, project)

    async def close(tx: Tx) -> None:
        await world.node.scopes.epochs_for_write(tx, a1.id, project)

    await world.db.transact(close)
    await world.change(
        f"UPDATE scopes SET closed_epoch = 1, open_epoch = NULL WHERE ext_id = {lit(a1.id)}"
    )
    done = await worker(world, a1).tick()
    assert (done.placed, done.texts) == (0, 0)
    assert await world.value("SELECT count(*) FROM clusters") == 0


@pytest.mark.slow
async def test_forgetting_storing_and_consolidating_at_once_end_in_true_centroids(
    world: World,
) -> None:
    project = await world.project("team")
    a1 = await world.agent("a1", project_id=project)
    rows = await many(world, a1, project)
    consolidation = worker(world, a1)

    async def forget() -> None:
        for start in range(0, 90, 9):
            await ending.forget(world.context, a1, [row.id for row in rows[start : start + 9]])

    async def store() -> None:
        for number in range(30):
            await world.store(
                a1, f"late {number}", vector=around(number % 4, 800 + number), project_id=project
            )

    async def consolidate() -> None:
        for _ in range(4):
            await consolidation.tick()

    async with trio.open_nursery() as nursery:
        for work in (forget, store, consolidate):
            nursery.start_soon(work)
    await consolidation.tick()
    assert await world.value("SELECT count(*) FROM clusters WHERE dirty") == 0
    for cluster_id, centroid in (await centroids(world)).items():
        members = await world.db.read(cluster_rows.members, [cluster_id])
        if len(members) == await world.value(
            f"SELECT size FROM clusters WHERE cluster_id = {cluster_id}"
        ):
            np.testing.assert_allclose(centroid, await mean_of(world, cluster_id), atol=1e-5)
    forgotten = {row.content for row in rows[:90]}
    texts = await world.rows("SELECT content FROM memories WHERE kind <> 'cell'")
    assert not forgotten & {row["content"] for row in texts}


async def test_a_text_that_is_forgotten_itself_is_written_anew(world: World) -> None:
    project = await world.project("team")
    a1 = await world.agent("a1", project_id=project)
    await topics(world, a1, project)
    consolidation = worker(world, a1)
    await consolidation.tick()
    old = await world.value("SELECT id FROM memories WHERE kind = 'l1'")
    await ending.forget(world.context, a1, [old])
    assert await world.value("SELECT count(*) FROM clusters WHERE aggregate_id IS NOT NULL") == 0
    await consolidation.tick()
    assert await world.value("SELECT id FROM memories WHERE kind = 'l1'") != old


async def test_a_memory_that_expires_lends_its_text_to_nothing(world: World) -> None:
    project = await world.project("team")
    a1 = await world.agent("a1", project_id=project)
    await topics(world, a1, project)
    await world.change("UPDATE memories SET expires_at = now() + interval '1 year'")
    await worker(world, a1).tick()
    assert await world.value("SELECT count(*) FROM memories WHERE kind = 'l1'") == 0


@pytest.mark.slow
async def test_an_item_that_outgrows_the_size_limit_when_normalised_stops_no_run(
    world: World,
) -> None:
    project = await world.project("team")
    a1 = await world.agent("a1", project_id=project)
    value = '{"a":"b","c":"' + "\U0001d160" * 90_000 + '"}'  # three times as long in NFC
    await world.store(
        a1,
        value,
        project_id=project,
        source_type=ITEM,
        scope_label="notes",
        source_id="long",
        metadata='{"index":["a"]}',
    )
    assert (await worker(world, a1, k_min=1).tick()).texts == 1


async def test_summaries_wait_for_the_run_after_fast_growth(world, monkeypatch):
    monkeypatch.setattr(consolidating, "FEW_SPLITS", 0)
    project = await world.project("team")
    a1 = await world.agent("a1", project_id=project)
    consolidation = worker(world, a1)
    await topics(world, a1, project)
    assert (await consolidation.tick()).texts == 1

    await topics(world, a1, project, numbers=range(PER_TOPIC, 36))
    growing = await consolidation.tick()
    assert (growing.split, growing.texts) == (1, 0)
    assert (await consolidation.tick()).texts >= len(await centroids(world)) > 1

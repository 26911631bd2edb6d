"""A node that starts from its snapshot has what the rows have, whatever happened in between."""

from __future__ import annotations

import logging
import time
from dataclasses import replace
from datetime import timedelta
from typing import Any
from unittest.mock import AsyncMock, Mock

import numpy as np
import pytest
import trio

from erasure.tier_registry import Target
from node.admin.doctor.graph_audit import audit_graph
from node.memory.forget import forget
from node.monitoring.node_problems import graph_problems
from node.privacy.tiers import _snapshot
from node.serving.run import _save_clock_reserve
from storage.hot.snapshot import FORMAT, NAME, REFUSED
from storage.model import MemoryId, Scope, ScopeKind
from storage.postgres.database_errors import DatabaseUnavailable
from storage.rows.memory import memories
from storage.rows.memory.memories import with_vectors
from storage.rows.search import resident_rows
from tests.support.memory import World, lit

pytestmark = pytest.mark.slow


@pytest.fixture
async def saved(world: World) -> World:
    """A node with 30 memories that has written its snapshot."""
    agent = await world.agent("a")
    for n in range(30):
        await world.store(agent, f"memory number {n} about subject {n % 7}")
    await world.services.workers.snapshots.tick()
    await world.services.workers.snapshots.write()
    return world


async def equal_to_rows(world: World) -> None:
    """Every live row is resident as it is now, and nothing else is."""
    residency = world.context.residency
    ids = [row["id"] for row in await world.rows("SELECT id FROM live_rows")]
    rows = await world.db.read(with_vectors, ids, residency.model)
    there = {one.id: one for one in residency.graph.residents()}
    assert set(there) == {row.memory.id for row in rows}
    for row in rows:
        assert there[row.memory.id].content == row.memory.content
        assert there[row.memory.id].visibility == row.memory.visibility
        vector = residency.graph.vector(row.memory.id)
        assert vector is not None
        np.testing.assert_allclose(vector, row.vector / np.linalg.norm(row.vector), atol=1e-6)


async def some(saved: World, number: int) -> list[MemoryId]:
    rows = await saved.rows("SELECT id FROM memories WHERE kind = 'cell' ORDER BY created_at")
    return [row["id"] for row in rows][:number]


async def test_a_start_from_the_file_reads_few_rows_again(saved: World) -> None:
    await saved.restart()
    start = saved.services.workers.snapshots.start
    assert start is not None
    assert (start.source, start.refused, start.gone) == ("snapshot", None, 0)
    assert start.residents == len(saved.graph) >= 30
    assert not saved.context.residency.has_cold
    await equal_to_rows(saved)


@pytest.mark.parametrize("from_file", [True, False])
async def test_expired_rows_do_not_make_a_started_node_search_the_rows(
    saved: World, from_file: bool
) -> None:
    agent = await saved.agent("a")
    await saved.store(agent, "the parcel arrives", expires_at=saved.now[0] + timedelta(minutes=1))
    if not from_file:
        (saved.services.workspace.hot / NAME).unlink()
    saved.pass_time(minutes=2)
    await saved.restart()
    assert not saved.context.residency.has_cold
    assert (await audit_graph(saved.context)).drift == {}


async def test_a_graph_with_room_takes_back_what_a_failure_made_cold(saved: World) -> None:
    residency, lost = saved.context.residency, await some(saved, 3)
    await residency.make_cold(lost)
    assert residency.has_cold
    await saved.services.workers.snapshots.tick()
    assert not residency.has_cold
    await equal_to_rows(saved)


async def test_what_becomes_cold_while_the_graph_is_filled_stays_known(
    saved: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    residency, lost = saved.context.residency, await some(saved, 2)
    await residency.make_cold(lost[:1])
    read = memories.with_vectors

    async def make_another_cold(*given: Any) -> Any:
        residency.evict(lost[1:])
        return await read(*given)

    monkeypatch.setattr(memories, "with_vectors", make_another_cold)
    await residency.load(saved.db)
    assert lost[1] not in saved.graph
    assert residency.has_cold


async def test_the_most_recalled_rows_are_loaded_first_and_then_the_newest(
    saved: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(memories, "LOAD_ORDER_PAGE", 4)
    await saved.change("UPDATE memories SET first_hlc = 1, created_at = '2020-01-01'")  # all ties
    ids = sorted(await some(saved, 30), reverse=True)
    await saved.change(f"UPDATE memories SET created_at = now() WHERE id = {lit(ids[20])}")
    await saved.change(f"UPDATE memories SET deleted_at = now() WHERE id = {lit(ids[0])}")
    await saved.db.transact(memories.count_access, {ids[9]: 1, ids[15]: 2})
    model = saved.context.residency.model
    found = await saved.db.read(memories.load_order, model, saved.now[0], 100)
    expected = [*dict.fromkeys([ids[15], ids[9], ids[20], *ids[1:]])]
    assert [each for each in found if each in ids] == expected
    assert await saved.db.read(memories.load_order, model, saved.now[0], 9) == found[:9]


async def test_what_was_evicted_stays_cold(saved: World) -> None:
    residency, idle = saved.context.residency, await some(saved, 3)
    residency.evict(idle)
    await saved.services.workers.snapshots.tick()
    assert residency.has_cold
    assert not any(memory_id in saved.graph for memory_id in idle)


async def test_memories_forgotten_after_the_snapshot_stay_forgotten(saved: World) -> None:
    gone = await some(saved, 5)
    context = saved.context
    agent = await saved.agent("a")
    await forget(context, agent, gone)
    await saved.restart()
    assert saved.services.workers.snapshots.start is not None
    assert saved.services.workers.snapshots.start.gone == 5
    assert not saved.graph.occupants(gone)
    await equal_to_rows(saved)


async def test_a_third_deleted_since_the_file_is_filtered_at_the_start(saved: World) -> None:
    gone = await some(saved, 10)
    ids = ", ".join(lit(each) for each in gone)
    await saved.change(f"UPDATE memories SET deleted_at = now() WHERE id IN ({ids})")
    await saved.restart()
    assert len(saved.graph) == await saved.value("SELECT count(*) FROM live_rows")
    assert not saved.graph.occupants(gone)
    await equal_to_rows(saved)


async def test_rows_that_changed_or_came_since_the_file_are_read_again(saved: World) -> None:
    changed = (await some(saved, 1))[0]
    agent = await saved.agent("a")
    await saved.change(f"UPDATE memories SET content = 'another text' WHERE id = {lit(changed)}")
    new = await saved.store(agent, "a memory that came later")
    await saved.restart()
    resident = saved.graph.get(changed)
    assert resident is not None
    assert resident.content == "another text"
    assert new.id in saved.graph
    await equal_to_rows(saved)


async def test_many_rows_that_changed_since_the_file_are_read_while_the_node_serves(
    saved: World, nursery: trio.Nursery, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("node.index.snapshot_schedule.MAX_RELOADED", 1)
    agent = await saved.agent("a")
    ids = ", ".join(lit(each) for each in await some(saved, 3))
    await saved.change(f"UPDATE memories SET content = 'another text' WHERE id IN ({ids})")
    new = [await saved.store(agent, f"a memory that came later {n}") for n in range(3)]
    await saved.restart()
    assert saved.context.residency.has_cold
    answer = await saved.recall(agent, "a memory that came later 2")
    assert answer.hits[0].memory.id == new[2].id
    await nursery.start(saved.services.workers.snapshots.run)
    while saved.context.residency.has_cold:  # noqa: ASYNC110  # the worker has no event for tests
        await trio.sleep(0.01)
    await equal_to_rows(saved)


async def assert_serves_quietly_while_filled(
    world: World, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """Restart, and recall before, during and after the fill."""
    monkeypatch.setattr("node.index.snapshot_schedule.MAX_RELOADED", 5)
    monkeypatch.setattr("node.index.snapshot_schedule.every", AsyncMock())
    monkeypatch.setattr("node.index.residency.LOAD_PAGE", 16)
    caplog.clear()
    await world.restart()
    agent, snapshots = await world.agent("a"), world.services.workers.snapshots
    words, answers = world.context.residency.words, []

    async def recall_all() -> None:
        for fast in (False, True):
            answer = await world.recall(agent, "memory about subject", limit=50, fast=fast)
            hits = [hit for hit in answer.hits if fast or hit.words > 0]
            answers.append((len({hit.memory.id for hit in hits}), answer.degraded))
        assert not [*graph_problems(world.services)]

    def add_words_after_a_recall(*given: Any, add: Any = words.add) -> None:
        trio.from_thread.run(recall_all)
        add(*given)

    assert (len(world.graph), snapshots.folder.file_names()) == (0, [])
    status = snapshots.status()
    assert [status[x] for x in ("started_from", "degraded", "snapshot_refused")] == [
        "rows",
        None,
        None,
    ]
    await recall_all()
    await snapshots.last_write()
    assert snapshots.folder.file_names() == []
    with monkeypatch.context() as patch:
        patch.setattr(words, "add", add_words_after_a_recall)
        await snapshots.run()
    await recall_all()
    assert answers == [(30, ())] * 8
    assert not world.context.residency.has_cold
    await equal_to_rows(world)
    assert [each.message for each in caplog.records if each.levelno >= logging.WARNING] == []


@pytest.mark.parametrize("at_stop", [True, False])
async def test_a_large_graph_has_no_snapshot_and_is_filled_while_the_node_serves(
    saved: World, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture, at_stop: bool
) -> None:
    monkeypatch.setattr("storage.hot.graph.IMAGE_BYTES", 1)
    monkeypatch.setattr("node.index.snapshot_schedule.MAX_INTERVAL_S", 0)
    agent, snapshots = await saved.agent("a"), saved.services.workers.snapshots
    await forget(saved.context, agent, [(await saved.store(agent, "a mistake")).id])
    assert (snapshots.folder.file_names(), snapshots.has_forgotten) == ([NAME], True)
    assert not await (snapshots.last_write() if at_stop else snapshots.tick())
    assert (snapshots.folder.file_names(), snapshots.has_forgotten) == ([], False)
    assert (snapshots.status()["snapshot_at"], snapshots.status()["snapshot_bytes"]) == (None, None)
    await assert_serves_quietly_while_filled(saved, monkeypatch, caplog)
    assert not await saved.services.workers.snapshots.tick()
    monkeypatch.setattr("storage.hot.graph.IMAGE_BYTES", 1 << 30)
    await saved.store(agent, "one more")
    assert await saved.services.workers.snapshots.tick()


async def test_the_snapshot_of_an_older_release_is_replaced_while_the_node_serves(
    saved: World, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    with monkeypatch.context() as older:
        older.setattr("storage.hot.snapshot.FORMAT", FORMAT - 1)
        await saved.services.workers.snapshots.write()
    await assert_serves_quietly_while_filled(saved, monkeypatch, caplog)
    await saved.services.workers.snapshots.last_write()
    await saved.restart()
    assert saved.services.workers.snapshots.status()["started_from"] == "snapshot"


async def test_rows_that_were_read_while_the_node_served_are_not_read_at_the_next_start(
    saved: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def write_once(*_: object, **__: object) -> None:
        await saved.services.workers.snapshots.write()

    monkeypatch.setattr("node.index.snapshot_schedule.MAX_RELOADED", 1)
    monkeypatch.setattr("node.index.snapshot_schedule.MAX_COMMIT_LAG_S", 0)
    monkeypatch.setattr("node.index.snapshot_schedule.every", write_once)
    await saved.restart()
    await saved.services.workers.snapshots.run()

    await saved.restart()

    start = saved.services.workers.snapshots.start
    assert start is not None
    assert (start.source, start.reloaded) == ("snapshot", 0)


async def test_recalls_since_the_file_leave_no_row_to_read_again(saved: World) -> None:
    await saved.store(await saved.agent("a"), "the last one")
    await saved.services.workers.snapshots.last_write()
    recalled = await some(saved, 20)
    saved.graph.touch(recalled, saved.ms())
    await saved.db.transact(memories.count_access, saved.context.residency.take_accesses())
    await saved.restart()
    assert saved.services.workers.snapshots.start is not None
    assert saved.services.workers.snapshots.start.reloaded == 0
    assert await saved.value("SELECT sum(access_count) FROM memory_rows") == 20


async def test_a_row_without_any_tombstone_that_is_gone_leaves_too(saved: World) -> None:
    gone = await some(saved, 3)
    ids = ", ".join(lit(each) for each in gone)
    await saved.change(f"DELETE FROM embeddings WHERE memory_id IN ({ids})")
    await saved.change(f"DELETE FROM memories WHERE id IN ({ids})")
    await saved.restart()
    assert not saved.graph.occupants(gone)
    await equal_to_rows(saved)


async def test_a_flipped_byte_degrades_until_the_rows_have_filled_the_graph(
    saved: World, nursery: trio.Nursery
) -> None:
    path = saved.services.workspace.hot / NAME
    image = bytearray(path.read_bytes())
    image[len(image) // 2] ^= 4
    path.write_bytes(image)
    await saved.restart()
    snapshots = saved.services.workers.snapshots
    context = saved.context
    assert snapshots.start is not None
    assert snapshots.start.refused == "corrupt: the checksum differs"
    assert snapshots.status()["degraded"] is not None
    assert (saved.services.workspace.hot / REFUSED).exists()
    agent = await saved.agent("a")
    answer = await saved.recall(agent, "memory number 3 about subject 3")
    assert len(answer.hits) > 0
    await nursery.start(snapshots.run)
    while context.residency.state.degraded:  # noqa: ASYNC110  # the worker has no event for tests
        await trio.sleep(0.01)
    assert snapshots.status()["degraded"] is None
    await equal_to_rows(saved)
    await snapshots.write()
    assert snapshots.folder.file_names() == [NAME]


async def test_without_a_file_a_node_with_many_rows_serves_while_they_are_read(
    saved: World, nursery: trio.Nursery, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("node.index.snapshot_schedule.MAX_RELOADED", 5)
    (saved.services.workspace.hot / NAME).unlink()
    await saved.restart()
    assert len(saved.graph) == 0
    answer = await saved.recall(await saved.agent("a"), "memory number 3 about subject 3")
    assert answer.hits[0].memory.content == "memory number 3 about subject 3"
    await nursery.start(saved.services.workers.snapshots.run)
    while saved.context.residency.has_cold:  # noqa: ASYNC110  # the worker has no event for tests
        await trio.sleep(0.01)
    await equal_to_rows(saved)


async def test_the_database_of_another_time_refuses_the_file(saved: World) -> None:
    folder = saved.services.workers.snapshots.folder
    stamp = await saved.db.read(resident_rows.stamp, saved.node.clock.last)
    image, kept = folder.read() or pytest.fail("no file")
    del image
    for later in (
        {"xid": stamp.xid + 10**6},
        {"recv_seq": stamp.recv_seq + 1},
        {"ledger_seq": stamp.ledger_seq + 1},
        {"mark": bytes(24)},
    ):
        await saved.restart()
        graph = saved.graph

        folder.write(graph, replace(kept, **later))
        await saved.restart()
        assert saved.services.workers.snapshots.start is not None
        assert saved.services.workers.snapshots.start.refused is not None
        await saved.context.residency.load(saved.db)
        saved.services.workers.snapshots.folder.write(saved.graph, stamp)


async def test_a_lower_ceiling_refuses_the_file_and_the_rows_fill_it(saved: World) -> None:
    await saved.restart(ceiling=10)
    residency = saved.context.residency
    assert residency.state.degraded is not None
    await residency.load(saved.db)
    assert len(residency.graph) == 10
    assert residency.has_cold


async def test_an_erasure_deletes_every_file_with_the_target_and_the_next_tick_writes_one(
    saved: World,
) -> None:
    gone = await some(saved, 4)
    (saved.services.workspace.hot / REFUSED).write_bytes(
        (saved.services.workspace.hot / NAME).read_bytes()
    )
    tier = _snapshot(saved.services.workers.snapshots)
    target = Target(None, tuple(gone))
    assert tier.enumerate(target) == [NAME, REFUSED]
    saved.graph.purge(gone, rebuild=True)
    names = tier.enumerate(target)
    assert tier.count(target) == 2
    await trio.to_thread.run_sync(tier.remove, target, names)
    assert tier.count(target) == 0
    assert saved.services.workers.snapshots.folder.file_names() == []
    assert await saved.services.workers.snapshots.tick()
    assert (saved.services.workers.snapshots.folder.file_names(), tier.count(target)) == ([NAME], 0)


async def test_an_erasure_of_a_scope_finds_its_file_without_any_id(saved: World) -> None:
    agent = await saved.agent("a")
    tier = _snapshot(saved.services.workers.snapshots)
    assert tier.enumerate(Target(Scope(ScopeKind.AGENT, agent.id), ())) == [NAME]
    assert tier.enumerate(Target(Scope(ScopeKind.AGENT, bytes(16)), ())) == []
    assert tier.enumerate(Target(Scope(ScopeKind.AGENT, agent.id), (), whole_scope=False)) == []


async def test_a_stop_writes_a_snapshot_only_after_a_change(saved: World) -> None:
    before = saved.services.workers.snapshots.last
    await saved.services.workers.snapshots.last_write()
    assert saved.services.workers.snapshots.last is before
    agent = await saved.agent("a")
    memory = await saved.store(agent, "the last one")
    await saved.services.workers.snapshots.last_write()
    assert saved.services.workers.snapshots.last is not before
    await saved.restart()
    assert memory.id in saved.graph


async def test_a_stop_without_the_database_writes_no_snapshot(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    await world.store(await world.agent("a"), "the last one")
    monkeypatch.setattr(resident_rows, "stamp", AsyncMock(side_effect=DatabaseUnavailable()))
    await world.services.workers.snapshots.last_write()
    assert world.services.workers.snapshots.folder.file_names() == []


@pytest.mark.parametrize("error", [DatabaseUnavailable, OSError])
async def test_the_clock_stays_monotonic_after_a_stop_that_cannot_raise_its_reserve(
    world: World, error: type[Exception]
) -> None:
    await world.services.workers.clock_reserve.extend()
    last = world.node.clock.now()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("node.process.clock_reserve.extend_reserve", Mock(side_effect=error))
        await _save_clock_reserve(world.services.workers.clock_reserve)
    await world.restart()
    assert world.node.clock.now() > last


async def test_many_changes_or_enough_time_make_a_write_due(
    saved: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    now = [10_000.0]
    monkeypatch.setattr("node.index.snapshot_schedule.time.monotonic", lambda: now[0])
    await saved.services.workers.snapshots.write()
    agent = await saved.agent("a")
    await saved.store(agent, "one more")
    now[0] += 800
    assert not await saved.services.workers.snapshots.tick()
    now[0] += 100
    assert await saved.services.workers.snapshots.tick()
    now[0] += 10_000
    assert not await saved.services.workers.snapshots.tick()


async def test_a_write_that_is_cancelled_gives_up_at_once_and_keeps_the_old_file(
    saved: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    old = (saved.services.workspace.hot / NAME).read_bytes()
    monkeypatch.setattr("storage.hot.snapshot.write_image", lambda *given: time.sleep(60))
    with trio.move_on_after(0.2) as scope, trio.fail_after(60):
        await saved.services.workers.snapshots.write()
    assert scope.cancelled_caught
    assert (saved.services.workspace.hot / NAME).read_bytes() == old

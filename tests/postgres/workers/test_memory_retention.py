"""Retention on real rows: what each step takes, what it leaves, and what a failure stops."""

from __future__ import annotations

from dataclasses import replace
from datetime import datetime, timedelta
from pathlib import Path
from unittest.mock import AsyncMock, patch

import pytest
import trio

from node.config.load import Config
from node.memory import forget as ending
from node.memory import reads
from node.privacy.restriction import restrict
from node.process import periodic
from node.workers import retention as worker
from node.workers.retention_steps import ALL, MESH, RESULT_NAMES
from node.workers.settings import DAY_MS, HOUR_MS, RetentionSettings, retention_periods
from storage.errors import NotFound
from storage.identity import clock
from storage.model import Memory
from storage.postgres.database_errors import DatabaseUnavailable
from storage.postgres.pool import Tx
from storage.rows.local import node_state
from storage.rows.maintenance import retention as steps
from storage.rows.memory import memories
from tests.support.aged_rows import (
    OTHER,
    PEER,
    PROJECT,
    days_ago,
    deleted,
    delivery,
    left,
    member,
    tombstone,
)
from tests.support.memory import START, World, config, lit, other_identity, statement

LONG_AGO = "now() - interval '10 years'"


async def test_the_report_names_every_count(world: World) -> None:
    report = await world.retention().sweep()
    assert set(report) == {*RESULT_NAMES.values(), "deferred", "failedSteps"}
    assert {value for name, value in report.items() if name != "failedSteps"} == {0}
    assert report["failedSteps"] == []


async def test_a_memory_deleted_long_ago_goes_with_vector_and_texts(world: World) -> None:
    agent = await world.agent("a1")
    memory = await deleted(world, agent, "old\n  secret\n")
    texts = "SELECT content, original FROM memories WHERE kind = 'cell'"
    assert [tuple(row) for row in await world.rows(texts)] == [("old secret", "old\n  secret\n")]
    world.pass_time(days=31)
    report = await world.retention().sweep()
    assert (report["softDeletedPurged"], report["embeddingsPurged"]) == (1, 1)
    assert await world.value("SELECT count(*) FROM memories WHERE kind = 'cell'") == 0
    assert "secret" not in await world.value("SELECT string_agg(h::text, '') FROM memory_history h")
    events = await reads.events(world.context, agent, memory.id)
    assert [event.event for event in events] == ["created", "deleted"]
    assert world.graph.occupants([memory.id]) == set()


@pytest.mark.parametrize(
    ("age", "gone"),
    [
        (timedelta(days=29, hours=23), 0),
        (timedelta(days=30), 0),
        (timedelta(days=30, milliseconds=1), 1),
    ],
)
@pytest.mark.slow
async def test_the_recovery_window_is_kept_to_its_end(
    world: World, age: timedelta, gone: int
) -> None:
    agent = await world.agent("a1")
    memory = await deleted(world, agent, "in the window")
    world.now[0] += age
    assert (await world.retention().sweep())["softDeletedPurged"] == gone
    if not gone:
        assert (await ending.recover(world.context, agent, memory.id)).id == memory.id


async def test_a_clock_that_is_ahead_of_other_nodes_ends_no_recovery_window(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(clock, "largest_error_ms", lambda: None)
    agent = await world.agent("a1")
    memory = await deleted(world, agent, "in the window")
    await world.db.transact(node_state.put, node_state.CLOCK_AHEAD, b"yes")
    world.pass_time(days=40)
    assert (await world.retention().tick())["softDeletedPurged"] == 0
    world.pass_time(days=-40)
    await world.db.transact(node_state.put, node_state.CLOCK_AHEAD, b"")
    assert (await world.retention().tick())["softDeletedPurged"] == 0
    assert (await ending.recover(world.context, agent, memory.id)).id == memory.id


@pytest.mark.slow
async def test_a_run_repeats_its_batches_until_nothing_is_due(world: World) -> None:
    agent = await world.agent("a1")
    world.retention_settings = replace(world.retention_settings, batch_limit=5)
    for number in range(12):
        await deleted(world, agent, f"many {number}")
    world.pass_time(days=31)
    counts = [(await world.retention().sweep())["softDeletedPurged"] for _ in range(2)]
    assert counts == [12, 0]


@pytest.mark.slow
async def test_slices_add_up_to_the_batch_and_leave_no_vector(world: World) -> None:
    agent = await world.agent("a1")
    world.retention_settings = replace(world.retention_settings, batch_limit=20)
    end = START + timedelta(hours=1)
    ids = [(await world.store(agent, f"many {n}", expires_at=end)).id for n in range(37)]
    world.pass_time(days=1)
    counts = [(await world.retention().sweep())["memoriesExpired"] for _ in range(2)]
    assert counts == [37, 0]

    world.pass_time(days=31)
    await world.retention().sweep()
    assert len(world.graph.occupants(ids)) == 0


async def test_what_a_run_cannot_remove_is_a_backlog_until_it_is_gone(world: World) -> None:
    world.retention_settings = replace(world.retention_settings, batch_limit=1)
    await deleted(world, await world.agent("a1"), "one")
    world.pass_time(days=31)
    retention = world.retention()
    with patch.object(worker.retention, "deleted", AsyncMock(return_value=[])):  # as if locked
        await retention.sweep()
    assert "deleted memories: 1" in retention.backlog
    await retention.sweep()
    assert retention.backlog is None


async def test_short_runs_do_what_is_overdue_and_remember_it(world: World) -> None:
    async def short_run() -> datetime | None:
        """When all steps ran last, after a start that ends as soon as the worker is idle."""
        retention, idle = world.retention(), trio.Event()

        async def pause(*_: object) -> None:
            idle.set()
            await trio.sleep_forever()

        with patch.object(periodic, "_pause", pause), trio.fail_after(60):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(retention.run, 0.0)
                await idle.wait()
                nursery.cancel_scope.cancel()
        return (await retention.states())["deleted memories"].last_run

    await deleted(world, await world.agent("a1"), "one")
    world.pass_time(days=31)
    first = await short_run()
    assert await world.rows("SELECT id FROM memories WHERE kind = 'cell'") == []
    for minutes in (10, 120):
        world.pass_time(minutes=minutes)
        assert await short_run() == first
    world.pass_time(hours=4)
    assert await short_run() == world.now[0]


async def test_the_oldest_go_first(world: World) -> None:
    agent = await world.agent("a1")
    first = await deleted(world, agent, "first")
    world.pass_time(minutes=1)
    second = await deleted(world, agent, "second")
    world.pass_time(days=31)
    assert await world.db.transact(worker.retention.deleted, world.now[0], 1) == [first.id]
    assert first.id != second.id


async def test_history_outlives_its_memory_and_then_goes(world: World) -> None:
    agent = await world.agent("a1")
    await deleted(world, agent, "long gone")
    world.pass_time(days=31)
    assert (await world.retention().sweep())["historyPurged"] == 0
    world.pass_time(days=150)
    assert (await world.retention().sweep())["historyPurged"] == 2


async def test_an_expired_memory_becomes_a_soft_delete(world: World) -> None:
    agent = await world.agent("a1")
    memory = await world.store(agent, "short", expires_at=START + timedelta(hours=1))
    kept = await world.store(agent, "longer", expires_at=START + timedelta(hours=3))
    world.pass_time(hours=2)
    assert (await world.retention().sweep())["memoriesExpired"] == 1
    assert memory.id not in world.graph
    assert kept.id in world.graph
    assert await world.value(
        f"SELECT deleted_at FROM memories WHERE id = {lit(memory.id)}"
    ) == START + timedelta(hours=2)
    (_, event) = await reads.events(world.context, agent, memory.id)
    assert (event.event, event.changed_by, event.reason) == ("deleted", "retention", "expired")
    world.pass_time(days=31)
    assert (await world.retention().sweep())["softDeletedPurged"] == 1


async def test_an_expired_announced_memory_is_withdrawn(world: World) -> None:
    agent = await world.agent("a1")
    project = await world.project("p1")
    memory = await world.store(
        agent, "told", project_id=project, expires_at=START + timedelta(hours=1)
    )
    world.pass_time(hours=2)
    await world.retention().sweep()
    assert await world.rows("SELECT memory_id FROM withdrawals") == [(memory.id,)]
    world.pass_time(days=31)
    await world.retention().sweep()
    assert await world.value("SELECT count(*) FROM memories WHERE kind = 'cell'") == 0
    assert await world.value("SELECT count(*) FROM withdrawals") == 1
    world.pass_time(days=91)
    await world.retention().sweep()
    assert await world.value("SELECT count(*) FROM withdrawals") == 0


async def test_a_peers_memory_expires_here_without_a_word(world: World) -> None:
    agent = await world.agent("a1")
    project = await world.project("p1")
    memory = await world.store(
        agent, "foreign", project_id=project, expires_at=START + timedelta(hours=1)
    )
    await world.change(f"UPDATE memories SET origin_node = {lit(PEER)}")
    world.node.keys.remove_agent(agent.id)
    await world.change(
        "INSERT INTO holders (memory_id, peer_id, project_id, agent_id, state) VALUES"
        f" ({lit(memory.id)}, {lit(OTHER)}, {lit(project)}, {lit(agent.id)}, 'stored')"
    )
    world.pass_time(hours=2)
    assert (await world.retention().sweep())["memoriesExpired"] == 1
    assert await world.value("SELECT count(*) FROM tombstones") == 0
    world.pass_time(days=31)
    assert (await world.retention().sweep())["softDeletedPurged"] == 1
    assert await world.value("SELECT count(*) FROM holders") == 0


# Holds, erasures, races


async def hold(world: World, memory: Memory) -> None:
    await world.change(
        "INSERT INTO erasure_holds (memory_id, ground, placed_by)"
        f" VALUES ({lit(memory.id)}, 'law', 'officer')"
    )


async def test_a_held_memory_is_neither_removed_nor_expired_but_counted(world: World) -> None:
    agent = await world.agent("a1")
    held = await deleted(world, agent, "held")
    lapsing = await world.store(agent, "held, too", expires_at=START + timedelta(hours=1))
    await hold(world, held)
    await hold(world, lapsing)
    world.pass_time(days=200)
    report = await world.retention().sweep()
    assert (report["softDeletedPurged"], report["memoriesExpired"]) == (0, 0)
    assert (report["historyPurged"], report["deferred"]) == (0, 2)
    await world.change("UPDATE erasure_holds SET released_at = now()")
    report = await world.retention().sweep()
    assert (report["softDeletedPurged"], report["memoriesExpired"]) == (1, 1)
    assert report["deferred"] == 0


@pytest.mark.parametrize("kind", ["agent", "project"])
async def test_a_scope_under_hold_keeps_its_rows(world: World, kind: str) -> None:
    agent, other = await world.agent("a1"), await world.agent("a2")
    project = await world.project("p1")
    held = await world.store(agent, "of the scope", project_id=project)
    free = await world.store(other, "of nobody")
    await ending.soft_delete(world.context, agent, [held.id])
    await ending.soft_delete(world.context, other, [free.id])
    scope = agent.id if kind == "agent" else project
    await world.change(
        "INSERT INTO erasure_holds (scope_id, ground, placed_by)"
        " SELECT scope_id, 'law', 'officer' FROM scopes"
        f" WHERE kind = '{kind}' AND ext_id = {lit(scope)}"
    )
    world.pass_time(days=31)
    report = await world.retention().sweep()
    assert (report["softDeletedPurged"], report["deferred"]) == (1, 1)
    assert await world.rows("SELECT id FROM memories WHERE kind = 'cell'") == [(held.id,)]


async def test_a_scope_that_is_being_erased_is_left_to_the_erasure(world: World) -> None:
    agent = await world.agent("a1")
    await deleted(world, agent, "the erasure's own")
    await world.change(
        "INSERT INTO erasures (erasure_id, scope_id, epoch, role, state, basis, requested_at,"
        " due_by, started_at, intent_seq) SELECT 'er_1', scope_id, 1, 'origin', 'intended', 'x',"
        f" now(), now(), now(), 1 FROM scopes WHERE ext_id = {lit(agent.id)}"
    )
    world.pass_time(days=31)
    report = await world.retention().sweep()
    assert (report["softDeletedPurged"], report["deferred"]) == (0, 1)
    await world.change("UPDATE erasures SET completed_at = now() + interval '1 hour'")
    assert (await world.retention().sweep())["softDeletedPurged"] == 1


async def test_a_row_recovered_after_its_selection_lives(world: World) -> None:
    agent = await world.agent("a1")
    memory = await deleted(world, agent, "saved in time")
    world.pass_time(days=31)
    before = world.now[0] - timedelta(days=30)
    ids = await world.db.transact(steps.deleted, before, 10)
    assert ids == [memory.id]
    await world.change(f"UPDATE memories SET deleted_at = NULL WHERE id = {lit(memory.id)}")
    assert await world.db.transact(steps.drop_vectors, ids, before) == 0
    assert await world.db.transact(steps.lock_for_purge, ids, before) == []
    assert await world.value("SELECT count(*) FROM embeddings") == 1
    assert "saved" in await world.value("SELECT string_agg(h::text, '') FROM memory_history h")


async def test_a_hold_placed_after_the_selection_wins(world: World) -> None:
    agent = await world.agent("a1")
    memory = await deleted(world, agent, "held in time")
    world.pass_time(days=31)
    before = world.now[0] - timedelta(days=30)
    ids = await world.db.transact(steps.deleted, before, 10)
    await hold(world, memory)
    assert await world.db.transact(steps.drop_vectors, ids, before) == 0
    assert await world.db.transact(steps.lock_for_purge, ids, before) == []


async def test_a_locked_row_waits_for_the_next_run(world: World) -> None:
    agent = await world.agent("a1")
    locked, free = await deleted(world, agent, "locked"), await deleted(world, agent, "free")
    world.pass_time(days=31)
    done = trio.Event()
    reached = trio.Event()

    async def keep(tx: Tx) -> None:
        await tx.fetch(statement(f"SELECT FROM memories WHERE id = {lit(locked.id)} FOR UPDATE"))
        await world.db.asyncio_thread.to_trio(wait)

    async def wait() -> None:
        reached.set()
        await done.wait()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(world.db.transact, keep)
        await reached.wait()
        report = await world.retention().sweep()
        done.set()
    assert report["softDeletedPurged"] == 1
    assert await world.rows("SELECT id FROM memories WHERE kind = 'cell'") == [(locked.id,)]
    assert free.id != locked.id


async def test_a_failing_step_stops_its_two_partners_and_no_other(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    agent = await world.agent("a1")
    await deleted(world, agent, "stays for now")
    await world.change(
        "INSERT INTO a2a_tasks (task_id, agent_id, state, created_at, updated_at) VALUES"
        f" ('t', {lit(agent.id)}, 'completed', {LONG_AGO}, {LONG_AGO})"
    )

    async def fail(*args: object) -> int:
        raise DatabaseUnavailable

    monkeypatch.setattr(steps, "drop_vectors", fail)
    world.pass_time(days=31)
    retention = world.retention()
    report = await retention.sweep()
    assert report["failedSteps"] == ["embeddings"]
    assert (report["softDeletedPurged"], report["a2aTasksPurged"]) == (0, 1)
    assert "embeddings" not in retention.last_success
    monkeypatch.undo()
    assert (await retention.sweep())["softDeletedPurged"] == 1


# Rows of jobs, tasks and the mesh


async def test_finished_jobs_go_after_14_days_and_dead_ones_after_30(world: World) -> None:
    agent = lit((await world.agent("a1")).id)
    for status, completed, failed in (
        ("completed", days_ago(15), "NULL"),
        ("completed", days_ago(13), "NULL"),
        ("completed", "NULL", "NULL"),
        ("dead", "NULL", days_ago(31)),
        ("dead", "NULL", days_ago(29)),
        ("dead", days_ago(400), "NULL"),
        ("pending", "NULL", "NULL"),
    ):
        await world.change(
            "INSERT INTO memory_jobs (agent_id, kind, status, created_at, completed_at, failed_at)"
            f" VALUES ({agent}, 'x', '{status}', {LONG_AGO}, {completed}, {failed})"
        )
    report = await world.retention().sweep()
    assert (report["completedJobsPurged"], report["deadJobsPurged"]) == (1, 1)
    assert await world.rows("SELECT status FROM memory_jobs ORDER BY id") == [
        *[("completed",)] * 2,
        *[("dead",)] * 2,
        ("pending",),
    ]


async def test_a_finished_task_goes_and_its_memory_stays(world: World) -> None:
    agent = await world.agent("a1")
    memory = await world.store(agent, "named by a task")
    for name, state, days in (
        ("old", "failed", 31),
        ("new", "failed", 29),
        ("open", "working", 99),
    ):
        at = f"timestamptz '{START - timedelta(days=days)}'"
        await world.change(
            "INSERT INTO a2a_tasks (task_id, agent_id, state, payload, created_at, updated_at)"
            f" VALUES ('{name}', {lit(agent.id)}, '{state}',"
            f' \'{{"memory": "{memory.id.hex()}"}}\', {at}, {at})'
        )
    assert (await world.retention().sweep())["a2aTasksPurged"] == 1
    assert await world.rows("SELECT task_id FROM a2a_tasks ORDER BY 1") == [("new",), ("open",)]
    assert await reads.get(world.context, agent, memory.id) == memory


async def test_an_announcement_ends_but_its_memory_stays(world: World) -> None:
    agent = await world.agent("a1")
    memory = await world.store(agent, "announced", project_id=await world.project("p1"))
    world.pass_time(hours=24, minutes=59)
    assert (await world.retention().tick())["diffsPurged"] == 0
    world.pass_time(minutes=2)
    assert (await world.retention().tick())["diffsPurged"] == 1
    assert await reads.get(world.context, agent, memory.id) == memory
    world.pass_time(days=1)
    assert await world.found(agent, "announced") == {memory.id}


async def test_the_memory_of_a_walk_goes_at_its_time(world: World) -> None:
    for number, hours in ((1, -1), (2, 1)):
        at = f"timestamptz '{START + timedelta(hours=hours)}'"
        await world.change(
            "INSERT INTO seen (diff_id, first_hlc, drop_after, energy_in, energy_out,"
            f" fanout, outcome) VALUES ({lit(bytes([number]) * 32)}, 1, {at}, 1, 0, 0, 'x')"
        )
    await world.retention().tick()
    assert await world.rows("SELECT diff_id FROM seen") == [(bytes([2]) * 32,)]


async def holder(world: World, number: int) -> None:
    await world.change(
        "INSERT INTO holders (memory_id, peer_id, project_id, agent_id, state) VALUES"
        f" ({lit(bytes([number]) * 16)}, {lit(PEER)}, {lit(PROJECT)}, {lit(OTHER)}, 'stored')"
    )


async def mark(world: World, number: int) -> None:
    await world.change(
        f"INSERT INTO diff_marks (diff_id, mark) VALUES ({lit(bytes([number]) * 32)}, 'promoted')"
    )


async def test_a_delivery_is_removed_only_when_it_is_not_needed(world: World) -> None:
    for number in range(1, 6):
        await delivery(world, number, days=29 if number == 5 else 31)
    for number in (1, 3, 4, 5):
        await mark(world, number)
    for number in (1, 2, 4, 5):
        await holder(world, number)
    await tombstone(world, 4, days=1)
    report = await world.retention().tick()
    assert report["deliveriesPurged"] == 2  # the second memory was never summarised
    remaining = await world.rows("SELECT memory_id FROM deliveries ORDER BY seq")
    assert [row[0][0] for row in remaining] == [3, 4, 5]
    marks = await world.rows("SELECT diff_id FROM diff_marks ORDER BY 1")
    assert [row[0][0] for row in marks] == [3, 4, 5]
    assert await world.value("SELECT count(*) FROM holders") == 4


async def test_a_delivery_of_a_living_announcement_stays(world: World) -> None:
    agent = await world.agent("a1")
    await world.store(agent, "living", project_id=await world.project("p1"))
    await world.change(
        "INSERT INTO deliveries (diff_id, memory_id, project_id, recipient_kind, recipient,"
        f" status, at) SELECT diff_id, memory_id, project_id, 'agent', {lit(PEER)},"
        f" 'stored', {LONG_AGO} FROM diffs"
    )
    assert (await world.retention().tick())["deliveriesPurged"] == 0
    await delivery(world, 9, kind="agent", diff=False)
    assert (await world.retention().tick())["deliveriesPurged"] == 1


async def test_a_stable_tombstone_goes_with_holders_and_deliveries(world: World) -> None:
    await member(world, PEER, acked=100)
    await tombstone(world, 1)
    await holder(world, 1)
    await delivery(world, 1)
    await delivery(world, 2)
    report = await world.retention().tick()
    assert report["tombstoneRecordsPurged"] == 1
    assert await left(world) == []
    assert await world.value("SELECT count(*) FROM holders") == 0
    assert await world.value("SELECT count(*) FROM deliveries") == 1
    assert await world.value("SELECT floor_hlc FROM gossip_floors") == 1


AWAITED = ("pending", "partial", "unreachable")
"""Statuses of a recipient of the tombstone's erasure."""


@pytest.mark.parametrize(
    "case", ["young", "unpurged", "unacked member", "never met", "unknown home", *AWAITED]
)
@pytest.mark.slow
async def test_an_unstable_tombstone_stays(world: World, case: str) -> None:
    await member(world, PEER, acked={"unacked member": 0, "never met": None}.get(case, 100))
    if case in AWAITED:
        await world.change(
            "INSERT INTO erasure_recipients (erasure_id, node_id, status, source)"
            f" VALUES ('er_1', {lit(PEER)}, '{case}', 'member')"
        )
    await tombstone(
        world,
        1,
        days=90 if case == "young" else 91,
        purged=case != "unpurged",
        home=OTHER if case == "unknown home" else None,
        erasure="er_1" if case in AWAITED else None,
    )
    assert (await world.retention().tick())["tombstoneRecordsPurged"] == 0
    assert await left(world) == [1]
    assert await world.value("SELECT count(*) FROM gossip_floors") == 0
    state = (await world.retention().states())["tombstones"]
    assert state.held == state.due


async def test_a_decommissioned_member_is_not_waited_for(world: World) -> None:
    await member(world, OTHER, "decommissioned")
    await tombstone(world, 1, home=OTHER)
    assert (await world.retention().tick())["tombstoneRecordsPurged"] == 1


async def test_rows_above_the_first_unstable_one_wait(world: World) -> None:
    await member(world, PEER, acked=100)
    for number in (1, 2, 4, 5):
        await tombstone(world, number)
    await tombstone(world, 3, days=10)
    assert (await world.retention().tick())["tombstoneRecordsPurged"] == 2
    assert await left(world) == [3, 4, 5]
    assert await world.value("SELECT floor_hlc FROM gossip_floors") == 2
    world.pass_time(days=81)
    assert (await world.retention().tick())["tombstoneRecordsPurged"] == 3
    assert await world.value("SELECT floor_hlc FROM gossip_floors") == 5


async def test_a_late_tombstone_below_the_floor_waits_its_own_time(world: World) -> None:
    await member(world, PEER, acked=100)
    await tombstone(world, 5, hlc=50)
    await world.retention().tick()
    await tombstone(world, 1, hlc=10, days=1)
    await tombstone(world, 2, hlc=20)
    report = await world.retention().tick()
    assert report["tombstoneRecordsPurged"] == 1
    assert await left(world) == [1]
    assert await world.value("SELECT floor_hlc FROM gossip_floors") == 50


async def test_one_project_does_not_wait_for_another(world: World) -> None:
    await member(world, PEER, acked=0)
    await tombstone(world, 1)
    await tombstone(world, 2, project=OTHER)
    await tombstone(world, 3, project=None)
    assert (await world.retention().tick())["tombstoneRecordsPurged"] == 2
    assert await left(world) == [1]


async def test_tombstones_outlive_the_backups_that_may_be_restored(world: World) -> None:
    world.retention_settings = replace(world.retention_settings, tombstone_ttl_ms=400 * DAY_MS)
    await tombstone(world, 1, days=399)
    assert (await world.retention().tick())["tombstoneRecordsPurged"] == 0


async def test_settled_frames_go_after_a_week(world: World) -> None:
    for number, days, state in ((1, 8, "done"), (2, 6, "done"), (3, 8, "ready")):
        at = f"timestamptz '{START - timedelta(days=days)}'"
        await world.change(
            "INSERT INTO outbox (topic, peer, subject, body, priority, state, not_before,"
            f" created_at, done_at) VALUES ('gossip.tombstone', {lit(PEER)},"
            f" {lit(bytes([number]))}, {lit(b'x')}, 1, '{state}', {at}, {at}, {at})"
        )
    assert (await world.retention().tick())["outboxPurged"] == 1
    assert await world.value("SELECT count(*) FROM outbox") == 2


# The timetable


async def test_lifecycle_steps_run_at_their_own_interval(world: World) -> None:
    agent = await world.agent("a1")
    retention = world.retention()
    await retention.tick()
    await deleted(world, agent, "due soon")
    world.pass_time(days=31)
    assert (await retention.tick())["softDeletedPurged"] == 1
    await deleted(world, agent, "due, but not looked at")
    world.retention_settings = replace(world.retention_settings, soft_deleted_ttl_ms=0)
    world.pass_time(hours=5)
    assert (await retention.tick())["softDeletedPurged"] == 0
    world.pass_time(hours=1)
    assert (await retention.tick())["softDeletedPurged"] == 1


async def test_a_changed_age_counts_from_the_next_run(world: World) -> None:
    agent = await world.agent("a1")
    await deleted(world, agent, "eight days")
    retention = world.retention()
    world.pass_time(days=8)
    assert (await retention.sweep())["softDeletedPurged"] == 0
    world.retention_settings = replace(world.retention_settings, soft_deleted_ttl_ms=7 * DAY_MS)
    assert (await retention.sweep())["softDeletedPurged"] == 1


@pytest.mark.slow
async def test_every_step_succeeds_at_every_tick_while_others_write(world: World) -> None:
    agent = await world.agent("a1")
    retention = world.retention()
    world.retention_settings = replace(world.retention_settings, lifecycle_interval_ms=HOUR_MS)

    async def write() -> None:
        number = 0
        while True:
            number += 1
            await world.store(agent, f"constant {number}")

    async with trio.open_nursery() as nursery:
        nursery.start_soon(write)
        for _ in range(20):
            world.pass_time(hours=1)
            report = await retention.tick()
            assert report["failedSteps"] == []
            assert retention.last_success == dict.fromkeys(ALL, world.now[0])
        nursery.cancel_scope.cancel()


@pytest.mark.slow
async def test_only_one_run_is_under_way(world: World) -> None:
    agent = await world.agent("a1")
    for number in range(5):
        await deleted(world, agent, f"once {number}")
    world.pass_time(days=31)
    retention = world.retention()
    reports: list[dict[str, object]] = []

    async def sweep() -> None:
        reports.append(await retention.sweep())

    async with trio.open_nursery() as nursery:
        for _ in range(3):
            nursery.start_soon(sweep)
    assert sorted(str(report["softDeletedPurged"]) for report in reports) == ["0", "0", "5"]


def test_the_plan_has_mesh_steps_always_and_the_others_when_due() -> None:
    settings = RetentionSettings()
    assert worker.steps_due(settings, START, None) == ALL
    assert worker.steps_due(settings, START, START - timedelta(hours=5)) == MESH
    assert worker.steps_due(settings, START, START - timedelta(hours=6)) == ALL


async def test_the_plan_counts_what_is_due_and_what_a_hold_keeps(world: World) -> None:
    agent = await world.agent("a1")
    for number in range(3):
        await deleted(world, agent, f"once {number}")
    last = await deleted(world, agent, "held")
    await hold(world, last)
    world.pass_time(days=31)
    retention = world.retention()

    before = (await retention.states())["deleted memories"]
    await retention.sweep()
    after = (await retention.states())["deleted memories"]

    assert (before.due, before.held, before.last_run) == (4, 1, None)
    assert (after.due, after.held, after.last_run) == (1, 1, world.now[0])
    assert after.next_run == world.now[0] + timedelta(hours=6)
    shown = {each["category"] for each in retention_periods(Config())}
    assert shown - worker.CATEGORIES.keys() == {"ledger of erasures", "backups"}
    assert worker.CATEGORIES.keys() <= shown


async def test_a_shorter_time_is_refused_while_a_member_lacks_an_older_deletion(
    world: World, tmp_path: Path
) -> None:
    project = await world.project("p1", other_identity(tmp_path / "b").node().certificate_der)
    agent = await world.agent("a1", project_id=project)
    memory = await world.store(agent, "once", project_id=project)
    await ending.forget(world.context, agent, [memory.id])
    world.pass_time(days=20)
    check = world.retention().check_reload

    def kept(days: int) -> Config:
        return config(retention={"tomb_min_retention_d": days})

    assert await check(kept(90), kept(20)) == []
    assert await check(kept(10), kept(10)) == []
    (problem,) = await check(kept(90), kept(19))
    assert problem.startswith(
        "retention.tomb_min_retention_d: a member lacks a deletion that is 20"
    )


async def test_no_live_row_is_ever_touched(world: World) -> None:
    agent = await world.agent("a1")
    kept = [await world.store(agent, f"kept {number}") for number in range(10)]
    world.retention_settings = replace(
        world.retention_settings,
        soft_deleted_ttl_ms=0,
        history_ttl_ms=0,
        completed_job_ttl_ms=0,
        dead_job_ttl_ms=0,
    )
    before = await world.rows("SELECT * FROM memories ORDER BY id")
    world.pass_time(days=4_000)
    await world.retention().sweep()
    assert await world.rows("SELECT * FROM memories ORDER BY id") == before
    stored = await world.db.read(
        memories.with_vectors, [memory.id for memory in kept], world.context.embedder.model_id
    )
    assert len(stored) == 10
    assert await reads.events(world.context, agent, kept[0].id) == []
    with pytest.raises(NotFound):
        await reads.events(world.context, await world.agent("stranger"), kept[0].id)


@pytest.mark.parametrize("days", [0, 4_000])
async def test_a_restricted_memory_has_no_history_at_any_age(world: World, days: int) -> None:
    agent = await world.agent("a1")
    memory = await world.store(agent, "a disputed note")
    await restrict(world.context, [memory.id], actor="officer")
    world.pass_time(days=days)
    await world.retention().sweep()
    with pytest.raises(NotFound):
        await reads.events(world.context, agent, memory.id)

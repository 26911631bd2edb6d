"""A shortened TTL deletes rows after a minute, and nothing if it is taken back before."""

from __future__ import annotations

from dataclasses import fields, replace
from datetime import timedelta

import pytest

from node.workers.retention import Retention
from node.workers.retention_steps import STEPS_OF_TTL
from node.workers.settings import DAY_MS, HOUR_MS, RetentionSettings
from tests.support.aged_rows import days_ago, deleted, delivery, tombstone
from tests.support.memory import World, lit

ROWS_OF_TTL = {
    "soft_deleted_ttl_ms": "memories WHERE deleted_at IS NOT NULL",
    "history_ttl_ms": "memory_history",
    "completed_job_ttl_ms": "memory_jobs WHERE status = 'completed'",
    "dead_job_ttl_ms": "memory_jobs WHERE status = 'dead'",
    "diff_ttl_ms": "diffs",
    "delivery_ttl_ms": "deliveries",
    "a2a_task_ttl_ms": "a2a_tasks",
    "tombstone_ttl_ms": "tombstones",
}
HISTORY = "history_ttl_ms"


async def worker_with_rows(world: World) -> Retention:
    """A worker whose next tick runs all steps, and rows of each kind that are ten hours old."""
    agent = await world.agent("a1")
    await deleted(world, agent, "deleted")
    await world.store(agent, "announced", project_id=await world.project("p1"))
    await delivery(world, 1, days=0, kind="agent")
    await tombstone(world, 2, days=0)
    now = days_ago(0)
    for status in ("completed", "dead"):
        await world.change(
            "INSERT INTO memory_jobs (agent_id, kind, status, created_at, completed_at, failed_at)"
            f" VALUES ({lit(agent.id)}, 'x', '{status}', {now}, {now}, {now})"
        )
    await world.change(
        "INSERT INTO a2a_tasks (task_id, agent_id, state, payload, created_at, updated_at)"
        f" VALUES ('t', {lit(agent.id)}, 'failed', '{{}}', {now}, {now})"
    )
    world.pass_time(hours=10)
    retention = world.retention()
    await retention.follow_ttls()
    return retention


def set_ttl(world: World, name: str, ms: int) -> None:
    world.retention_settings = replace(world.retention_settings, **{name: ms})


async def rows_after(world: World, retention: Retention, name: str, seconds: int) -> int:
    world.pass_time(seconds=seconds)
    await retention.follow_ttls()
    return int(await world.value(f"SELECT count(*) FROM {ROWS_OF_TTL[name]}"))


def test_every_ttl_has_its_steps() -> None:
    names = {each.name for each in fields(RetentionSettings) if each.name.endswith("_ttl_ms")}
    assert names == STEPS_OF_TTL.keys()


@pytest.mark.slow
@pytest.mark.parametrize("name", ROWS_OF_TTL)
async def test_a_shortened_ttl_deletes_the_announced_rows_after_a_minute(
    world: World, name: str
) -> None:
    retention = await worker_with_rows(world)
    set_ttl(world, name, HOUR_MS)
    due, *_ = (await retention.outlook()).due
    assert due.at == world.now[0] + timedelta(minutes=1)
    assert (await retention.states())[due.category].next_run == due.at
    await retention.tick()
    assert await rows_after(world, retention, name, 59) == due.rows != 0
    assert await rows_after(world, retention, name, 1) == 0
    assert (await retention.outlook()).due == ()


async def test_ttls_that_are_taken_back_lose_nothing(world: World) -> None:
    retention = await worker_with_rows(world)
    before = [await rows_after(world, retention, name, 0) for name in ROWS_OF_TTL]
    for name in STEPS_OF_TTL:
        set_ttl(world, name, 0)
    await retention.tick()
    assert await retention.enforced_settings() == RetentionSettings()
    world.pass_time(seconds=59)
    world.retention_settings = RetentionSettings()
    assert (await retention.outlook()).due == ()
    assert [await rows_after(world, retention, name, 60) for name in ROWS_OF_TTL] == before


@pytest.mark.slow
async def test_each_new_value_gets_its_own_minute(world: World) -> None:
    retention = await worker_with_rows(world)
    for ms in (HOUR_MS, 2 * HOUR_MS, 0):
        set_ttl(world, HISTORY, ms)
        await retention.follow_ttls()
        assert await rows_after(world, retention, HISTORY, 59) > 0
    assert await rows_after(world, retention, HISTORY, 1) == 0


@pytest.mark.slow
async def test_a_start_with_a_shorter_ttl_waits_a_minute_too(world: World) -> None:
    await worker_with_rows(world)
    set_ttl(world, HISTORY, 0)
    for _ in range(2):
        restarted = world.retention()
        await restarted.tick()
        assert await rows_after(world, restarted, HISTORY, 59) > 0
    assert await rows_after(world, restarted, HISTORY, 1) == 0


@pytest.mark.slow
async def test_a_longer_ttl_keeps_the_diffs_that_are_already_stored(world: World) -> None:
    retention = await worker_with_rows(world)
    set_ttl(world, "diff_ttl_ms", 3 * DAY_MS)
    for purged in (0, 1):
        world.pass_time(days=2)
        assert (await retention.tick())["diffsPurged"] == purged


@pytest.mark.slow
async def test_a_manual_run_does_not_wait(world: World) -> None:
    retention = await worker_with_rows(world)
    for name in ROWS_OF_TTL:
        set_ttl(world, name, HOUR_MS)
    await retention.sweep()
    assert {await rows_after(world, retention, name, 0) for name in ROWS_OF_TTL} == {0}

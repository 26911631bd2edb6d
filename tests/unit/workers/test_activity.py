"""Periodic work while a node rests, on a clock that jumps."""

from __future__ import annotations

from functools import partial

import pytest
import trio

from node.process.periodic import every
from storage.activity import Activity
from storage.health import Health
from storage.postgres.table_changes import TableChanges


def passes_of(activity: Activity, nursery: trio.Nursery, interval: float) -> list[float]:
    times: list[float] = []

    async def work() -> None:
        times.append(trio.current_time())

    repeat = partial(every, name="test", health=Health(), activity=activity)
    nursery.start_soon(repeat, lambda: interval, work)
    return times


async def test_resting_tasks_run_rarely_and_together(autojump_clock, nursery: trio.Nursery) -> None:
    activity = Activity()
    nursery.start_soon(activity.run, lambda: True)
    tasks = [passes_of(activity, nursery, each) for each in (0.7, 3)]
    await trio.sleep_until(190)
    for times in tasks:
        assert [at for at in times if at > 10] == pytest.approx([60, 120, 180])


@pytest.mark.parametrize(("table", "wanted"), [("memories", [102, 104, 106]), ("node_state", [])])
async def test_after_a_write_a_task_runs_within_its_interval(
    autojump_clock, nursery: trio.Nursery, table: str, wanted: list[float]
) -> None:
    activity = Activity()
    nursery.start_soon(activity.run, lambda: True)
    times = passes_of(activity, nursery, 2)
    await trio.sleep_until(100)
    with TableChanges(activity).tracking() as written:
        written.add(table)
    await trio.sleep_until(119)
    assert [at for at in times if at > 61] == pytest.approx(wanted)


async def test_a_node_with_a_fault_does_not_rest(autojump_clock, nursery: trio.Nursery) -> None:
    activity = Activity()
    nursery.start_soon(activity.run, lambda: False)
    times = passes_of(activity, nursery, 2)
    await trio.sleep_until(101)
    assert len(times) == 50

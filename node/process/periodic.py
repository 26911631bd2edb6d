"""Repeats a piece of work at an interval.

Many nodes run for minutes at a time, so work with a long interval counts it across starts.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from datetime import datetime
from typing import Any

import trio

from storage.activity import REST_S, Activity, next_beat
from storage.health import Health, TaskKind
from storage.postgres.pool import Database
from storage.rows.local import node_state

SOON_S = 2.0
"""Seconds after a start at which overdue work runs."""
FIRST_RETRY_S, LAST_RETRY_S = 5.0, 300.0
RECHECK_S = 5.0
"""Seconds after which a new interval from a reload takes effect."""


async def every(
    interval: Callable[[], float],
    work: Callable[[], Awaitable[object]],
    *,
    name: str,
    health: Health,
    first_after: float | None = None,
    activity: Activity | None = None,
    resting_s: Callable[[], float] = lambda: REST_S,
    task_status: trio.TaskStatus[Any] = trio.TASK_STATUS_IGNORED,
) -> None:
    """Run `work` every `interval()` seconds, from start to start, until cancelled.

    The first run starts after `first_after` seconds, by default after one interval. Each outcome
    is reported to `health`. A failed run is retried after 5 s, then after twice as long each
    time, up to 5 min or the interval. After a run that took longer than the interval the next one
    starts at once; missed runs are skipped. While `activity` rests, the interval is `resting_s()`.
    """
    health.succeeded(TaskKind.WORKER, name)  # so that its metric exists from the start
    task_status.started()
    started = trio.current_time()
    if first_after is None:
        await _pause(started, interval)
    else:
        await trio.sleep(first_after)
    retry_s = FIRST_RETRY_S
    while True:
        started = trio.current_time()
        with health.attempt(name):
            await work()
        if health.has_failed(TaskKind.WORKER, name):
            with trio.move_on_after(retry_s):
                await _pause(started, interval)
            retry_s = min(2 * retry_s, LAST_RETRY_S)
        else:
            retry_s = FIRST_RETRY_S
            if activity is not None and activity.is_resting:
                await activity.pause(interval(), resting_s())
            else:
                await _pause(started, interval)


async def every_across_starts(
    interval: Callable[[], float],
    work: Callable[[], Awaitable[object]],
    *,
    name: str,
    health: Health,
    db: Database,
    wall: Callable[[], datetime],
    first_after: float = SOON_S,
) -> None:
    """`every`, counting from the last complete run, which the database remembers.

    Work that is overdue, or was interrupted by a stop, runs after `first_after` seconds.
    """
    is_first = True
    passed_s = 0.0  # of the present interval, before this process began to count

    async def remembered() -> None:
        nonlocal is_first, passed_s
        now, passed_s = wall(), 0.0
        if is_first:
            last, is_first = await db.read(node_state.last_run, name), False
            if last is not None and 0 <= (age := (now - last).total_seconds()) < interval():
                passed_s = age
                return
        await work()
        began = min(now, wall())  # the clock may have been corrected meanwhile
        await db.transact(node_state.set_last_run, name, began)

    await every(
        lambda: interval() - passed_s, remembered, name=name, health=health, first_after=first_after
    )


async def _pause(started: float, interval: Callable[[], float]) -> None:
    """Sleep until one interval after `started`; reads the interval again every 5 s."""
    await trio.lowlevel.checkpoint()
    while True:
        left = started + interval() - trio.current_time()
        if left <= 0:
            return
        await trio.sleep_until(min(trio.current_time() + left, next_beat(RECHECK_S)))

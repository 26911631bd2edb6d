"""Repeats a piece of work at an interval."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any

import trio

from storage.health import Health, TaskKind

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
    task_status: trio.TaskStatus[Any] = trio.TASK_STATUS_IGNORED,
) -> None:
    """Run `work` every `interval()` seconds, from start to start, until cancelled.

    The first run starts after `first_after` seconds, by default after one interval. Each outcome
    is reported to `health`. A failed run is retried after 5 s, then after twice as long each
    time, up to 5 min or the interval. After a run that took longer than the interval the next one
    starts at once; missed runs are skipped.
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
            await _pause(started, interval)


async def _pause(started: float, interval: Callable[[], float]) -> None:
    """Sleep until one interval after `started`; reads the interval again every 5 s."""
    await trio.lowlevel.checkpoint()
    while True:
        left = started + interval() - trio.current_time()
        if left <= 0:
            return
        await trio.sleep(min(left, RECHECK_S))

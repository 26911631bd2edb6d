"""Repeats a piece of work at an interval."""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable
from typing import Any

import trio

from storage.errors import MnemeshError

log = logging.getLogger(__name__)

RECHECK_S = 5.0
"""Seconds after which a new interval from a reload takes effect."""


async def every(
    interval: Callable[[], float],
    work: Callable[[], Awaitable[object]],
    *,
    name: str,
    first_after: float | None = None,
    on_failure: Callable[[], None] | None = None,
    task_status: trio.TaskStatus[Any] = trio.TASK_STATUS_IGNORED,
) -> None:
    """Run `work` every `interval()` seconds, from start to start, until cancelled.

    The first run starts after `first_after` seconds, by default after one interval. An error is
    logged, `on_failure` is called, and the schedule continues. After a run that took longer than
    the interval the next one starts at once; missed runs are skipped.
    """
    task_status.started()
    started = trio.current_time()
    if first_after is None:
        await _pause(started, interval)
    else:
        await trio.sleep(first_after)
    while True:
        started = trio.current_time()
        try:
            await work()
        except MnemeshError as error:
            log.warning("a pass failed: %s", error, extra={"data": {"worker": name}})
            _count(on_failure)
        except Exception:
            # One failed run must not end the worker.
            log.exception("a pass failed", extra={"data": {"worker": name}})
            _count(on_failure)
        await _pause(started, interval)


async def _pause(started: float, interval: Callable[[], float]) -> None:
    """Sleep until one interval after `started`; reads the interval again every 5 s."""
    await trio.lowlevel.checkpoint()
    while True:
        left = started + interval() - trio.current_time()
        if left <= 0:
            return
        await trio.sleep(min(left, RECHECK_S))


def _count(on_failure: Callable[[], None] | None) -> None:
    if on_failure is not None:
        on_failure()

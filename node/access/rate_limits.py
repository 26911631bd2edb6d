"""Limits on the calls and bytes of each caller, in fixed windows of time."""

from __future__ import annotations

import threading
from collections.abc import Callable, Hashable
from dataclasses import dataclass
from datetime import datetime
from typing import Final

from cachetools import FIFOCache

from node.access.refusals import TooManyRequests
from node.config.sections import RateLimit, VolumeLimit
from node.config.units import format_duration

MAX_COUNTERS: Final = 10_000
"""Maximum number of rate counters; the oldest window goes first. A restart resets all."""


@dataclass(slots=True)
class _Window:
    """The use of a limit in one fixed window."""

    start_ms: int
    calls: int = 0
    size: int = 0


class RateLimiter:
    """Counts calls per actor and operation, from any thread; `wall` is the wall clock."""

    def __init__(self, wall: Callable[[], datetime]) -> None:
        self._wall = wall
        self._lock = threading.Lock()
        self._windows: FIFOCache[tuple[Hashable, str], _Window] = FIFOCache(MAX_COUNTERS)
        """By actor and operation."""

    def spend(
        self, actor: Hashable, operation: str, limit: RateLimit, calls: int = 1, size: int = 0
    ) -> None:
        """Count calls, or add bytes to calls that were already counted.

        Raises TooManyRequests if the window is already at a limit. A call may overshoot the limit,
        so it is never refused for its own size.
        """
        now = int(self._wall().timestamp() * 1000)
        start = now - now % limit.window
        key = (actor, operation)
        most = limit.bytes if isinstance(limit, VolumeLimit) else None
        with self._lock:
            used = self._windows.get(key)
            if used is None or used.start_ms != start:
                used = self._windows[key] = _Window(start)
            is_full = most is not None and used.size >= most
            if not is_full and (used.calls < limit.max or not calls):
                used.calls += calls
                used.size += size
                return
        allowed = f"{most} bytes" if is_full else f"{limit.max} calls"
        window = format_duration(limit.window)
        raise TooManyRequests(operation, f"{allowed} in {window}", start + limit.window, now)

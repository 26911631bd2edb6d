"""Limits on the calls and bytes of each caller, in fixed windows of time."""

from __future__ import annotations

import threading
from collections.abc import Callable, Hashable
from datetime import datetime
from typing import Final

from cachetools import LRUCache

from node.access.refusals import TooManyRequests
from node.config.sections import RateLimit, VolumeLimit
from node.config.units import format_duration

MAX_COUNTERS: Final = 10_000
"""Maximum number of rate counters; the least recently used goes first. A restart resets all."""


class RateLimiter:
    """Counts calls per actor and operation, from any thread; `wall` is the wall clock."""

    def __init__(self, wall: Callable[[], datetime]) -> None:
        self._wall = wall
        self._lock = threading.Lock()
        self._counts: LRUCache[tuple[Hashable, str], tuple[int, int, int]] = LRUCache(MAX_COUNTERS)
        """By actor and operation: start of the fixed window in ms, calls and bytes in it."""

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
            started, used, used_bytes = self._counts.get(key, (start, 0, 0))
            if started != start:
                used = used_bytes = 0
            is_full = most is not None and used_bytes >= most
            if not is_full and (used < limit.max or not calls):
                self._counts[key] = (start, used + calls, used_bytes + size)
                return
        allowed = f"{most} bytes" if is_full else f"{limit.max} calls"
        window = format_duration(limit.window)
        raise TooManyRequests(operation, f"{allowed} in {window}", start + limit.window, now)

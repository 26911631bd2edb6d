"""Priority of recalls (searches) over background work in the same process.

A thread that computes takes the GIL whenever a recall makes a system call or calls numpy, and keeps
it for the switch interval; the recall then takes ten times as long. So background work runs in
slices of a few ms, and pauses between them while a recall runs. Writes have no priority: they may
wait for a lock that the paused work holds.
"""

from __future__ import annotations

import math
import os
import time
from collections.abc import Callable, Iterator, Sequence
from contextvars import ContextVar
from typing import Final

import trio

RECALL_S: Final = 0.05
"""Maximum seconds that background work waits for a recall; a longer recall is waiting for IO."""
POLL_S: Final = 0.002
"""Seconds of one sleep."""
ANSWER_S: Final = 0.008
"""Seconds after the end of a recall in which its answer is encoded and sent."""
PAUSED_SHARE: Final = 0.5
"""Maximum share of its time that background work pauses, so that it finishes under any load."""
BURST_S: Final = 0.2
"""Seconds over which PAUSED_SHARE is averaged."""


class Foreground:
    """Tracks whether a recall is running, and how long background work pauses for it.

    Has no lock, since a race changes only the length of a pause. With concurrent recalls, the
    latest start or end applies.
    """

    __slots__ = ("_clock", "_counted", "_paid", "until")

    def __init__(self, clock: Callable[[], float] = time.perf_counter) -> None:
        self.until = -math.inf
        """Time up to which background work pauses. A recall sets it to its start + RECALL_S,
        and then to its end, plus ANSWER_S if its answer is not sent yet."""
        self._clock = clock
        self._paid = -math.inf
        """Time at which the pauses so far are within PAUSED_SHARE again."""
        self._counted = -math.inf
        """End of the last sleep; overlapping sleeps of several workers count once."""

    def sleeps(self) -> Iterator[float]:
        """Yield the sleeps of background work, in seconds, until it may continue.

        The share is limited by the generic cell rate algorithm (ITU-T I.371).
        """
        now = self._clock()
        while now < self.until and self._paid - now <= BURST_S:
            yield POLL_S
            before = max(now, self._counted)
            now = self._clock()
            self._counted = now
            self._paid = max(self._paid, before) + (now - before) / PAUSED_SHARE

    async def give_way(self) -> None:
        """In a trio task, let other tasks run, and sleep while a recall does."""
        await trio.lowlevel.checkpoint()
        for seconds in self.sleeps():
            await trio.sleep(seconds)


PAUSES_FOR: Final[ContextVar[Foreground | None]] = ContextVar("pauses for", default=None)
"""Set in background work, by `LocalNode.in_background`. `Tx` then pauses after each statement."""


def pause() -> None:
    """In a background worker thread, sleep while a recall runs. The caller must hold no lock."""
    foreground = PAUSES_FOR.get()
    if foreground is not None and not trio.lowlevel.in_trio_run():
        for seconds in foreground.sleeps():
            time.sleep(seconds)


def slices[T](items: Sequence[T], size: int) -> Iterator[Sequence[T]]:
    """The items in groups of `size`, with a `pause` before each."""
    for start in range(0, len(items), size):
        pause()
        yield items[start : start + size]


def spare_threads(wanted: int) -> int:
    """How many of `wanted` threads may compute; background work leaves a core to recalls."""
    if PAUSES_FOR.get() is None:
        return wanted
    return max(1, min(wanted, (os.cpu_count() or 1) - 1))

"""Lets the periodic tasks of a node rest while nothing happens.

Most of them look for work that only a request or a write can create. While neither comes, they wait
for the next one, and otherwise run rarely and all at the same moment, so that the machine can sleep
in between. After an event, each runs within its usual interval.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from typing import Final

import trio

QUIET_S: Final = 5.0
"""A node rests after one such period without an event."""
REST_S: Final = 60.0
"""Seconds between the passes of a resting task, for what only time changes."""


class Activity:
    """Whether a node is resting; it rests only while `run` runs."""

    def __init__(self) -> None:
        self._is_stirred = False
        self._rest: tuple[trio.lowlevel.TrioToken, trio.Event] | None = None
        self._pauses: dict[trio.CancelScope, float] = {}

    @property
    def is_resting(self) -> bool:
        """Whether pauses are long now."""
        return self._rest is not None

    def stir(self) -> None:
        """Note an event that may have made work for a periodic task. From any thread."""
        self._is_stirred = True
        if (rest := self._rest) is not None:
            rest[0].run_sync_soon(rest[1].set)

    async def run(self, may_rest: Callable[[], bool]) -> None:
        """Change between work and rest until cancelled."""
        while True:
            self._is_stirred = False
            await trio.sleep(QUIET_S)
            stirred = trio.Event()
            self._rest = trio.lowlevel.current_trio_token(), stirred
            try:
                if not self._is_stirred and may_rest():
                    await stirred.wait()
            finally:
                self._rest = None
            for scope, seconds in self._pauses.items():
                scope.deadline = min(scope.deadline, trio.current_time() + seconds)

    async def pause(
        self, seconds: float, resting_s: float = REST_S, until: trio.Event | None = None
    ) -> None:
        """Wait for `seconds`, or at rest for up to `resting_s`; `until` ends either wait."""
        rests = self._rest is not None and resting_s >= seconds
        with trio.move_on_at(
            next_beat(resting_s) if rests else trio.current_time() + seconds
        ) as scope:
            self._pauses[scope] = seconds
            try:
                await (trio.Event() if until is None else until).wait()
            finally:
                del self._pauses[scope]


def next_beat(period_s: float) -> float:
    """The next multiple of a period on trio's clock; timers that use it wake the process once."""
    return (math.floor(trio.current_time() / period_s + 1e-6) + 1) * period_s

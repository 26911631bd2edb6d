"""When a call is made again, for the Python clients and for the commands. No IO.

A call that has certainly not run is always repeated, and one that may have run only if it is
repeatable (see `repeatable.py`). The caller pauses, and goes on at the first address that is ready.
All attempts of a write have the same time of the node, so that a late one cannot undo a removal.
"""

from __future__ import annotations

import math
import random
from contextvars import ContextVar
from typing import Final

from mnemesh.client.repeatable import MAX_RESTARTS, NOT_ACTIVE, TRANSIENT

MIN_PAUSE_S: Final = 0.05
MAX_PAUSE_S: Final = 0.5
READY_S: Final = 3.0
"""Seconds in which one of several processes must say that it is ready."""
HEAD_START_S: Final = 0.25
"""Seconds for which an address is tried alone, since a paused process never answers."""
RETRY_LIMIT_S: Final[ContextVar[float]] = ContextVar("mnemesh_retry_limit_s", default=math.inf)
"""Seconds from its start after which a call is not retried, for a caller that can do without."""


class Backoff:
    """Pauses that double up to MAX_PAUSE_S, until a deadline on the caller's clock."""

    def __init__(self, deadline: float) -> None:
        self.deadline = deadline
        self._pause_s = MIN_PAUSE_S

    def is_over(self, now: float) -> bool:
        """Whether no time is left for another attempt."""
        return now + self._pause_s > self.deadline

    def next_pause_s(self) -> float:
        """The pause varies at random, so that clients do not all return at once."""
        pause_s = random.uniform(self._pause_s / 2, self._pause_s)
        self._pause_s = min(MAX_PAUSE_S, self._pause_s * 2)
        return pause_s


class Attempts:
    """The attempts of one call, which waits for a node up to `timeout_s` from its first outage."""

    __slots__ = (
        "_backoff",
        "_restarts",
        "_seen",
        "_sent",
        "_timeout_s",
        "give_up_at",
        "is_repeatable",
    )

    def __init__(self, began: float, timeout_s: float, *, is_repeatable: bool) -> None:
        self.is_repeatable = is_repeatable
        self.give_up_at = began + RETRY_LIMIT_S.get()
        """The time after which the call no longer waits for a node."""
        self._timeout_s = timeout_s
        self._backoff: Backoff | None = None
        self._seen = 0
        self._sent = 0  # copies of the request that may have been stored
        self._restarts = 0

    def time_to_send(self, node_time: int) -> int:
        """Count an attempt; returns the node's time that it carries, given the newest one."""
        if not self._sent:
            self._seen = node_time
        self._sent += 1
        return self._seen

    def begin_anew(self) -> bool:
        """After a late write: whether the call may be made again, with the node's new time.

        That is safe only if the refused attempt was the sole one. Otherwise an earlier attempt may
        have stored exactly what was removed since.
        """
        if self._sent != 1 or self._restarts == MAX_RESTARTS:
            return False
        self._sent = 0
        self._restarts += 1
        return True

    def may_follow(self, refusal_code: str) -> bool:
        """Whether another attempt may follow a refusal. A standby has done nothing."""
        return refusal_code == NOT_ACTIVE or (self.is_repeatable and refusal_code in TRANSIENT)

    def note_outage(self, began: float) -> Backoff:
        """Start the timeout, unless an earlier outage has done so."""
        if self._backoff is None:
            self.give_up_at = min(self.give_up_at, began + self._timeout_s)
            self._backoff = Backoff(self.give_up_at)
        return self._backoff

    def next_pause_s(self, now: float) -> float | None:
        """The pause after a failed attempt, or None if no time is left for another."""
        backoff = self.note_outage(now)
        return None if backoff.is_over(now) else backoff.next_pause_s()

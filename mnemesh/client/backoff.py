"""The pauses between a client's attempts to reach its node."""

from __future__ import annotations

import math
import random
from contextvars import ContextVar
from typing import Final

MIN_PAUSE_S: Final = 0.05
MAX_PAUSE_S: Final = 0.5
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

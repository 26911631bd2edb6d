"""Exponential back-off for redialling peers, and a rate limit on dials. No IO."""

from __future__ import annotations

import random
from collections.abc import Collection
from dataclasses import dataclass, field

from gossip.cores.limits import TokenBucket
from storage.model import NodeId

DIALS_PER_S = 5
DEMAND_DIALS_PER_S = 20
FIRST_WAIT_MS = 1_000
MAX_WAIT_MS = 60_000
STABLE_MS = 60_000


@dataclass(slots=True)
class Redials:
    """The back-off of each target, which is a node id or an address, and the budget of dials.

    A wait doubles from 1 s to 60 s, +-20 %, with each dial that failed and each connection that
    ended within its first minute. A connection that lasts longer resets the back-off.
    """

    rng: random.Random
    # (monotonic ms of the next dial, milliseconds waited) by target
    _waits: dict[NodeId | str, tuple[int, int]] = field(default_factory=dict)
    _budget: TokenBucket = field(default_factory=lambda: TokenBucket(DIALS_PER_S, DIALS_PER_S, 0))
    _demand_budget: TokenBucket = field(
        default_factory=lambda: TokenBucket(DEMAND_DIALS_PER_S, DEMAND_DIALS_PER_S, 0)
    )

    def due(self, targets: Collection[NodeId | str], mono_ms: int) -> bool:
        """Whether the back-off has expired for all targets (id, address) of a peer."""
        return all(self._waits.get(each, (0, 0))[0] <= mono_ms for each in targets)

    def waited_ms(self, target: NodeId | str) -> int:
        """A target's last back-off, 0 without one; shorter back-offs are dialled first."""
        return self._waits.get(target, (0, 0))[1]

    def take(self, mono_ms: int, *, on_demand: bool = False) -> bool:
        """Count a dial; False, and none counted, after 5 within a second, or 20 on demand."""
        return (self._demand_budget if on_demand else self._budget).take(1, mono_ms)

    def forget(self, target: NodeId | str) -> None:
        """Make one target due."""
        self._waits.pop(target, None)

    def reset(self) -> None:
        """Make every target due."""
        self._waits.clear()

    def ended(self, targets: Collection[NodeId | str], lasted_ms: int, mono_ms: int) -> None:
        """Set the next wait after a dial that failed (`lasted_ms` 0) or a connection that ended."""
        for each in targets:
            if lasted_ms >= STABLE_MS:
                self._waits.pop(each, None)
                continue
            wait = min(MAX_WAIT_MS, max(FIRST_WAIT_MS, 2 * self.waited_ms(each)))
            self._waits[each] = mono_ms + round(wait * self.rng.uniform(0.8, 1.2)), wait

"""Notices that the process did not run: it was stopped, swapped out, or its machine slept.

Peers may have deleted memories meanwhile, so copies count as unconfirmed until the next pull of
tombstones. The task does no IO, because waiting for the database is no stall.
"""

from __future__ import annotations

from typing import Final

from gossip.cores.moment import Moment
from gossip.cores.quarantine import Stalled
from gossip.replica import Replica
from storage.local_node import Notifier

BEAT_S: Final = 0.5


class StallWatch:
    """A stall is a gap of more than `suspect_s`, on the wall clock or on the monotonic one."""

    def __init__(self, replica: Replica, repair_due: Notifier) -> None:
        self._replica = replica
        self._repair_due = repair_due
        self._beat: Moment | None = replica.now()  # None without projects, when beats are rare

    def is_stalled(self) -> bool:
        """Whether the last beat is overdue. Thread-safe."""
        beat = self._beat
        now = self._replica.now()
        if beat is None:
            return False
        gap_ms = max(now.mono_ms - beat.mono_ms, now.wall_ms - beat.wall_ms)
        return gap_ms > (BEAT_S + self._replica.settings.membership.suspect_s) * 1_000

    async def run(self) -> None:
        """Beat until cancelled."""
        quarantines = self._replica.quarantines
        before = quarantines.is_stalled
        quarantines.is_stalled = self.is_stalled
        try:
            while True:
                now = self._replica.now()
                if self.is_stalled():
                    quarantines.handle_all(Stalled(), now)
                    self._repair_due.notify()
                self._beat = now if self._replica.access.current.projects else None
                await self._replica.pause(BEAT_S, BEAT_S)
        finally:
            quarantines.is_stalled = before

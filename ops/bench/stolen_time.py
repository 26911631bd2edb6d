"""CPU steal time and run-queue wait time, to be subtracted from measured latencies.

A host with a CPU quota throttles a machine for 20 to 50 ms of each 100 ms in which the machine uses
all its processors. That delays requests regardless of what the node does. Nodes on one machine also
compete for processors.
"""

from __future__ import annotations

import os
import time
from bisect import bisect_right
from pathlib import Path
from typing import Final

_STAT: Final = Path("/proc/stat")
_STEAL: Final = 8  # column of the first line; clock ticks summed over all processors


class StolenTime:
    """Samples of this machine's steal time, timestamped with `time.perf_counter`."""

    def __init__(self) -> None:
        self._scale = 1 / (os.sysconf("SC_CLK_TCK") * (os.cpu_count() or 1))
        self._times: list[float] = []
        self._stolen: list[float] = []
        self.now()

    def now(self) -> float:
        """Take a sample; returns the steal time per processor since boot, in seconds, to 10 ms."""
        with _STAT.open("rb") as file:
            stolen = int(file.readline().split()[_STEAL]) * self._scale
        self._times.append(time.perf_counter())
        self._stolen.append(stolen)
        return stolen

    def since(self, start: float) -> float:
        """Steal time in seconds from the last sample at or before `start` until now."""
        before = max(bisect_right(self._times, start) - 1, 0)
        return self.now() - self._stolen[before]


def waited(pid: int) -> float:
    """Total seconds that the threads of a process were runnable but waited for a processor."""
    read = (each.read_text().split()[1] for each in Path(f"/proc/{pid}/task").glob("*/schedstat"))
    return sum(map(int, read)) / 1e9

"""Follows the bursts that arrive at a node, so that repair does not race them. No IO.

A copy that repair has fetched first still arrives by its walk. The receiver then slows the link, as
it does for all copies that it does not store, falls further behind, and fetches even more.

All repair therefore waits during the first minute of a burst. Afterwards, pulls leave out only what
the burst has yet to bring. An agent's diffs leave in the order of their versions.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, NamedTuple

from storage.model import AgentId, Hlc, MemoryId, may_own

GAP_MS: Final = 3_000
"""Time without a copy after which repair goes on."""
MAX_PAUSE_MS: Final = 60_000
"""Longest time for which bursts postpone all repair."""
STALL_MS: Final = 10_000
"""Time without progress after which the rest of an agent's burst is no longer expected."""


class _Progress(NamedTuple):
    version: Hlc
    at_ms: int


class ArrivingBursts:
    """The bursts of all peers. Times are monotonic."""

    def __init__(self) -> None:
        self._span_ms: tuple[int, int] | None = None  # of the first and the last copy
        self._progress: dict[AgentId, _Progress] = {}

    def note(self, now_ms: int, stored: Iterable[tuple[AgentId, Hlc]] = ()) -> None:
        """Record that copies of a burst have just been read, or that these were stored."""
        first, last = self._span_ms or (now_ms, now_ms)
        self._span_ms = first if now_ms - last < GAP_MS else now_ms, now_ms
        self._progress |= {agent: _Progress(version, now_ms) for agent, version in stored}

    def pauses_repair(self, now_ms: int) -> bool:
        """Whether a burst has recently begun and is still arriving."""
        if self._span_ms is None:
            return False
        first, last = self._span_ms
        return now_ms - last < GAP_MS and now_ms - first < MAX_PAUSE_MS

    def will_bring(self, memory_id: MemoryId, version: Hlc) -> bool:
        """Whether a version is a later part of its agent's burst."""
        return any(
            version > reached.version and may_own(agent, memory_id)
            for agent, reached in self._progress.items()
        )

    def drop_stalled(self, now_ms: int) -> None:
        """Expect no more of the bursts that have ended or stalled."""
        self._progress = {
            agent: reached
            for agent, reached in self._progress.items()
            if now_ms - reached.at_ms < STALL_MS
        }

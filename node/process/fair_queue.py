"""Fair queues for slow work, such as storing long texts, with one slot per agent.

An agent with many requests does not delay those of other agents by more than one.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Hashable
from contextlib import asynccontextmanager
from typing import Final
from weakref import WeakValueDictionary

import trio

from storage.model import AgentId

LONG_TEXT: Final = 1 << 16
"""Characters above which a text is stored through the queue."""
PAUSE_FACTOR: Final = 4.0
"""Pause of an agent after storing a long text, as a multiple of the time that took. Long texts
raised the p99 HTTP latency of other agents 2.7-fold with a factor of 1, and 1.7-fold with 4."""


class CallerLocks:
    """A lock for each caller, so that it runs one task at a time."""

    def __init__(self) -> None:
        self._callers: WeakValueDictionary[Hashable, trio.Lock] = WeakValueDictionary()

    def take(self, caller: Hashable) -> trio.Lock:
        """The lock of a caller, to be held while its task runs."""
        lock = self._callers.get(caller)
        if lock is None:
            lock = self._callers[caller] = trio.Lock()
        return lock


class FairQueue:
    """A FIFO queue that runs one task at a time and holds at most one task per agent.

    The next task of an agent waits for `pause` times as long as its last one took.
    """

    def __init__(self, pause: float = 0.0) -> None:
        self._pause = pause
        self._free_at: dict[AgentId, float] = {}
        """Earliest start of each agent's next task, in seconds of the trio clock."""
        self._working = trio.Lock()
        self._agents = CallerLocks()

    @asynccontextmanager
    async def take(self, agent_id: AgentId) -> AsyncIterator[None]:
        """Wait until the agent is first in the queue; the next one starts when the block ends."""
        async with self._agents.take(agent_id):
            await trio.sleep_until(self._free_at.get(agent_id, 0.0))
            async with self._working:
                started = trio.current_time()
                try:
                    yield
                finally:  # failed and cancelled tasks are charged, too
                    ended = trio.current_time()
                    later = {each: at for each, at in self._free_at.items() if at > ended}
                    self._free_at = later | {agent_id: ended + self._pause * (ended - started)}

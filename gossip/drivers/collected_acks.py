"""Collects the acknowledgements of all peers, and writes them together a moment later.

A crash loses those that still wait, so losing one must cost no more than a repeat.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Sequence
from typing import Final

import trio

from gossip.drivers.links.busy_database import is_busy
from storage.errors import MnemeshError
from storage.health import Health
from storage.local_node import Notifier

COLLECT_S: Final = 0.25
"""How long the first acknowledgement waits for others."""
PAGE: Final = 1_024
"""Acknowledgements in one transaction."""
MAX_WAITING: Final = 50_000
"""Number of unwritten acknowledgements at which links are no longer read."""


class CollectedAcks[T](ABC):
    """The acknowledgements that are not written yet, in their order."""

    def __init__(self, health: Health, task_name: str) -> None:
        self._health = health
        self._task_name = task_name
        self._waiting: list[T] = []
        self._added = Notifier()
        self._writing = trio.Lock()
        self._is_database_busy = False

    def __len__(self) -> int:
        return len(self._waiting)

    @abstractmethod
    async def _write(self, page: Sequence[T]) -> None:
        """Commit some acknowledgements."""

    async def add(self, acks: Sequence[T]) -> None:
        """Note acknowledgements; waits for the database only if too many are unwritten."""
        while acks and not self.add_if_room(acks):
            await self.flush()

    def add_if_room(self, acks: Sequence[T]) -> bool:
        """As `add`, but returns False instead of waiting."""
        if len(self._waiting) >= MAX_WAITING:
            return False
        self._waiting += acks
        self._added.notify()
        return True

    async def run(self) -> None:
        """Write until cancelled."""
        while True:
            while not self._waiting:
                await self._added.event.wait()
            await trio.sleep(COLLECT_S)
            with self._health.attempt(self._task_name):
                await self._flush_unless_busy()

    async def flush(self) -> None:
        """Write those that wait now; after an error they go on waiting."""
        async with self._writing:
            for _ in range(0, len(self._waiting), PAGE):
                page = self._waiting[:PAGE]
                await self._write(page)
                del self._waiting[: len(page)]
                self._is_database_busy = False

    async def _flush_unless_busy(self) -> None:
        try:
            await self.flush()
        except MnemeshError as error:
            if not is_busy(error):
                raise
            self._is_database_busy = True  # `run` tries again

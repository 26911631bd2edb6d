"""Lets concurrent callers share one call that began after they asked."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

import anyio


class SharedCall[T]:
    """Runs `work` once for all who ask during its previous run; for one event loop of any kind.

    If the task that runs it fails or is cancelled, the next of them runs it again.
    """

    _result: T

    def __init__(self, work: Callable[[], Awaitable[T]]) -> None:
        self._work = work
        self._begun = self._done = 0
        self._running: anyio.Event | None = None

    async def __call__(self) -> T:
        wanted = self._begun + 1
        while self._done < wanted:
            if self._running is not None:
                await self._running.wait()
                continue
            self._begun += 1
            self._running = running = anyio.Event()
            try:
                self._result = await self._work()
                self._done = self._begun
            finally:
                self._running = None
                running.set()
        return self._result

"""Lets concurrent callers of a model share one run.

A caller that finds the model free runs at once. Callers that arrive meanwhile wait, and the first
of them takes the texts of the others along, so batching adds no delay of its own.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field

import numpy as np
import trio

from node.embed.embedder import EmbeddingFailed, Vectors


@dataclass(slots=True, eq=False)
class _Call:
    texts: list[str]
    queued: trio.CancelScope = field(default_factory=trio.CancelScope)
    """Cancelled when another call takes this one along."""
    ended: trio.Event = field(default_factory=trio.Event)
    rows: Vectors | None = None


class RunQueue:
    """Calls `run` in order of arrival, `lanes` at a time; `fits` says which texts may share one."""

    def __init__(
        self,
        run: Callable[[list[str]], Awaitable[Vectors]],
        fits: Callable[[list[str]], bool],
        lanes: int,
    ) -> None:
        self._run = run
        self._fits = fits
        self._lanes = trio.Semaphore(lanes)
        self._waiting: list[_Call] = []

    async def embed(self, texts: list[str]) -> Vectors:
        """The rows that `run` gives for these texts; raises what it raises for them alone."""
        call = _Call(texts)
        self._waiting.append(call)
        try:
            with call.queued:
                async with self._lanes:
                    if not call.queued.cancel_called:
                        await self._lead(call)
        finally:
            if call in self._waiting:
                self._waiting.remove(call)
        await call.ended.wait()
        if call.rows is not None:
            return call.rows
        async with self._lanes:  # the shared run failed, or its caller was cancelled
            return await self._run(texts)

    async def _lead(self, first: _Call) -> None:
        self._waiting.remove(first)
        calls = [first]
        texts = list(first.texts)
        while self._waiting and self._fits(texts + self._waiting[0].texts):
            calls.append(self._waiting.pop(0))
            calls[-1].queued.cancel()
            texts += calls[-1].texts
        try:
            rows = await self._run(texts)
            ends = np.cumsum([len(each.texts) for each in calls])
            for each, own in zip(calls, np.split(rows, ends[:-1]), strict=True):
                each.rows = own
        except EmbeddingFailed:
            if len(calls) == 1:
                raise
        finally:
            for each in calls:
                each.ended.set()

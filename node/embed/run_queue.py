"""Lets concurrent callers of a model share one run.

A caller that finds the model free runs at once. Callers that arrive meanwhile wait, and the first
of them takes the texts of the others along, so batching adds no delay of its own.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field

import trio

from node.embed.embedder import EmbeddingFailed, EmbeddingUnavailable, Vectors

"""For each text its vector, or else why the model refuses it."""


@dataclass(slots=True, eq=False)
class _Call[Rows: (Vectors, list[Vectors | str])]:
    texts: list[str]
    queued: trio.CancelScope = field(default_factory=trio.CancelScope)
    """Cancelled when another call takes this one along."""
    ended: trio.Event = field(default_factory=trio.Event)
    rows: Rows | None = None
    outage: str | None = None
    """Why the model's server did not answer. A run of its own would only wait as long again."""


class RunQueue[Rows: (Vectors, list[Vectors | str])]:
    """Calls `run` in order of arrival, `lanes` at a time; `fits` says which texts may share one."""

    def __init__(
        self,
        run: Callable[[list[str]], Awaitable[Rows]],
        fits: Callable[[list[str]], bool],
        lanes: int,
    ) -> None:
        self._run: Callable[[list[str]], Awaitable[Rows]] = run
        self._fits = fits
        self._lanes = trio.Semaphore(lanes)
        self._waiting: list[_Call[Rows]] = []

    async def embed(self, texts: list[str]) -> Rows:
        """The rows that `run` gives for these texts; raises what it raises for them alone."""
        call: _Call[Rows] = _Call(texts)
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
        if call.outage is not None:
            raise EmbeddingUnavailable(call.outage)
        async with self._lanes:  # the shared run failed, or its caller was cancelled
            return await self._run(texts)

    async def _lead(self, first: _Call[Rows]) -> None:
        self._waiting.remove(first)
        calls = [first]
        texts = list(first.texts)
        while self._waiting and self._fits(texts + self._waiting[0].texts):
            calls.append(self._waiting.pop(0))
            calls[-1].queued.cancel()
            texts += calls[-1].texts
        try:
            rows = await self._run(texts)
            start = 0
            for each in calls:
                each.rows = rows[start : start + len(each.texts)]
                start += len(each.texts)
        except EmbeddingUnavailable as error:
            for each in calls:
                each.outage = str(error)
            raise
        except EmbeddingFailed:
            if len(calls) == 1:
                raise
        finally:
            for each in calls:
                each.ended.set()

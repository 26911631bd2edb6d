"""Batches concurrent queries of the in-memory vector index into one call.

A query after an idle time runs at once, in a fraction of a millisecond. Under load the first
waiting task runs the queries of all. Large batches run in a worker thread, where the index uses all
cores. So do queries during a write, since waiting for the index's lock would block the event loop.
"""

from __future__ import annotations

import time
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final

import trio

from storage.hot.graph import HotGraph
from storage.hot.reports import HotHit
from storage.hot.searcher import VectorQuery

IDLE_GAP_S: Final = 0.001
"""Seconds without a query after which the next one is not batched."""
INLINE_BATCH: Final = 8
"""Largest batch that runs on the event loop; hnswlib uses one core for so few queries."""
BATCH_LIMIT: Final = 64
"""Maximum queries per batch; it bounds how long writers wait for the index's lock."""


@dataclass(slots=True, eq=False)
class _PendingQuery:
    query: VectorQuery
    wakeup: trio.Event = field(default_factory=trio.Event)
    answer: list[HotHit] | Exception | None = None


class QueryBatcher:
    """Runs the queries of one index; for the tasks of one trio event loop."""

    def __init__(self, graph: HotGraph) -> None:
        self._graph = graph
        self._pending: list[_PendingQuery] = []
        self._searching = False
        self._last_query_s = -IDLE_GAP_S

    async def search(self, query: VectorQuery) -> list[HotHit]:
        """The hits of `HotGraph.search`; raises what it raises."""
        now = time.perf_counter()
        was_idle = now - self._last_query_s > IDLE_GAP_S
        self._last_query_s = now
        is_free = not (self._searching or self._pending or self._graph.is_busy)
        if was_idle and is_free and query.also is None:
            return self._graph.search(
                query.vector, query.k, agents=query.agents, accept=query.accept
            )
        pending = _PendingQuery(query)
        self._pending.append(pending)
        try:
            while pending.answer is None:
                if self._searching:
                    await pending.wakeup.wait()
                    pending.wakeup = trio.Event()
                else:
                    await self._run_batch()
        finally:
            if pending in self._pending:
                self._pending.remove(pending)
                self._wake_next()
        if isinstance(pending.answer, Exception):
            raise pending.answer
        return pending.answer

    async def _run_batch(self) -> None:
        """Run one batch of the waiting queries, then wake the task that runs the next one."""
        self._searching = True
        try:
            await trio.lowlevel.cancel_shielded_checkpoint()
            batch, self._pending = self._pending[:BATCH_LIMIT], self._pending[BATCH_LIMIT:]
            for each, answer in zip(batch, await self._search(batch), strict=True):
                each.answer = answer
                each.wakeup.set()
        finally:
            self._searching = False
            self._wake_next()

    async def _search(self, batch: Sequence[_PendingQuery]) -> Sequence[list[HotHit] | Exception]:
        queries = [each.query for each in batch]
        answers: list[list[HotHit]] = []
        try:
            if len(batch) <= INLINE_BATCH and not self._graph.is_busy:
                answers = self._graph.search_many(queries)
            else:
                with trio.CancelScope(shield=True):
                    answers = await trio.to_thread.run_sync(self._graph.search_many, queries)
        except Exception as error:  # noqa: BLE001 - raised in each waiting task
            return [error] * len(batch)
        return answers

    def _wake_next(self) -> None:
        if self._pending and not self._searching:
            self._pending[0].wakeup.set()

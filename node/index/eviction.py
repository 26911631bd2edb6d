"""Eviction of idle memories from the hot graph (in-memory vector index); their rows stay.

Each tick also removes expired memories, which searches would have to skip until retention deletes
them, rebuilds an index with too many deleted entries, and flushes access counts to the rows, so
that a restart loads the most recalled memories first.
"""

from __future__ import annotations

from collections.abc import Callable
from datetime import datetime
from typing import Final

import trio

from node.index.residency import Residency
from node.process.periodic import every
from node.telemetry.metrics import EvictionMetrics
from storage.health import Health
from storage.hot.index_choice import FEW_RESIDENTS
from storage.identity.clock import wall_ms
from storage.postgres.pool import Database
from storage.rows.memory import memories

INTERVAL_S: Final = 60.0
INLINE_RESIDENTS: Final = 2_000
"""Graph size up to which eviction runs on the event loop, where planning takes less than 1 ms."""


class Eviction:
    """The eviction worker of one hot graph."""

    def __init__(
        self,
        residency: Residency,
        db: Database,
        wall: Callable[[], datetime],
        health: Health,
        metrics: EvictionMetrics | None = None,
    ) -> None:
        self._residency = residency
        self._db = db
        self._wall = wall
        self._health = health
        self._metrics = metrics
        self._last_ms = wall_ms(wall)
        """Wall clock in ms at the last tick, or at startup, which loads no expired memories."""

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Call `tick` every minute, and within 5 s of a lower ceiling or a change of index."""
        await every(
            self._interval, self.tick, name="eviction", health=self._health, task_status=task_status
        )

    def _interval(self) -> float:
        graph = self._residency.graph
        stats = graph.stats()
        is_urgent = stats.resident > stats.ceiling or graph.has_wrong_index
        return 1.0 if is_urgent else INTERVAL_S

    async def tick(self) -> int:
        """Evict down to the ceiling, then one batch of idle memories; returns that batch's size.

        Also flushes access counts, rebuilds the index if needed, and runs a trial that is due.
        """
        started = trio.current_time()
        before = len(self._residency.graph)
        if len(self._residency.graph) <= INLINE_RESIDENTS:
            evicted = self._evict(lambda: None)
        else:
            evicted = await trio.to_thread.run_sync(self._evict, trio.from_thread.check_cancelled)
        if self._metrics is not None:
            self._metrics.seconds.observe(trio.current_time() - started)
            self._metrics.evicted_total.labels("idle").inc(evicted)
        await self._write_accesses()
        graph = self._residency.graph
        check = trio.from_thread.check_cancelled
        if graph.has_wrong_index and graph.is_deleting_in_bulk():
            return evicted  # searches scan the vectors until the deletion has ended
        if graph.needs_rebuild():
            await trio.to_thread.run_sync(graph.rebuild, check, graph.needs_rebuild)
        elif before - len(graph) > INLINE_RESIDENTS:
            await trio.to_thread.run_sync(graph.release_rows)
        is_changing = self._residency.is_importing or graph.is_deleting_in_bulk()
        if len(graph) > FEW_RESIDENTS and not is_changing:
            await trio.to_thread.run_sync(graph.tune, check)
        return evicted

    def _evict(self, check: Callable[[], object]) -> int:
        while self._residency.graph.evict_excess():
            check()
        now_ms = wall_ms(self._wall)
        if now_ms < self._last_ms:  # the clock was set back, so expired memories may be live again
            self._residency.state.mark_cold()  # some live rows are not in the graph
        self._last_ms = now_ms
        self._residency.graph.hide_expired(now_ms)
        return self._residency.evict(self._residency.graph.plan_eviction(now_ms))

    async def _write_accesses(self) -> None:
        accesses = self._residency.take_accesses()
        if not accesses:
            return
        try:
            await self._db.transact(memories.count_access, accesses)
        except BaseException:
            self._residency.restore_accesses(accesses)
            raise

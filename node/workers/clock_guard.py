"""Keeps a clock that is far ahead from deleting data early.

A node cannot tell a wrong clock from a long time off by itself. So after a large jump it waits for
a witness: the kernel's time synchronisation, the clocks of its peers, or its operator.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from datetime import datetime, timedelta
from typing import Final

from storage.identity import clock
from storage.postgres.pool import Database, Tx
from storage.rows.local import node_state

log = logging.getLogger(__name__)

LARGEST_JUMP: Final = timedelta(days=21)
"""Longer than most holidays, and shorter than the default time for recovering a deleted memory."""


class ClockGuard:
    """Compares the clock with the last run of the periodic work named `task`."""

    def __init__(self, db: Database, wall: Callable[[], datetime], task: str) -> None:
        self.doubt: str | None = None
        """Why the last check did not trust the clock."""
        self._db = db
        self._wall = wall
        self._task = task

    async def start(self) -> None:
        """Give a new node a time to compare with, in case it stops before its first run."""
        if await self._db.read(self._last_trusted) is None:
            await self.confirm()

    async def confirm(self) -> None:
        """Take the present time for right, unless the peers contradict it."""
        await self._db.transact(node_state.set_last_run, node_state.CLOCK_CHECK, self._wall())
        await self.is_trusted()

    async def is_trusted(self) -> bool:
        """Whether data may be deleted for its age now."""
        is_synchronised = clock.largest_error_ms() is not None
        doubt = None if is_synchronised else await self._db.read(self._find_doubt)
        if doubt is not None and self.doubt is None:
            log.warning("retention is paused", extra={"data": {"problem": doubt}})
        self.doubt = doubt
        return doubt is None

    async def _find_doubt(self, tx: Tx) -> str | None:
        if await node_state.get(tx, node_state.CLOCK_AHEAD):
            return "the clock is not synchronised, and is ahead of that of other nodes"
        now = self._wall()
        jump = now - (await self._last_trusted(tx) or now)
        if jump <= LARGEST_JUMP:
            return None
        return (
            f"the clock is not synchronised, and says {now:%Y-%m-%d}, which is {jump.days} days "
            "after the last run"
        )

    async def _last_trusted(self, tx: Tx) -> datetime | None:
        last_run = await node_state.last_run(tx, self._task)
        confirmed = await node_state.last_run(tx, node_state.CLOCK_CHECK)
        return max(filter(None, (last_run, confirmed)), default=None)

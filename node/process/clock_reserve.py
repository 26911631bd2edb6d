"""Keeps a stored upper bound ahead of the clock, so that a restart repeats no timestamp."""

from __future__ import annotations

from pathlib import Path

from storage.identity.clock import wall_ms
from storage.local_node import LocalNode
from storage.postgres.pool import Database
from storage.rows.local.node_state import (
    ClockReserve,
    ClockStart,
    extend_reserve,
    lower_reserve,
    read_reserve,
)


class ClockReserveKeeper:
    """The only writer of the bound, which is stored in the database and in `folder`."""

    def __init__(self, db: Database, node: LocalNode, folder: Path, start: ClockStart) -> None:
        self.last_seen_ms = start.last_seen_ms
        """When an active process of this node last ran before this one, if that is known."""
        self._db = db
        self._node = node
        self._folder = folder
        self._stored = ClockReserve(0, 0)

    async def take_over(self) -> None:
        """Advance the clock of a standby beyond the bound of the process that was active."""
        start = await read_reserve(self._db, self._folder)
        self._node.clock.advance_to(start.start)
        self.last_seen_ms = start.last_seen_ms

    async def keep(self) -> None:
        """Extend the bound when that is due; called each second, except at rest.

        The bound may lapse during a rest, as it does while the machine sleeps. Stored timestamps
        still bound the next start.

        The write also probes whether the database accepts writes again after a failure.
        """
        node = self._node
        if self._db.fault or self._stored.is_due(node.clock.last, wall_ms(node.wall)):
            await self.extend()

    async def extend(self) -> None:
        """Store a bound that is 4 s ahead."""
        node = self._node
        self._stored = await extend_reserve(self._db, node.clock, self._folder, node.wall)

    async def lower(self) -> None:
        """Lower the stored bound after the clock was set back at startup."""
        await lower_reserve(self._db, self._node.clock, self._folder, wall_ms(self._node.wall))

"""Runs physical erasure without a person, at the times that `erasure.physical` allows.

What is pending is read from this node's signed documents, so the schedule stores nothing and
continues after a restart, a restore or a failover.
"""

from __future__ import annotations

import logging
import shutil
import time
from dataclasses import dataclass
from datetime import datetime, timedelta
from pathlib import Path
from typing import Final

import msgspec

from erasure import physical, rewrite_times
from erasure.erasure_context import ErasureContext
from erasure.settings import AUTO, MANUAL
from storage.errors import MnemeshError
from storage.rows.maintenance import rewrite
from storage.rows.maintenance.rewrite import LeftBytes

log = logging.getLogger(__name__)

INTERVAL_S: Final = 5.0
QUIET: Final = timedelta(seconds=30)
"""How long a node must have had no recall, write or erasure to count as quiet."""
LARGE_QUIET: Final = timedelta(minutes=10)
"""The same for a large database."""
LAST_HOUR: Final = timedelta(hours=1)
"""A node that is never quiet rewrites its files this long before the due time."""
PAUSE_FACTOR: Final = 100
"""The pause after a rewrite, as a multiple of its duration, up to half an hour."""
LONG_PAUSE: Final = timedelta(days=1)
"""The least time between two rewrites of a large database that are not due yet. Failures double the
pause up to this, since each attempt may copy every table."""
SPARE_BYTES: Final = 128 << 20
"""Free space that a rewrite needs besides a copy of the database."""


class Backlog(msgspec.Struct, frozen=True):
    """The erasures whose bytes are still in this node's database files."""

    erasures: int
    due: datetime | None  # of the first; None if no rewrite is scheduled
    waits_for: str | None  # what keeps the schedule from rewriting, and what to do about it
    overdue_since: datetime | None  # when the first rewrite or erasure was due, if that has passed


@dataclass(slots=True)
class _Activity:
    """The marks of the last recall, write and erasure, and when one was seen to change."""

    marks: tuple[float, int, int] | None = None
    at: datetime | None = None


class PhysicalSchedule:
    """The schedule of one node; `folder` is on the disk of the embedded server, if it has one."""

    def __init__(self, ctx: ErasureContext, folder: Path) -> None:
        self._ctx = ctx
        self._folder = folder
        self._pending: dict[str, LeftBytes] = {}  # by erasure id
        self._read_to = 0  # the ledger entry of the newest document in `_pending`
        self._activity = _Activity()
        self._resting_until: datetime | None = None
        self._rewritten_at: datetime | None = None
        self._pause = timedelta()
        self._failure: str | None = None

    @property
    def has_bytes(self) -> bool:
        """Whether the last tick has left a rewrite waiting."""
        return any(each.has_bytes for each in self._pending.values())

    async def backlog(self) -> Backlog | None:
        """What waits for a rewrite; None if nothing does."""
        waiting = await self._waiting()
        if not waiting:
            return None
        size = await self._ctx.db.read(rewrite.database_bytes)
        due = self._due(waiting, size)
        deadline = min(rewrite_times.deadline(x.since, x.due_by) for x in waiting)
        first = min(deadline, due or deadline)
        overdue_since = first if first < self._ctx.node.wall() else None
        return Backlog(len(waiting), due, self._obstacle(size) or self._failure, overdue_since)

    async def tick(self) -> None:
        """Rewrite the files if it is time, and record the backups that have expired."""
        ctx = self._ctx
        if ctx.settings.physical == MANUAL:
            return
        if waiting := await self._waiting():
            await self._rewrite(waiting, quiet_for=await self._quiet_for())
        today = ctx.node.wall().date()
        has_window = ctx.settings.backup_window_ms is not None
        if expired := [
            each.erasure_id
            for each in self._pending.values()
            if not each.has_bytes
            and (each.backups_until < today if each.backups_until else has_window)
        ]:
            await physical.clean_all(ctx, expired)

    async def catch_up(self) -> None:
        """At the start, do an overdue rewrite: the node may run only for seconds at a time."""
        if self._ctx.settings.physical == AUTO and (waiting := await self._waiting()):
            await self._rewrite(waiting, quiet_for=None)

    async def _rewrite(self, waiting: list[LeftBytes], *, quiet_for: timedelta | None) -> None:
        ctx = self._ctx
        now = ctx.node.wall()
        window = ctx.settings.window
        if self._resting_until is not None and now < self._resting_until:
            return
        if window is not None and not window.includes(now):
            return
        size = await ctx.db.read(rewrite.database_bytes)
        due = self._due(waiting, size)
        if due is None or self._obstacle(size):
            return
        if window is None and now < due - LAST_HOUR and not self._is_good_moment(size, quiet_for):
            return
        began = time.monotonic()
        least_pause = 2 * self._pause if self._failure else timedelta()
        try:
            await physical.clean_all(ctx, [each.erasure_id for each in waiting])
        except MnemeshError as error:  # shown in the status until a rewrite succeeds
            log.warning("the scheduled rewrite failed: %s", error)
            self._failure = str(error)
        else:
            self._failure = None
            self._rewritten_at = ctx.node.wall()
            least_pause = timedelta()
        finally:
            pause = timedelta(seconds=PAUSE_FACTOR * (time.monotonic() - began))
            self._pause = max(min(pause, LAST_HOUR / 2), min(least_pause, LONG_PAUSE))
            self._resting_until = ctx.node.wall() + self._pause

    def _is_good_moment(self, size: int, quiet_for: timedelta | None) -> bool:
        """Whether a rewrite that is not due yet is unlikely to keep anybody waiting."""
        if quiet_for is None:
            return False
        if not rewrite_times.is_large(size):
            return quiet_for >= QUIET
        last = self._rewritten_at
        has_rested = last is None or self._ctx.node.wall() - last >= LONG_PAUSE
        return has_rested and quiet_for >= LARGE_QUIET

    def _due(self, waiting: list[LeftBytes], size: int) -> datetime | None:
        """The first due time: a signed one, or the one that the present settings give."""
        settings = self._ctx.settings
        if settings.physical == MANUAL:
            return None
        planned = [rewrite_times.due(settings, each.since, each.due_by, size) for each in waiting]
        signed = [each.due for each in waiting]
        return min(each for each in (*planned, *signed) if each is not None)

    def _obstacle(self, size: int) -> str | None:
        ctx = self._ctx
        if ctx.settings.physical == MANUAL:
            return (
                "erasure.physical is manual: set it to auto or to a window, or run "
                "`mnemesh erase physical`"
            )
        needed = size + SPARE_BYTES
        if ctx.has_own_server and shutil.disk_usage(self._folder).free < needed:
            return f"the rewrite needs {needed >> 20:,} MiB of free disk space: free up space"
        return None

    async def _waiting(self) -> list[LeftBytes]:
        """The erasures with bytes in the files; reads only the documents signed since last time."""
        ctx = self._ctx
        for each in await ctx.db.read(rewrite.left_bytes, ctx.node.node_id, self._read_to):
            if each.entry > self._read_to:  # a concurrent call may have read further
                self._read_to = each.entry
                self._pending[each.erasure_id] = each
                if not (each.has_bytes or each.has_backups):
                    del self._pending[each.erasure_id]
        return [each for each in self._pending.values() if each.has_bytes]

    async def _quiet_for(self) -> timedelta:
        node = self._ctx.node
        seen = self._activity
        marks = node.foreground.until, await self._ctx.db.read(rewrite.last_write), self._read_to
        if marks != seen.marks or seen.at is None:
            seen.marks, seen.at = marks, node.wall()
        return node.wall() - seen.at

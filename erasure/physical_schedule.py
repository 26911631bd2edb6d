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
LAST_HOUR: Final = timedelta(hours=1)
"""A small node that is never quiet rewrites its files this long before the due time."""
PAUSE_FACTOR: Final = 100
"""The pause after a rewrite, as a multiple of its duration, up to half an hour."""
SPARE_BYTES: Final = 128 << 20
"""Free space that a rewrite needs besides a copy of the database."""


class Backlog(msgspec.Struct, frozen=True):
    """The erasures whose bytes are still in this node's database files."""

    erasures: int
    due: datetime | None  # of the first; None if no rewrite is scheduled
    waits_for: str | None  # what keeps the schedule from rewriting, and what to do about it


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
        return Backlog(len(waiting), due, self._obstacle(size) or self._failure)

    async def tick(self) -> None:
        """Rewrite the files if it is time, and record the backups that have expired."""
        ctx = self._ctx
        if ctx.settings.physical == MANUAL:
            return
        if waiting := await self._waiting():
            await self._rewrite(waiting, is_quiet=await self._is_quiet())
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
            await self._rewrite(waiting, is_quiet=False)

    async def _rewrite(self, waiting: list[LeftBytes], *, is_quiet: bool) -> None:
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
        if window is None and not is_quiet and now < due - LAST_HOUR:
            return
        began = time.monotonic()
        try:
            await physical.clean_all(ctx, [each.erasure_id for each in waiting])
        except MnemeshError as error:  # shown in the status until a rewrite succeeds
            log.warning("the scheduled rewrite failed: %s", error)
            self._failure = str(error)
        else:
            self._failure = None
        finally:
            pause = timedelta(seconds=PAUSE_FACTOR * (time.monotonic() - began))
            self._resting_until = ctx.node.wall() + min(pause, LAST_HOUR / 2)

    def _due(self, waiting: list[LeftBytes], size: int) -> datetime | None:
        """The first due time: a signed one, or the one that the present settings give."""
        planned = rewrite_times.due(self._ctx, min(each.since for each in waiting), size)
        if planned is None:
            return None
        return min([planned, *(each.due for each in waiting if each.due is not None)])

    def _obstacle(self, size: int) -> str | None:
        ctx = self._ctx
        by_hand = "or run `mnemesh erase physical`"
        if ctx.settings.physical == MANUAL:
            return f"erasure.physical is manual: set it to auto or to a window, {by_hand}"
        if rewrite_times.due(ctx, ctx.node.wall(), size) is None:
            what = "is large" if ctx.has_own_server else "is on an external server"
            return f"the database {what}: set erasure.physical to a window, {by_hand}"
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

    async def _is_quiet(self) -> bool:
        node = self._ctx.node
        seen = self._activity
        marks = node.foreground.until, await self._ctx.db.read(rewrite.last_write), self._read_to
        if marks != seen.marks or seen.at is None:
            seen.marks, seen.at = marks, node.wall()
        return node.wall() - seen.at >= QUIET

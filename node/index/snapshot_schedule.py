"""Snapshots of the hot graph (in-memory vector index): loading at startup, and scheduling.

A snapshot is only a cache of the rows. Its stamp (a position in the database's history) is at least
25 s old, so every commit that it may lack counts as a later change. A forked child writes it.
It may also have changes from after its stamp, so it is used only if the database has its mark.

No step before the node serves takes time in proportion to all rows. A large graph is not saved:
the next start fills it from the rows while the cold index answers.
"""

from __future__ import annotations

import logging
import time
from collections import deque
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass
from datetime import datetime
from functools import partial
from typing import Final

import msgspec
import trio

from node.index.residency import Residency
from node.process.periodic import every
from node.telemetry.metrics import HotMetrics
from storage.errors import MnemeshError, ungrouped
from storage.health import TaskKind
from storage.hot.image import BadImage, Image
from storage.hot.snapshot import (
    TIMEOUT_S,
    SnapshotFailed,
    SnapshotFolder,
    SnapshotInterrupted,
    SnapshotOutdated,
    SnapshotRefused,
    SnapshotReport,
    SnapshotStamp,
)
from storage.local_node import LocalNode
from storage.model import MemoryId
from storage.postgres.pool import Database
from storage.rows.local import generations
from storage.rows.local.generations import Marks
from storage.rows.search import resident_rows

log = logging.getLogger(__name__)

TICK_S: Final = 30.0
MAX_COMMIT_LAG_S: Final = 25.0
"""Seconds within which every commit reaches the graph; a younger stamp is not used."""
BUSY_INTERVAL_S: Final = 60.0
"""Minimum seconds between two snapshots, after many changes or a permanent deletion (forget)."""
MAX_INTERVAL_S: Final = 900.0
"""Seconds after which any change makes a snapshot due."""
CHANGES: Final = 1_000
"""Changes after which BUSY_INTERVAL_S applies; during writes, at least a tenth of the residents."""
MAX_SHARE: Final = 0.05
"""Maximum fraction of time spent writing snapshots, unless MAX_INTERVAL_S has passed."""
STOP_S: Final = 4.0
"""Seconds for the snapshot at a graceful stop; a graph that takes longer gets none."""
MAX_RELOADED: Final = 10_000
"""Maximum rows read at startup before the node serves; `run` reads the rest."""
MAX_NEW: Final = 50_000
"""Maximum rows written since the snapshot that a start looks up; the others are filled in later."""
RELOAD_S: Final = 2.0
"""Seconds after which a start from a snapshot leaves the other changed rows to `run`."""
RETRY_S: Final = 5.0
PAGE: Final = 2_000
"""Changed rows read per batch at startup."""


class HotLoadResult(msgspec.Struct, frozen=True):
    """How the graph was filled."""

    residents: int
    source: str
    """`snapshot` or `rows`."""
    refused: str | None = None
    """Why an existing snapshot was not used."""
    gone: int = 0
    """Residents of the snapshot without a live row."""
    reloaded: int = 0
    """Rows that changed since the snapshot."""


@dataclass(slots=True)
class _Mark:
    """Counters of the graph at the last snapshot."""

    changes: int
    forgotten: int  # permanent deletions
    at: float


class Snapshots:
    """The snapshots of `residency`, which keeps the graph in step with the rows, in `folder`."""

    def __init__(
        self,
        residency: Residency,
        db: Database,
        node: LocalNode,
        folder: SnapshotFolder,
        metrics: HotMetrics | None = None,
    ) -> None:
        self.start: HotLoadResult | None = None
        self.last: SnapshotReport | None = None
        self.last_at: datetime | None = None
        self.folder = folder
        self.most_loaded = MAX_RELOADED
        """Maximum rows that `load` reads itself when there is no snapshot."""
        self.marks = Marks(db)
        self._residency = residency
        self._db = db
        self._node = node
        self._metrics = metrics
        self._stamps: deque[tuple[float, SnapshotStamp]] = deque()
        self._server = ""
        """The database server of the newest stamp."""
        self._changed: Sequence[MemoryId] = ()
        """Changed rows that `run` has yet to reload into the graph."""
        self._mark = _Mark(0, 0, 0.0)
        self._is_missing = False
        self._ticked = 0
        """The graph's change counter at the last `tick`."""

    async def load(self) -> HotLoadResult:
        """Fill the empty graph at the start of the node.

        Without a snapshot, up to 10,000 rows are loaded now. With more rows or a refused snapshot,
        `run` fills the graph while the node serves, and the cold index answers until then.
        """
        stamp = await self.stamp()
        self.start = await self._start(stamp)
        source = "refused" if self.start.refused else self.start.source
        self._gauge(source)
        log.info(
            "the hot graph has %d memories",
            self.start.residents,
            extra={"data": {"source": source}},
        )
        self._mark = self._now()
        if source != "snapshot" or self.start.reloaded:
            self._mark.changes -= 1  # the file is missing or old, so the next snapshot is due
        self._mark.forgotten -= self.start.gone
        return self.start

    def skip_loading(self) -> None:
        """Leave the rows that `load` has deferred to the caller, instead of `run`."""
        self._changed = ()

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Fill a graph that `load` left incomplete, then call `tick` every 30 s until cancelled."""
        task_status.started()
        # The result of a long fill is saved at once.
        first_after = 0.0 if self._residency.state.is_filling else None
        while self._changed or self._residency.can_fill:
            with self._node.health.attempt("snapshots"):
                await self._reload_changed()
                await self._fill()
                await self.stamp()  # or the next start reads these rows once more
            if not self._node.health.has_failed(TaskKind.WORKER, "snapshots"):
                break
            await trio.sleep(RETRY_S)
        self._gauge()
        health = self._node.health
        await every(
            self._interval, self._pass, name="snapshots", health=health, first_after=first_after
        )

    def _interval(self) -> float:
        return RETRY_S if self._residency.has_deferred else TICK_S

    async def _pass(self) -> None:
        try:
            await self.tick()
        except SnapshotInterrupted:
            log.debug("an erasure interrupted the snapshot, which is still due")
        except SnapshotFailed as error:  # `write_now` has reported it
            log.warning("no snapshot was written: %s", error)

    async def tick(self) -> bool:
        """Fill the graph if it can hold more rows, and write a snapshot if one is due.

        Returns whether a snapshot was written.
        """
        await self._fill()
        await self.stamp()
        changes = self._now().changes
        is_quiet = changes == self._ticked
        self._ticked = changes
        return self.is_due(is_quiet=is_quiet) and await self.write() is not None

    async def write(self) -> SnapshotReport | None:
        """`write_now` in a thread; a cancelled call removes the new file."""
        check = trio.from_thread.check_cancelled
        return await trio.to_thread.run_sync(partial(self.write_now, check=check))

    async def last_write(self) -> None:
        """Write a final snapshot at a graceful stop, after all writers have ended.

        Every commit is in the graph then, so the next start has no rows to read again.
        """
        residency = self._residency
        is_slow = self.last is not None and self.last.seconds > STOP_S
        if is_slow and not residency.graph.is_too_large_to_save:
            return
        if residency.state.is_filling or self._changed or not self._has_changed():
            return
        try:
            stamp = await self._db.read(resident_rows.stamp, self._node.clock.last)
            await trio.to_thread.run_sync(partial(self.write_now, STOP_S, stamp=stamp))
        except MnemeshError as error:
            log.warning("no snapshot at the stop, the next start reads more rows: %s", error)

    def write_now(
        self,
        timeout_s: float = TIMEOUT_S,
        check: Callable[[], object] | None = None,
        stamp: SnapshotStamp | None = None,
    ) -> SnapshotReport | None:
        """Write a snapshot of the graph and its full-text index (`words`); for a worker thread.

        A graph that is too large gets none: the old file is deleted, and None is returned.
        `stamp` defaults to the newest that is at least 25 s old. `check` is called while the child
        writes. Raises SnapshotFailed, and what `check` raises.
        """
        mark = self._now()
        server = stamp.server if stamp else self._server
        stamp = stamp or self._settled_stamp()
        commit_mark = partial(trio.from_thread.run, self.marks.after_reading, server)
        graph = self._residency.graph
        words = self._residency.words
        written = None
        try:
            if graph.is_too_large_to_save:
                self.folder.clear()
            else:
                written = self.folder.write(graph, stamp, timeout_s, check, words, commit_mark)
        except SnapshotInterrupted:
            raise
        except SnapshotFailed as error:
            self._count("failed")
            self._node.health.failed(TaskKind.SNAPSHOT, "snapshot file", error)
            raise
        self._node.health.succeeded(TaskKind.SNAPSHOT, "snapshot file")
        self._is_missing = False
        self._mark = mark
        self.last = written
        self.last_at = None
        if written is not None:
            self.last_at = self._node.wall()
            self._count("written")
        return written

    @property
    def has_forgotten(self) -> bool:
        """Whether the file may contain memories that were forgotten since it was written."""
        return self._residency.forgotten_total != self._mark.forgotten

    def drop(self, names: Collection[str]) -> None:
        """Delete files of the folder; the next `tick` writes a new one. For a worker thread.

        After a crash before that, the next start loads the graph from the rows.
        """
        self.folder.remove(sorted(names))
        self._is_missing = True

    def status(self) -> dict[str, object]:
        """How the graph was loaded, and the newest snapshot, for the status page.

        `degraded` names the fault because of which the graph is not filled yet, if there is one.
        """
        graph = self._residency.graph
        serving = graph.serving()
        return {
            "index": serving.name,
            "index_reason": serving.reason,
            "graph_searches": graph.stats().graph_searches_total,
            "measured_recall": serving.recall,
            "degraded": self._residency.state.degraded,
            "started_from": self.start.source if self.start else None,
            "snapshot_refused": self.start.refused if self.start else None,
            "snapshot_at": self.last_at.isoformat() if self.last_at else None,
            "snapshot_bytes": self.last.size if self.last else None,
        }

    async def _start(self, present: SnapshotStamp) -> HotLoadResult:
        await trio.to_thread.run_sync(self.folder.drop_remains)
        try:
            found = await trio.to_thread.run_sync(self.folder.read)
            if found is None:
                return await self._read_rows()
            image, stamp = found
            _, has_mark = await self._db.read_committed(generations.find, stamp.mark)
            check_stamp(stamp, present, has_mark=has_mark)
            return await self._restore(image, stamp)
        except SnapshotOutdated:
            log.info("the snapshot is of another release, so the graph is filled from the database")
            await trio.to_thread.run_sync(self.folder.clear)
            return await self._read_rows()
        except (SnapshotRefused, BadImage) as error:
            log.warning("the snapshot is refused: %s", error)
            await trio.to_thread.run_sync(self.folder.set_aside)
            self._residency.state.degrade(
                "the snapshot was rejected and the graph is loading from the database"
            )
            return HotLoadResult(0, "rows", refused=str(error))

    async def _read_rows(self) -> HotLoadResult:
        """Fill the graph now, or while the node serves when that would take long."""
        if await self._has_more_rows(self.most_loaded):
            self._residency.state.begin_filling()
            return HotLoadResult(0, "rows")
        return HotLoadResult(await self._residency.load(self._db), "rows")

    async def _restore(self, image: Image, stamp: SnapshotStamp) -> HotLoadResult:
        """Load a snapshot, drop residents without a live row, and read changed rows again."""
        residency = self._residency
        graph = self._residency.graph
        ids = [each.id for each in image.residents]
        model = residency.model
        now = self._node.wall()
        limit = min(max(graph.stats().ceiling - len(ids), MAX_RELOADED), MAX_NEW)
        with ungrouped():
            async with trio.open_nursery() as nursery:
                nursery.start_soon(trio.to_thread.run_sync, residency.restore, image)
                read = self._db.read
                gone, written = await read(resident_rows.compare, ids, now, stamp.xid)
                new = await read(resident_rows.written_since, model, now, stamp.xid, limit)
                changed = list(dict.fromkeys((*written, *new)))
                known = len(ids) - len(gone) + len(changed) - len(written)
                sample = set(await read(resident_rows.live_sample, model, now))  # mostly enough
                has_others = bool(sample.difference(ids, new)) or await self._has_more_rows(known)
        await trio.to_thread.run_sync(residency.forget_now, gone)
        done = 0
        until = time.monotonic() + RELOAD_S
        while done < min(len(changed), MAX_RELOADED) and time.monotonic() < until:
            page = changed[done : min(done + PAGE, MAX_RELOADED)]
            await residency.refresh(self._db, page, only_changed=True)
            done += len(page)
        self._changed = changed[done:]
        if self._changed:  # a file written before they are resident must count them as changed
            self._stamps = deque([(time.monotonic(), stamp)])
        await trio.to_thread.run_sync(graph.hide, self._changed)  # their rows may differ
        # Cold memories are those that are only in the database.
        residency.state.compared(has_cold=has_others or len(graph) < known)
        if graph.evicts_idle:  # a restart must not undo their eviction
            residency.state.found_idle(has_idle=has_others and len(new) < limit)
        return HotLoadResult(len(graph), "snapshot", gone=len(gone), reloaded=len(changed))

    async def _has_more_rows(self, count: int) -> bool:
        model = self._residency.model
        now = self._node.wall()
        return await self._db.read(resident_rows.live_count, model, now, count + 1) > count

    async def _reload_changed(self) -> None:
        """Reload the changed rows that `_restore` deferred; recalls search the rows until then."""
        if self._changed:
            log.info("%d rows changed since the snapshot and are read again", len(self._changed))
        while self._changed:
            await self._residency.reload(self._db, self._changed[:PAGE])
            self._changed = self._changed[PAGE:]

    async def _fill(self) -> None:
        if self._residency.can_fill and not self._residency.is_importing:
            await self._residency.load(self._db)

    async def stamp(self) -> SnapshotStamp:
        """The present position of the database."""
        stamp = await self._db.read(resident_rows.stamp, self._node.clock.last)
        self._stamps.append((time.monotonic(), stamp))
        self._server = stamp.server
        return stamp

    def _settled_stamp(self) -> SnapshotStamp:
        """The newest stamp that is at least 25 s old, else the stamp taken at startup."""
        until = time.monotonic() - MAX_COMMIT_LAG_S
        while len(self._stamps) > 1 and self._stamps[1][0] <= until:
            self._stamps.popleft()
        return self._stamps[0][1]

    def is_due(self, *, is_quiet: bool) -> bool:
        """Whether a snapshot should be written; `is_quiet` if the graph has stopped changing."""
        if self._residency.state.is_filling or not self._has_changed():
            return False
        if self._is_missing:
            return True
        now = self._now()
        age = now.at - self._mark.at
        least = CHANGES if is_quiet else max(CHANGES, len(self._residency.graph) // 10)
        many = now.changes - self._mark.changes >= least or self.has_forgotten
        took = self.last.seconds if self.last is not None else 0.0
        return age >= MAX_INTERVAL_S or (many and age >= max(BUSY_INTERVAL_S, took / MAX_SHARE))

    def _has_changed(self) -> bool:
        now = self._now()
        return (now.changes, now.forgotten) != (self._mark.changes, self._mark.forgotten)

    def _now(self) -> _Mark:
        stats = self._residency.graph.stats()
        residency = self._residency
        return _Mark(
            stats.changes_total,
            residency.forgotten_total,
            time.monotonic(),
        )

    def _count(self, result: str) -> None:
        if self._metrics is not None:
            self._metrics.snapshots_total.labels(result).inc()

    def _gauge(self, source: str | None = None) -> None:
        if self._metrics is not None:
            self._metrics.degraded.set(self._residency.state.degraded is not None)
            if source is not None:
                self._metrics.starts_total.labels(source).inc()


def check_stamp(stamp: SnapshotStamp, present: SnapshotStamp, *, has_mark: bool) -> None:
    """Raises SnapshotRefused when the database has another history or is older than the stamp."""
    if not has_mark:
        raise SnapshotRefused("foreign: the database was restored, replaced or has lost changes")
    # Transaction id, number of the last deletion and audit log entry, hybrid logical clock.
    for name in ("xid", "recv_seq", "ledger_seq", "hlc"):
        if getattr(stamp, name) > getattr(present, name):
            raise SnapshotRefused(f"the database is older than the file: {name}")

"""Keeps the cold index current with the rows of the database.

The index follows the rows rather than the calls that change them, so no way of writing can bypass
it. A search first catches up with this process's commits; a worker does so each second, builds the
index where it is missing, and saves and merges its files. While the index is not current, recalls
search the rows instead, which is correct but slow.

The files carry a mark of the database's generation, and are rebuilt if the database lacks it. When
another server answers, the index goes back to its files, since later changes may have been lost.
"""

from __future__ import annotations

import logging
import math
import random
import time
from collections import deque
from collections.abc import Awaitable, Callable, Collection, Sequence
from itertools import islice
from typing import Final

import trio
from msgspec import structs

from node.index.residency import Residency
from node.telemetry.metrics import HotMetrics
from storage.cold.cold_marks import ColdMarks
from storage.cold.entries import Entry
from storage.cold.files import Progress
from storage.cold.index import ColdIndex
from storage.cold.parts import sample_accuracy
from storage.cold.segment import Damaged, Keys, keys_of_ids
from storage.errors import MnemeshError
from storage.local_node import LocalNode
from storage.model import MemoryId
from storage.postgres.pool import Database
from storage.rows.local.generations import Marks
from storage.rows.search import cold_rows

log = logging.getLogger(__name__)

PAGE_ROWS: Final = 1_000
PAGE_CHARACTERS: Final = 1 << 18
"""Rows and characters indexed at a time; a search or an erasure waits for at most one page."""
START_PAGES: Final = 2
"""Pages that are indexed before the node serves, so that a small workspace is never without."""
MOST_BEHIND: Final = 20_000
"""Rows to index above which a search does not wait."""
MOST_UNSAVED: Final = 8
"""No rows are added while memory holds this many times what should be saved, as on a full disk."""
IMPORT_WAIT_S: Final = 0.5
"""The longest that a batch of an import waits for the index."""
POLL_S: Final = 5.0
"""Seconds after which the database is asked for changes although this process made none."""
TRICKLE_ROWS: Final = 100
TRICKLE_S: Final = 5.0
"""Fewer new residents than this wait so many seconds for the index."""
SAVE_S: Final = 60.0
"""Seconds after which any change is saved, and the recall of a search is measured."""
DROP_S: Final = 3_600.0
"""Seconds between two drops of old notes of deletions."""
AVERAGED_TESTS: Final = 32


class ColdTier:
    """The cold index of a node, and what it has yet to read. For the trio thread."""

    def __init__(
        self,
        index: ColdIndex,
        db: Database,
        node: LocalNode,
        metrics: HotMetrics | None = None,
        residency: Residency | None = None,
    ) -> None:
        self.index = index
        self._residency = residency
        """None for an index that is not searched yet."""
        self.cold_marks = None if residency is None else ColdMarks(index, residency.graph.searcher)
        self._db = db
        self._node = node
        self._metrics = metrics
        self.marks = Marks(db)
        self.drops_deletions = True
        """False in a process that only follows the rows."""
        self._lock = trio.StrictFIFOLock()
        """Held from reading rows until they are in the index."""
        self._seen: Progress | None = None
        """The index reaches this state when `_pending` is empty."""
        self._pending: deque[MemoryId] = deque()
        self._done = 0
        """Counts the ids taken from `_pending`."""
        self._skipped_until = 0
        """The value of `_done` at which the rows that searches left to the graph are indexed."""
        self._imported = 0
        """Rows of imports that were committed since the last poll."""
        self._polled_writes = -1
        self._polled_at = -math.inf
        self._damage: Exception | None = None
        self._has_news = False
        self._has_removals = False
        """Whether deleted rows wait for a `tick` to overwrite them in the files."""
        self._followed_at = -math.inf
        self._saved_at = self._dropped_at = time.monotonic()
        self._recalls: deque[float] = deque(maxlen=AVERAGED_TESTS)
        self._rng = random.Random()
        if metrics is not None:
            metrics.measured_recall.set(math.nan)

    @property
    def is_built(self) -> bool:
        """Whether the index has read all rows once, and is not known to be damaged."""
        return self._seen is not None and self._seen.after is None and self._damage is None

    @property
    def _unchecked(self) -> bytes | None:
        return self._seen.unchecked if self._seen is not None else None

    @property
    def measured_recall(self) -> float | None:
        """Mean recall@10 of the last 32 self-tests; None before the first."""
        return sum(self._recalls) / len(self._recalls) if self._recalls else None

    async def open(self) -> None:
        """Load the saved index, or begin a new one if it is missing, damaged or out of date."""
        try:
            await trio.to_thread.run_sync(self.index.open)
        except (Damaged, OSError) as error:
            self._damage = error
        self._seen = self.index.progress
        await self._step(self._poll)
        for _ in range(START_PAGES):
            await self._step(self._read_page)

    async def catch_up(self, *, only_cold: bool = False, writes: int | None = None) -> bool:
        """Index what this process has committed so far; False if the index cannot be searched.

        A search of `only_cold` rows finds new residents in the hot graph. Those wait for the next
        `tick`, since indexing many rows at once takes a fraction of the time.
        With `writes`, commits after that value of `Database.writes` may be left out, too.
        Raises what the database raises.
        """
        if not self.is_built or len(self._pending) > MOST_BEHIND:
            return False
        try:
            return await self._catch_up(only_cold, self._db.writes if writes is None else writes)
        except OSError as error:  # `tick` meets it again, and reports it
            self._damage = error
            return False

    async def _catch_up(self, only_cold: bool, writes: int) -> bool:
        if self._polled_writes < writes:
            await self._step(self._poll, lambda: self._polled_writes < writes)
        until = self._done + self._count_needed(only_cold)
        while self.is_built and self._done < until:
            if until - self._done > MOST_BEHIND or self.index.unsaved > MOST_UNSAVED:
                return False
            await self._step(self._read_page, lambda: self._done < until)
        if self._has_rows_to_mark():
            await self._step(self._mark, self._has_rows_to_mark)
        return self.is_built

    def _count_needed(self, only_cold: bool) -> int:
        """How many of the pending rows must be indexed before a search; notes the others."""
        if only_cold and self._pending and self._are_pending_resident():
            self._skipped_until = self._done + len(self._pending)
            return 0
        return len(self._pending)

    def _are_pending_resident(self) -> bool:
        if self._residency is None:
            return False
        return all(map(self._residency.graph.searcher.is_resident, self._pending))

    def skipped_residents(self) -> list[MemoryId]:
        """The memories that `catch_up` has not indexed, because they were in the hot graph."""
        if self._skipped_until <= self._done:
            return []
        return list(islice(self._pending, self._skipped_until - self._done))

    def _has_rows_to_mark(self) -> bool:
        """Whether a search would take long to tell the cold rows from the residents."""
        if self._residency is None or self.cold_marks is None:
            return False
        return self._residency.has_cold and self.cold_marks.is_behind

    async def _mark(self) -> None:
        assert self.cold_marks is not None
        await trio.to_thread.run_sync(self.cold_marks.catch_up)

    def _is_current(self, only_cold: bool, writes: int) -> bool:
        """Whether `catch_up` has nothing to do."""
        is_polled = self._polled_writes >= writes and self.is_built
        return is_polled and not (self._count_needed(only_cold) or self._has_rows_to_mark())

    async def try_catch_up(
        self, seconds: float, *, only_cold: bool = False, writes: int | None = None
    ) -> bool:
        """`catch_up` that gives False after a time, or if the database fails."""
        if self._is_current(only_cold, self._db.writes if writes is None else writes):
            return True
        try:
            with trio.move_on_after(seconds):
                return await self.catch_up(only_cold=only_cold, writes=writes)
        except MnemeshError as error:
            log.debug("the cold index is behind: %s", error)
        return False

    async def follow_import(self, rows: int) -> None:
        """Keep a committed batch from outrunning the index, which every recall waits for.

        Rows are indexed a page at a time, which takes a quarter less than by the batch.
        """
        self._imported += rows
        if self._imported >= PAGE_ROWS - rows:
            self._imported = 0
            await self.try_catch_up(IMPORT_WAIT_S)

    def reindex(self, ids: Collection[MemoryId]) -> None:
        """Read these rows again before the next search."""
        self._pending.extend(ids)

    def report_damage(self, error: Exception) -> None:
        """Stop searching the index; the next `tick` starts to rebuild it."""
        self._damage = error

    async def follow(self) -> None:
        """`tick`, unless the only news is a few rows that searches find in the hot graph.

        Each step has a fixed cost, a query and a new segment, so these wait for more.
        """
        is_recent = time.monotonic() - self._followed_at < TRICKLE_S
        if is_recent and self.is_built and self.index.unsaved < 1:
            await self._step(self._poll, lambda: self._polled_writes < self._db.writes)
            is_trickle = 0 < len(self._pending) < TRICKLE_ROWS and not self._has_removals
            if is_trickle and self._are_pending_resident():
                return
        self._followed_at = time.monotonic()
        self._has_removals = False
        await self.tick()

    async def tick(self) -> None:
        """Index all that is missing, then save and merge what is due. Raises OSError."""
        is_quiet = self._polled_writes == self._db.writes and self._damage is None
        if not is_quiet or time.monotonic() - self._polled_at >= POLL_S:
            await self._step(self._poll)
        was_built = self.is_built
        until = self._done + len(self._pending)  # searches queue further rows all the time
        while self._done < until or not self.is_built or self._unchecked is not None:
            if self.index.unsaved >= 1:
                await self._maintain(saves=True)
                await self._step(self._poll)
            await self._step(self._read_page)
            if not was_built or self._count_needed(only_cold=True):
                until = self._done + len(self._pending)
        if self._residency is not None and not self._residency.is_importing:
            await self._step(self._mark, self._has_rows_to_mark)
        if not was_built:
            log.info("the cold index has %d memories", self.index.rows)
        is_old = self._has_news and time.monotonic() - self._saved_at >= SAVE_S
        await self._maintain(saves=is_old or not was_built or self.index.unsaved >= 1)
        if is_old or not was_built:
            await self._measure()
        is_due = self.drops_deletions and time.monotonic() - self._dropped_at >= DROP_S
        if is_due and self.index.saved is not None:
            await self._db.transact(cold_rows.drop_deletions, self.index.saved.snapshot)
            self._dropped_at = time.monotonic()

    async def save(self) -> None:
        """Write all that is indexed to the files. Raises OSError."""
        await self._maintain(saves=True)

    async def erase(self, ids: Collection[MemoryId], *, rewrite: bool = False) -> None:
        """Overwrite these memories, whose rows are gone, and all deleted earlier, in the files.

        `rewrite` also replaces the files, which removes the gaps that they leave.
        """
        await self._step(self._poll)  # also waits for a page that was read before the deletion
        try:
            await trio.to_thread.run_sync(self.index.wipe, ids)
            if rewrite:
                await trio.to_thread.run_sync(self.index.rewrite_gaps)
        except Damaged as error:
            self._damage = error
            await self._step(self._poll)

    async def _step(
        self, work: Callable[[], Awaitable[None]], is_needed: Callable[[], bool] = lambda: True
    ) -> None:
        async with self._lock:
            try:
                if self._damage is None and is_needed():
                    await work()
            except Damaged as error:
                self._damage = error
            if self._damage is not None:
                log.warning("the cold index is rebuilt: %s", self._damage)
                await self._clear()
            if self._seen is None:
                await self._poll()

    async def _clear(self) -> None:
        self._seen, self._done = None, self._done + len(self._pending)
        self._pending.clear()
        with trio.CancelScope(shield=True):
            await trio.to_thread.run_sync(self.index.clear)
        self._damage = None

    async def _poll(self) -> None:
        """Remove the rows that were deleted, and queue those that were written."""
        writes = self._db.writes
        self._imported = 0
        found = await self._changes()
        while self._seen is not None and found.is_complete and found.server != self._seen.server:
            await self._return_to_files(found.server)
            found = await self._changes()
        if not found.is_complete:
            raise Damaged("the database was restored or replaced")
        if len(found.deleted):
            self._has_removals = True
            await self._apply(found.deleted, ())
        self._pending.extend(found.written)
        self._seen = structs.replace(
            self._seen or Progress(found.server, ""), snapshot=found.snapshot
        )
        self._polled_writes, self._polled_at = writes, time.monotonic()
        self._note_progress()

    async def _changes(self) -> cold_rows.RowChanges:
        seen = self._seen
        saved = self.index.saved
        since = seen.snapshot if seen else None
        mark = saved.mark if saved else None
        return await self._db.read_committed(cold_rows.changes, since, mark)

    async def _return_to_files(self, server: str) -> None:
        """Follow another server from the saved state, which its history is known to contain."""
        with trio.CancelScope(shield=True):
            await trio.to_thread.run_sync(self.index.revert)
        saved = self.index.saved
        self._done = self._done + len(self._pending)
        self._pending.clear()
        if saved is None:
            raise Damaged("the database server changed before the index was saved")
        # Rows are removed from the files in place, perhaps for changes that this server never had.
        unchecked = b"" if self.index.rows < saved.rows else saved.unchecked
        self._seen = self.index.progress = structs.replace(
            saved, server=server, unchecked=unchecked
        )
        self._has_news = True

    async def _queue_missing(self, seen: Progress, after: bytes) -> None:
        """Queue those of the next rows that the index lacks."""
        ids = await self._db.read_committed(cold_rows.ids_after, after, PAGE_ROWS)
        held = await trio.to_thread.run_sync(self.index.holds, ids)
        self._pending.extend(each for each in ids if each not in held)
        self._seen = structs.replace(seen, unchecked=ids[-1] if len(ids) == PAGE_ROWS else None)

    async def _read_page(self) -> None:
        """Index the next changed rows, or else the next rows of the first build."""
        if not self._pending and self._seen and self._seen.unchecked is not None:
            await self._queue_missing(self._seen, self._seen.unchecked)
            self._note_progress()
        seen = self._seen
        model = self.index.model
        if self._pending:
            ids = list(dict.fromkeys(islice(self._pending, PAGE_ROWS)))
        elif seen is not None and seen.after is not None:
            ids = await self._db.read_committed(cold_rows.ids_after, seen.after, PAGE_ROWS)
        else:
            return
        read = 0
        if ids:
            read, entries = await self._db.read_committed(
                cold_rows.entries, ids, model, PAGE_CHARACTERS
            )
            await self._apply(keys_of_ids(ids[:read]), entries)
        if self._pending:
            taken = set(ids[:read])
            while self._pending and self._pending[0] in taken:
                self._pending.popleft()
                self._done += 1
        elif seen is not None:
            after = None if read == len(ids) < PAGE_ROWS else ids[read - 1]
            self._seen = structs.replace(seen, after=after)
        self._note_progress()

    async def _apply(self, removed: Keys, added: Sequence[Entry]) -> None:
        self._has_news = True
        with trio.CancelScope(shield=True):
            await trio.to_thread.run_sync(self.index.apply, removed, added)

    def _note_progress(self) -> None:
        if not self._pending:
            self.index.progress = self._seen

    async def _maintain(self, *, saves: bool) -> None:
        index = self.index
        check = trio.from_thread.check_cancelled

        def mark(server: str) -> bytes:
            return trio.from_thread.run(self.marks.after_reading, server)

        def work() -> None:
            index.verify()
            index.wipe()
            if saves:
                index.save(check, mark)
            while index.merge(check) and index.unsaved < 2:
                check()

        if saves:
            self._has_news, self._saved_at = False, time.monotonic()
        try:
            with self._node.in_background():
                await trio.to_thread.run_sync(work)
        except Damaged as error:
            self._damage = error
        except BaseException:
            self._has_news |= saves
            raise

    async def _measure(self) -> None:
        if not self.is_built:
            return
        measured = await trio.to_thread.run_sync(sample_accuracy, self.index.segments, self._rng)
        if measured is not None:
            self._recalls.append(measured[0])
            if self._metrics is not None:
                self._metrics.measured_recall.set(sum(self._recalls) / len(self._recalls))
                self._metrics.row_budget.set(measured[1])

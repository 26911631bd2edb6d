"""Keeps what a watch with removals has been told equal to what it should have.

Writers do nothing for such a watch. Its readers compare the memories that have changed with the
rows of `watched_memories`, and number each difference:

    told       now           news
    nothing    version 5     a delivery, if the watch wants the memory
    version 5  version 7     a delivery
    version 7  unreadable    a notice

So every way of removing and bringing back has its effect, whatever its cause. The published changes
only say which memories to compare. A review compares all of them: when the watch opens, which
covers a crash and the time while it was closed, and when its agent's rights change.
"""

from __future__ import annotations

import heapq
import math
from collections.abc import Sequence
from datetime import datetime
from itertools import chain, islice
from typing import Final

import trio
from msgspec import structs

from gossip.cores.affinity import quantise_stored
from node.index.context import IndexContext
from node.memory.delivery.listeners import Listener, Listeners, is_wanted
from storage.filters import passes
from storage.memory_changes import MemoryChanges
from storage.model import Hlc, Memory, MemoryId, Resident, may_own, to_ms
from storage.postgres.pool import Tx
from storage.rows.memory import memories
from storage.rows.mesh import subscriptions, watched
from storage.rows.mesh.watched import Comparison, Watcher

PAGE: Final = 250
"""Memories that one transaction compares."""
REVIEW_S: Final = 300.0
"""Seconds between reviews, which also find what a commit of unknown outcome has changed."""
DOUBT_S: Final = 2.0
"""Seconds until such a commit has ended in one way or the other."""


class WatchedMemories:
    """The state of one subscription, which its open watches share. It has ids, but no texts."""

    def __init__(self, context: IndexContext, listener: Listener) -> None:
        self._context = context
        self._listener = listener
        self._lock = trio.Lock()
        self._held: set[MemoryId] = set()
        """All that the watcher has, and perhaps some more. No other removal costs a statement."""
        self._expiries: list[tuple[datetime, MemoryId]] = []  # a heap
        self._due: dict[MemoryId, None] = {}
        self._backlog: dict[MemoryId, None] = {}
        """What a review has found that the watcher never had; it waits for `_due`."""
        self._began = context.now()
        """Memories that have not changed since then are no news."""
        self._reviewed_until: datetime | None = None
        self._review_at = -math.inf

    @property
    def is_settled(self) -> bool:
        """Whether no known difference is left to number."""
        return not (self._due or self._backlog)

    @property
    def has_due(self) -> bool:
        """Whether memories have changed that `settle` has not compared yet."""
        return bool(self._due)

    def is_due(self, memory_id: MemoryId) -> bool:
        """Whether a memory has changed since it was last compared."""
        return memory_id in self._due

    def recheck(self, memory_id: MemoryId) -> None:
        """Compare a memory again."""
        self._due[memory_id] = None

    def review(self, after_s: float = 0.0) -> None:
        """Have all memories compared."""
        self._review_at = min(self._review_at, trio.current_time() + after_s)

    def next_work_at(self) -> float:
        """When the next review or expiry is due, in trio's time."""
        if not self._expiries:
            return self._review_at
        wait_s = (self._expiries[0][0] - self._context.now()).total_seconds()
        return min(self._review_at, trio.current_time() + wait_s)

    def note(self, changes: MemoryChanges) -> bool:
        """Take note of a commit; returns whether it may concern the watcher."""
        if changes.erased_scope is not None or changes.are_in_doubt:
            self.review(DOUBT_S if changes.are_in_doubt else 0.0)
            return True
        versions = chain(changes.added.values(), changes.revised.values(), changes.received)
        written = chain((each.memory for each in versions), changes.restored.values())
        due = [memory.id for memory in written if self._passes(memory)]
        due += self._held & changes.ids
        due += changes.marked  # a correction of one may have ended
        self._due.update(dict.fromkeys(due))
        return bool(due)

    async def renumber_old(self) -> None:
        """Prepare for a watcher that starts with nothing."""
        async with self._lock:
            now = self._context.now()
            await self._context.db.transact(watched.renumber_old, self._listener.feed, now)

    async def settle(self, listener: Listener) -> None:
        """Number a page of differences, after a review if one is due."""
        async with self._lock:
            if listener.viewer != self._listener.viewer:
                self.review()
            self._listener = listener
            try:
                if trio.current_time() >= self._review_at:
                    await self._review()
                self._take_expired()
                with trio.CancelScope(shield=True):
                    await self._settle_page()
            except BaseException:
                self.review()
                raise

    def _passes(self, memory: Memory) -> bool:
        resident = Resident.of(memory, self._context.node.node_id)
        # A resident counts as archived if it is an item that searches skip, but lists show those.
        resident = structs.replace(resident, visibility=memory.visibility)
        is_readable = self._listener.may_read(resident, to_ms(self._context.now()))
        return is_readable and passes(resident, self._listener.filters)

    def _watcher(self) -> Watcher:
        return Watcher(self._listener.feed, self._listener.viewer, self._listener.filters)

    async def _review(self) -> None:
        db = self._context.db
        watcher = self._watcher()
        self._review_at = trio.current_time() + REVIEW_S
        coverage = await db.read_committed(subscriptions.coverage, watcher.feed)
        if coverage is None:
            return  # the reader finds that the subscription is gone
        self._began = coverage.began
        held = await db.read_committed(watched.held, watcher.feed)
        self._held = {*held}  # before the comparison, so that no removal falls between the two
        self._expiries = sorted((at, each) for each, at in held.items() if at is not None)
        now = self._context.now()
        self._due.update(dict.fromkeys(await db.read(watched.outdated, watcher, now)))
        # Only the vectors tell which memories are off its subjects, so those are not read again.
        since = self._began if self._listener.takes_any_subject else coverage.covered_until
        self._backlog = dict.fromkeys(await db.read(watched.untold, watcher, since, now))
        self._reviewed_until = now - subscriptions.WRITE_TIME

    def _take_expired(self) -> None:
        now = self._context.now()
        while self._expiries and self._expiries[0][0] <= now:
            _, memory_id = heapq.heappop(self._expiries)
            if memory_id in self._held:
                self.recheck(memory_id)

    async def _settle_page(self) -> None:
        db = self._context.db
        waiting = self._due or self._backlog
        ids = [*islice(waiting, PAGE)]
        for memory_id in ids:
            del waiting[memory_id]
        self._held.update(ids)  # they may be removed again before the commit
        for each in await db.transact(self._tell, ids) if ids else ():
            if each.current is None:
                self._held.discard(each.id)
            elif each.expires_at is not None:
                heapq.heappush(self._expiries, (each.expires_at, each.id))
        if self.is_settled and self._reviewed_until is not None:
            await db.transact(subscriptions.cover, [self._listener.feed], self._reviewed_until)
            self._reviewed_until = None

    async def _tell(self, tx: Tx, ids: Sequence[MemoryId]) -> list[Comparison]:
        """Number the differences; returns the comparisons, unwanted memories without a version."""
        now = self._context.now()
        found = await watched.compare(tx, self._watcher(), ids, now)
        new = [each for each in found if each.current is not None and not each.was_told]
        unwanted = {each.id for each in new} - await self._wanted(tx, new)
        found = [each._replace(current=None) if each.id in unwanted else each for each in found]
        news: dict[MemoryId, Hlc | None] = {
            each.id: each.current for each in found if each.current != each.told
        }
        await watched.tell(tx, self._listener.feed, news, now)
        return found

    async def _wanted(self, tx: Tx, new: Sequence[Comparison]) -> set[MemoryId]:
        """Those that are on the watcher's subjects, or correct a memory that it knows."""
        listener = self._listener
        ids = [each.id for each in new if each.updated_at and each.updated_at >= self._began]
        if listener.takes_any_subject or not ids:
            return {*ids}
        rows = await memories.with_vectors(tx, ids, self._context.embedder.model_id)
        originals = {original for row in rows for original in row.memory.corrects}
        known = {each for each in originals if may_own(listener.agent_id, each)}
        known |= await watched.among(tx, listener.feed, originals)
        interests = Listeners([listener])
        wanted = set()
        for row in rows:
            resident = Resident.of(row.memory, self._context.node.node_id)
            nearest = interests.nearest(quantise_stored(row.vector))
            if is_wanted(listener, resident, nearest) or known.intersection(row.memory.corrects):
                wanted.add(row.memory.id)
        return wanted

"""Keeps the hot graph, the vector index in RAM, in sync with the rows of the database.

A memory in the graph is resident, one with only its row is cold. While any may be cold, recalls
also use the cold index and miss nothing. `following.py` applies the changes of memories.
"""

from __future__ import annotations

import logging
import time
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from itertools import islice
from typing import Any

import numpy as np
import trio
from numpy.typing import NDArray

from gossip.questions.own_digests import OwnDigests
from node.index.correction_index import CorrectionIndex
from node.index.map_cache import MapCache
from node.index.state import IndexState
from storage.errors import MnemeshError
from storage.hot.graph import HotGraph
from storage.hot.image import Image
from storage.hot.reports import InsertReport
from storage.hot.settings import HotSettings
from storage.items.values import searched_text
from storage.kernels.words import Postings
from storage.local_node import LocalNode
from storage.model import Hlc, Memory, MemoryId, Resident, Scope, ScopeKind
from storage.postgres.pool import Database
from storage.rows.memory import memories
from storage.rows.memory.memories import StoredMemory
from storage.text.terms import text_terms
from storage.user_scope import scopes_of_user
from storage.words.user_words import resident_of
from storage.words.word_index import Document, WordIndex

log = logging.getLogger(__name__)


LOAD_PAGE = 2_000
"""Rows that are read per batch."""
INLINE_ROWS = 4
"""Maximum rows inserted on the event loop; only into new slots, and while no thread writes."""
INLINE_CHARACTERS = 1 << 14
"""Maximum total characters of these rows, since their words are indexed, too."""
WORD_ROWS = 512
"""Residents of a snapshot whose words are indexed per batch."""
MAX_WANTED = 1_000
"""Maximum cold memories queued for loading."""
LOADED_AT_ONCE = 32
"""Cold memories that one call of `load_wanted` loads; each takes up to 3 ms."""
READMIT_S = 2.0
"""How long a change waits for a restored memory to become resident; after that it stays cold."""
IMPORT_GAP_S = 3.0
"""Seconds without a deferred batch after which an import counts as ended."""
MAX_REMOVED = 20_000
"""Maximum removed ids, and erased agents and projects, kept so that no late insert restores one."""


class Residency:
    """The hot graph of one embedding model.

    A hidden (soft-deleted) or forgotten (permanently deleted) memory is not inserted again, even by
    an insert that was already running.
    """

    def __init__(
        self,
        graph: HotGraph,
        node: LocalNode,
        model: str,
        digests: OwnDigests | None = None,
        on_removal: Callable[[Sequence[MemoryId]], object] = lambda ids: None,
        mean_words: Callable[[], float] = lambda: 0.0,
    ) -> None:
        self.graph = graph
        self.digests = digests or OwnDigests()
        """Content summaries by which peers route queries; notified of every change once in use."""
        self.maps = MapCache()  # plots of memories as points
        self.corrections = CorrectionIndex()
        self._on_removal = on_removal
        """Called with memories that are being deleted, in the trio thread; must not block long."""
        self._mean_words = mean_words
        """The mean length of all texts, of which the residents may be a biased part; 0: unknown."""
        self.model = model
        self.state = IndexState()
        self.removing: Callable[[MemoryId], bool] | None = None
        """`was_removed` while a removal runs, else None; searches exclude what it names."""
        self.words = WordIndex(graph.lookup)
        """The full-text index of the residents."""
        self._unindexed: NDArray[np.int64] | None = None
        self._loads = 0
        """Running calls of `load`, whose rows become resident before their words are indexed."""
        self.forgotten_total = 0
        self.reloaded_total = 0
        """Cold memories that became resident again."""
        self._node = node
        self._limiter = trio.CapacityLimiter(1)  # one thread inserts batches or removes
        self._few_limiter = trio.CapacityLimiter(1)
        """A second thread for small inserts, which run between the slices of a large batch."""
        self._removed: dict[MemoryId, None] = {}
        self._in_doubt: set[MemoryId] = set()  # removed; a commit of unknown outcome may undo it
        self._wanted: dict[MemoryId, None] = {}
        self._fences: dict[Scope, Hlc] = {}
        self._accesses: Counter[MemoryId] = Counter()
        self._removals = 0
        self._deferred_at: float | None = None

    @property
    def has_cold(self) -> bool:
        """Whether some memories may be outside the graph."""
        return self.state.has_cold

    @property
    def can_fill(self) -> bool:
        """Whether `load` may clear `has_cold`: rows are cold, but not for lack of capacity."""
        stats = self.graph.stats()
        was_evicted = stats.evicted_total or self.state.keeps_cold
        return self.has_cold and not was_evicted and stats.resident < stats.ceiling

    @property
    def has_deferred(self) -> bool:
        """Whether memories of an import wait for `load`."""
        return self._deferred_at is not None and self.can_fill

    @property
    def is_importing(self) -> bool:
        """Whether an import is running, which `load` would slow down."""
        return self._deferred_at is not None and time.monotonic() - self._deferred_at < IMPORT_GAP_S

    async def load(self, db: Database) -> int:
        """Load rows, most accessed first, until the graph is full; returns the resident count.

        May run while the node serves: records that are resident are newer and stay.
        """
        marks = self.state.marks
        ceiling = self.graph.stats().ceiling
        ids = await db.read(memories.load_order, self.model, self._node.wall(), ceiling + 1)
        cold = [memory_id for memory_id in ids if memory_id not in self.graph]
        # In the order of their random ids: BM25 weighs a text by the mean length of those before.
        chosen = sorted(cold[: max(ceiling - len(self.graph), 0)])
        self._loads += 1
        try:
            with self.graph.growing_to(len(self.graph) + len(chosen)):
                for start in range(0, len(chosen), LOAD_PAGE):
                    if self.is_importing:
                        return len(self.graph)
                    await self.load_page(db, chosen[start : start + LOAD_PAGE])
        finally:
            self._loads -= 1
        others = await db.read(memories.has_other_vectors, self.model, self._node.wall())
        is_missing = any(memory_id not in self.graph for memory_id in cold)
        if self.state.loaded(marks, has_cold=others or is_missing):
            self._deferred_at = None
        return len(self.graph)

    async def load_page(self, db: Database, ids: Sequence[MemoryId]) -> None:
        """Insert those of these memories that are live and not resident."""
        is_serving = self.has_cold
        writes = db.writes
        page = await db.read(memories.with_vectors, ids, self.model)
        await self._insert(page, only_absent=True)
        if is_serving and db.writes != writes:  # else any writer has yet to update the graph
            await self._remove_stale(db, page)

    @property
    def has_words(self) -> bool:
        """False while residents may be missing in `words`; the cold index serves then."""
        return self._unindexed is None and not self._loads

    @property
    def is_complete(self) -> bool:
        """Whether the in-memory indexes are complete, so that searches need no database."""
        return not self.has_cold and self.has_words

    def restore(self, image: Image) -> None:
        """Restore both indexes from a snapshot; `index_words` later adds the words it lacks."""
        self.graph.restore(image)
        self.words.restore(image.words)
        missing = np.setdiff1d(
            self.graph.lookup.general_labels(), self.words.labels(), assume_unique=True
        )
        self._unindexed = missing if len(missing) else None

    def postings(self) -> Sequence[Postings]:
        """What a search by words reads of the general residents."""
        return self.words.postings(self._mean_words() if self.has_cold else 0.0)

    def index_words(self, check: Callable[[], object] = lambda: None) -> None:
        """Index the words that a snapshot lacked, and run due segment merges. Blocking.

        `check` is called between steps and cancels by raising.
        """
        lookup = self.graph.lookup
        labels = self._unindexed
        if labels is not None:
            for start in range(0, len(labels), WORD_ROWS):
                check()
                part = labels[start : start + WORD_ROWS]
                documents = [
                    Document(label, resident.id, searched_text(resident), not resident.superseded)
                    for label, resident in zip(part.tolist(), lookup.records(part), strict=True)
                    if resident is not None
                ]
                self.words.add(documents)
                self.words.erase_gone([each.memory_id for each in documents])
                self.words.merge()
            self._unindexed = None
        while self.words.merge():
            check()

    async def keep_words(self) -> None:
        """`index_words` in a thread; a cancelled call ends after its step."""
        await trio.to_thread.run_sync(self.index_words, trio.from_thread.check_cancelled)

    async def refresh(
        self, db: Database, ids: Sequence[MemoryId], *, only_changed: bool = False
    ) -> int:
        """Reload memories from their rows and remove those without one; returns the row count.

        `only_changed` skips residents that equal their row; comparing is much cheaper than
        inserting. After an error or a cancellation the memories are cold.
        """
        try:
            rows = await db.read(memories.with_vectors, ids, self.model)
            chosen = await trio.to_thread.run_sync(self._changed, rows) if only_changed else rows
            await self._insert_checked(db, chosen)
        except BaseException:
            await self.make_cold(ids)
            raise
        live = {row.memory.id for row in rows}
        await self._forget([each for each in ids if each not in live and each in self.graph])
        return len(rows)

    async def reload(self, db: Database, ids: Sequence[MemoryId]) -> int:
        """Load cold memories from their current rows; returns their number."""
        wanted = [memory_id for memory_id in ids if memory_id not in self.graph]
        if not wanted:
            return 0
        rows = await db.read(memories.with_vectors, wanted, self.model)
        await self._insert_checked(db, rows, only_absent=True)
        self.reloaded_total += len(rows)
        return len(rows)

    def want(self, ids: Iterable[MemoryId]) -> None:
        """Queue the cold ones among these memories for `load_wanted`."""
        self._wanted.update(dict.fromkeys(each for each in ids if each not in self.graph))
        _drop_oldest(self._wanted, MAX_WANTED)

    async def load_wanted(self, db: Database) -> None:
        """Load up to LOADED_AT_ONCE queued memories, last in first out; call it each second.

        Also readmits removed memories whose rows are live after a commit of unknown outcome.
        """
        if in_doubt := [*self._in_doubt]:
            for row in await db.read(memories.with_vectors, in_doubt, self.model):
                await self._readmit(db, [row.memory.id], np.inf)
            self._in_doubt.difference_update(in_doubt)
        if self._wanted:
            ids = [self._wanted.popitem()[0] for _ in range(min(len(self._wanted), LOADED_AT_ONCE))]
            await self.reload(db, ids)

    async def warm(self, db: Database, ids: Sequence[MemoryId], deadline_s: float) -> None:
        """`reload` that may fail: after an error or `deadline_s` seconds the rest stays cold."""
        try:
            with trio.move_on_after(deadline_s):
                await self.reload(db, ids)
        except MnemeshError as error:
            log.warning("%d memories stay cold: %s", len(ids), error)

    async def _readmit(
        self, db: Database, ids: Sequence[MemoryId], deadline_s: float = READMIT_S
    ) -> None:
        """`warm` for undeleted memories, which may have been removed before."""
        for memory_id in ids:
            self._removed.pop(memory_id, None)
        self.state.mark_cold()
        await self.warm(db, ids, deadline_s)

    async def _hide(self, ids: Sequence[MemoryId]) -> None:
        """Remove soft-deleted memories from the graph. Not cancellable."""
        await self._remove(self.graph.hide, ids)

    async def _forget(self, ids: Sequence[MemoryId]) -> None:
        """Remove memories from the graph and overwrite their vectors. Not cancellable."""
        self.forgotten_total += len(ids)
        if len(ids) <= INLINE_ROWS:
            await self._remove(self.forget_now, ids)
            return
        await self._hide(ids)  # searches are slower while `removing` is set, and a purge takes long
        await self._after_inserts(self.forget_now, list(ids))

    async def make_cold(self, ids: Sequence[MemoryId]) -> None:
        """Hide memories whose rows may have changed until they are read again. Not cancellable."""
        self.state.mark_cold()
        self.digests.removed(ids)
        self.maps.removed(ids)
        self._on_removal(ids)
        await self._after_inserts(self.graph.hide, list(ids))

    def was_removed(self, memory_id: MemoryId) -> bool:
        """Whether a memory is one of the last 20,000 that were hidden or forgotten."""
        return memory_id in self._removed

    def _note_removed(self, ids: Sequence[MemoryId]) -> None:
        self._removed.update(dict.fromkeys(ids[-MAX_REMOVED:]))
        _drop_oldest(self._removed, MAX_REMOVED)

    def _fence(self, scope: Scope) -> None:
        """Refuse inserts of an erased scope's memories up to now; residents stay."""
        self._fences[scope] = self._node.clock.last
        _drop_oldest(self._fences, MAX_REMOVED)

    def restore_accesses(self, accesses: Mapping[MemoryId, int]) -> None:
        """Put back access counts from `take_accesses` that could not be written."""
        self._accesses.update(accesses)

    def take_accesses(self) -> dict[MemoryId, int]:
        """Return and reset the access counts by memory."""
        taken = self._accesses
        self._accesses = Counter()
        taken.update(self.graph.take_accesses())
        return dict(taken)

    def evict(self, ids: Sequence[MemoryId]) -> int:
        """Remove residents whose rows stay; returns their number."""
        if ids:
            self.state.mark_cold()
        return self.graph.evict(ids)

    def set_limits(self, settings: HotSettings) -> None:
        """`HotGraph.set_limits`; memories evicted by a lower ceiling (capacity) become cold."""
        if self.graph.set_limits(settings).evicted:
            self.state.mark_cold()

    async def _insert_checked(
        self, db: Database, rows: Sequence[StoredMemory], *, only_absent: bool = False
    ) -> None:
        """Insert rows, then remove those that changed since they were read."""
        if not rows:
            return
        await self._insert(rows, only_absent=only_absent)
        try:
            await self._remove_stale(db, rows)
        except BaseException:
            await self.make_cold([row.memory.id for row in rows])
            raise

    async def _remove_stale(self, db: Database, rows: Sequence[StoredMemory]) -> None:
        """Remove inserted rows that changed since they were read.

        Writers of later changes update the graph themselves.
        """
        ids = [row.memory.id for row in rows]
        now = {row.memory.id: row for row in await db.read(memories.with_vectors, ids, self.model)}
        deleted = [memory_id for memory_id in ids if memory_id not in now]
        changed = [
            row.memory.id
            for row in rows
            if row.memory.id in now and not self._is_equal(row, now[row.memory.id])
        ]
        if changed:
            await self.make_cold(changed)
        if deleted:
            await self._forget(deleted)

    def _changed(self, rows: Sequence[StoredMemory]) -> list[StoredMemory]:
        """The rows that differ from their residents."""
        holds = self.graph.holds
        node_id = self._node.node_id
        return [
            row
            for row in rows
            if not (row.vector.any() and holds(resident_of(row.memory, node_id), row.vector))
        ]

    def _is_equal(self, one: StoredMemory, other: StoredMemory) -> bool:
        records = [Resident.of(row.memory, self._node.node_id) for row in (one, other)]
        return records[0] == records[1] and np.array_equal(one.vector, other.vector)

    async def _remove(
        self, remove: Callable[[Sequence[MemoryId]], object], ids: Sequence[MemoryId]
    ) -> None:
        chosen = list(ids)
        if self.digests.in_use:
            self.digests.removed(chosen)
        self.maps.removed(chosen)
        self.corrections.changed(chosen)
        self._on_removal(chosen)
        self._removals += 1
        self.removing = self.was_removed
        self._note_removed(chosen)
        try:
            await self._after_inserts(remove, chosen)
        finally:
            self._removals -= 1
            if not self._removals:
                self.removing = None

    async def _after_inserts(
        self, remove: Callable[[Sequence[MemoryId]], object], ids: Sequence[MemoryId]
    ) -> None:
        """Remove in a thread, when the inserts that began before have ended. Not cancellable."""
        with trio.CancelScope(shield=True):
            if self._few_limiter.borrowed_tokens:
                await self._few_limiter.acquire()
                self._few_limiter.release()
            await trio.to_thread.run_sync(remove, ids, limiter=self._limiter)

    async def _insert(self, rows: Sequence[StoredMemory], *, only_absent: bool = False) -> None:
        given = len(rows)
        rows = [row for row in rows if np.count_nonzero(row.vector)]
        if len(rows) < given:
            self.state.mark_cold()
            log.warning("%d memories stay cold: their vectors are zero", given - len(rows))
        if not rows:
            return
        is_short = sum(len(row.memory.content) for row in rows) <= INLINE_CHARACTERS
        are_few = len(rows) <= INLINE_ROWS and is_short and not self.graph.reuses_slots()
        is_busy = self._limiter.borrowed_tokens or self._few_limiter.borrowed_tokens
        if are_few and not (is_busy or self.graph.is_busy):
            report = self._insert_now(rows, only_absent)
        else:
            limiter = self._few_limiter if are_few else self._limiter
            report = await trio.to_thread.run_sync(
                self._insert_in_thread, rows, only_absent, limiter=limiter
            )
        if report.evicted or report.refused:
            self.state.mark_cold()
        self._announce([row.memory for row in rows])

    def _announce(self, stored: Sequence[Memory]) -> None:
        self.corrections.stored(stored)
        if self.maps.in_use:
            self.maps.stored(stored)
        if self.digests.in_use:
            live = [memory for memory in stored if not self._was_deleted(memory)]
            self.digests.stored(live, self._node.node_id)

    def _insert_now(self, rows: Sequence[StoredMemory], only_absent: bool) -> InsertReport:
        """Insert the rows that were not deleted; a later `hide` or `forget` waits for it."""
        live = [row for row in rows if not self._was_deleted(row.memory)]
        if not live:
            return InsertReport(0, 0, (), ())
        residents = []
        languages = {}
        for memory in (row.memory for row in live):
            residents.append(resident_of(memory, self._node.node_id))
            if memory.user_id is not None:  # at once, while its terms are in the cache
                languages[memory.id] = text_terms(memory.searched_text).language
        vectors = np.array([row.vector for row in live])
        report = self.graph.insert(residents, vectors, only_absent=only_absent)
        added = [row.memory for row in live if row.memory.id in report.labels]
        self.words.add(
            [
                Document(
                    report.labels[each.id], each.id, each.searched_text, not each.superseded_by
                )
                for each in added
                if each.user_id is None
            ]
        )
        self.words.count_languages([languages[each.id] for each in added if each.user_id])
        return report

    def _insert_in_thread(self, rows: Sequence[StoredMemory], only_absent: bool) -> InsertReport:
        """`_insert_now` in a worker thread, while an erasure may remove the same memories."""
        report = self._insert_now(rows, only_absent)
        self.words.erase_gone([*report.labels])
        return report

    def forget_now(self, ids: Sequence[MemoryId]) -> None:
        """The blocking part of `forget`; called directly only before the node serves."""
        self.graph.purge(ids, rebuild=False)
        self.words.erase(ids)

    def _was_deleted(self, memory: Memory) -> bool:
        if memory.id in self._removed:
            return True
        scopes = [Scope(ScopeKind.AGENT, memory.agent_id)]
        if memory.project_id is not None:
            scopes.append(Scope(ScopeKind.PROJECT, memory.project_id))
        if self._fences:
            scopes += scopes_of_user(memory.agent_id, memory.project_id, memory.user_id)
        return any(memory.hlc <= self._fences.get(scope, -1) for scope in scopes)


def _drop_oldest[T](entries: dict[T, Any], most: int) -> None:
    """Keep the latest `most` entries."""
    for oldest in list(islice(entries, max(len(entries) - most, 0))):
        del entries[oldest]

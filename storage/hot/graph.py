"""The hot graph: a bounded in-memory HNSW index of memories, searched without PostgreSQL.

An occupant is a memory whose vector is still in a slot of the index, live or deleted, or may be in
a rebuild.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from itertools import compress
from typing import Final

import numpy as np
from numpy.typing import NDArray

from storage.errors import InvalidInput
from storage.foreground import pause
from storage.hot import forked_child
from storage.hot.columns import ROW_MASK, Rows
from storage.hot.image import BadImage, Image, vectors_of, zero_dead_slots
from storage.hot.lookup import ResidentLookup
from storage.hot.purge import Purger
from storage.hot.rebuild import Rebuilder
from storage.hot.reports import HotStats
from storage.hot.residents import OBJECT_BYTES, Residents
from storage.hot.searcher import Searcher
from storage.hot.settings import HotSettings, resident_bytes
from storage.hot.state import START_CAPACITY, HotState
from storage.hot.tuner import Tuner
from storage.hot.writer import Writer
from storage.model import Resident
from storage.row_table import describe, described_rows
from storage.vectors.flat_index import FlatIndex
from storage.vectors.linked_index import LabelIndex, unit_rows
from storage.vectors.unlinked import UnlinkedVectors

MAX_DIM: Final = 8_192
CHECK_ROWS: Final = 32
"""Rows checked per lock acquisition, 0.2 ms."""
LISTED_ROWS: Final = 2_048
"""Records listed per lock acquisition, less than 1 ms."""
IMAGE_BYTES: Final = 512 << 20
"""RAM of the residents above which no snapshot is written; a start would wait too long for it."""


class HotGraph:
    """Residents of one embedding model, at most `settings.ceiling` at any time.

    Thread-safe. `search` and `touch` are those of `Searcher`; the writes are those
    of `Writer` and `Purger`, `rebuild` and `needs_rebuild` those of `Rebuilder`. Does no IO, checks
    no permissions.
    """

    def __init__(self, dim: int, settings: HotSettings, now_ms: Callable[[], int]) -> None:
        if not 1 <= dim <= MAX_DIM:
            raise InvalidInput(f"dim must be between 1 and {MAX_DIM}")
        self._state = HotState(dim, settings, now_ms)
        self.lookup = ResidentLookup(self._state)
        self.searcher = Searcher(self._state)
        self.search = self.searcher.search
        self.touch = self.searcher.touch
        rebuilder = Rebuilder(self._state)
        self.rebuild = rebuilder.rebuild
        self.needs_rebuild = rebuilder.needs_rebuild
        self.release_rows = rebuilder.release_rows
        tuner = Tuner(self._state, rebuilder)
        self.tune = tuner.tune
        self.serving = tuner.serving
        writer = Writer(self._state)
        self.insert = writer.insert
        self.plan_eviction = writer.plan_eviction
        self.evict = writer.evict
        self.hide = writer.hide  # removes residents; their vectors stay in deleted slots
        self.hide_expired = writer.hide_expired
        self.forget = writer.forget  # hides, and overwrites the vectors
        self.reuses_slots = writer.reuses_slots
        self.set_limits = writer.set_limits
        self.evict_excess = writer.evict_excess
        purger = Purger(self._state, writer, rebuilder)
        self.purge = purger.purge  # removes every byte of memories, and reports what it found
        self.occupants = purger.occupants
        self.is_deleting_in_bulk = purger.is_deleting_in_bulk

    def report_durations(
        self, *, search: Callable[[float], None], rebuild: Callable[[float], None]
    ) -> None:
        """Call these with the seconds of each index query and finished rebuild, from any thread."""
        self._state.on_search = search
        self._state.on_rebuild = rebuild

    def __len__(self) -> int:
        return len(self._state.residents)

    def __contains__(self, memory_id: object) -> bool:
        return memory_id in self._state.residents

    def get(self, memory_id: bytes) -> Resident | None:
        """The resident record, else None."""
        with self._state.lock:
            entry = self._state.residents.get(memory_id)
            return entry.resident if entry else None

    def vector(self, memory_id: bytes) -> NDArray[np.float32] | None:
        """A copy of the unit vector of a resident, else None."""
        with self._state.lock:
            entry = self._state.residents.get(memory_id)
            return self._state.index.vector(entry.label) if entry else None

    def holds(self, resident: Resident, vector: NDArray[np.float32]) -> bool:
        """Whether a record equal to this one is resident with this vector."""
        unit = unit_rows(vector[np.newaxis, :], self._state.dim)[0]
        with self._state.lock:
            entry = self._state.residents.get(resident.id)
            if entry is None or entry.resident != resident:
                return False
            held = self._state.index.vector(entry.label)
            return held is not None and np.array_equal(held, unit)

    def residents(self) -> list[Resident]:
        """All resident records, in no order."""
        with self._state.lock:
            return list(self._state.residents)

    def ids_of_scope(self, scope_id: bytes) -> list[bytes]:
        """The ids of the residents of an agent or project. For a worker thread."""
        state = self._state
        with state.lock:
            labels = state.residents.labels_of(
                lambda each: scope_id in (each.agent_id, each.project_id)
            )
        found: list[bytes] = []
        for start in range(0, len(labels), LISTED_ROWS):
            pause()
            with state.lock:
                found += state.residents.ids(labels[start : start + LISTED_ROWS])
        return found

    def stats(self) -> HotStats:
        """Counts and sizes, read without the lock: a write in progress may make them disagree."""
        state = self._state
        live = len(state.residents)
        return HotStats(
            resident=live,
            ceiling=state.settings.ceiling,
            dead=state.index.dead,
            exempt=state.residents.exempt,
            capacity=state.index.capacity,
            bytes=state.rows.nbytes + state.index.nbytes + OBJECT_BYTES * live,
            inserted_total=state.inserted,
            evicted_total=state.evicted,
            rebuilds_total=state.rebuilds,
            searches_total=state.searches,
            changes_total=state.changes,
            graph_searches_total=state.graph_searches,
        )

    @property
    def has_wrong_index(self) -> bool:
        """Whether a rebuild must change between graph and scan. It needs no lock."""
        return self._state.has_wrong_index

    @property
    def is_busy(self) -> bool:
        """Whether another thread has the lock, so that a call may wait for up to 4 ms."""
        return self._state.lock.is_held

    def take_accesses(self) -> dict[bytes, int]:
        """Accesses by memory id since the last call, including those of non-residents."""
        with self._state.lock:
            return self._state.residents.take_accesses()

    def faulty(self, ids: Iterable[bytes]) -> list[bytes]:
        """Those residents whose row differs from their record or vector, or that have no vector.

        Reading vectors holds the GIL: call it from a worker thread.
        """
        state = self._state
        chosen = list(ids)
        found: list[bytes] = []
        for start in range(0, len(chosen), CHECK_ROWS):
            with state.lock:
                entries = [
                    *filter(None, map(state.residents.get, chosen[start : start + CHECK_ROWS]))
                ]
                held = described_rows(state.rows.table, np.array([x.row for x in entries], np.intp))
                are_sound = np.zeros(len(entries), np.bool_)
                for at, entry in enumerate(entries):
                    if (vector := state.index.vector(entry.label)) is not None:
                        are_sound[at] = state.rows.codes.matches(entry.row, vector)
            are_sound &= held == describe([each.resident for each in entries])
            found += [each.resident.id for each in compress(entries, ~are_sound)]
        return found

    def orphaned_labels(self, *, drop: bool) -> int:
        """The number of live labels in the index without a resident; `drop` erases them.

        For a worker thread, as `faulty`.
        """
        state = self._state
        labels = self._without_resident()
        count = 0
        for start in range(0, len(labels), CHECK_ROWS):
            with state.lock:
                for label in labels[start : start + CHECK_ROWS].tolist():
                    if state.index.is_live(label):
                        count += 1
                        if drop:
                            state.index.erase_orphaned(label)
        return count

    def dead_copies(self, vectors: Mapping[bytes, NDArray[np.float32]]) -> int:
        """The number of deleted slots that still have the bytes of one of these vectors.

        `vectors` has them by memory id; slots of other memories with an equal vector do not count.
        Reads all slots, independently of a purge's bookkeeping. For a worker thread, as `faulty`.
        """
        state = self._state
        wanted = {
            unit_rows(one[np.newaxis, :], state.dim)[0].tobytes()
            for one in vectors.values()
            if len(one) == state.dim
        }
        labels = self._without_resident()
        count = 0
        for start in range(0, len(labels), CHECK_ROWS):
            pause()
            with state.lock:
                for label in labels[start : start + CHECK_ROWS].tolist():
                    memory_id, held = state.index.dead_slot(label)
                    if memory_id is None or memory_id in vectors:
                        count += held is not None and held.tobytes() in wanted
        return count

    def _without_resident(self) -> NDArray[np.int64]:
        """The labels in the index that belong to no resident."""
        with self._state.lock:
            labels = np.array(self._state.index.labels(), np.int64)
        return labels[~self.lookup.are_live(labels)]

    @contextmanager
    def growing_to(self, residents: int) -> Iterator[None]:
        """Announce the size after a load, so that no links are made only to be dropped."""
        self._state.expected = self._state.index.live + residents - len(self)
        try:
            yield
        finally:
            self._state.expected = 0

    @property
    def is_too_large_to_save(self) -> bool:
        """Whether restoring its image would delay a start for too long."""
        return len(self) * resident_bytes(self._state.dim) > IMAGE_BYTES

    def in_child(self, work: Callable[[Image], None]) -> forked_child.Child:
        """Call `work` in a forked child, with a point-in-time image of the graph.

        The lock is held for the fork only. Raises OSError when the fork fails.
        """
        with self._state.lock:
            return forked_child.start(lambda: work(self._image()))

    @contextmanager
    def locked_image(self) -> Iterator[Image]:
        """An image of the graph, which stays locked during the block."""
        with self._state.lock:
            yield self._image()

    @property
    def evicts_idle(self) -> bool:
        """Whether idle residents are evicted below the ceiling, too."""
        return self._state.settings.idle_ms is not None

    def restore(self, image: Image) -> None:
        """Fill this empty graph from an image, before any other thread uses it.

        Raises BadImage, with nothing changed, for an image of another dimension, of other index
        parameters, larger than the ceiling, or inconsistent.
        """
        state = self._state
        index_state = image.index
        if len(state.residents) or state.index.dead:
            raise BadImage("the graph is not empty")
        image.check(state.dim, state.settings)
        used = image.labels & ROW_MASK
        rows = Rows(state.dim, max(START_CAPACITY, int(used.max(initial=0)) + 1))
        have_user = image.have_user()
        unlinked = UnlinkedVectors(state.dim)
        flat = FlatIndex(state.dim, state.settings) if image.is_flat else None
        are_unlinked = have_user | image.is_flat
        for labels, units in vectors_of(index_state, image.labels[~are_unlinked]):
            rows.codes.put(labels & ROW_MASK, units)
        others = image.labels[are_unlinked]
        of_users = have_user[are_unlinked]
        vectors = image.unlinked.reshape(-1, state.dim)
        for start in range(0, len(others), LISTED_ROWS):
            part = slice(start, start + LISTED_ROWS)
            labels = others[part]
            units = vectors[part]
            personal = of_users[part]
            rows.codes.put(labels & ROW_MASK, units)
            unlinked.add(labels[personal], units[personal])
            if flat is not None:
                flat.add(labels[~personal].tolist(), units[~personal])
        rows.describe(used, image.described)
        residents = Residents(rows)
        residents.restore(image.residents, image.labels)
        # Heat is the decaying access count by which eviction ranks residents.
        rows.heat[used], rows.last_ms[used] = image.heat, image.last_ms
        index = flat or LabelIndex.restored(index_state, len(used) - len(unlinked), state.settings)
        index.unlinked = unlinked
        with state.lock:
            state.rows = rows
            state.residents = residents
            state.index = index
            state.next_serial = image.next_serial  # serial number of the next index label
            state.has_erased_slots = True
            state.moved = None
            state.chooser.verdict = image.verdict
            state.renew_urgent_signs()

    def _image(self) -> Image:
        state = self._state
        labels = state.rows.live_labels()
        rows = labels & ROW_MASK
        index = state.index
        heat = state.rows.heat[rows]
        last_ms = state.rows.last_ms[rows]
        return Image(
            residents=list(state.residents),
            labels=labels,
            heat=heat,
            last_ms=last_ms,
            next_serial=state.next_serial,
            index=zero_dead_slots(index.state()),
            unlinked=index.vectors(
                (labels if index.is_flat else index.unlinked.labels()).tolist()
            ).ravel(),
            described=described_rows(state.rows.table, rows),
            is_flat=index.is_flat,
            verdict=state.chooser.verdict,
        )

"""The state that the parts of a hot graph share, and the lock that guards it.

Lock order: `Rebuilder` (one rebuild at a time), `write_lock`, `lock`. A writer holds `lock` for a
few rows at a time, so that a search never waits long.

Each resident has a row in the arrays of `Rows` and a slot in the index; a dead slot is one that is
marked deleted.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from itertools import compress
from typing import Final

import numpy as np
from numpy.typing import NDArray

from storage.hot.columns import Rows, label_of
from storage.hot.residents import Residents
from storage.hot.settings import HotSettings
from storage.hot.shadow_index import ShadowIndex
from storage.model import Resident
from storage.row_table import Described
from storage.vectors.flat_index import FlatIndex
from storage.vectors.linked_index import LabelIndex
from storage.vectors.signs import MIN_DIMENSION

START_CAPACITY: Final = 1_024
"""Slots of a new index."""
EF_RESIDENTS: Final = 40_000
"""Number of residents up to which a search uses `settings.ef` unscaled."""
EF_POWER: Final = 2 / 3
"""Exponent of that scaling. With 1/2, recall@10 in a million was 0.957 to 0.970 across builds."""
SCAN_RESIDENTS: Final = 4_000
"""Residents from which a scan of sign bits is faster than a graph search that finds 98 % of the
neighbours in real text."""
TRIAL_COMPONENTS: Final = 50_000_000
"""Residents times dimensions from which the graph may beat the scan, so that `auto` tries it."""
MOST_MOVED: Final = 20_000
"""Memories that enter or leave the graph before it stops listing them."""
MAX_LONG_CHARACTERS: Final = 8 << 20
"""Maximum total characters of resident texts above LONG_TEXT, so that they cannot fill RAM."""


class FairLock:
    """A lock that does not starve waiting threads; a context manager, not re-entrant.

    With `threading.Lock` a thread that releases and takes the lock in a loop wins every time. Here
    the waiting thread holds `_queue`, and the next one queues behind it.
    """

    def __init__(self) -> None:
        self._queue = threading.Lock()
        self._lock = threading.Lock()

    @property
    def is_held(self) -> bool:
        """Whether a thread has the lock now."""
        return self._lock.locked()

    def __enter__(self) -> None:
        with self._queue:
            self._lock.acquire()

    def __exit__(self, *exception: object) -> None:
        self._lock.release()

    @contextmanager
    def released(self) -> Iterator[None]:
        """Let other threads have the lock, which the caller holds."""
        self._lock.release()
        try:
            yield
        finally:
            self.__enter__()


class HotState:
    """Index, rows and residents of one graph, its settings and its counters.

    Every method, and every read of attributes that must agree, needs `lock`. A rebuild replaces
    `index`, and `HotGraph.restore` replaces `index`, `rows` and `residents`: read them again after
    the lock was released. `write_lock` keeps inserts and the end of a rebuild apart.
    """

    def __init__(self, dim: int, settings: HotSettings, now_ms: Callable[[], int]) -> None:
        self.dim = dim
        self.settings = settings
        self.now_ms = now_ms
        capacity = min(START_CAPACITY, settings.ceiling)
        self.lock = FairLock()
        self.write_lock = FairLock()
        self.index = LabelIndex(dim, capacity, settings)
        self.rows = Rows(dim, capacity)
        self.residents = Residents(self.rows)
        self.shadow: ShadowIndex | None = None
        """The index that a rebuild fills now."""
        self.has_erased_slots = False
        """Whether the dead slots came zeroed from a snapshot."""
        self.expected = 0
        """Residents that a running load will reach."""
        self.moved: set[bytes] | None = None
        """The memories that were added or removed since `Searcher.take_moved`; None if unknown."""
        self.measured_ef: tuple[int, int] | None = None
        """The `ef` at which the graph was accurate and faster than the scan, and its size then."""
        self.tried_at = 0
        """The number of general residents when `auto` last compared graph and scan."""
        self.searches = self.changes = self.inserted = self.evicted = self.rebuilds = 0
        self.next_serial = 1
        """Serial number of the next label."""
        self.on_search: Callable[[float], None] | None = None
        self.on_rebuild: Callable[[float], None] | None = None

    @property
    def is_scanned(self) -> bool:
        """Whether searches scan the sign bits instead of following the links."""
        may_scan = self.index.is_flat or not self._keeps_links
        return may_scan and self.scans(self._weighed(self.index.live))

    def scans(self, residents: int) -> bool:
        """Whether a scan serves so many residents better than the graph."""
        return residents >= SCAN_RESIDENTS and self.dim >= MIN_DIMENSION

    @property
    def is_worth_a_trial(self) -> bool:
        """Whether the graph may be faster than the scan."""
        return self.index.live * self.dim >= TRIAL_COMPONENTS or self.measured_ef is not None

    def _needs_no_links(self, residents: int) -> bool:
        if self.settings.index == "scan":
            return True
        return not self._keeps_links and self.scans(residents)

    @property
    def _keeps_links(self) -> bool:
        choice = self.settings.index
        return choice == "graph" or (choice == "auto" and self.measured_ef is not None)

    def drop_links(self) -> None:
        """Replace the HNSW index by a flat one if it is, or will soon be, only scanned."""
        if not self.index.is_flat and self._needs_no_links(max(self.index.live, self.expected)):
            self.index = FlatIndex.of(self.index, self.rows.live_labels(), self.settings)

    @property
    def stays_flat(self) -> bool:
        """Whether the index is flat, and neither its size nor the settings ask for links."""
        residents = self._weighed(max(self.index.live, self.expected))
        return self.index.is_flat and self._needs_no_links(residents)

    def _weighed(self, residents: int) -> int:
        """A flat index is scanned down to fewer residents, or it would be linked time and again."""
        return residents + residents // 4 * self.index.is_flat

    @property
    def ef(self) -> int:
        """The `ef` of a search; it grows with the number of residents to maintain recall."""
        ef, residents = self.measured_ef or (self.settings.ef, EF_RESIDENTS)
        more = self.index.live / residents
        return ef if more <= 1 else round(ef * more**EF_POWER)

    def add(
        self,
        residents: Sequence[Resident],
        units: NDArray[np.float32],
        described: Described,
        heats: Sequence[float],
        now_ms: int,
    ) -> list[int]:
        """Add non-residents; returns their labels. Raises IndexFault, with none added.

        `units` are their unit vectors. `heats` score how recently and often each was used; the
        coldest is evicted first.
        """
        self.drop_links()
        rows = self.rows.next_free(len(residents))
        labels = [label_of(self.next_serial + n, row) for n, row in enumerate(rows)]
        self.next_serial += len(labels)
        is_general = np.array([each.user_id is None for each in residents], np.bool_)
        linked = [*compress(labels, is_general)]
        self.index.add(linked, units[is_general], self.settings.threads)
        if len(linked) < len(labels):
            self.index.unlinked.add([*compress(labels, ~is_general)], units[~is_general])
        self.residents.add(residents, labels, units, described, heats, now_ms)
        self._note_moved(each.id for each in residents)
        if self.scans(self.index.live):  # also beside the graph, for the searches that it fails
            self.rows.prepare_scan()
        if self.shadow is not None:
            self.shadow.note_added(linked)
        return labels

    def remove(self, memory_id: bytes) -> bool:
        """Remove a resident, whose vector stays in a dead slot; False when it is not resident."""
        entry = self.residents.get(memory_id)
        if entry is None:
            return False
        self.changes += 1
        self._note_moved([memory_id])
        self.index.mark_deleted(entry.label, memory_id)
        self.residents.remove(entry.row)
        if self.shadow is not None:
            self.shadow.note_removed(entry.label, memory_id)
        return True

    def _note_moved(self, ids: Iterable[bytes]) -> None:
        if self.moved is not None:
            self.moved.update(ids)
            if len(self.moved) > MOST_MOVED:
                self.moved = None

    def evict_coldest(self, count: int) -> list[bytes]:
        """Remove up to `count` evictable residents; returns their ids, coldest first."""
        ids = self.residents.coldest(count)
        for memory_id in ids:
            self.remove(memory_id)
        self.evicted += len(ids)
        return ids

    def evict_long_texts(self) -> list[bytes]:
        """Remove the coldest residents with a long text until the others fit; returns their ids."""
        evicted: list[bytes] = []
        while self.residents.long_characters > MAX_LONG_CHARACTERS:
            evicted.append(self.residents.coldest_long())
            self.remove(evicted[-1])
        self.evicted += len(evicted)
        return evicted

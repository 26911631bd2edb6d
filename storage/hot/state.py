"""The state that the parts of a hot graph share, and the lock that guards it.

Lock order: `Rebuilder` (one rebuild at a time), `write_lock`, `lock`. A writer holds `lock` for a
few rows at a time, so that a search never waits long.

Each resident has a row in the arrays of `Rows` and a slot in the index; a dead slot is one that is
marked deleted.
"""

from __future__ import annotations

import math
import threading
import time
from collections.abc import Callable, Iterable, Sequence
from itertools import compress
from types import TracebackType
from typing import Final

import numpy as np
from numpy.typing import NDArray

from storage.hot.columns import Rows, label_of
from storage.hot.residents import Residents
from storage.hot.settings import HotSettings
from storage.hot.shadow_index import ShadowIndex
from storage.model import Resident
from storage.vectors.flat_index import FlatIndex
from storage.vectors.linked_index import LabelIndex, clipped
from storage.vectors.signs import MIN_DIMENSION

START_CAPACITY: Final = 1_024
"""Slots of a new index."""
FETCH_LIMIT: Final = 2_048
"""Above this many candidates an exact comparison is as fast as the graph."""
FETCH_MARGIN: Final = 1.5
"""Factor by which a search takes more candidates than its filter is expected to need."""
FEW_CANDIDATES: Final = 256
"""Candidates in a graph of up to `exact_limit` residents, which find nearly all neighbours."""
EF_RESIDENTS: Final = 40_000
"""Number of residents up to which a search uses `settings.ef` unscaled."""
EF_POWER: Final = 2 / 3
"""Exponent of that scaling. With 1/2, recall@10 in a million was 0.957 to 0.970 across builds."""
SCAN_RESIDENTS: Final = 4_000
"""Residents from which a scan of sign bits is faster than a graph search that finds 98 % of the
neighbours in real text."""
ALMOST_SAME: Final = 0.98
"""Above this int8 cosine a vector may equal the query, which only floats can tell."""
SPARE_SCANNED: Final = 4
"""Further neighbours whose vectors a scan compares, since int8 codes are rounded."""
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

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self._lock.release()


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
        self.row_listeners: list[Callable[[int], None]] = []
        """Called with the row of each removed resident, under the lock."""
        self.moved: set[bytes] | None = None
        """The memories that were added or removed since `HotGraph.take_moved`; None if unknown."""
        self.removals = 0
        self.measured_ef: tuple[int, int] | None = None
        """The `ef` at which the graph was accurate and faster than the scan, and its size then."""
        self.tried_at = 0
        """The number of general residents when `auto` last compared graph and scan."""
        self.searches = self.changes = self.inserted = self.evicted = self.rebuilds = 0
        self.next_serial = 1
        """Serial number of the next label."""
        self.on_search: Callable[[float], None] | None = None
        self.on_rebuild: Callable[[float], None] | None = None

    def nearest(
        self,
        units: NDArray[np.float32],
        count: int,
        ef: int,
        threads: int = 1,
        *,
        rough: bool = False,
    ) -> tuple[NDArray[np.int64], NDArray[np.float32]] | None:
        """`LabelIndex.nearest`, timed; among many residents by a scan instead.

        With `rough`, cosines within 0.01 are enough.
        """
        begun = time.perf_counter()
        if self.is_scanned:
            found = self.scan(units, count, rough)
        else:
            found = self.index.nearest(units, count, ef, threads)
        if self.on_search is not None:
            self.on_search(time.perf_counter() - begun)
        return found

    @property
    def is_scanned(self) -> bool:
        """Whether `nearest` scans, and so may return estimates; the graph's cosines are exact."""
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

    def scan(
        self, units: NDArray[np.float32], count: int, rough: bool
    ) -> tuple[NDArray[np.int64], NDArray[np.float32]] | None:
        """`nearest` by the sign bits, whether or not the vectors are linked."""
        labels = np.empty((len(units), count), np.int64)
        cosines = np.empty((len(units), count), np.float32)
        for at, unit in enumerate(units):
            near, estimates = self.rows.scan(unit, count + SPARE_SCANNED)
            if len(near) < count:
                return None
            if rough and estimates[0] <= ALMOST_SAME:
                labels[at], cosines[at] = near[:count], estimates[:count]
                continue
            exact = clipped(self.index.vectors(near.tolist()) @ unit)
            best = np.argsort(-exact, kind="stable")[:count]
            labels[at], cosines[at] = near[best], exact[best]
        return labels, cosines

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
        self.residents.add(residents, labels, units, heats, now_ms)
        self._note_moved(each.id for each in residents)
        if self.is_scanned and self.scans(self.index.live):  # not in a search
            self.rows.prepare_scan()
        if self.shadow is not None:
            self.shadow.note_added(linked)
        return labels

    def remove(self, memory_id: bytes) -> bool:
        """Remove a resident, whose vector stays in a dead slot; False when it is not resident."""
        entry = self.residents.get(memory_id)
        if entry is None:
            return False
        for listener in self.row_listeners:
            listener(entry.row)
        self.changes += 1
        self.removals += 1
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

    def fetch_counts(
        self, k: int, agents: frozenset[bytes] | None, filtered: bool, *, general: bool = False
    ) -> list[int] | None:
        """`fetch_counts` for the current residents; None when no resident can match.

        With `agents` or `general`, the residents of users need not be found.
        """
        general = general or agents is not None
        live = self.index.live if general else len(self.residents)
        scope = None if agents is None else self.residents.count_of_agents(agents)
        if live == 0 or scope == 0:
            return None
        if self.index.unlinked and not general:  # the graph lacks the users' residents
            return []
        return fetch_counts(k, live, scope, filtered, self.settings.exact_limit)


def fetch_counts(
    k: int, live: int, scope: int | None, filtered: bool, exact_limit: int
) -> list[int]:
    """How many neighbours to fetch from the graph for `k` hits, attempt by attempt.

    `scope` counts the residents of the wanted agents, None for all agents. Empty when an exact
    comparison is cheaper; the caller also compares exactly after the last attempt. hnswlib's own
    filter callback takes the GIL for each visited node, which costs 100 times a search.
    """
    pool = live if scope is None else scope
    if pool <= exact_limit or 2 * k >= pool:
        return []
    if scope is None and not filtered:
        return [k]
    wanted = math.ceil(k * FETCH_MARGIN * live / pool) + k
    limit = min(FETCH_LIMIT, live // 2)
    counts = []
    while wanted <= limit:
        counts.append(wanted)
        wanted *= 2
    return counts

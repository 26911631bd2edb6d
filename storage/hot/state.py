"""The state that the parts of a hot graph share, and the lock that guards it.

Lock order: `Rebuilder` (one rebuild at a time), `write_lock`, `lock`. A writer holds `lock` for a
few rows at a time, so that a search never waits long.

Each resident has a row in the arrays of `Rows` and a slot in the index; a dead slot is one that is
marked deleted.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, nullcontext
from itertools import compress
from typing import Final

import numpy as np
from numpy.typing import NDArray

from storage.hot.columns import Rows, label_of
from storage.hot.index_choice import Choice, IndexChooser
from storage.hot.residents import Residents
from storage.hot.settings import HotSettings
from storage.hot.shadow_index import ShadowIndex
from storage.model import Resident
from storage.row_table import Described
from storage.vectors.flat_index import FlatIndex
from storage.vectors.linked_index import LabelIndex

START_CAPACITY: Final = 1_024
"""Slots of a new index."""
EF_RESIDENTS: Final = 1_500
"""Number of residents up to which a search uses `settings.ef` unscaled."""
EF_POWER: Final = 2 / 3
"""Exponent of that scaling. With 1/2, recall@10 in a million was 0.957 to 0.970 across builds."""
MAX_EF: Final = 1_500
SIGNED_RESIDENTS: Final = 400
"""General residents from which the rows have sign bits. No short list is shorter than this."""
SIGNED_AT_ONCE: Final = 20_000
"""An insert renews the sign bits of up to this many rows itself, in about 20 ms."""
CENTRE_GROWTH: Final = 1.5
"""The sign bits are renewed when the general residents have grown by this factor."""
LINKED_AT_ONCE: Final = 500
"""An insert links up to this many residents itself, in about 20 ms. More need a rebuild."""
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
        self.chooser = IndexChooser(dim)
        is_linked = settings.index == "graph"
        self.index = LabelIndex(dim, capacity, settings) if is_linked else FlatIndex(dim, settings)
        self.rows = Rows(dim, capacity)
        self.residents = Residents(self.rows)
        self.shadow: ShadowIndex | None = None
        """The index that a rebuild fills now."""
        self.has_erased_slots = False
        """Whether the dead slots came zeroed from a snapshot."""
        self.expected = 0
        """The most general residents that a running load will reach."""
        self.moved: set[bytes] | None = None
        """The memories that were added or removed since `Searcher.take_moved`; None if unknown."""
        self.graph_searches = 0
        """The searches that went through the HNSW graph."""
        self.searches = self.changes = self.inserted = self.evicted = self.rebuilds = 0
        self.next_serial = 1
        """Serial number of the next label."""
        self.on_search: Callable[[float], None] | None = None
        self.on_rebuild: Callable[[float], None] | None = None

    @property
    def has_outgrown_signs(self) -> bool:
        """Whether the sign bits are missing, or their centre is that of far fewer residents."""
        signs = self.rows.signs
        centred_rows = 0 if signs is None else signs.centred_rows
        return self.index.live >= max(SIGNED_RESIDENTS, CENTRE_GROWTH * centred_rows)

    def renew_urgent_signs(self) -> None:
        """Renew outgrown sign bits now, unless that takes long and can wait for the `Tuner`."""
        if not self.has_outgrown_signs:
            return
        is_search_slow = self.rows.signs is None and self.index.live > self.settings.exact_limit
        if is_search_slow or self.rows.used <= SIGNED_AT_ONCE:
            self.rows.renew_signs(self.general_labels(), nullcontext())

    @property
    def choice(self) -> Choice:
        """Whether the general residents should be linked now, and why."""
        index = self.index
        is_linked = not index.is_flat
        return self.chooser.choose(self.settings, index.live, self.expected, is_linked=is_linked)

    @property
    def has_usable_graph(self) -> bool:
        """Whether a search can follow the links."""
        return not self.index.is_flat

    @property
    def has_wrong_index(self) -> bool:
        """Whether the links must be made or dropped."""
        return self.choice.wants_graph == self.index.is_flat

    def general_labels(self) -> NDArray[np.int64]:
        """The labels of the residents without a user."""
        labels = self.rows.live_labels()
        return labels[~self.index.unlinked.are_stored(labels)]

    def drop_unwanted_links(self) -> None:
        """Replace the HNSW index by a flat one if it is, or will soon be, only scanned."""
        if not self.index.is_flat and not self.choice.wants_graph:
            self.drop_links()

    def drop_links(self) -> None:
        """Replace the HNSW index by a flat one, which has only the live vectors."""
        if not self.index.is_flat:
            self.index = FlatIndex.of(self.index, self.rows.live_labels(), self.settings)

    def _link_if_small(self) -> None:
        """Link a flat index that has just become large enough for a graph."""
        flat = self.index
        is_quick = flat.is_flat and flat.live <= LINKED_AT_ONCE and self.shadow is None
        if not (is_quick and self.choice.wants_graph):
            return
        labels = flat.labels()
        capacity = max(len(labels), min(START_CAPACITY, self.settings.ceiling))
        graph = LabelIndex(self.dim, capacity, self.settings)
        graph.add(labels, flat.vectors(labels))
        graph.unlinked = flat.unlinked
        self.index = graph
        self.has_erased_slots = False

    @property
    def ef(self) -> int:
        """The `ef` of a search; it grows with the number of residents to maintain recall."""
        verdict = self.chooser.verdict
        if verdict and verdict.ef:
            ef = verdict.ef
            residents = verdict.size
        else:
            ef = self.settings.ef
            residents = EF_RESIDENTS
        growth = max(self.index.live / residents, 1.0)
        return min(int(ef * growth**EF_POWER), MAX_EF)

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
        self.drop_unwanted_links()
        self._link_if_small()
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
        self.chooser.writes_since_trial += len(linked)
        self.renew_urgent_signs()
        if self.shadow is not None:
            self.shadow.note_added(linked)
        return labels

    def remove(self, memory_id: bytes) -> bool:
        """Remove a resident, whose vector stays in a dead slot; False when it is not resident."""
        entry = self.residents.get(memory_id)
        if entry is None:
            return False
        self.changes += 1
        self.chooser.writes_since_trial += entry.resident.user_id is None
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

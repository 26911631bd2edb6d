"""Rebuilds of the in-memory HNSW index: after many deletions, for an erasure, and as a trial.

Searches and writes continue meanwhile. The last writes are replayed with the locks held.
A slot is a vector's place in the index; a row is a memory's entry in a table beside the index.
"""

from __future__ import annotations

import ctypes
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from storage.hot.shadow_index import ShadowIndex
from storage.hot.state import START_CAPACITY, HotState
from storage.hot.trial import Labels
from storage.vectors.linked_index import LabelIndex

ERASED_SHARE: Final = 0.05
"""Share of dead (deleted) slots that triggers a rebuild after a snapshot was loaded.

A snapshot has its dead slots erased (zeroed). Searches do not pass through those, so with many of
them recall falls.
"""
RELEASED_ROWS: Final = 1_024
"""Adjacent free rows whose memory is returned together: at least a page of most columns."""


class Rebuilder:
    """Replaces the HNSW index of a `HotState` by a new one; one rebuild at a time.

    For worker threads.
    """

    def __init__(self, state: HotState) -> None:
        self._state = state
        self.lock = threading.Lock()
        """Held during a rebuild or a trial."""

    def needs_rebuild(self) -> bool:
        """Whether too many slots are dead, or the index must gain or lose its links."""
        state = self._state
        with state.lock:
            if state.has_wrong_index:
                return True
            dead = state.index.dead
            live = state.index.live
            share = ERASED_SHARE if state.has_erased_slots else state.settings.dead_share
            return dead > share * (live + dead)

    def rebuild(
        self,
        check: Callable[[], object] = lambda: None,
        is_due: Callable[[], object] = lambda: True,
    ) -> bool:
        """Build a new index from the residents (indexed memories), shuffled, and serve from it.

        Takes 0.4 ms for each resident. `check` is called every few ms and cancels by raising.
        `is_due` is called once, after any running rebuild; if false, returns False without work.
        Raises IndexFault too; the old index then still serves.
        """
        with self.lock:
            if not is_due():
                return False
            begun = time.perf_counter()
            self._rebuild(check)
            if self._state.on_rebuild is not None:
                self._state.on_rebuild(time.perf_counter() - begun)
            self.release_rows()
            return True

    def read_vectors(self, labels: NDArray[np.int64]) -> tuple[list[int], NDArray[np.float32]]:
        """The labels that are still resident, and copies of their vectors. Needs the lock."""
        return self._state.residents.vectors(labels, self._state.index)

    def _rebuild(self, check: Callable[[], object]) -> None:
        state = self._state
        with state.lock:
            state.drop_unwanted_links()
            if not state.choice.wants_graph:  # a flat index has neither links nor dead slots
                state.rebuilds += 1
                return
        with self.linked(state.general_labels, check) as shadow:
            self.serve_from(shadow)

    @contextmanager
    def linked(
        self, chosen: Callable[[], Labels], check: Callable[[], object]
    ) -> Iterator[ShadowIndex]:
        """A new index of the chosen general residents; erasures reach it during the block."""
        state = self._state
        settings = self._state.settings
        with state.lock:
            labels = chosen()
            capacity = max(len(labels), min(START_CAPACITY, settings.ceiling))
            shadow = ShadowIndex(LabelIndex(state.dim, capacity, settings), settings.threads)
            state.shadow = shadow
        try:
            order = np.random.default_rng(settings.seed + state.rebuilds).permutation(labels)
            shadow.fill(order, self.read_vectors, state.lock, check)
            yield shadow
        finally:
            with state.lock:
                state.shadow = None

    def serve_from(self, shadow: ShadowIndex) -> None:
        """Replace the serving index by one from `linked`."""
        state = self._state
        with state.write_lock:
            shadow.catch_up(self.read_vectors, state.lock)
            with state.lock:
                shadow.catch_up(self.read_vectors, nullcontext())
                shadow.index.unlinked = state.index.unlinked
                old = state.index
                state.index = shadow.index
                state.has_erased_slots = False
                state.shadow = None
                state.rebuilds += 1
        del old  # without the locks

    def release_rows(self) -> None:
        """Return the memory of free rows, of which a lower limit on residents leaves many."""
        state = self._state
        if 2 * len(state.residents) < state.rows.used:
            for stop in range(RELEASED_ROWS, state.rows.used, RELEASED_ROWS):
                with state.lock:
                    state.rows.release(stop - RELEASED_ROWS, stop)
            with state.lock:
                state.residents.shrink()
        trim_heap()


def _malloc_trim() -> Any:
    if sys.platform != "linux":
        return None
    return getattr(ctypes.CDLL(None), "malloc_trim", None)


_TRIM: Final = _malloc_trim()


def trim_heap() -> None:
    """Return freed memory to the system, where the C library can. Releases the GIL.

    A replaced index frees 100,000 small blocks, which glibc keeps: a fifth of the process's memory.
    """
    if _TRIM is not None:
        _TRIM(0)

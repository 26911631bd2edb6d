"""Rebuilds of the in-memory HNSW index: after many deletions, and for an erasure.

Searches and writes continue meanwhile. The last writes are replayed with the locks held.
A slot is a vector's place in the index; a row is a memory's entry in a table beside the index.
"""

from __future__ import annotations

import ctypes
import sys
import threading
import time
from collections.abc import Callable
from contextlib import nullcontext
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from storage.hot.shadow_index import ShadowIndex
from storage.hot.state import START_CAPACITY, GraphState
from storage.vectors.linked_index import LabelIndex

ERASED_SHARE: Final = 0.05
"""Share of dead (deleted) slots that triggers a rebuild after a snapshot was loaded.

A snapshot has its dead slots erased (zeroed). Searches do not pass through those, so with many of
them recall falls.
"""
RELEASED_ROWS: Final = 512
"""Adjacent free rows whose memory is returned together: five pages of their table."""


class Rebuilder:
    """Replaces the HNSW index of a `GraphState` by a new one; one rebuild at a time.

    For worker threads.
    """

    def __init__(self, state: GraphState) -> None:
        self._state = state
        self._rebuild_lock = threading.Lock()

    def needs_rebuild(self) -> bool:
        """Whether too many slots are dead, or the index must gain or lose its links."""
        state = self._state
        with state.lock:
            if state.index.is_flat:
                return not state.stays_flat
            if state.settings.index == "scan":
                return True
            dead, live = state.index.dead, state.index.live
            share = ERASED_SHARE if state.has_erased_slots else state.settings.dead_share
            return state.index.is_disconnected or dead > share * (live + dead)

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
        with self._rebuild_lock:
            if not is_due():
                return False
            begun = time.perf_counter()
            self._rebuild(check)
            if self._state.on_rebuild is not None:
                self._state.on_rebuild(time.perf_counter() - begun)
            self.release_rows()
            return True

    def _read(self, labels: NDArray[np.int64]) -> tuple[list[int], NDArray[np.float32]]:
        return self._state.residents.vectors(labels, self._state.index)

    def _rebuild(self, check: Callable[[], object]) -> None:
        state, settings = self._state, self._state.settings
        with state.lock:
            state.drop_links()
            if state.stays_flat:  # it has neither links nor dead slots
                state.rebuilds += 1
                return
            labels = state.rows.live_labels()
            if state.index.unlinked:
                labels = labels[np.isin(labels, state.index.unlinked.labels(), invert=True)]
            capacity = max(len(labels), min(START_CAPACITY, settings.ceiling))
            shadow = ShadowIndex(LabelIndex(state.dim, capacity, settings), settings.threads)
            state.shadow = shadow
        try:
            order = np.random.default_rng(settings.seed + state.rebuilds).permutation(labels)
            shadow.fill(order, self._read, state.lock, check)
            with state.write_lock:
                shadow.catch_up(self._read, state.lock)
                with state.lock:
                    shadow.catch_up(self._read, nullcontext())
                    shadow.index.unlinked = state.index.unlinked
                    old, state.index = state.index, shadow.index
                    state.has_erased_slots = False
                    state.rebuilds += 1
        finally:
            with state.lock:
                state.shadow = None
        del old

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

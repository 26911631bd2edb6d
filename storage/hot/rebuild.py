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
from functools import partial
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from storage.hot.searcher import Searcher
from storage.hot.shadow_index import ShadowIndex
from storage.hot.state import START_CAPACITY, HotState
from storage.hot.trial import WANTED, Labels, Trial
from storage.vectors.linked_index import LabelIndex

ERASED_SHARE: Final = 0.05
"""Share of dead (deleted) slots that triggers a rebuild after a snapshot was loaded.

A snapshot has its dead slots erased (zeroed). Searches do not pass through those, so with many of
them recall falls.
"""
RELEASED_ROWS: Final = 1_024
"""Adjacent free rows whose memory is returned together: at least a page of most columns."""
SAMPLE_ROWS: Final = 16_000
"""Vectors of the small graph that tells whether linking all of them is worth a try."""
SAMPLE_POWER: Final = 0.25
"""The time of an accurate graph search is taken to grow with this power of the graph's size. That
is hopeful, since a graph built in vain costs once, and a missed one costs in each search."""
SAMPLE_MARGIN: Final = 1.2
"""The share of the scan's time up to which that rough estimate is worth a try."""
MARGIN: Final = 0.85
"""The share of the scan's time that the graph must stay below, since its writes cost more."""
TRIAL_PROBES: Final = 400
RECALL_PROBES: Final = 50
LEAST_MEASURED: Final = 100
"""Residents from which the recall is measured."""


class Rebuilder:
    """Replaces the HNSW index of a `HotState` by a new one; one rebuild at a time.

    For worker threads.
    """

    def __init__(self, state: HotState) -> None:
        self._state = state
        self._rebuild_lock = threading.Lock()
        self._recall: tuple[float, bool, int] | None = None
        """The measured recall, whether the scan served, and the number of general residents."""

    def serving(self) -> tuple[str, float | None]:
        """`graph` or `scan`, and its recall@10, which is None until `tune` has measured it."""
        is_scan, known = self._is_scan, self._recall
        return "scan" if is_scan else "graph", known[0] if known and known[1] == is_scan else None

    def tune(self, check: Callable[[], object] = lambda: None) -> None:
        """Choose between graph and scan if that is due, and measure the recall of what serves.

        With `auto`, a trial is due whenever a large graph has doubled or halved. `check` cancels by
        raising.
        """
        state = self._state
        with self._rebuild_lock:
            size = state.index.live
            is_due = state.is_worth_a_trial and not state.tried_at / 2 < size < 2 * state.tried_at
            if is_due and state.settings.index == "auto" and not state.expected:
                self._choose(check)
                state.tried_at, self._recall = size, None
                trim_heap()
            known = self._recall
            if known is None or known[1] != self._is_scan or abs(known[2] - size) > size / 10:
                self._measure_recall(check)

    @property
    def _is_scan(self) -> bool:
        return self._state.index.is_flat or self._state.is_scanned

    def _measure_recall(self, check: Callable[[], object]) -> None:
        state, is_scan = self._state, self._is_scan
        with state.lock:
            labels, is_exact = self._general_labels(), is_scan and not state.is_scanned
        if is_exact or len(labels) < LEAST_MEASURED:
            self._recall = (1.0, is_scan, len(labels)) if is_exact else None
            return
        pairs = np.random.default_rng(state.settings.seed).choice(labels, (RECALL_PROBES, 2))
        trial = Trial(state, labels, pairs, check)
        (found,) = trial.measure(partial(Searcher(state).general, count=WANTED))
        self._recall = found.recall, is_scan, len(labels)

    def _choose(self, check: Callable[[], object]) -> None:
        """Serve from the graph if it reaches the recall faster than the scan, else from that."""
        state, ef = self._state, None
        with state.lock:
            labels = self._general_labels()
        labels = np.random.default_rng(state.settings.seed).permutation(labels)
        probes, others = np.split(labels, [min(TRIAL_PROBES, len(labels) // 10)])
        if state.scans(len(labels)) and self._sample_wins(others, probes, check):
            with self._linked(partial(self._general_labels, probes), check) as shadow:
                with state.lock:
                    others = self._general_labels(probes)
                trial = self._following(shadow, others, probes, check)
                if ef := trial.fastest_ef(shadow.index, MARGIN):
                    shadow.fill(probes, self._read, state.lock, check)
                    self._serve_from(shadow, (ef, len(labels)))
        with state.lock:
            state.measured_ef = None if ef is None else (ef, len(labels))
            state.drop_links()

    def _sample_wins(self, labels: Labels, probes: Labels, check: Callable[[], object]) -> bool:
        sample = labels[:SAMPLE_ROWS]
        with self._linked(lambda: sample, check) as shadow:
            trial = self._following(shadow, sample, probes, check)
            share = SAMPLE_MARGIN * (len(sample) / len(labels)) ** SAMPLE_POWER
            return trial.fastest_ef(shadow.index, share) is not None

    def _following(
        self, shadow: ShadowIndex, labels: Labels, probes: Labels, check: Callable[[], object]
    ) -> Trial:
        """A trial during which a new index follows the writes, since an erasure waits for that."""
        state = self._state

        def follow() -> None:
            check()
            shadow.catch_up(self._read, state.lock)

        return Trial(state, labels, probes[:, np.newaxis], follow)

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

    def _general_labels(self, without: Labels | None = None) -> Labels:
        """Needs the lock."""
        labels, unlinked = self._state.rows.live_labels(), self._state.index.unlinked
        if without is not None:
            labels = labels[np.isin(labels, without, invert=True)]
        return labels[np.isin(labels, unlinked.labels(), invert=True)] if unlinked else labels

    def _rebuild(self, check: Callable[[], object]) -> None:
        state = self._state
        with state.lock:
            state.drop_links()
            if state.stays_flat:  # it has neither links nor dead slots
                state.rebuilds += 1
                return
        with self._linked(self._general_labels, check) as shadow:
            self._serve_from(shadow, state.measured_ef)

    @contextmanager
    def _linked(
        self, chosen: Callable[[], Labels], check: Callable[[], object]
    ) -> Iterator[ShadowIndex]:
        """A new index of the chosen general residents; erasures reach it during the block."""
        state, settings = self._state, self._state.settings
        with state.lock:
            labels = chosen()
            capacity = max(len(labels), min(START_CAPACITY, settings.ceiling))
            shadow = ShadowIndex(LabelIndex(state.dim, capacity, settings), settings.threads)
            state.shadow = shadow
        try:
            order = np.random.default_rng(settings.seed + state.rebuilds).permutation(labels)
            shadow.fill(order, self._read, state.lock, check)
            yield shadow
        finally:
            with state.lock:
                state.shadow = None

    def _serve_from(self, shadow: ShadowIndex, measured_ef: tuple[int, int] | None) -> None:
        state = self._state
        with state.write_lock:
            shadow.catch_up(self._read, state.lock)
            with state.lock:
                shadow.catch_up(self._read, nullcontext())
                shadow.index.unlinked = state.index.unlinked
                old, state.index = state.index, shadow.index
                state.has_erased_slots, state.measured_ef, state.shadow = False, measured_ef, None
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

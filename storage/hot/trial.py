"""Measures searches of the hot graph on its own vectors: their recall, and their time.

Each test query, or probe, is a weighted sum of two stored vectors. Its true neighbours are found by
comparing it with all int8 codes. A trial runs in a worker thread. It holds the graph's lock for one
search at a time, and keeps no vector beyond that.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from statistics import fmean, median
from typing import Final, NamedTuple, TypeAlias

import numpy as np
from numpy.typing import NDArray

from storage.foreground import pause
from storage.hot.columns import ROW_MASK
from storage.hot.state import HotState

WANTED: Final = 10
COMPARED_ROWS: Final = 4_096
"""Codes compared per lock acquisition."""
TIE: Final = 1e-4
"""Cosines that differ by less than this count as equal."""
MIXTURE: Final = np.array([1, 0.4], np.float32)
"""The weights of the two residents in a probe, at which it is about as hard as a new text. A
stored vector is too easy, and the point halfway between two takes a graph three times as long."""

Labels: TypeAlias = NDArray[np.int64]
Vector: TypeAlias = NDArray[np.float32]
Search: TypeAlias = Callable[[Vector], Labels]
"""The WANTED neighbours of a unit vector. Needs the lock."""


class Measured(NamedTuple):
    """The recall@10 of a search, and the median CPU seconds that it takes."""

    recall: float
    seconds: float


class Trial:
    """`count` probes with their true neighbours among `labels`. `check` may raise to cancel."""

    def __init__(
        self, state: HotState, labels: Labels, count: int, check: Callable[[], object]
    ) -> None:
        self._state = state
        self._check = check
        if len(labels) < WANTED:  # the others were removed a moment ago
            count = 0
        self._probes = np.random.default_rng(state.settings.seed).choice(labels, (count, 2))
        rows = labels & ROW_MASK
        self._min_cosines = [self._tenth_best_cosine(rows, each) - TIE for each in self._probes]

    def measure(self, *searches: Search) -> list[Measured]:
        """Run the searches in turns, so that a change in the machine's load affects them alike."""
        results_by_search: list[list[Measured]] = [[] for _ in searches]
        for labels, min_cosine in zip(self._probes, self._min_cosines, strict=True):
            for search, results in zip(searches, results_by_search, strict=True):
                self._check()
                pause()
                with self._state.lock:
                    if self._state.rows.are_live(labels).all():
                        probe = self._probe_vector(labels)
                        results.append(self._run(search, probe, min_cosine))
        return [_summary(results) for results in results_by_search]

    def _run(self, search: Search, probe: NDArray[np.float32], min_cosine: float) -> Measured:
        """Time one search, and count its hits that reach `min_cosine`. Needs the lock."""
        begun = time.thread_time()
        found = search(probe)
        seconds = time.thread_time() - begun
        cosines = self._state.rows.cosines(probe, found & ROW_MASK)
        return Measured(int(np.count_nonzero(cosines >= min_cosine)) / WANTED, seconds)

    def _probe_vector(self, labels: Labels) -> NDArray[np.float32]:
        """The weighted sum of two residents' vectors, at unit length. Needs the lock."""
        codes = self._state.rows.codes
        rows = labels & ROW_MASK
        mixed: NDArray[np.float32] = (MIXTURE * codes.scales[rows]) @ codes.codes[rows]
        return mixed / np.float32(max(float(np.linalg.norm(mixed)), TIE))

    def _tenth_best_cosine(self, rows: NDArray[np.int64], labels: Labels) -> float:
        self._check()
        pause()
        cosines = []
        with self._state.lock:
            probe = self._probe_vector(labels)
        for start in range(0, len(rows), COMPARED_ROWS):
            with self._state.lock:
                part = rows[start : start + COMPARED_ROWS]
                cosines.append(self._state.rows.cosines(probe, part))
        return float(np.partition(np.concatenate(cosines), -WANTED)[-WANTED])


def _summary(results: list[Measured]) -> Measured:
    """The mean recall and the median time; both are zero without results."""
    if not results:
        return Measured(0.0, 0.0)
    recall = fmean(each.recall for each in results)
    seconds = median(each.seconds for each in results)
    return Measured(recall, seconds)

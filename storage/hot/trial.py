"""Measures searches of the hot graph on its own vectors: their recall, and their time.

A probe lies on the way from one resident to another. The truth is a comparison of all int8 codes.
For worker threads; the lock is held for one search at a time, and no vector is kept beyond that.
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
        self._least = [self._tenth(rows, each) - TIE for each in self._probes]

    def measure(self, *searches: Search) -> list[Measured]:
        """Run the searches in turns, so that a change in the machine's load affects them alike."""
        done: list[list[Measured]] = [[] for _ in searches]
        for labels, least in zip(self._probes, self._least, strict=True):
            for search, results in zip(searches, done, strict=True):
                self._check()
                pause()
                with self._state.lock:
                    if self._state.rows.are_live(labels).all():
                        results.append(self._run(search, self._vector(labels), least))
        return [
            Measured(fmean(x.recall for x in each), median(x.seconds for x in each))
            if each
            else Measured(0.0, 0.0)
            for each in done
        ]

    def _run(self, search: Search, probe: NDArray[np.float32], least: float) -> Measured:
        """Needs the lock."""
        begun = time.thread_time()
        found = search(probe)
        seconds = time.thread_time() - begun
        cosines = self._state.rows.cosines(probe, found & ROW_MASK)
        return Measured(int(np.count_nonzero(cosines >= least)) / WANTED, seconds)

    def _vector(self, labels: Labels) -> NDArray[np.float32]:
        """Needs the lock."""
        codes = self._state.rows.codes
        rows = labels & ROW_MASK
        mixed: NDArray[np.float32] = (MIXTURE * codes.scales[rows]) @ codes.codes[rows]
        return mixed / np.float32(max(float(np.linalg.norm(mixed)), TIE))

    def _tenth(self, rows: NDArray[np.int64], labels: Labels) -> float:
        self._check()
        pause()
        cosines = []
        with self._state.lock:
            probe = self._vector(labels)
        for start in range(0, len(rows), COMPARED_ROWS):
            with self._state.lock:
                part = rows[start : start + COMPARED_ROWS]
                cosines.append(self._state.rows.cosines(probe, part))
        return float(np.partition(np.concatenate(cosines), -WANTED)[-WANTED])

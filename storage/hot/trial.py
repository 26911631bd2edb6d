"""Measures searches of the hot graph on its own vectors: their recall, and their time.

A probe lies on the way from one resident to another. The truth is a comparison of all int8 codes.
For worker threads; the lock is held for one search at a time.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from functools import partial
from typing import Final, NamedTuple, TypeAlias

import numpy as np
from numpy.typing import NDArray

from storage.foreground import pause
from storage.hot.columns import ROW_MASK
from storage.hot.state import HotState
from storage.vectors.linked_index import LabelIndex

WANTED: Final = 10
LEAST_RECALL: Final = 0.98
EFS: Final = (40, 60, 90, 135, 200, 300, 450, 675, 1_000, 1_500)
COMPARED_ROWS: Final = 4_096
"""Codes compared per lock acquisition."""
TIE: Final = 1e-4
MIXTURE: Final = np.array([1, 0.4], np.float32)[:, np.newaxis]
"""The weights of the two residents in a probe, at which it is as hard to answer as a new text. A
stored vector is too easy, and the point halfway between two takes a graph three times as long."""

Search: TypeAlias = Callable[
    [NDArray[np.float32]], tuple[NDArray[np.int64], NDArray[np.float32]] | None
]
"""The WANTED neighbours of unit vectors of shape (1, dim). Needs the lock."""


class Measured(NamedTuple):
    """The recall@10 of a search, and the median CPU seconds that it takes."""

    recall: float
    seconds: float


class Trial:
    """Probes among some residents, with their true neighbours. `check` may raise to cancel."""

    def __init__(
        self, state: HotState, labels: NDArray[np.int64], count: int, check: Callable[[], object]
    ) -> None:
        self._state, self._check = state, check
        rows = labels & ROW_MASK
        pairs = np.random.default_rng(state.settings.seed).choice(rows, (2, count))
        with state.lock:
            codes = state.rows.codes
            weights = MIXTURE * codes.scales[pairs]
            sums = (codes.codes[pairs] * weights[..., np.newaxis]).sum(axis=0)
        lengths = np.linalg.norm(sums, axis=1, keepdims=True)
        self._probes: NDArray[np.float32] = sums / np.maximum(lengths, np.float32(TIE))
        self._least = [self._tenth(rows, probe) - TIE for probe in self._probes]

    def measure(self, search: Search) -> Measured:
        """Run a search for each probe."""
        state, right, seconds = self._state, 0, []
        for probe, least in zip(self._probes, self._least, strict=True):
            self._check()
            pause()
            with state.lock:
                begun = time.thread_time()
                found = search(probe[np.newaxis])
                seconds.append(time.thread_time() - begun)
                if found is not None:
                    cosines = state.rows.codes.estimates(probe, found[0][0] & ROW_MASK)
                    right += int(np.count_nonzero(cosines >= least))
        return Measured(right / (WANTED * len(seconds)), float(np.median(seconds)))

    def fastest_ef(self, index: LabelIndex, most_seconds: float) -> int | None:
        """The least `ef` at which a graph reaches LEAST_RECALL; None if that takes too long."""
        for ef in EFS:
            found = self.measure(partial(index.nearest, count=WANTED, ef=ef))
            if found.seconds >= most_seconds:
                break
            if found.recall >= LEAST_RECALL:
                return ef
        return None

    def _tenth(self, rows: NDArray[np.int64], probe: NDArray[np.float32]) -> float:
        self._check()
        pause()
        cosines = []
        for start in range(0, len(rows), COMPARED_ROWS):
            with self._state.lock:
                part = rows[start : start + COMPARED_ROWS]
                cosines.append(self._state.rows.codes.estimates(probe, part))
        return float(np.partition(np.concatenate(cosines), -WANTED)[-WANTED])

"""Measures searches of the hot graph on its own vectors: their recall, and their time.

Each test query, or probe, is a weighted sum of stored vectors. Its true neighbours are found by
comparing it with all int8 codes. There are two kinds, and a search is as good as its worse result:

- A usual probe is made of random residents, so it lies within the most frequent subjects.
- A rare probe is made of the residents that are farthest from all usual probes. HNSW keeps few
  links to such outliers, and can miss most of them while it answers every usual probe correctly.

A trial runs in a worker thread. It holds the graph's lock for one search at a time, and keeps no
vector beyond that.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from statistics import fmean, median
from typing import Final, NamedTuple, TypeAlias

import numpy as np
from numpy.typing import NDArray

from storage.foreground import pause
from storage.hot.columns import ROW_MASK
from storage.hot.state import HotState

WANTED: Final = 10
TIMED_PROBES: Final = 25
"""The fewest probes from which the time of a search is taken."""
COMPARED_ROWS: Final = 4_096
"""Codes compared per lock acquisition."""
TIE: Final = 1e-3
"""Cosines that differ by less than this count as equal, since the codes are rounded."""
USUAL_WEIGHTS: Final = np.array([1, 0.4], np.float32)
"""The weights of the two residents in a usual probe, at which it is about as hard as a new text. A
stored vector is too easy, and the point halfway between two takes a graph three times as long."""
RARE_WEIGHTS: Final = np.array([1, 1, 1], np.float32)
"""A rare probe resembles each of its residents about as much as a question in other words does."""
RARE_RESIDENTS: Final = 50
"""The number of outliers from which the rare probes are made."""

Labels: TypeAlias = NDArray[np.int64]
Vector: TypeAlias = NDArray[np.float32]
Search: TypeAlias = Callable[[Vector], Labels]
"""The WANTED neighbours of a unit vector. Needs the lock."""


class Measured(NamedTuple):
    """The recall@10 of a search, and the median CPU seconds that it takes."""

    recall: float
    seconds: float


class _Probe(NamedTuple):
    """The residents and weights of a query, and the cosine that a correct hit reaches."""

    labels: Labels
    weights: Vector
    min_cosine: float


class Trial:
    """`count` probes of each kind among the residents `labels`. `check` may raise to cancel."""

    def __init__(
        self, state: HotState, labels: Labels, count: int, check: Callable[[], object]
    ) -> None:
        self._state = state
        self._check = check
        self._rows = labels & ROW_MASK
        self._rng = np.random.default_rng(state.settings.seed)
        self._best_cosines = np.full(len(labels), -1, np.float32)
        """For each resident, its cosine to the nearest probe so far."""
        if len(labels) < WANTED:  # the others were removed a moment ago
            count = 0
        self._usual = [self._new_probe(labels, USUAL_WEIGHTS) for _ in range(count)]
        outliers = labels[np.argsort(self._best_cosines)[:RARE_RESIDENTS]]
        self._rare = [self._new_probe(outliers, RARE_WEIGHTS) for _ in range(count)]

    def measure(self, *searches: Search, least_recall: float = 0.0) -> list[Measured] | None:
        """The result of each search; None if no probe of some kind is still resident.

        It ends early once the first search has missed too much to reach `least_recall`.
        """
        usual: list[list[Measured]] = [[] for _ in searches]
        rare: list[list[Measured]] = [[] for _ in searches]
        most_missed = (1 - least_recall) * len(self._usual)
        missed_usual = missed_rare = 0.0
        for usual_probe, rare_probe in zip(self._usual, self._rare, strict=True):
            missed_usual += self._run_in_turns(searches, usual_probe, usual)
            missed_rare += self._run_in_turns(searches, rare_probe, rare)
            if max(missed_usual, missed_rare) > most_missed and len(usual[0]) >= TIMED_PROBES:
                break
        if not (all(usual) and all(rare)):
            return None
        return [*map(_summary, usual, rare)]

    def _run_in_turns(
        self, searches: Sequence[Search], probe: _Probe, results: Sequence[list[Measured]]
    ) -> float:
        """Append each search's result; returns the share of the nearest that the first one missed.

        By taking turns, all suffer alike from the machine's load.
        """
        before = len(results[0])
        for search, its_results in zip(searches, results, strict=True):
            self._check()
            pause()
            with self._state.lock:
                if self._state.rows.are_live(probe.labels).all():
                    its_results.append(self._run(search, probe))
        return sum(1 - each.recall for each in results[0][before:])

    def _run(self, search: Search, probe: _Probe) -> Measured:
        """Time one search, and count its correct hits. Needs the lock."""
        unit = self._weighted_sum(probe.labels, probe.weights)
        begun = time.thread_time()
        found = search(unit)
        seconds = time.thread_time() - begun
        cosines = self._state.rows.cosines(unit, found & ROW_MASK)
        return Measured(int(np.count_nonzero(cosines >= probe.min_cosine)) / WANTED, seconds)

    def _weighted_sum(self, labels: Labels, weights: Vector) -> Vector:
        """The weighted sum of some residents' vectors, at unit length. Needs the lock."""
        mixed: Vector = weights @ self._state.rows.codes.vectors(labels & ROW_MASK)
        return mixed / np.float32(max(float(np.linalg.norm(mixed)), TIE))

    def _new_probe(self, candidates: Labels, weights: Vector) -> _Probe:
        self._check()
        pause()
        labels = self._rng.choice(candidates, len(weights))
        with self._state.lock:
            unit = self._weighted_sum(labels, weights)
        cosines = np.empty(len(self._rows), np.float32)
        for start in range(0, len(self._rows), COMPARED_ROWS):
            part = slice(start, start + COMPARED_ROWS)
            with self._state.lock:
                cosines[part] = self._state.rows.cosines(unit, self._rows[part])
        np.maximum(self._best_cosines, cosines, out=self._best_cosines)
        tenth_best = float(np.partition(cosines, -WANTED)[-WANTED])
        return _Probe(labels, weights, tenth_best - TIE)


def _summary(usual: Sequence[Measured], rare: Sequence[Measured]) -> Measured:
    """The mean recall of the harder kind of probe, and the median time of the usual kind."""
    recall = min(fmean(each.recall for each in results) for results in (usual, rare))
    seconds = median(each.seconds for each in usual)
    return Measured(recall, seconds)

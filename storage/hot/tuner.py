"""Runs the trials of the HNSW graph, and reports which index serves and how well."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Final, NamedTuple

import numpy as np

from storage.hot.index_choice import Verdict
from storage.hot.rebuild import Rebuilder, trim_heap
from storage.hot.reports import Serving
from storage.hot.searcher import Searcher
from storage.hot.shadow_index import ShadowIndex
from storage.hot.state import MAX_EF, HotState
from storage.hot.trial import WANTED, Labels, Trial, Vector
from storage.vectors.linked_index import LabelIndex

LEAST_RECALL: Final = 0.98
LEAST_PROBE_RECALL: Final = 1 - (1 - LEAST_RECALL) / 2
"""On real texts, the graph misses twice as many neighbours of a short question as of a probe."""
EFS: Final = (60, 90, 120, 160, 220, 300, 450, 675, 1_000, MAX_EF)
SAMPLE_ROWS: Final = 16_000
"""Vectors of the small graph that tells whether linking all of them is worth a try."""
SAMPLE_POWER: Final = {"auto": 0.2, "prefer_graph": 0.5}
"""The time of an accurate graph search is taken to grow with this power of the graph's size.
`auto` is hopeful, since it tries only large graphs, where a missed gain costs in each search."""
TRIAL_PROBES: Final = 400
RECALL_PROBES: Final = 50
LEAST_MEASURED: Final = 100
"""Residents from which the recall is measured."""

Check = Callable[[], object]


class _KnownRecall(NamedTuple):
    recall: float
    by_graph: bool
    size: int


class Tuner:
    """The trials of one hot graph. `tune` is for a worker thread."""

    def __init__(self, state: HotState, rebuilder: Rebuilder) -> None:
        self._state = state
        self._rebuilder = rebuilder
        self._scan = partial(Searcher(state).general, count=WANTED)
        self._known: _KnownRecall | None = None

    def serving(self) -> Serving:
        """What searches the general residents now. It needs no lock."""
        state = self._state
        by_graph = state.has_usable_graph
        wants_graph, reason = state.choice
        if wants_graph != by_graph:
            reason = "the graph is being built" if wants_graph else "it is yet to be dropped"
        known = self._known
        recall = known.recall if known and known.by_graph == by_graph else None
        return Serving("graph" if by_graph else "scan", recall, reason)

    def tune(self, check: Check = lambda: None) -> None:
        """Try the graph if that is due, and measure what serves. `check` cancels by raising."""
        state = self._state
        with self._rebuilder.lock:
            size = state.index.live
            is_linked = not state.index.is_flat
            is_due = state.chooser.is_trial_due(state.settings, size, is_linked=is_linked)
            if is_due and not state.expected:
                if is_linked:
                    self._try_serving_graph(check)
                else:
                    self._try_new_graph(check)
                self._known = None
                trim_heap()
            known = self._known
            is_same_index = known is not None and known.by_graph == state.has_usable_graph
            if not (known and is_same_index and abs(known.size - size) <= size / 10):
                self._measure_recall(check)

    def _measure_recall(self, check: Check) -> None:
        state = self._state
        by_graph = state.has_usable_graph
        labels = self._labels()
        if not by_graph and len(labels) <= state.settings.exact_limit:
            self._known = _KnownRecall(1.0, by_graph, len(labels))
        elif len(labels) < LEAST_MEASURED:
            self._known = None
        else:
            graph = partial(self._by_graph, lambda: state.index, state.ef)
            trial = Trial(state, labels, RECALL_PROBES, check)
            (found,) = trial.measure(graph if by_graph else self._scan)
            self._known = _KnownRecall(found.recall, by_graph, len(labels))

    def _try_serving_graph(self, check: Check) -> None:
        """An erasure may replace the index meanwhile, so no reference keeps the old one alive."""
        state = self._state
        verdict = self._judge(lambda: state.index, self._labels(), check)
        if state.has_usable_graph:  # otherwise the measurement says nothing about the graph
            self._adopt(verdict)

    def _try_new_graph(self, check: Check) -> None:
        """Build a graph beside the scan, and serve from it if it passes."""
        state = self._state
        labels = self._labels()
        if len(labels) > SAMPLE_ROWS:
            verdict = self._judge_sample(labels, check)
            if not verdict.ef:
                self._adopt(verdict)
                return
        with self._rebuilder.linked(state.general_labels, check) as shadow:
            follow = partial(self._follow_writes, shadow, check)
            verdict = self._judge(lambda: shadow.index, self._labels(), follow)
            self._adopt(verdict)
            if verdict.ef:
                self._rebuilder.serve_from(shadow)

    def _judge_sample(self, labels: Labels, check: Check) -> Verdict:
        settings = self._state.settings
        sample = np.random.default_rng(settings.seed).permutation(labels)[:SAMPLE_ROWS]
        slowdown = (len(labels) / SAMPLE_ROWS) ** SAMPLE_POWER.get(settings.index, 0)
        with self._rebuilder.linked(lambda: sample, check) as shadow:
            follow = partial(self._follow_writes, shadow, check)
            return self._judge(lambda: shadow.index, sample, follow, slowdown)

    def _judge(
        self, index: Callable[[], LabelIndex], labels: Labels, check: Check, slowdown: float = 1.0
    ) -> Verdict:
        """Find the shortest candidate list with which the graph of `labels` is accurate in time.

        For a sample, `slowdown` says how much longer the whole graph is expected to take.
        """
        state = self._state
        settings = state.settings
        size = state.index.live
        is_required = state.chooser.is_graph_required(settings, size)
        trial = Trial(state, labels, TRIAL_PROBES, check)
        opening = f"in a trial at {size:,} memories the graph"
        goal = f"{LEAST_RECALL:.0%} of the nearest"
        for ef in EFS:
            graph, scan = trial.measure(partial(self._by_graph, index, ef), self._scan)
            seconds = slowdown * graph.seconds
            allowed = state.chooser.allowed_seconds(settings, scan.seconds)
            limit = f"the allowed {1000 * allowed:.2f} ms"
            if seconds > allowed and not is_required:
                finding = f"{opening} needed more than {limit} to find {goal}"
                return Verdict(settings.index, size, 0, finding)
            if graph.recall >= LEAST_PROBE_RECALL:
                finding = f"{opening} was accurate and took {1000 * seconds:.2f} of {limit}"
                return Verdict(settings.index, size, ef, finding)
        finding = f"{opening} did not find {goal}"
        return Verdict(settings.index, size, MAX_EF if is_required else 0, finding)

    def _adopt(self, verdict: Verdict) -> None:
        state = self._state
        with state.lock:
            state.chooser.verdict = verdict
            state.chooser.writes_since_trial = 0
            state.drop_unwanted_links()

    def _by_graph(self, index: Callable[[], LabelIndex], ef: int, unit: Vector) -> Labels:
        """Needs the lock."""
        near = index().nearest(unit, 2 * WANTED, ef)
        return np.empty(0, np.int64) if near is None else self._scan(unit, among=near)

    def _follow_writes(self, shadow: ShadowIndex, check: Check) -> None:
        """Keep a new index current during its trial, since an erasure waits for that."""
        check()
        shadow.catch_up(self._rebuilder.read_vectors, self._state.lock)

    def _labels(self) -> Labels:
        with self._state.lock:
            return self._state.general_labels()

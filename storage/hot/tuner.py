"""Keeps the vector search accurate: renews the sign bits, tries the graph, and measures both."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Final, NamedTuple

import numpy as np

from storage.hot.index_choice import Verdict
from storage.hot.rebuild import Rebuilder, trim_heap
from storage.hot.reports import Serving
from storage.hot.searcher import Searcher
from storage.hot.settings import HotSettings
from storage.hot.shadow_index import ShadowIndex
from storage.hot.state import MAX_EF, HotState
from storage.hot.trial import WANTED, Labels, Measured, Trial, Vector
from storage.vectors.linked_index import LabelIndex

LEAST_RECALL: Final = 0.98
"""The share of the ten nearest that the graph must find, for usual and for rare probes."""
MOST_ADDED_S: Final = 0.001
"""The graph stays while it adds at most this time to a recall, which nobody notices."""
SLOWDOWN_IN_RECALL: Final = 2.5
"""The graph adds so many times as much to a recall as to a search in a trial, whose searches follow
each other and so keep the vectors in the processor's cache."""
EFS: Final = (16, 24, 40, 60, 90, 120, 160, 220, 300, 450, 675, 1_000, MAX_EF)
SAMPLE_ROWS: Final = 16_000
"""Vectors of the small graph that tells whether linking all of them is worth a try."""
SAMPLE_POWER: Final = 0.5
"""The time of an accurate graph search is taken to grow with this power of the graph's size."""
TRIAL_PROBES: Final = 200
RECALL_PROBES: Final = 50
"""Probes of each kind with which the recall is measured between trials."""
REMEASURED_SHARE: Final = 0.1
"""The recall is measured again after this share of the general residents has changed."""
LEAST_MEASURED: Final = 100
"""Residents from which the recall is measured."""

_GOAL: Final = f"{LEAST_RECALL:.0%} of the nearest"
_TOO_SLOW: Final = f"needed more than the allowed {1000 * MOST_ADDED_S:g} ms to find {_GOAL}"

Check = Callable[[], object]


class _KnownRecall(NamedTuple):
    recall: float
    by_graph: bool
    writes_since_trial: int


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
        self._renew_signs_if_due()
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
            if not self._is_recall_current():
                writes = state.chooser.writes_since_trial
                by_graph = state.has_usable_graph
                recall = self._measure_recall(check, by_graph=by_graph)
                self._known = None if recall is None else _KnownRecall(recall, by_graph, writes)

    def _renew_signs_if_due(self) -> None:
        """Follow a change of subject: either the graph has grown, or older rows have left it."""
        state = self._state
        signs = state.rows.signs
        if state.has_outgrown_signs or (signs is not None and signs.has_lost_sampled_row):
            state.rows.renew_signs(self._labels(), state.lock)

    def _is_recall_current(self) -> bool:
        state = self._state
        known = self._known
        if known is None or known.by_graph != state.has_usable_graph:
            return False
        changed = state.chooser.writes_since_trial - known.writes_since_trial
        return changed <= REMEASURED_SHARE * state.index.live

    def _measure_recall(self, check: Check, *, by_graph: bool) -> float | None:
        state = self._state
        labels = self._labels()
        if not by_graph and len(labels) <= state.settings.exact_limit:
            return 1.0
        if len(labels) < LEAST_MEASURED:
            return None
        graph = partial(self._by_graph, lambda: state.index, state.ef)
        trial = Trial(state, labels, RECALL_PROBES, check)
        measured = trial.measure(graph if by_graph else self._scan)
        return measured[0].recall if measured else None

    def _try_serving_graph(self, check: Check) -> None:
        """An erasure may replace the index meanwhile, so no reference keeps the old one alive."""
        state = self._state
        verdict = self._judge(lambda: state.index, check)
        if verdict and state.has_usable_graph:  # otherwise the trial has not measured the graph
            self._adopt(verdict)

    def _try_new_graph(self, check: Check) -> None:
        """Build a graph beside the scan, and serve from it if it passes."""
        state = self._state
        labels = self._labels()
        settings = state.settings
        is_optional = not state.chooser.is_graph_required(settings, len(labels))
        is_sampled = is_optional and len(labels) > SAMPLE_ROWS
        if is_sampled and self._estimate_added_seconds(labels, check) > MOST_ADDED_S:
            self._adopt(_verdict(settings, len(labels), _TOO_SLOW))
            return
        with self._rebuilder.linked(state.general_labels, check) as shadow:
            follow = partial(self._follow_writes, shadow, check)
            verdict = self._judge(lambda: shadow.index, follow)
            if verdict is None:
                return
            self._adopt(verdict)
            if verdict.ef:
                self._rebuilder.serve_from(shadow)

    def _estimate_added_seconds(self, labels: Labels, check: Check) -> float:
        """What a graph of all `labels` would add to a recall, from the graph of a sample."""
        state = self._state
        sample = np.random.default_rng(state.settings.seed).permutation(labels)[:SAMPLE_ROWS]
        with self._rebuilder.linked(lambda: sample, check) as shadow:
            follow = partial(self._follow_writes, shadow, check)
            graph = partial(self._by_graph, lambda: shadow.index, EFS[0])
            measured = Trial(state, sample, TRIAL_PROBES, follow).measure(graph, self._scan)
        growth: float = (len(labels) / SAMPLE_ROWS) ** SAMPLE_POWER
        return growth * _added_seconds(*measured) if measured else 0.0

    def _judge(self, index: Callable[[], LabelIndex], check: Check) -> Verdict | None:
        """Find the shortest candidate list with which a graph is accurate in time.

        Returns None if the residents of the probes are removed meanwhile.
        """
        state = self._state
        size = state.index.live
        is_required = state.chooser.is_graph_required(state.settings, size)
        verdict = partial(_verdict, state.settings, size)
        trial = Trial(state, self._labels(), TRIAL_PROBES, check)
        for ef in EFS:
            by_graph = partial(self._by_graph, index, ef)
            measured = trial.measure(by_graph, self._scan, least_recall=LEAST_RECALL)
            if measured is None:
                return None
            graph, scan = measured
            added = _added_seconds(graph, scan)
            if added > MOST_ADDED_S and not is_required:
                return verdict(_TOO_SLOW)
            if graph.recall >= LEAST_RECALL:
                return verdict(f"was accurate and added {1000 * added:.1f} ms to a recall", ef=ef)
        return verdict(f"did not find {_GOAL}", ef=MAX_EF if is_required else 0)

    def _adopt(self, verdict: Verdict) -> None:
        state = self._state
        with state.lock:
            state.chooser.verdict = verdict
            state.chooser.writes_since_trial = 0
            state.drop_unwanted_links()

    def _by_graph(self, index: Callable[[], LabelIndex], ef: int, unit: Vector) -> Labels:
        """Search as a recall does, but find nothing if the graph has no answer. Needs the lock."""
        near = index().nearest(unit, EFS[0], ef)
        return np.empty(0, np.int64) if near is None else self._scan(unit, from_graph=near)

    def _follow_writes(self, shadow: ShadowIndex, check: Check) -> None:
        """Keep a new index current during its trial, since an erasure waits for that."""
        check()
        shadow.catch_up(self._rebuilder.read_vectors, self._state.lock)

    def _labels(self) -> Labels:
        with self._state.lock:
            return self._state.general_labels()


def _added_seconds(graph: Measured, scan: Measured) -> float:
    """How much longer a recall takes with the graph than with the scan."""
    return SLOWDOWN_IN_RECALL * max(graph.seconds - scan.seconds, 0.0)


def _verdict(settings: HotSettings, size: int, finding: str, *, ef: int = 0) -> Verdict:
    """The verdict on a graph, which has failed unless it is given an `ef`."""
    return Verdict(settings.index, size, ef, f"in a trial at {size:,} memories the graph {finding}")

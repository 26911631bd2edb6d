"""Which of graph and scan serves, by the size, the searches and the node's own trials."""

from __future__ import annotations

from itertools import count
from unittest.mock import Mock

import numpy as np
import pytest

from storage.hot import index_choice, tuner
from storage.hot.access_mask import AccessMask
from storage.hot.graph import HotGraph
from storage.hot.settings import HotSettings
from storage.hot.snapshot import SnapshotOwner, SnapshotStamp, read_image, write_image
from storage.hot.trial import Measured, Trial
from storage.hot.tuner import MOST_ADDED_S
from storage.model import MemoryKind, Resident, Visibility
from tests.support.hits import by_vector

ANN = b"a" * 16
BOB = b"b" * 16
ALWAYS = 1e6
NEVER = -1e6
NUMBERS = count()


def new_graph(index="prefer_graph", **settings):
    return HotGraph(128, HotSettings(index=index, threads=1, **settings), lambda: 0)


def grow(graph, size, agent=ANN, subjects=8):
    rng = np.random.default_rng(graph.stats().inserted_total)
    basis = np.random.default_rng(0).normal(size=(subjects, 128))
    vectors = rng.normal(size=(size, subjects)) @ basis
    ids = [next(NUMBERS).to_bytes(16, "big") for _ in range(size)]
    records = [Resident(x, MemoryKind.CELL, agent, None, Visibility.GLOBAL, "", 0) for x in ids]
    graph.insert(records, vectors.astype(np.float32))
    return ids


def answered_by(graph, memory_id, agent=ANN):
    before = graph.stats().graph_searches_total
    mask = AccessMask(lambda one: one.agent_id == agent)
    assert by_vector(graph, graph.vector(memory_id), 1, mask)[0].resident.id == memory_id
    return "graph" if graph.stats().graph_searches_total > before else "scan"


@pytest.fixture(autouse=True)
def allow(monkeypatch):
    """Sets the time that the graph may take, so that no clock decides."""

    def set_seconds(seconds):
        monkeypatch.setattr(tuner, "MOST_ADDED_S", seconds)

    monkeypatch.setattr(tuner, "SAMPLE_ROWS", 350)
    monkeypatch.setattr(tuner, "TRIAL_PROBES", 40)
    set_seconds(ALWAYS)
    return set_seconds


def test_the_graph_serves_beyond_a_few_hundred_and_is_not_kept_below():
    graph = new_graph()
    ids = grow(graph, 300)
    assert graph._state.index.is_flat
    assert answered_by(graph, ids[0]) == graph.serving().name == "scan"
    assert "at most 300" in graph.serving().reason
    grow(graph, 100)
    assert answered_by(graph, ids[0]) == graph.serving().name == "graph"
    graph.evict(ids[:200])
    assert graph.needs_rebuild()
    graph.rebuild()
    assert graph._state.index.is_flat


def test_auto_builds_no_graph_where_the_scan_is_faster():
    graph = new_graph("auto")
    ids = grow(graph, 500)
    graph.tune()
    assert graph._state.index.is_flat
    assert answered_by(graph, ids[0]) == graph.serving().name == "scan"


def test_the_graph_serves_while_it_passes_and_forgets_what_is_erased(allow):
    graph = new_graph(exact_limit=100)
    ids = grow(graph, 400)
    graph.tune()
    assert graph.serving()[:2] == ("graph", pytest.approx(1, abs=0.02))
    assert "trial at 400 memories" in graph.serving().reason
    assert not graph.needs_rebuild()
    vector = graph.vector(ids[0])
    graph.purge(ids[:1], rebuild=True)
    assert (answered_by(graph, ids[1]), graph.dead_copies({ids[0]: vector})) == ("graph", 0)

    allow(NEVER)
    graph.tune()
    assert graph.serving().name == "graph"  # too little has changed for another trial
    grow(graph, 250)
    graph.tune()
    assert answered_by(graph, ids[1]) == graph.serving().name == "scan"
    assert "needed more than the allowed" in graph.serving().reason
    assert graph._state.index.is_flat

    allow(ALWAYS)
    graph.evict(ids[2:335])
    graph.tune()
    assert answered_by(graph, ids[1]) == "graph"


@pytest.mark.parametrize(("index", "serving"), [("prefer_graph", "scan"), ("graph", "graph")])
def test_an_inaccurate_graph_serves_only_if_it_is_forced(monkeypatch, index, serving):
    monkeypatch.setattr(tuner, "EFS", (20,))
    graph = new_graph(index, m=2, ef_construction=2)
    grow(graph, 3_000, subjects=128)
    graph.tune()
    assert graph.serving().name == serving
    assert ("did not find 98%" in graph.serving().reason) == (serving == "scan")


@pytest.mark.parametrize("scan_ms", [0.1, 5])
@pytest.mark.parametrize(("added_ms", "serving"), [(0.9, "graph"), (1.1, "scan")])
def test_the_graph_stays_while_it_adds_at_most_a_millisecond(
    monkeypatch, allow, scan_ms, added_ms, serving
):
    allow(MOST_ADDED_S)
    graph_ms = scan_ms + added_ms / tuner.SLOWDOWN_IN_RECALL
    measured = [Measured(1, graph_ms / 1000), Measured(1, scan_ms / 1000)]
    monkeypatch.setattr(Trial, "measure", lambda *_, **__: measured)
    graph = new_graph()
    grow(graph, 400)
    graph.tune()
    assert graph.serving().name == serving


def test_a_graph_that_nothing_searches_is_dropped_until_a_search_needs_it():
    graph = new_graph()
    of_ann = grow(graph, 400)
    of_bob = grow(graph, 20, BOB)
    served = {answered_by(graph, of_bob[0], BOB) for _ in range(index_choice.NARROW_SEARCHES)}
    assert (served, graph.needs_rebuild()) == ({"scan"}, True)
    graph.rebuild()
    assert graph._state.index.is_flat
    assert answered_by(graph, of_ann[0]) == "scan"
    assert graph.serving().reason == "the graph is being built"
    graph.rebuild()
    assert answered_by(graph, of_ann[0]) == "graph"


def test_a_full_graph_is_rebuilt_before_its_inserts_become_slow():
    graph = new_graph(ceiling=400)
    grow(graph, 400)
    grow(graph, 250)
    assert (len(graph), graph.reuses_slots(), graph.needs_rebuild()) == (400, False, True)
    grow(graph, 200)
    assert graph.stats().capacity == 800


@pytest.mark.parametrize(("seconds", "serving"), [(NEVER, "scan"), (ALWAYS, "graph")])
def test_a_restart_repeats_no_trial(tmp_path, allow, seconds, serving):
    saved = new_graph()
    grow(saved, 400)
    allow(seconds)
    saved.tune()
    owner = SnapshotOwner(bytes(16), "m", 128, 1)
    with saved.locked_image() as image:
        write_image(tmp_path / "file", image, owner, SnapshotStamp("system", 1, 0, 0, 0))
    graph = new_graph()
    graph.restore(read_image(tmp_path / "file", owner)[0])
    allow(-seconds)
    grow(graph, 10)
    graph.tune()
    assert (graph.serving().name, graph.serving().reason) == (serving, saved.serving().reason)


def test_what_is_stored_during_a_trial_is_linked_too(monkeypatch):
    monkeypatch.setattr(index_choice, "UNTRIED_RESIDENTS", 0)
    graph = new_graph()
    ids = grow(graph, 400)
    assert graph.serving() == ("scan", None, "a graph of this size must first pass a trial")
    calls = count()
    graph.tune(lambda: next(calls) % 20 or ids.extend(grow(graph, 1)))
    assert {answered_by(graph, each) for each in ids} == {"graph"}
    assert graph._state.index.live == len(ids) > 400


def test_a_trial_that_an_erasure_disturbs_has_no_verdict():
    graph = new_graph()
    ids = grow(graph, 600)
    graph.tune(lambda: graph.purge(ids[:200], rebuild=False))
    assert not graph.occupants(ids[:200])
    assert graph.serving().reason == "the graph is being built"
    graph.rebuild()
    assert answered_by(graph, ids[-1]) == "graph"


def test_a_forced_scan_is_measured_but_never_linked():
    graph = new_graph("scan", exact_limit=0)
    grow(graph, 400)
    graph.tune()
    assert graph.serving()[:2] == ("scan", pytest.approx(1, abs=0.05))


def test_a_search_that_cannot_pass_is_not_tried_to_the_end():
    graph = new_graph()
    grow(graph, 400)
    trial = Trial(graph._state, graph._state.general_labels(), 100, lambda: None)
    blind = Mock(return_value=np.empty(0, np.int64))
    exact = Mock(side_effect=lambda unit: graph.searcher.general(unit, count=10))
    assert trial.measure(blind, least_recall=0.98)[0].recall == 0
    assert trial.measure(exact, least_recall=0.98)[0].recall >= 0.98
    assert (blind.call_count, exact.call_count) == (50, 200)

"""`auto` links the vectors where the graph is faster than the scan, and checks that again."""

from __future__ import annotations

from itertools import count

import numpy as np
import pytest

from storage.hot import rebuild
from storage.hot.graph import HotGraph
from storage.hot.settings import HotSettings
from storage.hot.snapshot import SnapshotOwner, SnapshotStamp, read_image, write_image
from storage.model import MemoryKind, Resident, Visibility


def grow(graph, size):
    rng, first = np.random.default_rng(len(graph)), len(graph)
    vectors = rng.normal(size=(size, 8)) @ np.random.default_rng(0).normal(size=(8, 128))
    ids = [number.to_bytes(16, "big") for number in range(first, first + size)]
    records = [Resident(x, MemoryKind.CELL, b"a" * 16, None, Visibility.GLOBAL, "", 0) for x in ids]
    graph.insert(records, vectors.astype(np.float32))
    return ids


@pytest.fixture(autouse=True)
def _small_sizes(monkeypatch):
    monkeypatch.setattr("storage.hot.state.SCAN_RESIDENTS", 100)
    monkeypatch.setattr("storage.hot.state.TRIAL_COMPONENTS", 1)
    monkeypatch.setattr(rebuild, "SAMPLE_ROWS", 150)
    for name in ("SAMPLE_MARGIN", "MARGIN"):
        monkeypatch.setattr(rebuild, name, 1e6)  # so that no clock decides


def test_the_graph_serves_while_it_wins_and_forgets_what_is_erased(monkeypatch):
    graph = HotGraph(128, HotSettings(), lambda: 0)
    ids = grow(graph, 300)
    assert graph.serving() == ("scan", None)
    graph.tune()
    grow(graph, 100)
    assert graph.serving() == ("graph", pytest.approx(1, abs=0.05))
    assert not graph.needs_rebuild()
    vector = graph.vector(ids[0])
    graph.purge(ids[:1], rebuild=True)
    assert (graph.serving()[0], graph.dead_copies({ids[0]: vector})) == ("graph", 0)
    monkeypatch.setattr(rebuild, "MARGIN", 0.0)
    graph.tune()
    assert graph.serving()[0] == "graph"  # it has not doubled
    grow(graph, 300)
    graph.tune()
    assert graph.serving() == ("scan", pytest.approx(1, abs=0.05))
    assert graph.search(graph.vector(ids[1]), 1)[0].resident.id == ids[1]


def restarted(saved, folder):
    graph, owner = HotGraph(128, HotSettings(), lambda: 0), SnapshotOwner(bytes(16), "m", 128, 1)
    with saved.locked_image() as image:
        write_image(folder / "file", image, owner, SnapshotStamp("system", 1, 0, 0, 0))
    graph.restore(read_image(folder / "file", owner)[0])
    return graph


@pytest.mark.parametrize(("margin", "serving"), [(0, "scan"), (1e6, "graph")])
def test_a_restart_repeats_no_trial(tmp_path, monkeypatch, margin, serving):
    saved = HotGraph(128, HotSettings(), lambda: 0)
    grow(saved, 300)
    with monkeypatch.context() as first:
        first.setattr(rebuild, "MARGIN", margin)
        saved.tune()
    graph = restarted(saved, tmp_path)
    grow(graph, 10)
    graph.tune()
    assert (graph.serving()[0], graph._state.rebuilds) == (serving, 0)


def test_the_probes_and_what_is_stored_during_a_trial_are_linked_too():
    graph = HotGraph(128, HotSettings(), lambda: 0)
    ids, calls = grow(graph, 300), count()
    graph.tune(lambda: next(calls) % 20 or ids.extend(grow(graph, 1)))
    assert graph.serving()[0] == "graph"
    assert [graph.search(graph.vector(each), 1)[0].resident.id for each in ids] == ids
    assert graph._state.index.live == len(ids) > 300


def test_a_forced_scan_is_measured_but_never_linked():
    graph = HotGraph(128, HotSettings(index="scan"), lambda: 0)
    grow(graph, 300)
    graph.tune()
    assert graph.serving() == ("scan", pytest.approx(1, abs=0.05))

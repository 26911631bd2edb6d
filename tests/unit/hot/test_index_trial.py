"""`auto` links the vectors where the graph is faster than the scan, and checks that again."""

from __future__ import annotations

import numpy as np
import pytest

from storage.hot import rebuild
from storage.hot.graph import HotGraph
from storage.hot.settings import HotSettings
from storage.hot.snapshot import SnapshotOwner, SnapshotStamp, read_image, write_image
from storage.model import MemoryKind, Resident, Visibility


def grow(graph, count):
    rng, first = np.random.default_rng(len(graph)), len(graph)
    vectors = rng.normal(size=(count, 8)) @ np.random.default_rng(0).normal(size=(8, 128))
    ids = [number.to_bytes(16, "big") for number in range(first, first + count)]
    records = [Resident(x, MemoryKind.CELL, b"a" * 16, None, Visibility.GLOBAL, "", 0) for x in ids]
    graph.insert(records, vectors.astype(np.float32))
    return ids


@pytest.fixture(autouse=True)
def _small_sizes(monkeypatch):
    monkeypatch.setattr("storage.hot.state.SCAN_RESIDENTS", 100)
    monkeypatch.setattr("storage.hot.state.TRIAL_COMPONENTS", 1)
    monkeypatch.setattr(rebuild, "SAMPLE_ROWS", 150)
    monkeypatch.setattr(rebuild, "MARGIN", 1e6)  # so that no clock decides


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


def test_the_links_of_a_large_snapshot_are_measured_instead_of_built_again(tmp_path):
    saved, graph = (HotGraph(128, HotSettings(index=x), lambda: 0) for x in ("graph", "auto"))
    grow(saved, 300)
    owner = SnapshotOwner(bytes(16), "model", 128, 1)
    with saved.locked_image() as image:
        write_image(tmp_path / "file", image, owner, SnapshotStamp("system", 1, 0, 0, 0))
    graph.restore(read_image(tmp_path / "file", owner)[0])
    grow(graph, 10)
    assert graph.serving()[0] == "scan"
    graph.tune()
    assert (graph.serving()[0], graph._state.rebuilds) == ("graph", 0)


@pytest.mark.parametrize("image_bytes", [1 << 30, 1], ids=["whole", "listed"])
def test_a_restart_does_not_repeat_a_trial_that_the_scan_won(tmp_path, monkeypatch, image_bytes):
    monkeypatch.setattr("storage.hot.graph.IMAGE_BYTES", image_bytes)
    saved, graph = (HotGraph(128, HotSettings(), lambda: 0) for _ in range(2))
    grow(saved, 300)
    with monkeypatch.context() as losing:
        losing.setattr(rebuild, "MARGIN", 0.0)
        saved.tune()
    owner = SnapshotOwner(bytes(16), "model", 128, 1)
    with saved.locked_image() as image:
        write_image(tmp_path / "file", image, owner, SnapshotStamp("system", 1, 0, 0, 0))
    graph.adopt_trial(read_image(tmp_path / "file", owner)[0])
    for expected in ("scan", "graph"):
        grow(graph, 300)
        graph.tune()
        assert graph.serving()[0] == expected


def test_a_forced_scan_is_measured_but_never_linked():
    graph = HotGraph(128, HotSettings(index="scan"), lambda: 0)
    grow(graph, 300)
    graph.tune()
    assert graph.serving() == ("scan", pytest.approx(1, abs=0.05))

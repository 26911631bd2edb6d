"""The graph in a snapshot of 0.6 is searched in today's way, and has to pass today's trial."""

from __future__ import annotations

import pytest

from ops.bench.real_corpus import embedded
from storage.hot import snapshot, tuner
from storage.hot.graph import HotGraph
from storage.hot.settings import HotSettings
from tests.upgrade.archives import unpack
from tests.upgrade.replay import REPORTS, SIXTH


@pytest.mark.slow
def test_the_verdict_of_an_easier_trial_is_not_kept(tmp_path, monkeypatch):
    monkeypatch.setattr(tuner, "MOST_ADDED_S", 1e6)
    file = unpack(SIXTH, tmp_path) / "c" / "memory" / "hot" / snapshot.NAME
    header, _ = snapshot._peek(file)
    assert "was accurate" in header["verdict"][-1]
    owner = snapshot.SnapshotOwner(*(header[key] for key in ("node", "model", "dim", "schema")))
    image, _ = snapshot.read_image(file, owner)
    graph = HotGraph(owner.dim, HotSettings(index="prefer_graph"), lambda: 0)
    graph.restore(image)

    assert len(graph) > REPORTS
    assert "still to come" in graph.serving().reason
    (hit,) = graph.search(embedded(["a peanut allergy"])[0], 1)
    assert "peanuts" in hit.resident.content
    graph.tune()
    assert graph.serving()[:2] == ("graph", 1)

"""A graph that is only scanned keeps its vectors without links, and behaves as before."""

from __future__ import annotations

from pathlib import Path

import numpy as np
import pytest

from storage.hot.access_mask import AccessMask
from storage.hot.graph import HotGraph
from storage.hot.settings import HotSettings
from storage.hot.snapshot import SnapshotOwner, SnapshotStamp, read_image, write_image
from storage.model import Details, MemoryKind, Resident, Visibility
from tests.support.hits import by_vector

DIMENSION = 128
VECTORS = np.random.default_rng(1).standard_normal((400, DIMENSION)).astype(np.float32)
VECTORS /= np.linalg.norm(VECTORS, axis=1, keepdims=True)


@pytest.fixture(autouse=True)
def linked_from_20_to_100(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("storage.hot.state.SIGNED_RESIDENTS", 100)
    monkeypatch.setattr("storage.hot.index_choice.FEW_RESIDENTS", 20)
    monkeypatch.setattr("storage.hot.index_choice.UNTRIED_RESIDENTS", 100)


def id_of(number: int) -> bytes:
    return b"memory%010d" % number


def new_graph(index="prefer_graph") -> HotGraph:
    return HotGraph(DIMENSION, HotSettings(exact_limit=0, index=index), lambda: 0)


def insert(graph: HotGraph, numbers: range) -> None:
    """Every tenth memory belongs to a user."""
    residents = [
        Resident(
            id=id_of(number),
            kind=MemoryKind.CELL,
            agent_id=b"agent number one",
            project_id=None,
            visibility=Visibility.GLOBAL,
            content="",
            created_ms=0,
            details=None if number % 10 else Details(user_id="ann"),
        )
        for number in numbers
    ]
    graph.insert(residents, VECTORS[list(numbers)])


def assert_has(graph: HotGraph, numbers: range, *, is_flat: bool) -> None:
    assert (len(graph), graph._state.index.is_flat) == (len(numbers), is_flat)
    held = [graph.vector(id_of(number)) for number in numbers]
    np.testing.assert_allclose(np.array(held), VECTORS[list(numbers)], atol=1e-6)
    assert not graph.faulty(map(id_of, numbers))
    assert not graph.orphaned_labels(drop=False)
    assert not graph.needs_rebuild()
    assert graph.search(VECTORS[numbers[-1]], 1)[0].resident.id == id_of(numbers[-1])


def test_links_are_dropped_when_the_graph_grows_and_made_when_it_shrinks() -> None:
    graph = new_graph()
    insert(graph, range(100))
    graph.hide([id_of(1)])
    graph.hide([id_of(0)])
    assert_has(graph, range(2, 100), is_flat=False)
    insert(graph, range(100, 400))
    assert_has(graph, range(2, 400), is_flat=True)
    assert not graph.occupants([id_of(1)])
    graph.evict(map(id_of, range(250)))
    assert_has(graph, range(250, 400), is_flat=True)
    graph.evict(map(id_of, range(350)))
    assert graph.needs_rebuild()
    graph.rebuild()
    assert_has(graph, range(350, 400), is_flat=False)


@pytest.mark.parametrize("count", [30, 400])
@pytest.mark.parametrize(("first", "second"), [("graph", "scan"), ("scan", "graph")])
def test_a_forced_index_holds_at_any_size_until_the_setting_changes(first, second, count) -> None:
    def check(index: str) -> None:
        assert (graph._state.index.is_flat, graph.needs_rebuild()) == (index == "scan", False)
        before = graph.stats().graph_searches_total
        assert by_vector(graph, VECTORS[7], 1, general)[0].resident.id == id_of(7)
        assert graph.stats().graph_searches_total - before == (index == "graph")
        assert graph.serving() == (index, None, f"search.index is {index}")

    graph, general = new_graph(first), AccessMask(lambda one: one.user_id is None)
    insert(graph, range(count))
    check(first)
    graph.set_limits(HotSettings(exact_limit=0, index=second))
    assert graph.needs_rebuild()
    assert by_vector(graph, VECTORS[7], 1, general)[0].resident.id == id_of(7)
    graph.rebuild()
    check(second)


def test_a_large_load_makes_no_links() -> None:
    graph = new_graph()
    with graph.growing_to(400):
        insert(graph, range(60))
        assert graph._state.index.is_flat
        assert not graph.needs_rebuild()
    assert graph.needs_rebuild()


@pytest.mark.parametrize("rebuild", [True, False])
def test_a_purged_vector_is_neither_in_ram_nor_in_the_snapshot(
    tmp_path: Path, rebuild: bool
) -> None:
    graph, owner = new_graph(), SnapshotOwner(bytes(16), "model", DIMENSION, 1)
    insert(graph, range(400))
    purged = [np.asarray(graph.vector(id_of(number))).tobytes() for number in range(200)]
    graph.purge(map(id_of, range(200)), rebuild=rebuild)
    with graph.locked_image() as image:
        write_image(tmp_path / "file", image, owner, SnapshotStamp("system", 1, 0, 0, 0))
    index = graph._state.index
    stores = (index.unlinked, vars(index)["_flat"])
    data = b"".join([(tmp_path / "file").read_bytes(), *(x._vectors.tobytes() for x in stores)])
    assert not any(each in data for each in purged)
    found, restored = read_image(tmp_path / "file", owner), new_graph()
    assert found is not None
    restored.restore(found[0])
    assert_has(restored, range(200, 400), is_flat=True)
    assert len(restored._state.residents.rows_of_user("ann")) == 20

"""Evicting, hiding, forgetting and purging, and which bytes are left."""

from __future__ import annotations

import time
from concurrent.futures import ThreadPoolExecutor

import numpy as np
import pytest

from storage.hot.columns import ROW_MASK, Int8Codes
from storage.hot.snapshot import SnapshotFolder, SnapshotOwner, SnapshotStamp
from storage.model import MemoryKind
from storage.vectors.linked_index import IndexFault, LabelIndex


def ids(*numbers):
    return [number.to_bytes(16, "big") for number in numbers]


@pytest.fixture
def ten(graph, resident, rng):
    """Ten residents and the bytes of their stored vectors."""
    hot = graph(dim=32)
    hot.insert([resident(n) for n in range(10)], rng.normal(size=(10, 32)))
    return hot, [hot.vector(resident(n).id).tobytes() for n in range(10)]


def in_rows(hot, needle):
    """Whether a row has the code of these bytes of a vector."""
    codes = Int8Codes(len(needle) // 4, 1)
    codes.put(np.array([0]), np.frombuffer(needle, np.float32)[np.newaxis, :])
    return codes.codes.tobytes() in hot._state.rows.codes.codes.tobytes()


@pytest.mark.parametrize("leave", ["evict", "hide", "forget"])
def test_a_removed_memory_is_in_no_search_and_is_counted_once(ten, leave):
    hot, _ = ten
    assert getattr(hot, leave)(ids(3)) == 1
    assert getattr(hot, leave)(ids(3)) == 0
    assert getattr(hot, leave)(ids(77)) == 0
    assert ids(3)[0] not in hot
    assert hot.get(ids(3)[0]) is None
    assert hot.vector(ids(3)[0]) is None
    assert ids(3)[0] not in {h.resident.id for h in hot.search(np.ones(32), 10)}
    assert len(hot) == 9


def test_hiding_keeps_the_bytes_of_the_slot_but_not_of_the_row(ten, saved):
    hot, stored = ten
    hot.hide(ids(3))
    assert stored[3] in saved(hot)
    assert not in_rows(hot, stored[3])
    assert hot.occupants(ids(3, 4, 77)) == set(ids(3, 4))


def test_bytes_in_a_deleted_slot_are_found_and_those_of_others_are_not_counted(ten):
    hot, stored = ten
    vectors = {ids(n)[0]: np.frombuffer(stored[n], np.float32) for n in (3, 4)}
    equal_of_another = {ids(77)[0]: vectors[ids(3)[0]]}
    assert hot.dead_copies(vectors) == 0
    hot.hide(ids(3))
    assert (hot.dead_copies(vectors), hot.dead_copies(equal_of_another)) == (1, 0)
    hot.forget(ids(3))
    assert hot.dead_copies(vectors) == 0


def test_forgetting_overwrites_slot_and_row(ten, saved):
    hot, stored = ten
    assert hot.forget(ids(3)) == 1
    image = saved(hot)
    assert [vector in image for vector in stored] == [n != 3 for n in range(10)]
    assert not in_rows(hot, stored[3])
    assert hot.occupants(ids(3)) == set()


def test_forgetting_overwrites_what_was_evicted_earlier(ten, saved):
    hot, stored = ten
    hot.evict(ids(2, 5))
    assert hot.forget(ids(5)) == 1
    image = saved(hot)
    assert (stored[2] in image, stored[5] in image) == (True, False)
    assert hot.occupants(ids(2, 5)) == set(ids(2))


def test_forgetting_overwrites_every_version_of_a_memory(ten, resident, rng, saved):
    hot, stored = ten
    hot.hide(ids(9))
    hot.insert([resident(3)], rng.normal(size=(1, 32)))
    newest = hot.vector(resident(3).id).tobytes()
    hot.forget(ids(3, 9))
    image = saved(hot)
    assert [v in image for v in (stored[3], stored[9], newest)] == [False, False, False]


def test_a_reused_slot_belongs_to_the_new_memory(graph, resident, rng, saved):
    hot = graph(dim=32, ceiling=10)
    hot.insert([resident(n) for n in range(10)], rng.normal(size=(10, 32)))
    stored = [hot.vector(resident(n).id).tobytes() for n in range(10)]
    hot.evict(ids(3))
    hot.insert([resident(20)], rng.normal(size=(1, 32)))
    assert stored[3] not in saved(hot)
    assert hot.occupants(ids(3, 20)) == set(ids(20))
    assert hot.forget(ids(3)) == 0
    assert ids(20)[0] in hot
    assert hot.stats().dead == 0


def test_exempt_kinds_are_hidden_and_forgotten_but_not_evicted(graph, resident, rng):
    hot = graph()
    kept = [resident(n, kind=MemoryKind.AGENT) for n in range(2)]
    hot.insert(kept, rng.normal(size=(2, 8)))
    assert hot.evict([r.id for r in kept]) == 0
    assert hot.hide([kept[0].id]) == 1
    assert hot.forget([kept[1].id]) == 1
    assert hot.stats().exempt == 0


def test_a_purge_reports_what_it_found_and_overwrites(ten, resident, rng, saved):
    hot, stored = ten
    hot.evict(ids(2))
    report = hot.purge(ids(1, 2, 77), rebuild=False)
    assert report.mode == "overwritten"
    assert report.slots == dict(zip(ids(1, 2, 77), [1, 1, 0], strict=True))
    assert report.vectors == dict(zip(ids(1, 2, 77), [1, 0, 0], strict=True))
    image = saved(hot)
    assert (stored[1] in image, stored[2] in image, stored[3] in image) == (False, False, True)


def test_a_purge_with_rebuild_leaves_no_dead_slot(ten, saved):
    hot, stored = ten
    hot.evict(ids(2))
    assert hot.purge(ids(1, 2), rebuild=True).mode == "rebuilt"
    assert (hot.stats().dead, hot.stats().rebuilds_total) == (0, 1)
    assert hot.occupants(ids(*range(10))) == set(ids(0, *range(3, 10)))
    image = saved(hot)
    assert [vector in image for vector in stored] == [n not in (1, 2) for n in range(10)]


def test_a_purge_that_finds_nothing_touches_nothing(ten):
    hot, _ = ten
    assert hot.purge(ids(50), rebuild=True).mode == "untouched"
    assert hot.stats().rebuilds_total == 0


def test_a_purge_can_empty_the_graph(ten, resident, rng):
    hot, _ = ten
    hot.purge(ids(*range(10)), rebuild=True)
    assert (len(hot), hot.search(np.ones(32), 5)) == (0, [])
    hot.insert([resident(1)], rng.normal(size=(1, 32)))
    assert len(hot.search(np.ones(32), 5)) == 1


@pytest.fixture
def large(monkeypatch):
    """Every index counts as too large for a copy."""
    monkeypatch.setattr("storage.hot.purge.COPIED_SLOTS", 0)


def test_after_a_purge_of_many_the_vectors_are_scanned_until_a_rebuild(graph, resident, rng, saved):
    hot = graph(dim=32, exact_limit=0)
    vectors = rng.normal(size=(801, 32)).astype(np.float32)
    hot.insert([resident(n) for n in range(800)], vectors[:800])
    stored = [hot.vector(one).tobytes() for one in ids(*range(300))]

    def found():
        return [hot.search(vector, 1)[0].resident.id for vector in vectors[790:]]

    assert hot.purge(ids(*range(290)), rebuild=False).mode == "overwritten"
    hot.insert([resident(800)], vectors[800:])

    assert [hot.vector(one) is not None for one in ids(289, 290)] == [False, True]
    assert not hot.occupants(ids(*range(290)))
    assert (found(), hot.serving().name) == (ids(*range(790, 801)), "scan")
    assert hot.needs_rebuild()
    hot.rebuild()
    assert (found(), hot.serving().name) == (ids(*range(790, 801)), "graph")
    image = saved(hot)
    assert [vector in image for vector in stored] == [False] * 290 + [True] * 10


@pytest.mark.parametrize(("gap_s", "method"), [(600, "scan"), (0, "graph")])
def test_large_purges_count_together_if_they_follow_each_other(
    graph, resident, rng, monkeypatch, gap_s, method
):
    monkeypatch.setattr("storage.hot.purge.BULK_GAP_S", gap_s)
    hot = graph(dim=8)
    hot.insert([resident(n) for n in range(1_500)], rng.normal(size=(1_500, 8)))
    hot.purge(ids(*range(70)), rebuild=False)
    assert hot.serving().name == "graph"
    hot.purge(ids(*range(70, 140)), rebuild=False)
    assert (hot.serving().name, hot.is_deleting_in_bulk()) == (method, gap_s > 0)
    assert not hot.occupants(ids(*range(140)))


def test_a_purge_of_many_during_a_rebuild_leaves_no_vector(graph, resident, rng, saved):
    hot = graph(dim=32)
    hot.insert([resident(n) for n in range(600)], rng.normal(size=(600, 32)))
    stored = [hot.vector(one).tobytes() for one in ids(*range(600))]
    many, purges = ids(*range(300)), []
    hot.hide(many)

    hot.rebuild(lambda: purges.append(hot.purge(many, rebuild=False).mode))

    image = saved(hot)
    assert [vector in image for vector in stored] == [False] * 300 + [True] * 300
    assert (purges[:2], hot.needs_rebuild()) == (["overwritten", "untouched"], False)


def test_a_purge_of_many_rebuilds_a_large_index(large, graph, resident, rng, saved):
    hot = graph(dim=32, exact_limit=0)
    vectors = rng.normal(size=(300, 32)).astype(np.float32)
    hot.insert([resident(n) for n in range(300)], vectors)
    stored = [hot.vector(one).tobytes() for one in ids(*range(300))]

    assert hot.purge(ids(*range(290)), rebuild=False).mode == "rebuilt"

    image = saved(hot)
    assert [vector in image for vector in stored] == [False] * 290 + [True] * 10
    found = [hot.search(vector, 1)[0].resident.id for vector in vectors[290:]]
    assert (found, hot.stats().dead) == (ids(*range(290, 300)), 0)


def test_a_purge_of_many_takes_the_rebuild_that_runs(large, graph, resident, rng):
    hot = graph(dim=32)
    hot.insert([resident(n) for n in range(600)], rng.normal(size=(600, 32)))
    many, purges = ids(*range(300)), []
    hot.hide(many[1:])

    with ThreadPoolExecutor(1) as pool:

        def check():
            if not purges:
                purges.append(pool.submit(hot.purge, many, rebuild=False))
                while many[0] in hot:
                    time.sleep(0.001)

        hot.rebuild(check)
        assert purges[0].result(timeout=20).mode == "overwritten"
    assert (hot.stats().rebuilds_total, hot.occupants(many)) == (1, set())


def test_a_purge_whose_rebuild_is_cancelled_can_be_repeated(large, graph, resident, rng):
    hot = graph(dim=32)
    hot.insert([resident(n) for n in range(200)], rng.normal(size=(200, 32)))
    many = ids(*range(100))

    def cancel():
        raise InterruptedError

    with pytest.raises(InterruptedError):
        hot.purge(many, rebuild=False, check=cancel)
    assert (len(hot), hot.occupants(many)) == (100, set(many))
    assert (hot.purge(many, rebuild=False).mode, hot.occupants(many)) == ("rebuilt", set())


def test_more_than_a_third_dead_asks_for_a_rebuild(ten):
    hot, _ = ten
    hot.hide(ids(0, 1, 2))
    assert not hot.needs_rebuild()
    hot.hide(ids(3, 4, 5))
    assert hot.needs_rebuild()
    hot.rebuild()
    assert not hot.needs_rebuild()
    assert sorted(h.resident.id for h in hot.search(np.ones(32), 10)) == ids(6, 7, 8, 9)


def test_a_cancelled_rebuild_leaves_the_old_graph_serving(ten):
    hot, _ = ten
    hot.hide(ids(0))

    def cancel():
        raise InterruptedError

    with pytest.raises(InterruptedError):
        hot.rebuild(cancel)
    assert (hot.stats().rebuilds_total, len(hot.search(np.ones(32), 10))) == (0, 9)
    hot.rebuild()
    assert (hot.stats().rebuilds_total, hot.stats().dead) == (1, 0)


def test_a_failed_rebuild_leaves_the_old_graph_serving(ten, resident, rng, monkeypatch):
    hot, _ = ten
    hot.hide(ids(0))
    with monkeypatch.context() as patch:
        patch.setattr(LabelIndex, "add", _raise_fault)
        with pytest.raises(IndexFault):
            hot.rebuild()
    assert len(hot.search(np.ones(32), 10)) == 9
    assert hot.occupants(ids(0)) == set(ids(0))
    hot.insert([resident(30)], rng.normal(size=(1, 32)))
    hot.rebuild()
    assert len(hot.search(np.ones(32), 10)) == 10


def _raise_fault(*_args):
    raise IndexFault


def test_a_large_insert_waits_for_no_rebuild_and_reuses_no_slot(graph, resident, rng):
    hot = graph(dim=16, exact_limit=0)
    hot.insert([resident(n) for n in range(300)], rng.normal(size=(300, 16)))
    hot.evict(ids(*range(160)))
    hot.insert([resident(n) for n in range(300, 400)], rng.normal(size=(100, 16)))
    assert (hot.stats().rebuilds_total, hot.stats().dead) == (0, 160)
    found = {h.resident.id for h in hot.search(rng.normal(size=16), 1_000)}
    assert found == set(ids(*range(160, 400)))


def test_labels_name_their_rows_through_reuse_growth_rebuild_and_restore(
    graph, resident, rng, tmp_path
):
    hot = graph(exact_limit=0)
    seen: dict[int, bytes] = {}

    def check(number):
        for record in hot.residents():
            entry = hot._state.residents.get(record.id)
            assert entry.label & ROW_MASK == entry.row
            assert seen.setdefault(entry.label, record.id) == record.id
        assert hot.faulty([record.id for record in hot.residents()]) == []
        assert hot.orphaned_labels(drop=False) == 0
        vector = hot.vector(ids(number)[0])
        assert hot.search(vector, 1)[0].resident.id == ids(number)[0]

    hot.insert([resident(n) for n in range(900)], rng.normal(size=(900, 8)))
    check(5)
    hot.evict(ids(*range(0, 900, 7)))
    hot.insert([resident(n) for n in range(900, 950)], rng.normal(size=(50, 8)))
    check(949)
    hot.insert([resident(n) for n in range(950, 1_300)], rng.normal(size=(350, 8)))
    assert hot.stats().capacity == 2_048
    check(1_299)
    hot.forget(ids(*range(1, 900, 7)))
    hot.rebuild()
    check(1_000)
    folder = SnapshotFolder(tmp_path, SnapshotOwner(b"n" * 16, "m", 8, 1))
    folder.write(hot, SnapshotStamp("7", 1, 0, 0, 0))
    again = graph(exact_limit=0)
    again.restore(folder.read()[0])
    hot = again
    hot.insert([resident(n) for n in range(1_300, 1_360)], rng.normal(size=(60, 8)))
    check(1_359)


@pytest.fixture
def during_a_build(monkeypatch):
    """Run something once, right after the first rows went into the index being built."""

    def arrange(hot, write):
        add = LabelIndex.add
        pending = [write]

        def add_and_write(index, *args):
            add(index, *args)
            if index is not hot._state.index and pending:
                pending.pop()()

        monkeypatch.setattr(LabelIndex, "add", add_and_write)

    return arrange


def test_writes_during_a_rebuild_are_replayed(graph, resident, rng, saved, during_a_build):
    hot = graph(dim=32, exact_limit=0)
    hot.insert([resident(n) for n in range(600)], rng.normal(size=(600, 32)))
    stored = {n: hot.vector(resident(n).id).tobytes() for n in (1, 2, 3)}

    def write():
        hot.forget(ids(1))
        hot.evict(ids(2))
        hot.insert([resident(3, content="new"), resident(700)], rng.normal(size=(2, 32)))
        assert hot.occupants(ids(1)) == set(ids(1))

    during_a_build(hot, write)
    hot.rebuild()
    found = {h.resident.id for h in hot.search(np.ones(32), 1_000)}
    assert found == set(ids(0, *range(3, 600), 700))
    for number in (3, 700):
        assert hot.search(hot.vector(ids(number)[0]), 1)[0].resident.id == ids(number)[0]
    assert hot.get(ids(3)[0]).content == "new"
    image = saved(hot)
    assert [vector in image for vector in stored.values()] == [False, False, False]
    assert hot.occupants(ids(1, 2)) == set()


def test_a_purge_does_not_wait_for_the_end_of_a_rebuild(graph, resident, rng):
    hot = graph(dim=32)
    hot.insert([resident(n) for n in range(600)], rng.normal(size=(600, 32)))
    purges, modes = [], []

    with ThreadPoolExecutor(1) as pool:

        def check():
            """Purge while a part of the new index is built, and await that before the next part."""
            if purges:
                modes.append(purges[0].result(timeout=20).mode)
            elif hot._state.shadow.index.live:
                purges.append(pool.submit(hot.purge, ids(1), rebuild=False))
                while ids(1)[0] in hot:
                    time.sleep(0.001)

        hot.rebuild(check)
    assert set(modes) == {"overwritten"}
    assert hot.occupants(ids(1)) == set()


@pytest.mark.slow
def test_a_graph_grows_while_it_is_rebuilt(graph, resident, rng, saved, during_a_build):
    hot = graph(dim=32)
    hot.insert([resident(n) for n in range(1_000)], rng.normal(size=(1_000, 32)))
    gone = hot.vector(ids(1)[0]).tobytes()
    more = rng.normal(size=(1_500, 32)).astype(np.float32)

    def write():
        hot.forget(ids(1))
        hot.insert([resident(2_000 + n) for n in range(1_500)], more)

    during_a_build(hot, write)
    hot.rebuild()
    assert (len(hot), hot.stats().dead) == (2_499, 0)
    found = [hot.search(vector, 1)[0].resident.id for vector in more[::300]]
    assert found == ids(*range(2_000, 3_500, 300))
    assert not in_rows(hot, gone)
    assert gone not in saved(hot)


@pytest.mark.slow
def test_few_more_labels_are_remembered_than_there_are_dead_slots(graph, resident, rng):
    hot = graph(ceiling=40)
    for start in range(0, 4_000, 40):
        numbers = range(start, start + 40)
        hot.insert([resident(n) for n in numbers], rng.normal(size=(40, 8)))
        hot.hide(ids(start))
    assert len(hot._state.index._dead_ids) <= 2 * hot.stats().dead + 1_024


def test_idle_memories_are_planned_coldest_first_without_exempt_kinds(graph, resident, rng, clock):
    hot = graph(idle_ms=1_000, batch=2)
    for number in range(4):
        clock.ms += 10
        kind = MemoryKind.BEACON if number == 0 else MemoryKind.CELL
        hot.insert([resident(number, kind=kind)], rng.normal(size=(1, 8)))
    assert hot.plan_eviction(clock.ms + 900) == []
    assert hot.plan_eviction(clock.ms + 2_000) == ids(1, 2)
    hot.touch(ids(1, 99), clock.ms + 1_500)
    assert hot.plan_eviction(clock.ms + 2_000) == ids(2, 3)

"""What `LabelIndex` adds to hnswlib."""

from __future__ import annotations

import numpy as np
import pytest

from storage.hot.settings import HotSettings
from storage.vectors.linked_index import IndexFault, LabelIndex, unit_rows


@pytest.fixture
def five(rng):
    """An index with labels 0 to 4, of which 0 and 1 are dead."""
    index = LabelIndex(8, 10, HotSettings())
    index.add(range(5), rng.normal(size=(5, 8)).astype(np.float32))
    index.mark_deleted(0, b"zero")
    index.mark_deleted(1, b"one")
    return index


def query(rng):
    return rng.normal(size=8).astype(np.float32)


def test_k_above_the_live_count_returns_all(five, rng):
    assert sorted(five.nearest(query(rng), 10, 64).tolist()) == [2, 3, 4]


def test_k_above_ef_returns_k(rng):
    index = LabelIndex(8, 200, HotSettings())
    index.add(range(200), rng.normal(size=(200, 8)).astype(np.float32))
    assert len(index.nearest(query(rng), 150, 10)) == 150


def test_cosines_are_right_whatever_was_searched_before(rng):
    vectors = unit_rows(rng.normal(size=(50, 8)), 8)
    index = LabelIndex(8, 50, HotSettings())
    labels = range(1, 51)  # 0 marks a free row
    index.add(labels, vectors)
    searched, other = vectors[:2]
    index.nearest(searched, 5, 10)
    for unit in (searched, other):
        expected = dict(zip(labels, vectors @ unit, strict=True))
        assert index.cosines(labels, unit) == pytest.approx(expected, abs=1e-6)


def test_an_empty_index_has_no_neighbours(rng):
    assert LabelIndex(8, 10, HotSettings()).nearest(query(rng), 5, 64) is None


def test_unreachable_neighbours_return_none(five, rng):
    five.live = 4
    assert five.nearest(query(rng), 4, 64) is None


def test_dead_slots_are_counted_and_found_by_memory(five):
    assert (five.live, five.dead) == (3, 2)
    assert (five.dead_slots(b"zero"), five.dead_slots(b"one"), five.dead_slots(b"?")) == (
        [0],
        [1],
        [],
    )


def test_looking_up_a_dead_slot_does_not_restore_it(five, rng):
    five.dead_slots(b"zero")
    assert 0 not in five.nearest(query(rng), 10, 64)


def test_inserts_take_new_slots_and_dead_ones_only_at_the_limit(five, rng):
    five.limit = 12
    five.add(range(5, 12), rng.normal(size=(7, 8)).astype(np.float32))
    assert (five.live, five.dead, five.capacity) == (10, 2, 12)
    assert (five.dead_slots(b"zero"), five.dead_slots(b"one")) == ([0], [1])
    five.add([12, 13], rng.normal(size=(2, 8)).astype(np.float32))
    assert (five.live, five.dead, five.capacity) == (12, 0, 12)
    assert (five.dead_slots(b"zero"), five.dead_slots(b"one")) == ([], [])


def test_an_index_doubles_while_it_keeps_what_it_has(rng):
    index = LabelIndex(8, 4, HotSettings(ceiling=30, spare_slots=0))
    vectors = rng.normal(size=(30, 8)).astype(np.float32)
    capacities = []
    for label in range(30):
        index.add([label], vectors[label : label + 1])
        capacities.append(index.capacity)
    assert sorted(set(capacities)) == [4, 8, 16, 30]
    np.testing.assert_array_equal(index.vectors(range(30)), vectors)


def test_a_full_index_takes_as_many_as_are_dead(rng):
    index = LabelIndex(8, 3, HotSettings(ceiling=3, spare_slots=0))
    index.add(range(3), rng.normal(size=(3, 8)).astype(np.float32))
    index.mark_deleted(1, b"one")
    index.add([3], rng.normal(size=(1, 8)).astype(np.float32))
    assert sorted(index.nearest(query(rng), 3, 64).tolist()) == [0, 2, 3]


def test_erased_dead_slots_belong_to_no_memory(five):
    assert (five.erase_dead_slots([b"zero"]), five.erase_dead_slots([b"zero"])) == (1, 0)
    assert (five.live, five.dead, five.dead_slots(b"zero")) == (3, 2, [])


def test_dead_slots_of_many_memories_are_erased_on_several_threads(rng):
    index = LabelIndex(8, 60, HotSettings())
    index.add(range(60), rng.normal(size=(60, 8)).astype(np.float32), threads=2)
    for label in range(40):
        index.mark_deleted(label, b"x%d" % (label // 2))
    assert index.erase_dead_slots([b"x%d" % n for n in range(15)] + [b"?"], threads=2) == 15
    assert (index.live, index.dead) == (20, 40)
    assert [index.dead_slots(b"x%d" % n) for n in (14, 15)] == [[], [30, 31]]
    assert sorted(index.nearest(query(rng), 20, 64).tolist()) == list(range(40, 60))


def test_vectors_are_copied_as_they_were_given(five, rng):
    vectors = rng.normal(size=(2, 8)).astype(np.float32)
    five.add([7, 8], vectors)
    np.testing.assert_array_equal(five.vectors([8, 7]), vectors[::-1])
    assert five.vectors([]).shape == (0, 8)


@pytest.mark.parametrize("label", [0, 99], ids=["dead", "unknown"])
def test_a_label_that_is_not_live_has_no_vector(five, label):
    assert five.vector(label) is None
    with pytest.raises(IndexFault):
        five.vectors([2, label])


def test_no_vector_is_ever_found_under_a_dead_label_after_much_reuse(rng):
    index = LabelIndex(8, 20, HotSettings(ceiling=20, spare_slots=0))
    index.add(range(20), rng.normal(size=(20, 8)).astype(np.float32))
    living = list(range(20))
    for label in range(20, 220):
        gone = living.pop(int(rng.integers(20)))
        index.mark_deleted(gone, b"x%d" % gone)
        if label % 3 == 0:
            index.erase_dead_slots([b"x%d" % gone])
        index.add([label], rng.normal(size=(1, 8)).astype(np.float32))
        living.append(label)
        found = index.nearest(query(rng), 10, 64).tolist()
        assert len(set(found)) == 10
        assert set(found) <= set(living)

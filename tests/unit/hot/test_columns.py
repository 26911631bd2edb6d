"""Rows and the labels that name them."""

from __future__ import annotations

import numpy as np
import pytest

from storage.hot.columns import FREE, ROW_MASK, Rows, label_of


@pytest.fixture
def rows(rng):
    """Room for eight, of which the first four are taken by serials 1 to 4."""
    made = Rows(4, 8)
    put(made, rng, 1, 4)
    return made


def put(rows, rng, serial, count):
    labels = [label_of(serial + n, row) for n, row in enumerate(rows.next_free(count))]
    vectors = rng.normal(size=(count, 4)).astype(np.float32)
    rows.put(labels, vectors / np.linalg.norm(vectors, axis=1, keepdims=True))
    return labels


def test_a_label_names_its_row_and_rises_with_every_write():
    labels = [label_of(1, 9), label_of(2, 0), label_of(3, ROW_MASK)]
    assert [label & ROW_MASK for label in labels] == [9, 0, ROW_MASK]
    assert labels == sorted(labels)
    assert label_of(2**36 - 1, ROW_MASK) < 2**63


def test_freed_rows_are_taken_first(rows, rng):
    rows.clear(1)
    rows.clear(3)
    assert rows.next_free(0) == []
    assert rows.next_free(3) == [3, 1, 4]
    assert [label & ROW_MASK for label in put(rows, rng, 5, 3)] == [3, 1, 4]
    assert (rows.next_free(1), rows.used) == ([5], 5)


def test_a_row_has_its_latest_label_only(rows, rng):
    old = int(rows.labels[2])
    rows.clear(2)
    assert not rows.are_live(np.array([old])).any()
    (new,) = put(rows, rng, 5, 1)
    assert new & ROW_MASK == old & ROW_MASK
    assert rows.are_live(np.array([old, new])).tolist() == [False, True]


def test_a_label_beyond_the_capacity_is_not_live(rows):
    live = label_of(1, 0)
    same_serial_beyond = label_of(1, rows.capacity)
    labels = np.array([live, same_serial_beyond, label_of(1, ROW_MASK), label_of(2**35, 0)])
    assert rows.are_live(labels).tolist() == [True, False, False, False]


def test_live_labels_are_those_of_used_rows(rows):
    rows.clear(0)
    assert rows.live_labels().tolist() == [label_of(serial, serial - 1) for serial in (2, 3, 4)]


def test_restored_labels_leave_the_rows_between_them_free(rng):
    rows = Rows(4, 8)
    rows.restore(np.array([label_of(7, 5), label_of(9, 1)]))
    assert (rows.used, sorted(rows.next_free(4))) == (6, [0, 2, 3, 4])
    assert rows.labels[[1, 5]].tolist() == [label_of(9, 1), label_of(7, 5)]


def test_all_columns_grow_and_keep_what_they_hold(rows):
    before = rows.labels.copy()
    rows.heat[3], rows.last_ms[3], rows.evictable[3], rows.places[3] = 1.5, 9, True, 2
    code = rows.codes.codes[3].copy()
    rows.grow(20)
    assert rows.capacity == 20
    assert rows.labels.tolist() == before.tolist() + [FREE] * 12
    assert (rows.codes.codes[3] == code).all()
    assert rows.codes.scales.tolist()[4:] == [0.0] * 16
    assert (rows.heat[3], rows.last_ms[3], rows.evictable[3], rows.places[3]) == (1.5, 9, True, 2)


def test_the_table_grows_for_as_many_rows_as_are_asked_for(rows, rng):
    rows.clear(1)
    assert rows.next_free(30) == [1, *range(4, 33)]
    assert rows.capacity >= 33


def test_an_array_that_is_still_in_use_keeps_its_bytes_while_the_table_grows(rows):
    held = rows.labels
    before = held.tolist()
    rows.grow(20)
    rows.labels[0] = 77
    assert (held.tolist(), rows.labels[0]) == (before, 77)

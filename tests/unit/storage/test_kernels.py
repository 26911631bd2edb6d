"""The inner loops of searches agree with plain Python, compiled or not."""

import sys
from collections import Counter

import numpy as np
import pytest

from storage.vectors import compiled
from storage.vectors.codes import estimate_cosines
from storage.words.best import Lists, best_documents, descending, spans


@pytest.mark.usefixtures("either_search")
@pytest.mark.parametrize("dimension", [1, 200, 1_536])
def test_cosines_are_the_scaled_products_of_the_chosen_rows(dimension):
    rng = np.random.default_rng(1)
    codes = rng.integers(-127, 128, (300, dimension), np.int8)
    scales, unit = rng.random(300, np.float32) / 127, rng.random(dimension, np.float32)
    codes.flags.writeable = unit.flags.writeable = False
    rows = rng.integers(0, 300, 500)[::2]
    expected = codes[rows].astype(float) @ unit * scales[rows]
    assert estimate_cosines(codes, scales, rows, unit) == pytest.approx(expected, abs=1e-4)
    assert estimate_cosines(codes, scales, rows[:0], unit).tolist() == []
    with pytest.raises(IndexError):
        estimate_cosines(codes, scales, np.append(rows, 300), unit)


@pytest.mark.usefixtures("either_search")
def test_the_best_documents_leave_out_erased_ones_and_prefer_the_first_of_equals():
    rng = np.random.default_rng(2)
    starts, stops = np.array([0, 900, 5, 2_000]), np.array([800, 2_000, 5, 2_010])
    weights = np.array([1, 0.5, 2, 4], np.float32)
    for size, count in ((500, 20), (1, 5), (400_000, 300), (50, 50)):
        documents = rng.integers(0, size + 1, 2_010, np.int32)  # `size` is an erased one
        impacts = rng.integers(0, 3, 2_010, np.uint8)
        sums = Counter()
        for start, stop, weight in zip(starts, stops, weights, strict=True):
            for at in range(start, stop):
                sums[documents[at]] += weight * impacts[at] * (documents[at] < size)
        expected = sorted((+sums).items(), key=lambda each: (-each[1], each[0]))[:count]
        lists = Lists(documents, impacts, starts, stops)
        for least in (0.0, float(expected[len(expected) // 2][1])):
            found = best_documents(size, lists, weights, count, least)
            assert [*zip(*found, strict=True)] == [x for x in expected if x[1] >= least]


@pytest.mark.usefixtures("either_search")
@pytest.mark.parametrize("document", [11, -500, 2**31 - 1])
def test_a_damaged_posting_is_an_error_and_spoils_no_later_search(document):
    documents, impacts = np.array([3, document], np.int32), np.ones(2, np.uint8)
    lists, weights = Lists(documents, impacts, np.array([0]), np.array([2])), np.ones(1, np.float32)
    with pytest.raises(IndexError):
        best_documents(10, lists, weights, 5)
    found, sums = best_documents(10, lists._replace(stops=np.array([1])), weights, 5)
    assert (found.tolist(), sums.tolist()) == ([3], [1.0])


@pytest.mark.usefixtures("either_search")
def test_spans_are_those_of_the_first_equal_key_and_tell_which_documents_have_a_term():
    known, offsets = np.array([-5, 2, 2, 9]), np.array([0, 2, 5, 5, 6])
    starts, stops = spans(known, offsets, np.array([9, 2, -7, 3, 10, -5]))
    assert (stops - starts).tolist() == [1, 3, 0, 0, 0, 2]
    lists = Lists(np.array([0, 4, 0, 1, 4, 1], np.int32), np.ones(6, np.uint8), starts, stops)
    held = lists.held_by(np.array([4, 1, 3]))
    assert [each.nonzero()[0].tolist() for each in held] == [[1, 5], [0, 1], []]
    assert np.diff(spans(known[:0], offsets[:1], known), axis=0).tolist() == [[0] * 4]


@pytest.mark.usefixtures("either_search")
@pytest.mark.parametrize("count", [0, 7, 1_000, 2_000])
def test_descending_is_a_stable_sort(count):
    values = np.array([-np.inf, -2.5, -1e-9, 0, 1e-9, 0.5, 3, np.inf], np.float32)
    scores = np.random.default_rng(3).choice(values, 1_000)
    assert descending(scores, count).tolist() == np.argsort(-scores, kind="stable")[:count].tolist()


def test_searches_keep_numpy_where_nothing_can_be_compiled(monkeypatch, caplog):
    monkeypatch.setattr(compiled, "kernels", None)
    monkeypatch.delitem(sys.modules, "storage.vectors.kernels", raising=False)
    monkeypatch.setitem(sys.modules, "numba", None)
    compiled.load.__wrapped__()
    assert compiled.kernels is None
    assert "MemoryDenyWriteExecute=no" in caplog.text


def test_searches_keep_numpy_where_numba_is_told_not_to_compile(monkeypatch, caplog):
    monkeypatch.setattr(compiled, "kernels", None)
    monkeypatch.setattr("numba.config.DISABLE_JIT", 1)
    compiled.load.__wrapped__()
    assert compiled.kernels is None
    assert "NUMBA_DISABLE_JIT" in caplog.text

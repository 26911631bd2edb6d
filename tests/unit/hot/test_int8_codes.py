"""Int8 codes: errors of their cosines, and cleared rows."""

from __future__ import annotations

import numpy as np
import pytest

from storage.hot.columns import Int8Codes
from storage.kernels.vectors import cosines
from tests.support.hits import table_of


def units(rng, count, dim):
    vectors = rng.normal(size=(count, dim)).astype(np.float32)
    return vectors / np.linalg.norm(vectors, axis=1, keepdims=True)


def coded(vectors):
    codes = Int8Codes(vectors.shape[1], len(vectors))
    codes.put(np.arange(len(vectors)), vectors)
    return codes


@pytest.mark.parametrize("dim", [1, 3, 8, 64, 256, 1_536])
def test_approximate_cosines_of_any_rows_are_within_a_hundredth(rng, dim):
    vectors = units(rng, 2_000, dim)
    vectors[:dim] = np.eye(dim)
    codes, rows = coded(vectors), rng.permutation(2_000)
    table = table_of(2_000, codes=codes.codes, scales=codes.scales)
    for query in units(rng, 10, dim):
        errors = np.abs(cosines(table, rows, query) - vectors[rows] @ query)
        assert errors.max() < (0.006 if dim >= 256 else 0.01)
    assert cosines(table, np.array([1_999]), vectors[-1]).tolist() == [1]


def test_a_cleared_row_is_zero_and_its_neighbours_are_not(rng):
    codes = coded(units(rng, 3, 16))
    codes.clear(1)
    assert codes.codes.any(axis=1).tolist() == [True, False, True]
    assert (codes.scales > 0).tolist() == [True, False, True]


def test_a_zero_vector_has_a_zero_code(rng):
    codes = coded(np.zeros((1, 16), np.float32))
    assert (codes.codes.any(), codes.scales[0]) == (False, 0)
    assert not codes.matches(0, units(rng, 1, 16)[0])


def test_a_vector_matches_only_its_own_code(rng):
    vectors = units(rng, 50, 32)
    codes = coded(vectors)
    assert all(codes.matches(row, vector) for row, vector in enumerate(vectors))
    assert not any(codes.matches(row, vectors[row - 1]) for row in range(50))
    assert not codes.matches(0, np.zeros(32, np.float32))

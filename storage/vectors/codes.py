"""Compares a query with int8 codes, in the hot graph and in the cold index."""

from __future__ import annotations

from typing import Final

import numpy as np
from numpy.typing import NDArray

from storage.vectors import compiled

PRODUCT_BYTES: Final = 128 << 10
"""Size of the float32 codes that NumPy multiplies at a time, so that they stay in the cache."""


def estimate_cosines(
    codes: NDArray[np.int8],
    scales: NDArray[np.float32],
    rows: NDArray[np.intp],
    unit: NDArray[np.float32],
) -> NDArray[np.float32]:
    """The cosines of these rows to a unit vector, within 0.01. Raises IndexError."""
    found = np.empty(len(rows), np.float32)
    if compiled.kernels is not None:
        rows, unit = np.ascontiguousarray(rows, np.intp), np.ascontiguousarray(unit, np.float32)
        compiled.kernels.cosines(codes, scales, rows, unit, found)
        return found
    step = max(1, PRODUCT_BYTES // unit.nbytes)
    for start in range(0, len(rows), step):
        part = slice(start, start + step)
        np.dot(codes.take(rows[part], axis=0).astype(np.float32), unit, out=found[part])
    found *= scales[rows]
    return found

"""Sign bits of vectors, which `storage/kernels/vectors.py` scans.

The bits are stored as one array per 64 components, so that a scan runs over contiguous words.
"""

from __future__ import annotations

from typing import Final

import numpy as np
from numpy.typing import NDArray

WORD: Final = 64
MIN_DIMENSION: Final = 128
"""Vectors with fewer components have too few bits to rank by."""
CENTRE_ROWS: Final = 1_024
"""Vectors from which the medians are estimated."""


def words_of(dimension: int) -> int:
    """The number of 64-bit words of a vector's sign bits."""
    return -(-dimension // WORD)


def centre_of(vectors: NDArray[np.float32]) -> NDArray[np.float32]:
    """The median of each component of vectors of shape (n, dim)."""
    centre: NDArray[np.float32] = np.sort(vectors, axis=0)[len(vectors) // 2].copy()
    return centre


def encode(vectors: NDArray[np.float32], centre: NDArray[np.float32]) -> NDArray[np.uint64]:
    """The sign bits of vectors of shape (n, dim), of shape (words, n)."""
    bits = np.zeros((len(vectors), WORD * words_of(len(centre))), np.bool_)
    np.greater(vectors, centre, out=bits[:, : len(centre)])
    return np.packbits(bits, axis=1).view(np.uint64).T

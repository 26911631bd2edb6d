"""Sign bits of vectors, and the scan that finds the rows with the most similar ones.

One bit per component says whether it is above that component's median. The Hamming distance between
two such codes estimates their angle (Charikar, "Similarity estimation techniques from rounding
algorithms", STOC 2002) well enough to pick a short list, which the caller then compares exactly.

The bits are stored as one array per 64 components, so that NumPy's XOR and population count run
over contiguous words. At 256 and 384 dimensions that is as fast as the kernels of faiss and faster
than SimSIMD's; at 1,536 it takes 1.6 times as long as faiss.
"""

from __future__ import annotations

import math
from typing import Final

import numpy as np
from numpy.typing import NDArray

WORD: Final = 64
MIN_DIMENSION: Final = 128
"""Vectors with fewer components have too few bits to rank by."""
BLOCK: Final = 1 << 15
"""Rows compared at a time, so that the intermediate arrays stay in the CPU's cache."""
CENTRE_ROWS: Final = 1_024
"""Vectors from which the medians are estimated."""
SHORT_LIST: Final = 3.0
"""The short list has this many rows times the square root of the number of rows scanned."""
MIN_SHORT_LIST: Final = 512
SAMPLED: Final = 48
"""Rows of the short list that are expected in the sample from which its bound is estimated."""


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


def distances(signs: NDArray[np.uint64], query: NDArray[np.uint64]) -> NDArray[np.uint16]:
    """The Hamming distances of codes of shape (words, n) to one of shape (words, 1)."""
    words, count = signs.shape
    found = np.zeros(count, np.uint16)
    differing = np.empty(min(count, BLOCK), np.uint64)
    total, ones = np.empty((2, len(differing)), np.uint8)
    for start in range(0, count, BLOCK):
        part = found[start : start + BLOCK]
        if len(part) < len(differing):
            differing, total, ones = differing[: len(part)], total[: len(part)], ones[: len(part)]
        for word in range(words):  # a byte holds the sum of three words, and bytes add fastest
            np.bitwise_xor(signs[word, start : start + BLOCK], query[word], out=differing)
            if word % 3:
                total += np.bitwise_count(differing, out=ones)
            else:
                np.bitwise_count(differing, out=total)
            if word % 3 == 2 or word == words - 1:
                part += total
    return found


def short_list_size(rows: int, wanted: int) -> int:
    """How many of `rows` rows to compare exactly for the `wanted` nearest."""
    return max(MIN_SHORT_LIST, 4 * wanted, round(SHORT_LIST * math.sqrt(rows)))


def nearest(found: NDArray[np.uint16], count: int) -> NDArray[np.intp]:
    """The positions of at least the `count` smallest distances, in ascending position."""
    step = max(count // SAMPLED, 1)
    sample = found[::step]
    if count // step >= len(sample):
        return np.arange(len(found))
    near = np.flatnonzero(found <= np.partition(sample, count // step)[count // step])
    if len(near) < count:
        near = np.flatnonzero(found <= np.partition(found, count - 1)[count - 1])
    return near

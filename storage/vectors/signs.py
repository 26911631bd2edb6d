"""Sign bits of vectors, and the scan that finds the rows with the most similar ones.

One bit per component says whether it is above that component's median. The Hamming distance between
two such codes estimates their angle (Charikar, "Similarity estimation techniques from rounding
algorithms", STOC 2002) well enough to pick a short list, which the caller then compares exactly.

Only the components in which the query is far from the median are counted. The others are mostly
noise: on real text, leaving them out finds as many neighbours with half the short list.

The bits are stored as one array per 64 components, so that the bit operations run over
contiguous words. The kernels of faiss and SimSIMD cannot leave out components, and SimSIMD's is
slower.
"""

from __future__ import annotations

import math
from typing import Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from storage.vectors import compiled

WORD: Final = 64
MIN_DIMENSION: Final = 128
"""Vectors with fewer components have too few bits to rank by."""
BLOCK: Final = 1 << 15
"""Rows compared at a time, so that the intermediate arrays stay in the CPU's cache."""
CENTRE_ROWS: Final = 1_024
"""Vectors from which the medians are estimated."""
COUNTED: Final = 5 / 8
"""The share of the components that a distance counts."""
SHORT_LIST: Final = 1.4
"""The short list has this many rows times the square root of the number of rows scanned."""
MIN_SHORT_LIST: Final = 400
SAMPLED: Final = 48
"""Rows of the short list that are expected in the sample from which its bound is estimated."""


Distances = NDArray[np.unsignedinteger]


class Probe(NamedTuple):
    """A query's sign bits, and a mask of those that count; both of shape (words,)."""

    bits: NDArray[np.uint64]
    mask: NDArray[np.uint64]
    counted: int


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


def probe(unit: NDArray[np.float32], centre: NDArray[np.float32]) -> Probe:
    """The probe for a query of shape (dim,)."""
    offsets = unit - centre
    counted = round(COUNTED * len(offsets))
    bits = np.zeros((2, WORD * words_of(len(centre))), np.bool_)
    np.greater(offsets, 0, out=bits[0, : len(centre)])
    bits[1, np.abs(offsets).argsort()[-counted:]] = True
    packed = np.packbits(bits, axis=1).view(np.uint64)
    return Probe(packed[0], packed[1], counted)


def distances(signs: NDArray[np.uint64], query: Probe) -> Distances:
    """In how many counted bits each code, of shape (words, n), differs from the query."""
    count = signs.shape[1]
    kind = np.dtype(np.uint8) if query.counted < 256 else np.dtype(np.uint16)  # bytes add fastest
    found: Distances = np.zeros(count, kind)
    if compiled.kernels is not None:
        for at in range(len(signs)):
            word, bits, mask = np.ascontiguousarray(signs[at]), query.bits[at], query.mask[at]
            compiled.kernels.add_distances(word, bits, mask, found)
        return found
    differing = np.empty(min(count, BLOCK), np.uint64)
    ones = np.empty(len(differing), np.uint8)
    for start in range(0, count, BLOCK):
        part = found[start : start + BLOCK]
        if len(part) < len(differing):
            differing, ones = differing[: len(part)], ones[: len(part)]
        for word, bits, mask in zip(
            signs[:, start : start + BLOCK], query.bits, query.mask, strict=True
        ):
            np.bitwise_xor(word, bits, differing)
            differing &= mask
            part += np.bitwise_count(differing, ones)
    return found


def short_list_size(rows: int, wanted: int) -> int:
    """How many of `rows` rows to compare exactly for the `wanted` nearest."""
    return max(MIN_SHORT_LIST, 4 * wanted, round(SHORT_LIST * math.sqrt(rows)))


def nearest(found: Distances, count: int) -> NDArray[np.intp]:
    """The positions of at least the `count` smallest distances, in ascending position."""
    step = max(count // SAMPLED, 1)
    sample = found[::step]
    if count // step >= len(sample):
        return np.arange(len(found))
    bound = int(np.bincount(sample).cumsum().searchsorted(count // step))
    while len(near := (found <= bound).nonzero()[0]) < count:
        bound += 1
    return near

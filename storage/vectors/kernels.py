"""The inner loops of searches, which Numba compiles on import; use them through `compiled`.

Each does in one pass what takes NumPy several. The arrays may come from a damaged file, so every
index that is read from one is checked.
"""

# mypy: disable-error-code="untyped-decorator"

from __future__ import annotations

from typing import Any, Final

import numpy as np
from llvmlite import ir
from numba import b1, f4, i1, i4, i8, njit, types, u1, u2, u8
from numba.extending import intrinsic
from numpy.typing import NDArray

CACHE_LINE: Final = 64
AHEAD: Final = 8
"""Rows between the one that is prefetched and the one that is read."""


def _input(kind: Any, axes: int = 1) -> Any:
    return types.Array(kind, axes, "C", readonly=True)


@intrinsic
def _bit_count(_: Any, word: Any) -> Any:
    return u8(word), lambda context, builder, signature, values: builder.ctpop(values[0])


@intrinsic
def _prefetch(_: Any, address: Any) -> Any:
    def generate(context: Any, builder: Any, signature: Any, values: Any) -> None:
        pointer, number = ir.IntType(8).as_pointer(), ir.IntType(32)
        kind = ir.FunctionType(ir.VoidType(), [pointer, number, number, number])
        function = builder.module.declare_intrinsic("llvm.prefetch", [pointer], kind)
        for_reading, into_all_caches, data = number(0), number(3), number(1)
        target = builder.inttoptr(values[0], pointer)
        builder.call(function, [target, for_reading, into_all_caches, data])

    return types.void(i8), generate


@njit([(_input(u8), u8, u8, kind[::1]) for kind in (u1, u2)], nogil=True)
def add_distances(
    words: NDArray[np.uint64], bits: int, mask: int, distances: NDArray[np.unsignedinteger]
) -> None:
    """Add to each distance the number of masked bits in which its word differs from `bits`."""
    for at in range(len(distances)):
        distances[at] += _bit_count((words[at] ^ bits) & mask)


@njit(
    (_input(i1, 2), _input(f4), _input(i8), _input(f4), f4[::1]),
    nogil=True,
    fastmath={"reassoc", "contract"},
)
def cosines(
    codes: NDArray[np.int8],
    scales: NDArray[np.float32],
    rows: NDArray[np.intp],
    unit: NDArray[np.float32],
    found: NDArray[np.float32],
) -> None:
    """Fill `found` with the inner products of a vector and the scaled codes of these rows."""
    size, width = codes.shape
    if width != len(unit):
        raise ValueError("the codes have another dimension")
    for at in range(len(rows)):
        if at + AHEAD < len(rows):
            start = np.int64(codes.ctypes.data) + rows[at + AHEAD] * width
            for offset in range(0, width, CACHE_LINE):
                _prefetch(start + offset)
        row = rows[at]
        if not 0 <= row < size:
            raise IndexError("no such row")
        total = np.float32(0)
        for column in range(width):
            total += np.float32(codes[row, column]) * unit[column]
        found[at] = total * scales[row]


@njit(
    (_input(i4), _input(u1), _input(i8), _input(i8), _input(f4), f4, f4[::1], i8[::1]), nogil=True
)
def sum_postings(
    documents: NDArray[np.int32],
    impacts: NDArray[np.uint8],
    starts: NDArray[np.int64],
    stops: NDArray[np.int64],
    weights: NDArray[np.float32],
    least: float,
    sums: NDArray[np.float32],
    keys: NDArray[np.int64],
) -> int:
    """Sum weighted posting lists by document; returns how many reach `least`.

    Their `best.sort_keys` go to `keys`, which is longer than `sums`. That has a zero for each
    document, before and after; the document `len(sums)` stands for erased ones.
    """
    count, size, is_damaged = 0, np.uint32(len(sums)), False
    for term in range(len(weights)):
        listed, added = documents[starts[term] : stops[term]], impacts[starts[term] : stops[term]]
        weight = weights[term]
        for at in range(len(listed)):
            document, addend = np.uint32(listed[at]), weight * np.float32(added[at])
            if document < size and addend > 0:
                keys[count] = document
                count += sums[document] == 0
                sums[document] += addend
            elif document > size:
                is_damaged = True
    kept = 0
    for at in range(count):
        document = np.uint32(keys[at])
        keys[kept] = keys[at] | ~np.int64(np.float32(sums[document]).view(np.int32)) << 32
        kept += sums[document] >= least
        sums[document] = 0
    if is_damaged:
        raise IndexError("no such document")
    return kept


@njit((_input(i8), _input(i8), _input(i8), i8[::1], i8[::1]))
def find_spans(
    known: NDArray[np.int64],
    offsets: NDArray[np.int64],
    keys: NDArray[np.int64],
    starts: NDArray[np.int64],
    stops: NDArray[np.int64],
) -> None:
    """Fill `starts` and `stops` as `best.spans` returns them."""
    if len(offsets) <= len(known):
        raise IndexError("too few offsets")
    for at in range(len(keys)):
        low, high = 0, len(known)
        while low < high:
            middle = (low + high) >> 1
            if known[middle] < keys[at]:
                low = middle + 1
            else:
                high = middle
        is_known = low < len(known) and known[low] == keys[at]
        starts[at], stops[at] = offsets[low], offsets[low + is_known]


@njit((_input(i4), _input(i8), _input(i8), _input(i8), b1[:, ::1]))
def mark_holders(
    documents: NDArray[np.int32],
    starts: NDArray[np.int64],
    stops: NDArray[np.int64],
    wanted: NDArray[np.int64],
    held: NDArray[np.bool_],
) -> None:
    """Set `held[i, j]` to whether the document `wanted[i]` is in the posting list j."""
    for term in range(len(starts)):
        listed = documents[starts[term] : stops[term]]
        for row in range(len(wanted)):
            document, is_held = np.int32(wanted[row]), False
            for at in range(len(listed)):  # without a branch, so that it is vectorised
                is_held |= listed[at] == document
            held[row, term] = is_held


@njit((_input(f4), i8[::1]))
def fill_sort_keys(scores: NDArray[np.float32], keys: NDArray[np.int64]) -> None:
    """Fill `keys` as `best.sort_keys` returns them."""
    for at in range(len(scores)):
        bits = np.int64(np.float32(scores[at]).view(np.int32))
        keys[at] = (bits ^ ~(bits >> 31 & 0x7FFF_FFFF)) << 32 | at

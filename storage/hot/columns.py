"""Fixed-size columns by row: label, heat, int8 code and what a search reads of each resident.

A label contains its row: the low ROW_BITS are the row, the bits above a serial number that rises
with every write. A label is therefore never used twice, and no map from label to row is needed.

Heat scores recency and frequency by forward decay (Cormode, Shkapenyuk, Srivastava and Xu,
"Forward Decay", ICDE 2009): each access at time t adds 2^(t / half-life), and the base-2 logarithm
of the sum is kept. The order of two memories changes only by accesses, so nothing is recomputed as
time passes.

Int8 codes store each vector with one scale per row, in a quarter of the bytes of float32. Searches
compare the query with them, since reading many vectors of the HNSW index is slow. This is symmetric
scalar quantisation: a component is its code times the scale of the row, off by at most half a
scale.
"""

from __future__ import annotations

import math
import mmap
from array import array
from collections.abc import Sequence
from contextlib import AbstractContextManager
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from storage import row_table
from storage.hot.settings import MAX_CEILING
from storage.hot.sign_bits import SignBits
from storage.kernels import vectors
from storage.kernels.tables import Table
from storage.vectors.codes import quantised

ROW_BITS: Final = (MAX_CEILING - 1).bit_length()  # ceiling: the limit on residents
ROW_MASK: Final = (1 << ROW_BITS) - 1
FREE: Final = 0
"""Label of a free row; serial numbers start at 1."""

ROUNDING: Final = 1e-6
"""Error of float32 in a cosine and in a component."""


COLUMNS: Final[dict[str, np.dtype[Any]]] = {
    "labels": np.dtype(np.int64),
    "heat": np.dtype(np.float64),
    "last_ms": np.dtype(np.int64),
    "classes": np.dtype(np.int32),
    "accesses": np.dtype(np.uint32),
    "places": np.dtype(np.int32),
    "evictable": np.dtype(np.bool_),
    **{name: row_table.ROW[name] for name in row_table.COLUMNS},
}

_SCALE: Final = np.dtype(np.float32)
_NO_CODES: Final = np.empty((0, 0), np.int8)
_NO_SCALES: Final = np.empty(0, np.float32)


def label_of(serial: int, row: int) -> int:
    """The hnswlib label for a write's serial number and row."""
    return serial << ROW_BITS | row


class Rows:
    """A table with one entry for each resident, and its int8 codes.

    A resident keeps its row when the table grows. `Residents` owns the columns `places` (position
    in the list of its user's or agent's rows) and `classes` (number of the access class: residents
    with the same viewers); `accesses` counts accesses since the last `take_accesses`. Not
    thread-safe: guarded by the lock of the HNSW index.
    """

    def __init__(self, dim: int, capacity: int) -> None:
        self.codes = Int8Codes(dim, capacity)
        self.signs: SignBits | None = None
        """Without sign bits, a search compares all codes."""
        self._maintained_signs: list[SignBits] = []
        """`signs`, and those that a renewal is computing. Each write reaches all of them."""
        self._table: Table | None = None
        self._pages = {name: LazyPages(capacity * x.itemsize) for name, x in COLUMNS.items()}
        self._use_pages()
        self.used = 0
        self._free = array("i")

    @property
    def capacity(self) -> int:
        """Number of rows, used and free."""
        return len(self.labels)

    @property
    def nbytes(self) -> int:
        """Allocated bytes."""
        arrays = [*self.columns.values(), *(each.bits for each in self._maintained_signs)]
        return self.codes.nbytes + sum(each.nbytes for each in arrays)

    def next_free(self, count: int) -> list[int]:
        """The rows that the next `put` of `count` vectors fills; grows the table for them."""
        reused = self._free[: -count - 1 : -1].tolist() if count else []
        end = self.used + count - len(reused)
        if end > self.capacity:
            self.grow(max(2 * self.capacity, end))
        return reused + list(range(self.used, end))

    def put(self, labels: Sequence[int], units: NDArray[np.float32]) -> None:
        """Fill the next free rows with unit vectors; `labels` have the order of `next_free`."""
        reused = min(len(labels), len(self._free))
        if reused:
            del self._free[-reused:]
        self.used += len(labels) - reused
        added = np.asarray(labels, np.int64)
        rows = added & ROW_MASK
        self.codes.put(rows, units)
        for signs in self._maintained_signs:
            signs.encode(rows)
        self.labels[rows] = added

    def describe(self, rows: NDArray[np.int64], described: row_table.Described) -> None:
        """Set the columns of `row_table`."""
        for name in row_table.COLUMNS:
            self.columns[name][rows] = described[name]

    @property
    def table(self) -> Table:
        """The rows as a search reads them."""
        if self._table is None:
            arrays = {**self.columns, "codes": self.codes.codes, "scales": self.codes.scales}
            if self.signs is not None:
                arrays |= {"signs": self.signs.bits, "centre": self.signs.centre}
            self._table = Table(arrays)
        return self._table

    def cosines(self, unit: NDArray[np.float32], rows: NDArray[np.integer]) -> NDArray[np.float32]:
        """The cosines of these rows to a unit vector, within 0.01."""
        return vectors.cosines(self.table, rows, unit)

    def restore(self, labels: NDArray[np.int64]) -> None:
        """Set the labels of an empty table."""
        rows = labels & ROW_MASK
        self.labels[rows] = labels
        self.used = int(rows.max()) + 1 if len(rows) else 0
        self._free = array("i", np.flatnonzero(self.labels[: self.used] == FREE).tolist())

    def clear(self, row: int) -> None:
        """Free a row and zero all of it."""
        self.codes.clear(row)
        for signs in self._maintained_signs:
            signs.clear(row)
        for column in self.columns.values():
            column[row] = 0
        self._free.append(row)

    def live_labels(self) -> NDArray[np.int64]:
        """A copy of the labels of all residents, by row."""
        used = self.labels[: self.used]
        live: NDArray[np.int64] = used[used != FREE]
        return live

    def are_live(self, labels: NDArray[np.int64]) -> NDArray[np.bool_]:
        """Which of these labels belong to a resident."""
        live: NDArray[np.bool_] = self.labels_at(labels & ROW_MASK) == labels
        return live

    def labels_at(self, rows: NDArray[np.int64]) -> NDArray[np.int64]:
        """The labels of these rows; a row beyond the capacity has the label of the last row."""
        found: NDArray[np.int64] = self.labels.take(rows, mode="clip")
        return found

    def renew_signs(self, centred: NDArray[np.int64], lock: AbstractContextManager[None]) -> None:
        """Replace the sign bits by new ones around the centre of the labels `centred`.

        It takes `lock` for a block of rows at a time. The old bits serve until the end.
        """
        with lock:
            centred = centred[self.are_live(centred)]
            new = SignBits(self.codes.vectors, centred & ROW_MASK, self.capacity)
            self._maintained_signs.append(new)
            rows = self.live_labels() & ROW_MASK
        for block in new.blocks_of(rows):
            with lock:
                new.encode(block[self.labels[block] != FREE])
        with lock:
            if self.signs is not None:
                self._maintained_signs.remove(self.signs)
            self.signs = new
            self._table = None

    def grow(self, capacity: int) -> None:
        """Make room for `capacity` rows, within a millisecond."""
        self._use({name: np.empty(0, kind) for name, kind in COLUMNS.items()})
        self.codes.grow(capacity)
        for signs in self._maintained_signs:
            signs.grow(capacity)
        for name, kind in COLUMNS.items():
            self._pages[name].grow(capacity * kind.itemsize)
        self._use_pages()

    def release(self, start: int, stop: int) -> None:
        """Return the memory of these rows to the system if all are free."""
        if not self.labels[start:stop].any():
            for name, kind in COLUMNS.items():
                self._pages[name].release(start * kind.itemsize, stop * kind.itemsize)
            self.codes.release(start, stop)

    def _use_pages(self) -> None:
        self._use({name: self._pages[name].as_array(kind) for name, kind in COLUMNS.items()})

    def _use(self, columns: dict[str, NDArray[Any]]) -> None:
        self.columns = columns
        self._table = None
        self.labels: NDArray[np.int64] = columns["labels"]
        self.heat: NDArray[np.float64] = columns["heat"]
        self.last_ms: NDArray[np.int64] = columns["last_ms"]
        self.classes: NDArray[np.int32] = columns["classes"]
        self.accesses: NDArray[np.uint32] = columns["accesses"]
        self.places: NDArray[np.int32] = columns["places"]
        self.evictable: NDArray[np.bool_] = columns["evictable"]


class Int8Codes:
    """Codes and scales by row; a freed row is zeroed at once.

    Not thread-safe: guarded by the lock of the HNSW index.
    """

    def __init__(self, dim: int, capacity: int) -> None:
        self._dim = dim
        self._code_pages = LazyPages(capacity * dim)
        self._scale_pages = LazyPages(capacity * _SCALE.itemsize)
        self.codes: NDArray[np.int8] = _NO_CODES
        self.scales: NDArray[np.float32] = _NO_SCALES
        self._use_pages()

    @property
    def nbytes(self) -> int:
        """Allocated bytes; pages of rows that were never used take no memory."""
        return self.codes.nbytes + self.scales.nbytes

    def vectors(self, rows: NDArray[np.int64]) -> NDArray[np.float32]:
        """The decoded vectors of these rows, of shape (n, dim)."""
        decoded: NDArray[np.float32] = self.codes[rows] * self.scales[rows, np.newaxis]
        return decoded

    def put(self, rows: NDArray[np.intp], units: NDArray[np.float32]) -> None:
        """Encode vectors of shape (n, dim) into these rows; a zero vector has the scale 0."""
        codes, scales = quantised(units)
        self.codes[rows] = codes
        self.scales[rows] = scales

    def clear(self, row: int) -> None:
        """Zero a row."""
        self.codes[row] = 0
        self.scales[row] = 0

    def matches(self, row: int, vector: NDArray[np.float32]) -> bool:
        """Whether this row holds the code of this vector of shape (dim,)."""
        scale = float(self.scales[row])
        difference = np.abs(self.codes[row].astype(np.float32) * np.float32(scale) - vector)
        return float(difference.max()) <= 0.5 * scale + ROUNDING

    def grow(self, capacity: int) -> None:
        """Make room for `capacity` rows."""
        self.codes = _NO_CODES
        self.scales = _NO_SCALES
        self._code_pages.grow(capacity * self._dim)
        self._scale_pages.grow(capacity * _SCALE.itemsize)
        self._use_pages()

    def release(self, start: int, stop: int) -> None:
        """Return the memory of these zeroed rows to the system."""
        self._code_pages.release(start * self._dim, stop * self._dim)

    def _use_pages(self) -> None:
        self.codes = self._code_pages.as_array(np.dtype(np.int8)).reshape(-1, self._dim)
        self.scales = self._scale_pages.as_array(_SCALE)


class LazyPages:
    """Zeroed bytes whose pages take memory only once they are written, and are unmapped at the end.

    `np.zeros` gives no such guarantee: below 32 MB glibc reuses freed memory and clears all of it.
    """

    def __init__(self, size: int) -> None:
        self._map = _mapped(size)

    def as_array(self, dtype: np.dtype[Any]) -> NDArray[Any]:
        """All bytes as a flat array; `grow` does not change it."""
        return np.frombuffer(self._map, dtype)

    def release(self, start: int, stop: int) -> None:
        """Free the whole pages between these bytes, which may read as zeros afterwards."""
        start = start + -start % mmap.PAGESIZE
        stop = stop - stop % mmap.PAGESIZE
        if start < stop:
            self._map.madvise(mmap.MADV_DONTNEED, start, stop - start)

    def grow(self, size: int) -> None:
        """Add zeroed bytes. Linux remaps the pages; copies elsewhere or while a view exists."""
        try:
            self._map.resize(size)
        except (SystemError, BufferError):
            larger = _mapped(size)
            larger[: len(self._map)] = self._map
            self._map = larger


def _mapped(size: int) -> mmap.mmap:
    return mmap.mmap(-1, size, mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS)


def first_heat(now_ms: int, half_life_ms: int) -> float:
    """Heat after the first access."""
    return now_ms / half_life_ms


def heat_after_access(heat: float, now_ms: int, half_life_ms: int) -> float:
    """Heat after one more access."""
    now = now_ms / half_life_ms
    return max(heat, now) + math.log2(1 + 2 ** -abs(heat - now))


def plan_eviction(
    heat: NDArray[np.float64],
    last_ms: NDArray[np.int64],
    evictable: NDArray[np.bool_],
    *,
    excess: int,
    idle_until_ms: int | None,
    cap: int,
) -> NDArray[np.intp]:
    """Rows to evict, coldest first, at most `cap`.

    The `excess` coldest evictable rows, and every evictable row whose last access is at or before
    `idle_until_ms`.
    """
    candidates = np.flatnonzero(evictable)
    chosen = _coldest(candidates, heat, min(excess, cap))
    if idle_until_ms is not None:
        idle = candidates[last_ms[candidates] <= idle_until_ms]
        chosen = np.union1d(chosen, idle)
    return _coldest(chosen, heat, cap)


def _coldest(rows: NDArray[np.intp], heat: NDArray[np.float64], count: int) -> NDArray[np.intp]:
    if count <= 0:
        return rows[:0]
    if count < len(rows):
        rows = rows[np.argpartition(heat[rows], count - 1)[:count]]
    return rows[np.argsort(heat[rows], kind="stable")]

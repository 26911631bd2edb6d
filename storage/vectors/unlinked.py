"""Vectors that are kept beside the HNSW index and not in it.

A user's memories and a large graph are both scanned, so links to them would be of no use. They
would make an insert ten times and an overwrite a hundred times as slow, and users' memories would
crowd the general ones out of every graph search.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import numpy as np
from numpy.typing import NDArray

from storage.hot.columns import FREE, ROW_MASK, LazyPages
from storage.kernels.vectors import exact_cosines

PAGE_ROWS: Final = 1_024
"""Vectors whose memory is returned together."""

_FLOAT32: Final = np.dtype(np.float32)


class UnlinkedVectors:
    """Vectors by label, in a matrix without gaps; a removed one is overwritten at once.

    Not thread-safe: guarded by the lock of the graph.
    """

    def __init__(self, dim: int) -> None:
        self._dim = dim
        self._vector_bytes = dim * _FLOAT32.itemsize
        self._pages = LazyPages(self._vector_bytes)
        self._vectors: NDArray[np.float32] = self._pages.as_array(_FLOAT32).reshape(-1, dim)
        self._labels = np.full(1, FREE, np.int64)
        """By slot."""
        self._slots = np.zeros(1, np.int32)
        """By the row of a label."""
        self._count = 0

    def __len__(self) -> int:
        return self._count

    def __contains__(self, label: int) -> bool:
        row = label & ROW_MASK
        slot = self._slots.item(row) if row < len(self._slots) else self._count
        return slot < self._count and self._labels.item(slot) == label

    @property
    def nbytes(self) -> int:
        return self._labels.nbytes + self._slots.nbytes + self._count * self._vector_bytes

    def labels(self) -> NDArray[np.int64]:
        """All labels, by row."""
        labels = self._labels[: self._count]
        ordered: NDArray[np.int64] = labels[np.argsort(labels & ROW_MASK, kind="stable")]
        return ordered

    def add(self, labels: Sequence[int] | NDArray[np.int64], vectors: NDArray[np.float32]) -> None:
        """Store vectors under the labels of free rows."""
        rows = np.asarray(labels, np.int64) & ROW_MASK
        start = self._count
        stop = self._count + len(rows)
        if stop > len(self._labels):
            self._labels = np.pad(self._labels, (0, stop), constant_values=FREE)
            del self._vectors  # pages cannot be remapped while there is a view of them
            try:
                self._pages.grow(len(self._labels) * self._vector_bytes)
            finally:
                self._vectors = self._pages.as_array(_FLOAT32).reshape(-1, self._dim)
        if (last := int(rows.max(initial=0))) >= len(self._slots):
            self._slots = np.pad(self._slots, (0, last + 1))
        self._vectors[start:stop] = vectors
        self._labels[start:stop] = labels
        self._slots[rows] = np.arange(start, stop)
        self._count = stop

    def remove(self, label: int) -> None:
        """Overwrite the vector of a stored label with the last one."""
        slot = self._slots.item(label & ROW_MASK)
        last = self._count = self._count - 1
        moved = self._labels.item(last)
        self._vectors[slot] = self._vectors[last]
        self._labels[slot] = moved
        self._slots[moved & ROW_MASK] = slot
        self._vectors[last] = 0
        self._labels[last] = FREE
        if last % PAGE_ROWS == 0:
            stop = min(last + PAGE_ROWS, len(self._vectors))
            self._pages.release(last * self._vector_bytes, stop * self._vector_bytes)

    def are_stored(self, labels: NDArray[np.int64]) -> NDArray[np.bool_]:
        """Which of these labels have a vector."""
        slots = self._slots_of(labels)
        found: NDArray[np.bool_] = (self._labels[slots] == labels) & (slots < self._count)
        return found

    def copies(self, labels: NDArray[np.int64]) -> NDArray[np.float32]:
        """The vectors of stored labels, of shape (n, dim)."""
        return self._vectors.take(self._slots_of(labels), axis=0)

    def cosines(self, labels: Sequence[int], unit: NDArray[np.float32]) -> dict[int, float]:
        """The cosine to a unit vector for those of the labels that are stored."""
        slots = self._slots.data
        own = self._labels.data
        rows = len(self._slots)
        found = {
            label: slot
            for label in labels
            if (row := label & ROW_MASK) < rows and own[slot := slots[row]] == label
        }
        return dict(zip(found, exact_cosines(self._vectors, [*found.values()], unit), strict=True))

    def _slots_of(self, labels: NDArray[np.int64]) -> NDArray[np.int32]:
        return self._slots.take(labels & ROW_MASK, mode="clip")

"""The vectors of users' memories, kept beside the HNSW index and not in it.

A user's memories are always compared exactly, so links to them would be of no use. They would make
an insert ten times and an overwrite a hundred times as slow, and crowd the general memories out of
every graph search.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import numpy as np
from numpy.typing import NDArray

from storage.hot.columns import FREE, ROW_MASK

PAGE_ROWS: Final = 1_024
"""Vectors that are allocated together. They never move, so freed memory keeps no copy."""


class UnlinkedVectors:
    """Vectors by the row of their label; a removed one is zeroed at once.

    Not thread-safe: guarded by the lock of the graph.
    """

    def __init__(self, dim: int) -> None:
        self._dim = dim
        self._labels = np.full(0, FREE, np.int64)
        self._pages: dict[int, NDArray[np.float32]] = {}
        self._count = 0

    def __len__(self) -> int:
        return self._count

    def __contains__(self, label: int) -> bool:
        row = label & ROW_MASK
        return row < len(self._labels) and self._labels.item(row) == label

    @property
    def nbytes(self) -> int:
        return self._labels.nbytes + len(self._pages) * PAGE_ROWS * self._dim * 4

    def labels(self) -> NDArray[np.int64]:
        """All labels, by row."""
        labels: NDArray[np.int64] = self._labels[self._labels != FREE]
        return labels

    def add(self, labels: Sequence[int], vectors: NDArray[np.float32]) -> None:
        """Store vectors under the labels of free rows."""
        for label, vector in zip(labels, vectors, strict=True):
            row = label & ROW_MASK
            if row >= len(self._labels):
                self._labels = np.pad(self._labels, (0, row + PAGE_ROWS), constant_values=FREE)
            if row // PAGE_ROWS not in self._pages:
                self._pages[row // PAGE_ROWS] = np.zeros((PAGE_ROWS, self._dim), np.float32)
            self._labels[row] = label
            self.view(label)[:] = vector
            self._count += 1

    def remove(self, label: int) -> None:
        """Zero the vector of a stored label."""
        self.view(label)[:] = 0
        self._labels[label & ROW_MASK] = FREE
        self._count -= 1

    def view(self, label: int) -> NDArray[np.float32]:
        """The place of a stored label's vector."""
        page, at = divmod(label & ROW_MASK, PAGE_ROWS)
        vector: NDArray[np.float32] = self._pages[page][at]
        return vector

    def copies(self, labels: Sequence[int]) -> NDArray[np.float32]:
        """The vectors of stored labels, of shape (n, dim)."""
        vectors = np.empty((len(labels), self._dim), np.float32)
        for at, label in enumerate(labels):
            vectors[at] = self.view(label)
        return vectors

"""The sign bits of the hot graph's rows, from which a search picks its short list.

A bit says whether a component is above that of the centre, which is the mean of a sample of the
rows. The bits rank well only while the centre lies among the vectors, so they are renewed as the
subjects change. A median would sit on the most frequent subject, and rank all others worse.

The centre is derived from memories. A row that is removed therefore leaves the centre at once, and
the next renewal replaces the bits that were computed with it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Final, TypeAlias

import numpy as np
from numpy.typing import NDArray

from storage.vectors import signs

SAMPLED_ROWS: Final = 256
"""The mean of this many rows is off by a sixteenth of a component's standard deviation."""
BLOCK_BYTES: Final = 480 << 10
"""Size of a temporary array; a larger one needs a new mmap (MAPPED_BYTES in `run.py`)."""

RowNumbers: TypeAlias = NDArray[np.int64]
ReadVectors: TypeAlias = Callable[[RowNumbers], NDArray[np.float32]]


class SignBits:
    """Bits for `capacity` rows, around the centre of the given `rows`. Guarded by the lock."""

    def __init__(self, read_vectors: ReadVectors, rows: RowNumbers, capacity: int) -> None:
        self._read_vectors = read_vectors
        # Every n-th row would miss some of the agents that write in turns.
        rng = np.random.default_rng(0)
        sample = rng.choice(rows, min(len(rows), SAMPLED_ROWS), replace=False)
        self._sample: set[int] = set(sample.tolist())
        self.centre = self._mean_of_sample()
        self.centred_rows = len(rows)
        """The number of rows from which the sample was drawn."""
        self.has_lost_sampled_row = False
        self.bits = np.zeros((signs.words_of(len(self.centre)), capacity), np.uint64)

    def blocks_of(self, rows: RowNumbers) -> Iterator[RowNumbers]:
        """The rows in parts that `encode` handles in less than a millisecond."""
        step = max(1, BLOCK_BYTES // self.centre.nbytes)
        return (rows[start : start + step] for start in range(0, len(rows), step))

    def encode(self, rows: RowNumbers) -> None:
        """Compute the bits of rows that have a vector."""
        self.bits[:, rows] = signs.encode(self._read_vectors(rows), self.centre)

    def clear(self, row: int) -> None:
        """Zero the bits of a row, and take its vector out of the centre."""
        self.bits[:, row] = 0
        if row in self._sample:
            self._sample.remove(row)
            self.centre[:] = self._mean_of_sample()
            self.has_lost_sampled_row = True

    def grow(self, capacity: int) -> None:
        """Make room for `capacity` rows."""
        self.bits = np.pad(self.bits, ((0, 0), (0, capacity - self.bits.shape[1])))

    def _mean_of_sample(self) -> NDArray[np.float32]:
        vectors = self._read_vectors(np.fromiter(self._sample, np.int64))
        mean: NDArray[np.float32] = vectors.sum(axis=0) / np.float32(max(len(vectors), 1))
        return mean

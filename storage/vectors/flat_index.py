"""The index of a graph that needs no links: only its vectors."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np
from numpy.typing import NDArray

from storage.hot.image import vectors_of
from storage.hot.settings import HotSettings
from storage.vectors.linked_index import IndexFault, LabelIndex
from storage.vectors.unlinked import UnlinkedVectors


class FlatIndex(LabelIndex):
    """A `LabelIndex` whose HNSW index stays empty.

    It has no dead slots, since a removed vector is overwritten at once. `nearest` leaves every
    search to the caller.
    """

    is_flat = True

    def __init__(self, dim: int, settings: HotSettings) -> None:
        super().__init__(dim, 1, settings)
        self._flat = UnlinkedVectors(dim)

    @classmethod
    def of(cls, index: LabelIndex, labels: NDArray[np.int64], settings: HotSettings) -> FlatIndex:
        """A copy of an index with these live labels. Holds the GIL for about 2 µs per label."""
        state = index.state()
        flat = cls(state["dim"], settings)
        for part, vectors in vectors_of(state, labels[~index.unlinked.are_stored(labels)]):
            flat.add(part.tolist(), vectors)
        flat.unlinked = index.unlinked
        return flat

    @property
    def nbytes(self) -> int:
        return self._flat.nbytes + self.unlinked.nbytes

    @property
    def used(self) -> int:
        return self.live

    def has_slots(self, count: int) -> bool:
        return True

    def add(self, labels: Sequence[int], vectors: NDArray[np.float32], threads: int = 1) -> None:
        self._flat.add(labels, vectors)
        self.live += len(labels)
        self.capacity = max(self.capacity, self.live)

    def mark_deleted(self, label: int, memory_id: bytes) -> None:
        if label in self.unlinked:
            self.unlinked.remove(label)
        else:
            self.erase(label)

    def erase(self, label: int) -> None:
        self._flat.remove(label)
        self.live -= 1

    def erase_orphaned(self, label: int) -> None:
        self._flat.remove(label)

    def nearest(self, unit: NDArray[np.float32], count: int, ef: int) -> None:
        return None

    def labels(self) -> list[int]:
        labels: list[int] = self._flat.labels().tolist()
        return labels

    def _general_cosines(
        self, labels: Sequence[int], unit: NDArray[np.float32]
    ) -> dict[int, float]:
        found = self._flat.cosines(labels, unit)
        if len(found) < len({*labels}):
            raise IndexFault
        return found

    def _general_vectors(self, labels: Sequence[int]) -> NDArray[np.float32]:
        wanted = np.asarray(labels, np.int64)
        if not self._flat.are_stored(wanted).all():
            raise IndexFault
        return self._flat.copies(wanted)

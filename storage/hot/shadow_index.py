"""The index that a rebuild fills while the old one serves, with a journal of the writes meanwhile.

Deletions from an HNSW index leave bytes behind and lower recall and speed until it is rebuilt.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from contextlib import AbstractContextManager
from typing import Final, TypeAlias

import numpy as np
from numpy.typing import NDArray

from storage.foreground import pause, spare_threads
from storage.hot.columns import ROW_MASK
from storage.vectors.linked_index import LabelIndex

BUILD_ROWS: Final = 128
"""Rows of one insertion into the new index."""
READ_ROWS: Final = 64
"""Vectors read from the serving index per lock acquisition, less than 1 ms."""
SMALL_JOURNAL: Final = 16
"""Writes that `catch_up` may replay while writers wait."""
ROUNDS: Final = 32
"""Replays before the rest of the journal is left for a replay while writers wait."""

ReadVectors: TypeAlias = Callable[[NDArray[np.int64]], tuple[list[int], NDArray[np.float32]]]
"""Those of the labels still in the serving index, and copies of their vectors. Needs the lock."""


class ShadowIndex:
    """An index under construction and the writes that it lacks.

    Writers call `note_added` and `note_removed` with the graph's lock held. One thread calls `fill`
    and `catch_up`, which take the `lock` that they are given to read the journal and the vectors.
    """

    def __init__(self, index: LabelIndex, threads: int) -> None:
        self.index = index
        self._threads = threads
        self._built = np.zeros(index.capacity, np.int64)
        """The labels in the new index by row, the array position in a label's low bits."""
        self._added: list[int] = []
        self._removed: dict[int, bytes] = {}
        self._removed_ids: dict[bytes, int] = {}
        """The last label of each removed memory, until its removal has been replayed."""

    def note_added(self, labels: Sequence[int]) -> None:
        """Journal labels that were added to the serving index."""
        self._added += labels

    def note_removed(self, label: int, memory_id: bytes) -> None:
        """Journal a label that was deleted from the serving index."""
        self._removed[label] = memory_id
        self._removed_ids[memory_id] = label

    def may_hold(self, memory_id: bytes) -> bool:
        """Whether the new index may hold a vector of a memory that was removed meanwhile."""
        return memory_id in self._removed_ids

    def fill(
        self,
        labels: NDArray[np.int64],
        read: ReadVectors,
        lock: AbstractContextManager[None],
        check: Callable[[], object],
    ) -> None:
        """Insert labels in this order, then replay the journal until it is small.

        `check` is called every BUILD_ROWS rows. Removals are replayed then, since an erasure waits
        for them.
        """
        for start in range(0, len(labels), BUILD_ROWS):
            check()
            pause()
            self._copy(labels[start : start + BUILD_ROWS], read, lock)
            if self._removed:
                self.catch_up(read, lock)
        for _ in range(ROUNDS):
            if len(self._added) + len(self._removed) <= SMALL_JOURNAL:
                break
            self.catch_up(read, lock)

    def catch_up(self, read: ReadVectors, lock: AbstractContextManager[None]) -> None:
        """Replay the journal once."""
        with lock:
            added = self._added
            removed = self._removed
            self._added = []
            self._removed = {}
        self._erase(removed)
        with lock:
            for label, memory_id in removed.items():
                if self._removed_ids[memory_id] == label:
                    del self._removed_ids[memory_id]
        self._copy(np.array(added, np.int64), read, lock)

    def _copy(
        self, labels: NDArray[np.int64], read: ReadVectors, lock: AbstractContextManager[None]
    ) -> None:
        """Insert labels; one that is removed after it was read is in the journal."""
        for start in range(0, len(labels), BUILD_ROWS):
            part = labels[start : start + BUILD_ROWS]
            live: list[int] = []
            vectors: list[NDArray[np.float32]] = []
            for at in range(0, len(part), READ_ROWS):
                with lock:
                    live_labels, live_vectors = read(part[at : at + READ_ROWS])
                live += live_labels
                vectors.append(live_vectors)
            self.index.add(live, np.concatenate(vectors), spare_threads(self._threads))
            built = np.asarray(live, np.int64)
            rows = built & ROW_MASK
            if len(rows) and rows.max() >= len(self._built):  # the table of rows has grown
                self._built = np.pad(self._built, (0, max(len(self._built), int(rows.max()))))
            self._built[rows] = built

    def _erase(self, labels: Iterable[int]) -> None:
        for label in labels:
            row = label & ROW_MASK
            if row < len(self._built) and self._built[row] == label:
                self.index.erase(label)
                self._built[row] = 0

"""Looks up residents by their hnswlib label, for secondary indexes.

Such an index stores the label of each memory. Labels are never reused: a removed memory has none,
and a changed vector gets a new one.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Final

import numpy as np
from numpy.typing import NDArray

from storage.hot.columns import ROW_MASK
from storage.hot.state import HotState
from storage.model import Resident
from storage.vectors.linked_index import clipped

BLOCK: Final = 1 << 16
"""Labels compared per lock acquisition."""


Labels = NDArray[np.int64]


class ResidentLookup:
    """Reads the residents of one graph. Thread-safe."""

    def __init__(self, state: HotState) -> None:
        self._state = state

    def __len__(self) -> int:
        """The number of residents."""
        return len(self._state.residents)

    def labels(self, ids: Collection[bytes]) -> list[int]:
        """The label of each memory, 0 for one that is not resident."""
        residents = self._state.residents
        with self._state.lock:
            found = [residents.get(memory_id) for memory_id in ids]
        return [0 if entry is None else entry.label for entry in found]

    def all_labels(self) -> Labels:
        """The labels of all residents."""
        with self._state.lock:
            return self._state.rows.live_labels()

    def general_labels(self) -> Labels:
        """The labels of the residents without a user."""
        with self._state.lock:
            return self._state.residents.labels_of(lambda each: not each.has_user)

    def records(self, labels: Labels) -> list[Resident | None]:
        """The record of each label; None for a removed one."""
        with self._state.lock:
            return self._state.residents.records(labels)

    def are_live(self, labels: Labels) -> NDArray[np.bool_]:
        """Which labels belong to a resident; 0 does not."""
        live = np.zeros(len(labels), np.bool_)
        for start in range(0, len(labels), BLOCK):
            with self._state.lock:
                live[start : start + BLOCK] = self._state.rows.are_live(
                    labels[start : start + BLOCK]
                )
        live[labels == 0] = False
        return live

    @property
    def general(self) -> int:
        """The number of residents without a user."""
        return self._state.residents.general

    def near_cosines(self, labels: Labels, unit: NDArray[np.float32]) -> NDArray[np.float32]:
        """Cosines to a unit vector by int8 quantisation, within 0.01; undefined if removed."""
        with self._state.lock:
            rows = self._state.rows
            return rows.cosines(unit, np.minimum(labels & ROW_MASK, rows.capacity - 1))

    def cosines(self, labels: Sequence[int], unit: NDArray[np.float32]) -> list[tuple[int, float]]:
        """Those of the labels that are resident, each with its cosine to a unit vector."""
        state = self._state
        with state.lock:
            live, vectors = state.residents.vectors(np.array(labels, np.int64), state.index)
        return list(zip(live, clipped(vectors @ unit).tolist(), strict=True))

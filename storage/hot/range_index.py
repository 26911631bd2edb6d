"""The ordered labels of the residents' metadata, in flat arrays that numpy scans for a range."""

from __future__ import annotations

from array import array
from collections.abc import Sequence
from typing import Final

import numpy as np
from numpy.typing import NDArray

from storage.metadata_order import LabelRange

_NONE: Final = -1
_BLANK: Final = np.iinfo(np.int64).min
"""The label of a removed entry. It is in no range."""

Rows = NDArray[np.int32]


class RangeIndex:
    """An entry is a label and its row. The entries of a row follow each other."""

    def __init__(self) -> None:
        self._labels = array("q")
        self._rows = array("i")
        self._first_entries = array("i")
        """For each row, the place of its first entry."""
        self._removed = 0

    def __len__(self) -> int:
        return len(self._labels) - self._removed

    def add(self, row: int, labels: Sequence[int]) -> None:
        """Give a row without entries these labels."""
        if not labels:
            return
        self._first_entries.extend([_NONE] * (row + 1 - len(self._first_entries)))
        self._first_entries[row] = len(self._labels)
        self._labels.extend(labels)
        self._rows.extend([row] * len(labels))

    def remove(self, row: int) -> None:
        """Overwrite the entries of a row, if it has any."""
        if row >= len(self._first_entries) or self._first_entries[row] == _NONE:
            return
        at = self._first_entries[row]
        self._first_entries[row] = _NONE
        while at < len(self._rows) and self._rows[at] == row:
            self._labels[at] = _BLANK
            self._rows[at] = _NONE
            self._removed += 1
            at += 1
        if self._removed > len(self):
            self._close_gaps()

    def rows_within(self, ranges: Sequence[LabelRange], among: Rows | None) -> Rows:
        """The rows that have a label in each range, of all rows or of those `among`."""
        labels = np.asarray(self._labels)
        rows = np.asarray(self._rows)
        passes = np.ones(len(self._first_entries), np.bool_)
        for lowest, highest in ranges:
            is_within = np.zeros_like(passes)
            is_within[rows[(labels >= lowest) & (labels <= highest)]] = True
            passes &= is_within
        if among is None:
            return np.flatnonzero(passes).astype(np.int32)
        with_entries = among[among < len(passes)]
        return with_entries[passes[with_entries]]

    def _close_gaps(self) -> None:
        is_kept = np.asarray(self._rows) != _NONE
        self._labels = array("q", np.asarray(self._labels)[is_kept].tobytes())
        self._rows = array("i", np.asarray(self._rows)[is_kept].tobytes())
        rows, first_entries = np.unique(self._rows, return_index=True)
        np.asarray(self._first_entries)[rows] = first_entries
        self._removed = 0

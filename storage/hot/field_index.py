"""The rows of the residents by scope and by metadata value, for filters that few of them pass.

The index has hashes and ranks, but no text. A lookup may return too many rows, never too few;
callers check the records.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

import numpy as np
from numpy.typing import NDArray

from storage.filters import Filters
from storage.hot.range_index import RangeIndex
from storage.metadata import required_choices, scalar_values
from storage.metadata_order import ordered_labels, required_ranges
from storage.model import NO_DETAILS, Resident

MOST_VALUES: Final = 16
"""Metadata values of a memory that are indexed for equality, at about 100 bytes each. A memory with
more is a candidate for every such filter."""
_UNINDEXED: Final = 0

Rows = NDArray[np.int32]


def _scope_key(scope: str) -> int:
    return hash((None, scope))


def _keys(memory: Resident) -> Collection[int]:
    details = memory.details
    if details is None:
        return ()
    keys = set() if details.scope_label is None else {_scope_key(details.scope_label)}
    if details.metadata is not None:
        values = scalar_values(details.metadata)
        keys.update(map(hash, values) if len(values) <= MOST_VALUES else [_UNINDEXED])
    return keys


class FieldIndex:
    """Not thread-safe: guarded by the graph's lock."""

    def __init__(self) -> None:
        self._rows: dict[int, int | dict[int, None]] = {}
        """One row, or several. Unlike sets, these dicts are not scanned by garbage collection."""
        self._ranges = RangeIndex()

    def __len__(self) -> int:
        """The number of its entries."""
        return len(self._rows) + len(self._ranges)

    def add(self, memory: Resident, row: int) -> None:
        """Index a resident."""
        for key in _keys(memory):
            rows = self._rows.setdefault(key, row)
            if isinstance(rows, dict):
                rows[row] = None
            elif rows != row:
                self._rows[key] = {rows: None, row: None}
        if (metadata := (memory.details or NO_DETAILS).metadata) is not None:
            self._ranges.add(row, ordered_labels(metadata))

    def remove(self, memory: Resident, row: int) -> None:
        """Undo `add`; nothing of the memory stays."""
        for key in _keys(memory):
            rows = self._rows[key]
            if isinstance(rows, dict) and len(rows) > 1:
                del rows[row]
            else:
                del self._rows[key]
        self._ranges.remove(row)

    def rows(self, filters: Filters, most: int) -> Rows | None:
        """The rows that can pass the filters; None for all rows.

        Of the filters that name values, only the most selective one is looked up, and only if it
        leaves at most `most` rows.
        """
        found = self._rows_with_values(filters, most)
        if ranges := required_ranges(filters.metadata or "[]"):
            found = self._ranges.rows_within(ranges, found)
        return found

    def _rows_with_values(self, filters: Filters, most: int) -> Rows | None:
        options: list[list[Collection[int]]] = []
        if filters.scope_label is not None:
            options.append([self._of(_scope_key(filters.scope_label))])
        for choices in required_choices(filters.metadata or "[]"):
            options.append([self._of(key) for key in (_UNINDEXED, *map(hash, choices))])
        best = min(options, key=lambda parts: sum(map(len, parts)), default=None)
        if best is None or sum(map(len, best)) > most:
            return None
        return np.fromiter(set().union(*best), np.int32)

    def _of(self, key: int) -> Collection[int]:
        rows = self._rows.get(key, ())
        return (rows,) if isinstance(rows, int) else rows

"""The rows of the residents by scope and by metadata value, for filters that few of them pass.

Keys are hashes, so the index holds no text. A lookup may return too many rows, never too few;
callers check the records.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

import numpy as np
from numpy.typing import NDArray

from storage.filters import Filters
from storage.metadata import required_values, scalar_values
from storage.model import Resident

MOST_VALUES: Final = 16
"""Metadata values of a memory that are indexed, at about 100 bytes each. A memory with more is a
candidate for every metadata filter."""
_UNINDEXED: Final = 0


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

    def __len__(self) -> int:
        """The number of distinct values."""
        return len(self._rows)

    def add(self, memory: Resident, row: int) -> None:
        """Index a resident."""
        for key in _keys(memory):
            rows = self._rows.setdefault(key, row)
            if isinstance(rows, dict):
                rows[row] = None
            elif rows != row:
                self._rows[key] = {rows: None, row: None}

    def remove(self, memory: Resident, row: int) -> None:
        """Undo `add`; nothing of the memory stays."""
        for key in _keys(memory):
            rows = self._rows[key]
            if isinstance(rows, dict) and len(rows) > 1:
                del rows[row]
            else:
                del self._rows[key]

    def rows(self, filters: Filters, most: int) -> NDArray[np.int32] | None:
        """The rows that can pass the most selective filter; None if there are more than `most`."""
        options: list[tuple[Collection[int], ...]] = []
        if filters.scope_label is not None:
            options.append((self._of(_scope_key(filters.scope_label)),))
        if filters.metadata is not None:
            unindexed = self._of(_UNINDEXED)
            options += [(self._of(hash(x)), unindexed) for x in required_values(filters.metadata)]
        best = min(options, key=lambda parts: sum(map(len, parts)), default=None)
        if best is None or sum(map(len, best)) > most:
            return None
        return np.fromiter(set().union(*best), np.int32)

    def _of(self, key: int) -> Collection[int]:
        rows = self._rows.get(key, ())
        return (rows,) if isinstance(rows, int) else rows

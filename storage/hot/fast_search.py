"""Searches that return encoded records, for thousands of queries a second.

Permissions are checked by access class and the bytes come from a cache by row, so that a search
reads a record only when its bytes are not cached: ten hits would otherwise cost 100 CPU cache
misses.
"""

from __future__ import annotations

import itertools
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import Final

import msgspec
import numpy as np
from numpy.typing import NDArray

from storage.hot.access_mask import HIDDEN, UNTIL_EXPIRY, AccessMask
from storage.hot.columns import ROW_MASK
from storage.hot.state import FEW_CANDIDATES, HotState
from storage.model import Resident

ENTRY_BYTES: Final = 200
"""Overhead in bytes of a cache entry: dictionary entry, row number, object header."""
NO_ROW: Final = ROW_MASK + 1
SPARE_NEIGHBOURS: Final = 2
"""Neighbours beyond `k` that are checked first when any agent's memories may be hits."""


@dataclass(frozen=True, slots=True)
class FastQuery:
    """What one viewer may find: up to `k` residents with a cosine of at least `min_cosine`.

    `agents` are the agents that `mask` allows, None for any. `is_removed(id)` excludes memories
    whose removal is not finished; None while there are none. It runs with the lock held.
    """

    k: int
    mask: AccessMask
    agents: frozenset[bytes] | None
    min_cosine: float
    now_ms: int
    is_removed: Callable[[bytes], bool] | None = None


class FastHits(msgspec.Struct, frozen=True):
    """The hits of several vectors in one sequence, best first; vector i has offsets[i : i + 2].

    `values` are the cached bytes of the hits; where None, `missing` has the record by position.
    `incomplete` lists the vectors without hits, which need `search_many`: too few neighbours were
    visible, or all were below `min_cosine`.
    """

    offsets: list[int]
    labels: NDArray[np.int64]
    cosines: NDArray[np.float32]
    values: list[bytes | None]
    missing: dict[int, Resident]
    incomplete: list[int]


class RowCache:
    """Encoded records by row, limited to `limit` bytes including ENTRY_BYTES per entry.

    Above the limit the oldest eighth is dropped. Not thread-safe: guarded by the graph's lock.
    """

    def __init__(self, limit: int) -> None:
        self.size = 0
        """Bytes of all entries."""
        self._limit = limit
        self._rows: dict[int, None] = {}
        """The rows with a value, oldest first."""
        self._values = np.empty(1, object)
        """By row; the last one is None. A dict would cost four cache misses for each hit."""

    def __len__(self) -> int:
        return len(self._rows)

    def get(self, rows: Sequence[int] | NDArray[np.int64]) -> list[bytes | None]:
        """The value of each row."""
        values: list[bytes | None] = self._values.take(rows, mode="clip").tolist()
        return values

    def put(self, row: int, value: bytes) -> None:
        """Set the value of a row."""
        self.drop(row)
        if (missing := row + 2 - len(self._values)) > 0:
            self._values = np.append(self._values, np.empty(missing + row // 4, object))
        self._values[row], self._rows[row] = value, None
        self.size += ENTRY_BYTES + len(value)
        if self.size > self._limit:
            for oldest in list(self._rows)[: len(self._rows) // 8 + 1]:
                self.drop(oldest)

    def drop(self, row: int) -> None:
        """Remove the value of a row, if it has one."""
        if row in self._rows:
            del self._rows[row]
            self.size -= ENTRY_BYTES + len(self._values[row])
            self._values[row] = None

    def clear(self) -> None:
        """Remove all values."""
        self._rows, self._values, self.size = {}, np.empty(1, object), 0


class FastSearcher:
    """Searches of one graph, and the encoded records of its residents. Thread-safe.

    `cache` holds one encoding of a record, which the caller makes. An entry is dropped when its
    record changes or leaves the graph.
    """

    def __init__(self, state: HotState, limit: int) -> None:
        self.cache = RowCache(limit)
        self._state = state
        with state.lock:
            state.row_listeners.append(self.cache.drop)

    def search(self, units: NDArray[np.float32], query: FastQuery) -> FastHits:
        """The hits of unit vectors of shape (n, dim); call `count_accesses` with their labels."""
        state = self._state
        with state.lock:
            counts = state.fetch_counts(query.k, query.agents, filtered=True)
            if counts is None or (not counts and query.agents is not None):
                return _no_hits(len(units), incomplete=counts is not None)
            live, ef = len(state.residents), state.ef
            if not counts:
                counts, ef = [min(live, FEW_CANDIDATES)], FEW_CANDIDATES
            found = state.nearest(units, counts[0], ef, state.settings.threads)
            if found is None:
                return _no_hits(len(units), incomplete=True)
            state.searches += len(units)
            labels, cosines = found
            width = counts[0]
            if query.agents is None:
                width = min(query.k + SPARE_NEIGHBOURS, width)
            passed, fewest = self._passing(labels[:, :width], query)
            if fewest < query.k and width < counts[0]:
                width = counts[0]
                passed, fewest = self._passing(labels, query)
            if fewest < query.k and width < live:
                passed[passed.sum(axis=1) < query.k] = False
            rank = passed.cumsum(axis=1)
            passed &= rank <= query.k
            passed &= cosines[:, :width] >= query.min_cosine
            hit_labels = labels[:, :width][passed]
            rows = hit_labels & ROW_MASK
            values = self.cache.get(rows)
            missing = {} if all(values) else self._missing(rows.tolist(), values)
        numbers = passed.sum(axis=1).tolist()
        offsets = [0, *itertools.accumulate(numbers)]
        incomplete = [at for at, number in enumerate(numbers) if not number] if 0 in numbers else []
        return FastHits(
            offsets, hit_labels, cosines[:, :width][passed], values, missing, incomplete
        )

    def count_accesses(self, labels: NDArray[np.int64], now_ms: int) -> None:
        """Count one access for each label, repeated ones too; removed labels are ignored."""
        state = self._state
        with state.lock:
            state.residents.touch_labels(labels, now_ms, state.settings.half_life_ms)

    def cache_records(self, encoded: Iterable[tuple[Resident, bytes]]) -> None:
        """Cache encoded records; skips those changed or removed since they were read."""
        with self._state.lock:
            for resident, value in encoded:
                row = self._row_of(resident)
                if row is not None:
                    self.cache.put(row, value)

    def cached_records(self, residents: Iterable[Resident]) -> list[bytes | None]:
        """The cached bytes of each record; None also when the resident has another record now."""
        with self._state.lock:
            rows = [self._row_of(resident) for resident in residents]
            return self.cache.get([NO_ROW if row is None else row for row in rows])

    def clear(self) -> None:
        """Empty the cache."""
        with self._state.lock:
            self.cache.clear()

    def _row_of(self, resident: Resident) -> int | None:
        residents = self._state.residents
        row = residents.row_of(resident.id)
        is_current = row is not None and residents.record_at(row) is resident
        return row if is_current else None

    def _passing(
        self, labels: NDArray[np.int64], query: FastQuery
    ) -> tuple[NDArray[np.bool_], int]:
        """A mask (n, width) of the neighbours that may be hits, and its lowest count per query."""
        state = self._state
        entries = state.rows.table.take(labels & ROW_MASK, mode="clip")
        mask = query.mask.of(state.residents.classes).take(entries["class"], mode="clip")
        passed: NDArray[np.bool_] = entries["label"] == labels
        passed &= mask != HIDDEN
        if query.is_removed is not None:
            unsure = passed
        elif query.mask.some_expire:
            unsure = passed & (mask == UNTIL_EXPIRY)
        else:
            return passed, int(passed.sum(axis=1).min())
        record_at = state.residents.record_at
        for vector, place in zip(*np.nonzero(unsure), strict=True):
            record = record_at(int(labels[vector, place]) & ROW_MASK)
            passed[vector, place] = record is not None and _is_still_valid(record, query)
        return passed, int(passed.sum(axis=1).min())

    def _missing(self, rows: list[int], values: list[bytes | None]) -> dict[int, Resident]:
        record_at = self._state.residents.record_at
        records = {
            position: record_at(row)
            for position, (row, value) in enumerate(zip(rows, values, strict=True))
            if value is None
        }
        return {position: record for position, record in records.items() if record is not None}


def _is_still_valid(record: Resident, query: FastQuery) -> bool:
    if record.expires_ms is not None and record.expires_ms <= query.now_ms:
        return False
    return query.is_removed is None or not query.is_removed(record.id)


def _no_hits(count: int, *, incomplete: bool) -> FastHits:
    vectors = list(range(count)) if incomplete else []
    return FastHits(
        [0] * (count + 1), np.empty(0, np.int64), np.empty(0, np.float32), [], {}, vectors
    )

"""Marks the rows of the cold index whose memories are not resident.

The index has all memories, and a search reads the residents in the hot graph. The marks change only
under the graph's lock, which that search holds, too, so it sees each memory exactly once.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import count
from typing import Final

import numpy as np

from storage.cold.index import ColdIndex
from storage.cold.segment import Marks, Segment, keys_of_ids
from storage.hot.searcher import Searcher

BLOCK_ROWS: Final = 4_096
"""Rows that are looked up per lock acquisition, in about a millisecond."""
_EPOCHS: Final = count(1)


class ColdMarks:
    """Follows one hot graph in the segments of one index."""

    def __init__(self, index: ColdIndex, residents: Searcher) -> None:
        self._index = index
        self._residents = residents
        self._epoch = next(_EPOCHS)
        """Changes when the graph has lost track of its changes, which voids all marks."""

    @property
    def is_behind(self) -> bool:
        """Whether `segments` would take long."""
        rows = self._residents.moved
        if rows is None:
            return True
        for segment in self._index.segments:
            known = segment.marks.known if segment.marks.epoch == self._epoch else 0
            rows += segment.size - known
        return rows > BLOCK_ROWS

    def catch_up(self) -> None:
        """Do the work of `segments` in small steps. For a worker thread; raises Damaged."""
        while True:
            with self._residents.lock:
                behind = [each for each in self._follow_moves() if each.marks.known < each.size]
                if not behind:
                    return
                segment = behind[0]
                self._mark_rows_up_to(segment, min(segment.marks.known + BLOCK_ROWS, segment.size))

    def segments(self) -> Sequence[Segment]:
        """The segments, with current marks. Needs the graph's lock; raises Damaged."""
        segments = self._follow_moves()
        for segment in segments:
            if segment.marks.known < segment.size:
                self._mark_rows_up_to(segment, segment.size)
        return segments

    def _follow_moves(self) -> Sequence[Segment]:
        """Update the marks of the memories that were loaded or evicted; returns the segments."""
        segments = self._index.readable()
        moved = self._residents.take_moved()
        if moved is None:
            self._epoch = next(_EPOCHS)
        for segment in segments:
            if segment.marks.epoch != self._epoch:
                segment.marks = Marks(np.zeros(segment.size, np.bool_), 0, self._epoch)
        if moved:
            keys = keys_of_ids(moved)
            are_cold = ~np.fromiter(map(self._residents.is_resident, moved), np.bool_)
            for segment in segments:
                found, rows = segment.find(keys)
                if (segment.marks.is_cold[rows] != are_cold[found]).any():
                    segment.marks.is_cold[rows] = are_cold[found]
                    segment.views = {}
        return segments

    def _mark_rows_up_to(self, segment: Segment, stop: int) -> None:
        marks = segment.marks
        ids = segment.memory_ids(np.arange(marks.known, stop))
        are_resident = np.fromiter(map(self._residents.is_resident, ids), np.bool_, len(ids))
        marks.is_cold[marks.known : stop] = ~are_resident
        marks.known = stop
        segment.views = {}

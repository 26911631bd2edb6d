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
        if (rows := self._residents.moved) is None:
            return True
        for each in self._index.segments:
            rows += each.size - (each.marks.known if each.marks.epoch == self._epoch else 0)
        return rows > BLOCK_ROWS

    def catch_up(self) -> None:
        """Do the work of `segments` in small steps. For a worker thread; raises Damaged."""
        is_done = False
        while not is_done:
            with self._residents.lock:
                segments = self._follow_moves()
                behind = next((x for x in segments if x.marks.known < x.size), None)
                if not (is_done := behind is None):
                    self._look_up(behind, min(behind.marks.known + BLOCK_ROWS, behind.size))

    def segments(self) -> Sequence[Segment]:
        """The segments, with current marks. Needs the graph's lock; raises Damaged."""
        segments = self._follow_moves()
        for each in segments:
            if each.marks.known < each.size:
                self._look_up(each, each.size)
        return segments

    def _follow_moves(self) -> Sequence[Segment]:
        segments = self._index.readable()
        moved = self._residents.take_moved()
        if moved is None:
            self._epoch = next(_EPOCHS)
        for each in segments:
            if each.marks.epoch != self._epoch:
                each.marks = Marks(np.zeros(each.size, np.bool_), 0, self._epoch)
        if moved:
            keys = keys_of_ids(moved)
            are_cold = ~np.fromiter(map(self._residents.is_resident, moved), np.bool_)
            for each in segments:
                found, rows = each.find(keys)
                if (each.marks.is_cold[rows] != are_cold[found]).any():
                    each.marks.is_cold[rows] = are_cold[found]
                    each.views = {}
        return segments

    def _look_up(self, segment: Segment, stop: int) -> None:
        marks = segment.marks
        ids = segment.memory_ids(np.arange(marks.known, stop))
        are_resident = np.fromiter(map(self._residents.is_resident, ids), np.bool_, len(ids))
        marks.is_cold[marks.known : stop] = ~are_resident
        marks.known = stop
        segment.views = {}

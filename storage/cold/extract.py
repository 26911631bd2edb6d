"""A copy of the index's rows of cold memories, which a recall searches beside the residents.

The index has all memories in the order of their keys, so skipping the residents there would cost as
much as searching them. The extract costs time and RAM in proportion to the cold memories alone.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from typing import Final

import numpy as np

from storage.cold.merge import Merge
from storage.cold.segment import COLUMNS, Rows, Segment, Sizes, keys_of_ids

SMALL_ROWS: Final = 2_048
"""A segment of up to this many rows is always merged with new rows, since each segment costs a
search about as much as a thousand rows."""
GROWTH: Final = 4
"""So is a segment with fewer than this many times the rows of all smaller ones."""
MOST_REMOVED: Final = 0.03
"""Share of removed rows above which a segment is rewritten; their words still count as matches."""


class Extract:
    """The rows of an index whose memories are not resident.

    Searches read `segments` without a lock; changes need the lock of the index.
    """

    def __init__(self, index: Sequence[Segment], is_resident: Callable[[bytes], bool]) -> None:
        self.segments: tuple[Segment, ...] = ()
        self.unsorted: set[bytes] = set()
        """Memories that the index has read since the last `sort`."""
        self.promotions = 0
        """Rises before rows are hidden because their memories have become resident."""
        self._is_resident = is_resident
        copies = []
        for segment in index:
            rows = np.flatnonzero(segment.classes)
            are_resident = np.fromiter(map(is_resident, segment.memory_ids(rows)), np.bool_)
            if not are_resident.all():
                copies.append(_copy(segment, rows[~are_resident]))
        self._add(copies)

    def sort(self, index: Sequence[Segment], moved: Collection[bytes]) -> None:
        """Follow the memories that have entered or left RAM, and the unsorted ones."""
        ids = {*moved, *self.unsorted}
        cold = {each for each in ids if not self._is_resident(each)}
        resident = keys_of_ids(ids - cold)
        for segment in self.segments:
            if len(rows := segment.find(resident)[1]):
                self.promotions += 1
                segment.hide(rows)
        keys, copies = np.sort(keys_of_ids(cold)), []
        for segment in self.segments:
            keys = np.delete(keys, segment.find(keys)[0])
        for segment in index if len(keys) else ():
            if len(rows := segment.find(keys)[1]):
                copies.append(_copy(segment, rows))
        self._add(copies)
        self.unsorted = set()

    def _add(self, new: Sequence[Segment]) -> None:
        merged, kept = [*new], []
        for each in sorted(self.segments, key=lambda segment: segment.size):
            rows = sum(segment.live for segment in merged)
            is_small = rows and each.size <= max(SMALL_ROWS, GROWTH * rows)
            if not (is_small or each.size - each.live > MOST_REMOVED * each.size):
                kept.append(each)
            elif each.live:
                merged.append(each)
        if len(merged) > 1 or merged != [*new]:
            merged = [Merge(merged).run(Segment)]
        self.segments = (*kept, *merged)


def _copy(source: Segment, rows: Rows) -> Segment:
    """A segment in memory with these ascending live rows, in time proportional to their number."""
    at, lengths = source.forward(rows)
    places = source.places[at]
    used, classes = np.unique(source.classes[rows], return_inverse=True)
    by_term = places.argsort()
    numbers = source.offsets.searchsorted(places[by_term], "right") - 1
    terms, counts = np.unique(numbers, return_counts=True)
    sizes = Sizes(source.sizes.dimension, len(rows), len(used) + 1, len(terms) + 1, len(at) + 1)
    made = Segment(sizes)
    made.owners[1:], made.classes[:] = source.owners[used], classes + 1
    for name in ("keys", "ids", "codes", *COLUMNS):
        getattr(made, name)[:] = getattr(source, name).take(rows, axis=0)
    made.put_postings(source.terms[terms], counts, by_term, lengths, source.impacts[places])
    made.seal()
    return made

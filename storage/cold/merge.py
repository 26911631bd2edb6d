"""Merges segments into one, without their removed rows.

The result is written in blocks, straight into its file, so a merge needs memory for a few numbers
per posting only. The sources may have more rows hidden meanwhile, but must not be wiped.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

import numpy as np
from numpy.typing import NDArray

from storage.cold.segment import COLUMNS, LOWEST_KEY, Rows, Segment, Sizes, blocks


class Merge:
    """A merge of the rows that are live when it is created; there must be at least one."""

    def __init__(self, sources: Sequence[Segment]) -> None:
        self.sources = sources
        self._classes = [each.classes.copy() for each in sources]
        self._kept_rows = [np.flatnonzero(each) for each in self._classes]

    def removed_since(self) -> NDArray[np.int64]:
        """The keys of the merged rows that were hidden in their sources afterwards."""
        pairs = zip(self.sources, self._kept_rows, strict=True)
        return np.concatenate([each.keys[rows[each.classes[rows] == 0]] for each, rows in pairs])

    def run[S: Segment](
        self,
        create: Callable[[Sizes], S],
        check: Callable[[], object] = lambda: None,
    ) -> S:
        """Fill the zeroed segment that `create` returns. `check` is called between steps."""
        sources = self.sources
        kept = self._kept_rows

        # Sort the kept rows of all sources by key. `targets` has their new numbers, by source.
        keys = np.concatenate([each.keys[rows] for each, rows in zip(sources, kept, strict=True)])
        order = keys.argsort(kind="stable")
        new_rows = np.empty(len(keys), np.intp)
        new_rows[order] = np.arange(len(keys))
        source_ends = np.cumsum([len(rows) for rows in kept])
        targets = np.split(new_rows, source_ends[:-1])

        # Keep the terms that still have postings.
        counts = [self._term_counts(at, check) for at in range(len(sources))]
        used_terms = [each.terms[count > 0] for each, count in zip(sources, counts, strict=True)]
        # Without return_counts numpy hashes, which is much slower than sorting and holds the GIL.
        terms, _ = np.unique(np.concatenate([[LOWEST_KEY], *used_terms]), return_counts=True)
        new_terms = [terms.searchsorted(each) for each in used_terms]
        postings = 1 + sum(int(count.sum()) for count in counts)

        owners, classes = self._access_classes()
        dimension = sources[0].sizes.dimension
        merged = create(Sizes(dimension, len(keys), len(owners), len(terms), postings))
        merged.keys[:] = keys[order]
        merged.terms[:] = terms
        merged.owners[:] = owners
        merged.classes[new_rows] = classes

        # Lay out the postings by row and by term. Posting 0 is a placeholder.
        postings_per_row = np.zeros(len(keys), np.int64)
        postings_per_term = np.zeros(len(terms), np.int64)
        for at, source in enumerate(sources):
            postings_per_row[targets[at]] = np.diff(source.starts)[kept[at]]
            postings_per_term[new_terms[at]] += counts[at][counts[at] > 0]
        postings_per_term[0] = 1
        merged.starts[:] = np.append(1, postings_per_row).cumsum()
        merged.offsets[1:] = postings_per_term.cumsum()

        # Each source appends its postings to the list of each term.
        next_free = merged.offsets[:-1].copy()
        for at, source in enumerate(sources):
            is_used = counts[at] > 0
            list_starts = np.zeros(len(source.terms), np.int64)
            list_starts[is_used] = next_free[new_terms[at]]
            next_free[new_terms[at]] += counts[at][is_used]
            postings_before = counts[at].cumsum() - counts[at]
            moved = self._new_places(at, list_starts - postings_before)
            _copy_rows(source, kept[at], merged, targets[at], moved, check)
        merged.seal()
        return merged

    def _kept_postings(self, at: int) -> NDArray[np.bool_]:
        """Which postings of a source belong to a merged row."""
        source = self.sources[at]
        is_live = self._classes[at] > 0
        is_kept: NDArray[np.bool_] = source.impacts > 0
        if not is_live.all():
            for part in blocks(len(is_kept), 8):
                is_kept[part] &= is_live[source.documents[part]]
        return is_kept

    def _term_counts(self, at: int, check: Callable[[], object]) -> NDArray[np.int64]:
        """The number of kept postings for each term of a source."""
        check()
        last_of_term = self.sources[at].offsets[1:] - 1
        kept_so_far = self._kept_postings(at).cumsum(dtype=np.int32)
        return np.diff(kept_so_far[last_of_term], prepend=0).astype(np.int64)

    def _new_places(self, at: int, shifts: NDArray[np.int64]) -> NDArray[np.int32]:
        """The new place of each kept posting: its rank among them plus the shift of its term."""
        moved = self._kept_postings(at).cumsum(dtype=np.int32)
        moved += np.repeat((shifts - 1).astype(np.int32), np.diff(self.sources[at].offsets))
        return moved

    def _access_classes(self) -> tuple[NDArray[np.int64], NDArray[np.int32]]:
        """The distinct access classes, and the new class number of each merged row."""
        class_of_owner: dict[tuple[int, ...], int] = {}
        classes = []
        for source, old, rows in zip(self.sources, self._classes, self._kept_rows, strict=True):
            renamed = np.zeros(len(source.owners), np.int32)
            for number in np.flatnonzero(np.bincount(old[rows])).tolist():
                owner = tuple(source.owners[number].tolist())
                renamed[number] = class_of_owner.setdefault(owner, len(class_of_owner) + 1)
            classes.append(renamed[old[rows]])
        no_owner = (0, 0, 0)  # class 0 marks removed rows, so the real classes count from 1
        owners = np.array([no_owner, *class_of_owner], np.int64)
        return owners, np.concatenate(classes)


def _copy_rows(
    source: Segment,
    rows: Rows,
    merged: Segment,
    targets: Rows,
    moved: NDArray[np.int32],
    check: Callable[[], object],
) -> None:
    """Copy rows with their postings; `moved` has the new place of each posting of the source."""
    row_bytes = max(source.codes.shape[1], 8 * len(source.places) // source.size)
    for part in blocks(len(rows), row_bytes):
        check()
        old = rows[part]
        new = targets[part]
        for name in ("ids", "codes", *COLUMNS):
            getattr(merged, name)[new] = getattr(source, name).take(old, axis=0)
        at, lengths = source.forward(old)
        old_places = source.places[at].astype(np.intp)
        new_places = moved[old_places].astype(np.intp)
        new_at, _ = merged.forward(new)
        merged.places[new_at] = new_places
        merged.documents[new_places] = new.repeat(lengths)
        merged.impacts[new_places] = source.impacts[old_places]

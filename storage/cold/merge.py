"""Merges segments into one, without their removed rows.

The result is written in blocks, straight into its file, so a merge needs memory for a few numbers
per posting only. The sources may have more rows hidden meanwhile, but must not be wiped.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TypeVar

import numpy as np
from numpy.typing import NDArray

from storage.cold.segment import COLUMNS, LOWEST, Rows, Segment, Sizes, blocks

S = TypeVar("S", bound=Segment)


class Merge:
    """A merge of the rows that are live when it is created; there must be at least one."""

    def __init__(self, sources: Sequence[Segment]) -> None:
        self.sources = sources
        self._classes = [each.classes.copy() for each in sources]
        self._kept = [np.flatnonzero(each) for each in self._classes]

    def removed_since(self) -> NDArray[np.int64]:
        """The keys of the merged rows that were hidden in their sources afterwards."""
        pairs = zip(self.sources, self._kept, strict=True)
        return np.concatenate([each.keys[rows[each.classes[rows] == 0]] for each, rows in pairs])

    def run(
        self,
        create: Callable[[Sizes], S],
        check: Callable[[], object] = lambda: None,
    ) -> S:
        """Fill the zeroed segment that `create` returns. `check` is called between steps."""
        sources = self.sources
        kept = self._kept
        keys = np.concatenate([each.keys[rows] for each, rows in zip(sources, kept, strict=True)])
        order = keys.argsort(kind="stable")
        numbers = np.empty(len(keys), np.intp)
        numbers[order] = np.arange(len(keys))
        targets = np.split(numbers, np.cumsum([len(rows) for rows in kept])[:-1])
        counts = [self._term_counts(at, check) for at in range(len(sources))]
        used = [each.terms[count > 0] for each, count in zip(sources, counts, strict=True)]
        terms, _ = np.unique(np.concatenate([[LOWEST], *used]), return_counts=True)
        owners, classes = self._owners()
        postings = 1 + sum(int(count.sum()) for count in counts)
        made = create(
            Sizes(sources[0].sizes.dimension, len(keys), len(owners), len(terms), postings)
        )
        made.keys[:] = keys[order]
        made.terms[:] = terms
        made.owners[:] = owners
        made.classes[numbers] = classes
        lengths = np.zeros(len(keys), np.int64)
        frequencies = np.zeros(len(terms), np.int64)
        places = [terms.searchsorted(each) for each in used]
        for at, source in enumerate(sources):
            lengths[targets[at]] = np.diff(source.starts)[kept[at]]
            frequencies[places[at]] += counts[at][counts[at] > 0]
        frequencies[0] = 1
        made.starts[:] = np.append(1, lengths).cumsum()
        made.offsets[1:] = frequencies.cumsum()
        free = made.offsets[:-1].copy()
        for at, source in enumerate(sources):
            firsts = np.zeros(len(source.terms), np.int64)
            firsts[counts[at] > 0] = free[places[at]]
            free[places[at]] += counts[at][counts[at] > 0]
            firsts -= counts[at].cumsum() - counts[at]
            moved = self._moved(at, firsts)
            _copy(source, kept[at], made, targets[at], moved, check)
        made.seal()
        return made

    def _is_kept(self, at: int) -> NDArray[np.bool_]:
        """Which postings of a source belong to a merged row."""
        source = self.sources[at]
        is_live = self._classes[at] > 0
        is_kept: NDArray[np.bool_] = source.impacts > 0
        if not is_live.all():
            for part in blocks(len(is_kept), 8):
                is_kept[part] &= is_live[source.documents[part]]
        return is_kept

    def _term_counts(self, at: int, check: Callable[[], object]) -> NDArray[np.int64]:
        check()
        offsets = self.sources[at].offsets
        return np.diff(self._is_kept(at).cumsum(dtype=np.int32)[offsets[1:] - 1], prepend=0).astype(
            np.int64
        )

    def _moved(self, at: int, shifts: NDArray[np.int64]) -> NDArray[np.int32]:
        """The new place of each kept posting: its rank among them plus the shift of its term."""
        moved = self._is_kept(at).cumsum(dtype=np.int32)
        moved += np.repeat((shifts - 1).astype(np.int32), np.diff(self.sources[at].offsets))
        return moved

    def _owners(self) -> tuple[NDArray[np.int64], NDArray[np.int32]]:
        """The distinct access classes, and the number of that of each merged row."""
        numbers: dict[tuple[int, ...], int] = {}
        classes = []
        for source, old, rows in zip(self.sources, self._classes, self._kept, strict=True):
            renamed = np.zeros(len(source.owners), np.int32)
            for number in np.flatnonzero(np.bincount(old[rows])).tolist():
                owner = tuple(source.owners[number].tolist())
                renamed[number] = numbers.setdefault(owner, len(numbers) + 1)
            classes.append(renamed[old[rows]])
        return np.array([(0, 0, 0), *numbers], np.int64), np.concatenate(classes)


def _copy(
    source: Segment,
    rows: Rows,
    made: Segment,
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
            getattr(made, name)[new] = getattr(source, name).take(old, axis=0)
        at, lengths = source.forward(old)
        old_places = source.places[at].astype(np.intp)
        new_places = moved[old_places].astype(np.intp)
        made.places[made.forward(new)[0]] = new_places
        made.documents[new_places] = new.repeat(lengths)
        made.impacts[new_places] = source.impacts[old_places]

"""Sums the postings of a search by document, and selects the best."""

from __future__ import annotations

import threading
from typing import Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from storage.vectors import compiled

Places = NDArray[np.intp]
Scores = NDArray[np.float32]

SPARSE: Final = 128
"""With this many documents per posting, sorting the postings beats an array of all documents."""
SORTING: Final = 256
"""The fixed cost of that sort, in postings."""
FEW: Final = 128
"""Up to this many scores are simply sorted."""
_PLACE: Final = 0xFFFF_FFFF


class Lists(NamedTuple):
    """Some posting lists of a segment: list i is at `starts[i] : stops[i]` of the first two."""

    documents: NDArray[np.int32]
    impacts: NDArray[np.uint8]
    starts: NDArray[np.int64]
    stops: NDArray[np.int64]

    def joined(self) -> tuple[Places, NDArray[np.int64], NDArray[np.uint8]]:
        """Their documents, their lengths, and their impacts, which are 0 if erased."""
        spans = [slice(0), *map(slice, self.starts.tolist(), self.stops.tolist())]
        documents = np.concatenate([self.documents[span] for span in spans], dtype=np.intp)
        impacts = np.concatenate([self.impacts[span] for span in spans])
        return documents, self.stops - self.starts, impacts

    def held_by(self, wanted: Places) -> NDArray[np.bool_]:
        """Which lists have each of a few documents, of shape (documents, lists)."""
        if compiled.kernels is None:
            documents, lengths, _ = self.joined()
            return held_by(wanted, documents, lengths.cumsum())
        held = np.empty((len(wanted), len(self.starts)), np.bool_)
        compiled.kernels.mark_holders(self.documents, self.starts, self.stops, wanted, held)
        return held


def held_by(wanted: Places, documents: Places, ends: Places) -> NDArray[np.bool_]:
    """`Lists.held_by` for lists that follow each other in `documents`, and where each ends."""
    held = np.zeros((len(wanted), len(ends)), np.bool_)
    rows, found = equal_pairs(wanted, documents)
    held[rows, ends.searchsorted(found, "right")] = True
    return held


def equal_pairs(few: NDArray[np.int64], many: NDArray[np.int64]) -> tuple[Places, Places]:
    """The positions in both arrays of all equal values; `nonzero` is slow on two axes."""
    return np.divmod((few[:, None] == many).ravel().nonzero()[0], len(many) or 1)


def spans(
    known: NDArray[np.int64], offsets: NDArray[np.int64], keys: NDArray[np.int64]
) -> tuple[NDArray[np.int64], NDArray[np.int64]]:
    """Where the postings of each key begin and end; a key that is not `known` has none.

    `known` is ascending, and of equal keys the first counts. `offsets` has one more entry.
    """
    if compiled.kernels is None:
        at = known.searchsorted(keys)
        return offsets[at], offsets[at + (known.searchsorted(keys, "right") > at)]
    starts, stops = np.empty(len(keys), np.int64), np.empty(len(keys), np.int64)
    compiled.kernels.find_spans(known, offsets, np.ascontiguousarray(keys), starts, stops)
    return starts, stops


class _Scratch(threading.local):
    """The arrays of `kernels.sum_postings`; new ones would cost a page fault per 4 KiB."""

    sums: Scores = np.zeros(0, np.float32)
    keys: NDArray[np.int64] = np.zeros(0, np.int64)


_scratch: Final = _Scratch()


def best_documents(
    size: int, lists: Lists, weights: Scores, count: int, least: float = 0.0
) -> tuple[Places, Scores]:
    """The `count` documents below `size` with the largest weighted sums, descending, and the sums.

    Sums below `least` are left out; it is the `bar` that earlier segments have set.
    """
    if compiled.kernels is None:
        documents, lengths, impacts = lists.joined()
        documents, sums = summed(size, documents, weights.repeat(lengths) * impacts)
        best = (sums >= least).nonzero()[0]
        best = best[descending(sums[best], count)]
        return documents[best], sums[best]
    if len(_scratch.keys) <= size:
        _scratch.sums, _scratch.keys = np.zeros(size, np.float32), np.empty(size + 1, np.int64)
    found = compiled.kernels.sum_postings(
        *lists, weights, least, _scratch.sums[:size], _scratch.keys
    )
    keys = _smallest(_scratch.keys[:found], count)
    return keys & _PLACE, (~keys >> 32).astype(np.int32).view(np.float32)


def bar(scores: Scores, count: int) -> float:
    """The score needed to be among the best `count`, given some descending scores."""
    return float(scores[count - 1]) if 0 < count <= len(scores) else 0.0


def summed(size: int, documents: Places, addends: Scores) -> tuple[Places, Scores]:
    """The distinct documents below `size`, ascending, and their sums, which are above 0."""
    if SPARSE * (len(documents) + SORTING) < size:
        found, places = np.unique(documents, return_inverse=True)
        sums = np.bincount(places, addends).astype(np.float32)
        is_left = (sums > 0) & (found < size)
        return found[is_left], sums[is_left]
    sums = np.zeros(size + 1, np.float32)
    np.add.at(sums, documents, addends)
    found = (sums[:size] > 0).nonzero()[0]
    return found, sums.take(found)


def descending(scores: Scores, count: int) -> Places:
    """The positions of the `count` largest scores, the largest first; of equal ones the first."""
    if len(scores) <= FEW:
        return (-scores).argsort(kind="stable")[:count]
    return _smallest(sort_keys(scores), count) & _PLACE


def sort_keys(scores: Scores) -> NDArray[np.int64]:
    """Integers that sort by descending score, then by position, which is their lower half.

    NumPy sorts distinct integers several times as fast as it ranks floats with many ties.
    """
    scores = np.ascontiguousarray(scores, np.float32)
    if compiled.kernels is not None:
        keys = np.empty(len(scores), np.int64)
        compiled.kernels.fill_sort_keys(scores, keys)
        return keys
    keys = scores.view(np.int32).astype(np.int64)
    keys ^= ~(keys >> 31 & 0x7FFF_FFFF)  # the bits of a negative float rise as it falls
    keys <<= 32
    keys |= np.arange(len(keys))
    return keys


def _smallest(keys: NDArray[np.int64], count: int) -> NDArray[np.int64]:
    """The `count` smallest, ascending; reorders `keys`."""
    if count < len(keys):
        keys.partition(count)
        keys = keys[:count]
    keys.sort()
    return keys

"""Sums the postings of a search by document, and selects the best."""

from __future__ import annotations

from typing import Final

import numpy as np
from numpy.typing import NDArray

Places = NDArray[np.intp]
Scores = NDArray[np.float32]

SPARSE: Final = 128
"""With this many documents per posting, sorting the postings beats an array of all documents."""
SORTING: Final = 256
"""The fixed cost of that sort, in postings."""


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


def largest(scores: Scores, count: int) -> Places:
    """The positions of the `count` largest scores, unordered; of equal ones the first."""
    if len(scores) <= count:
        return np.arange(len(scores))
    least = np.partition(scores, len(scores) - count)[len(scores) - count]
    found: Places = (scores >= least).nonzero()[0]
    if len(found) == count:
        return found
    is_above = scores[found] > least
    above = found[is_above]
    return np.concatenate((above, found[~is_above][: count - len(above)]))


def descending(scores: Scores, count: int) -> Places:
    """`largest`, with the largest first."""
    best = largest(scores, count)
    return best[(-scores[best]).argsort(kind="stable")]

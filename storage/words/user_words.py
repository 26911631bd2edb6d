"""Full-text search among the residents of one user, by a scan of their terms.

In the shared word index, a search would read the postings of all users and then discard nearly all.
So the terms of a user's memory are kept in its own record instead. A search then takes time in
proportion to that user's memories, its statistics depend on no other user, and the terms are
evicted, saved and erased with the record.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import msgspec
import numpy as np
from numpy.typing import NDArray

from storage.model import Memory, NodeId, Resident
from storage.words import terms
from storage.words.segment import MAX_WEIGHT, Postings, impacts

_TERM: Final = np.dtype([("key", "<u4"), ("weight", "u1")])
"""A term's key, cut to 32 bits, and its weight. A record begins with one entry of weight 0, whose
key is the number of words."""
_KEY_MASK: Final = 0xFFFF_FFFF
_FILTER_SIZE: Final = 1 << 13


def resident_of(memory: Memory, node_id: NodeId) -> Resident:
    """`Resident.of` as the hot graph keeps it: a user's memory has its terms."""
    resident = Resident.of(memory, node_id)
    if resident.details is None or memory.user_id is None:
        return resident
    found = terms.text_terms(memory.searched_text)
    packed = np.empty(len(found.weights) + 1, _TERM)
    keys = found.keys or map(terms.cached_key, found.weights)
    packed["key"] = [found.words, *(key & _KEY_MASK for key in keys)]
    packed["weight"] = [0, *(min(weight, MAX_WEIGHT) for weight in found.weights.values())]
    details = msgspec.structs.replace(resident.details, terms=packed.tobytes())
    return msgspec.structs.replace(resident, details=details)


class UserWords:
    """Residents of one user as a part of one search of the word index."""

    def __init__(
        self, labels: NDArray[np.int64], records: Sequence[Resident | None], average: float = 0.0
    ) -> None:
        packed = [each.details.terms if each and each.details else None for each in records]
        self.labels = labels if all(packed) else labels[[bool(each) for each in packed]]
        entries = np.frombuffer(b"".join(filter(None, packed)), _TERM)
        self._keys, self._weights = entries["key"], entries["weight"]
        self._starts = np.flatnonzero(self._weights == 0)
        self._words = self._keys[self._starts].astype(np.float32)
        self.average = average or float(self._words.sum()) / max(self.size, 1)
        """Mean number of words of a document."""
        self._found: dict[bytes, tuple[NDArray[np.intp], NDArray[np.intp]]] = {}
        """Results of `_places`; a search mostly asks `counts` and `find` for the same terms."""

    @property
    def size(self) -> int:
        """The number of documents."""
        return len(self.labels)

    def counts(self, keys: NDArray[np.int64]) -> NDArray[np.int64]:
        """How many postings each term has."""
        return np.bincount(self._places(keys)[0], minlength=len(keys))

    def find(self, keys: NDArray[np.int64], most: int | None = None) -> Postings:
        """All postings of these terms."""
        asked, places = self._places(keys)
        documents = self._starts.searchsorted(places) - 1
        weights = self._weights[places].astype(np.float32)
        counts = np.bincount(asked, minlength=len(keys)).tolist()
        return Postings(counts, documents, impacts(weights, self._words[documents], self.average))

    def _places(self, keys: NDArray[np.int64]) -> tuple[NDArray[np.intp], NDArray[np.intp]]:
        """For each posting, by term: the index of its term in `keys`, and of its entry."""
        if (known := self._found.get(keys.tobytes())) is not None:
            return known
        wanted = (keys & _KEY_MASK).astype(np.uint32)
        is_near = np.zeros(_FILTER_SIZE, np.bool_)  # rules out nearly all entries in one step
        is_near[wanted & (_FILTER_SIZE - 1)] = True
        near = np.flatnonzero(is_near.take(self._keys & (_FILTER_SIZE - 1)))
        near = near[self._weights[near] > 0]
        asked, found = np.nonzero(wanted[:, np.newaxis] == self._keys[near])
        places = self._found[keys.tobytes()] = asked, near[found]
        return places

"""Posting lists in arrays: segments of the word index, which are built once.

A term is stored as its key, a 64-bit hash. A posting has a document's number within its part (a
segment or buffer) and the term's weight in that document, in one byte. A search weighs the length
of the document, so that a score does not depend on the order in which the documents came.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple, Protocol

import numpy as np
from numpy.typing import NDArray

from storage.kernels import words as kernel
from storage.model import ID_BYTES
from storage.text.terms import TextTerms
from storage.words.bm25 import MAX_WEIGHT


class Postings(NamedTuple):
    """Postings of several terms, in the order of the call; the arrays have the shape (n,)."""

    counts: list[int]
    """The number of postings of each term."""
    documents: NDArray[np.intp]
    weights: NDArray[np.uint8]


class IndexPart(Protocol):
    """A part of the index: documents 0 to `size` - 1, by their labels in the hot graph.

    An erased document has the label 0; its postings refer to the document `size`.
    """

    labels: NDArray[np.int64]

    @property
    def size(self) -> int:
        """The number of documents, erased ones included."""

    @property
    def postings(self) -> kernel.Labelled | kernel.Buffered:
        """What a search reads."""

    def erase(self, ids: Collection[bytes]) -> int:
        """Erase all postings of these memories; returns the number of documents."""

    def holds(self, ids: Collection[bytes]) -> set[bytes]:
        """Those of these memories that are documents here."""

    def memory_ids(self) -> list[bytes]:
        """The memory id of each document, zeros for an erased one."""

    def as_segment(self) -> Segment:
        """The same documents as a segment."""


@dataclass(slots=True, eq=False)
class Segment:
    """Posting lists in arrays, by term. Only `erase` changes them."""

    keys: NDArray[np.int64]
    """The keys of the terms, in ascending order, of shape (t,)."""
    offsets: NDArray[np.int64]
    """Where the postings of each term begin, of shape (t + 1,)."""
    documents: NDArray[np.int32]
    weights: NDArray[np.uint8]
    labels: NDArray[np.int64]
    lengths: NDArray[np.float32]
    """The number of words of each document."""
    ids: NDArray[np.uint64]
    """The two halves of each memory id, of shape (n, 2)."""
    postings: kernel.Labelled = field(init=False)

    def __post_init__(self) -> None:
        lists = self.keys, self.offsets, self.documents, self.weights
        self.postings = kernel.Labelled(*lists, self.labels, self.lengths)

    def copy(self) -> Segment:
        """A segment with arrays of its own."""
        lists = self.keys.copy(), self.offsets.copy(), self.documents.copy(), self.weights.copy()
        return Segment(*lists, self.labels.copy(), self.lengths.copy(), self.ids.copy())

    @property
    def size(self) -> int:
        """The number of documents."""
        return len(self.labels)

    def as_segment(self) -> Segment:
        """This segment itself."""
        return self

    @property
    def nbytes(self) -> int:
        """Bytes of all arrays."""
        lists = self.keys, self.offsets, self.documents, self.weights
        return sum(column.nbytes for column in (*lists, self.labels, self.lengths, self.ids))

    def holds(self, ids: Collection[bytes]) -> set[bytes]:
        """Those of these memories that are documents here."""
        return set(_joined(self.ids[self._numbers(ids)]))

    def memory_ids(self) -> list[bytes]:
        """The memory id of each document, zeros for an erased one."""
        return _joined(self.ids)

    def erase(self, ids: Collection[bytes]) -> int:
        """Erase these memories' postings and unshared terms; returns the number of documents."""
        numbers = self._numbers(ids)
        self.erase_documents(numbers)
        return len(numbers)

    def erase_documents(self, numbers: NDArray[np.intp]) -> None:
        """`erase` for these documents."""
        if not len(numbers):
            return
        is_erased = np.zeros(self.size + 1, np.bool_)
        is_erased[numbers] = True
        places = np.flatnonzero(is_erased[self.documents])
        self.weights[places] = 0  # first, so that a concurrent search skips these postings
        self.documents[places] = self.size
        self.labels[numbers] = 0
        self.lengths[numbers] = 0
        self.ids[numbers] = 0
        terms, _ = np.unique(
            np.searchsorted(self.offsets, places, side="right") - 1, return_counts=True
        )
        bounds = np.stack((self.offsets[terms], self.offsets[terms + 1]), axis=1).ravel()
        is_left = np.append(self.documents != self.size, False)  # a span may end at the last one
        gone = terms[~np.logical_or.reduceat(is_left, bounds)[::2]]
        ends = np.searchsorted(self.keys, self.keys[gone], side="right")
        for term, end in zip(gone.tolist(), ends.tolist(), strict=True):
            # Its predecessor's key replaces it: the order holds, and a search takes the first
            # of equal keys. Terms erased earlier share this key, up to `end`.
            self.keys[term:end] = self.keys[term - 1] if term else np.iinfo(np.int64).min

    def _numbers(self, ids: Collection[bytes]) -> NDArray[np.intp]:
        wanted = _halves(ids)
        # Without `kind`, NumPy 2.0 may pick its table method, which overflows from 2**63 on.
        near = np.flatnonzero(np.isin(self.ids[:, 0], wanted[:, 0], kind="sort"))
        is_chosen = map(frozenset(ids).__contains__, _joined(self.ids[near]))
        return near[np.fromiter(is_chosen, np.bool_, len(near))]


def segment_of(label: int, memory_id: bytes, terms: TextTerms) -> Segment:
    """A segment with one document, by its terms."""
    keys = np.array(terms.keys, np.int64)
    weights = np.array(terms.key_weights).clip(max=MAX_WEIGHT).astype(np.uint8)
    postings = Postings([1] * len(keys), np.zeros(len(keys), np.intp), weights)
    labels = np.array([label], np.int64)
    lengths = np.array([terms.words], np.float32)
    return segment_of_postings(keys, postings, labels, lengths, [memory_id])


def segment_of_postings(
    keys: NDArray[np.int64],
    postings: Postings,
    labels: NDArray[np.int64],
    lengths: NDArray[np.float32],
    memory_ids: Sequence[bytes],
) -> Segment:
    """A segment of these documents; `postings` are in the order of `keys`."""
    counts = np.array(postings.counts, np.int64)
    order = np.argsort(keys)
    offsets = _offsets(counts[order])
    starts = np.cumsum(counts) - counts
    places = np.repeat(starts[order] - offsets[:-1], counts[order])
    places += np.arange(len(postings.documents))
    return Segment(
        keys[order],
        offsets,
        postings.documents[places].astype(np.int32),
        postings.weights[places],
        labels,
        lengths,
        _halves(memory_ids),
    )


def merge(segments: Sequence[Segment], kept: Sequence[NDArray[np.bool_]]) -> Segment:
    """One segment with the documents of several segments for which `kept` is true.

    A document may be erased during the merge: its id is copied before its postings, so that it can
    be erased from the result, or has no postings in it.
    """
    sources = list(zip(segments, kept, strict=True))
    labels = np.concatenate([each.labels[keep] for each, keep in sources])
    ids = np.concatenate([each.ids[keep] for each, keep in sources])
    lengths = np.concatenate([each.lengths[keep] for each, keep in sources])
    # Without return_counts numpy hashes, which takes 25 times as long and holds the GIL.
    keys, _ = np.unique(np.concatenate([each.keys for each in segments]), return_counts=True)
    parts: list[tuple[NDArray[np.intp], NDArray[np.int32], NDArray[np.uint8]]] = []
    counts = np.zeros((len(segments), len(keys)), np.int64)
    first = 0
    for at, (segment, keep) in enumerate(sources):
        numbers = np.append(np.cumsum(keep, dtype=np.int32) - 1 + first, np.int32(-1))
        wanted = np.append(keep, False)[segment.documents]
        terms = np.repeat(np.searchsorted(keys, segment.keys), np.diff(segment.offsets))[wanted]
        counts[at] = np.bincount(terms, minlength=len(keys))
        parts.append((terms, numbers[segment.documents[wanted]], segment.weights[wanted]))
        first += int(keep.sum())
    offsets = _offsets(counts.sum(axis=0))
    documents = np.empty(int(offsets[-1]), np.int32)
    made = np.empty(len(documents), np.uint8)
    starts = offsets[:-1].copy()
    for at, (terms, numbered, weights) in enumerate(parts):
        places = np.arange(len(terms)) + (starts - _offsets(counts[at])[:-1])[terms]
        documents[places] = numbered
        made[places] = weights
        starts += counts[at]
    used = np.diff(offsets) > 0
    return Segment(
        keys[used],
        np.append(offsets[:-1][used], offsets[-1]),
        documents,
        made,
        labels,
        lengths,
        ids,
    )


def _offsets(counts: NDArray[np.int64]) -> NDArray[np.int64]:
    return np.concatenate((np.zeros(1, np.int64), np.cumsum(counts)))


def _joined(halves: NDArray[np.uint64]) -> list[bytes]:
    ids: list[bytes] = np.frombuffer(halves.tobytes(), f"V{ID_BYTES}").tolist()
    return ids


def _halves(ids: Collection[bytes]) -> NDArray[np.uint64]:
    return np.frombuffer(b"".join(ids), np.uint64).reshape(-1, 2).copy()

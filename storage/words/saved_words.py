"""The inverted (full-text) index as plain arrays, for the snapshot file of the hot graph."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from storage.words.segment import Segment

WORD_COLUMNS: Final[dict[str, np.dtype[Any]]] = {
    "word_sizes": np.dtype("<i8"),
    "word_keys": np.dtype("<i8"),  # hashes of the terms
    "word_offsets": np.dtype("<i8"),
    "word_documents": np.dtype("<i4"),
    "word_weights": np.dtype("u1"),
    "word_labels": np.dtype("<i8"),  # the documents' ids in the hot graph
    "word_lengths": np.dtype("<f4"),  # their numbers of words
    "word_ids": np.dtype("<u8"),  # their memory ids, two halves each
}
"""`word_sizes` has the numbers of terms, postings and documents of each segment; each other column
is the concatenation of one array of all segments."""

Column = NDArray[Any]


@dataclass(frozen=True, slots=True)
class SavedWords:
    """All documents of an index, and its statistics."""

    segments: Sequence[Segment] = ()
    words: int = 0  # total length of the documents, for BM25's average length
    documents: int = 0
    languages: Mapping[str, int] = field(default_factory=dict)
    """Documents by language."""


def columns_of(saved: SavedWords) -> dict[str, Column]:
    """The segments as the arrays of WORD_COLUMNS."""
    parts: dict[str, list[Column]] = {
        "word_sizes": [np.array([len(s.keys), len(s.documents), s.size]) for s in saved.segments],
        "word_keys": [each.keys for each in saved.segments],
        "word_offsets": [each.offsets for each in saved.segments],
        "word_documents": [each.documents for each in saved.segments],
        "word_weights": [each.weights for each in saved.segments],
        "word_labels": [each.labels for each in saved.segments],
        "word_lengths": [each.lengths for each in saved.segments],
        "word_ids": [each.ids.ravel() for each in saved.segments],
    }
    return {
        name: np.concatenate([np.empty(0, kind), *parts[name]], dtype=kind)
        for name, kind in WORD_COLUMNS.items()
    }


def saved_words(columns: Mapping[str, Column], totals: Mapping[str, Any]) -> SavedWords:
    """The index rebuilt from the results of `columns_of` and `totals_of`.

    Raises ValueError for inconsistent arrays.
    """
    read = dict.fromkeys(WORD_COLUMNS, 0)

    def take(name: str, count: int) -> Column:
        start = read[name]
        read[name] += count
        return columns[name][start : start + count].copy()  # a view would keep all segments

    segments = []
    for terms, postings, documents in take("word_sizes", len(columns["word_sizes"])).reshape(-1, 3):
        segments.append(
            Segment(
                keys=take("word_keys", terms),
                offsets=take("word_offsets", terms + 1),
                documents=take("word_documents", postings),
                weights=take("word_weights", postings),
                labels=take("word_labels", documents),
                lengths=take("word_lengths", documents),
                ids=take("word_ids", 2 * documents).reshape(-1, 2),
            )
        )
        if segments[-1].offsets[-1:] != postings or (segments[-1].documents > documents).any():
            raise ValueError("the postings of the words are cut")
    if read != {name: len(columns[name]) for name in WORD_COLUMNS}:
        raise ValueError("the arrays of the words differ from their sizes")
    return SavedWords(segments, totals["words"], totals["documents"], totals["languages"])


def totals_of(saved: SavedWords) -> dict[str, Any]:
    """The statistics of an index, for the header of the snapshot file."""
    return {
        "words": saved.words,
        "documents": saved.documents,
        "languages": dict(saved.languages),
    }

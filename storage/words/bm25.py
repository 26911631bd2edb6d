"""The weights of BM25: of a term in a text, and of a word in a query."""

from __future__ import annotations

import math
from collections.abc import Sequence
from itertools import islice
from typing import Final

import numpy as np
from numpy.typing import NDArray

from storage.text.terms import EXACT_WEIGHT

K1: Final = 1.2
B: Final = 0.75
"""The usual parameters of BM25."""
SCALE: Final = 255 / (K1 + 1)
"""Factor that quantises a BM25 weight, which is at most K1 + 1, to one byte."""
MAX_WEIGHT: Final = 255
"""Cap on a term's weight in one text: its frequency, with exact forms counted above stems."""
COMMON_ROWS: Final = 100
"""A word in at most this many documents is never treated as common."""
COMMON_SHARE: Final = 0.35
"""A word in a larger share of the documents is common: it is ignored if a rarer one matches.
In a store about one subject, words in a third of the texts still carry meaning."""
EXACT: Final = 0.5
"""Relative weight of the exact form of a query word whose stem differs from it."""


def impacts(
    weights: NDArray[np.float32], words: NDArray[np.float32], average: float
) -> NDArray[np.uint8]:
    """The quantised BM25 weights of postings, from term weights and document lengths in words.

    `average` is the mean document length. The cold index stores these (Anh and Moffat, "Pruned
    query evaluation using pre-computed impacts", SIGIR 2006).
    """
    frequencies = weights / np.float32(EXACT_WEIGHT)  # the weight of one unstemmed occurrence
    lengths = K1 * (1 - B + B * words / max(average, 1.0))
    made = frequencies * (K1 + 1) / (frequencies + lengths) * SCALE
    return np.maximum(np.rint(made), 1).astype(np.uint8)


def word_frequencies(words: Sequence[tuple[str, ...]], counts: Sequence[int]) -> list[int]:
    """The document frequency of each word: that of its most frequent term."""
    left = iter(counts)
    return [max(islice(left, len(word))) for word in words]


def term_weights(
    words: Sequence[tuple[str, ...]], counts: Sequence[int], total: int
) -> list[float]:
    """The weight of each term: its word's IDF, or 0 for a common word if a rarer one matches.

    `counts` has the document frequency of each term of each word, `total` is the number of
    documents.
    """
    frequencies = word_frequencies(words, counts)
    most = max(COMMON_ROWS, COMMON_SHARE * total)
    has_rare = min(filter(None, frequencies), default=math.inf) <= most
    weights: list[float] = []
    for word, frequency in zip(words, frequencies, strict=True):
        rarity = idf(frequency, total) if frequency <= most or not has_rare else 0.0
        others = counts[len(weights) + 1 : len(weights) + len(word)]
        # A text has all spellings of a word with marks at once; together they count as one stem.
        spellings = 1 if word[0].isascii() else max(sum(map(bool, others)), 1)
        weights += [EXACT * rarity, *[rarity / spellings] * len(others)] if others else [rarity]
    return weights


def idf(frequency: int, total: int) -> float:
    """The inverse document frequency of BM25 (Robertson and Zaragoza, 2009)."""
    return math.log(1 + (max(total, frequency) - frequency + 0.5) / (frequency + 0.5))

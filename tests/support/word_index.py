"""An index of words over a few texts, without a hot graph."""

from __future__ import annotations

from collections.abc import Collection

import numpy as np
from numpy.typing import NDArray

from storage.kernels.tables import Part
from storage.text.terms import query_words
from storage.words.word_index import Document, WordIndex
from tests.support.hits import by_words, table_of


class Residents:
    """Stands in for the residents of a graph: the labels that have not left."""

    def __init__(self) -> None:
        self.live: set[int] = set()

    @property
    def general(self) -> int:
        return len(self.live)

    def labels(self, ids: Collection[bytes]) -> list[int]:
        """Here the id of a memory is its label."""
        wanted = [int.from_bytes(one) for one in ids]
        return [label if label in self.live else 0 for label in wanted]

    def are_live(self, labels: NDArray[np.int64]) -> NDArray[np.bool_]:
        return np.isin(labels, np.array(sorted(self.live), np.int64))


class Store:
    """An index over texts that are labelled 1, 2, 3, ..."""

    def __init__(self, *texts: str) -> None:
        self.residents = Residents()
        self.index = WordIndex(self.residents)  # type: ignore[arg-type]  # reads three of its methods
        self.count = 0
        self.add(*texts)

    def add(self, *texts: str) -> None:
        first = self.count + 1
        self.count += len(texts)
        self.residents.live.update(range(first, self.count + 1))
        self.index.add(
            [Document(label, memory_id(label), text) for label, text in enumerate(texts, first)]
        )

    def leave(self, *labels: int) -> None:
        self.residents.live.difference_update(labels)

    def merge(self) -> None:
        while self.index.merge():
            pass

    def scores(self, query: str, count: int = 10, hidden: int = 0) -> dict[int, float]:
        """The best matches, for a viewer who does not see the first `hidden` texts."""
        labels = np.arange(self.count + 1)  # each is its own row
        labels[~self.residents.are_live(labels)] = 0
        table = table_of(len(labels), labels=labels, classes=(labels > hidden).astype(np.int32))
        seen, visible = np.array([False, True]), int((labels > hidden).sum())
        part = Part(table, table.size, seen, visible, self.index.postings())
        words = query_words(query, self.index.languages)
        return {row: score for _, row, score in by_words([part], words, count)}

    def found(self, query: str, count: int = 10, hidden: int = 0) -> list[int]:
        return [*self.scores(query, count, hidden)]


def memory_id(label: int) -> bytes:
    return label.to_bytes(16)

"""What the candidate stage needs from an index, and the results of that index's two searches."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import NamedTuple, Protocol

import numpy as np
from numpy.typing import NDArray

from node.search.ranking.context import Floats
from node.search.ranking.dates import Period
from node.search.ranking.question import Words
from storage.model import Resident
from storage.words.word_index import TermScores

Labels = NDArray[np.int64]
Scores = NDArray[np.float32]


class Near(NamedTuple):
    """Residents by descending cosine; both arrays have shape (n,)."""

    labels: Labels = np.empty(0, np.int64)
    cosines: Scores = np.empty(0, np.float32)
    is_rough: bool = False
    """Whether the cosines are within 0.01 only."""


class Matches(NamedTuple):
    """Residents by descending BM25 score, and the query terms with a positive weight."""

    labels: Labels = np.empty(0, np.int64)
    ranks: Scores = np.empty(0, np.float32)
    weights: Mapping[str, float] = {}
    words: Sequence[tuple[str, ...]] = ()
    """The terms of each query word: its exact form, then its stems."""
    shares: Sequence[float] = ()
    """For each term of `words`, the fraction of the viewer's residents that contain it."""
    frequencies: Sequence[int] = ()
    """For each word, the number of the viewer's memories that contain it."""
    by_term: TermScores = TermScores()
    cosines: Scores | None = None
    """Within 0.01, if the search has computed them."""
    least: float = 0.0
    """The score below which the search has left matches out."""


class Source(Protocol):
    """Where the candidates of one query come from; it knows each by a label other than 0."""

    def records(self, labels: Labels) -> Sequence[Resident | None]:
        """None for one that is gone. They may be outlines, without the text."""

    def whole(self, label: int, record: Resident) -> Resident:
        """The full record for one of `records`."""

    def any_ordered(self, labels: Labels) -> bool:
        """Whether any has a position in a sequence."""

    def near_cosines(self, labels: Labels) -> Floats:
        """Within 0.01."""

    def cosines(self, labels: Sequence[int]) -> Mapping[int, float]:
        """The exact cosines of those for which they are known."""

    def term_scores(self, labels: Labels, records: Sequence[Resident]) -> Floats:
        """What each term of the query adds to each BM25 score, of shape (n, terms)."""

    def terms_held(self, labels: Labels) -> NDArray[np.bool_]:
        """Which terms of the query each of a few word matches has, of shape (n, terms)."""

    def created_in(self, period: Period) -> Labels:
        """Labels of memories created in the period; the caller still applies the filters."""

    def said_by(self, speakers: Collection[str]) -> Labels:
        """Labels of these speakers' memories; the caller still applies the filters."""

    def around(self, labels: Sequence[int], records: Sequence[Resident]) -> Labels:
        """Labels of the neighbours in sequences; the caller still applies the filters."""

    def naming(self, names: Words) -> tuple[Labels, Floats]:
        """Those that pass and have one of these names that few have, with their BM25 scores."""

    def passing(self, labels: Labels) -> NDArray[np.bool_]:
        """Which may be hits."""

"""Residents and cold memories as one source: the hot graph beside the extract of the cold index."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Any

import numpy as np
from numpy.typing import NDArray

from node.memory.context import MemoryContext
from node.search.hits import best_matches
from node.search.prepared_query import PreparedQuery
from node.search.ranking.context import Floats
from node.search.ranking.dates import Period
from node.search.ranking.question import Words
from node.search.sources.files import InIndex
from node.search.sources.ram import IN_SEQUENCES, InRam
from node.search.sources.source import Labels, Matches, Near
from storage.model import Resident
from storage.words.best import descending


class InBoth:
    """The `Source` whose positive labels are those of the graph, and negative ones of the index."""

    def __init__(
        self,
        context: MemoryContext,
        search: PreparedQuery,
        near: Near,
        matches: Matches,
        cold: InIndex,
    ) -> None:
        self._context, self._search, self._near, self._matches = context, search, near, matches
        self._hot, self._cold = InRam(context, search, matches), cold

    def joined(self, near: Near, matches: Matches) -> tuple[Near, Matches]:
        """The results of the hot graph with these of the cold memories, as if from one search."""
        return self._nearest(near), self._best(matches)

    def _nearest(self, cold: Near) -> Near:
        if not len(cold.labels):
            return self._near
        labels = np.concatenate((self._near.labels, cold.labels))
        cosines = np.concatenate((self._near.cosines, cold.cosines))
        best = descending(cosines, self._search.wanted)
        return Near(labels[best], cosines[best], is_rough=True)

    def _best(self, cold: Matches) -> Matches:
        hot = self._matches
        if not len(cold.labels):
            return hot
        own = self._hot.near_cosines(hot.labels) if hot.cosines is None else hot.cosines
        labels = np.concatenate((hot.labels, cold.labels))
        ranks = np.concatenate((hot.ranks, cold.ranks))
        cosines = np.concatenate((own, self._cold.near_cosines(cold.labels)))
        best = descending(ranks, len(ranks))
        if len(best) > (count := self._search.wanted):
            count *= IN_SEQUENCES if self.any_ordered(labels[best[:1]]) else 1
            alpha = self._context.settings.alpha
            best = best[best_matches(cosines[best], ranks[best], alpha, count)]
        return hot._replace(labels=labels[best], ranks=ranks[best], cosines=cosines[best])

    def records(self, labels: Labels) -> Sequence[Resident | None]:
        if not np.count_nonzero(is_cold := labels < 0):
            return self._hot.records(labels)
        hot, cold = self._hot.records(labels[~is_cold]), self._cold.records(labels[is_cold])
        parts = iter(hot), iter(cold)
        return [next(parts[each]) for each in is_cold.tolist()]

    def whole(self, label: int, record: Resident) -> Resident:
        return record if label > 0 else self._cold.whole(label, record)

    def any_ordered(self, labels: Labels) -> bool:
        return self._hot.any_ordered(labels[labels > 0]) or self._cold.any_ordered(
            labels[labels < 0]
        )

    def near_cosines(self, labels: Labels) -> Floats:
        return _by_side(labels, self._hot.near_cosines, self._cold.near_cosines)

    def cosines(self, labels: Sequence[int]) -> Mapping[int, float]:
        hot = self._hot.cosines([each for each in labels if each > 0])
        return {**hot, **self._cold.cosines(labels)}

    def term_scores(self, labels: Labels, records: Sequence[Resident]) -> Floats:
        return _by_side(
            labels,
            lambda hot: self._hot.term_scores(hot, ()),
            lambda cold: self._cold.term_scores(cold, ()),
        )

    def terms_held(self, labels: Labels) -> NDArray[np.bool_]:
        return _by_side(labels, self._hot.terms_held, self._cold.terms_held)

    def created_in(self, period: Period) -> Labels:
        return np.concatenate((self._hot.created_in(period), self._cold.created_in(period)))

    def said_by(self, speakers: Collection[str]) -> Labels:
        return np.concatenate((self._hot.said_by(speakers), self._cold.said_by(speakers)))

    def around(self, labels: Sequence[int], records: Sequence[Resident]) -> Labels:
        parts = self._hot.around(labels, records), self._cold.around(labels, records)
        return np.concatenate(parts)

    def naming(self, names: Words) -> tuple[Labels, Floats]:
        hot = self._hot.named(names, self._cold.counts(names))
        cold, theirs = self._cold.naming(names, hot.weights)
        if not len(cold):
            return hot.labels, hot.ranks
        labels, scores = np.concatenate((hot.labels, cold)), np.concatenate((hot.ranks, theirs))
        best = descending(scores, len(scores))
        return labels[best], scores[best]

    def passing(self, labels: Labels) -> NDArray[np.bool_]:
        return _by_side(labels, self._hot.passing, self._cold.passing)


def _by_side(
    labels: Labels, hot: Callable[[Labels], NDArray[Any]], cold: Callable[[Labels], NDArray[Any]]
) -> NDArray[Any]:
    """One row for each label, from the function of its side."""
    if not (count := np.count_nonzero(is_cold := labels < 0)):
        return hot(labels)
    theirs = cold(labels[is_cold])
    found = np.empty((len(labels), *theirs.shape[1:]), theirs.dtype)
    found[is_cold] = theirs
    if count < len(labels):
        found[~is_cold] = hot(labels[~is_cold])
    return found

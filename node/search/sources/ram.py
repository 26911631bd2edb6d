"""Vector and full-text search of the hot graph (in-memory index), without the database.

Searches work on the graph's integer labels, and read the metadata (records) of residents only for
filters that need it.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from functools import partial
from typing import Final

import msgspec
import numpy as np
import trio
from numpy.typing import NDArray

from node.memory.context import MemoryContext
from node.search.hits import best_matches, word_pool
from node.search.prepared_query import PreparedQuery, ResidentFilter
from node.search.query import has_words, is_inline, now_ms, search_hot, selected
from node.search.ranking.context import REACH, Floats, is_ordered
from node.search.ranking.dates import Period
from node.search.ranking.links import LINKING
from node.search.ranking.question import Question, Words
from node.search.sources.source import Labels, Matches, Near, Scores
from storage.cold.search import MOSTLY
from storage.hot.lookup import ResidentLookup, in_rows_of
from storage.hot.reports import HotHit
from storage.hot.state import ALMOST_SAME
from storage.model import Resident
from storage.words.best import bar
from storage.words.user_words import UserWords
from storage.words.word_index import Counts, term_weights, word_frequencies

GROWTH: Final = 8
"""Factor by which a search increases its candidates when too few pass the filters."""
SCANNED: Final = 2_000
"""A viewer that sees at most this many residents, and under half of all, scans them."""
MOST_STALE: Final = 0.03
"""Share of evicted memories in the word index up to which its frequencies are used as they are."""
IN_SEQUENCES: Final = 2
"""Candidate multiplier if the best match is in a sequence, where the speaker and the date decide
among weak matches."""


class InRam:
    """The `Source` of residents. The label 0 stands for a memory that was read from its row."""

    def __init__(self, context: MemoryContext, search: PreparedQuery, matches: Matches) -> None:
        self._context, self._search, self._matches = context, search, matches
        self._lookup = context.residency.graph.lookup

    def records(self, labels: Labels) -> Sequence[Resident | None]:
        return self._lookup.records(labels)

    def whole(self, label: int, record: Resident) -> Resident:
        return record

    def any_ordered(self, labels: Labels) -> bool:
        lookup = self._lookup
        return lookup.has_sequences and any(map(is_ordered, filter(None, lookup.records(labels))))

    def near_cosines(self, labels: Labels) -> Floats:
        return self._lookup.near_cosines(labels, self._search.vector)

    def cosines(self, labels: Sequence[int]) -> Mapping[int, float]:
        return dict(self._lookup.cosines(labels, self._search.vector))

    def term_scores(self, labels: Labels, records: Sequence[Resident]) -> Floats:
        matches, words = self._matches, self._context.residency.words
        by_term = matches.by_term.of(labels)
        unindexed = (
            np.flatnonzero(labels == 0).tolist()
            if has_words(self._context, self._search)
            else range(len(labels))
        )
        if unindexed:
            terms = [term for forms in matches.words for term in forms]
            for at in unindexed:
                found = words.term_scores(records[at].content, matches.weights)
                by_term[at] = [found.get(term, 0.0) for term in terms]
        return by_term

    def terms_held(self, labels: Labels) -> NDArray[np.bool_]:
        return self._matches.by_term.held_by(labels)

    def created_in(self, period: Period) -> Labels:
        mask = self._context.masks.of(self._search)
        return self._readable(self._lookup.created_between(*period, mask))

    def said_by(self, speakers: Collection[str]) -> Labels:
        return self._readable(self._lookup.said_by(speakers, self._context.masks.of(self._search)))

    def around(self, labels: Sequence[int], records: Sequence[Resident]) -> Labels:
        return self._lookup.around(records, REACH)

    def naming(self, names: Words) -> tuple[Labels, Floats]:
        found = self.named(names)
        return found.labels, found.ranks

    def named(self, names: Words, cold: Counts | None = None) -> Matches:
        """The search behind `naming`."""
        search = msgspec.structs.replace(self._search, question=Question(words=names))
        return search_words_blocking(self._context, search, frequencies=LINKING, cold=cold)

    def passing(self, labels: Labels) -> NDArray[np.bool_]:
        return passing(self._context, self._search, labels)

    def _readable(self, labels: Labels) -> Labels:
        mask = self._context.masks.of(self._search)
        if (chosen := self._lookup.selected(self._search.filters, mask)) is not None:
            labels = labels[in_rows_of(chosen)(labels)]
        return labels[self._lookup.readable(labels, mask)]


async def search_vectors(context: MemoryContext, search: PreparedQuery) -> Near:
    """The `wanted` nearest residents, all visible to the viewer."""
    found = None if context.residency.graph.is_busy else _nearest_by_mask(context, search)
    return found or _near(context, await search_hot(context, search))


def _nearest_by_mask(context: MemoryContext, search: PreparedQuery) -> Near | None:
    """The nearest residents by access mask; None if they must be filtered by record instead."""
    if not search.has_vector:
        return Near()
    if _needs_records(context, search):
        return None
    lookup, mask, now = context.residency.graph.lookup, context.masks.of(search), now_ms(context)
    if (few := lookup.few_visible(mask, now, SCANNED)) is not None:
        return _scan(lookup, few, search)
    if search.viewer.user_id is not None or search.viewer.users.all_users:  # compared exactly
        return None
    found = lookup.nearest(search.vector, search.wanted, mask, now)
    return found and Near(*found)


def _scan(lookup: ResidentLookup, labels: Labels, search: PreparedQuery) -> Near:
    """The nearest of these residents by their int8 codes."""
    cosines = lookup.near_cosines(labels, search.vector)
    best = np.argsort(-cosines, kind="stable")[: search.wanted]
    labels, cosines = labels[best], cosines[best]
    if len(best) and cosines[0] > ALMOST_SAME:  # it may equal the query, which only floats can tell
        exact = dict(lookup.cosines(labels[cosines > ALMOST_SAME].tolist(), search.vector))
        cosines[: len(exact)] = [exact.get(each, 0.0) for each in labels[: len(exact)].tolist()]
    return Near(labels, cosines, is_rough=True)


def _near(context: MemoryContext, hits: Sequence[HotHit]) -> Near:
    labels = context.residency.graph.lookup.labels([hit.resident.id for hit in hits])
    return Near(np.array(labels, np.int64), np.array([hit.score for hit in hits], np.float32))


async def search_words(
    context: MemoryContext, search: PreparedQuery, cold: Counts | None = None
) -> Matches:
    """`search_words_blocking`; in a thread when filters may need many records."""
    if not search.filters.has_other_filters or is_inline(context, selected(context, search)):
        return search_words_blocking(context, search, cold=cold)
    accept = ResidentFilter(search, now_ms(context))
    try:
        return await trio.to_thread.run_sync(
            partial(search_words_blocking, context, search, accept, cold=cold),
            abandon_on_cancel=True,
        )
    finally:
        accept.is_needed = False


def search_words_blocking(
    context: MemoryContext,
    search: PreparedQuery,
    accept: ResidentFilter | None = None,
    given: Scores | None = None,
    frequencies: range | None = None,
    cold: Counts | None = None,
) -> Matches:
    """About `wanted` best full-text matches among the residents that the viewer may see.

    Filters apply before the limit, however few memories pass. The result is empty for a query
    without words. `given` and `frequencies` are those of `WordIndex.search`, and `cold` has the
    counts among the cold memories, if these are searched, too.
    """
    words = search.question.words
    if not words:
        return Matches()
    residency, lookup = context.residency, context.residency.graph.lookup
    mask = context.masks.of(search)
    visible = lookup.count_visible(mask)
    # Pre-filter only if the viewer sees too few of the indexed ones; `passing` post-filters.
    allowed = None if visible >= MOSTLY * lookup.general else partial(lookup.readable, mask=mask)
    own = None
    if search.viewer.user_id is not None:
        labels = lookup.of_user(search.viewer.user_id, mask)
        own = UserWords(labels, lookup.records(labels), cold.mean_words if cold else 0.0)
        visible += own.size
    count = search.wanted * word_pool(visible + (cold.total if cold else 0))
    # Evicted memories keep their postings for a while, and would count twice.
    is_stale = cold is not None and residency.words.stale_share > MOST_STALE
    live = partial(lookup.readable, mask=mask) if is_stale else None
    chosen = lookup.selected(search.filters, mask)
    among = None if chosen is None else in_rows_of(chosen[lookup.readable(chosen, mask)])
    while True:
        found = residency.words.search(
            words, count, visible, allowed, given, among, own, frequencies, cold, live
        )
        passed = passing(context, search, found.labels, accept)
        if np.count_nonzero(passed) >= search.wanted or len(found.labels) < count:
            weights = {term: weight for term, weight in found.weights.items() if weight > 0}
            labels, ranks = found.labels[passed], found.scores[passed]
            cosines = None
            if len(labels) > search.wanted:
                cosines = lookup.near_cosines(labels, search.vector)
                best = _kept(context, search, labels, ranks, cosines)
                labels, ranks, cosines = labels[best], ranks[best], cosines[best]
            shares = [rows / max(visible, 1) for rows in found.rows]
            by_word = word_frequencies(words, found.rows)
            least = bar(found.scores, count)
            return Matches(
                labels, ranks, weights, words, shares, by_word, found.by_term, cosines, least
            )
        count *= GROWTH


def _kept(
    context: MemoryContext, search: PreparedQuery, labels: Labels, ranks: Scores, cosines: Scores
) -> NDArray[np.intp]:
    """The indexes of the matches that become candidates."""
    lookup = context.residency.graph.lookup
    (best,) = lookup.records(labels[:1])
    is_turn = best is not None and best.details is not None and best.details.position is not None
    count = search.wanted * (IN_SEQUENCES if is_turn else 1)
    return best_matches(cosines, ranks, context.settings.alpha, count)  # alpha: weight of cosines


def with_row_counts(
    context: MemoryContext,
    search: PreparedQuery,
    found: Matches,
    counts: Mapping[str, int],
    total: int,
) -> Matches:
    """Repeat the search with document frequencies over all rows that the viewer may see.

    `counts` come from `full_text.search` and are exact for rare terms. For terms whose count
    reached the cap, the frequency is extrapolated from the residents. `total` is the number of
    those rows.
    """
    cap = context.settings.word_candidates
    terms = [term for word in found.words for term in word]
    rows = [
        counts[term]
        if counts.get(term, cap) < cap
        else max(counts.get(term, 0), int(share * total))
        for term, share in zip(terms, found.shares, strict=True)
    ]
    again = search_words_blocking(context, search, given=term_weights(found.words, rows, total))
    return again._replace(frequencies=word_frequencies(found.words, rows))


def passing(
    context: MemoryContext,
    search: PreparedQuery,
    labels: Labels,
    accept: ResidentFilter | None = None,
) -> NDArray[np.bool_]:
    """Which labels belong to residents that may be hits."""
    lookup = context.residency.graph.lookup
    passed = lookup.visible(labels, context.masks.of(search), now_ms(context))
    if _needs_records(context, search):
        accept = accept or ResidentFilter(search, now_ms(context))
        was_removed = context.residency.was_removed
        places = np.flatnonzero(passed)
        for at, record in zip(places.tolist(), lookup.records(labels[places]), strict=True):
            passed[at] = record is not None and not was_removed(record.id) and accept(record)
    return passed


def _needs_records(context: MemoryContext, search: PreparedQuery) -> bool:
    """Whether records of memories are needed to decide which may be hits."""
    return search.filters.has_other_filters or context.residency.removing is not None

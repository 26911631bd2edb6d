"""Vector and full-text search of the hot graph (in-memory index), without the database.

Searches work on the graph's integer labels, and read the metadata (records) of residents only for
filters that need it.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from itertools import groupby
from typing import Final, NamedTuple

import numpy as np
import trio
from numpy.typing import NDArray

from node.memory.context import MemoryContext
from node.search.hits import best_matches, word_pool
from node.search.prepared_query import PreparedQuery, ResidentFilter, rights_of
from node.search.query import is_inline, now_ms, search_hot, selected, vector_query
from storage.cold.search import MOSTLY
from storage.hot.lookup import ResidentLookup, in_rows_of
from storage.hot.reports import HotHit
from storage.hot.state import ALMOST_SAME
from storage.words.user_words import UserWords
from storage.words.word_index import TermScores, term_weights, word_frequencies

GROWTH: Final = 8
"""Factor by which a search increases its candidates when too few pass the filters."""
SCANNED: Final = 2_000
"""A reader that sees at most this many residents, and under half of all, scans them."""
IN_SEQUENCES: Final = 2
"""Candidate multiplier if the best match is in a sequence, where the speaker and the date decide
among weak matches."""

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
    """For each term of `words`, the fraction of the reader's residents that contain it."""
    frequencies: Sequence[int] = ()
    """For each word, the number of the reader's memories that contain it."""
    by_term: TermScores = TermScores()
    cosines: Scores | None = None
    """Within 0.01, if the search has computed them."""


async def search_vectors(context: MemoryContext, search: PreparedQuery) -> Near:
    """The `wanted` nearest residents, all visible to the reader."""
    found = None if context.residency.graph.is_busy else _nearest_by_mask(context, [search])[0]
    return found or _near(context, await search_hot(context, search))


def search_vectors_blocking(
    context: MemoryContext, searches: Sequence[PreparedQuery]
) -> Iterator[Near]:
    """As `search_vectors`, for queries that filter by agent only; on several threads."""
    graph = context.residency.graph
    for _, group in groupby(searches, lambda each: (rights_of(each), each.wanted, each.degraded)):
        alike = list(group)
        for search, found in zip(alike, _nearest_by_mask(context, alike), strict=True):
            yield found or _near(context, graph.search_many([vector_query(context, search)])[0])


def _nearest_by_mask(context: MemoryContext, alike: Sequence[PreparedQuery]) -> list[Near | None]:
    """The nearest residents, filtered by access mask; `alike` differ only in text and vector.

    None for a query that needs filtering by record instead.
    """
    first = alike[0]
    if not first.has_vector:
        return [Near()] * len(alike)
    if _needs_records(context, first):
        return [None] * len(alike)
    lookup = context.residency.graph.lookup
    few = lookup.few_visible(context.masks.of(first), now_ms(context), SCANNED)
    if few is not None:
        return [_scan(lookup, few, each) for each in alike]
    if first.reader.user_id is not None or first.reader.users.all_users:  # compared exactly
        return [None] * len(alike)
    units = np.array([each.vector for each in alike])
    found = lookup.nearest(units, first.wanted, context.masks.of(first), now_ms(context))
    return [each and Near(*each) for each in found]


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


async def search_words(context: MemoryContext, search: PreparedQuery) -> Matches:
    """`search_words_blocking`; in a thread when filters may need many records."""
    if not search.filters.has_other_filters or is_inline(context, selected(context, search)):
        return search_words_blocking(context, search)
    accept = ResidentFilter(search, now_ms(context))
    try:
        return await trio.to_thread.run_sync(
            search_words_blocking, context, search, accept, abandon_on_cancel=True
        )
    finally:
        accept.is_needed = False


def search_words_blocking(
    context: MemoryContext,
    search: PreparedQuery,
    accept: ResidentFilter | None = None,
    given: Scores | None = None,
    frequencies: range | None = None,
) -> Matches:
    """About `wanted` best full-text matches among the residents that the reader may see.

    Filters apply before the limit, however few memories pass. The result is empty for a query
    without words. `given` and `frequencies` are those of `WordIndex.search`.
    """
    words = search.question.words
    if not words:
        return Matches()
    residency, lookup = context.residency, context.residency.graph.lookup
    mask = context.masks.of(search)
    visible = lookup.count_visible(mask)
    # Pre-filter only if the reader sees too few of the indexed ones; `passing` post-filters.
    allowed = None if visible >= MOSTLY * lookup.general else partial(lookup.readable, mask=mask)
    own = None
    if search.reader.user_id is not None:
        labels = lookup.of_user(search.reader.user_id, mask)
        own = UserWords(labels, lookup.records(labels))
        visible += own.size
    count = search.wanted * word_pool(visible)
    chosen = lookup.selected(search.filters, mask)
    among = None if chosen is None else in_rows_of(chosen[lookup.readable(chosen, mask)])
    while True:
        found = residency.words.search(
            words, count, visible, allowed, given, among, own, frequencies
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
            return Matches(labels, ranks, weights, words, shares, by_word, found.by_term, cosines)
        count *= GROWTH


def _kept(
    context: MemoryContext, search: PreparedQuery, labels: Labels, ranks: Scores, cosines: Scores
) -> NDArray[np.intp]:
    """The indexes of the matches that become candidates."""
    lookup = context.residency.graph.lookup
    (best,) = lookup.records(labels[:1])
    is_ordered = best is not None and best.details is not None and best.details.position is not None
    count = search.wanted * (IN_SEQUENCES if is_ordered else 1)
    return best_matches(cosines, ranks, context.settings.alpha, count)  # alpha: weight of cosines


def with_row_counts(
    context: MemoryContext,
    search: PreparedQuery,
    found: Matches,
    counts: Mapping[str, int],
    total: int,
) -> Matches:
    """Repeat the search with document frequencies over all rows that the reader may see.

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

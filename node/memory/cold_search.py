"""Searches through the cold index, for recalls while some memories are not in the hot graph.

The index covers all memories, so it replaces the searches of the hot graph, and the candidates do
not depend on which memories are resident. Residents are then taken from RAM; only the rows of the
other candidates are fetched, by id. Each record and row is checked again before it becomes a hit.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Final, NamedTuple, TypeVar

import msgspec
import numpy as np
import trio

from node.memory.context import MemoryContext
from node.memory.prepared_query import PreparedQuery, ResidentFilter
from node.memory.ranking import best_matches, word_pool
from node.memory.recall_query import now_ms
from node.memory.resident_search import (
    ALMOST_SAME,
    GROWTH,
    IN_SEQUENCES,
    Labels,
    Matches,
    Near,
    Scores,
)
from storage.cold.search import Searcher, Selection, Terms, term_scores
from storage.cold.segment import Damaged
from storage.errors import Unavailable
from storage.filters import Filters
from storage.hot.reports import HotHit
from storage.model import MemoryId, Resident
from storage.rows import cold_rows
from storage.rows.memories import FoundRow
from storage.words.word_index import word_frequencies

T = TypeVar("T")

INLINE_ROWS: Final = 20_000
"""An index of up to this many rows is searched on the event loop, in about a millisecond."""
WIDENINGS: Final = 2
"""How often a search takes GROWTH times as many candidates because too few pass the filters."""
SPARE: Final = 4
"""Candidates beyond the wanted ones, since the cosines of the index are rounded."""
FETCHED: Final = 40
"""A plain question fetches the best this many of its candidates, or twice its limit."""


class TooFew(Exception):
    """Filters that the index does not know reject nearly all; the rows must be searched."""


class IndexUnusable(Unavailable):
    """The cold index turned out to be damaged during a search."""


class Scan(NamedTuple):
    """The candidates of a query, best first, each with its rough cosine or its BM25 score."""

    near: Mapping[MemoryId, float]
    matches: Mapping[MemoryId, float] = {}
    cosines: Mapping[MemoryId, float] = {}
    """Of all candidates."""
    terms: Terms | None = None
    in_sequences: bool = False


class Scanned(NamedTuple):
    """The checked candidates of a query: residents, and the rows of the others."""

    hot: Near
    words: Matches
    rows: list[FoundRow]


async def scan(context: MemoryContext, search: PreparedQuery, count: int) -> Scan:
    """The `count` nearest memories and the `count` best by words. Raises IndexUnusable."""
    return await _in_index(context, partial(_scan, context, search, count))


async def fetch(context: MemoryContext, search: PreparedQuery, limit: int, found: Scan) -> Scanned:
    """Check the candidates of `scan`, and scan wider if too few pass. Raises TooFew."""
    count, most = search.wanted, max(FETCHED, 2 * limit)
    for widenings in range(WIDENINGS + 1):
        if widenings:
            count *= GROWTH
            found = await scan(context, search, count)
        ids = list(found.cosines)
        is_plain = search.question.is_plain and not found.in_sequences
        if is_plain and not (widenings or search.filters.has_other_filters):
            ids = _likeliest(found, context.settings.alpha, most)
        labels, rows = await _checked(context, search, ids)
        rejected = set(ids) - labels.keys() - {row.memory.id for row in rows}
        if all(
            _is_enough(each, rejected, count, search.wanted) for each in (found.near, found.matches)
        ):
            return _scanned(context, search, found, labels, rows)
    raise TooFew


async def nearest(
    context: MemoryContext, search: PreparedQuery, filters: Filters, limit: int
) -> tuple[list[HotHit], list[FoundRow]]:
    """At least the `limit` nearest that pass `filters`: residents, and rows. Raises TooFew."""
    search = msgspec.structs.replace(search, filters=filters)
    count, lookup = limit + SPARE, context.residency.graph.lookup
    for _ in range(WIDENINGS + 1):
        near = await _in_index(context, partial(_scan_near, context, search, count))
        labels, rows = await _checked(context, search, list(near))
        if len(near) < count or len(labels) + len(rows) >= limit:
            exact = dict(lookup.cosines(list(labels.values())[: limit + SPARE], search.vector))
            records = zip(lookup.records(np.array([*exact], np.int64)), exact.values(), strict=True)
            return [HotHit(record, cosine) for record, cosine in records if record], rows
        count *= GROWTH
    raise TooFew


async def _in_index(context: MemoryContext, work: Callable[[], T]) -> T:
    try:
        if context.cold.index.rows <= INLINE_ROWS:
            return work()
        return await trio.to_thread.run_sync(work, abandon_on_cancel=True)
    except (Damaged, IndexError) as error:  # a file was changed since it was last verified
        context.cold.report_damage(error)
        raise IndexUnusable("the cold index is damaged and will be rebuilt") from error


def _searcher(context: MemoryContext, search: PreparedQuery, filters: Filters) -> Searcher:
    selection = Selection(search.reader, filters, search.superseded, now_ms(context))
    return Searcher(context.cold.index.readable(), selection)


def _scan_near(context: MemoryContext, search: PreparedQuery, count: int) -> dict[MemoryId, float]:
    return _near(_searcher(context, search, search.filters), search, count)


def _near(searcher: Searcher, search: PreparedQuery, count: int) -> dict[MemoryId, float]:
    if not search.has_vector:
        return {}
    hits = searcher.nearest(search.vector, count)
    return dict(zip(searcher.ids(hits), hits.scores.tolist(), strict=True))


def _scan(context: MemoryContext, search: PreparedQuery, count: int) -> Scan:
    filters, words = search.filters, search.question.words
    searcher = unfiltered = _searcher(context, search, filters)
    near = _near(searcher, search, count)
    if not words:
        return Scan(near, cosines=near)
    if filters.has_other_filters:  # filters choose among the matches, but change no weight
        unfiltered = _searcher(context, search, Filters(agents=filters.agents))
    terms = unfiltered.terms(words)
    hits = searcher.matches(terms, count * word_pool(unfiltered.visible))
    cosines = searcher.cosines(hits, search.vector)
    in_sequences = searcher.is_ordered(hits.at(slice(1)))
    if len(hits.rows) > count:
        most = count * (IN_SEQUENCES if in_sequences else 1)
        best = best_matches(cosines, hits.scores, context.settings.alpha, most)
        hits, cosines = hits.at(best), cosines[best]
    ids = searcher.ids(hits)
    matches = dict(zip(ids, hits.scores.tolist(), strict=True))
    cosines_by_id = near | dict(zip(ids, cosines.tolist(), strict=True))
    return Scan(near, matches, cosines_by_id, terms, in_sequences)


def _likeliest(found: Scan, alpha: float, count: int) -> list[MemoryId]:
    """The best candidates by cosine and words; the other signals of a ranking weigh far less."""
    by_words = (1 - alpha) / max(found.matches.values(), default=1.0)
    scores = {
        memory_id: alpha * cosine + by_words * found.matches.get(memory_id, 0.0)
        for memory_id, cosine in found.cosines.items()
    }
    best = sorted(scores, key=scores.__getitem__, reverse=True)[:count]
    return list(dict.fromkeys((*best, *list(found.near)[:SPARE], *list(found.matches)[:1])))


def _is_enough(
    candidates: Mapping[MemoryId, float], rejected: set[MemoryId], count: int, wanted: int
) -> bool:
    """Whether a search has found all that there is, or at least half of what is wanted."""
    return len(candidates) < count or 2 * len(candidates.keys() - rejected) >= wanted


async def _checked(
    context: MemoryContext, search: PreparedQuery, ids: Sequence[MemoryId]
) -> tuple[dict[MemoryId, int], list[FoundRow]]:
    """Those of the memories that may be hits: residents with their labels, and rows."""
    residency, lookup = context.residency, context.residency.graph.lookup
    accept, labels = ResidentFilter(search, now_ms(context)), lookup.labels(ids)
    records = iter(lookup.records(np.array([*filter(None, labels)], np.int64)))
    resident: dict[MemoryId, int] = {}
    cold: list[MemoryId] = []
    for memory_id, label in zip(ids, labels, strict=True):
        if not label or (record := next(records)) is None:
            cold.append(memory_id)
        elif accept(record) and not residency.was_removed(memory_id):
            resident[memory_id] = label
    if not cold:
        return resident, []
    rows = await context.db.read_committed(
        cold_rows.candidates, cold, search.vector, context.embedder.model_id
    )
    node_id = context.node.node_id
    return resident, [row for row in rows if accept(Resident.of(row.memory, node_id))]


def _scanned(
    context: MemoryContext,
    search: PreparedQuery,
    found: Scan,
    labels: Mapping[MemoryId, int],
    rows: Sequence[FoundRow],
) -> Scanned:
    def residents(scores: Mapping[MemoryId, float]) -> tuple[Labels, Scores]:
        ids = [each for each in scores if each in labels]
        found = np.array([labels[each] for each in ids], np.int64)
        return found, np.array([scores[each] for each in ids], np.float32)

    near, cosines = residents(found.near)
    if len(near) and cosines[0] > ALMOST_SAME:  # it may equal the query, which only floats can tell
        lookup, close = context.residency.graph.lookup, near[cosines > ALMOST_SAME].tolist()
        exact = dict(lookup.cosines(close, search.vector))
        cosines[: len(close)] = [exact.get(each, 0.0) for each in close]
    words = Matches()
    if (terms := found.terms) is not None:
        weights = dict(zip(terms.names, terms.weights.tolist(), strict=True))
        words = Matches(
            *residents(found.matches),
            weights={term: weight for term, weight in weights.items() if weight > 0},
            words=search.question.words,
            frequencies=word_frequencies(search.question.words, terms.frequencies),
            by_id=lambda ids: term_scores(context.cold.index.segments, terms, ids),
        )
    scored = [FoundRow(x.memory, x.cosine, found.matches.get(x.memory.id, 0.0)) for x in rows]
    return Scanned(Near(near, cosines, is_rough=True), words, scored)

"""Searches through the cold index, for recalls while some memories are not in the hot graph.

The index covers all memories, so it replaces the searches of the hot graph. It also knows when a
memory was said, by whom and where in its sequence, so candidates are ranked as outlines without
their text. Only the finalists are read: residents from RAM, the others in one query by id. Each
record is checked again before it becomes a hit.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from functools import partial
from typing import Final, NamedTuple, TypeVar

import numpy as np
import trio
from numpy.typing import NDArray

from node.memory.context import MemoryContext
from node.search.candidates import LINKED, SPARE, Candidates
from node.search.hits import best_matches, word_pool
from node.search.prepared_query import PreparedQuery, ResidentFilter
from node.search.query import now_ms
from node.search.ranking.context import REACH
from node.search.ranking.dates import Period
from node.search.ranking.links import LINKING
from node.search.ranking.question import Words
from node.search.ranking.recency import ranked_depth
from node.search.sources.ram import (
    GROWTH,
    IN_SEQUENCES,
)
from node.search.sources.source import Labels, Matches, Near, Scores
from storage.cold.entries import speaker_label
from storage.cold.search import Searcher, Selection, Terms
from storage.cold.segment import Damaged
from storage.errors import Unavailable
from storage.filters import Filters
from storage.hot.reports import HotHit
from storage.hot.state import ALMOST_SAME
from storage.model import Details, MemoryId, MemoryKind, Resident, Visibility
from storage.rows import cold_rows
from storage.words.word_index import word_frequencies

T = TypeVar("T")

INLINE_ROWS: Final = 400_000
"""An index of up to this many rows is searched on the event loop, in about as long as the hot graph
takes for so many. A thread costs a fifth more, since each NumPy call has to win the GIL back."""
WIDENINGS: Final = 2
"""How often a search takes GROWTH times as many candidates because too few pass the filters."""
SPEAKERS: Final = 8
"""The most frequent speakers among the candidates, whose names are looked up."""
_SOMEONE: Final = " "
"""In an outline, a speaker whom the question does not name."""


class TooFew(Exception):
    """Filters that the index does not know reject nearly all; the rows must be searched."""


class IndexUnusable(Unavailable):
    """The cold index turned out to be damaged during a search."""


class InIndex:
    """The `Source` of candidates in the cold index, with the records that were read for them."""

    def __init__(self, context: MemoryContext, search: PreparedQuery) -> None:
        self._context, self._search = context, search
        self._segments = context.cold.index.readable()
        self._searcher = self._searcher_for(search.filters)
        self._terms: Terms | None = None
        self._whole: dict[int, Resident] = {}
        self._cosines: dict[int, float] = {}
        self.rejected: set[int] = set()
        """Those that were read and may not be hits."""

    def nearest(self, count: int) -> Near:
        """The `count` nearest."""
        if not self._search.has_vector:
            return Near()
        return Near(*self._searcher.nearest(self._search.vector, count), is_rough=True)

    def matches(self, count: int) -> Matches:
        """About `count` best by words, chosen as by `search_words_blocking`."""
        words = self._search.question.words
        if not words:
            return Matches()
        unfiltered = self._unfiltered()
        terms = self._terms = unfiltered.terms(words)
        labels, ranks = self._searcher.matches(terms, count * word_pool(unfiltered.visible))
        if len(labels) > count:
            most = count * (IN_SEQUENCES if self.any_ordered(labels[:1]) else 1)
            alpha = self._context.settings.alpha
            best = best_matches(self.near_cosines(labels), ranks, alpha, most)
            labels, ranks = labels[best], ranks[best]
        weights = dict(zip(terms.names, terms.weights.tolist(), strict=True))
        weights = {term: weight for term, weight in weights.items() if weight > 0}
        frequencies = word_frequencies(words, terms.frequencies)
        return Matches(labels, ranks, weights, words, frequencies=frequencies)

    async def read(self, labels: Iterable[int], *, scored: bool) -> None:
        """Read and check the records of these; `scored` also gets their exact cosines."""
        known = self._cosines if scored else self._whole
        new = np.array([*{*labels} - known.keys() - self.rejected], np.int64)
        if not len(new):
            return
        context, search = self._context, self._search
        lookup = context.residency.graph.lookup
        by_id = dict(zip(self._searcher.ids(new), new.tolist(), strict=True))
        hot = np.array([*filter(None, lookup.labels(by_id))], np.int64)
        exact = dict(lookup.cosines(hot.tolist(), search.vector)) if scored and len(hot) else {}
        found: dict[MemoryId, tuple[Resident, float | None]] = {
            record.id: (record, exact.get(label))
            for label, record in zip(hot.tolist(), lookup.records(hot), strict=True)
            if record is not None
        }
        if cold := [each for each in by_id if each not in found]:
            rows = await context.db.read_committed(
                cold_rows.records,
                cold,
                context.node.node_id,
                search.vector,
                context.embedder.model_id,
                scored=scored,
            )
            found.update((row[0].id, row) for row in rows)
        accept, passed = ResidentFilter(search, now_ms(context)), set()
        for memory_id, (record, cosine) in found.items():
            if accept(record) and not context.residency.was_removed(memory_id):
                passed.add(label := by_id[memory_id])
                self._whole[label] = record
                if scored:
                    self._cosines[label] = max(min(cosine or 0.0, 1.0), -1.0)
        self.rejected.update({*new.tolist()} - passed)

    def hits(self, labels: Labels) -> list[HotHit]:
        """The hits among these, which were read with their cosines."""
        passed = labels[self.passing(labels)].tolist()
        return [HotHit(self._whole[each], self._cosines[each]) for each in passed]

    def one_of_each_speaker(self, labels: Labels, preferred: Collection[int]) -> list[int]:
        """A memory of each of the most frequent speakers among these."""
        (speakers,) = self._searcher.columns(labels, "speakers")
        if not speakers.any():
            return []
        pairs = [*zip(speakers.tolist(), labels.tolist(), strict=True)]
        chosen = dict(pairs) | {who: label for who, label in pairs if label in preferred}
        counts = Counter(filter(None, speakers.tolist()))
        return [chosen[who] for who, _ in counts.most_common(SPEAKERS)]

    @property
    def speakers(self) -> set[str]:
        """The speakers of the records that were read."""
        return {x.details.who for x in self._whole.values() if x.details and x.details.who}

    @property
    def read_count(self) -> int:
        """How many records were read and passed."""
        return len(self._whole)

    def records(self, labels: Labels) -> Sequence[Resident | None]:
        names: dict[int, str | None] = {speaker_label(x): x for x in self._search.question.speakers}
        names[0] = None
        columns = ("created", "speakers", "sequences", "positions", "asks")
        values = (each.tolist() for each in self._searcher.columns(labels, *columns))
        kind, visibility = MemoryKind.CELL, Visibility.PRIVATE
        return [
            Resident(
                b"",
                kind,
                b"",
                None,
                visibility,
                "?" if asks else "",
                created_ms,
                details=Details(
                    sequence=hex(sequence) if sequence else None,
                    position=position if sequence else None,
                    who=names.get(speaker, _SOMEONE),
                ),
            )
            for created_ms, speaker, sequence, position, asks in zip(*values, strict=True)
        ]

    def whole(self, label: int, record: Resident) -> Resident:
        return self._whole.get(label, record)

    def any_ordered(self, labels: Labels) -> bool:
        return bool(self._searcher.columns(labels, "sequences")[0].any())

    def near_cosines(self, labels: Labels) -> Scores:
        return self._searcher.cosines(labels, self._search.vector)

    def cosines(self, labels: Sequence[int]) -> Mapping[int, float]:
        return self._cosines

    def term_scores(self, labels: Labels, records: Sequence[Resident]) -> Scores:
        assert self._terms is not None  # a question with words
        return self._searcher.term_scores(labels, self._terms)

    def terms_held(self, labels: Labels) -> NDArray[np.bool_]:
        return self.term_scores(labels, ()) > 0

    def created_in(self, period: Period) -> Labels:
        return self._searcher.created_between(*period)

    def said_by(self, speakers: Collection[str]) -> Labels:
        return self._searcher.said_by(speakers)

    def around(self, labels: Sequence[int], records: Sequence[Resident]) -> Labels:
        return self._searcher.around(np.array(labels, np.int64), REACH)

    def naming(self, names: Words) -> tuple[Labels, Scores]:
        terms = self._unfiltered().terms(names)
        weights = terms.weights * np.array([each in LINKING for each in terms.frequencies])
        labels, scores = self._searcher.matches(terms._replace(weights=weights), LINKED + 1)
        passed = self.passing(labels)
        return labels[passed], scores[passed]

    def passing(self, labels: Labels) -> NDArray[np.bool_]:
        if not self.rejected:
            return np.ones(len(labels), np.bool_)
        return np.array([each not in self.rejected for each in labels.tolist()], np.bool_)

    def _unfiltered(self) -> Searcher:
        """The searcher for the weights of words: filters choose among matches, but change none."""
        filters = self._search.filters
        if not filters.has_other_filters:
            return self._searcher
        return self._searcher_for(Filters(agents=filters.agents))

    def _searcher_for(self, filters: Filters) -> Searcher:
        search = self._search
        selection = Selection(search.reader, filters, search.superseded, now_ms(self._context))
        return Searcher(self._segments, selection)


class Scan(NamedTuple):
    """The unchecked results of both searches of a query."""

    source: InIndex
    near: Near
    matches: Matches

    @property
    def labels(self) -> Labels:
        """Labels from both searches, with duplicates."""
        return np.concatenate((self.near.labels, self.matches.labels))


async def scan(context: MemoryContext, search: PreparedQuery) -> Scan:
    """The `wanted` nearest memories, and about as many by words. Raises IndexUnusable."""
    source = await _in_index(context, partial(InIndex, context, search), _is_quick(search))
    return await _in_index(context, partial(_scan, source, search.wanted))


async def choose(
    context: MemoryContext, search: PreparedQuery, limit: int, found: Scan
) -> Candidates:
    """The candidates, ready to rank up to `limit` hits. Raises TooFew and IndexUnusable."""
    source, question = found.source, search.question
    depth = ranked_depth(question, limit)

    def narrowed() -> Candidates:
        near, matches = _passing(found)
        candidates = Candidates(context, search, near, matches, depth, source)
        candidates.narrow(limit)
        return candidates

    async def read_all(candidates: Candidates) -> Candidates:
        await source.read(candidates.labels, scored=candidates.needs_cosines)
        candidates.drop(source.rejected)
        await _in_index(context, partial(candidates.finalists, depth), is_quick=True)
        return candidates

    async def linked(candidates: Candidates) -> Candidates:
        has_links = await _in_index(context, candidates.follow_names, _is_quick(search))
        return await read_all(candidates) if has_links else candidates

    # It may equal the query, which only floats can tell.
    await source.read(found.near.labels[found.near.cosines > ALMOST_SAME].tolist(), scored=True)
    is_quick = not (question.periods or question.speakers)
    if _is_decided(search.filters):
        candidates = await _in_index(context, narrowed, is_quick)
        finalists = await _in_index(context, partial(candidates.finalists, depth), is_quick=True)
        others = source.one_of_each_speaker(found.labels, {*finalists})
        await source.read([*finalists, *others], scored=candidates.needs_cosines)
        if source.rejected.isdisjoint(finalists):
            return await linked(candidates)
    found = await _checked(context, search, found)
    return await linked(await read_all(await _in_index(context, narrowed, is_quick)))


async def nearest(context: MemoryContext, search: PreparedQuery) -> list[HotHit]:
    """At least the `wanted` nearest, unordered. Raises TooFew and IndexUnusable."""
    count = search.wanted + SPARE
    source = await _in_index(context, partial(InIndex, context, search), _is_quick(search))
    for _ in range(WIDENINGS + 1):
        labels = (await _in_index(context, partial(source.nearest, count))).labels
        await source.read(labels.tolist(), scored=True)
        if len(hits := source.hits(labels)) >= search.wanted or len(labels) < count:
            return hits
        count *= GROWTH
    raise TooFew


async def _in_index(context: MemoryContext, work: Callable[[], T], is_quick: bool = False) -> T:
    """Run work that reads the index; `is_quick` if its time does not grow with the index."""
    try:
        if is_quick or context.cold.index.rows <= INLINE_ROWS:
            return work()
        return await trio.to_thread.run_sync(
            work, abandon_on_cancel=True, limiter=context.cold.searching
        )
    except (Damaged, IndexError) as error:  # a file was changed since it was last verified
        context.cold.report_damage(error)
        raise IndexUnusable("the cold index is damaged and will be rebuilt") from error


def _scan(source: InIndex, count: int) -> Scan:
    return Scan(source, source.nearest(count), source.matches(count))


def _is_quick(search: PreparedQuery) -> bool:
    return not search.filters.has_other_filters


def _is_decided(filters: Filters) -> bool:
    """Whether the index can tell by itself which rows pass."""
    return not (filters.metadata or filters.as_of or filters.kinds or filters.pinned is False)


async def _checked(context: MemoryContext, search: PreparedQuery, found: Scan) -> Scan:
    """Read all candidates, and scan wider while less than half of the wanted ones pass."""
    source, count = found.source, search.wanted
    for widenings in range(WIDENINGS + 1):
        if widenings:
            count *= GROWTH
            found = await _in_index(context, partial(_scan, source, count))
        await source.read(found.labels.tolist(), scored=search.has_vector)
        if all(
            len(labels) < count or 2 * source.passing(labels).sum() >= search.wanted
            for labels in (found.near.labels, found.matches.labels)
        ):
            return found
    raise TooFew


def _passing(found: Scan) -> tuple[Near, Matches]:
    """The results without those rejected so far, and with the exact cosines that are known."""
    source, near, matches = found
    if exact := source.cosines(()):
        cosines = [*map(exact.get, near.labels.tolist(), near.cosines.tolist())]
        near = near._replace(cosines=np.array(cosines, np.float32))
    if source.rejected:
        passed = source.passing(near.labels)
        near = near._replace(labels=near.labels[passed], cosines=near.cosines[passed])
        passed = source.passing(matches.labels)
        matches = matches._replace(labels=matches.labels[passed], ranks=matches.ranks[passed])
    return near, matches

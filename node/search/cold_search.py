"""Searches that involve cold memories, from the cold index to the checked candidates.

The extract of the cold memories is searched beside the hot graph. Where there is none, because most
memories are cold, the whole index replaces the searches in RAM. Candidates are ranked as outlines
without their text, and only the finalists are read, in one query by id.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import Final, NamedTuple, TypeVar

import numpy as np
import trio

from node.memory.context import MemoryContext
from node.search.candidates import SPARE, Candidates
from node.search.prepared_query import PreparedQuery
from node.search.ranking.recency import ranked_depth
from node.search.sources.both import InBoth
from node.search.sources.files import InIndex
from node.search.sources.ram import GROWTH
from node.search.sources.source import Labels, Matches, Near, Scores
from storage.cold.segment import Damaged, Segment
from storage.errors import Unavailable
from storage.filters import Filters
from storage.hot.reports import HotHit
from storage.hot.state import ALMOST_SAME

T = TypeVar("T")

INLINE_ROWS: Final = 400_000
"""An index of up to this many rows is searched on the event loop, in about as long as the hot graph
takes for so many. A thread costs a fifth more, since each NumPy call has to win the GIL back."""
WIDENINGS: Final = 2
"""How often a search takes GROWTH times as many candidates because too few pass the filters."""
ROUNDING: Final = 0.01
"""The largest error of a cosine from int8 codes."""


class TooFew(Exception):
    """Filters that the index does not know reject nearly all; the rows must be searched."""


class IndexUnusable(Unavailable):
    """The cold index turned out to be damaged during a search."""


class Scan(NamedTuple):
    """The unchecked results of both searches of a query in the index or its extract."""

    source: InIndex
    near: Near
    matches: Matches
    residents: tuple[Near, Matches] | None = None
    """The results of the hot graph, if the source is an extract."""

    @property
    def labels(self) -> Labels:
        """Labels from both searches, with duplicates."""
        return np.concatenate((self.near.labels, self.matches.labels))


async def scan(context: MemoryContext, search: PreparedQuery) -> Scan:
    """The `wanted` nearest of all memories, and about as many by words. Raises IndexUnusable."""
    source = await _in_index(context, partial(InIndex, context, search), _is_quick(search))
    return await _in_index(context, partial(_scan, source, search.wanted))


def scan_beside(
    search: PreparedQuery, source: InIndex, count: int, near: Near, matches: Matches
) -> Scan:
    """The `count` best in an extract that can compete with these results of the hot graph."""
    found = (
        source.nearest(count, least_cosine(search, near.cosines)),
        source.matches_beside(matches, count),
    )
    return Scan(source, *found, (near, matches))


async def choose(
    context: MemoryContext, search: PreparedQuery, limit: int, found: Scan
) -> Candidates:
    """The candidates, ready to rank up to `limit` hits. Raises TooFew and IndexUnusable."""
    source, question, residents = found.source, search.question, found.residents
    depth = ranked_depth(question, limit)
    both = None if residents is None else InBoth(context, search, *residents, source)

    def narrowed() -> Candidates:
        near, matches = _passing(found) if both is None else both.joined(*_passing(found))
        candidates = Candidates(context, search, near, matches, depth, both or source)
        candidates.narrow(limit)
        return candidates

    async def read(candidates: Candidates, labels: Sequence[int]) -> None:
        await source.read(labels, scored=candidates.needs_cosines)
        if both is not None:
            source.reject_copies(candidates.labels)

    async def read_all(candidates: Candidates) -> Candidates:
        await read(candidates, candidates.labels)
        candidates.drop(source.rejected)
        await _in_index(context, partial(candidates.finalists, depth), is_quick=True)
        return candidates

    async def linked(candidates: Candidates) -> Candidates:
        is_quick = source.is_extract or _is_quick(search)
        has_links = await _in_index(context, candidates.follow_names, is_quick)
        return await read_all(candidates) if has_links else candidates

    if len(found.near.labels) and found.near.cosines[0] > ALMOST_SAME:  # it may equal the query
        await source.read(found.near.labels[found.near.cosines > ALMOST_SAME].tolist(), scored=True)
    is_quick = source.is_extract or not (question.periods or question.speakers)
    if _is_decided(search.filters):
        candidates = await _in_index(context, narrowed, is_quick)
        finalists = await _in_index(context, partial(candidates.finalists, depth), is_quick=True)
        others = source.one_of_each_speaker(found.labels, finalists, candidates.memories)
        await read(candidates, [*finalists, *others])
        if source.rejected.isdisjoint(finalists):
            return await linked(candidates)
    found = await _checked(context, search, found)
    return await linked(await read_all(await _in_index(context, narrowed, is_quick)))


async def nearest(
    context: MemoryContext,
    search: PreparedQuery,
    extract: Sequence[Segment] | None = None,
    least: float = -np.inf,
) -> list[HotHit]:
    """At least the `wanted` nearest from a cosine of `least`, unordered.

    Raises TooFew and IndexUnusable.
    """
    count, is_small = search.wanted + SPARE, extract is not None
    make = partial(InIndex, context, search, extract)
    source = await _in_index(context, make, is_small or _is_quick(search))
    for _ in range(WIDENINGS + 1):
        near = await _in_index(context, partial(source.nearest, count, least - ROUNDING), is_small)
        await source.read(near.labels.tolist(), scored=True)
        if len(hits := source.hits(near.labels)) >= search.wanted or len(near.labels) < count:
            return hits
        count *= GROWTH
    raise TooFew


def least_cosine(search: PreparedQuery, cosines: Sequence[float] | Scores) -> float:
    """What a cold memory needs to join hits with these descending cosines."""
    return float(cosines[-1]) if len(cosines) >= search.wanted else -np.inf


def none_is_nearer(context: MemoryContext, search: PreparedQuery, cosines: Scores) -> bool:
    """Whether no cold memory belongs among the nearest residents, which were just found.

    False also where only the database could tell. Thread-safe.
    """
    if not context.residency.has_cold:
        return True
    if not context.cold.is_current or (extract := context.cold.extract()) is None:
        return False
    least = least_cosine(search, cosines) - ROUNDING
    return not len(InIndex(context, search, extract).nearest(1, least).labels)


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
            if found.residents is None:
                found = await _in_index(context, partial(_scan, source, count))
            else:
                found = scan_beside(search, source, count, *found.residents)
        await source.read(found.labels.tolist(), scored=search.has_vector)
        if all(
            len(labels) < count or 2 * source.passing(labels).sum() >= search.wanted
            for labels in (found.near.labels, found.matches.labels)
        ):
            return found
    raise TooFew


def _passing(found: Scan) -> tuple[Near, Matches]:
    """The results without those rejected so far, and with the exact cosines that are known."""
    source, near, matches, _ = found
    if exact := source.cosines(()):
        cosines = [*map(exact.get, near.labels.tolist(), near.cosines.tolist())]
        near = near._replace(cosines=np.array(cosines, np.float32))
    if source.rejected:
        passed = source.passing(near.labels)
        near = near._replace(labels=near.labels[passed], cosines=near.cosines[passed])
        passed = source.passing(matches.labels)
        matches = matches._replace(labels=matches.labels[passed], ranks=matches.ranks[passed])
    return near, matches

"""The searches of one recall, run together under one deadline.

The hot graph and its words are searched in RAM, and the extract of the cold memories beside them.
If most memories are cold, the whole cold index is searched instead. While that is not usable, as
during its first build, the rows are searched beside the hot graph.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, nullcontext, suppress
from dataclasses import dataclass, field
from functools import partial
from types import MappingProxyType
from typing import Any, TypeAlias

import msgspec
import trio

from node.knowledge.traversal import GraphWalk
from node.memory.context import MemoryContext
from node.search import cold_search
from node.search.candidates import SEEDS, Candidates
from node.search.plan import plan_searches
from node.search.prepared_query import PreparedQuery
from node.search.ranking.context import is_ordered
from node.search.sources import rows
from node.search.sources.files import InIndex
from node.search.sources.ram import search_vectors, search_words
from node.search.sources.source import Matches, Near
from storage.errors import MnemeshError
from storage.filters import Filters
from storage.model import MemoryId, Resident
from storage.postgres.pool import CALLER
from storage.rows.knowledge.graph_walk import WalkedClaim
from storage.rows.memories import FoundRow

GRACE_S = 0.25
"""Seconds in which the hot graph may answer after the database has failed or used up the time."""

_Work: TypeAlias = Callable[[], Awaitable[None]]


class Stage(msgspec.Struct, frozen=True):
    """One step of a recall."""

    name: str
    """`embed`; `hot` and `words`, searches in memory by vector and by words; `scan`, both among the
    cold memories or in the whole cold index, and `cold`, the fetch of its finalists; without the
    index `cold` and `text`, searches in PostgreSQL, then `period` and `around`, rows of the named
    period or speaker and next to good candidates; `fuse`; `rerank`."""
    seconds: float
    count: int
    """Number of candidates found."""


@dataclass(slots=True)
class Found:
    """The results of the searches of one recall."""

    hot: Near = field(default_factory=Near)
    words: Matches = field(default_factory=Matches)
    cold: Sequence[FoundRow] = ()
    text: Sequence[FoundRow] = ()
    period: Sequence[FoundRow] = ()
    around: Sequence[FoundRow] = ()
    graph: Sequence[WalkedClaim] = ()
    scan: cold_search.Scan | None = None
    indexed: Candidates | None = None
    """The candidates, if they come from the cold index."""
    is_whole: bool = False
    """Whether the rows have no candidates to add."""
    degraded: tuple[str, ...] = ()
    stages: list[Stage] = field(default_factory=list)

    @property
    def has_failed(self) -> bool:
        """Whether a search of memories is `degraded`."""
        return any(not each.startswith("graph:") for each in self.degraded)

    @property
    def has_any(self) -> bool:
        if self.indexed is not None:
            return bool(self.indexed.memories)
        return any(map(self.count, ("hot", "words", "cold", "text")))

    @property
    def speakers(self) -> set[str]:
        """The speakers of the memories that were read."""
        if self.indexed is not None and self.scan is not None:
            return self.scan.source.speakers
        return {row.memory.who for row in (*self.cold, *self.text) if row.memory.who}

    def results(self) -> dict[str, Any]:
        """The fields that depend on the question."""
        names = ("hot", "words", "cold", "text", "scan", "indexed", "is_whole")
        return {name: getattr(self, name) for name in names}

    def count(self, search: str) -> int:
        if search == "scan":
            return len({*self.scan.labels.tolist()}) if self.scan else 0
        if search == "cold" and self.indexed is not None and self.scan is not None:
            return self.scan.source.read_count
        found = {"hot": self.hot.labels, "words": self.words.labels}
        return len(found[search] if search in found else getattr(self, search))


@dataclass(slots=True)
class _Searches:
    """The searches of one recall; each stores its result in `found`."""

    context: MemoryContext
    search: PreparedQuery
    limit: int
    found: Found
    extract: InIndex | None = None
    """The cold memories, if they are searched beside the residents."""

    async def scan(self) -> None:
        found, search = self.found, self.search
        if self.extract is None:
            found.scan = await cold_search.scan(self.context, search)
        else:
            found.scan = cold_search.scan_beside(
                search, self.extract, search.wanted, found.hot, found.words
            )

    async def fetch(self, depth: int) -> None:
        found = self.found
        if found.scan is None:
            return
        with suppress(cold_search.TooFew):
            found.indexed = await cold_search.choose(self.context, self.search, depth, found.scan)
            if found.scan.residents is None:
                found.words = found.scan.matches

    async def hot(self) -> None:
        self.found.hot = await search_vectors(self.context, self.search)

    async def words(self) -> None:
        cold = None if self.extract is None else self.extract.counts(self.search.question.words)
        self.found.words = await search_words(self.context, self.search, cold)

    async def cold(self) -> None:
        # A row that full-text search does not find is a hit only if among the `limit` nearest,
        # unless its speaker, date or neighbours speak for it.
        near = self.context.residency.graph.lookup.records(self.found.hot.labels[:1])
        is_plain = self.search.question.is_plain and not any(is_ordered(x) for x in near if x)
        limit = self.limit if is_plain else max(self.limit, SEEDS)
        self.found.cold = await rows.nearest(self.context, self.search, self.search.filters, limit)

    async def period(self, wanted: Sequence[Filters]) -> None:
        nearest: list[FoundRow] = []
        for filters in wanted:
            nearest += await rows.nearest(self.context, self.search, filters, self.limit)
        self.found.period = nearest

    async def around(self, seeds: Sequence[Resident], known: Sequence[MemoryId]) -> None:
        self.found.around = await rows.around(self.context, self.search, seeds, known)

    async def text(self) -> None:
        found = self.found
        if found.words.weights:
            found.text, found.words = await rows.matches(self.context, self.search, found.words)

    async def graph(self, walk: GraphWalk) -> None:
        await walk.run(self.context)
        self.found.graph = walk.claims


async def run_searches(
    context: MemoryContext,
    search: PreparedQuery,
    limit: int,
    deadline: float,
    walk: GraphWalk | None = None,
    depth: int | None = None,
) -> Found:
    """Run all searches that can find anything, and a walk over the knowledge graph beside them.

    `depth` is the most hits that will be ranked, if more than `limit`. Raises the first error that
    is not retryable.
    """
    found = Found()
    searches = _Searches(context, search, limit, found)
    plan = plan_searches(context, search)
    by_name: dict[str, _Work] = {
        "hot": searches.hot,
        "words": searches.words,
        "text": searches.text,
        "cold": searches.cold,
    }
    in_memory = {name: by_name[name] for name in plan.in_ram}
    in_sql = {name: by_name[name] for name in plan.in_rows}
    walks: dict[str, _Work] = {} if walk is None else {"graph": partial(searches.graph, walk)}
    cold = context.cold
    if in_sql and await cold.try_catch_up((deadline - trio.current_time()) / 2):
        scan, fetch = {"scan": searches.scan}, {"cold": partial(searches.fetch, depth or limit)}
        if plan.has_words and (extract := cold.extract()) is not None:
            moves, source = cold.moves, InIndex(context, search, extract)
            if not source.is_empty:
                searches.extract, in_memory = source, in_memory | scan
            await _run(
                found,
                deadline,
                in_memory,
                {} if source.is_empty else fetch,
                walks,
                metadata_lock(context, search),
            )
            is_whole = source.is_empty or found.indexed is not None
            # A memory that was evicted or loaded meanwhile may have escaped both searches.
            if found.has_failed or (is_whole and moves == cold.moves):
                found.is_whole = is_whole
                return found
            searches.extract, found.indexed, walks = None, None, {}
            in_memory = {name: by_name[name] for name in plan.in_ram}
        await _run(found, deadline, scan, fetch, walks, metadata_lock(context, search))
        if found.indexed is not None:
            return found
        walks = {}
        if not context.cold.is_built:  # damaged, and the rows can still answer in full
            found.degraded = tuple(x for x in found.degraded if x.startswith("graph:"))
        elif found.has_failed:
            in_sql, deadline = {}, max(deadline, trio.current_time() + GRACE_S)
    found.is_whole = not (in_sql or context.residency.has_cold)
    await _run(found, deadline, in_memory, in_sql, walks, metadata_lock(context, search))
    return found


async def fetch_again(
    context: MemoryContext, search: PreparedQuery, depth: int, found: Found, deadline: float
) -> None:
    """Replace `found.indexed` by the candidates for `depth` hits."""
    searches = _Searches(context, search, depth, found)
    await _run(found, deadline, {}, {"cold": partial(searches.fetch, depth)})


async def search_lacking(
    context: MemoryContext,
    search: PreparedQuery,
    limit: int,
    wanted: Sequence[Filters],
    found: Found,
    deadline: float,
) -> None:
    """Set `found.period` to the nearest cold rows for each of `Candidates.lacking`."""
    searches = _Searches(context, search, limit, found)
    await _run(found, deadline, {}, {"period": partial(searches.period, wanted)})


async def search_around(
    context: MemoryContext,
    search: PreparedQuery,
    seeds: Sequence[Resident],
    known: Sequence[MemoryId],
    found: Found,
    deadline: float,
) -> None:
    """Set `found.around` to the rows next to `seeds` in their sequences, except those `known`."""
    searches = _Searches(context, search, len(seeds), found)
    await _run(found, deadline, {}, {"around": partial(searches.around, seeds, known)})


async def _run(
    found: Found,
    until: float,
    in_memory: Mapping[str, _Work],
    in_sql: Mapping[str, _Work],
    walks: Mapping[str, _Work] = MappingProxyType({}),
    lock: AbstractAsyncContextManager[None] = nullcontext(),  # noqa: B008 - it has no state
) -> None:
    """Run searches, and add those that fail or are late to `found.degraded`."""
    missing = dict.fromkeys((*in_memory, *in_sql, *walks), "deadline")
    errors: list[MnemeshError] = []

    async def run(name: str, work: _Work) -> None:
        started = trio.current_time()
        try:
            await work()
        except MnemeshError as error:
            missing[name] = error.code
            if not error.retryable:
                errors.append(error)
                deadline.cancel()
        else:
            del missing[name]
        finally:
            found.stages.append(Stage(name, trio.current_time() - started, found.count(name)))

    async def run_together() -> None:
        async with trio.open_nursery() as nursery:
            for name, work in walks.items():
                nursery.start_soon(run, name, work)
            for name, work in in_memory.items():
                await run(name, work)
            for name, work in in_sql.items():
                nursery.start_soon(run, name, work)

    with trio.move_on_at(until) as deadline:
        async with lock:
            if not walks and len(in_sql) <= 1:  # tasks would only cost time
                for name, work in (*in_memory.items(), *in_sql.items()):
                    await run(name, work)
            else:
                await run_together()
    if errors:
        raise errors[0]
    found.degraded += tuple(f"{name}: {reason}" for name, reason in missing.items())


def metadata_lock(
    context: MemoryContext, search: PreparedQuery
) -> AbstractAsyncContextManager[None]:
    """The caller's lock for searches with conditions on metadata, which are slow."""
    if search.filters.metadata is None:
        return nullcontext()
    return context.metadata_searches.take(CALLER.get() or search.viewer.agent_id)

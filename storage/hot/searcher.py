"""Searches of the hot graph that return records: one query, or many in one call of hnswlib.

Searches over many rows use the graph, which fetches more neighbours than wanted when a filter
removes some; the fetch counts are how many, attempt by attempt. Over few rows, or when too few
neighbours pass, a search compares exactly: by the int8 codes of all these rows, which give cosines
with error bounds, then by the vectors of the best.
"""

from __future__ import annotations

import heapq
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Final, TypeAlias

import msgspec
import numpy as np
from numpy.typing import NDArray

from storage.errors import InvalidInput
from storage.hot.columns import BLOCK_BYTES, ROW_MASK
from storage.hot.reports import HotHit
from storage.hot.state import HotState
from storage.model import Resident
from storage.vectors.linked_index import clipped, unit_queries, unit_query

MAX_K: Final = 1_000
EXACT_ROWS: Final = 32
"""Vectors read from the index per lock acquisition, 0.2 ms."""
CANDIDATES_PER_K: Final = 4
SPARE_CANDIDATES: Final = 256
"""An exact search compares at most CANDIDATES_PER_K * k + SPARE_CANDIDATES vectors."""
SPARE_NEIGHBOURS: Final = 2
"""Neighbours beyond `k` whose records are read first: most viewers can see nearly all."""
SORTED_FIRST: Final = 64
"""Candidates in the first sorted block of an exact search."""
SORTED_BLOCK: Final = 1_024
"""Candidates in each later one."""

Accept: TypeAlias = Callable[[Resident], bool]


class VectorQuery(msgspec.Struct, frozen=True, eq=False):
    """One search.

    `vector` has the shape (dim,), `k` is 1 to MAX_K. Hits belong to one of `agents`, None for any
    agent, and pass `accept`, which runs without the lock and may call the graph. `among` has
    the labels of all that can pass, if they are known; only their rows are then compared. `agents`
    selects general residents only; `also` has those of a user, which are always compared exactly.
    Without either, a graph that has any user's resident compares all rows.
    """

    vector: NDArray[np.float32]
    k: int
    agents: frozenset[bytes] | None = None
    accept: Accept | None = None
    among: NDArray[np.int64] | None = None
    also: NDArray[np.int64] | None = None

    @property
    def is_unfiltered(self) -> bool:
        """Whether every resident passes."""
        return all(each is None for each in (self.agents, self.accept, self.among, self.also))

    def passes(self, resident: Resident) -> bool:
        """Whether a resident may be a hit."""
        return (self.agents is None or resident.agent_id in self.agents) and (
            self.accept is None or self.accept(resident)
        )


class Searcher:
    """Searches of one graph. Thread-safe.

    Takes the lock for each step of a search; residents removed between two steps are skipped.
    """

    def __init__(self, state: HotState) -> None:
        self._state = state

    def search(
        self,
        vector: NDArray[np.float32],
        k: int,
        *,
        agents: frozenset[bytes] | None = None,
        accept: Accept | None = None,
    ) -> list[HotHit]:
        """Up to `k` residents by descending cosine; see `VectorQuery`.

        Fewer only when fewer pass. Raises InvalidInput for a bad vector or `k`.
        """
        state = self._state
        unit = unit_query(vector, state.dim)
        _check_k(k)
        query = VectorQuery(vector, k, agents, accept)
        with state.lock:
            state.searches += 1
            counts = state.fetch_counts(k, agents, accept is not None)
            found = self._nearest(unit, counts[0]) if counts else None
        if counts is None:
            return []
        if found is None:
            return self._exact(query, unit)
        hits = _hits(query, *found)
        if len(hits) == k:
            return hits
        return self._fetch_more(query, unit, _next_counts(counts, len(hits), k))

    def search_many(self, queries: Sequence[VectorQuery]) -> list[list[HotHit]]:
        """The hits of each query, as from `search`, with one call of hnswlib for similar queries.

        hnswlib uses the `threads` of the settings only above four queries per thread. Raises
        InvalidInput before any search.
        """
        for query in queries:
            _check_k(query.k)
        units = unit_queries([query.vector for query in queries], self._state.dim)
        answers: list[list[HotHit]] = [[] for _ in queries]
        for (_, counts), positions in self._grouped(queries).items():
            group = [queries[position] for position in positions]
            found = self._search_group(group, units[positions], counts)
            for position, hits in zip(positions, found, strict=True):
                answers[position] = hits
        for position, query in enumerate(queries):
            if query.also is not None and len(query.also):
                own = VectorQuery(query.vector, query.k, accept=query.accept, among=query.also)
                both = (*answers[position], *self._exact(own, units[position]))
                distinct = {hit.resident.id: hit for hit in both}.values()
                answers[position] = sorted(distinct, key=lambda hit: -hit.score)[: query.k]
        return answers

    def touch(self, ids: Iterable[bytes], now_ms: int) -> None:
        """Count one access for each id, repeated ones too; the least used are evicted first."""
        state = self._state
        with state.lock:
            state.residents.touch(ids, now_ms, state.settings.half_life_ms)

    def _search_group(
        self, queries: Sequence[VectorQuery], units: NDArray[np.float32], counts: Sequence[int]
    ) -> list[list[HotHit]]:
        """The hits of queries that have the same fetch counts and are all filtered or all not."""
        if not counts:
            return [self._exact(query, unit) for query, unit in zip(queries, units, strict=True)]
        state = self._state
        first = _read_first(queries)
        records: list[Resident | None] = []
        with state.lock:
            found = state.nearest(units, counts[0], state.ef, state.settings.threads)
            if found is not None:
                records = state.residents.records(found[0][:, :first].ravel())
        if found is None or not records:
            return [
                self._fetch_more(query, unit, counts)
                for query, unit in zip(queries, units, strict=True)
            ]
        labels, cosines = found
        scores = cosines[:, :first].ravel().tolist()
        width = len(records) // len(queries)
        if queries[0].is_unfiltered and width == counts[0] and None not in records:
            hits = list(map(HotHit, records, scores))  # type: ignore[arg-type]
            return [hits[start : start + width] for start in range(0, len(hits), width)]
        answers = []
        for row, query in enumerate(queries):
            part = slice(row * width, (row + 1) * width)
            hits = _hits(query, records[part], scores[part])
            if len(hits) < query.k and width < labels.shape[1]:
                hits += self._rest(query, labels[row, width:], cosines[row, width:], len(hits))
            if len(hits) < query.k:
                left = _next_counts(counts, len(hits), query.k)
                hits = self._fetch_more(query, units[row], left)
            answers.append(hits)
        return answers

    def _grouped(
        self, queries: Sequence[VectorQuery]
    ) -> dict[tuple[bool, tuple[int, ...]], list[int]]:
        """Positions of the queries that residents can match, by (is unfiltered, fetch counts)."""
        state = self._state
        groups: dict[tuple[bool, tuple[int, ...]], list[int]] = {}
        known: dict[int, list[int] | None] = {}
        with state.lock:
            state.searches += len(queries)
            for position, query in enumerate(queries):
                unfiltered = query.is_unfiltered
                if unfiltered and query.k in known:
                    counts = known[query.k]
                elif query.among is not None:
                    counts = []
                else:
                    filtered, general = query.accept is not None, query.also is not None
                    counts = state.fetch_counts(query.k, query.agents, filtered, general=general)
                    if unfiltered:
                        known[query.k] = counts
                if counts is not None:
                    groups.setdefault((unfiltered, tuple(counts)), []).append(position)
        return groups

    def _rest(
        self,
        query: VectorQuery,
        labels: NDArray[np.int64],
        cosines: NDArray[np.float32],
        found: int,
    ) -> list[HotHit]:
        """The hits among the further neighbours of a query that has `found` hits."""
        with self._state.lock:
            records = self._state.residents.records(labels)
        return _first_passing(query, records, cosines.tolist(), query.k - found)

    def _nearest(
        self, unit: NDArray[np.float32], count: int
    ) -> tuple[list[Resident | None], list[float]] | None:
        """Records and cosines of `count` neighbours; None when so many are not reachable."""
        state = self._state
        found = state.nearest(unit[np.newaxis, :], count, state.ef)
        if found is None:
            return None
        labels, cosines = found
        return state.residents.records(labels[0]), cosines[0].tolist()

    def _fetch_more(
        self, query: VectorQuery, unit: NDArray[np.float32], counts: Sequence[int]
    ) -> list[HotHit]:
        """Fetch more neighbours until `k` pass; falls back to an exact search after `counts`."""
        while counts:
            with self._state.lock:
                found = self._nearest(unit, counts[0])
            if found is None:
                break
            hits = _hits(query, *found)
            if len(hits) == query.k:
                return hits
            counts = _next_counts(counts, len(hits), query.k)
        return self._exact(query, unit)

    def _exact(self, query: VectorQuery, unit: NDArray[np.float32]) -> list[HotHit]:
        if query.among is not None and len(query.among) <= EXACT_ROWS:  # codes would save nothing
            with self._state.lock:
                records = self._state.residents.records(query.among)
            pairs = zip(query.among.tolist(), records, strict=True)
            passed = [label for label, record in pairs if record and query.passes(record)]
            return self._compare_vectors(passed, unit, query.k)
        labels, cosines, errors = self._compare_codes(query, unit)
        best: list[float] = []
        candidates: list[int] = []
        most = CANDIDATES_PER_K * query.k + SPARE_CANDIDATES
        is_cut = False
        for label, cosine, error in self._passing(query, labels, cosines, errors):
            full = len(best) == query.k
            if full and (cosine + error < best[0] or len(candidates) == most):
                is_cut = True
                break
            candidates.append(label)
            if not full:
                heapq.heappush(best, cosine - error)
            elif cosine - error > best[0]:
                heapq.heapreplace(best, cosine - error)
        hits = self._compare_vectors(candidates, unit, query.k)
        if is_cut and len(hits) < query.k:  # candidates were removed meanwhile: search again
            return self._exact(query, unit)
        return hits

    def _compare_codes(
        self, query: VectorQuery, unit: NDArray[np.float32]
    ) -> tuple[NDArray[np.int64], NDArray[np.float32], NDArray[np.float32]]:
        """`Rows.compare` for the residents that may be hits, BLOCK_BYTES per lock acquisition."""
        state = self._state
        block = max(1, BLOCK_BYTES // (4 * state.dim))
        with state.lock:
            rows = None if query.among is None else query.among & ROW_MASK
            if rows is None and query.agents is not None:
                rows = state.residents.rows_of_agents(query.agents)
            count = state.rows.used if rows is None else len(rows)
        parts = []
        for start in range(0, count, block):
            stop = min(start + block, count)
            with state.lock:
                part = slice(start, stop) if rows is None else rows[start:stop]
                parts.append(state.rows.compare(unit, part))
        if not parts:
            return np.empty(0, np.int64), np.empty(0, np.float32), np.empty(0, np.float32)
        labels, cosines, errors = (np.concatenate(each) for each in zip(*parts, strict=True))
        return labels, cosines, errors

    def _passing(
        self,
        query: VectorQuery,
        labels: NDArray[np.int64],
        cosines: NDArray[np.float32],
        errors: NDArray[np.float32],
    ) -> Iterator[tuple[int, float, float]]:
        """Label, cosine and error of the residents that pass, by descending cosine + error."""
        for block in descending(cosines + errors, max(2 * query.k, SORTED_FIRST)):
            with self._state.lock:
                records = self._state.residents.records(labels[block])
            columns = (labels[block].tolist(), cosines[block].tolist(), errors[block].tolist())
            for record, label, cosine, error in zip(records, *columns, strict=True):
                if record is not None and query.passes(record):
                    yield label, cosine, error

    def _compare_vectors(
        self, labels: Sequence[int], unit: NDArray[np.float32], k: int
    ) -> list[HotHit]:
        """The `k` best of these labels by their float32 vectors."""
        state = self._state
        hits: list[HotHit] = []
        for start in range(0, len(labels), EXACT_ROWS):
            part = np.array(labels[start : start + EXACT_ROWS], np.int64)
            with state.lock:
                live, vectors = state.residents.vectors(part, state.index)
                records = state.residents.records(np.array(live, np.int64))
            scores = clipped(vectors @ unit).tolist()
            hits += [HotHit(r, s) for r, s in zip(records, scores, strict=True) if r is not None]
        hits.sort(key=lambda hit: -hit.score)
        return hits[:k]


def descending(scores: NDArray[np.float32], first: int) -> Iterator[NDArray[np.intp]]:
    """Positions by descending score, in blocks; the first block needs no full sort."""
    positions = np.arange(len(scores))
    if len(scores) > 4 * first:
        head = np.argpartition(-scores, first)[:first]
        yield head[np.argsort(-scores[head], kind="stable")]
        left = np.ones(len(scores), np.bool_)
        left[head] = False
        positions = np.flatnonzero(left)
    order = positions[np.argsort(-scores[positions], kind="stable")]
    for start in range(0, len(order), SORTED_BLOCK):
        yield order[start : start + SORTED_BLOCK]


def _check_k(k: int) -> None:
    if not 1 <= k <= MAX_K:
        raise InvalidInput(f"k must be between 1 and {MAX_K}")


def _read_first(queries: Iterable[VectorQuery]) -> int | None:
    """How many neighbours of each query to read the records of first; None for all of them."""
    most = 0
    for query in queries:
        if query.agents is not None:
            return None
        most = max(most, query.k)
    return most + SPARE_NEIGHBOURS


def _hits(query: VectorQuery, records: list[Resident | None], scores: list[float]) -> list[HotHit]:
    if query.is_unfiltered and len(records) == query.k and None not in records:
        return list(map(HotHit, records, scores))  # type: ignore[arg-type]
    return _first_passing(query, records, scores, query.k)


def _first_passing(
    query: VectorQuery, records: Iterable[Resident | None], scores: Iterable[float], count: int
) -> list[HotHit]:
    hits: list[HotHit] = []
    for resident, score in zip(records, scores, strict=True):
        if resident is not None and query.passes(resident):
            hits.append(HotHit(resident, score))
            if len(hits) == count:
                break
    return hits


def _next_counts(counts: Sequence[int], passed: int, k: int) -> Sequence[int]:
    """The fetch counts still to try, without those too small at the pass rate of the first.

    Empty when twice the last count would not suffice.
    """
    needed = counts[0] * k // max(passed, 1)
    if needed > 2 * counts[-1]:
        return ()
    return [count for count in counts[1:-1] if count >= needed] + list(counts[1:][-1:])

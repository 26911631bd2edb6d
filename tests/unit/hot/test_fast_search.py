"""Searches that return encoded records, and the cache of these records."""

from __future__ import annotations

import dataclasses

import msgspec
import numpy as np
import pytest

from storage.hot.access_mask import AccessMask
from storage.hot.fast_search import ENTRY_BYTES, FastQuery, RowCache
from storage.model import Details, ReadPolicy, Viewer
from tests.support.hits import DIM, NOW, graph_of

AXIS = np.eye(1, DIM, dtype=np.float32)


@pytest.fixture
def query() -> FastQuery:
    everything = AccessMask(lambda one: True)
    return FastQuery(k=5, mask=everything, agents=None, min_cosine=-1, now_ms=NOW)


def test_a_resident_is_found_until_it_expires(resident, query) -> None:
    lasting = [resident(number) for number in range(30)]
    brief = [
        msgspec.structs.replace(resident(number), details=Details(expires_ms=NOW))
        for number in range(30, 60)
    ]
    graph = graph_of(lasting + brief)
    fast = graph.fast_searcher(1 << 20)
    before = fast.search(AXIS, dataclasses.replace(query, now_ms=NOW - 1))
    assert list(before.missing.values()) == [hit.resident for hit in graph.search(AXIS[0], 5)]
    after = fast.search(AXIS, query)
    left = [hit.resident for hit in graph.search(AXIS[0], 5, accept=lambda one: one in lasting)]
    assert (after.incomplete, list(after.missing.values())) == ([], left)


def test_a_vector_with_too_few_hits_is_incomplete_and_has_none(resident, query) -> None:
    graph = graph_of([resident(number, agent=number % 20) for number in range(400)])
    one = Viewer((3).to_bytes(16, "big"), ReadPolicy.ISOLATED)
    own = AccessMask(lambda each: each.agent_id == one.agent_id)
    hits = graph.fast_searcher(1 << 20).search(
        np.eye(2, DIM, dtype=np.float32), dataclasses.replace(query, k=10, mask=own)
    )
    assert (hits.incomplete, hits.offsets, hits.values) == ([0, 1], [0, 0, 0], [])
    assert graph.take_accesses() == {}


def test_cached_bytes_are_returned_until_the_record_changes(resident, query) -> None:
    records = [resident(number) for number in range(60)]
    graph = graph_of(records)
    fast = graph.fast_searcher(1 << 20)
    first, second = list(fast.search(AXIS, query).missing.values())[:2]
    fast.cache_records([(first, b"first"), (second, b"second")])
    assert fast.search(AXIS, query).values == [b"first", b"second", None, None, None]
    graph.insert([msgspec.structs.replace(first, content="changed")], AXIS)
    assert fast.cached_records([first, second]) == [None, b"second"]


def test_a_record_that_changed_since_it_was_read_is_not_cached(resident) -> None:
    old = resident(1)
    graph = graph_of([old])
    graph.insert([resident(1, content="new")], AXIS)
    fast = graph.fast_searcher(1 << 20)
    fast.cache_records([(old, b"old")])
    assert len(fast.cache) == 0


def test_a_cache_above_its_limit_drops_the_oldest_eighth() -> None:
    cache = RowCache(16 * (ENTRY_BYTES + 1))
    for row in range(17):
        cache.put(row, b"x")
    assert cache.get([0, 1, 2, 3, 16]) == [None, None, None, b"x", b"x"]
    assert cache.size == 14 * (ENTRY_BYTES + 1)

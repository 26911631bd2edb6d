"""Searches: bounds of k, filters of every selectivity, recall against brute force."""

from __future__ import annotations

from functools import partial

import msgspec
import numpy as np
import pytest

from storage.errors import InvalidInput
from storage.hot.searcher import MAX_K
from storage.model import Details
from tests.support.hits import NOW, by_vector, of_agents


@pytest.fixture(scope="module")
def corpus():
    """3,000 x 64 in 60 clusters, and 40 queries near them."""
    rng = np.random.default_rng(3)
    centres = rng.normal(size=(60, 64))

    def near(count):
        picked = centres[rng.integers(60, size=count)]
        return (picked + 0.7 * rng.normal(size=(count, 64))).astype(np.float32)

    return near(3_000), near(40)


@pytest.fixture
def filled(graph, resident, corpus):
    """All of the corpus with 1,000 agents: agent n owns every memory with number % 1000 == n."""
    hot = graph(dim=64, exact_limit=20)
    hot.insert([resident(n, agent=n % 1_000) for n in range(3_000)], corpus[0])
    return hot


def recall(hot, corpus, best, allowed, **how):
    search = partial(by_vector, hot) if "mask" in how else hot.search
    found = wanted = 0
    for query in corpus[1]:
        hits = {int.from_bytes(h.resident.id, "big") for h in search(query, 10, **how)}
        truth = set(best(corpus[0], query, min(10, int(allowed.sum())), allowed))
        found += len(hits & truth)
        wanted += len(truth)
        assert all(allowed[number] for number in hits)
    return found / wanted


@pytest.mark.slow
@pytest.mark.parametrize("agents", [1_000, 100, 10, 1])
def test_recall_by_agents_at_100_10_1_and_a_tenth_percent(filled, corpus, best, agents):
    allowed = np.arange(3_000) % 1_000 < agents
    assert recall(filled, corpus, best, allowed, mask=of_agents(*range(agents))) >= 0.95


@pytest.mark.slow
@pytest.mark.parametrize("share", [1_000, 100, 10, 1])
def test_recall_by_predicate_at_100_10_1_and_a_tenth_percent(filled, corpus, best, share):
    allowed = np.arange(3_000) % 1_000 < share

    def accept(resident):
        return bool(allowed[int.from_bytes(resident.id, "big")])

    assert recall(filled, corpus, best, allowed, accept=accept) >= 0.95


def test_recall_of_agents_and_predicate_together(filled, corpus, best):
    numbers = np.arange(3_000)
    allowed = (numbers % 1_000 < 500) & (numbers >= 2_000)
    how = {"mask": of_agents(*range(500)), "accept": lambda r: int.from_bytes(r.id, "big") >= 2_000}
    assert recall(filled, corpus, best, allowed, **how) >= 0.95


def test_an_agent_far_from_the_query_is_still_found(graph, resident, rng):
    hot = graph(dim=16, exact_limit=10)
    near = np.eye(1, 16) + 0.05 * rng.normal(size=(1_000, 16))
    far = -np.eye(1, 16) + 0.05 * rng.normal(size=(200, 16))
    hot.insert([resident(n, agent=1) for n in range(1_000)], near)
    hot.insert([resident(n, agent=2) for n in range(1_000, 1_200)], far)
    hits = by_vector(hot, np.eye(1, 16)[0], 10, of_agents(2))
    assert [h.resident.agent_id[-1] for h in hits] == [2] * 10


def test_scores_are_cosines_and_fall(graph, resident, rng):
    hot = graph()
    vectors = rng.normal(size=(30, 8)).astype(np.float32) * 9
    hot.insert([resident(n) for n in range(30)], vectors)
    query = rng.normal(size=8)
    hits = hot.search(query, 30)
    cosines = np.sort(vectors @ query / np.linalg.norm(vectors, axis=1) / np.linalg.norm(query))
    np.testing.assert_allclose([h.score for h in hits], cosines[::-1], atol=1e-5)


def test_vectors_with_equal_codes_are_ordered_by_their_cosines(graph, resident, rng):
    hot = graph(dim=256)
    query = rng.normal(size=256)
    query /= np.linalg.norm(query)
    vectors = query + rng.normal(size=(200, 256)) * np.linspace(1e-3, 2e-3, 200)[:, np.newaxis]
    vectors = vectors.astype(np.float32)
    hot.insert([resident(n, agent=1) for n in range(200)], vectors)
    found = hot.search(query, 20)
    cosines = np.sort(vectors @ query / np.linalg.norm(vectors, axis=1))[::-1]
    np.testing.assert_allclose([hit.score for hit in found], cosines[:20], atol=3e-7)


def test_exact_hits_and_scores_are_those_of_brute_force(graph, resident, corpus, best):
    hot = graph(dim=64, exact_limit=10_000)
    hot.insert([resident(n) for n in range(3_000)], corpus[0])
    units = corpus[0] / np.linalg.norm(corpus[0], axis=1, keepdims=True)
    for query in corpus[1]:
        hits = hot.search(query, 10)
        found = [int.from_bytes(hit.resident.id, "big") for hit in hits]
        assert found == best(corpus[0], query, 10)
        truth = units[found] @ query / np.linalg.norm(query)
        np.testing.assert_allclose([hit.score for hit in hits], truth, atol=1e-6)


@pytest.mark.parametrize("exact_limit", [0, 100])
def test_a_resident_is_found_until_it_expires(graph, resident, rng, best, exact_limit):
    hot, vectors = graph(exact_limit=exact_limit), rng.normal(size=(60, 8))
    records = [*map(resident, range(60))]
    records[30:] = [
        msgspec.structs.replace(x, details=Details(expires_ms=NOW)) for x in records[30:]
    ]
    hot.insert(records, vectors)
    for now, live in ((NOW - 1, 60), (NOW, 30)):
        hits = by_vector(hot, vectors[40], 5, of_agents(0), now=now)
        assert [x.resident for x in hits] == [
            records[n] for n in best(vectors[:live], vectors[40], 5)
        ]


@pytest.mark.parametrize("exact_limit", [0, 100])
def test_k_above_the_live_count_returns_all_residents(graph, resident, rng, exact_limit):
    hot = graph(exact_limit=exact_limit)
    hot.insert([resident(n) for n in range(5)], rng.normal(size=(5, 8)))
    hot.hide([resident(0).id, resident(1).id])
    assert len(hot.search(rng.normal(size=8), 10)) == 3


@pytest.mark.parametrize("exact_limit", [0, 100])
def test_an_empty_graph_has_no_hits(graph, resident, rng, exact_limit):
    hot = graph(exact_limit=exact_limit)
    assert hot.search(np.ones(8), 10) == []
    hot.insert([resident(1)], rng.normal(size=(1, 8)))
    hot.forget([resident(1).id])
    assert hot.search(np.ones(8), 10) == []


def test_no_agent_and_an_unknown_agent_have_no_hits(filled, corpus):
    assert by_vector(filled, corpus[1][0], 10, of_agents()) == []
    assert by_vector(filled, corpus[1][0], 10, of_agents(1_000)) == []


@pytest.mark.parametrize("k", [0, -1, MAX_K + 1])
def test_k_out_of_bounds_is_refused(graph, k):
    with pytest.raises(InvalidInput, match="k must be"):
        graph().search(np.ones(8), k)


@pytest.mark.parametrize(
    "query",
    [np.full(8, np.nan), np.full(8, np.inf), np.zeros(8), np.ones(9), np.ones((1, 8)), ["x"] * 8],
    ids=["nan", "inf", "zero", "dimension", "deep", "text"],
)
def test_a_bad_query_is_refused(graph, query):
    with pytest.raises(InvalidInput, match="query"):
        graph().search(query, 1)


def test_a_graph_that_cannot_reach_all_is_searched_exactly(filled, corpus, monkeypatch):
    monkeypatch.setattr(filled._state.index, "nearest", lambda *_: None)
    assert len(filled.search(corpus[1][0], 10)) == 10


def test_memories_removed_during_an_exact_search_are_replaced_by_the_next(graph, resident, rng):
    hot = graph(dim=16, exact_limit=10_000)
    vectors = rng.normal(size=(500, 16)).astype(np.float32)
    hot.insert([resident(n) for n in range(500)], vectors)
    order = [hit.resident.id for hit in hot.search(vectors[0], 500)]

    def accept(record):
        with hot.searcher.lock.released():
            hot.hide(order[:5])
            return record is not None and hot.get(record.id) is not None

    hits = by_vector(hot, vectors[0], 10, of_agents(0), accept)
    assert [hit.resident.id for hit in hits] == order[5:15]

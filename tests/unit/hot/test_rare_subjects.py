"""The graph finds what an exact search finds, also where most texts are alike."""

from __future__ import annotations

from contextlib import nullcontext
from functools import cache

import numpy as np
import pytest

from ops.bench import rare_notes
from ops.bench.real_corpus import embedded
from storage.hot import tuner
from storage.hot.columns import ROW_MASK
from storage.hot.searcher import Searcher
from storage.vectors import signs

STORES = rare_notes.stores()


@cache
def questions():
    return embedded([*rare_notes.NOTES_BY_QUESTION])


def recall_of(graph, vectors, queries):
    right = 0
    for query in queries:
        tenth = np.sort(vectors @ query)[-10]
        right += sum(hit.score >= tenth - 0.002 for hit in graph.search(query, 10))
    return right / (10 * len(queries))


@pytest.fixture
def filled(graph, resident, monkeypatch):
    monkeypatch.setattr(tuner, "MOST_ADDED_S", 1e6)

    def make(vectors, index="prefer_graph", **settings):
        made = graph(vectors.shape[1], index=index, **settings)
        made.insert([*map(resident, range(len(vectors)))], vectors)
        return made

    return make


@pytest.mark.slow
@pytest.mark.parametrize("store", STORES)
def test_rare_and_stored_vectors_are_found_before_and_after_the_trial(filled, store):
    vectors = embedded(STORES[store])
    graph = filled(vectors)
    for _ in range(2):
        assert graph.serving().name == "graph"
        assert recall_of(graph, vectors, questions()) >= 0.97
        assert min(graph.search(each, 1)[0].score for each in vectors[::5]) > 0.999
        graph.tune()


@pytest.mark.slow
@pytest.mark.parametrize("store", STORES)
def test_the_trial_fails_a_search_that_only_follows_the_links(filled, monkeypatch, store):
    scan = Searcher.general

    def without_short_list(self, unit, count, from_graph=None):
        return scan(self, unit, count) if from_graph is None else from_graph[:count]

    monkeypatch.setattr(Searcher, "general", without_short_list)
    monkeypatch.setattr(tuner, "EFS", (120,))
    graph = filled(embedded(STORES[store]))
    graph.tune()
    assert graph.serving().name == "scan"
    assert "did not find 98%" in graph.serving().reason


@pytest.mark.slow
def test_a_full_graph_follows_a_change_of_subject(filled, resident):
    size = 5_000
    graph = filled(embedded(rare_notes.sync_reports(size)), "scan")
    vectors = embedded(rare_notes.among(rare_notes.probe_reports(size - 30)))
    for start in range(0, size, 100):
        numbers = range(start, start + 100)
        graph.evict(resident(each).id for each in numbers)
        graph.insert([resident(size + each) for each in numbers], vectors[start : start + 100])
    graph.tune()
    assert recall_of(graph, vectors, questions()) >= 0.95


def test_the_centre_and_its_bits_keep_nothing_of_erased_vectors(filled, resident, rng):
    vectors = rng.normal(size=(600, 128)).astype(np.float32)
    vectors[:, 0] = 0
    vectors[:100, 0] = 9
    graph = filled(vectors, "scan")
    rows = graph._state.rows
    used = rows.signs
    assert used.centre[0] > 0
    graph.purge([resident(each).id for each in range(100)], rebuild=False)
    assert used.centre[0] == 0
    graph.tune()
    assert rows._maintained_signs == [rows.signs] != [used]


def test_writes_during_a_renewal_reach_the_new_bits(filled, resident, rng):
    graph = filled(rng.normal(size=(1_000, 256)).astype(np.float32), "scan")
    rows = graph._state.rows

    class WritesInBetween(nullcontext):
        def __exit__(self, *exception):
            first = graph.stats().inserted_total
            added = rng.normal(size=(20, 256)).astype(np.float32)
            graph.insert([*map(resident, range(first, first + 20))], added)
            graph.forget([resident(first).id])

    rows.renew_signs(rows.live_labels(), WritesInBetween())
    live = rows.live_labels() & ROW_MASK
    expected = np.zeros_like(rows.signs.bits)
    expected[:, live] = signs.encode(rows.codes.vectors(live), rows.signs.centre)
    assert np.array_equal(rows.signs.bits, expected)

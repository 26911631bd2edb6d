"""The compiled loops of a search agree with plain Python, and refuse arrays that do not fit."""

from __future__ import annotations

import random
from collections import Counter

import numpy as np
import pytest

from storage.cold.entries import Entry, TextTotals, quantised, segment_of
from storage.hot.columns import Int8Codes
from storage.hot.sign_bits import SignBits
from storage.kernels.tables import Part, Scope, count_seen
from storage.kernels.vectors import Centred, cosines, mean_of_rows, nearest
from storage.kernels.words import Forward, Labelled, Lists, Packed
from storage.text.terms import key_of, query_words, text_terms
from storage.words import bm25
from storage.words.user_words import packed_terms
from storage.words.word_index import Buffer
from tests.support.hits import by_words, table_of

ALL = np.ones(1, np.int8)


@pytest.fixture
def rng():
    return np.random.default_rng(1)


def units(rng, count, dimension):
    """Unit vectors in 40 topics."""
    made = np.random.default_rng(0).normal(size=(40, dimension))[rng.integers(40, size=count)]
    made += rng.normal(size=made.shape)
    return (made / np.linalg.norm(made, axis=1, keepdims=True)).astype(np.float32)


def coded(vectors, **columns):
    codes, rows = Int8Codes(vectors.shape[1], len(vectors)), np.arange(len(vectors))
    codes.put(rows, vectors)
    signs = SignBits(codes.vectors, rows, len(rows))
    signs.encode(rows)
    arrays = {"codes": codes.codes, "scales": codes.scales}
    arrays |= {"signs": signs.bits, "centre": signs.centre}
    return table_of(len(vectors), **arrays, **columns)


def listed(mask):
    return np.flatnonzero(mask).astype(np.int32)


@pytest.mark.parametrize("dimension", [1, 200, 1_536])
def test_cosines_are_the_scaled_products_of_the_chosen_rows(rng, dimension):
    codes = rng.integers(-127, 128, (300, dimension), np.int8)
    scales, unit = rng.random(300, np.float32) / 200 / dimension**0.5, units(rng, 1, dimension)[0]
    codes.flags.writeable = unit.flags.writeable = False
    table, rows = table_of(300, codes=codes, scales=scales), rng.integers(0, 300, 500)[::2]
    expected = codes[rows].astype(float) @ unit * scales[rows]
    assert cosines(table, rows, unit) == pytest.approx(expected, abs=1e-4)
    assert cosines(table, rows[:0], unit).tolist() == []


@pytest.mark.parametrize("wanted", [0, 1, 7, 250, 1_000])
def test_the_nearest_of_several_parts_descend_and_the_first_of_equals_leads(rng, wanted):
    values = rng.choice(np.array([-1, -1e-9, 0, 1e-9, 0.5, 1], np.float32), 500)
    pieces = np.split(values, [0, 100, 100, 101])
    parts = [Part(table_of(len(x), cosines=x), len(x), ALL, len(x)) for x in pieces]
    places = [(part, row) for part in parts for row in range(part.size)]
    expected = [(*places[at], values[at]) for at in np.argsort(-values, kind="stable")[:wanted]]
    assert nearest(Scope(parts, 0), np.ones(1, np.float32), wanted) == expected


@pytest.mark.parametrize("seed", range(32))
def test_every_kind_of_search_finds_exactly_the_rows_that_pass(seed):
    rng, size = np.random.default_rng(seed), 300
    columns = {
        "classes": rng.integers(-1, 6, size, np.int32),  # only 0 to 3 exist
        "labels": rng.integers(0, 9, size),
        "created": rng.integers(0, 20, size),
        "expires": rng.integers(4, 12, size),
        "sequences": rng.choice([0, 1 << 20, -(1 << 40), 2**63 - 2], size),
        "positions": rng.integers(0, 30, size, np.int32),
        "traits": rng.integers(0, 4, size, np.uint64),
    }
    seen, used = np.array([1, 0, 1, 1], np.int8), np.arange(size) < 280
    mask, chosen, in_rows, accepted = (rng.random(size) < 0.8 + (seed >> x & 1) for x in range(4))
    is_visible = np.isin(columns["classes"], [0, 2, 3]) & (columns["labels"] > 0) & mask & used
    passes = is_visible & chosen & in_rows & (columns["expires"] > 5)
    passes &= (columns["created"] >= 2) & (columns["created"] <= 17)
    part = Part(
        coded(units(rng, size, 16), **columns),
        280,
        seen,
        int(is_visible.sum()),
        [Packed([packed_terms("zebra")] * size)],
        rows=None if in_rows.all() else listed(in_rows & used),
        mask=None if mask.all() else mask,
        chosen=None if chosen.all() else chosen,
    )
    asked = Counter()

    def accept(_, row):
        asked[row] += 1
        return accepted[row]

    scope = Scope([part], 5, 2, 17, accept)
    found = nearest(scope, units(rng, 1, 16)[0], size)
    assert sorted(row for _, row, _ in found) == listed(passes & accepted).tolist()
    has_trait = columns["traits"] & np.uint64(2) > 0
    assert scope.with_traits(2).tolist() == listed(passes & has_trait).tolist()
    turns, beside = (
        [(1 << 20, 0), (1 << 20, 3), (-(1 << 40), 20), (2**63 - 2, 9)],
        np.zeros(size, bool),
    )
    for sequence, position in turns:
        beside |= (columns["sequences"] == sequence) & (abs(columns["positions"] - position) <= 2)
    sequences, positions = zip(*turns, strict=True)
    turns = np.array(sequences, np.int64), np.array(positions, np.int32)
    assert scope.around(*turns, 2).tolist() == listed(passes & accepted & beside).tolist()
    assert scope.around(*turns, 2, in_shared_parts=False).tolist() == []
    assert asked == dict.fromkeys(listed(passes).tolist(), 1)
    assert count_seen(seen, [1, 2, 4, 8]) == 13


@pytest.mark.parametrize("dimension", [128, 200, 384])
@pytest.mark.parametrize("by", ["classes", "rows", "chosen", "created", "accept"])
@pytest.mark.slow
def test_a_short_list_has_the_nearest_however_few_rows_pass(rng, dimension, by):
    vectors, size = units(rng, 6_000, dimension), 6_000
    levels = rng.integers(0, 1_000, size, np.int32)
    table = coded(vectors, classes=levels, created=levels.astype(np.int64))
    for share in (1_000, 300, 30, 1):
        passes, found = levels < share, 0
        seen = np.arange(1_000) < (share if by == "classes" else 1_000)
        more = {"rows": {"rows": listed(passes)}, "chosen": {"chosen": passes}}.get(by, {})
        part = Part(table, size, seen, int(seen[levels].sum()), **more)
        accept = (lambda _, row, passes=passes: passes[row]) if by == "accept" else None
        count = min(10, int(passes.sum()))
        for query in units(rng, 20, dimension):
            scope = Scope([part], 0, until=share - 1 if by == "created" else None, accept=accept)
            rows = [row for _, row, _ in nearest(scope, query, 14)]
            assert (len({*rows}), passes[rows].all()) == (min(14, passes.sum()), True)
            best = np.argsort(np.where(passes, -(vectors @ query), 2))[:count]
            found += len({*rows} & {*best.tolist()})
        assert found >= 0.97 * 20 * count


def test_neighbours_from_the_graph_join_the_short_list_once(rng):
    def found(**given):
        part = Part(table, len(vectors), ALL, len(vectors), **given)
        return [row for _, row, _ in nearest(Scope([part], 0), vectors[0], 5)]

    vectors = units(rng, 2_000, 128)
    table = coded(vectors)
    best = found()
    table.arrays["signs"][:, 0] ^= np.uint64(2**64 - 1)
    assert 0 not in found()
    near = np.array(best[:2], np.int32)
    assert found(near=near) == best
    assert 0 not in found(near=near, mask=np.arange(len(vectors)) > 0)


def postings_of(kind, texts, average):
    """Postings of one kind, and for each row the position of its text."""
    order = [*range(len(texts))]
    if kind == "packed":
        return Packed([*map(packed_terms, texts)], average), order
    if kind in ("buffered", "labelled"):
        buffer = Buffer()
        for row, found in reversed([*enumerate(map(text_terms, texts))]):
            buffer.add(1 << 40 | row, row.to_bytes(16), found)
        postings = (buffer if kind == "buffered" else buffer.as_segment()).postings
        postings.average = average
        return postings, order
    entries = [Entry(at.to_bytes(16), bytes(16), None, texts[at], None) for at in order]
    segment = segment_of(entries, 8, TextTotals())
    return getattr(segment, kind), [*map(int.from_bytes, segment.memory_ids(np.array(order)))]


@pytest.mark.parametrize("kind", ["packed", "buffered", "labelled", "by_term", "by_row"])
def test_word_scores_are_bm25_over_the_visible_rows(rng, kind):
    vocabulary, draw = ["run", "runs", "running", *(f"w{n}" for n in range(60))], random.Random(1)
    texts = [" ".join(draw.choices(vocabulary, k=draw.randint(1, 20))) for _ in range(400)]
    average = float(np.mean([text_terms(each).words for each in texts]))
    postings, order = postings_of(kind, texts, average)
    is_seen, words = rng.random(400) < 0.6, query_words("runs w1 w2 zebra")
    table = table_of(400, classes=is_seen.astype(np.int32), labels=1 << 40 | np.arange(400))
    rows = np.arange(400, dtype=np.int32)
    part = Part(table, 400, np.array([False, True]), int(is_seen.sum()), [postings], rows=rows)
    found = {row: text_terms(texts[order[row]]) for row in listed(is_seen).tolist()}
    terms = [term for word in words for term in word]
    counts = [sum(term in each.weights for each in found.values()) for term in terms]
    expected = Counter()
    for term, weight in zip(terms, bm25.term_weights(words, counts, len(found)), strict=True):
        for row, each in found.items():
            if times := each.weights.get(term, 0) / 2:
                length = bm25.K1 * (1 - bm25.B + bm25.B * each.words / average)
                expected[row] += weight * round(255 * times / (times + length))
    best = max(expected.values())
    scores = {row: score for _, row, score in by_words([part], words)}
    assert scores == pytest.approx({row: each / best for row, each in expected.items()}, rel=1e-4)
    first = [score for *_, score in by_words([part], words, 5)]
    assert first == sorted(scores.values(), reverse=True)[:5]


def lists(documents=(3, 4), offsets=(0, 2)):
    keys, impacts = np.array([key_of("zebra")]), np.ones(2, np.uint8)
    return Lists(keys, np.array(offsets), np.array(documents, np.int32), impacts)


def labelled(labels, lengths):
    lists = np.array([key_of("zebra")]), np.array([0, 2]), np.array([3, 4], np.int32)
    of_documents = np.ones(labels, np.int64), np.ones(lengths, np.float32)
    return Labelled(*lists, np.ones(2, np.uint8), *of_documents)


def matches(postings):
    part = Part(table_of(10), 10, ALL, 10, [postings], rows=np.arange(10, dtype=np.int32))
    return [row for _, row, _ in by_words([part], [("zebra",)])]


def test_the_first_of_equal_keys_counts_and_erased_postings_do_not():
    keys, offsets = np.array([-5, 2, 2, 9]), np.array([0, 2, 5, 6, 7])
    impacts = np.array([1, 1, 1, 0, 1, 1, 0], np.uint8)
    made = Lists(keys, offsets, np.arange(7, dtype=np.int32), impacts)
    assert [made.holders(key).tolist() for key in (-5, 2)] == [[0, 1], [2, 4]]
    assert [made.holders(key) for key in (-7, 3, 9, 10)] == [None] * 4


ONE = np.ones(1, np.int32)
DAMAGE = {
    "document beyond": lambda: matches(lists((3, 10))),
    "negative document": lambda: matches(lists((3, -500))),
    "document without a label": lambda: matches(labelled(4, 4)),
    "document without any labels": lambda: matches(labelled(0, 0)),
    "few lengths": lambda: labelled(5, 4),
    "offset beyond": lambda: matches(lists(offsets=(0, 3))),
    "negative offset": lambda: matches(lists(offsets=(-1, 2))),
    "reversed offsets": lambda: lists(offsets=(2, 1)).holders(key_of("zebra")),
    "few offsets": lambda: lists(offsets=(0,)),
    "few impacts": lambda: lists((1, 2, 3)),
    "start beyond": lambda: matches(Forward(lists(), np.arange(11), ONE.repeat(2))),
    "few starts": lambda: matches(Forward(lists(), np.zeros(5, np.int64), ONE.repeat(2))),
    "few places": lambda: Forward(lists(), np.zeros(11, np.int64), ONE),
    "few terms": lambda: matches(Packed([None] * 5)),
    "short column": lambda: table_of(10, created=np.zeros(9, np.int64)),
    "narrow column": lambda: table_of(10, created=np.zeros(20, np.int32)),
    "few codes": lambda: table_of(2, codes=np.ones((1, 8), np.int8), scales=np.ones(2, np.float32)),
    "large part": lambda: Part(table_of(10), 11, ALL, 1),
    "row beyond": lambda: Part(table_of(10), 5, ALL, 1, rows=5 * ONE),
    "negative neighbour": lambda: Part(table_of(10), 5, ALL, 1, near=-ONE),
    "short mask": lambda: Part(table_of(10), 5, ALL, 1, mask=np.ones(4, np.bool_)),
    "cosine of no row": lambda: cosines(table_of(1), ONE, np.ones(1, np.float32)),
    "long query": lambda: cosines(coded(np.eye(2, dtype=np.float32)), ONE, np.ones(3, np.float32)),
    "mean of no row": lambda: mean_of_rows(np.ones((2, 2), np.float32), [2]),
    "few classes": lambda: count_seen(ALL, [1, 1]),
}


@pytest.mark.parametrize("damage", DAMAGE)
def test_arrays_that_do_not_fit_are_an_error_and_spoil_no_later_search(damage):
    with pytest.raises(IndexError):
        DAMAGE[damage]()
    assert matches(lists()) == [3, 4]


def test_centred_vectors_compare_as_if_they_were_built():
    rng = np.random.default_rng(1)
    vectors = units(rng, 50, 64) + units(rng, 1, 64)
    vectors /= np.linalg.norm(vectors, axis=1, keepdims=True)
    built = vectors - vectors.sum(axis=0) / 60
    built /= np.linalg.norm(built, axis=1, keepdims=True)
    expected = built @ built[7]
    centred = Centred(*quantised(vectors), 10)
    assert centred.cosines_to_row(7) == pytest.approx(expected, abs=0.01)
    scores = (expected - expected.mean()) / expected.std()
    assert centred.standard_scores(vectors[7]) == pytest.approx(scores, abs=0.05)

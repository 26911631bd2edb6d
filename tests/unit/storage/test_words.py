"""Terms of texts and queries, and the index of words in memory."""

from __future__ import annotations

import random
import struct
import time
import weakref
from collections import Counter
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor, wait

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from storage.kernels.tally import Tally, encode_piece
from storage.text.terms import (
    MAX_WORDS,
    SLICE,
    clear_caches,
    key_of,
    lexemes,
    long_text_terms,
    query_words,
    text_cache,
    text_terms,
)
from storage.words.user_words import packed_terms
from storage.words.word_index import BUFFER_ROWS, LONG_DOCUMENT, Document
from tests.support.word_index import Store, memory_id

WORDS = [f"{first}{second}" for first in "bdfgklmnprst" for second in ("ar", "ol", "ux", "em")]


def notes(count: int, seed: int = 1) -> list[str]:
    rng = random.Random(seed)
    return [" ".join(rng.choices(WORDS, k=8)) for _ in range(count)]


def test_a_word_is_a_term_as_written_and_by_its_stem() -> None:
    found = text_terms("Deploys run on Friday and it is fine")
    assert (found.weights["deploys"], found.weights["deploy"], found.weights["run"]) == (2, 1, 2)


def test_codes_and_addresses_are_terms_as_a_whole_and_in_parts() -> None:
    terms = set(text_terms("(see ERR-1234, v1.2.3 or ops@example.org)").weights)
    assert {"err-1234", "err", "1234", "v1.2.3", "ops@example.org", "example"} <= terms


def test_the_language_of_a_text_is_found_by_its_frequent_words() -> None:
    assert text_terms("Wann treffen wir die Kunden?").language == "german"
    assert text_terms("Quand est-ce que nous partons pour Lyon ?").language == "french"
    assert text_terms("ZX-81").language == "english"


def test_words_of_other_scripts_have_their_own_stems() -> None:
    assert "книг" in text_terms("книгами").weights


def test_a_text_as_lexemes_quotes_what_sql_would_read() -> None:
    assert lexemes("we'd c:\\dir") == "'we''d' 'c' 'dir'"


@pytest.mark.parametrize(
    ("text", "words", "weights"),
    [
        ("...", 0, {}),
        ("Owls, (owls) owl", 3, {"owls": 4, "owl": 4}),
        ("má 東京", 4, {"東": 2, "京": 2, "東京": 2, "má": 2, "ma": 1}),
        pytest.param("ab " * 200, 200, {"ab": 400}, id="a weight beyond a byte"),
    ],
)
def test_every_form_of_the_terms_agrees(text: str, words: int, weights: dict[str, int]) -> None:
    found = text_terms(text)
    keyed = [(key_of(term), weight) for term, weight in weights.items()]
    packed = [(key % 2**32, min(weight, 255)) for key, weight in keyed]
    assert found.weights == weights
    assert [*zip(found.keys, found.key_weights, strict=True)] == keyed
    assert [*struct.iter_unpack("<IB", packed_terms(text))] == [(words, 0), *packed]
    assert lexemes(text) == " ".join(f"'{term}'" for term in weights)


@pytest.mark.parametrize("length", [0, 10, -1])
def test_a_tally_does_not_read_beyond_a_piece(length: int) -> None:
    with pytest.raises(ValueError, match="cut short"):
        Tally().add([encode_piece(1, [("owl", 2)], key_of)[:length]])


def test_the_cache_keeps_the_terms_in_use_until_an_erasure(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("storage.text.terms.TERMS_CACHE_BYTES", 40_000)
    reply = "an owl " * 600
    used = weakref.ref(text_terms(reply))
    others = []
    for note in notes(100):
        others.append(weakref.ref(text_terms(note)))
        assert text_terms(reply) is used()
    assert 5 < sum(each() is not None for each in others) < 40
    clear_caches()
    assert not any(each() for each in (used, *others))


def test_a_long_text_has_the_terms_of_its_words() -> None:
    words = [f"word{number}" for number in range(2 * SLICE)]
    found = text_terms(" ".join(words))
    assert (found.weights, found.words) == (Counter(words * 2), len(words))


def test_other_threads_run_between_the_slices_of_a_long_text(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    pauses: list[float] = []
    monkeypatch.setattr(time, "sleep", pauses.append)
    found = long_text_terms("ab " * SLICE)
    assert (len(pauses), list(found.keys)) == (3, [key_of("ab")])


def test_the_terms_of_a_long_text_are_made_once_and_go_with_their_last_caller() -> None:
    text = "an owl " * SLICE
    held = long_text_terms(text)
    assert text_terms(text) is held
    gone = weakref.ref(held)
    del held
    assert gone() is None


@given(st.text(max_size=2_000))
def test_a_query_has_a_bounded_number_of_words(query: str) -> None:
    words = query_words(query)
    assert len(words) <= 2 * MAX_WORDS
    assert all(term and "\\" not in term for word in words for term in word)


@given(st.text(alphabet="ab d'é.-_/ 東京ßİ", min_size=1, max_size=40))
def test_the_words_of_a_text_find_it(text: str) -> None:
    terms = text_terms(text).weights
    words = query_words(text)
    assert all(set(word) & terms.keys() for word in words)


@pytest.mark.parametrize(
    ("query", "text"),
    [
        ("when do we deploy", "Deploys run on Friday"),
        ("Kunde", "Wann treffen wir die Kunden und wo?"),
        ("天気予報", "明日の天気予報は雨です"),
        ("ERR-1234", "the scanner says ERR-1234 again"),
    ],
)
def test_another_form_of_a_word_finds_a_text(query: str, text: str) -> None:
    store = Store("nothing of this kind", text, "the other thing is not it")
    assert store.found(query)[0] == 2


@pytest.mark.parametrize("query", ["deploy", "deploys", "deploying"])
def test_the_exact_form_ranks_above_others(query: str) -> None:
    store = Store("we deploy here", "we deploys here", "we deploying here")
    assert store.found(query)[0] == {"deploy": 1, "deploys": 2, "deploying": 3}[query]


def test_a_common_word_counts_only_where_no_rarer_one_finds_anything() -> None:
    store = Store(*(f"the harbour has berth {number}" for number in range(150)), "a lighthouse")
    assert store.found("harbour lighthouse") == [151]
    assert len(store.found("harbour nowhere", 200)) == 150


def test_merges_change_no_answer() -> None:
    texts = notes(3 * BUFFER_ROWS + 50)
    store = Store(*texts)
    before = store.scores("bar dol tux", len(texts))
    store.merge()
    assert store.scores("bar dol tux", len(texts)) == before != {}


def test_full_segments_are_not_merged_again(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("storage.words.word_index.FULL_SEGMENT", 2 * BUFFER_ROWS)
    store = Store("first")
    for _ in range(4):
        store.add(*notes(BUFFER_ROWS))
        store.merge()
    assert [part.size for part in store.index._parts] == [2 * BUFFER_ROWS] * 2


def reference(texts: Sequence[str], query: str) -> set[int]:
    wanted = set(query.split())
    return {label for label, text in enumerate(texts, 1) if wanted & set(text.split())}


def test_every_text_with_a_word_is_found_from_buffers_and_segments() -> None:
    texts = notes(2 * BUFFER_ROWS + 10)
    store = Store(*texts[:BUFFER_ROWS])
    store.merge()
    store.add(*texts[BUFFER_ROWS:])
    assert set(store.found("bar", len(texts))) == reference(texts, "bar")


def test_documents_that_left_go_with_a_merge() -> None:
    store = Store(*notes(BUFFER_ROWS + 1))
    store.merge()
    store.leave(*range(1, BUFFER_ROWS // 2))
    store.merge()
    assert len(store.index) == BUFFER_ROWS // 2 + 2


def long_text(name: str) -> str:
    return " ".join(f"{name}{number}" for number in range(LONG_DOCUMENT + 1))


def test_a_long_text_is_found_and_erased_as_others() -> None:
    store = Store("the zebra", long_text("owl"), long_text("elk"))
    assert (store.found("owl7"), store.found("elk7")) == ([2], [3])
    store.merge()
    assert (store.found("owl7"), store.found("elk7")) == ([2], [3])
    assert store.index.erase([memory_id(2)]) == 1
    assert (store.found("owl7"), store.found("elk7")) == ([], [3])


def test_long_texts_that_left_keep_no_memory() -> None:
    store = Store("the zebra")
    for number in range(1, 21):
        store.add(long_text(f"n{number}x"))
        store.leave(store.count)
        store.merge()
    assert len(store.index) == 1


@pytest.mark.parametrize("is_merged", [False, True])
def test_an_erased_memory_leaves_no_posting_and_no_term(is_merged: bool) -> None:
    store = Store("the zebra", *notes(BUFFER_ROWS + 5), "a zebra and a quagga")
    if is_merged:
        store.merge()
    last = store.count
    assert store.index.erase([memory_id(1), memory_id(last)]) == 2
    assert store.index.holds([memory_id(1), memory_id(last), memory_id(2)]) == {memory_id(2)}
    assert not {memory_id(1), memory_id(last)} & set(store.index.ids())
    assert store.found("zebra quagga") == []
    for part in (*store.index._parts, store.index._buffer):
        assert not {key_of("zebra"), key_of("quagga")} & {*part.as_segment().keys.tolist()}


def test_a_memory_that_left_before_it_was_added_can_be_erased() -> None:
    store = Store("the zebra")
    store.index.add([Document(99, memory_id(99), "a quagga")])
    store.index.erase_gone([memory_id(1), memory_id(99)])
    assert store.index.holds([memory_id(1), memory_id(99)]) == {memory_id(1)}


def test_only_what_a_reader_may_see_is_counted_and_found() -> None:
    store = Store(*["harbour master"] * 150, "harbour lighthouse")
    assert set(store.found("harbour", 200, hidden=140)) == set(range(141, 152))
    alone = Store(*["harbour master"] * 10, "harbour lighthouse")
    scores = store.scores("harbour lighthouse", 200, hidden=140)
    assert [*scores.values()] == [*alone.scores("harbour lighthouse", 200).values()]


def test_words_that_are_erased_one_after_the_other_leave_no_key() -> None:
    """The place of an erased key gets that of its neighbour, which is erased later."""
    store = Store(*WORDS)
    (part,) = store.index.saved(store.index.labels()).segments
    left = dict(enumerate(WORDS, 1))
    for label in random.Random(1).sample([*left], len(left)):
        part.erase([memory_id(label)])
        assert key_of(left.pop(label)) not in part.keys
        assert all(part.postings.holders(key_of(each)) is not None for each in left.values())


def test_languages_and_ids_are_not_read_while_another_thread_has_the_lock() -> None:
    index = Store("the zebra").index
    ids = index.ids()
    with ThreadPoolExecutor(2) as pool, index.unchanged():
        languages, listed = pool.submit(lambda: len(index.languages)), pool.submit(lambda: [*ids])
        wait([languages], timeout=0.05)
        assert (languages.done(), listed.done()) == (False, False)
    assert (languages.result(), listed.result()) == (1, [memory_id(1)])


def test_a_restricted_search_in_which_no_word_counts_finds_nothing() -> None:
    stored = Store(*notes(3_000))
    stored.merge()
    assert stored.found("zebra", hidden=5) == []


def test_scores_do_not_depend_on_the_order_in_which_long_and_short_texts_came() -> None:
    long = ["zebra " + " ".join(notes(12, seed)) for seed in range(BUFFER_ROWS)]
    short = ["zebra quagga", *notes(BUFFER_ROWS)]

    def score_by_text(*texts: str) -> dict[str, float]:
        store = Store(*texts)
        store.merge()
        return {texts[row - 1]: score for row, score in store.scores("zebra", len(texts)).items()}

    assert score_by_text(*long, *short) == score_by_text(*short, *long)


def test_a_search_in_the_middle_of_an_erasure_finds_the_others() -> None:
    store = Store("bar dol", "bar", *["fux"] * BUFFER_ROWS)
    store.merge()
    (part,), answers = store.index._parts, []

    class Watched(np.ndarray):
        def __setitem__(self, places, value) -> None:
            super().__setitem__(places, value)
            answers.append(store.found("bar"))

    part.documents, part.weights = part.documents.view(Watched), part.weights.view(Watched)
    part.erase([memory_id(2)])
    assert answers == [[1], [1]]


def test_an_erasure_empties_the_caches_of_texts():
    read = text_cache(str.split)
    assert read("bar dol") is (before := read("bar dol"))
    Store("bar dol").index.erase([memory_id(1)])
    assert read("bar dol") is not before

"""Cutting texts into passages, and quoting the best of a long one."""

from __future__ import annotations

import base64
import random

import pytest

from storage.kernels.passages import readable_parts
from storage.text.passage_pool import PASSAGE_BYTES, PassagePool
from storage.text.passages import best_passage, keywords_of, quote_parts
from storage.text.sentences import Span
from storage.text.terms import query_words

DATA = random.Random(7).randbytes(900)
FILLER = [f"Line {number} lists opening hours and parking fees." for number in range(700)]


def keywords(question):
    words = query_words(question)
    return keywords_of(words, [1.0] * len(words))


def pool_of(texts, question=""):
    return PassagePool(texts, [each.forms for each in keywords(question)])


def cut(text):
    pool = pool_of([text])
    return [text[slice(*pool.span(at))] for at in range(len(pool))]


@pytest.mark.parametrize(
    "text",
    [
        "\n".join(FILLER),
        " ".join(FILLER),
        "word " * 1_000,
        "渡轮从北码头出发。" * 200,
        "渡" * 1_000,
        "Паром уходит 🙂 в шесть. " * 100,
        "x.y," * 500,
    ],
    ids=["lines", "sentences", "words", "Chinese", "no break", "Russian", "no space"],
)
def test_the_passages_of_a_text_are_all_of_it(text):
    passages = cut(text)
    assert "".join(passages) == text
    assert all(PASSAGE_BYTES / 10 < len(each.encode()) <= PASSAGE_BYTES for each in passages)


def test_a_passage_ends_with_a_paragraph_or_else_a_sentence():
    paragraph = "A sentence of some length. " * 12
    assert cut(f"{paragraph}\n\n{paragraph}")[0] == f"{paragraph}\n\n"
    assert cut(3 * paragraph)[0].endswith("length. ")


@pytest.mark.parametrize("text", ["", " \n", "--- *** ---"])
def test_a_text_without_words_has_no_passage(text):
    pool = pool_of([text], "ferry")
    assert (len(pool), len(pool.matches()), len(pool.novelties())) == (0, 0, 0)


@pytest.mark.parametrize(
    ("question", "text"),
    [
        ("ferries", "The FERRY is late"),
        ("cafe", "Im Café am Kai"),
        ("dog", "Two dogs bark"),
        ("паромы", "Паром уходит"),
        ("渡轮几点", "明天的渡轮很早"),
        ("monday.com", "See monday.com today"),
    ],
)
def test_a_word_matches_in_its_other_forms(question, text):
    matches = pool_of([text, "A dogma and other things"], question).matches()
    assert matches[0] > 0 == matches[1]


def test_a_passage_is_less_novel_for_each_word_that_is_known():
    pool = pool_of(["The ferry leaves early", "The ferry sank", "Zebras graze"])
    pool.learn_text("When does THE FERRY leave?")
    first, second, third = pool.novelties()
    assert 0 < second < first < third == 1
    pool.learn(0)
    assert pool.novelty(0) == 0


@pytest.mark.parametrize(
    "encoded",
    [
        base64.b64encode(DATA).decode(),
        base64.urlsafe_b64encode(DATA).decode(),
        base64.encodebytes(DATA).decode(),
        base64.encodebytes(DATA).decode().replace("\n", "\r\n"),
        base64.b64encode(bytes(900)).decode(),
    ],
    ids=["plain", "URL-safe", "wrapped", "wrapped with CRLF", "zeros"],
)
def test_encoded_data_is_in_no_passage(encoded):
    text = f"The ferry map: data:image/png;base64,{encoded.strip()}\nIt shows the north quay."
    assert best_passage(text, keywords("ferry map")).text.split() == [
        *["The", "ferry", "map:", "data:image/png;base64,", "…"],
        *["It", "shows", "the", "north", "quay."],
    ]
    assert all(encoded[100:140] not in each for each in cut(text))
    assert best_passage(encoded, keywords("ferry")).text == "…"


@pytest.mark.parametrize(
    "text",
    ["QVQLVESGGGLVQPGGSLRLSCAASG" * 8, "3f" * 64, "https://example.org/" + "some-long-slug/" * 20],
    ids=["protein", "hash", "address"],
)
def test_long_names_are_not_taken_for_encoded_data(text):
    assert readable_parts(text) == [(0, len(text))]


@pytest.mark.parametrize("place", [0, 350, 700])
def test_the_best_passage_of_a_very_long_text_is_where_its_words_meet(place):
    lines = [f"{each} Hill {number} is ranked too." for number, each in enumerate(FILLER)]
    lines.insert(place, "Otter Ridge is ranked No.86.")
    text = "\n".join(
        ["Otter is an animal.", "A ridge is a crest.", *lines, "Otter Ridge is steep."]
    )
    assert "No.86" in best_passage(text, keywords("How is Otter Ridge ranked?")).text


CODE = "Intro.\n```py\na = 1\nb = 2\n```\nMiddle.\n````\n```\nc = 3\n````\nEnd."


@pytest.mark.parametrize(
    ("quoted", "expected"),
    [
        (["Intro.\n```py\na = 1\n"], "Intro.\n```py\na = 1 …\n```"),
        (["b = 2\n```\n"], "…\n```\nb = 2\n```\n…"),
        (["a = 1\n", "End."], "…\n```\na = 1 …\n```\nEnd."),
        (["a = 1\n", "c = 3\n"], "…\n```\na = 1 …\n```\n````\nc = 3 …\n````"),
        (["Intro.\n", "Middle.\n"], "Intro. …\nMiddle. …"),
        ([CODE], CODE),
    ],
)
def test_a_quotation_leaves_no_code_block_open(quoted, expected):
    parts = [Span(CODE.index(each), CODE.index(each) + len(each)) for each in quoted]
    assert quote_parts(CODE, parts) == expected

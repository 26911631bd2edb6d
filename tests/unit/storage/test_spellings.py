"""Words match without their optional marks and attached particles."""

from __future__ import annotations

import unicodedata

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from gossip.wire.field_limits import Words
from node.cli.highlight import word_pattern
from storage.text.terms import main_stems, query_words, text_terms

LANGUAGES = (
    "danish dutch finnish french german italian norwegian portuguese spanish swedish turkish"
)


def matches(query: str, text: str) -> bool:
    """Whether the text has each word of the query."""
    terms = text_terms(text).weights
    return all(terms.keys() & set(forms) for forms in query_words(query))


@pytest.mark.parametrize(
    ("typed", "written"),
    [
        ("izmir", "İzmir'de"),
        ("İzmir'e", "İZMİR’DEN"),
        ("ankara", "Ankara'nın"),
        ("diyarbakir", "Diyarbakır"),
        ("IŞIK", "ışık"),
        ("da nang", "Đà Nẵng"),
        ("nguyen phuong", unicodedata.normalize("NFD", "Nguyễn Phương")),
        ("lodz", "Łódź"),
        ("dvorak", "(Dvořák)"),
        ("timisoara", "Timișoara"),
        ("djokovic", "Đoković"),
        ("muller", "Müller"),
        ("mueller", "Müller"),
        ("strasse", "Straße"),
        ("aarhus", "Århus"),
        ("tromso", "Tromsø"),
        ("thorsmork", "Þórsmörk"),
        ("ecole", "l'École"),
        ("oeuvre", "d’œuvre"),
        ("universita", "dell'università"),
        ("cafe", "cafés"),
        ("sao paulo", "São Paulo"),
        ("hawaii", "Hawaiʻi"),
        ("oyo", "Ọ̀yọ́"),
        ("αθηνα", "Αθήνα"),
        ("ΟΔΥΣΣΕΥΣ", "Ὀδυσσεύς"),
        ("семен", "Семён"),
        ("москва", "Москва́"),
        ("محمد", "مُحَمَّدٌ"),
        ("احمد", "أحمد"),
        ("كتاب", "وَبِالْكِتَابِ"),
        ("القاهره", "بالقاهرة،"),
        ("مستشفي", "للمستشفى"),
        ("مصر", "بمصر"),
        ("جميل", "جـمـيـل"),
        ("علي كريمي", "علی کریمی"),
        ("2024", "٢٠٢٤"),
        ("שלום", "שָׁלוֹם"),
        ("ירושלים", "וּבִירוּשָׁלַיִם"),
        ("הבית", "כשהבית"),
        ("לחיפה", "מחיפה"),
        ("office", "oﬃce"),
        ("abc123", "ＡＢＣ１２３"),
        ("किताब", "किताब।"),
    ],
)
def test_two_spellings_of_a_word_find_each_other(typed: str, written: str) -> None:
    assert matches(typed, written)
    assert matches(written.strip("،।"), typed)
    digest = set(main_stems(written, 128))
    assert all(digest & set(forms) for forms in query_words(typed))


@pytest.mark.parametrize(
    ("one", "other"),
    [
        ("काल", "कील"),
        ("कम", "काम"),
        ("दिन", "दान"),
        ("কাল", "কুল"),
        ("கடல்", "காடல்"),
        ("పాలు", "పూలు"),
        ("ดี", "ดู"),
        ("かき", "がぎ"),
        ("йод", "иод"),
        ("מלך", "הלך"),
        ("كَتَبَ", "كَلْبٌ"),
        ("don", "don't"),
    ],
)
def test_different_words_stay_apart(one: str, other: str) -> None:
    for query, text in ((one, other), (other, one)):
        terms = text_terms(text).weights
        assert not any(terms.keys() & set(forms) for forms in query_words(query))


@pytest.mark.parametrize(
    ("query", "text"), [("תל אביב", "מתל אביב"), ("Datenschutz", "Daten\u00adschutz")]
)
def test_a_bare_word_finds_its_longer_spelling(query: str, text: str) -> None:
    assert matches(query, text)


@pytest.mark.parametrize(
    ("query", "word"),
    [("izmir", "İzmir"), ("nang", "Nẵng"), ("Łódź", "Lodz"), ("كتاب", "الْكِتَابِ"), ("ß1", "ß1")],
)
def test_another_spelling_is_highlighted(query: str, word: str) -> None:
    pattern = word_pattern(query)
    assert pattern is not None
    assert pattern.findall(f"before {word}, after") == [word]


def test_the_written_form_weighs_more_than_another_spelling() -> None:
    assert text_terms("má").weights == {"má": 2, "ma": 1}


@pytest.mark.parametrize(
    ("text", "stems"),
    [
        ("Đà Nẵng", {"đà", "nẵng"}),
        ("Wann treffen wir die Müllers?", {"treff", "mull"}),
        ("книгами בירושלים किताब", {"книг", "בירושלים", "किताब"}),
    ],
)
def test_digests_and_queries_keep_the_stems_that_earlier_releases_use(
    text: str, stems: set[str]
) -> None:
    assert stems <= set(main_stems(text, 128))
    assert stems <= {term for forms in query_words(text) for term in forms}


@given(st.text() | st.text("dl'üéßăations\u0301ﷺﹰﬃ＼وبالשה", max_size=300))
@pytest.mark.slow
def test_the_terms_of_any_query_fit_the_wire_and_sql(query: str) -> None:
    words = query_words(query, LANGUAGES.split())
    assert msgspec.convert(words, Words) == tuple(words)
    for term in (*text_terms(query).weights, *(term for forms in words for term in forms)):
        assert term.split() == [term]
        assert "\\" not in term

"""Terms of scripts without spaces, and the part of a text that they cover."""

from __future__ import annotations

import unicodedata

import pytest
from hypothesis import given
from hypothesis import strategies as st

from storage.text.terms import (
    FULL_TEXT_BYTES,
    bigrams,
    full_text_part,
)


def test_bigrams_cover_runs_only() -> None:
    assert bigrams("Hello 東京都 v1.2") == ["東", "京", "都", "東京", "京都"]


def test_bigrams_do_not_cross_a_gap() -> None:
    assert bigrams("東 京") == ["東", "京"]


def test_bigrams_fold_half_width_forms() -> None:
    assert bigrams("ﾄｳ") == ["ト", "ウ", "トウ"]


def test_ligatures_that_nfkc_expands_give_no_terms_and_separate_runs() -> None:
    """One of them grows 18-fold."""
    assert bigrams("東\ufdfa京") == ["東", "京"]


def test_bigrams_of_latin_text_are_none() -> None:
    assert bigrams("plain words, naïve & fancy") == []


@given(st.text(alphabet="東京都の天気予報カタ x"), st.integers(0, 20), st.integers(1, 20))
def test_always_terms_of_a_part_are_terms_of_the_whole(text: str, at: int, size: int) -> None:
    assert set(bigrams(text[at : at + size])) <= set(bigrams(text))


@given(st.text(max_size=50))
def test_always_bigrams_are_lower_case_and_unique(text: str) -> None:
    terms = bigrams(text)
    assert len(terms) == len(set(terms))
    assert all(term == unicodedata.normalize("NFKC", term).lower() for term in terms)


@pytest.mark.parametrize("unit", ["x", "é", "東", "🎉"])
def test_full_text_part_cuts_between_characters(unit: str) -> None:
    part = full_text_part(unit * FULL_TEXT_BYTES)
    assert len(part.encode()) <= FULL_TEXT_BYTES
    assert set(part) == {unit}
    assert len(part.encode()) > FULL_TEXT_BYTES - 4

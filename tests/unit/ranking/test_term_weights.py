"""The weights of a query's terms."""

import pytest

from storage.text.terms import query_words
from storage.words.bm25 import term_weights


def test_a_word_with_marks_weighs_as_much_as_one_without():
    def weight(word):
        (forms,) = query_words(word, ["german"])
        return sum(term_weights([forms], [1] * len(forms), 100))

    assert weight("größeren") == pytest.approx(weight("deploys"))

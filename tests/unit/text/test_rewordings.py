"""Which texts say the same."""

from __future__ import annotations

import pytest

from storage.text.compare.rewordings import is_rewording
from storage.text.statement import parse


@pytest.mark.parametrize(
    "one, other",
    [
        ("We deploy on Friday afternoons", "Friday afternoon is when we deploy."),
        ("The user prefers dark mode", "Dark mode is the user's preference"),
        ("I like green tea", "I love green tea"),
        ("I am vegetarian", "I'm vegetarian"),
        ("Staging uses port 5433", "staging uses port 5433."),
        ("Ключи лежат в ящике", "Ключи лежат в ящике!"),
    ],
)
def test_word_order_endings_and_filler_words_do_not_matter(one, other):
    assert is_rewording(parse(one), parse(other))
    assert is_rewording(parse(other), parse(one))


@pytest.mark.parametrize(
    "one, other",
    [
        ("Staging uses port 5433", "Staging uses port 5434"),
        ("The limit is 1.5 GB", "The limit is 1,5 GB"),
        ("It is -5 degrees outside", "It is 5 degrees outside"),
        ("We have two cats", "We have three cats"),
        ("We write it in C", "We write it in C++"),
        ("Ann owes Bob money", "Bob owes Ann money"),
        ("Ann drinks black coffee", "Bob drinks black coffee"),
        ("I eat meat", "I don't eat meat"),
        ("I like green tea", "I like black tea"),
        ("I like cold showers", "I hate cold showers"),
        ("I live in Lisbon", "I lived in Lisbon"),
        ("I eat red meat", "I used to eat red meat"),
        ("I am vegetarian", "My sister is vegetarian"),
        ("The key is in the box", "The key is on the box"),
        ("The cat chased the dog", "The dog chased the cat"),
        ("The build is green", "Is the build green?"),
    ],
)
def test_another_number_name_negation_tense_or_value_is_another_fact(one, other):
    assert not is_rewording(parse(one), parse(other))
    assert not is_rewording(parse(other), parse(one))

"""Compares the words of a model's statement with those of a text. Pure functions."""

from __future__ import annotations

import re
from collections.abc import Iterable
from difflib import get_close_matches
from typing import Final

from storage.text.languages import LANGUAGES, has_phrase, word_set, words_of
from storage.text.lexicon import (
    ANY_NEGATIONS,
    ENDINGS,
    EVENTS,
    FILLERS,
    LIKING,
    NEUTRAL,
    THIRD_PERSONS,
)
from storage.text.terms import ENGLISH, has_unspaced, main_stems, stem, verdict_cache

MAX_STEMS: Final = 2_000
PREFIX: Final = 5
"""Letters by which related words, such as "allergic" and "allergisch", are compared."""
SIMILAR_PREFIX: Final = 0.8
USER_WORDS: Final = word_set(
    "user nutzer nutzerin benutzer benutzerin utilisateur utilisatrice usuario usuaria usuário "
    "utente utilizador utilizadora gebruiker пользователь 用户 ユー ーザ ザー"
)
_FRAME: Final = USER_WORDS | word_set(
    "live work own name allergic allergy daily day dose mg ml wohnt habite vive woont живёт"
)
"""Words with which models turn any value into a sentence."""
WITHOUT_TOPIC: Final = frozenset(
    form
    for word in _FRAME | FILLERS | NEUTRAL | LIKING | THIRD_PERSONS
    for form in (word, stem(word, ENGLISH), *main_stems(word, MAX_STEMS))
)
_CHANGES: Final = " ".join(each.changes for each in LANGUAGES)
_PAST_TENSE: Final = " ".join(each.past_tense for each in LANGUAGES)
_NUMBER: Final = re.compile(r"\d+")
_INNER_WORD: Final = re.compile(r"(?<=[^.!?] )[^\W\d_]{2,}")


def has_topic(forms: Iterable[str]) -> bool:
    """Whether the word with these forms tells something by itself, unlike "takes" or "user"."""
    return WITHOUT_TOPIC.isdisjoint(forms)


def topics_of(text: str) -> set[str]:
    """The stems that tell what a text or a key is about; numbers are not among them."""
    stems = main_stems(_NUMBER.sub(" ", text.replace("_", " ")), MAX_STEMS)
    return {each for each in stems if len(each) > 2 or has_unspaced(each)} - WITHOUT_TOPIC


@verdict_cache
def topic_keys(text: str, /) -> frozenset[int]:
    """The hashes of `topics_of`, for texts that every context compares again."""
    return frozenset(map(hash, topics_of(text)))


def numbers_in(text: str) -> set[str]:
    """The runs of digits in a text, without leading zeros."""
    return {each.lstrip("0") for each in _NUMBER.findall(text)}


def content_words(text: str) -> set[str]:
    """The topics and numbers of a text, and "not" if it has a negation."""
    negation = {"not"} if ANY_NEGATIONS.intersection(words_of(text)) else set()
    return topics_of(text) | numbers_in(text) | negation


def capitalised_words(text: str) -> set[str]:
    """The words inside a sentence that look like names, in lower case."""
    return {each.lower() for each in _INNER_WORD.findall(text) if each[0].isupper()}


def without_names(text: str, names: Iterable[str]) -> str:
    """A text without these names and their possessives."""
    for name in names:
        text = re.sub(rf"{whole_name(name)}(?:['\u2019]s\b)?", " ", text, flags=re.IGNORECASE)
    return text


def whole_name(name: str) -> str:
    """A pattern for a name that is not part of a longer word."""
    return rf"(?<![A-Za-z0-9]){re.escape(name)}(?![A-Za-z0-9])"


def are_related(one: str, other: str) -> bool:
    """Whether two texts share a number or a topic, in nearly the same spelling."""
    prefixes = {each[:PREFIX] for each in topics_of(other)}
    return bool(numbers_in(one) & numbers_in(other)) or any(
        get_close_matches(each[:PREFIX], prefixes, 1, SIMILAR_PREFIX) for each in topics_of(one)
    )


def reports_change(text: str) -> bool:
    """Whether a text has a word such as "moved" or "no longer"."""
    words = [each for each in words_of(text) if each not in EVENTS]
    return has_phrase(_CHANGES, words)


def reports_ending(text: str) -> bool:
    """Whether a text has a word such as "stopped" or "cancelled"."""
    return has_phrase(ENDINGS, words_of(text))


def may_end_something(text: str) -> bool:
    """Whether a name in a text may be that of what is over, as in "left Helio" or "not Helio"."""
    return reports_ending(text) or not ANY_NEGATIONS.isdisjoint(words_of(text))


@verdict_cache
def restates(new: str, old: str, /) -> bool:
    """Whether a statement says all that an old one does, and at most adds a detail.

    "lives in the south of Leipzig" restates "lives in Leipzig". Another name or number, a negation,
    a word of change or the past tense would make it a new value.
    """
    if not {*main_stems(old, MAX_STEMS)} <= {*main_stems(new, MAX_STEMS)}:
        return False
    signs = (capitalised_words, numbers_in, may_end_something, reports_change, _is_past)
    return all(sign(new) == sign(old) for sign in signs)


def _is_past(text: str) -> bool:
    return has_phrase(_PAST_TENSE, words_of(text))

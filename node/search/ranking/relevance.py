"""How well a text matches a question by itself. Unlike a score, that compares between questions."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from storage.text.question import Question
from storage.text.terms import text_terms

MEANING_SHARE: Final = 0.8
"""The weight of the cosine in a hit's relevance; the coverage of the words has the rest."""


def relevance(cosine: float, coverage: float = 0.0) -> float:
    """How well a text matches, from 0 to 1, whatever else was found."""
    return MEANING_SHARE * cosine + (1 - MEANING_SHARE) * coverage


def words_held(texts: Iterable[str], question: Question) -> list[list[bool]]:
    """Which words of a question each text has."""
    terms = [text_terms(text).weights.keys() for text in texts]
    return [[not each.isdisjoint(forms) for forms in question.words] for each in terms]

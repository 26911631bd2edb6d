"""A second step by names, for questions whose answer is spread over two texts.

"Where does Ann's manager live?" finds "Ann reports to Raj Mehta", whose rare names lead on to
"Raj Mehta lives in Pune". Only the best match is followed: a second seed or a larger weight lets
chance links push out direct answers.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

from node.search.ranking.question import Question, Words
from node.search.ranking.relevance import RARE
from node.search.ranking.scoring import READ_CHARACTERS, is_spoken
from storage.model import Resident
from storage.words.terms import text_terms

LINKING: Final = range(2, RARE + 1)
"""How many texts may have a name for it to link them."""
LINKED: Final = 10
"""The most memories that the names of the best one lead to."""
SHORT_QUESTION: Final = 4  # content words
MOST_NAMES: Final = 32
_NAME: Final = re.compile(r"\b[A-ZÀ-ÞĀ-ŽΑ-ΩА-Я][^\W\d_]{2,}")


def names_to_follow(best: Resident, coverage: float, question: Question) -> Words:
    """The names in the best match that the question lacks, each as a word to search for.

    There are none if that match has the whole of a short question, or is a turn of a conversation,
    whose neighbours serve the same purpose, or in a language whose capitals do not mark names.
    """
    is_answered = coverage >= 1 and len(question.words) <= SHORT_QUESTION
    if is_answered or is_spoken(best) or question.language.capitalises_nouns:
        return ()
    names = _NAME.findall(best.content, 1, READ_CHARACTERS)
    if not (names and question.is_sentence):
        return ()
    asked = {term for forms in question.words for term in forms}
    new = [name for name in dict.fromkeys(map(str.lower, names)) if name not in asked]
    return tuple((name,) for name in new[:MOST_NAMES])


def links_among(texts: Sequence[str], best: int, names: Words) -> list[float]:
    """Each text's share of the `link` signal, where no index knows how rare the names are."""
    terms = [text_terms(text).weights for text in texts]
    rare = [name for (name,) in names if sum(name in each for each in terms) in LINKING]
    counts = [sum(name in each for name in rare) for each in terms]
    counts[best] = 0
    most = max(*counts, 1)
    return [count / most for count in counts]

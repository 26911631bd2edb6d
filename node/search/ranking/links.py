"""A second step by names, for questions whose answer is spread over two texts.

"Where does Ann's manager live?" finds "Ann reports to Raj Mehta", whose rare names lead on to
"Raj Mehta lives in Pune". Only the best match is followed: a second seed or a larger weight lets
chance links push out direct answers.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Final

from storage.kernels.scores import MAX_RARE_ROWS
from storage.model import Resident
from storage.text.question import Question, Words
from storage.text.traits import READ_CHARACTERS
from storage.words.bm25 import idf

LINKING_TEXT_COUNTS: Final = range(2, MAX_RARE_ROWS + 1)
"""How many texts may have a name for it to link them."""
SHORT_QUESTION_WORDS: Final = 4
MAX_NAMES: Final = 32
_NAME: Final = re.compile(r"\b[A-ZÀ-ÞĀ-ŽΑ-ΩА-Я][^\W\d_]{2,}")


def names_to_follow(
    read_best: Callable[[], Resident | None], coverage: float, question: Question
) -> Words:
    """The names in the best match that the question lacks, each as a word to search for.

    There are none if that match has the whole of a short question, or in a language whose capitals
    do not mark names.
    """
    is_answered = coverage >= 1 and len(question.words) <= SHORT_QUESTION_WORDS
    if is_answered or question.language.capitalises_nouns:
        return ()
    best = read_best()
    if best is None:
        return ()
    names = _NAME.findall(best.content, 1, READ_CHARACTERS)
    asked = question.terms
    new = [name for name in dict.fromkeys(map(str.lower, names)) if name not in asked]
    return tuple((name,) for name in new[:MAX_NAMES])


def weigh_names(counts: list[int], total: int) -> list[float]:
    """The weight of each name, by the number of texts that have it."""
    return [idf(count, total) if count in LINKING_TEXT_COUNTS else 0.0 for count in counts]

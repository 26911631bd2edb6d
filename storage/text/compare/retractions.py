"""Whether a message may take back what the same person said earlier on its subject. No IO.

These rules are loose, since they hide nothing. They only make a context show both texts.

    I'm allergic to hazelnuts.
        It's walnuts, not hazelnuts.               negates one of its words
        Sorry, my mistake, I meant walnuts.        is short, and says that it corrects
        I switched to an app for my allergy.       reports a change, with one of its words
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final

from storage.text.compare.wording import PREFIX, WITHOUT_TOPIC, reports_change
from storage.text.languages import words_of
from storage.text.lexicon import ANY_NEGATIONS, CORRECTING, FILLERS
from storage.text.quotes import MAX_ANSWER_CHARS, is_short
from storage.text.sentences import split_sentences
from storage.text.terms import ANY_STOP_WORD, verdict_cache

NEGATED_WORDS: Final = 2
"""A negation applies to at most this many content words after it."""
OPENING_WORDS: Final = 4
_NO_TOPICS: Final = WITHOUT_TOPIC | ANY_STOP_WORD | ANY_NEGATIONS
_FAILURE: Final = re.compile(
    r"\W*(?:(?:no|hm+|ok|okay|ugh|sorry|unfortunately|but|and|well|i|i.m|we|got|get|getting|the"
    r"|it|it.s|that|that.s|this|they|they.re|is|are|am)\W+){0,4}"
    r"(?:same (?:error|issue|problem|failure)|no luck|nope|not (?:working|fixed)|still"
    r"|(?<=\w )keeps? \w+ing|(?:didn.?t|did not|doesn.?t|does not) (?:work|help|fix)"
    r"|(?:gleiche|selbe)[rn]? fehler|même erreur|mismo error|mesmo erro|stesso errore)\b",
    re.IGNORECASE,
)
"""Only at the start of a message, since "the toggle is not working" has a subject of its own."""
_CLAUSE_END: Final = re.compile(r"[,;:.!?\n]")


@verdict_cache
def may_retract(later: str, earlier: str, /) -> bool:
    """Whether `later` reads as a correction of `earlier`, given that their meanings are close."""
    topics = _topics(words_of(earlier))
    shared = topics & _topics(words_of(later))
    if shared and shared & (_negated(later) ^ _negated(earlier)):
        return True
    if not (shared or is_short(later)):
        return False
    for sentence in filter(is_short, split_sentences(later)):
        words = words_of(sentence)
        if not CORRECTING.isdisjoint(words[:OPENING_WORDS]):
            return True
        is_tied = is_short(later) or topics & _topics(words)
        if is_tied and not sentence.endswith("?") and reports_change(sentence):
            return True
    return False


def reports_failure(text: str) -> bool:
    """Whether a message says that the last attempt has not helped, as "Same error" does."""
    return bool(_FAILURE.match(text, 0, MAX_ANSWER_CHARS))


def is_objection(text: str) -> bool:
    """Whether a message rejects what was just done, as "no, revert that" does."""
    opening = words_of(text[:MAX_ANSWER_CHARS])[:OPENING_WORDS]
    return not (ANY_NEGATIONS.isdisjoint(opening[:1]) and CORRECTING.isdisjoint(opening))


def _negated(text: str) -> set[str]:
    """The topics of the words right after a negation."""
    negated: list[str] = []
    for clause in _CLAUSE_END.split(text):
        words = [each for each in words_of(clause) if each in ANY_NEGATIONS or each not in FILLERS]
        for at, word in enumerate(words, 1):
            if word in ANY_NEGATIONS:
                negated += words[at : at + NEGATED_WORDS]
    return _topics(negated)


def _topics(words: Iterable[str]) -> set[str]:
    """The beginnings of the content words, which take far less time than their stems."""
    return {each[:PREFIX] for each in words if len(each) > 2 and each not in _NO_TOPICS}

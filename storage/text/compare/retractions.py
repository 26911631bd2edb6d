"""Whether a message may take back what the same person said earlier on its subject. No IO.

These rules are loose, since they hide nothing. They only make a context show both texts.

    I'm allergic to hazelnuts.
        It's walnuts, not hazelnuts.               negates one of its words
        Sorry, my mistake, I meant walnuts.        is short, and says that it corrects
        I switched to an app for my allergy.       reports a change, with one of its words
"""

from __future__ import annotations

import re
from typing import Final

from storage.text.compare.wording import reports_change, topics_of
from storage.text.languages import words_of
from storage.text.lexicon import ANY_NEGATIONS, CORRECTING, FILLERS
from storage.text.quotes import MAX_ANSWER_CHARS, is_short
from storage.text.sentences import split_sentences
from storage.text.terms import verdict_cache

NEGATED_WORDS: Final = 2
"""A negation applies to at most this many content words after it."""
OPENING_WORDS: Final = 4
_CLAUSE_END: Final = re.compile(r"[,;:.!?\n]")


@verdict_cache
def may_retract(later: str, earlier: str, /) -> bool:
    """Whether `later` reads as a correction of `earlier`, given that their meanings are close."""
    topics = topics_of(earlier)
    shared = topics & topics_of(later)
    if shared & (_negated(later) ^ _negated(earlier)):
        return True
    for sentence in filter(is_short, split_sentences(later)):
        says_so = not CORRECTING.isdisjoint(words_of(sentence)[:OPENING_WORDS])
        if says_so or (reports_change(sentence) and not sentence.endswith("?")):
            is_tied = shared if says_so else topics & topics_of(sentence)
            if is_tied or is_short(later):
                return True
    return False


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
    return topics_of(" ".join(negated))

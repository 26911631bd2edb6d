"""How far texts cover the words of a question, and what follows from that.

BM25 scores are divided by the best one, so the best match always gets the full word score, even if
it shares one accidental word with the question. Coverage is the absolute measure: the share of the
question's words that a text has, weighted by rarity. Words that no text has count against it.

The balance of a question rests on the words that its best matches really have. An estimate from
BM25 would depend on the mean length of all texts when a match was indexed, and so on the tier and
on other agents' memories. For the relevance of a hit, where coverage has a small weight, that
estimate is enough.
"""

from __future__ import annotations

import math
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from heapq import nlargest
from itertools import compress
from typing import Final, NamedTuple

from node.search.ranking.question import MAX_CHARACTERS, Question
from storage.words.terms import text_terms

MEANING_SHARE: Final = 0.8
"""The weight of the cosine in a hit's relevance; coverage has the rest."""
BEST_MATCHES: Final = 10
"""So many of the best matches by words decide how far a question is covered."""
RARE: Final = 5
"""A word in at most this many memories is rare."""
RARE_IDF: Final = 5.3
"""So is one with this inverse document frequency: a word in one of 200 memories."""
_SYMBOL: Final = re.compile(r"[A-Za-z]\w[._]_*[A-Za-z]\w")
"""Part of a name in source code, such as `os.path` or `is_file`."""


def relevance(cosine: float, coverage: float = 0.0) -> float:
    """How well a text matches, from 0 to 1, whatever else was found."""
    return MEANING_SHARE * cosine + (1 - MEANING_SHARE) * coverage


class Balance(NamedTuple):
    """How the scores of one question weigh meaning against words."""

    alpha: float
    """The weight of the cosine; words have the rest."""
    scale: float
    """A factor on all scores. It takes back about half of what the cosine gained, so that
    `min_score` still drops unrelated texts but lets a match by meaning alone pass."""


class WordCoverage:
    """The words of a question's topic, weighted by their rarity.

    `weights` has the weight of each term, and `frequencies` the number of texts with each word.
    """

    def __init__(
        self, question: Question, weights: Mapping[str, float], frequencies: Sequence[int]
    ) -> None:
        self._question = question
        topic = question.words[: len(question.words) - question.aside]
        self.rarities = [max([weights.get(term, 0.0) for term in forms]) for forms in topic]
        self._present = [
            (forms[0], rarity, rows)
            for forms, rarity, rows in zip(topic, self.rarities, frequencies, strict=False)
            if rows and rarity
        ]
        self._has_code = bool(question.identifiers) and any(
            0 < rows <= RARE and forms[0] in question.identifiers
            for forms, rows in zip(question.words, frequencies, strict=False)
        )
        self._full = sum(self.rarities) or 1.0
        found = [rarity for _, rarity, _ in self._present]
        self._least, self._most = min(found, default=0.0), sum(found)

    def of(self, score: float) -> float:
        """The estimated coverage of a text with this BM25 score, from 0 to 1.

        Neither repeating a word nor a text's length takes it beyond what the words allow.
        """
        return score and min(max(score, self._least), self._most) / self._full

    def largest(self, held: Iterable[Sequence[bool]]) -> float:
        """The largest coverage among texts, given which words of the question each has."""
        return max([sum(compress(self.rarities, each)) for each in held], default=0.0) / self._full

    def balance(self, usual: float, held: Callable[[], Iterable[Sequence[bool]]]) -> Balance:
        """The balance in which words count only as far as a best match covers the question.

        `held` gives the argument of `largest` for the BEST_MATCHES; it is called only if needed.
        A rare name or identifier keeps the usual alpha, however long the question around it is.
        So does a symbol of source code that no text has, since its meaning is no better guide.
        """
        if _SYMBOL.search(self._question.topic, 0, MAX_CHARACTERS):
            return Balance(usual, 1.0)
        rare = [word for word, idf, rows in self._present if rows <= RARE or idf >= RARE_IDF]
        if not usual or self._has_code or (rare and self._question.marks_any(rare)):
            return Balance(usual, 1.0)
        cover = self.largest(held())
        whole = usual + (1 - usual) * cover
        return Balance(usual / whole, math.sqrt(whole))


def best_matches(scores: Sequence[float], places: Iterable[int]) -> list[int]:
    """Those of the places whose word scores are the BEST_MATCHES, without any of 0."""
    return nlargest(BEST_MATCHES, filter(scores.__getitem__, places), key=scores.__getitem__)


def words_held(texts: Iterable[str], question: Question) -> list[list[bool]]:
    """Which words of a question each text has, where no index knows all texts."""
    terms = [text_terms(text).weights.keys() for text in texts]
    return [[not each.isdisjoint(forms) for forms in question.words] for each in terms]

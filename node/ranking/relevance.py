"""How far texts cover the words of a question, and what follows from that.

BM25 scores are divided by the best one, so the best match always gets the full word score, even if
it shares one accidental word with the question. Coverage is the absolute measure: a text's BM25
score as a share of that of a text of average length with every word. It needs no further search,
and words that no text has count against it.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping, Sequence
from typing import Final, NamedTuple

from node.ranking.question import Question
from storage.words.terms import text_terms

MEANING_SHARE: Final = 0.8
"""The weight of the cosine in a hit's relevance; coverage has the rest."""
RARE: Final = 5
"""A word in at most this many memories is rare."""
RARE_IDF: Final = 5.3
"""So is one with this inverse document frequency: a word in one of 200 memories."""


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
        """The coverage of a text with this BM25 score, from 0 to 1.

        Neither repeating a word nor a text's length takes it beyond what the words allow.
        """
        return score and min(max(score, self._least), self._most) / self._full

    def balance(self, usual: float, best_score: float) -> Balance:
        """The balance in which words count only as far as the best match covers the question.

        A rare name or identifier keeps the usual alpha, however long the question around it is.
        """
        cover = self.of(best_score)
        if cover >= 1 or not usual:
            return Balance(usual, 1.0)
        rare = [word for word, idf, rows in self._present if rows <= RARE or idf >= RARE_IDF]
        if self._has_code or (rare and self._question.marks_any(rare)):
            return Balance(usual, 1.0)
        whole = usual + (1 - usual) * cover
        return Balance(usual / whole, math.sqrt(whole))


def frequencies_among(texts: Iterable[str], question: Question) -> list[int]:
    """How many of these texts have each word of a question, where no index knows all texts."""
    terms = [text_terms(text).weights.keys() for text in texts]
    return [sum(not each.isdisjoint(forms) for each in terms) for forms in question.words]

"""Synthetic 30-word notes with realistic word frequencies, queries, and their exact answers."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

import numpy as np

from ops.bench import synthetic
from ops.bench.synthetic import Vectors
from storage.words.segment import K1
from storage.words.word_index import term_weights

WORDS: Final = 25
"""Random words per note, after its number and subject."""
VOCABULARY: Final = 50_000  # words
SEED: Final = 5
TOP: Final = 10  # hits of a recall
ASKED: Final = 3_000  # questions
CHECKED: Final = 300  # questions whose hits are compared with an exact search
CHECKED_FAST: Final = 1_000  # the same by vector alone, where a few questions miss all
ALPHA: Final = 0.5  # weight of the cosine in the fused score; BM25 has the rest


class NoteQuestion(NamedTuple):
    """Words of one note, and a vector near others: both searches add hits."""

    text: str
    vector: Vectors


class NoteCorpus:
    """The stored notes, queries about them, and the exact top 10 for the first queries."""

    def __init__(self, texts: Sequence[str], vectors: Vectors) -> None:
        self.texts = texts
        self.vectors = vectors
        count = min(ASKED, len(texts))
        places = np.random.default_rng(SEED).integers(0, len(texts), count).tolist()
        self.asked = synthetic.questions(vectors, count)
        self.questions = [
            NoteQuestion(_question(texts[place]), vector)
            for place, vector in zip(places, self.asked, strict=True)
        ]
        self.checked = self.questions[:CHECKED]
        self.nearest = synthetic.nearest(vectors, self.asked[:CHECKED_FAST], TOP)
        self.fused = self._fused()
        """The exact top 10 by cosine and BM25; common words have no weight, as in the node."""

    def _fused(self) -> list[set[int]]:
        wanted = {word for each in self.checked for word in each.text.split()}
        places: defaultdict[str, list[int]] = defaultdict(list)
        for place, text in enumerate(self.texts):
            for word in filter(wanted.__contains__, text.split()):
                places[word].append(place)
        postings = {word: np.unique(rows, return_counts=True) for word, rows in places.items()}
        best = []
        for each, cosines in zip(self.checked, self.asked[:CHECKED] @ self.vectors.T, strict=True):
            words = np.zeros(len(self.texts), np.float32)
            asked = {(word,): postings[word] for word in each.text.split()}
            weights = term_weights([*asked], [len(rows) for rows, _ in asked.values()], len(words))
            for weight, (rows, counts) in zip(weights, asked.values(), strict=True):
                words[rows] += weight * counts / (counts + K1)  # all notes have the same length
            scores = ALPHA * np.maximum(cosines, 0) + (1 - ALPHA) * words / words.max()
            best.append(set(np.argpartition(-scores, TOP)[:TOP].tolist()))
        return best


def recall_of(found: Iterable[Iterable[int]], wanted: Sequence[set[int]]) -> float:
    """The share of the wanted notes that were found, over all questions."""
    pairs = zip(found, wanted, strict=True)
    return sum(len(right.intersection(hits)) for hits, right in pairs) / (TOP * len(wanted))


def notes(count: int) -> list[str]:
    """Distinct notes, whose words follow Zipf's law."""
    rng = np.random.default_rng(SEED)
    shares = 1 / np.arange(1, VOCABULARY + 1)
    drawn = rng.choice(VOCABULARY, size=(count, WORDS), p=shares / shares.sum())
    names = [word_of(number) for number in range(VOCABULARY)]
    return [
        f"note {place} about subject {place % 997}: " + " ".join(names[each] for each in row)
        for place, row in enumerate(drawn.tolist())
    ]


def word_of(number: int) -> str:
    """A word for each number, longer for rarer ones."""
    syllables = ("ka", "lo", "mi", "nu", "re", "so", "ti", "va", "we", "zu", "po", "di")
    word = ""
    while number >= 0:
        number, syllable = divmod(number, len(syllables))
        word += syllables[syllable]
        number -= 1
    return f"{word}k"


def _question(text: str) -> str:
    """Two frequent and two rare words of a note."""
    words = sorted(set(text.split()[5:]), key=lambda word: (len(word), word))
    return " ".join((*words[:2], *words[-2:]))

"""How closely an exchange matches a prompt, on a scale that is the same for every prompt. No IO.

    match = BM25 of the exchange / sqrt(DAMPING + the summed rarity of the prompt's words)
    score = (match + LAST_TURNS_WEIGHT * match with the last turns) * (1 + bonus for being recent)

BM25 alone grows with the length of a prompt, and its share of the best possible value is high for
any "run it again". The root lies between the two, so one threshold tells when to stay silent. A
rare word adds about 5 to the sum. The weights were chosen on the logs of `bench quality`.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, TypeAlias

import numpy as np
from numpy.typing import NDArray

from node.contexts.columns import Mask, Places
from node.search.ranking.periods import DAY_MS
from storage.text.question import Words
from storage.text.terms import main_stems
from storage.words.bm25 import K1, B

DAMPING: Final = 20
"""Keeps a prompt of one or two words from reaching the threshold easily."""
LAST_TURNS_WEIGHT: Final = 0.3
RECENT_BONUS: Final = 0.4
RECENT_MS: Final = 2 * DAY_MS
"""The time in which the bonus falls to about a third."""
UNSEEN_EXCHANGES: Final = 100
"""A word's first exchange counts as one among this many more, so that a new repository has rare
words. Its further ones count among a quarter as many, so that "fix" and "test" soon are common."""
MAX_WORDS: Final = 64
"""The kernels tell this many apart. The prompt may take three quarters of them."""

Scores: TypeAlias = NDArray[np.floating]


class Subject:
    """The most frequent words of a prompt, and then those of the turns before it."""

    def __init__(self, prompt: str, last_turns: Sequence[str]) -> None:
        of_prompt = main_stems(prompt, MAX_WORDS * 3 // 4)
        of_last_turns = main_stems("\n".join(last_turns), MAX_WORDS - len(of_prompt))
        stems = list(dict.fromkeys([*of_prompt, *of_last_turns]))
        self.words: Words = tuple((each,) for each in stems)
        self.prompt_words = len(of_prompt)
        """The number of leading `words` that the prompt has."""
        self._is_of_last_turns = np.array([each in of_last_turns for each in stems], np.bool_)

    def weights(self, held: Mask) -> Scores:
        """The weight of each word, given a row for each exchange with the words that it has."""
        spreads = np.count_nonzero(held, axis=0)
        of_first = (np.minimum(spreads, 1) + 0.5) / (len(held) + UNSEEN_EXCHANGES)
        of_further = np.maximum(spreads - 1, 0) / (len(held) + UNSEEN_EXCHANGES / 4)
        rarities = -np.log(np.minimum(of_first + of_further, 1))
        is_of_prompt = np.arange(len(self.words)) < self.prompt_words
        of_prompt = _damped(rarities * is_of_prompt)
        return of_prompt + LAST_TURNS_WEIGHT * _damped(rarities * self._is_of_last_turns)


def _damped(rarities: Scores) -> Scores:
    found: Scores = rarities / np.sqrt(DAMPING + rarities.sum())
    return found


def saturation(chars: Places, mean_chars: float) -> Scores:
    """For each exchange, how often it must have a word to get half of what a word can give."""
    return K1 * (1 - B + B * chars / mean_chars)


def recency_factors(ages_ms: NDArray[np.int64]) -> Scores:
    found: Scores = 1 + RECENT_BONUS * np.exp(-np.maximum(ages_ms, 0) / RECENT_MS)
    return found

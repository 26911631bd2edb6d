"""Synthetic 30-word notes with realistic word frequencies."""

from __future__ import annotations

from typing import Final

import numpy as np

WORDS: Final = 25
"""Random words per note, after its number and subject."""
VOCABULARY: Final = 50_000  # words
SEED: Final = 5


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

"""All passages of some texts, with how well each matches a question and how much it adds. No IO.

Texts are cut at paragraphs, lines or sentences. Encoded data, such as an image in base64, belongs
to no passage. The rarity of a word is counted among these passages alone.
"""

from __future__ import annotations

import unicodedata
from collections.abc import Iterator, Sequence
from functools import cache
from typing import Final

import numpy as np
from numpy.typing import NDArray

from storage.kernels.passages import UNSPACED_LETTER, Passages
from storage.text.languages import plain
from storage.text.sentences import Span
from storage.text.terms import UNSPACED, full_text_part
from storage.words.bm25 import K1, B

PASSAGE_BYTES: Final = 500
"""In UTF-8, which is closer to the cost in tokens: 500 Chinese characters would fill a context."""
PREFIX_CHARS: Final = 4
"""From this length, a form of a keyword also matches the words that begin with it."""
_CODE_POINTS: Final = 0x10000
_LAST_PLAIN_LETTER: Final = 0x17F


@cache
def letters() -> NDArray[np.uint32]:
    """For each code point, its small letter without accents; 0 if it is not a part of a word.

    The first call takes about 30 ms.
    """
    found = np.zeros(_CODE_POINTS, np.uint32)
    characters = "".join(map(chr, range(_CODE_POINTS)))
    for code, character in enumerate(characters):
        if unicodedata.category(character)[0] in "LNM":  # letters, numbers and marks
            small = plain(character) if code <= _LAST_PLAIN_LETTER else character.lower()
            found[code] = ord(small[0])
    for run in UNSPACED.finditer(characters):
        unspaced = found[run.start() : run.end()]
        unspaced[unspaced > 0] |= UNSPACED_LETTER
    return found


class PassagePool:
    """Arrays with an item for each passage. `keywords` has the forms of up to 64 words."""

    def __init__(
        self,
        texts: Sequence[str],
        keywords: Sequence[tuple[str, ...]],
        most_bytes: int = PASSAGE_BYTES,
    ) -> None:
        self._passages = Passages(
            map(full_text_part, texts), letters(), most_bytes, _forms(keywords), len(keywords)
        )
        texts_of, starts, ends, word_counts, tokens, fingerprints = self._passages.columns()
        self.texts = texts_of
        """The index of each passage's text, ascending."""
        self.tokens = tokens
        """An estimate."""
        self.fingerprints = fingerprints
        """Equal for passages with the same words in the same order."""
        self._text_count = len(texts)
        self._starts = starts
        self._ends = ends
        self._word_counts = word_counts

    def __len__(self) -> int:
        return len(self.texts)

    def span(self, passage: int) -> Span:
        """Where a passage is in its text."""
        return Span(self._starts.item(passage), self._ends.item(passage))

    def keyword_counts(self) -> NDArray[np.int32]:
        """How often each passage, in a row, has each keyword."""
        return self._passages.keyword_counts()

    def matches(self, weights: Sequence[float] | None = None) -> NDArray[np.float64]:
        """The BM25 score of each passage, with a further weight for each keyword if given."""
        counts = self.keyword_counts()
        spreads = (counts > 0).sum(axis=0)
        rarities = np.log1p((len(self) - spreads + 0.5) / (spreads + 0.5))
        return self.scores(counts, rarities if weights is None else rarities * weights)

    def scores(
        self, counts: NDArray[np.number], rarities: NDArray[np.float64]
    ) -> NDArray[np.float64]:
        """BM25 for passages that have the keywords this often, by rarities from elsewhere."""
        mean_words = self._word_counts.sum() / max(len(self), 1)
        saturation = K1 * (1 - B + B * self._word_counts / max(mean_words, 1.0))
        impacts = counts / (counts + saturation[:, np.newaxis])
        found: NDArray[np.float64] = np.einsum("ij,j->i", impacts, rarities)
        return found

    def counts_by_text(self) -> NDArray[np.float64]:
        """How often each text, in a row, has each keyword."""
        counts = self._passages.keyword_counts()
        totals = np.zeros((self._text_count, counts.shape[1]))
        with_passages, firsts = np.unique(self.texts, return_index=True)
        totals[with_passages] = np.add.reduceat(counts, firsts, dtype=np.float64)
        return totals

    def novelties(self) -> NDArray[np.float64]:
        """The `novelty` of each passage."""
        return self._passages.novelties()

    def novelty(self, passage: int) -> float:
        """The share of a passage's words, by their rarity, that have not been learnt."""
        return self._passages.novelty(passage)

    def learn(self, passage: int) -> None:
        """Count the words of a passage as known."""
        self._passages.learn(passage)

    def learn_text(self, text: str) -> None:
        """Count the words of any text as known."""
        self._passages.learn_text(text)


def _forms(keywords: Sequence[tuple[str, ...]]) -> Iterator[tuple[str, int, bool]]:
    """Each form with its keyword's number, and whether it is a prefix; a short one has a plural."""
    for number, forms in enumerate(keywords):
        for form in forms:
            is_prefix = len(form) >= PREFIX_CHARS
            yield form, number, is_prefix
            if not is_prefix:
                yield f"{form}s", number, False

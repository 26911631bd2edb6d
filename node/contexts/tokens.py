"""Counts tokens, so that a budget holds for the tokenizer of whichever model reads the text.

The base is the Llama 2 tokenizer that the bundled embedding model ships. Its vocabulary is small,
so it counts about 10 % more than those of current models for English and code. It covers some
other languages better than they do, so these get a surcharge, which was fitted to the message
catalogues of 42 languages. Four characters always count as at least one token.
"""

from __future__ import annotations

import math
import re
from functools import cache
from typing import Final

from tokenizers import Tokenizer

from node.embed.embedder import (
    bundled_tokenizer,
    is_tokenized_by_words,
    tokenizer_words,
    word_tokens,
)

CHARS_PER_TOKEN: Final = 4
NON_ENGLISH_FACTOR: Final = 1.1
"""Factor for a text without a common English word."""
SURCHARGES: Final = (
    (re.compile("[\u00c0-\u02af\u1e00-\u1eff]"), 0.6),  # Latin letters with diacritics
    (re.compile("[\u0370-\u052f\u0590-\u08ff]"), 0.3),  # Greek, Cyrillic, Hebrew, Arabic
    (re.compile("[\u0530-\u058f\u0900-\u1dff]"), 1.2),  # Armenian, Indic, Thai, Georgian
)
"""Extra tokens per character."""
MAX_CACHED: Final = 50_000
_ENGLISH: Final = re.compile(r"\b(?:[Tt]he|and|[Yy]ou|[Tt]hat|[Ww]hat|with|[Tt]his|[Ii]t|I)\b")

_tokens_by_word: dict[int, int] = {}
"""Tokens by the hash of a word, so that no text outlives its memory here."""
_tokens_by_line: dict[int, int] = {}
"""The same for whole lines, most of which come again in a user's next context."""


@cache
def tokenizer() -> Tokenizer:
    """Load the tokenizer, which blocks for about 0.1 s the first time."""
    return bundled_tokenizer()


def min_tokens(text: str) -> int:
    """A lower bound of `count_tokens` that takes no time."""
    return -(-len(text) // CHARS_PER_TOKEN)


def estimate_entry_tokens(text: str) -> int:
    """Estimate quickly the tokens of an English text with its label and date."""
    return len(text) // 3 + 8


def count_tokens(text: str) -> int:
    """Count the tokens of a text for a budget. The count errs on the high side."""
    if (found := _tokens_by_line.get(hash(text))) is None:
        if len(_tokens_by_line) >= MAX_CACHED:
            _tokens_by_line.clear()
        found = _tokens_by_line[hash(text)] = _count_uncached(text)
    return found


def _count_uncached(text: str) -> int:
    if is_tokenized_by_words(text):  # counting cached words is ten times as fast as encoding
        words = tokenizer_words(text) if "  " in text else text.split(" ")
        counted = sum([_tokens_by_word.get(hash(word)) or _count_word(word) for word in words])
    else:
        parts = [text] if "  " in text else text.split(" ")
        encodings = (tokenizer().encode(each, add_special_tokens=False) for each in parts)
        counted = sum(len(each) or 1 for each in encodings)
    tokens = counted * (1.0 if _ENGLISH.search(text) else NON_ENGLISH_FACTOR)
    if not text.isascii():
        tokens += sum(extra * len(pattern.findall(text)) for pattern, extra in SURCHARGES)
    return max(math.ceil(tokens), min_tokens(text))


def _count_word(word: str) -> int:
    if len(_tokens_by_word) >= MAX_CACHED:
        _tokens_by_word.clear()
    found = _tokens_by_word[hash(word)] = len(word_tokens(tokenizer(), word))
    return found

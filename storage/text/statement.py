"""A stored text as the rules in `compare` read it. Most parts are parsed on first use."""

from __future__ import annotations

import re
from functools import cached_property
from typing import Final, TypeAlias

from storage.text.languages import Language, fold, phrase_pattern, phrase_set, phrases, words_of
from storage.text.lexicon import (
    ANY_NEGATIONS,
    FILLERS,
    LIKING,
    NEGATING_NOTHING,
    NEGATIONS,
    NUMERALS,
    OTHER_TIMES,
)
from storage.text.terms import bigrams, main_stems, stem, text_cache
from storage.text.traits import LONGEST_REWORDED

Words: TypeAlias = tuple[str, ...]

SHORT_CHARS: Final = 200
"""Characters of the longest text that counts as one statement; a longer one says more."""

_APOSTROPHES: Final = re.compile("['’]")
_COMPOUND: Final = re.compile(r"[a-z0-9][a-z0-9-]+")
_IDIOMS: Final = re.compile(rf"\b(?:{'|'.join(phrases(NEGATING_NOTHING))})\b")
_TOKEN: Final = re.compile(r"[^\s\"'’.,;:!?()\[\]{}。，！？、-]+")
_CONTRACTED: Final = {"m": "am", "re": "are", "ve": "have", "ll": "will"}
_NUMBER_OR_SYMBOL: Final = re.compile(r"[^\s(]*\d[^\s)]*|[^\w\s\"'’.,;:!?()。，！？、-]")


class Statement:
    """The parts of one text; `parse` makes it."""

    def __init__(self, text: str) -> None:
        self.text = text
        self.words = words_of(text)
        """Its runs of letters and digits, without case and accents, as the lexicon has them."""
        self._padded = f" {' '.join(self.words)} "

    # What it is about

    @cached_property
    def stems(self) -> frozenset[str]:
        """The stems by which a search finds it, without those of stop words."""
        return frozenset(main_stems(self.text, SHORT_CHARS))

    @cached_property
    def compounds(self) -> list[str]:
        """Its words of two or more Latin letters or digits; "don't" and "ABC-12" are one each."""
        return _COMPOUND.findall(_APOSTROPHES.sub("", fold(self.text)))

    def subject(self, language: Language) -> str | None:
        """Its first word that is not an article."""
        articles = phrase_set(language.articles)
        return next((each for each in self.words if each not in articles), None)

    # What it says of that

    def has(self, alternatives: str) -> bool:
        """Whether it has one of these phrases, which are written as in `Language`."""
        return phrase_pattern(alternatives).search(self._padded) is not None

    @cached_property
    def is_negated(self) -> bool:
        """Whether it has an English negation that is not part of an idiom."""
        return not NEGATIONS.isdisjoint(_IDIOMS.sub(" ", " ".join(self.compounds)).split())

    # How it is worded

    @cached_property
    def tokens(self) -> Words:
        """Its words in lower case, with the accents and symbols that may set two texts apart."""
        written = _TOKEN.findall(self.text)
        return tuple([_CONTRACTED.get(word := each.lower(), word) for each in written])

    @cached_property
    def names(self) -> set[str]:
        """The `tokens` after the first that are written with a capital, without a final "s"."""
        return {
            token.removesuffix("s")
            for token, written in zip(self.tokens[1:], _TOKEN.findall(self.text)[1:], strict=True)
            if not written.islower() and token != written and token not in FILLERS
        }

    @cached_property
    def content(self) -> set[str]:
        """The English stems of its `tokens` that are no fillers."""
        tokens = (each for each in self.tokens if each not in FILLERS)
        return {"like" if each in LIKING else stem(each, "english") for each in tokens}

    @cached_property
    def particulars(self) -> tuple[object, ...]:
        """What a rewording must keep: numbers, symbols, negations, tense and a question mark."""
        return (
            [each.rstrip(".,;:!?") for each in _NUMBER_OR_SYMBOL.findall(self.text.lower())],
            [each for each in self.tokens if each in NUMERALS],
            sum(each in ANY_NEGATIONS for each in (*self.tokens, *bigrams(self.text))),
            OTHER_TIMES.intersection(self.tokens) | {"used to" in self.text},
            "?" in self.text,
        )


_cached: Final = text_cache(Statement)


def parse(text: str) -> Statement:
    """A text as a statement; short texts are cached."""
    return _cached(text) if len(text) <= LONGEST_REWORDED else Statement(text)


def difference(new: Words, old: Words) -> tuple[Words, Words, Words, Words]:
    """The common beginning, the differing middle of each, and the common end."""
    start = _shared(new, old)
    end = _shared(new[start:][::-1], old[start:][::-1])
    return (
        new[:start],
        new[start : len(new) - end],
        old[start : len(old) - end],
        new[len(new) - end :],
    )


def _shared(one: Words, other: Words) -> int:
    """The length of the common beginning."""
    pairs = enumerate(zip(one, other, strict=False))
    return next((at for at, (left, right) in pairs if left != right), min(len(one), len(other)))

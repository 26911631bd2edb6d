"""Whether an edited text still supports a fact that was derived from it.

The evidence of a fact is the sentence that shares most words with it. A fact survives edits of
other sentences, and edits of its own that keep its words and cast no doubt on them.
"""

from __future__ import annotations

import re
from difflib import get_close_matches
from typing import Final, TypeAlias

from storage.text.lexicon import DOUBTS, NEGATIONS
from storage.text.sentences import split_sentences

Words: TypeAlias = frozenset[str]

_WORD: Final = re.compile(r"\w+")
_APOSTROPHE: Final = re.compile("['\u2019]s\\b|['\u2019]")
_FILLERS: Final = frozenset({"a", "an", "the", "is", "are", "in", "at", "on", "of", "to", "and"})
SPELLING: Final = 0.8
"""Similarity from which a changed word counts as a corrected spelling."""


class TextEdit:
    """A change of a text, against which facts are checked."""

    def __init__(self, old: str, new: str) -> None:
        self._old = _sentences(old)
        self._new = _sentences(new)

    def keeps(self, value: str, names: str) -> bool:
        """Whether the new text still supports a `value` about the entities in `names`."""
        said = _words(value)
        fact = said | _words(names)
        most = max((len(fact & words) for words in self._old.values()), default=0)
        return all(
            self._survives(words, said, fact)
            for sentence, words in self._old.items()
            if len(fact & words) == most and sentence not in self._new
        )

    def _survives(self, old: Words, said: Words, fact: Words) -> bool:
        new = max(self._new.values(), key=lambda words: len(old & words), default=frozenset[str]())
        added = new - old
        removed = old - new
        if removed & fact or (added - said) & DOUBTS or removed & NEGATIONS:
            return False
        if said and said <= old:
            return True
        # The fact is worded otherwise, so any word may have carried it.
        return all(
            word.isalpha() and get_close_matches(word, added, 1, SPELLING) for word in removed
        )


def _words(text: str) -> Words:
    return frozenset(_WORD.findall(_APOSTROPHE.sub("", text.casefold()))) - _FILLERS


def _sentences(text: str) -> dict[str, Words]:
    return {each: words for each in split_sentences(text) if (words := _words(each))}

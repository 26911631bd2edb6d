"""What a context needs to know about a text, worked out once for all prompts.

Every context of a user compares the same statements. Their readings are cached, and an erasure
empties the cache.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from functools import cache, cached_property
from typing import Final

import numpy as np
import trio
from numpy.typing import NDArray

from node.embed.embedder import BundledEmbedder, Embedder, load_bundled
from node.search.ranking.languages import LANGUAGES, phrases
from node.search.ranking.subjects import MENTIONS
from storage.statements.finder import is_about_health, plain
from storage.words.terms import main_stems, text_cache

SHORT: Final = 320
"""Characters up to which a text is taken to have one subject."""
READ: Final = 4_000
"""Characters of a longer text that are compared."""
CACHED_SHORT: Final = 8_192
CACHED_LONG: Final = 256

CHANGE: Final = re.compile(
    r"\b(?:actually|correction|again|update|"
    rf"{'|'.join(phrase for each in LANGUAGES for phrase in phrases(each.changes))})\b"
)
_FORM: Final = re.compile(
    r"\b(?:i'?m|i'?ve|i|am|my|me|have|a|an|the|and|to|of|in|for|with|that|is|are|do|don'?t|not|"
    r"always|never|only|when|ask|about|please|strong(?:ly)?|really|prefer\w*|dislike|"
    r"like|love|hate|"
    r"avoid|enjoy|aversion|refuse|fan|any|due|because|want|us(?:e|ing)|include|provide|"
    r"now|actually|"
    r"ich|bin|mein\w*|bitte|immer|je|suis|soy|sono|sou|ik|ben)\b",
    re.IGNORECASE,
)
"""Words that give a statement its form, and say nothing about its subject."""
_VALUE: Final = re.compile(r"\d|\b(?:two|three|four|five|six|seven|eight|nine|ten|twice)\b")
_SLOT: Final = re.compile(
    r"(?:\w+[,!]? ){0,3}?(?:my (?:new |current )?((?:\w+ )?(?:name|address|size|budget|e-?mail|"
    r"number|time ?zone)) is(?! not| also)|(i) (?:now )?live in(?! an? )) (?:(?! and | but |;).)*$"
)

Vector = NDArray[np.float32]


class Reading:
    """The properties of one text. Each is computed when it is first needed."""

    def __init__(self, text: str) -> None:
        self.text = text
        self.plain = plain(text)
        self.vector: Vector | None = None
        """Set by `embed`."""
        self._is_on: dict[str, bool] = {}

    @cached_property
    def stems(self) -> frozenset[int]:
        """The hashes of the stems that tell its subject."""
        return frozenset(map(hash, main_stems(_FORM.sub(" ", self.text), READ)))

    @cached_property
    def subjects(self) -> frozenset[str]:
        """The keys of `SUBJECTS` that it may be on."""
        return frozenset(filter(self.is_on, MENTIONS))

    def is_on(self, subject: str) -> bool:
        """Whether that is one of its `subjects`, which take twenty times as long to find."""
        if subject not in self._is_on:
            self._is_on[subject] = MENTIONS[subject].search(self.plain[:SHORT]) is not None
        return self._is_on[subject]

    @cached_property
    def reports_change(self) -> bool:
        return CHANGE.search(self.plain) is not None

    @cached_property
    def has_value(self) -> bool:
        """Whether it has a number."""
        return _VALUE.search(self.plain) is not None

    @cached_property
    def is_about_health(self) -> bool:
        return is_about_health(self.text)

    @cached_property
    def slot(self) -> tuple[str | None, ...] | None:
        """Equal for statements such as "My size is 40" and "My size is 41"; None for others."""
        found = _SLOT.match(self.plain)
        return None if found is None else found.groups()

    def gist(self) -> str:
        """Its beginning without the words that most statements have."""
        start = self.text.strip()[:SHORT]
        rest = " ".join(_FORM.sub(" ", start).split())
        return rest if any(map(str.isalnum, rest)) else start


_short: Final = text_cache(Reading, CACHED_SHORT)
_long: Final = text_cache(Reading, CACHED_LONG)


def reading(text: str) -> Reading:
    """The reading of a text, or of its beginning."""
    return _short(text) if len(text) <= SHORT else _long(text[:READ])


async def embed(embedder: Embedder, query: str, texts: Iterable[Reading]) -> Vector | None:
    """Give each text its vector, and return that of the query unless it is blank.

    The vectors are always those of the bundled model. Embedding hundreds of sentences with another
    one would be slow or cost money.
    """
    new = [*dict.fromkeys(each for each in texts if each.vector is None)]
    wanted = [each.gist() for each in new] + ([query] if query.strip() else [])
    if not wanted:
        return None
    if not isinstance(embedder, BundledEmbedder):
        embedder = await trio.to_thread.run_sync(_bundled)
    vectors = await embedder.embed(wanted)
    for each, vector in zip(new, vectors, strict=False):
        each.vector = vector.copy()  # a view would keep the query's vector, too
    return vectors[-1] if len(wanted) > len(new) else None


@cache
def _bundled() -> BundledEmbedder:
    return load_bundled()

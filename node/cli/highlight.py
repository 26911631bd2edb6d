"""Excerpts of long results, with the words of the query highlighted."""

from __future__ import annotations

import os
import re
import sys
from typing import Final

import click

from node.cli.terminal import safe
from storage.text.spellings import pattern_of, without_loose_marks

EXCERPT: Final = 400
"""Length of an excerpt in characters."""
MAX_WORDS: Final = 32
"""Maximum number of query words that are highlighted."""
SHORT_WORD: Final = 2
"""Words of up to 2 letters are highlighted only if the query has no longer ones."""
_WORD: Final = re.compile(r"\w+")


def word_pattern(query: str) -> re.Pattern[str] | None:
    """Matches the words of a query with up to 3 more letters: `deploy` matches `deploys`.

    Accents and vowel marks are ignored. For scripts without spaces it matches pairs of neighbouring
    characters. None without any word.
    """
    unspaced = []
    if not query.isascii():  # the imports take a tenth of the command's time
        from storage.model import compose
        from storage.text.terms import bigrams

        unspaced = bigrams(query)
        query = compose(query)
    single = {one for one in unspaced if len(one) == 1}
    pairs = [one for one in unspaced if len(one) > 1] or sorted(single)
    plain = without_loose_marks(query.lower())
    words = [word for word in _WORD.findall(plain) if not single & set(word)]
    long = [word for word in words if len(word) > SHORT_WORD] or words
    parts = [rf"(?<!\w){pattern_of(word)}\w{{0,3}}(?!\w)" for word in long[:MAX_WORDS]]
    parts += [re.escape(pair) for pair in pairs[:MAX_WORDS]]
    return re.compile("|".join(parts), re.IGNORECASE) if parts else None


def excerpt(text: str, words: re.Pattern[str] | None, length: int = EXCERPT) -> str:
    """About `length` characters of a text around the first match, or from its start."""
    if len(text) <= length:
        return text
    found = words.search(text) if words is not None else None
    start = max(0, found.start() - length // 4) if found is not None else 0
    start = min(start, len(text) - length)
    end = start + length
    return f"{'… ' if start else ''}{text[start:end].strip()}{' …' if end < len(text) else ''}"


def highlighted(text: str, words: re.Pattern[str] | None) -> str:
    """The text without control characters; matches are coloured if `has_colours`."""
    if words is None or not has_colours():
        return safe(text)
    return words.sub(lambda found: click.style(found[0], fg="yellow", bold=True), safe(text))


def has_colours() -> bool:
    """Whether standard output is a terminal, without NO_COLOR and with a TERM that is not dumb."""
    plain = bool(os.environ.get("NO_COLOR")) or os.environ.get("TERM") == "dumb"
    return sys.stdout.isatty() and not plain

"""Checks the nesting and the number of parts of JSON texts, before a parser builds their values.

A parsed array or object takes 60 to 200 bytes, however short it is in the text, so a limit on bytes
alone does not bound memory. Each check returns the limit that is exceeded as a predicate, to follow
a name such as "the body". The texts are UTF-8, and need not be valid JSON.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import accumulate
from typing import Final

MAX_DEPTH: Final = 200
MAX_ELEMENTS: Final = 250_000
"""Objects, arrays and strings, keys included, that a text of any size may have. Each takes about a
microsecond to parse. Numbers are cheaper and vectors need many, so they do not count."""
MAX_BULK_ELEMENTS: Final = 1_000_000
"""The most for a request with many records, such as an import."""
MIN_ELEMENT_BYTES: Final = 4
"""The average size of an element, in a text that has more than MAX_ELEMENTS."""
_OTHER_BYTES: Final = bytes(each for each in range(256) if each not in b'"[]{},')
_STEPS: Final = {"[": 1, "{": 1, "]": -1, "}": -1}


def too_many_elements(texts: Sequence[bytes], most: int = MAX_ELEMENTS) -> str | None:
    """The limit on objects, arrays and strings that the texts exceed together, if they do."""
    size = sum(map(len, texts))
    limit = min(most, max(MAX_ELEMENTS, size // MIN_ELEMENT_BYTES))
    if size <= limit or sum(raw.count(mark) for raw in texts for mark in b'"[{') <= limit:
        return None  # even with the marks inside strings, which take longer to tell apart
    count = 0
    for marks in map(_marks, texts):
        outside = _outside_strings(marks.replace(",", ""))
        count += marks.count('"') // 2 + outside.count("[") + outside.count("{")
    if count <= limit:
        return None
    return f"has more than {limit:,} objects, arrays and strings, the limit for its size"


def too_many_values(raw: bytes, limit: int) -> str | None:
    """The limit on values of every type, if the text exceeds it."""
    if len(raw) <= limit:
        return None
    outside = _outside_strings(_marks(raw))
    if sum(map(outside.count, ",[{")) < limit:
        return None
    return f"has more than the limit of {limit:,} JSON values"


def too_deep(raw: bytes) -> str | None:
    """The limit on nesting, if the text exceeds it."""
    if raw.count(b"[") + raw.count(b"{") <= MAX_DEPTH:
        return None
    brackets = _outside_strings(_marks(raw).replace(",", ""))
    if MAX_DEPTH + 1 not in accumulate(map(_STEPS.__getitem__, brackets)):
        return None
    return f"is nested deeper than the limit of {MAX_DEPTH} levels"


def _marks(raw: bytes) -> str:
    """The brackets and commas of a text, and the quotes that begin or end a string."""
    unescaped = raw.replace(rb"\\", b"").replace(rb"\"", b"")
    return unescaped.translate(None, _OTHER_BYTES).decode()


def _outside_strings(marks: str) -> str:
    few_quotes = marks.replace('""', "")  # most strings have no marks, and need no part below
    return "".join(few_quotes.split('"')[::2])

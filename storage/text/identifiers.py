"""The shortest spelling of a version, a hash, a code or a number, under which all others find it.

Stored texts and queries both get it beside the word as written, so an exact match ranks higher.
"""

from __future__ import annotations

import re
from typing import Final

SHORT_HASH_CHARS: Final = 7
"""As git abbreviates a commit."""

_VERSION: Final = re.compile(r"v?(\d+(?:\.\d+)+(?:[-+.]?[a-z][\w.]*)?)")
_HASH: Final = re.compile(r"(?![a-f]*\d*$)(?!\d*[a-f]$)[\da-f]{8,64}")
"""Digits after a few letters, as in E20240100, are a code."""
_IN_THOUSANDS: Final = re.compile(r"[1-9]\d{0,2}([,.'_])\d{3}(?:\1\d{3})*")
_CODE: Final = re.compile(r"(?=.{5,24}$)(?=.*\d)[a-z\d]+(?:[-_/][a-z\d]+)+")
_MIN_CODE_DIGITS: Final = 7
"""Fewer digits with a separator are a range or a fraction, such as 10-15."""
_SEPARATOR: Final = re.compile(r"[^a-z\d]")
_HAS_GAP: Final = re.compile(r"\d\)?[ \u00a0\u202f]\(?\d")
_IN_GROUPS: Final = re.compile(
    r"(?<![\w.,:/-])\d{1,5}\)?(?:[ \u00a0\u202f-]\(?\d{2,8}\)?){1,5}(?!\w|[.,:/-]\d)"
)
"""A phone number, an account or an amount, with spaces between its digits."""
_MIN_GROUPED_DIGITS: Final = 5


def short_spelling(word: str) -> str | None:
    """That of a word in lower case; None if the word is no such identifier."""
    if _IN_THOUSANDS.fullmatch(word):
        return _SEPARATOR.sub("", word)
    if version := _VERSION.fullmatch(word):
        return version[1]
    if _HASH.fullmatch(word):
        return word[:SHORT_HASH_CHARS]
    if _CODE.fullmatch(word):
        joined = _SEPARATOR.sub("", word)
        return None if joined.isdigit() and len(joined) < _MIN_CODE_DIGITS else joined
    return None


def grouped_numbers(text: str) -> list[list[str]]:
    """The groups of digits of each number that a text writes with spaces."""
    if not _HAS_GAP.search(text):
        return []
    numbers = (each for each in _IN_GROUPS.findall(text) if _HAS_GAP.search(each))
    groups = (re.findall(r"\d+", each) for each in numbers)
    return [each for each in groups if sum(map(len, each)) >= _MIN_GROUPED_DIGITS]

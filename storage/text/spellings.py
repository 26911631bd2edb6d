"""Other spellings under which a word is found: without its marks, and without attached particles.

People type "da nang" for "Đà Nẵng", and Arabic and Hebrew are usually written without vowel marks.
Only such optional marks are removed. The vowel signs of Indic and Southeast Asian scripts are
letters in their own right, so they stay.

These spellings are indexed in addition to the word as written. An exact match therefore ranks
higher.
"""

from __future__ import annotations

import re
import unicodedata
from functools import cache
from itertools import chain
from typing import Final

_OPTIONAL: Final = re.compile(
    "["
    "\u0300-\u036f\u1ab0-\u1aff\u1dc0-\u1dff\ufe20-\ufe2f"  # accents of Latin, Greek, Cyrillic
    "\u0591-\u05bd\u05bf\u05c1\u05c2\u05c4\u05c5\u05c7"  # Hebrew points and cantillation
    "\u0610-\u061a\u0640\u064b-\u065f\u0670\u06d6-\u06ed\u08d3-\u08ff"  # Arabic marks, tatweel
    "\u0730-\u074a"  # Syriac points
    "\u00ad\u061c\u200b-\u200f\u202a-\u202e\u2060\u2066-\u2069\ufeff"  # invisible characters
    "\u02bb\u02bc\u02be\u02bf"  # the okina and its kin in transliterations
    "]"
)
_LETTERS: Final = {
    **dict(zip("đðħıłøŧŋəɛɔɓɗƙ", "ddhilotneeobdk", strict=True)),
    "æ": "ae",
    "œ": "oe",
    "þ": "th",
    **dict(zip("ٱةۀہىیےک", "اهههيييك", strict=True)),  # Arabic, Persian and Urdu variants
    "\u05f3": "'",
    "\u05f4": '"',  # Hebrew geresh and gershayim
}
"""Letters that Unicode does not decompose, and what is typed in their place."""
_DISTINCT: Final = frozenset("йїўѓќ")
"""Cyrillic letters that Unicode decomposes, but that nobody writes without their mark."""
_DIGRAPHS: Final = str.maketrans(
    {"ä": "ae", "ö": "oe", "ü": "ue", "ß": "ss", "å": "aa", "ø": "oe", "æ": "ae", "đ": "dj"}
)
"""The customary spelling in ASCII, as in Mueller, Aarhus and Djokovic."""

_CONTRACTIONS: Final = frozenset({"s", "t", "d", "m", "re", "ve", "ll"})
"""English endings after an apostrophe; "don't" is no form of "don"."""
_ELIDED: Final = re.compile(r"[cdjlmnost]|\w*qu|(?:a|da|de|ne|su|que)ll|un|quest|sant")
"""French and Italian words that lose their vowel before the next word, and the Irish O."""
_ARABIC_PREFIX: Final = re.compile("[وف]?(?:[بك]?ال|لل)(?=..)|(?:[وف]?[بل]|و)(?=...)")
"""A conjunction, a preposition and the article, after Larkey et al. (2007), "Light stemming"."""
_HEBREW_PREFIXES: Final = re.compile("ו?(?:ל?כש|מש|ש)?[בכלמ]?ה?")
"""The conjunctions, prepositions and article that Hebrew attaches to a word, in their order."""
_LONGEST_PATTERN: Final = 24
"""Letters of the longest word for which `pattern_of` allows marks; each takes 1 ms to compile."""


class _FoldedCharacters(dict[int, str]):
    """A table for `str.translate` that fills itself."""

    def __missing__(self, code: int) -> str:
        folded = self[code] = _fold_character(chr(code))
        return folded


def _fold_character(character: str) -> str:
    if _OPTIONAL.match(character):
        return ""
    if character in _LETTERS:
        return _LETTERS[character]
    if character.isdecimal():
        return str(unicodedata.decimal(character))
    if character in _DISTINCT or not character.isalpha():
        return character
    parts = _OPTIONAL.sub("", unicodedata.normalize("NFKD", character).casefold())
    plain = "".join(_LETTERS.get(each, each) for each in parts if not each.isspace())
    return unicodedata.normalize("NFC", plain)


_FOLDED: Final = _FoldedCharacters()


def fold(word: str) -> str:
    """A lower-case NFC word without optional marks, ligatures and variants of letters or digits."""
    return word if word.isascii() else word.translate(_FOLDED)


def without_loose_marks(word: str) -> str:
    """A word without the optional marks that are characters of their own; stemmers expect that."""
    return word if word.isascii() else _OPTIONAL.sub("", word)


def with_digraphs(word: str) -> str:
    """The German or Nordic spelling in ASCII, "mueller" for "müller"; else the word itself."""
    if word.isascii():
        return word
    spelt = word.translate(_DIGRAPHS)
    return fold(spelt) if spelt.isascii() or word.startswith("đ") else word


def bases(word: str, *, shortest: int = 2) -> list[str]:
    """What may remain of a word without its attached particles.

    Covers Turkish endings after an apostrophe (İzmir'de), French and Italian elision (l'école), and
    the prefixes of Arabic and Hebrew. A Hebrew word may begin with the letter of a prefix, so each
    reading that leaves at least `shortest` letters is returned.
    """
    if "\u0590" <= word[0] <= "\u05ff" or "\ufb1d" <= word[0] <= "\ufb4f":
        plain = fold(word)
        return [
            plain[cut:]
            for cut in range(1, min(len(plain) - shortest, 6) + 1)
            if _HEBREW_PREFIXES.fullmatch(plain, 0, cut)
        ]
    if word[0] >= "\u0600" and (prefix := _ARABIC_PREFIX.match(plain := fold(word))):
        return [plain[prefix.end() :]]
    head, _, tail = word.partition("'")
    if not (head and tail) or tail in _CONTRACTIONS:
        return []
    if _ELIDED.fullmatch(head):
        return [tail]
    return [head] if len(head) > 1 else []


def pattern_of(word: str) -> str:
    """A regular expression for a lower-case word with any marks, and with Semitic prefixes."""
    marks = f"{_OPTIONAL.pattern}{{0,4}}+"
    plain = fold(word)
    if not 0 < len(plain) <= _LONGEST_PATTERN:
        return re.escape(word)
    letters = "".join(f"[{re.escape(each + _variants().get(each, ''))}]{marks}" for each in plain)
    prefixes = "[\u0590-\u06ff]{0,8}?" if "\u0590" <= word[0] <= "\u06ff" else ""
    return f"(?:{re.escape(word)}|{prefixes}{letters})"


@cache
def _variants() -> dict[str, str]:
    """The characters of alphabetic scripts that fold to each plain letter."""
    found: dict[str, str] = {}
    for each in map(chr, chain(range(0xC0, 0x700), range(0x1E00, 0x2000))):
        plain = _fold_character(each)
        found[plain] = found.get(plain, "") + each
    return found

"""Normalisation of text: the forms of contents and names that are stored and compared.

Every node computes the same hash for the same text, because all writers use `normalize`; PostgreSQL
never lowercases or hashes content. Pure functions, in time linear in the length of the text. Errors
never contain the text.
"""

from __future__ import annotations

import re
import unicodedata
from hashlib import sha256
from typing import Final

import msgspec

from storage.errors import ContentTooLarge, InvalidInput
from storage.model import compose, find_id

HASH_VERSION: Final = 1
FIELD_DIGEST: Final = 8
"""Bytes of each field in a source digest."""
MAX_BYTES: Final = 1 << 20
SLICE: Final = 1 << 15
"""Characters that are collapsed per batch, in 0.3 ms."""

SPACE: Final = (
    "\t\n\x0b\x0c\r\x1c\x1d\x1e\x1f \x85\xa0\u1680\u2000\u2001\u2002\u2003\u2004\u2005\u2006\u2007"
    "\u2008\u2009\u200a\u2028\u2029\u202f\u205f\u3000\ufeff"
)
"""The characters of `str.isspace`, and the byte order mark."""
_SURROGATE = re.compile("[\ud800-\udfff]")
_TRAILING = ".,!?;:"

UNPRINTABLE: Final = (
    "\x00-\x1f\x7f-\xa0\xad\u0600-\u0605\u061c\u06dd\u070f\u0890\u0891\u08e2\u1680\u180e"
    "\u2000-\u200f\u2028-\u202f\u205f-\u206f\u3000\ue000-\uf8ff\ufeff\ufff0-\ufffb"
    "\U000110bd\U000110cd\U00013430-\U0001343f\U0001bca0-\U0001bca3\U0001d173-\U0001d17a"
    "\U000e0000-\U000e007f\U000f0000-\U0010ffff"
)
"""Characters forbidden in names, as a regex character class.

Controls, invisible formatting characters, spaces other than U+0020, and private use.
"""
_UNPRINTABLE = re.compile(f"[{UNPRINTABLE}]")
_JOINER = re.compile(r"(?<=[^\x00-\x7f])[\u200c\u200d](?=[^\x00-\x7f])")
"""Joiners inside words of scripts that are written with them, and inside emoji."""


class NormalContent(msgspec.Struct, frozen=True):
    """A text as given and its stored forms.

    Readers get `given`; search terms and vectors are computed from `storage`. `normalized` detects
    duplicates; it is never empty. `content_hash` is the SHA-256 of `normalized` in UTF-8, lower
    hex. `folded_empty` means that the text consists of punctuation alone, so that `normalized` is
    the lowercased text.
    """

    given: str
    storage: str
    normalized: str
    content_hash: str
    hash_version: int = HASH_VERSION
    folded_empty: bool = False

    @property
    def storage_form(self) -> str | None:
        """`storage`; None when the text was given in this form."""
        return None if self.storage == self.given else self.storage


def normalize(content: str, *, collapse: bool = True, max_bytes: int = MAX_BYTES) -> NormalContent:
    """The stored forms of `content`, hash version 1.

    `collapse=False` keeps inner whitespace and newlines in `storage`; the hash is the same.

    Raises InvalidInput for an empty text or one with U+0000 or lone surrogates, ContentTooLarge
    above `max_bytes` of UTF-8.
    """
    if content is None:
        raise InvalidInput("content is required")
    check_text(content, "content")
    _check_size(content, max_bytes)
    composed = compose(content)
    trimmed = composed.replace("\r\n", "\n").replace("\r", "\n").strip(SPACE)
    if not trimmed:
        raise InvalidInput("content is required")
    collapsed = collapse_space(trimmed)
    storage = collapsed if collapse else trimmed
    _check_size(storage, max_bytes)
    folded = _fold(collapsed)
    basis = folded or collapsed.lower()
    return NormalContent(
        given=content,
        storage=storage,
        normalized=basis,
        content_hash=sha256(basis.encode("utf-8")).hexdigest(),
        folded_empty=not folded,
    )


def check_text(value: str, field: str) -> str:
    """`value` unchanged.

    Raises InvalidInput naming `field` for another type, for U+0000 and for lone surrogates, which
    PostgreSQL cannot store.
    """
    if not isinstance(value, str):
        raise InvalidInput(f"{field} must be text")
    if "\x00" in value or not (value.isascii() or _SURROGATE.search(value) is None):
        raise InvalidInput(f"{field} contains a character that cannot be stored")
    return value


def collapse_space(text: str) -> str:
    """`text` trimmed, with each inner run of whitespace replaced by one space.

    Works in slices, between which other threads can run.
    """
    spaced = text.replace("\ufeff", " ")
    parts: list[str] = []
    unfinished = ""
    for start in range(0, len(spaced), SLICE):
        piece = unfinished + spaced[start : start + SLICE]
        words = piece.split()
        unfinished = words.pop() if words and not piece[-1].isspace() else ""
        if words:
            parts.append(" ".join(words))
    if unfinished:
        parts.append(unfinished)
    return " ".join(parts)


def normal_label(value: str, field: str) -> str:
    """A label, key or query as it is stored and compared: NFC, trimmed.

    Raises InvalidInput as `check_text`.
    """
    return compose(check_text(value, field)).strip()


def check_name(value: str, field: str, max_length: int, *, is_tag: bool = False) -> str:
    """The stored form of a name: NFC, trimmed, case preserved.

    Raises InvalidInput naming `field` for a name that is empty, longer than `max_length`
    characters, or contains `..`, `/` or a character that is not printable, and for one in the form
    of an id, which would always be read as an id. A tag may contain `/` and look like an id.
    """
    name = normal_label(value, field)
    if not 0 < len(name) <= max_length:
        raise InvalidInput(f"{field} must have 1 to {max_length} characters")
    if _UNPRINTABLE.search(_JOINER.sub("", name)):
        raise InvalidInput(f"{field} contains a non-printable character")
    if ".." in name or ("/" in name and not is_tag):
        raise InvalidInput(f"{field} must not contain `..`{'' if is_tag else ' or `/`'}")
    if find_id(name) is not None and not is_tag:
        raise InvalidInput(f"{field} must not look like an id")
    return name


def _fold(collapsed: str) -> str:
    """The text in lower case, without zero-width spaces, word joiners and final punctuation."""
    lowered = unicodedata.normalize("NFC", collapsed.lower())
    visible = lowered.replace("\u200b", "").replace("\u2060", "")
    folded = lowered if visible == lowered else collapse_space(visible)
    ends_in_space = visible[-1:] in SPACE  # hash version 1 keeps the punctuation before it
    return folded if ends_in_space else folded.rstrip(_TRAILING).rstrip(SPACE)


def _check_size(text: str, max_bytes: int) -> None:
    if len(text) > max_bytes or len(text.encode("utf-8")) > max_bytes:
        raise ContentTooLarge(f"content exceeds {max_bytes} bytes")


def field_digest(text: str) -> bytes:
    """The part of a source digest for one field."""
    return sha256(text.encode()).digest()[:FIELD_DIGEST]

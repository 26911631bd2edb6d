"""The plain names of imported files, whose sequences end in a hash: `advanced/ssl.md@k3j5x2`."""

from __future__ import annotations

import re
from typing import Final

from storage.model import PAST

HASH_CHARS: Final = 6
_WITH_HASH: Final = re.compile(rf"(.+)@[a-z2-7]{{{HASH_CHARS}}}", re.DOTALL)


def without_hash(sequence: str) -> str:
    """The sequence of a file as its folder and name; any text without a hash stays as it is."""
    found = _WITH_HASH.fullmatch(sequence)
    return found[1] if found else sequence


def file_of(sequence: str | None, source_id: str | None) -> str | None:
    """The plain name of the file that a memory is a part of, if any.

    A session can be called `ann@server` too, but only an import repeats the hash in the source.
    """
    if sequence is None or source_id is None or without_hash(sequence) == sequence:
        return None
    is_imported = source_id.endswith(sequence[-HASH_CHARS:]) or source_id.startswith(PAST)
    return without_hash(sequence) if is_imported else None


def is_called(sequence: str, name: str) -> bool:
    """Whether a name fits a file's sequence; it may have more or fewer of the file's folders."""
    stored = without_hash(sequence).split("/")
    given = name.removeprefix("./").split("/")
    shared = min(len(stored), len(given))
    return stored[-shared:] == given[-shared:]

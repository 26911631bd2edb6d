"""The source ids and texts of imported sections, as both an import and the node read them.

a section           notes/harbour.md#Gate > Hours@TRAIL
an earlier wording  past:STAMP:notes/harbour.md#Gate > Hours@TRAIL
"""

from __future__ import annotations

import re
from typing import Final

from storage.content import field_digest
from storage.model import PAST, Memory
from storage.text.sentences import split_sentences

COMMIT: Final = "commit"
"""The type and the source type of a commit message."""
RECORD_SOURCES: Final = (None, "file", COMMIT)
"""With one of these source types, a source id tells a record from a note."""
MIN_SENTENCE_CHARS: Final = 20
"""A shorter sentence can stand in unrelated sections."""
_BLOCK_BREAK: Final = re.compile(r"\n[ \t]*(?:\n|[-*+|] |\d{1,3}[.)] )|\A[-*+|] ")
_MAX_SOURCE_ID_CHARS: Final = 256
_PAST_START: Final = re.compile(rf"{PAST}[0-9a-f]{{16}}:")


def past_source_id(source_id: str, stamp: str) -> str:
    """The source id of an earlier wording; `stamp` tells it from the others of its section."""
    source_id = present_source_id(source_id)
    start = f"{PAST}{field_digest(f'{source_id} {stamp}').hex()}:"
    if len(start + source_id) <= _MAX_SOURCE_ID_CHARS:
        return start + source_id
    end = "#@" + source_id.rpartition("@")[2]
    return (start + source_id)[: _MAX_SOURCE_ID_CHARS - len(end)] + end


def present_source_id(source_id: str) -> str:
    """The source id that a wording had while it stood, unless that was shortened."""
    found = _PAST_START.match(source_id)
    return source_id[found.end() :] if found else source_id


def key_of(source_id: str) -> str:
    """What tells a section from the others of its file."""
    return source_id.partition("#")[2].rpartition("@")[0]


def without_headings(content: str, section: str | None) -> str:
    """The text of a section; `section` is that field of its metadata."""
    return content.partition("\n\n")[2] or content if section else content


def text_of(content: str, metadata: str | None) -> str:
    """As `without_headings`, for a memory's metadata."""
    return without_headings(content, "section" if '"section"' in (metadata or "") else None)


def sentences_of(content: str, metadata: str | None) -> set[str]:
    """The telling sentences and list items of a section, however its lines are wrapped."""
    blocks = _BLOCK_BREAK.split(text_of(content, metadata))
    sentences = (each for block in blocks for each in split_sentences(" ".join(block.split())))
    return {each for each in sentences if len(each) >= MIN_SENTENCE_CHARS}


def is_past(source_id: str | None) -> bool:
    """Whether it is the source id of an earlier wording."""
    return source_id is not None and source_id.startswith(PAST)


def may_have_past(row: Memory) -> bool:
    """Whether its source id can be that of a section; this saves other memories a query."""
    return row.source_id is not None and "#" in row.source_id

"""Tells from the columns which memories are in the library, and from which source. No IO.

All notes are one source, whatever their types. Documents are another, and so is each type of
record, such as commits or tickets. A record has the source id of a file or of another system, or a
place in a thread. Memories of a type that is too frequent for notes are records too.
"""

from __future__ import annotations

from typing import Final

import numpy as np
from numpy.typing import NDArray

from node.contexts.columns import Mask, Rows
from node.memory.writing.drafts import DEFAULT_TYPE
from node.search.verdicts import DERIVED
from storage.conversations import TURN
from storage.filter_columns import HAS_USER, SOURCE_ID, SOURCE_TYPE, TYPE
from storage.model import NO_DETAILS, Resident
from storage.row_table import is_listed, is_ordered
from storage.sections import RECORD_SOURCES

ROW_NAMES: Final = ("kinds", "speakers", "sequences", "sources")
"""The columns that these functions read."""
NOTES: Final = 0
DOCUMENTS: Final = 1
MAX_NOTES_OF_TYPE: Final = 500
MAX_SHORT_NOTE_CHARS: Final = 1_200
_FIRST_OF_RECORDS: Final = 2
_OF_USER: Final = HAS_USER.one_of([True])
_SAID_OR_DERIVED: Final = SOURCE_TYPE.one_of([TURN, *DERIVED])
_CHAT_TYPES: Final = (TURN, DEFAULT_TYPE)
_OF_CHAT: Final = TYPE.one_of(_CHAT_TYPES)
_IMPORTED: Final = SOURCE_TYPE.one_of(each or 0 for each in RECORD_SOURCES)


def are_turns(rows: Rows) -> Mask:
    """Mark what was said in a chat. A post in a thread has a speaker too, but a type of its own."""
    is_in_thread = (rows["speakers"] != 0) & (rows["sequences"] != 0)
    kinds = rows["kinds"]
    has_chat = _OF_CHAT.among(kinds) | _OF_USER.among(kinds) | _SAID_OR_DERIVED.among(kinds)
    found: Mask = is_in_thread & has_chat
    return found


def are_in_library(rows: Rows) -> Mask:
    kinds = rows["kinds"]
    return ~(_OF_USER.among(kinds) | _SAID_OR_DERIVED.among(kinds) | are_turns(rows))


def sources_of(rows: Rows) -> NDArray[np.intp]:
    """The number of each row's source, for rows of the library."""
    has_place = rows["sequences"] != 0
    is_imported = _IMPORTED.among(rows["kinds"]) & (SOURCE_ID.of(rows["sources"]) != 0)
    types = TYPE.of(rows["kinds"]).astype(np.intp)
    is_frequent = np.bincount(types)[types] > MAX_NOTES_OF_TYPE
    is_record = has_place | is_imported | (is_frequent & (types != TYPE.packed(DEFAULT_TYPE)))
    sources = (types + _FIRST_OF_RECORDS) * is_record
    sources[has_place & (rows["speakers"] == 0)] = DOCUMENTS
    return sources


def is_long(note: Resident) -> bool:
    return len(note.content) > MAX_SHORT_NOTE_CHARS


def is_in_library(memory: Resident) -> bool:
    """`are_in_library` for a record."""
    details = memory.details or NO_DETAILS
    is_in_chat = details.who is not None and is_ordered(memory) and memory.type in _CHAT_TYPES
    is_said = is_in_chat or details.source_type in (TURN, *DERIVED)
    return is_listed(memory) and details.user_id is None and not is_said

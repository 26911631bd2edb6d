"""The columns that a search reads of each memory, and how a memory becomes a row.

The hot graph and the cold segments have these columns beside their vectors, and `small_part` makes
them for a few memories from anywhere else. They are computed once, when a memory enters a table,
and are overwritten when it leaves.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final, TypeAlias

import numpy as np
from numpy.typing import NDArray

from storage import filter_columns
from storage.filter_columns import speaker_label
from storage.items.values import ITEM, searched_text
from storage.kernels.tables import Part, Table
from storage.kernels.words import Packed
from storage.model import NO_DETAILS, AgentId, MemoryKind, Resident
from storage.text.quotes import closing_question
from storage.text.standing import is_own_words, weight_of
from storage.text.terms import cached_key
from storage.text.traits import SHAPE, UNUSED, traits_of
from storage.users import UserId
from storage.words.user_words import packed_terms

ROW: Final = np.dtype(
    [
        ("created", "<i8"),
        ("expires", "<i8"),  # NEVER for most
        ("speakers", "<i8"),  # the label of the speaker; 0 without one
        ("sequences", "<i8"),  # the label that the parts of one sequence share; 0 for a note
        ("positions", "<i4"),
        ("traits", "<u8"),  # see `storage/text/traits.py`, and below
        ("wordings", "<u8"),  # the signature of the text's content words
        *((name, "<u8") for name in filter_columns.COLUMNS),
    ]
)
COLUMNS: Final[tuple[str, ...]] = ROW.names or ()
NEVER: Final = np.iinfo(np.int64).max

# The traits that only contexts read.
LISTED: Final = UNUSED
"""It is of a kind that a context shows."""
OWN_WORDS: Final = UNUSED << 1
"""See `is_own_words`."""
PINNED: Final = UNUSED << 2
ENDS_IN_QUESTION: Final = UNUSED << 3
SPOKEN: Final = UNUSED << 4
"""It has a speaker."""
STANDING: Final = UNUSED << 5
"""The lowest of the bits of ANY_STANDING, which hold the `weight_of` its statements."""
ANY_STANDING: Final = 7 * STANDING

Described: TypeAlias = NDArray[np.void]
"""An array of ROW."""
_ALL_SEEN: Final = np.ones(1, np.int8)


def is_ordered(memory: Resident) -> bool:
    """Whether a memory has a place in a sequence; otherwise it is a note."""
    details = memory.details
    return details is not None and details.position is not None and details.sequence is not None


def is_listed(memory: Resident) -> bool:
    """Whether a memory is of a kind that a context shows."""
    return memory.kind is MemoryKind.CELL and (memory.details or NO_DETAILS).source_type != ITEM


def sequence_label(
    agent_id: AgentId, user_id: UserId | None, sequence: str | None, position: int | None = 0
) -> int:
    """The label of the parts of one sequence, whose name others may use, too; 0 for a note."""
    if sequence is None or position is None:
        return 0
    return cached_key(f"part of {(agent_id, user_id, sequence)!r}")


def describe(memories: Sequence[Resident]) -> Described:
    """The row of each memory."""
    return np.array([*map(_row, memories)], ROW)


def described_rows(table: Table, rows: NDArray[np.integer]) -> Described:
    """A copy of these rows of a table."""
    found = np.empty(len(rows), ROW)
    for name in COLUMNS:
        found[name] = table.arrays[name].take(rows)
    return found


def standing_weights(traits: NDArray[np.uint64]) -> NDArray[np.uint64]:
    """The `weight_of` each row's statements, or 0."""
    return (traits & np.uint64(ANY_STANDING)) // np.uint64(STANDING)


def shapes_of(traits: NDArray[np.uint64]) -> NDArray[np.uint32]:
    """For each row, a hash that texts share if they differ only in numbers and dates."""
    return (traits // np.uint64(SHAPE)).astype(np.uint32)


def _row(memory: Resident) -> tuple[int, ...]:
    details = memory.details or NO_DETAILS
    text = memory.content
    traits, wording = traits_of(text)
    if is_listed(memory):
        traits |= LISTED | OWN_WORDS * is_own_words(details) | PINNED * details.pinned
        traits |= STANDING * (weight_of(details, text) or 0)
    traits |= SPOKEN * (details.who is not None)
    sequence = sequence_label(memory.agent_id, details.user_id, details.sequence, details.position)
    if sequence and closing_question(text):
        traits |= ENDS_IN_QUESTION
    expires = NEVER if details.expires_ms is None else details.expires_ms
    speaker = speaker_label(details.who)
    position = details.position or 0
    filtered = filter_columns.columns_of(memory)
    return memory.created_ms, expires, speaker, sequence, position, traits, wording, *filtered


def small_part(
    memories: Sequence[Resident],
    cosines: Sequence[float] | NDArray[np.float32],
    mean_words: float,
    more: Mapping[str, NDArray[Any]] | None = None,
) -> Part:
    """A table of its own for a few memories that the viewer may see, with `more` columns.

    `mean_words` is the length with which BM25 compares theirs.
    """
    count = len(memories)
    described = describe(memories)
    columns = {name: described[name].copy() for name in COLUMNS}  # contiguous and aligned
    columns["classes"] = np.zeros(count, np.int32)
    columns["cosines"] = np.array(cosines, np.float32)
    words = Packed([packed_terms(searched_text(each)) for each in memories], mean_words)
    rows = np.arange(count, dtype=np.int32)
    table = Table(columns | dict(more or {}))
    return Part(table, count, _ALL_SEEN, count, [words], rows=rows, records=[*memories])

"""The fields that filters compare, packed into columns, so that the compiled search checks them.

A text is kept as a hash, and the tags as a Bloom filter. The columns therefore let a row pass by
mistake now and then, but never reject one that matches. Callers check the records of their hits.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Sequence
from dataclasses import replace
from functools import reduce
from operator import or_
from typing import Final, NamedTuple
from zlib import crc32

import numpy as np
from numpy.typing import NDArray

from storage.filters import CONVERSATION, Filters, repository_of
from storage.metadata import has_only_numeric_ranges
from storage.model import NO_DETAILS, MemoryKind, Resident, Visibility
from storage.text.terms import cached_key, text_cache

COLUMNS: Final = ("kinds", "authors", "tags", "sources")
"""Each has 64 bits for a row."""
BITS_PER_TAG: Final = 4
_ALL_BITS: Final = (1 << 64) - 1
_KINDS: Final = tuple(MemoryKind)
_EVERY_REPOSITORY: Final = b"\0every"
_NO_REPOSITORY: Final = b"\0none"


class Condition(NamedTuple):
    """A row passes if the masked bits of its column are in one of the inclusive ranges."""

    column: str
    mask: int
    ranges: Sequence[tuple[int, int]]

    def among(self, values: NDArray[np.uint64]) -> NDArray[np.bool_]:
        """Which of these values of the column pass."""
        masked = values & np.uint64(self.mask)
        # A value that is too low wraps around.
        within = [masked - np.uint64(low) <= np.uint64(high - low) for low, high in self.ranges]
        return reduce(or_, within)


class Field:
    """Some of the bits of a column."""

    def __init__(self, column: str, first_bit: int, bits: int) -> None:
        self._column = column
        self._first_bit = first_bit
        self._mask = ((1 << bits) - 1) << first_bit

    def packed(self, value: str | bytes | int | None) -> int:
        """The bits of a value, in their place."""
        if value is None:
            return 0
        if isinstance(value, str):
            value = value.encode("utf-8", "surrogatepass")
        if isinstance(value, bytes):
            value = crc32(value)
        return (value << self._first_bit) & self._mask

    def of(self, column: NDArray[np.uint64]) -> NDArray[np.uint64]:
        """The `packed` value in each row of the field's column."""
        return column & np.uint64(self._mask)

    def one_of(self, values: Iterable[str | bytes | int]) -> Condition:
        return Condition(self._column, self._mask, [(x, x) for x in map(self.packed, values)])

    def at_least(self, value: int) -> Condition:
        return Condition(self._column, self._mask, [(self.packed(value), self._mask)])


TYPE: Final = Field("kinds", 0, 15)
SOURCE_TYPE: Final = Field("kinds", 15, 13)
IMPORTANCE: Final = Field("kinds", 28, 30)
KIND: Final = Field("kinds", 58, 3)
IS_GLOBAL: Final = Field("kinds", 61, 1)
IS_PINNED: Final = Field("kinds", 62, 1)
HAS_USER: Final = Field("kinds", 63, 1)
AGENT: Final = Field("authors", 0, 24)
PROJECT: Final = Field("authors", 24, 16)
REPOSITORY: Final = Field("authors", 40, 24)
SOURCE_ID: Final = Field("sources", 0, 32)
SEQUENCE: Final = Field("sources", 32, 32)


def columns_of(memory: Resident) -> tuple[int, int, int, int]:
    """The values of COLUMNS for a memory."""
    details = memory.details or NO_DETAILS
    is_global = memory.visibility is Visibility.GLOBAL
    has_user = details.user_id is not None
    kinds = _kinds(
        memory.type,
        details.source_type,
        memory.importance,
        memory.kind,
        is_global,
        details.pinned,
        has_user,
    )
    authors = _authors(memory.agent_id, memory.project_id, _repository(memory))
    tags = _tag_bits(memory.tags) if memory.tags else 0
    sources = 0
    if details is not NO_DETAILS:
        sources = SOURCE_ID.packed(details.source_id) | SEQUENCE.packed(details.sequence)
    return kinds, authors, tags, sources


@text_cache
def _kinds(
    type_name: str,
    source_type: str | None,
    importance: float,
    kind: MemoryKind,
    is_global: bool,
    is_pinned: bool,
    has_user: bool,
) -> int:
    return (
        TYPE.packed(type_name)
        | SOURCE_TYPE.packed(source_type)
        | IMPORTANCE.packed(_ordered_bits(importance))
        | KIND.packed(_KINDS.index(kind))
        | IS_GLOBAL.packed(is_global)
        | IS_PINNED.packed(is_pinned)
        | HAS_USER.packed(has_user)
    )


@text_cache
def _authors(agent_id: bytes, project_id: bytes | None, repository: str | bytes) -> int:
    return AGENT.packed(agent_id) | PROJECT.packed(project_id) | REPOSITORY.packed(repository)


def _repository(memory: Resident) -> str | bytes:
    """Where a memory applies, by the rules of `storage.filters.in_repository`."""
    details = memory.details or NO_DETAILS
    name = repository_of(details.metadata)
    if details.source_type in CONVERSATION:
        return _NO_REPOSITORY if name is None else name
    is_shared = memory.project_id is not None and memory.visibility is Visibility.GLOBAL
    return _EVERY_REPOSITORY if name is None or is_shared else name


def _ordered_bits(importance: float) -> int:
    """The bits of a float32 from 0 to 1. There are 30, and they sort as the number does."""
    return int.from_bytes(struct.pack("<f", abs(importance)), "little")


def _tag_bits(tags: Iterable[str]) -> int:
    bits = 0
    for tag in tags:
        key = cached_key(f"tag {tag}")
        for number in range(BITS_PER_TAG):
            bits |= 1 << ((key >> 6 * number) & 63)
    return bits


def has_tags(tags: Iterable[str]) -> Condition:
    """The condition that a row has all of these tags."""
    bits = _tag_bits(tags)
    return Condition("tags", bits, [(bits, bits)])


def speaker_label(who: str | None) -> int:
    """The value of the column `speakers` for what a speaker said."""
    return 0 if who is None else cached_key(f"who {who}")


def applies_in(repository: str, *, unassigned: bool = False) -> Condition:
    """The condition of `storage.filters.in_repository`."""
    places: list[str | bytes] = [repository, _EVERY_REPOSITORY]
    if unassigned:
        places.append(_NO_REPOSITORY)
    return REPOSITORY.one_of(places)


def conditions_of(filters: Filters) -> list[Condition]:
    """The filters that these columns can check, beginning with those that usually reject most."""
    found = []
    if filters.source_id is not None:
        found.append(SOURCE_ID.one_of([filters.source_id]))
    if filters.sequence is not None:
        found.append(SEQUENCE.one_of([filters.sequence]))
    if filters.tags:
        found.append(has_tags(filters.tags))
    if filters.who:
        labels = [speaker_label(who) & _ALL_BITS for who in filters.who]
        found.append(Condition("speakers", _ALL_BITS, [(label, label) for label in labels]))
    if filters.repository is not None:
        found.append(applies_in(filters.repository, unassigned=filters.unassigned))
    if filters.types:
        found.append(TYPE.one_of(filters.types))
    if filters.source_type is not None:
        found.append(SOURCE_TYPE.one_of([filters.source_type]))
    if filters.pinned is not None:
        found.append(IS_PINNED.one_of([filters.pinned]))
    if filters.importance_min is not None:
        found.append(IMPORTANCE.at_least(_ordered_bits(filters.importance_min)))
    if filters.kinds:
        found.append(KIND.one_of(map(_KINDS.index, filters.kinds)))
    if filters.projects:
        found.append(PROJECT.one_of(filters.projects))
    if filters.visibility is not None:
        found.append(IS_GLOBAL.one_of([filters.visibility is Visibility.GLOBAL]))
    return found


def may_reject_many(filters: Filters) -> bool:
    """Whether the columns and indexes can pass many more rows than the filters do."""
    only_ranges = has_only_numeric_ranges(filters.metadata or "[]")
    return needs_records(replace(filters, metadata=None) if only_ranges else filters)


def needs_records(filters: Filters) -> bool:
    """Whether some filter has no column, so that it must be checked for each candidate."""
    has_label = filters.scope_label is not None
    return bool(filters.metadata or filters.as_of or filters.has_choices or has_label)

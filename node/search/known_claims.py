"""The claims that recent contexts have read, kept until a graph or a stored memory changes.

A chat needs the same claims for each prompt, and mostly only adds turns in between.
"""

from __future__ import annotations

import math
from collections.abc import Hashable, Mapping, Sequence
from operator import attrgetter
from typing import Final, NamedTuple

from cachetools import LRUCache

from storage.memory_changes import MemoryChanges
from storage.model import MemoryId, Resident
from storage.postgres.pool import Database
from storage.postgres.table_changes import deletions_from
from storage.rows.knowledge.claim_sources import Version
from storage.rows.memory.standing import Claim

MAX_BYTES: Final = 32 << 20
BYTES_PER_CLAIM: Final = 2_000
"""Beside its text."""
_GRAPH_TABLES: Final = (
    "graphs",
    "entities",
    "entity_aliases",
    "entity_aspects",
    "entity_attributes",
    "derived_memories",
)
_SOURCES: Final = (*_GRAPH_TABLES, *map(deletions_from, _GRAPH_TABLES))

type State = tuple[int, int, int]


class ReadClaims(NamedTuple):
    """The current claims for one viewer, and their dates."""

    claims: Sequence[tuple[Resident, Claim]] = ()
    versions: Mapping[MemoryId, Version] = {}


class _Kept(NamedTuple):
    read: ReadClaims
    expires_ms: float  # of the first claim
    size: int

    @classmethod
    def of(cls, read: ReadClaims) -> _Kept:
        memories = [memory for memory, _ in read.claims]
        expiries = (each.expires_ms for each in memories if each.expires_ms is not None)
        sizes = (BYTES_PER_CLAIM + 3 * len(each.content) for each in memories)
        return cls(read, min(expiries, default=math.inf), BYTES_PER_CLAIM + sum(sizes))


class KnownClaims:
    """Only for the process that writes, since no other one notices each change of a graph."""

    def __init__(self, db: Database) -> None:
        self._db = db
        self._alterations = 0
        self._state: State | None = None
        self._known: LRUCache[Hashable, _Kept] = LRUCache(MAX_BYTES, attrgetter("size"))

    def state(self) -> State | None:
        """Take it before reading claims. None while a transaction changes a graph."""
        writes = self._db.changes.settled_version(*_SOURCES)
        term = self._db.lock.term if self._db.lock else 0
        return None if writes is None else (writes, self._alterations, term)

    def get(self, reader: Hashable, now_ms: int) -> ReadClaims | None:
        """What `keep` was given, if it still holds."""
        known = self._known.get(reader) if self.state() == self._state else None
        return None if known is None or known.expires_ms <= now_ms else known.read

    def keep(self, reader: Hashable, read: ReadClaims, state: State | None) -> None:
        """Keep claims, unless something has changed since `state`."""
        kept = _Kept.of(read)
        if state is None or state != self.state() or kept.size > MAX_BYTES:
            return
        if state != self._state:
            self._known.clear()
            self._state = state
        self._known[reader] = kept

    def note(self, changes: MemoryChanges) -> None:
        """Drop all claims at once if one may be gone, so that no text outlasts its memory."""
        if changes.alters_stored:
            self._alterations += 1
            self._known.clear()

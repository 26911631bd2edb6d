"""Which memories take part in corrections, so that changes of all others cost no query.

It contains no texts. Use it in the trio thread; only `may_name` may be called in any thread.
"""

from __future__ import annotations

import math
from collections.abc import Collection, Iterable, Mapping
from typing import Final, NamedTuple

import trio
from cachetools import FIFOCache

from storage.model import AgentId, Memory, MemoryId, ProjectId

MAX_REMOTE: Final = 10_000
"""Hits of other nodes that are kept, so that an agent can correct them without a copy."""


class Role(NamedTuple):
    """What a successor takes over."""

    type: str
    pinned: bool
    importance: float


NO_ROLE: Final = Role("fact", False, 0.5)


class Predecessor(NamedTuple):
    """What a successor needs to know of a memory that it replaces."""

    id: MemoryId
    is_own: bool
    corrects: tuple[MemoryId, ...]
    role: Role

    @classmethod
    def of(cls, memory: Memory, agent_id: AgentId) -> Predecessor:
        """A stored memory that this agent replaces."""
        role = Role(memory.type, memory.pinned, memory.importance)
        return cls(memory.id, memory.agent_id == agent_id, memory.corrects, role)


class _RemoteHit(NamedTuple):
    author: AgentId
    project_id: ProjectId | None
    predecessor: Predecessor


class CorrectionIndex:
    """Collects the memories whose mark may have to change; `corrections.settle` changes it."""

    def __init__(self) -> None:
        self.lock = trio.Lock()
        """Held while marks are changed."""
        self.due: set[MemoryId] = set()
        self.review_at = -math.inf
        """When all marks are checked next, in trio's time."""
        self.wake = trio.Event()
        self._claims: dict[MemoryId, tuple[MemoryId, ...]] = {}
        self._recent: dict[MemoryId, tuple[MemoryId, ...]] = {}
        self._named: set[MemoryId] = set()
        self._remote: FIFOCache[MemoryId, _RemoteHit] = FIFOCache(MAX_REMOTE)

    def may_name(self, ids: Iterable[MemoryId]) -> bool:
        """Whether a stored correction may name any of these memories."""
        return not self._named.isdisjoint(ids)

    def stored(self, memories: Iterable[Memory]) -> None:
        """Note new memories and new versions."""
        for memory in memories:
            if memory.corrects:
                self.changed([memory.id])  # what an earlier version named
                self._claims[memory.id] = self._recent[memory.id] = memory.corrects
                self._named.update(memory.corrects)
            if memory.corrected:
                self._named.add(memory.id)
            if self._named:
                self.changed([memory.id])

    def imported(self, copies: Collection[Memory]) -> None:
        """Note new copies that take part in corrections, perhaps under a former id."""
        self._named.update(copy.id for copy in copies)
        self.stored(copies)

    def changed(self, ids: Iterable[MemoryId]) -> None:
        """Note memories that were changed, hidden or deleted."""
        for memory_id in ids if self._named else ():
            self.due.update(self._claims.get(memory_id, ()))
            if memory_id in self._named:
                self.due.add(memory_id)
        if self.due:
            self.wake.set()

    def review(self, after_s: float = 0.0) -> None:
        """Have all marks checked, as after an erasure or when a correction expires."""
        if self._named and (at := trio.current_time() + after_s) < self.review_at:
            self.review_at = at
            self.wake.set()

    def reload(
        self, claims: Mapping[MemoryId, tuple[MemoryId, ...]], marked: Iterable[MemoryId]
    ) -> set[MemoryId]:
        """Take what the rows say; returns all memories that are or may have to be marked.

        Corrections that were stored since the last call stay, since the read may have missed them.
        """
        self._claims = {**claims, **self._recent}
        self._recent = {}
        self._named = set(marked).union(*self._claims.values())
        return set(self._named)

    def found_remotely(
        self,
        memory_id: MemoryId,
        author: AgentId,
        project_id: ProjectId | None,
        corrects: tuple[MemoryId, ...],
        role: Role = NO_ROLE,
    ) -> None:
        """Note a general memory that another node returned to a recall."""
        predecessor = Predecessor(memory_id, False, corrects, role)
        self._remote[memory_id] = _RemoteHit(author, project_id, predecessor)

    def remote(
        self, memory_id: MemoryId, project_id: ProjectId, authors: Collection[AgentId] | None = None
    ) -> Predecessor | None:
        """A recent remote hit in this project, by one of `authors` unless that is None."""
        hit = self._remote.get(memory_id)
        if hit is None or hit.project_id != project_id:
            return None
        return hit.predecessor if authors is None or hit.author in authors else None

"""What a transaction has done to memories, as one value.

The functions that write rows note their effect in `Tx.changes`, so a use case cannot forget one.
After the commit, `node.publisher` hands the value to everything that follows changes.
"""

from __future__ import annotations

from collections.abc import Collection
from copy import copy
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Any, NamedTuple, Self

import numpy as np
from numpy.typing import NDArray

from storage.model import Memory, MemoryId, Scope


class Cause(StrEnum):
    """Why a memory is hidden. The values are stored, with the row and in the log of deletions."""

    CALLER = "caller"
    """An agent or a person has deleted it. This overrides the cause of an earlier removal."""
    EXPIRY = "expiry"
    RULE = "rule"
    """A retention rule has deleted it; `retention recover` brings it back."""
    SOURCE = "source"
    """It was derived from a memory that is deleted, and returns with that one."""
    EDIT = "edit"
    """It was derived from a text that no longer supports it."""
    RESTRICTION = "restriction"
    """It returns when the restriction is lifted."""
    NEWER_ITEM = "newer_item"
    """It is a shared item whose key a colleague has put or deleted since."""
    FORGET = "forget"
    """It was forgotten, and a legal hold keeps its row."""
    UNKNOWN = "unknown"
    """Its removal was repeated from a log that does not have the cause."""


class Version(NamedTuple):
    """A memory as it was written. Only key-value items can be without a vector."""

    memory: Memory
    vector: NDArray[np.float32] | None


@dataclass(slots=True)
class MemoryChanges:
    """The net effect of a commit: a memory that was added and then hidden is only `hidden`."""

    added: dict[MemoryId, Version] = field(default_factory=dict)
    revised: dict[MemoryId, Version] = field(default_factory=dict)
    marked: set[MemoryId] = field(default_factory=set)
    """Changed in place, such as by a correction. Followers read these rows again."""
    restored: dict[MemoryId, Memory] = field(default_factory=dict)
    hidden: dict[MemoryId, Cause] = field(default_factory=dict)
    purged: set[MemoryId] = field(default_factory=set)
    received: list[Version] = field(default_factory=list)
    """Written by another node or process. These may be published out of order."""
    erased: list[MemoryId] = field(default_factory=list)
    """Listed by an erasure, which removes them from each tier itself and checks that."""
    erased_scope: Scope | None = None
    """The agent, project, user or selection whose erasure has begun."""

    imported_corrections: list[Memory] = field(default_factory=list)
    """The memories that an import has brought as a correction, or as a corrected memory."""
    recipients: set[bytes] = field(default_factory=set)
    """The feeds that have new deliveries."""
    has_queued_for_peers: bool = False
    tombstones: dict[MemoryId, bytes] = field(default_factory=dict)
    """The signed ones that are to walk the mesh."""
    whereabouts: dict[MemoryId, Any] = field(default_factory=dict)
    """For each of those, the `repair.Whereabouts` that direct its walk."""

    are_in_order: bool = False
    """No other commit with `revised` memories can be published between this one and its own."""
    may_stay_cold: bool = True
    """Many `added` memories need not enter the hot graph before their import has ended."""
    are_in_doubt: bool = False
    """The connection was lost during the commit, so only the rows can tell what has changed."""

    @property
    def ids(self) -> set[MemoryId]:
        """All memories that have changed."""
        written = {*self.added, *self.revised, *self.marked, *self.restored}
        received = {each.memory.id for each in self.received}
        return written | received | {*self.hidden, *self.purged, *self.erased}

    @property
    def alters_stored(self) -> bool:
        """Whether the commit may have changed or removed a memory of this node."""
        changed = self.revised or self.marked or self.restored
        removed = self.hidden or self.purged or self.erased or self.erased_scope is not None
        return bool(changed or removed or self.are_in_doubt)

    def add(self, memory: Memory, vector: NDArray[np.float32] | None) -> None:
        """Note a new memory."""
        self.added[memory.id] = Version(memory, vector)

    def revise(self, memory: Memory, vector: NDArray[np.float32] | None) -> None:
        """Note a new version of a live memory."""
        self.revised[memory.id] = Version(memory, vector)

    def restore(self, memory: Memory) -> None:
        """Note that a hidden memory is live again."""
        self.hidden.pop(memory.id, None)
        self.restored[memory.id] = memory

    def hide(self, ids: Collection[MemoryId], cause: Cause) -> None:
        """Note soft-deleted memories."""
        self._drop(ids)
        self.hidden.update(dict.fromkeys(ids, cause))

    def purge(self, ids: Collection[MemoryId]) -> None:
        """Note memories that are gone for good."""
        self._drop(ids)
        self.purged.update(ids)

    def copy(self) -> Self:
        """An independent value, to return to when a savepoint is rolled back."""
        return type(self)(*(copy(getattr(self, name)) for name in self.__slots__))

    def _drop(self, ids: Collection[MemoryId]) -> None:
        self.marked.difference_update(ids)
        for earlier in (self.added, self.revised, self.restored, self.hidden):
            for memory_id in ids if earlier else ():
                earlier.pop(memory_id, None)

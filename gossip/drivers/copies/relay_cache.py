"""An in-memory cache of signed diffs, for forwarding and retries.

Total size and age are limited; the oldest diffs are evicted first. The tombstone of a memory
removes its diffs.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Collection
from dataclasses import dataclass

from storage.model import AgentId, Handle, MemoryId, ProjectId


@dataclass(frozen=True, slots=True)
class RelayedDiff:
    """The signed bytes of a diff with the ids that they belong to."""

    diff_id: bytes
    memory_id: MemoryId
    agent_id: AgentId
    agent_handle: Handle  # keyed hash of the agent's id
    project_id: ProjectId
    body: bytes
    sig: bytes  # Ed25519, 64 bytes
    user_id: str | None = None
    checked_at: int | None = None  # the version of the deletions that its commit has checked


class RelayCache:
    """Diffs by id, by default at most 64 MiB and 10 min old."""

    def __init__(self, max_bytes: int = 64 << 20, max_age_ms: int = 600_000) -> None:
        self.max_bytes = max_bytes
        self.max_age_ms = max_age_ms
        self.size_bytes = 0
        self._diffs: OrderedDict[bytes, tuple[int, RelayedDiff]] = OrderedDict()

    def __len__(self) -> int:
        return len(self._diffs)

    def __contains__(self, diff_id: bytes) -> bool:
        return diff_id in self._diffs

    def put(self, diff: RelayedDiff, mono_ms: int) -> None:
        """Add a diff; evicts the oldest ones if a limit is exceeded."""
        self.drop([diff.diff_id])
        self._diffs[diff.diff_id] = (mono_ms, diff)
        self.size_bytes += len(diff.body)
        self._trim(mono_ms)

    def get(self, diff_id: bytes, mono_ms: int) -> RelayedDiff | None:
        """A diff by its id; None when it was removed."""
        self._trim(mono_ms)
        held = self._diffs.get(diff_id)
        return held[1] if held else None

    def drop(self, diff_ids: Collection[bytes]) -> int:
        """Remove diffs by id; returns their number."""
        return sum(self._remove(diff_id) for diff_id in diff_ids)

    def drop_memories(self, memories: Collection[tuple[MemoryId, Handle]]) -> int:
        """Remove the diffs of these (memory id, agent handle) pairs; returns their number."""
        wanted = set(memories)
        return self.drop(
            [
                key
                for key, (_, diff) in self._diffs.items()
                if (diff.memory_id, diff.agent_handle) in wanted
            ]
        )

    def ids_of_memories(self, ids: Collection[MemoryId]) -> list[bytes]:
        """Ids of the diffs of these memories."""
        wanted = set(ids)
        return [key for key, (_, diff) in list(self._diffs.items()) if diff.memory_id in wanted]

    def ids_of_scope(self, scope_id: bytes) -> list[bytes]:
        """Ids of the diffs that belong to an agent or a project."""
        return [
            key
            for key, (_, diff) in list(self._diffs.items())
            if scope_id in (diff.agent_id, diff.project_id)
        ]

    def diffs(self) -> list[RelayedDiff]:
        """All diffs, oldest first. May be called from any thread."""
        return [diff for _, diff in list(self._diffs.values())]

    def _trim(self, mono_ms: int) -> None:
        while self._diffs:
            key, (added_ms, _) = next(iter(self._diffs.items()))
            if self.size_bytes <= self.max_bytes and mono_ms - added_ms <= self.max_age_ms:
                return
            self._remove(key)

    def _remove(self, diff_id: bytes) -> bool:
        held = self._diffs.pop(diff_id, None)
        if held is None:
            return False
        self.size_bytes -= len(held[1].body)
        return True

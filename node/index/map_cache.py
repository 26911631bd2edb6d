"""An in-memory cache of recent maps (projections of memories): ids and coordinates, no texts.

A map is dropped at once when one of its memories is deleted (even softly) or no longer shared.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import dataclass, field
from datetime import datetime
from typing import Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from storage.filters import visible
from storage.model import Memory, MemoryId, Resident, Viewer, id_text

MAX_MAPS: Final = 32
"""Maximum cached maps, of at most 0.7 MB each."""


class MapKey(NamedTuple):
    """Identifies a map: the key changes when the agent's read permissions change."""

    viewer: Viewer
    dimensions: int
    others: bool = False
    """Whether it includes other agents' memories that the agent may read."""

    def shows(self, memory: Memory) -> bool:
        """Whether a memory belongs on this map, ignoring expiry."""
        if not self.others and memory.agent_id != self.viewer.agent_id:
            return False
        return visible(Resident.of(memory, memory.origin_node), self.viewer, 0)


@dataclass(slots=True)
class MemoryMap:
    """The coordinates of memories, newest first."""

    ids: tuple[MemoryId, ...]
    coordinates: NDArray[np.float32]
    """Of shape (ids, dimensions), -210 to 210 on each axis."""
    edges: NDArray[np.int32]
    """Index pairs of neighbouring memories."""
    method: str
    total: int
    """Total number of memories; only the newest 20,000 have coordinates."""
    read_at: datetime
    is_stale: bool = False
    """Whether memories were stored or changed since `read_at`."""
    was_served: bool = False
    """Whether it was served. Each map is served at least once, even under constant writes."""
    known: frozenset[MemoryId] = field(init=False)

    def __post_init__(self) -> None:
        self.known = frozenset(self.ids)


class MapCache:
    """The most recent maps. Erasures read and drop them from worker threads.

    It is a plain dictionary, whose single operations are atomic; those of cachetools are not.
    """

    def __init__(self) -> None:
        self._maps: dict[MapKey, MemoryMap] = {}
        self._removed: set[MemoryId] | None = None
        """Memories removed during the current computation; None if none is running."""

    def get(self, key: MapKey) -> MemoryMap | None:
        """The cached map for a key, if any."""
        return self._maps.get(key)

    def begin(self) -> None:
        """Start tracking removals for a new map; call it before its memories are read."""
        self._removed = set()

    def finish(self, key: MapKey, made: MemoryMap | None) -> bool:
        """Cache a map; returns False instead if it is None or one of its memories was removed."""
        removed = self._removed or set()
        self._removed = None
        if made is None or not made.known.isdisjoint(removed):
            return False
        self._maps.pop(key, None)
        self._maps[key] = made
        while len(self._maps) > MAX_MAPS:
            del self._maps[next(iter(self._maps))]
        return True

    def stored(self, memories: Iterable[Memory]) -> None:
        """Mark maps as stale after memories were stored, changed or loaded.

        Only maps that contain or should contain them become stale. Recomputing any other map would
        reveal to its viewer that unreadable memories were written.
        """
        changed = list(memories)
        for key, each in [*self._maps.items()]:
            each.is_stale = each.is_stale or any(
                one.updated_at >= each.read_at and (one.id in each.known or key.shows(one))
                for one in changed
            )

    def removed(self, ids: Collection[MemoryId]) -> None:
        """Drop the maps that contain one of these memories."""
        if self._removed is not None:
            self._removed.update(ids)
        for key in self._holding(ids):
            self._maps.pop(key, None)

    @property
    def in_use(self) -> bool:
        """Whether there is a map, or will be soon."""
        return bool(self._maps) or self._removed is not None

    def holding(self, ids: Collection[MemoryId]) -> list[str]:
        """Names (agent id and key hash) of the maps that contain one of these memories."""
        return [f"{id_text(key.viewer.agent_id)}:{hash(key):x}" for key in self._holding(ids)]

    def count(self, ids: Collection[MemoryId]) -> int:
        """The number of cached points for these memories."""
        wanted = frozenset(ids)
        return sum(one in wanted for each in [*self._maps.values()] for one in each.ids)

    def _holding(self, ids: Collection[MemoryId]) -> list[MapKey]:
        return [key for key, each in [*self._maps.items()] if not each.known.isdisjoint(ids)]

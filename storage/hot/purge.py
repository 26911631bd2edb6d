"""Purges of a hot graph: erased memories leave no bytes in it.

The hot graph is the in-memory HNSW index.
"""

from __future__ import annotations

import time
from collections.abc import Iterable
from typing import Final

from storage.hot.image import zero_dead_slots
from storage.hot.index import LabelIndex
from storage.hot.rebuild import Rebuilder
from storage.hot.reports import PurgeReport
from storage.hot.state import GraphState
from storage.hot.writer import Writer, parts_of

INSERTED: Final = 16
"""Vectors that a rebuild inserts in the time that overwriting one slot takes."""
COPIED_SLOTS: Final = 100_000
"""Slots of an index up to which a copy replaces it: 1 µs a slot, in which nothing else runs."""
REPLAY_S: Final = 0.005
"""Seconds between polls of a rebuild that has a removed vector."""


class Purger:
    """Removes memories from a graph with their vectors, for worker threads."""

    def __init__(self, state: GraphState, writer: Writer, rebuilder: Rebuilder) -> None:
        self._state = state
        self._writer = writer
        self._rebuilder = rebuilder

    def purge(self, ids: Iterable[bytes], *, rebuild: bool) -> PurgeReport:
        """Remove every byte of these memories, and report what was found.

        With `rebuild` the other residents move to a new index in shuffled order: that also drops
        the links that hnswlib made because of the removed vectors. Without it the slots are
        overwritten. If they are many, a rebuild takes less time: a small graph then searches
        without its index until the next one, a large one waits for it. Raises IndexFault;
        idempotent, so call it again then.
        """
        state = self._state
        slots: dict[bytes, int] = {}
        vectors: dict[bytes, int] = {}
        chosen = list(dict.fromkeys(ids))
        for part in parts_of(chosen):
            with state.lock:
                for memory_id in part:
                    vectors[memory_id] = int(state.remove(memory_id))
                    slots[memory_id] = len(state.index.dead_slots(memory_id))
        while (shadow := state.shadow) is not None and any(map(shadow.may_hold, chosen)):
            time.sleep(REPLAY_S)
        found = sum(slots.values())
        if not found:
            return PurgeReport("untouched", slots, vectors)
        many = found * INSERTED > len(state.residents)
        if rebuild or (many and state.index.used > COPIED_SLOTS):
            self._rebuilder.rebuild()
            return PurgeReport("rebuilt", slots, vectors)
        if many:
            self._overwrite_dead_slots()
        else:
            self._writer.forget(chosen)
        return PurgeReport("overwritten", slots, vectors)

    def occupants(self, ids: Iterable[bytes]) -> set[bytes]:
        """Those of the ids whose vector is in a live or dead slot, or may be in a rebuild."""
        state = self._state
        found: set[bytes] = set()
        for part in parts_of(ids):
            with state.lock:
                for memory_id in part:
                    if (
                        memory_id in state.residents
                        or state.index.dead_slots(memory_id)
                        or (state.shadow is not None and state.shadow.may_hold(memory_id))
                    ):
                        found.add(memory_id)
        return found

    def _overwrite_dead_slots(self) -> None:
        """Replace the index by a copy in which all dead slots are zeros."""
        state = self._state
        with state.write_lock, state.lock:
            copy = zero_dead_slots(state.index.state())
            state.index = LabelIndex.restored(copy, state.index.live, state.settings)
            state.index.is_torn = state.has_erased_slots = True

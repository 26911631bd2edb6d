"""Purges of a hot graph: erased memories leave no bytes in it."""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Iterable
from typing import Final

from storage.hot.rebuild import Rebuilder
from storage.hot.reports import PurgeReport
from storage.hot.state import HotState
from storage.hot.writer import Writer, parts_of

INSERTS_PER_OVERWRITE: Final = 16
"""Vectors that a rebuild inserts in the time that overwriting one slot takes."""
FEW_SLOTS: Final = 64
"""Up to this many slots are overwritten one by one, however small the graph is."""
COPIED_SLOTS: Final = 50_000
"""Largest index that is copied to drop many slots; the GIL is held for 1 to 4 µs a slot."""
BULK_GAP_S: Final = 5.0
"""Purges of more than FEW_SLOTS that follow each other within this time count as one deletion."""
REPLAY_S: Final = 0.005
"""Seconds between polls while a running rebuild may still hold a removed vector."""


class Purger:
    """Removes memories from a graph with their vectors, for worker threads."""

    def __init__(self, state: HotState, writer: Writer, rebuilder: Rebuilder) -> None:
        self._state = state
        self._writer = writer
        self._rebuilder = rebuilder
        self._bulk_slots = 0
        self._bulk_ends_at = -math.inf

    def purge(
        self, ids: Iterable[bytes], *, rebuild: bool, check: Callable[[], object] = lambda: None
    ) -> PurgeReport:
        """Remove every byte of these memories, and report what was found.

        With `rebuild` the other residents move to a new index in shuffled order: that also drops
        the links that hnswlib made because of the removed vectors. Without it few slots are
        overwritten one by one. For many, a large index is rebuilt, and a small one is replaced by a
        flat copy until the next rebuild. `check` cancels a rebuild by raising. Raises IndexFault
        too; idempotent, so the caller can retry.
        """
        state = self._state
        slots: dict[bytes, int] = {}
        vectors: dict[bytes, int] = {}
        chosen = list(dict.fromkeys(ids))
        is_being_linked = False
        for part in parts_of(chosen):
            with state.lock:
                is_being_linked |= state.index.is_flat and state.shadow is not None
                for memory_id in part:
                    vectors[memory_id] = int(state.remove(memory_id))
                    slots[memory_id] = len(state.index.dead_slots(memory_id))
        # `shadow` is the new index of a running rebuild.
        while (shadow := state.shadow) is not None and any(map(shadow.may_hold, chosen)):
            time.sleep(REPLAY_S)
        found = sum(slots.values())
        if len(chosen) > FEW_SLOTS:
            self._note_bulk(found)
        if not found and not (rebuild and is_being_linked):
            return PurgeReport("untouched", slots, vectors)
        is_small = state.index.used <= COPIED_SLOTS
        spent = self._bulk_slots if is_small and len(chosen) > FEW_SLOTS else found
        many = spent > max(FEW_SLOTS, state.index.live // INSERTS_PER_OVERWRITE)
        if rebuild or (many and not is_small):
            # A rebuild that was running may have inserted the vectors, and overwritten them.
            is_new = self._rebuilder.rebuild(check, lambda: rebuild or self.occupants(chosen))
            return PurgeReport("rebuilt" if is_new else "overwritten", slots, vectors)
        if many:
            with state.write_lock, state.lock:
                state.drop_links()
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

    def _note_bulk(self, slots: int) -> None:
        if not self.is_deleting_in_bulk():
            self._bulk_slots = 0
        self._bulk_slots += slots
        self._bulk_ends_at = time.monotonic() + BULK_GAP_S

    def is_deleting_in_bulk(self) -> bool:
        """Whether more large purges are likely, which would waste a rebuild or a trial."""
        return time.monotonic() < self._bulk_ends_at

"""The index as a follower of changes: applies each commit to the hot graph.

Only the `Publisher` has this class. Everything else sees a `Residency`, which cannot be told of a
change.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Iterable, Sequence
from typing import Final

import trio

from node.index.cold_tier import ColdTier
from node.index.residency import Residency
from storage.errors import MnemeshError
from storage.memory_changes import MemoryChanges, Version
from storage.model import MemoryId
from storage.postgres.pool import Database
from storage.rows.memory import memories
from storage.rows.memory.memories import StoredMemory
from storage.vectors.linked_index import IndexFault

log = logging.getLogger(__name__)

BULK_ROWS: Final = 100
BULK_RESIDENTS: Final = 10_000
"""A batch of at least BULK_ROWS does not wait for a graph of this size or a full one, where
inserting takes longer than all the rest. The cold index finds its memories until they are loaded.
"""


class FollowingResidency(Residency):
    """A `Residency` with its one way in for changes."""

    async def follow(self, db: Database, cold: ColdTier, changes: MemoryChanges) -> None:
        """Apply a commit; memories that cannot be loaded become cold. Removals come first."""
        if changes.are_in_doubt:
            self._in_doubt.update(filter(self.was_removed, changes.ids))
            await self.make_cold([*changes.ids])
            return
        if changes.erased_scope is not None:
            self._fence(changes.erased_scope)
        if changes.erased:  # so that a running recall drops their rows
            self._note_removed(changes.erased)
        if changes.purged:
            await self._forget(sorted(changes.purged))
        if changes.hidden:
            await self._hide([*changes.hidden])
        if changes.added:
            await self._add_new(cold, changes)
        if changes.received:
            await self._receive(db, changes.received)
        if changes.restored:
            await self._readmit(db, [*changes.restored])
        if changes.revised or changes.marked:
            await self._update(db, changes)

    async def _add_new(self, cold: ColdTier, changes: MemoryChanges) -> None:
        new = [each for each in changes.added.values() if each.vector is not None]
        is_bulk = changes.may_stay_cold and len(new) >= BULK_ROWS and self._is_slow_to_add()
        if is_bulk and cold.is_built:
            self.state.mark_cold()  # `load` inserts them when the import has ended
            self._deferred_at = time.monotonic()
            self._announce([each.memory for each in new])
        else:
            await self._add(new, only_absent=True)  # a loaded one may be newer
        if is_bulk:
            await cold.follow_import(len(new))

    def _is_slow_to_add(self) -> bool:
        return len(self.graph) >= BULK_RESIDENTS or self.graph.reuses_slots()

    async def _update(self, db: Database, changes: MemoryChanges) -> None:
        """Replace residents by their new versions, from the rows unless those are in order."""
        stale = {*changes.marked}
        if changes.are_in_order:
            versions = changes.revised.values()
            without_vector = [each.memory.id for each in versions if each.vector is None]
            if unsearchable := [each for each in without_vector if each in self.graph]:
                await self.make_cold(unsearchable)
            await self._add(versions)
        else:
            stale.update(changes.revised)
        if resident := [each for each in stale if each in self.graph]:
            try:
                await self.refresh(db, resident)
            except MnemeshError as error:
                log.warning("%d changed memories stay cold: %s", len(resident), error)

    async def _add(self, versions: Iterable[Version], *, only_absent: bool = False) -> None:
        """Insert memories with their vectors; cold if the graph fails. Not cancellable."""
        rows = [StoredMemory(memory, vector) for memory, vector in versions if vector is not None]
        try:
            with trio.CancelScope(shield=True):
                await self._insert(rows, only_absent=only_absent)
        except IndexFault as error:
            self.state.mark_cold()
            log.warning("%d stored memories stay cold: %s", len(rows), error)

    async def _receive(self, db: Database, rows: Sequence[Version]) -> None:
        """Insert memories that peers sent, after the commit.

        Calls may arrive out of commit order, so a memory that is already known is reloaded from
        its current row. So is one that a correction names, since only its row has the mark.
        """
        known = [row.memory.id for row in rows if self._is_known(row.memory.id)]
        await self._add(row for row in rows if row.memory.id not in known)
        if not known:
            return
        for memory_id in known:
            self._removed.pop(memory_id, None)
        try:
            live = await db.read(memories.with_vectors, known, self.model)
            await self._insert_checked(db, live)
        except MnemeshError as error:
            await self.make_cold(known)
            log.warning("%d new versions stay cold: %s", len(known), error)
            return
        present = {row.memory.id for row in live}
        await self._forget([each for each in known if each not in present])

    def _is_known(self, memory_id: MemoryId) -> bool:
        return (
            memory_id in self.graph
            or memory_id in self._removed
            or self.corrections.may_name([memory_id])
        )

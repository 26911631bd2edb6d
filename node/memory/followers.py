"""The followers of changes besides the index: peers, corrections, shared items and watches.

Only the `Publisher` calls them, in that order.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from gossip.gossip_context import GossipContext
from node.memory.context import WriteContext
from node.memory.items import outdated
from node.memory.superseding import corrections
from node.publisher import Follower
from storage.memory_changes import MemoryChanges


@dataclass(frozen=True, slots=True)
class Followers:
    """The parts are looked up late, since they need the publisher themselves."""

    writing: Callable[[], WriteContext]
    mesh: Callable[[], GossipContext]

    def in_order(self) -> list[Follower]:
        """Watches come last, so that they see a copy together with the correction of it."""
        return [self._peers, self._corrections, self._shared_items, self._watches]

    async def _peers(self, changes: MemoryChanges) -> None:
        if changes.tombstones and not changes.are_in_doubt:
            self.mesh().tombstone_walks.start(changes.tombstones, changes.whereabouts)
        if changes.has_queued_for_peers:
            self.mesh().wake()

    async def _corrections(self, changes: MemoryChanges) -> None:
        context = self.writing()
        index = context.residency.corrections
        if changes.are_in_doubt or changes.erased_scope is not None:
            index.review()
        elif changes.erased:
            index.changed(changes.erased)  # `corrections.run` goes on; the erasure does not wait
        else:
            if changes.revised or changes.restored or changes.marked:
                index.stored(each.memory for each in changes.revised.values())
                index.stored(changes.restored.values())
                index.changed(changes.marked)
            if changes.imported_corrections:
                index.imported(changes.imported_corrections)
            await corrections.settle(context)

    async def _shared_items(self, changes: MemoryChanges) -> None:
        if changes.received and not changes.are_in_doubt:
            await outdated.settle_copies(self.writing(), (each.memory for each in changes.received))

    async def _watches(self, changes: MemoryChanges) -> None:
        self.writing().deliveries.notify(changes)

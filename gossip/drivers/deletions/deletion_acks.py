"""Ends the outbox rows of the tombstones and withdrawals that peers have acknowledged.

If a crash loses an acknowledgement, its row is still open and is sent again.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from typing import NamedTuple

from gossip.drivers.collected_acks import CollectedAcks
from storage.local_node import LocalNode, Notifier
from storage.model import MemoryId, NodeId
from storage.postgres.pool import Database, Tx
from storage.rows.mesh import outbox


class DeletionAck(NamedTuple):
    """A peer has applied a deletion, or refused it for good."""

    peer: NodeId
    memory_id: MemoryId
    version: bytes | None  # of a withdrawal; None for a tombstone


class DeletionAcks(CollectedAcks[DeletionAck]):
    """The acknowledgements that are not written yet. `written` is notified after each commit."""

    def __init__(self, db: Database, node: LocalNode, written: Notifier) -> None:
        super().__init__(node.health, "gossip.deletion_acks")
        self._db = db
        self._node = node
        self._written = written

    async def flush_for(self, peer: NodeId) -> None:
        """Make the outbox show what a peer has acknowledged."""
        if any(each.peer == peer for each in self._waiting):
            await self.flush()

    async def _write(self, page: Sequence[DeletionAck]) -> None:
        await self._db.transact(_mark_acked, page, self._node.wall())
        self._written.notify()


async def _mark_acked(tx: Tx, acks: Sequence[DeletionAck], now: datetime) -> None:
    forgotten = [(peer, memory_id) for peer, memory_id, version in acks if version is None]
    await outbox.mark_forgotten(tx, forgotten, now)
    withdrawn = [(peer, memory_id, version) for peer, memory_id, version in acks if version]
    await outbox.mark_revised(tx, withdrawn, now)

"""Writes the deliveries to the feeds of this node; `listeners.py` decides who gets what.

The rows are part of the commit that stores the memory, and take two statements for any number of
feeds. Subscribers are notified afterwards, and read the rows.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final
from weakref import WeakValueDictionary

import trio
from numpy import float32
from numpy.typing import NDArray

from gossip.cores.affinity import from_q8, quantise_stored
from gossip.hooks import Announced
from node.memory.delivery.listeners import Listener, Listeners, is_wanted
from node.memory.delivery.watched import WatchedMemories
from storage.identity.clock import wall_ms
from storage.local_node import LocalNode
from storage.memory_changes import MemoryChanges
from storage.model import Memory, MemoryId, MemoryKind, Resident, Visibility
from storage.postgres.pool import Tx
from storage.rows.memory import memories
from storage.rows.memory.memories import StoredMemory
from storage.rows.memory.new_memories import NewMemory
from storage.rows.mesh import feeds
from storage.rows.mesh.diffs import DiffRow
from storage.rows.mesh.feeds import ALWAYS, FeedId, NewDelivery

MAX_UNNOTIFIED: Final = 10_000
"""Only the copies of failed transactions pile up."""


class LocalDelivery:
    """Recipients and subscribers. What takes a `tx` runs in the asyncio thread."""

    def __init__(self, node: LocalNode) -> None:
        self.listeners = Listeners()
        self.watched: WeakValueDictionary[FeedId, WatchedMemories] = WeakValueDictionary()
        """The subscriptions with removals, for as long as a watch has them open."""
        self._node = node
        self._waiting: WeakValueDictionary[FeedId, trio.Event] = WeakValueDictionary()
        self._unnotified: dict[MemoryId, set[FeedId]] = {}

    def announced(
        self,
        memory: Memory,
        vector: NDArray[float32] | None,
        diff: DiffRow | None,
        *,
        has_new_text: bool = False,
    ) -> Announced | None:
        """A memory of this node as `deliver` takes it; None if no colleague can get it."""
        if diff is not None:
            return Announced(memory, diff.diff_id, diff.q8, has_new_text)
        is_readable = memory.project_id is None and memory.visibility is Visibility.GLOBAL
        if not (self.listeners.all and is_readable) or vector is None:
            return None
        return Announced(memory, None, quantise_stored(vector).raw, has_new_text)

    def with_recipients(self, new: Iterable[NewMemory]) -> list[Announced]:
        """Those that any feed wants, of new memories that correct nothing."""
        announced = [self.announced(each.memory, each.vector, each.diff) for each in new]
        return [one for one in announced if one and self._recipients(self.listeners, one, set())]

    async def deliver(self, tx: Tx, batch: Sequence[Announced]) -> None:
        """Write delivery rows for memories stored in this transaction.

        Call it last, since the feeds stay locked until the commit. An agent that was erased or
        moved gets nothing.
        """
        await self._write(tx, self.listeners, batch)

    async def deliver_copies(self, tx: Tx, batch: Sequence[Announced]) -> None:
        """`deliver` for the memories of peers, whose commits are published as `received`."""
        if len(self._unnotified) > MAX_UNNOTIFIED:
            self._unnotified = {}
        for row in await self._write(tx, self.listeners, batch):
            self._unnotified.setdefault(row.memory_id, set()).add(row.feed)

    async def offer(self, tx: Tx, ids: Sequence[MemoryId], model: str) -> None:
        """`deliver` for memories that are current again without a new version."""
        if ids and self.listeners.all:
            rows = await memories.with_vectors(tx, ids, model)
            batch = [Announced(one.memory, None, quantise_stored(one.vector).raw) for one in rows]
            await self.deliver(tx, batch)

    async def catch_up(self, tx: Tx, listener: Listener, rows: Sequence[StoredMemory]) -> None:
        """Offer stored memories to one feed; it gets those again that have changed since."""
        batch = [
            Announced(each.memory, None, quantise_stored(each.vector).raw, has_new_text=True)
            for each in rows
        ]
        await self._write(tx, Listeners([listener]), batch, is_late=True)

    async def _write(
        self, tx: Tx, listeners: Listeners, batch: Sequence[Announced], *, is_late: bool = False
    ) -> list[NewDelivery]:
        if not listeners.all:
            return []
        hearers = await feeds.hearers(tx, {one for each in batch for one in _originals(each)})
        rows: list[NewDelivery] = []
        agents = set()
        for each in batch:
            memory = each.memory
            again_if_before = None
            if each.has_new_text:
                again_if_before = memory.updated_at if is_late else ALWAYS
            following = {feed for original in _originals(each) for feed in hearers[original]}
            for listener in self._recipients(listeners, each, following):
                agents.add(listener.agent_handle)
                rows.append(
                    NewDelivery(
                        listener.feed, each.diff_id, memory.id, memory.project_id, again_if_before
                    )
                )
        if rows:
            open_feeds = await feeds.lock(tx, {row.feed for row in rows}, agents)
            rows = [row for row in rows if row.feed in open_feeds]
            await feeds.append(tx, rows, self._node.wall())
        return rows

    def _recipients(
        self, listeners: Listeners, announced: Announced, following: set[FeedId]
    ) -> list[Listener]:
        """`following` are the feeds that have had what the memory corrects or edits."""
        if not listeners.all or announced.memory.kind is MemoryKind.AGENT:
            return []
        memory = Resident.of(announced.memory, self._node.node_id)
        readers = listeners.readers(memory, wall_ms(self._node.wall))
        if not readers:
            return []
        nearest = listeners.nearest(from_q8(announced.q8))
        return [one for one in readers if one.feed in following or is_wanted(one, memory, nearest)]

    def notify(self, changes: MemoryChanges) -> None:
        """Wake the subscribers of the feeds that a commit concerns."""
        recipients = {*changes.recipients}
        for each in changes.received:
            recipients.update(self._unnotified.pop(each.memory.id, ()))
        if self.watched:
            recipients.update(feed for feed, each in self.watched.items() if each.note(changes))
        self.wake(recipients)

    def wake(self, recipients: Iterable[FeedId]) -> None:
        """Have the subscribers of these feeds read again."""
        for feed in recipients:
            if (waiting := self._waiting.pop(feed, None)) is not None:
                waiting.set()

    def next_delivery(self, feed: FeedId) -> trio.Event:
        """An event that the feed's next `wake` sets; get it before reading the rows."""
        return self._waiting.setdefault(feed, trio.Event())


def _originals(announced: Announced) -> tuple[MemoryId, ...]:
    """The memories whose hearers must get this one too."""
    memory = announced.memory
    return (memory.id, *memory.corrects) if announced.has_new_text else memory.corrects

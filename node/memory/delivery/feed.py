"""Reads the memories that were delivered to an agent or to a subscription, in their order.

A reader's only state is the number of its last delivery, so after a restart a client can resume
from any number and gets each memory once.
"""

from __future__ import annotations

import math
import random
from collections.abc import Callable
from typing import Final, TypeAlias

import msgspec
import trio

from node.memory.context import WriteContext
from node.memory.delivery.subscriptions import UnknownSequence, WatchTerms
from node.memory.delivery.watched import WatchedMemories
from storage.model import AgentProfile, Memory, MemoryId, Scope, ScopeKind
from storage.rows.mesh import feeds, watched
from storage.rows.mesh.subscriptions import FIRST_POSITION

PAGE: Final = 128
"""Deliveries that are read per batch."""
PAGE_BYTES: Final = 1 << 20
"""Bytes of memory content after which a page ends."""
POLL_S: Final = 5.0
"""Mean polling interval in seconds when no notification arrives."""
CHECK_S: Final = 2.0
"""Maximum seconds between checks that the client of a waiting feed still has access."""
RETURNS_S: Final = 1.0
"""Minimum seconds between searches for skipped memories that have returned."""
RETURNS: Final = 250
"""Memories that one such search delivers again."""


class DeliveredMemory(msgspec.Struct, frozen=True):
    """A memory with the number of its delivery."""

    seq: int
    memory: Memory


class RemovedMemory(msgspec.Struct, frozen=True):
    """The notice that a delivered memory is no longer among those of the watch."""

    seq: int
    id: MemoryId


Numbered: TypeAlias = DeliveredMemory | RemovedMemory


async def follow(
    context: WriteContext,
    agent: Callable[[], AgentProfile],
    after: int | None,
    terms: WatchTerms | None = None,
) -> Feed:
    """The feed after delivery number `after`, or after the latest one when None.

    Without `terms`, the agent's interests decide. Raises UnknownSequence for a number above the
    latest one or from a history that a restore has lost, since the feed would skip deliveries.
    """
    kind = FeedWithRemovals if terms is not None and terms.removals else Feed
    feed = kind(context, agent, after or 0, terms)
    if terms is not None:
        if not after:
            await context.subscriptions.begin(agent(), terms, with_stored=after == 0)
        await context.subscriptions.use(feed.id, agent(), terms)
    await feed.start(after)
    return feed


class Feed:
    """Deliveries to one agent or subscription, for one client.

    `agent` returns the agent's current settings, and raises when the client lost its access.
    """

    def __init__(
        self,
        context: WriteContext,
        agent: Callable[[], AgentProfile],
        after: int,
        terms: WatchTerms | None = None,
    ) -> None:
        self._context = context
        self._agent = agent
        self._terms = terms
        self.id = agent().id if terms is None else context.subscriptions.feed_of(agent(), terms)
        self.after = after
        self.missed = 0
        """The deliveries after its start that retention had purged."""
        self._returns_at = math.inf
        """When to look for skipped memories next, in trio's time; never if none was skipped."""

    async def start(self, after: int | None) -> None:
        """Check the position, or find it. Raises as `follow`."""
        first = 0 if self._terms is None else FIRST_POSITION
        head = await self._context.db.read(feeds.head, self.id, self.after, first)
        if head is None:
            raise UnknownSequence
        if after is None:
            self.after = head.delivered
        else:
            self.missed = head.missed
        if head.has_passed_over:
            self._returns_at = -math.inf

    async def read(self, limit: int, timeout_s: float | None = None) -> list[Numbered]:
        """The next deliveries, up to `limit`; waits for one, and returns none after `timeout_s`.

        Memories that the agent may not read now are skipped, and delivered again if they return.
        """
        size = min(limit, PAGE)
        with trio.move_on_after(float("inf") if timeout_s is None else timeout_s):
            while True:
                agent = self._agent()
                if self._terms is not None:
                    await self._context.subscriptions.use(self.id, agent, self._terms)
                notified = self._context.deliveries.next_delivery(self.id)
                found, has_more = await self._page(agent, limit, size)
                if found:
                    return found
                if has_more:
                    size = PAGE
                    continue
                await self._idle(agent, notified)
        return []

    async def _idle(self, agent: AgentProfile, notified: trio.Event) -> None:
        """With all rows read, deliver skipped memories that have returned, or wait."""
        if trio.current_time() < self._returns_at:
            await self._wait(notified, self._returns_at)
            return
        context = self._context
        viewer = context.agents.viewer(agent)
        now = context.now()
        has_any, ids = await context.db.read_committed(
            feeds.returned, self.id, viewer, now, RETURNS
        )
        if ids:
            handle = context.node.handle(Scope(ScopeKind.AGENT, agent.id))
            await context.db.transact(feeds.repeat, self.id, handle, ids, now)
        self._returns_at = trio.current_time() + RETURNS_S if has_any else math.inf
        if not ids:
            await self._wait(notified)

    async def _wait(self, notified: trio.Event, latest: float = math.inf) -> None:
        """Wait for a notification, up to 1.5 POLL_S. Raises when the client lost its access.

        Timeouts are jittered, so that feeds opened together do not poll at the same time.
        """
        until = min(latest, trio.current_time() + POLL_S * random.uniform(0.5, 1.5))
        while not notified.is_set() and trio.current_time() < until:
            self._agent()
            with trio.move_on_at(
                min(until, trio.current_time() + CHECK_S * random.uniform(0.5, 1))
            ):
                await notified.wait()

    async def _page(
        self, agent: AgentProfile, limit: int, size: int
    ) -> tuple[list[Numbered], bool]:
        """Readable deliveries among the next `size` rows, and whether there may be more."""
        rows = await self._context.db.read(
            feeds.delivered,
            self.id,
            self._context.agents.viewer(agent),
            self._context.now(),
            after=self.after,
            limit=size,
            room=PAGE_BYTES,
        )
        hidden = [row.number for row in rows if row.may_return or self._was_removed(row.memory)]
        if hidden:
            await self._context.db.transact(feeds.pass_over, self.id, hidden)
            self._returns_at = min(self._returns_at, trio.current_time() + RETURNS_S)
        found: list[Numbered] = []
        for number, memory, _ in rows:
            is_removed_since = number not in hidden and self._was_removed(memory)
            if len(found) == limit or is_removed_since:  # the next page passes over it
                break
            self.after = number
            if memory is not None and number not in hidden:
                found.append(DeliveredMemory(number, memory))
        return found, bool(rows)

    def _was_removed(self, memory: Memory | None) -> bool:
        """Whether a memory was removed after its row was read."""
        return memory is not None and self._context.residency.was_removed(memory.id)


class FeedWithRemovals(Feed):
    """The latest news about each memory of a subscription: its newest version, or its removal."""

    _watched: WatchedMemories
    _known_from = 0
    """Notices up to this number are about memories that this client never had."""

    async def start(self, after: int | None) -> None:
        context = self._context
        made = WatchedMemories(context, context.subscriptions.listener(self.id))
        self._watched = context.deliveries.watched.setdefault(self.id, made)
        head = await self._head()  # first, since new numbers would cover up a wrong one
        self.missed = head.missed
        if after:
            return
        self._watched.review()  # its beginning may have moved back
        await self._settle()
        while self._watched.has_due or (after is None and not self._watched.is_settled):
            await self._settle()
        if after == 0:
            await self._watched.renumber_old()
        self._known_from = (await self._head()).delivered
        if after is None:
            self.after = self._known_from

    async def _head(self) -> feeds.Head:
        head = await self._context.db.read_committed(watched.head, self.id, self.after)
        if head is None:
            raise UnknownSequence
        return head

    async def _settle(self) -> None:
        assert self._terms is not None
        subscriptions = self._context.subscriptions
        await subscriptions.use(self.id, self._agent(), self._terms)
        await self._watched.settle(subscriptions.listener(self.id))

    async def _idle(self, agent: AgentProfile, notified: trio.Event) -> None:
        await self._wait(notified, self._watched.next_work_at())

    async def _page(
        self, agent: AgentProfile, limit: int, size: int
    ) -> tuple[list[Numbered], bool]:
        context = self._context
        await self._settle()
        rows = await context.db.read_committed(
            watched.news,
            self.id,
            context.agents.viewer(agent),
            context.now(),
            after=self.after,
            limit=min(limit, size),
            room=PAGE_BYTES,
        )
        found: list[Numbered] = []
        for number, memory_id, is_notice, memory in rows:
            if not is_notice and (memory is None or self._watched.is_due(memory_id)):
                self._watched.recheck(memory_id)  # it gets a later number, unless it is as it was
                break
            self.after = number
            if memory is not None:
                found.append(DeliveredMemory(number, memory))
            elif number > self._known_from:
                found.append(RemovedMemory(number, memory_id))
        return found, bool(rows) or not self._watched.is_settled

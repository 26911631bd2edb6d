"""Reads the memories that were delivered to an agent or to a subscription, in their order.

A reader's only state is the number of its last delivery, so after a restart a client can resume
from any number and gets each memory once.
"""

from __future__ import annotations

import random
from collections.abc import Callable
from typing import Final

import msgspec
import trio

from node.memory.context import WriteContext
from node.memory.delivery.subscriptions import UnknownSequence, Wish
from storage.model import AgentProfile, Memory
from storage.rows.mesh import feeds
from storage.rows.mesh.subscriptions import FIRST_POSITION

PAGE: Final = 16
"""Deliveries that are read per batch."""
PAGE_BYTES: Final = 1 << 20
"""Bytes of memory content after which a page ends."""
POLL_S: Final = 5.0
"""Mean polling interval in seconds when no notification arrives."""
CHECK_S: Final = 2.0
"""Maximum seconds between checks that the client of a waiting feed still has access."""


class DeliveredMemory(msgspec.Struct, frozen=True):
    """A memory with the number of its delivery."""

    seq: int
    memory: Memory


async def follow(
    context: WriteContext,
    agent: Callable[[], AgentProfile],
    after: int | None,
    wish: Wish | None = None,
) -> Feed:
    """The feed after delivery number `after`, or after the latest one when None.

    Without a `wish`, the agent's interests decide. Raises UnknownSequence for a number above the
    latest one, since the feed would skip every delivery up to it.
    """
    feed = Feed(context, agent, after or 0, wish)
    if wish is not None:
        if not after:
            await context.subscriptions.begin(agent(), wish, with_stored=after == 0)
        await context.subscriptions.use(feed.id, agent(), wish)
    first = 0 if wish is None else FIRST_POSITION
    head = await context.db.read(feeds.head, feed.id, max(feed.after, first))
    if head is None or feed.after > head.delivered:
        raise UnknownSequence
    if after is None:
        feed.after = head.delivered
    else:
        feed.missed = head.missed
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
        wish: Wish | None = None,
    ) -> None:
        self._context = context
        self._agent = agent
        self._wish = wish
        self.id = agent().id if wish is None else context.subscriptions.feed_of(agent(), wish)
        self.after = after
        self.missed = 0
        """The deliveries after its start that retention had purged."""

    async def read(self, limit: int, timeout_s: float | None = None) -> list[DeliveredMemory]:
        """The next deliveries, up to `limit`; waits for one, and returns none after `timeout_s`.

        Memories that the agent may not read now are skipped.
        """
        size = min(limit, PAGE)
        with trio.move_on_after(float("inf") if timeout_s is None else timeout_s):
            while True:
                agent = self._agent()
                if self._wish is not None:
                    await self._context.subscriptions.use(self.id, agent, self._wish)
                notified = self._context.deliveries.next_delivery(self.id)
                found, had_rows = await self._page(agent, limit, size)
                if found:
                    return found
                if had_rows:
                    size = PAGE
                    continue
                await self._wait(notified)
        return []

    async def _wait(self, notified: trio.Event) -> None:
        """Wait for a notification, up to 1.5 POLL_S. Raises when the client lost its access.

        Timeouts are jittered, so that feeds opened together do not poll at the same time.
        """
        until = trio.current_time() + POLL_S * random.uniform(0.5, 1.5)
        while not notified.is_set() and trio.current_time() < until:
            self._agent()
            with trio.move_on_at(
                min(until, trio.current_time() + CHECK_S * random.uniform(0.5, 1))
            ):
                await notified.wait()

    async def _page(
        self, agent: AgentProfile, limit: int, size: int
    ) -> tuple[list[DeliveredMemory], bool]:
        """Readable deliveries among the next `size` rows, and whether there were any rows."""
        rows = await self._context.db.read(
            feeds.delivered,
            self.id,
            self._context.agents.viewer(agent),
            self._context.now(),
            after=self.after,
            limit=size,
            room=PAGE_BYTES,
        )
        found: list[DeliveredMemory] = []
        for seq, memory in rows:
            if len(found) == limit:
                break
            self.after = seq
            if memory is not None and not self._context.residency.was_removed(memory.id):
                found.append(DeliveredMemory(seq, memory))
        return found, bool(rows)

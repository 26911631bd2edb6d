"""Subscriptions to new memories on the agent port (binary API), with credit-based flow control."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

import trio

from mnemesh.client.wire import messages
from mnemesh.client.wire.codec import encode
from node.agentport import views
from node.memory.delivery.feed import Feed
from node.services import Services
from storage.model import AgentId


class DeliveryWindow:
    """The credit of a subscription: deliveries that may still be sent."""

    def __init__(self, credit: int, agent_id: AgentId) -> None:
        self.agent_id = agent_id
        self._credit = credit
        self._more = trio.Event()

    def add(self, more: int) -> None:
        """Add credit, up to `messages.MAX_CREDIT` in all."""
        self._credit = min(self._credit + more, messages.MAX_CREDIT)
        self._more.set()
        self._more = trio.Event()

    async def available(self) -> int:
        """Wait for credit; returns all of it."""
        while self._credit == 0:
            await self._more.wait()
        return self._credit

    def spend(self) -> None:
        """Take one credit for a delivery."""
        self._credit -= 1


async def send_detached(
    nursery: trio.Nursery, send: Callable[[bytes], Awaitable[None]], data: bytes
) -> None:
    """`send` in a task of `nursery`, so that cancelling the caller does not truncate the frame."""
    sent = trio.Event()

    async def run() -> None:
        await send(data)
        sent.set()

    await trio.lowlevel.checkpoint_if_cancelled()
    nursery.start_soon(run)
    await sent.wait()


async def deliver(
    services: Services,
    request_id: int,
    feed: Feed,
    window: DeliveryWindow,
    send: Callable[[bytes], Awaitable[None]],
) -> None:
    """Send the deliveries of a feed until cancelled. Raises what the feed raises."""
    while True:
        for each in await feed.read(await window.available()):
            window.spend()
            memory = views.memory(services, each.memory)
            await send(encode(messages.Delivery(request_id, each.seq, memory)))

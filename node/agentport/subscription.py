"""Subscriptions to new memories on the agent port (binary API), with credit-based flow control."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

import trio

from mnemesh.client.exceptions import ProtocolError
from mnemesh.client.wire import messages
from mnemesh.client.wire.codec import encode
from node.api.results import encode as encode_json
from node.memory.delivery.feed import Feed, Numbered, RemovedMemory
from node.memory.operations.results import memory_info
from node.services import Services
from storage.model import AgentId, id_text


class DeliveryWindow:
    """The credit of a subscription: deliveries that may still be sent."""

    def __init__(self, credit: int, agent_id: AgentId) -> None:
        self.agent_id = agent_id
        self._credit = credit
        self._more = trio.Event()
        self.rewind_to: int | None = None
        """The `after` of a `Rewind` that has not been answered yet."""
        self._reading = trio.CancelScope()

    def add(self, more: int) -> None:
        """Add credit, up to `messages.MAX_CREDIT` in all."""
        self._credit = min(self._credit + more, messages.MAX_CREDIT)
        self._more.set()
        self._more = trio.Event()

    def rewind(self, after: int, credit: int) -> None:
        """Ask for the deliveries after a number again, with this credit in place of the rest."""
        self.rewind_to = after
        self._credit = credit
        self._reading.cancel()

    def take_rewind(self) -> int | None:
        """The number to rewind to, if there is one; the caller answers the `Rewind`."""
        after = self.rewind_to
        self.rewind_to = None
        return after

    async def read(self, feed: Feed) -> list[Numbered]:
        """Wait for credit and for deliveries. A rewind ends the wait, without any."""
        with trio.CancelScope() as self._reading:
            while self._credit == 0:
                await self._more.wait()
            return await feed.read(self._credit)
        return []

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
    """Send the deliveries of a feed until cancelled.

    Raises what the feed raises, and ProtocolError for a rewind to a number that it has not passed.
    """
    start = feed.after
    while True:
        if (after := window.take_rewind()) is not None:
            if not start <= after <= feed.after:
                raise ProtocolError("a watch can only rewind to a number that it has passed")
            feed.after = after
            await send(encode(messages.Rewound(request_id)))
            continue
        for each in await window.read(feed):
            if window.rewind_to is not None:
                break
            window.spend()
            await send(encode(_message(services, request_id, each)))


def _message(services: Services, request_id: int, each: Numbered) -> messages.Reply:
    if isinstance(each, RemovedMemory):
        return messages.Removal(request_id, each.seq, id_text(each.id))
    memory = encode_json(memory_info(services, each.memory))
    return messages.Delivery(request_id, each.seq, memory)

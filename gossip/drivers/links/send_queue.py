"""The send queue of one link, for small messages such as acks, pings and profiles.

Posting never waits, so a slow peer delays neither other peers nor the reader of its own link.
Messages beyond 512 are dropped and counted; retries and anti-entropy repair make up for them.
"""

from __future__ import annotations

from collections import deque

from erasure.erasure_context import Count
from gossip.drivers.links.channel import PeerChannel
from gossip.wire.messages import Message
from storage.local_node import Notifier

MAX_WAITING = 512


class SendQueue:
    """The queue of one link; `run` is its only consumer."""

    def __init__(self, channel: PeerChannel, count: Count) -> None:
        self._channel = channel
        self._count = count
        self._messages: deque[Message] = deque()
        self._posted = Notifier()
        self._sent = Notifier()
        self._sent_count = 0

    @property
    def is_open(self) -> bool:
        """False once either end has begun to close the link."""
        return not self._channel.closed and self._channel.closed_for is None

    def post(self, message: Message) -> bool:
        """Queue a message; False if the link is closed or the queue is full. Never blocks."""
        if self._channel.closed or len(self._messages) >= MAX_WAITING:
            self._count("send_failed_total", "closed" if self._channel.closed else "full")
            return False
        self._messages.append(message)
        self._posted.notify()
        return True

    async def flush(self) -> None:
        """Wait until the messages that are queued now have been sent."""
        target = self._sent_count + len(self._messages)
        while self._sent_count < target:
            await self._sent.event.wait()

    async def run(self) -> None:
        """Send until the link ends. Raises LinkError."""
        while True:
            if not self._messages:
                await self._posted.event.wait()
                continue
            await self._channel.send(self._messages[0])
            self._messages.popleft()
            self._sent_count += 1
            self._sent.notify()

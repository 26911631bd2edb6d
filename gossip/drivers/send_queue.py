"""The send queue of one link: acks, pings, profiles and walk copies.

Posting never waits, so a slow peer delays neither other peers nor the reader of its own link.
Messages beyond 512 are dropped and counted; retries and anti-entropy repair make up for them. A
memory that was deleted while it waited is not sent.

Copies have the lowest priority, and at most 16 are unacknowledged: a peer that stores them slowly
would otherwise read a tombstone after thousands of them.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Awaitable, Callable

import trio
from msgspec import structs

from erasure.erasure_context import Count
from gossip.cores.walk_events import SendCopy
from gossip.drivers.channel import ContentNotAllowed, PeerChannel
from gossip.drivers.relay_cache import RelayedDiff
from gossip.wire.messages import Copy, Message

MAX_WAITING = 512
"""Capacity of each of the two queues: copies, and other messages."""
WINDOW = 16
"""Maximum number of unacknowledged copies in flight."""
ANSWER_MS = 10_000
"""Time after which an unacknowledged copy no longer counts against WINDOW."""


class SendQueue:
    """The queue of one link; `run` is its only consumer.

    `find_diff` returns the bytes of a diff, `may_send` whether they may still be sent.
    """

    def __init__(
        self,
        channel: PeerChannel,
        find_diff: Callable[[bytes], RelayedDiff | None],
        may_send: Callable[[RelayedDiff], Awaitable[bool]],
        mono_ms: Callable[[], int],
        count: Count,
    ) -> None:
        self._channel = channel
        self._find_diff = find_diff
        self._may_send = may_send
        self._mono_ms = mono_ms
        self._count = count
        self._messages: deque[Message] = deque()
        self._copies: deque[tuple[SendCopy, int]] = deque()
        self._unanswered: dict[bytes, int] = {}  # send time in monotonic ms, by diff id
        self._changed = trio.Event()

    def post(self, item: Message | SendCopy) -> bool:
        """Queue a message; False if the link is closed or the queue is full. Never blocks."""
        waiting = len(self._copies if isinstance(item, SendCopy) else self._messages)
        if self._channel.closed or waiting >= MAX_WAITING:
            self._count("send_failed_total", "closed" if self._channel.closed else "full")
            return False
        if isinstance(item, SendCopy):
            self._copies.append((item, self._mono_ms()))
        else:
            self._messages.append(item)
        self._changed.set()
        return True

    @property
    def backlog(self) -> int:
        """Copies that wait to be sent."""
        return len(self._copies)

    def answered(self, diff_id: bytes) -> None:
        """Record that the peer acknowledged a copy."""
        if self._unanswered.pop(diff_id, None) is not None:
            self._changed.set()

    async def run(self) -> None:
        """Send until the link ends. Raises LinkError."""
        while True:
            self._changed = trio.Event()
            if self._messages:
                await self._send(self._messages.popleft())
            elif self._copies and self._has_room():
                item, posted_ms = self._copies.popleft()
                copy = await self._make_copy(item, posted_ms)
                if copy is not None:
                    self._unanswered[item.diff_id] = self._mono_ms()
                    await self._send(copy)
            else:
                with trio.move_on_after(ANSWER_MS / 1_000):
                    await self._changed.wait()

    def _has_room(self) -> bool:
        if len(self._unanswered) >= WINDOW:
            late = self._mono_ms() - ANSWER_MS
            self._unanswered = {key: at for key, at in self._unanswered.items() if at > late}
        return len(self._unanswered) < WINDOW

    async def _send(self, message: Message) -> None:
        try:
            await self._channel.send(message)
        except ContentNotAllowed as error:
            self._count("send_failed_total", error.code)

    async def _make_copy(self, send: SendCopy, posted_ms: int) -> Copy | None:
        """Build the copy, adding the queueing time to its age; None if it may no longer be sent."""
        body = self._find_diff(send.diff_id)
        if body is None or not await self._may_send(body):
            self._count("send_failed_total", "gone")
            return None
        waited_ms = max(0, self._mono_ms() - posted_ms)
        hop = structs.replace(send.hop, age_ms=send.hop.age_ms + waited_ms)
        return Copy(body.body, body.sig, hop, False)

"""What the subscriptions of the async and the blocking client have in common.

A delivery that waits in the client may be erased, forgotten or deleted on the node meanwhile. So
one that may have waited for longer than MAX_WAIT_S is dropped with all behind it, and the node is
asked again. To make that rare, the node gets only as much credit as the consumer uses in that time.
"""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Callable
from typing import Final, TypeAlias, TypeVar

import msgspec

from mnemesh.client.log import warn
from mnemesh.client.records import decode
from mnemesh.client.results import Delivery, MemoryRecord, Removal
from mnemesh.client.wire import messages

MAX_WAIT_S: Final = 0.1
"""Seconds that a message may wait in the client's socket and queue before it is stale."""
LISTEN_S: Final = MAX_WAIT_S / 2
"""Seconds between checks that a socket is empty. Without them, a message that has just arrived
would look like one that arrived while the event loop was blocked or the process was paused."""
PACE_DECAY: Final = 0.75
"""The share of a consumer's estimated time per message that remains after a quicker message."""

Numbered: TypeAlias = messages.Delivery | messages.Removal
"""The messages of a subscription that have a `seq` and use up credit."""
Confirmation: TypeAlias = messages.Watching | messages.Rewound
"""The replies after which a subscription's messages are those that it last asked for."""
News = TypeVar("News", bound=Delivery | Removal)
"""What a subscription yields: deliveries, and notices only if it has asked for them."""


class Inbox:
    """The received messages of a subscription, its position and its credit. No IO.

    For each message, a consumer calls `begin_wait`. Until the inbox `has_message` that is not
    stale, it then sends the node a request for stale ones again, or else `more_credit`.
    """

    def __init__(self, watch: messages.Watch, clock: Callable[[], float] = time.monotonic) -> None:
        self.after = watch.after
        """The `seq` of the last message that was taken, or else the start of the subscription."""
        self.missed = 0
        self.is_confirmed = False
        """Whether the node has answered the last `Watch` or `Rewind`."""
        self._watch = watch
        self._clock = clock
        self._arrived: deque[tuple[Numbered, float]] = deque()
        """Each message with the earliest time at which it can have reached this process."""
        self._granted_at: deque[float] = deque()
        """For each unused credit, when it was granted."""
        self._taken_at: float | None = None
        self._pace_s = 0.0
        self._dropped_seq: int | None = None

    @property
    def has_message(self) -> bool:
        """Whether there is a message to take."""
        return bool(self._arrived)

    @property
    def has_credit(self) -> bool:
        """Whether the node may still send a message."""
        return bool(self._granted_at)

    def watch(self, request_id: int) -> messages.Watch:
        """Drop all messages; returns the request that subscribes after the last one taken."""
        credit = self._start_again()
        return msgspec.structs.replace(self._watch, id=request_id, after=self.after, credit=credit)

    def rewind(self, request_id: int) -> messages.Rewind:
        """Drop all messages; returns the request that has the subscription send them again."""
        assert self.after is not None  # the node has confirmed the subscription
        credit = self._start_again()
        return messages.Rewind(request_id, self.after, credit)

    def drop(self) -> None:
        """Drop all messages, and ignore further ones until the next confirmation."""
        if self._arrived:
            self._dropped_seq = self._arrived[0][0].seq
            self._pace_s = MAX_WAIT_S  # whatever has delayed them may do so again
        self._arrived.clear()
        self.is_confirmed = False

    def confirm(self, reply: Confirmation) -> None:
        """Accept the messages that follow this reply."""
        self.is_confirmed = True
        if isinstance(reply, messages.Watching):
            if self.after is None:
                self.after = reply.after
            self.missed = _report_gap(reply) or self.missed

    def receive(self, message: Numbered, empty_at: float) -> None:
        """Queue a message unless it is a repetition; its socket was last empty at `empty_at`."""
        if not self.is_confirmed:
            return
        granted_at = self._granted_at.popleft() if self._granted_at else empty_at
        last_seq = self._arrived[-1][0].seq if self._arrived else self.after
        if last_seq is None or message.seq > last_seq:
            self._arrived.append((message, max(granted_at, empty_at)))

    def begin_wait(self) -> None:
        """Note that the consumer asks for a message, and how long the last one has kept it busy."""
        self._dropped_seq = None
        if self._taken_at is None:
            return
        busy_s = min(self._clock() - self._taken_at, MAX_WAIT_S)
        self._pace_s = max(busy_s, PACE_DECAY * self._pace_s)
        self._taken_at = None

    def is_stale(self) -> bool:
        """Whether the next message may have waited too long.

        One that the node has sent again during this wait has not. Otherwise nothing would ever get
        through a slow network or an event loop that is blocked all the time.
        """
        if not self._arrived:
            return False
        message, arrived_at = self._arrived[0]
        return self._clock() - arrived_at > MAX_WAIT_S and message.seq != self._dropped_seq

    def more_credit(self) -> int:
        """The credit to grant now: 0 until half of what the consumer should have is used up."""
        wanted = self._wanted_credit()
        held = len(self._granted_at) + len(self._arrived)
        if 2 * held > wanted:
            return 0
        self._grant(wanted - held)
        return wanted - held

    def take(self) -> Numbered:
        """Remove the next message, for the consumer."""
        message, _ = self._arrived.popleft()
        self.after = message.seq
        self._taken_at = self._clock()
        return message

    def _start_again(self) -> int:
        """Drop all messages and the unused credit; returns the new credit."""
        self.drop()
        self._granted_at.clear()
        credit = self._wanted_credit()
        self._grant(credit)
        return credit

    def _grant(self, credit: int) -> None:
        self._granted_at.extend([self._clock()] * credit)

    def _wanted_credit(self) -> int:
        """As many messages as the consumer takes in half of MAX_WAIT_S, and at least one."""
        usable_s = MAX_WAIT_S / 2
        if self._pace_s * self._watch.credit <= usable_s:
            return self._watch.credit
        return max(1, int(usable_s / self._pace_s))


def result_of(message: Numbered) -> Delivery | Removal:
    """A message as the consumer gets it."""
    if isinstance(message, messages.Removal):
        return Removal(message.seq, message.memory_id)
    return Delivery(message.seq, decode(message.memory, MemoryRecord))


def _report_gap(reply: messages.Watching) -> int:
    """Log that deliveries were purged before they were read, if any were; returns their number."""
    if not reply.missed:
        return 0
    warn(
        __name__,
        f"the watch has missed {reply.missed} deliveries after number {reply.after}, "
        "which the node no longer keeps",
    )
    return reply.missed

"""Holds and restrictions on one link; `erasure/order_progress.py` says how nodes catch up.

A node that has orders sends its list first on a link, and the other answers with its own. The
deletions on that link then wait for the missing orders, so that a hold arrives before what it is
meant to stop. Nodes without orders exchange nothing.

A restriction or an end can change many memories, so a task of its own puts those into effect. The
link would otherwise fall silent meanwhile, and be closed.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final

import msgspec
import trio

from erasure import order_progress
from erasure.order_progress import Known, rights_of
from gossip.cores.limits import PeerEvent
from gossip.drivers.links.busy_database import retry_if_busy
from gossip.drivers.links.channel import PeerChannel
from gossip.replica import Replica
from gossip.wire.field_limits import MAX_CHUNK
from gossip.wire.messages import Deliver, Delivered, DeliveredStatus, Topic
from storage.errors import MnemeshError
from storage.identity import order_records
from storage.identity.order_records import Verdict
from storage.identity.records import InvalidRecord
from storage.local_node import Notifier

TOPICS: Final = (Topic.ORDER_PLACED, Topic.ORDER_ENDED, Topic.ORDER_LIST)
CATCH_UP_S: Final = 10.0
"""How long deletions wait for the peer's list, or for the orders in it."""
IN_ORDER_S: Final = 0.5
"""How long a link's later messages wait for a queued record, so that they rarely overtake it."""
MAX_QUEUED: Final = 100
_ANSWER: Final = re.compile(rf"({'|'.join(Verdict)}) (\d{{1,9}})")


@dataclass(eq=False)
class OrderExchange:
    """What all links share."""

    replica: Replica
    outbox_due: Notifier
    answered: Notifier = field(default_factory=Notifier)  # a peer's answer was stored
    widened: Notifier = field(default_factory=Notifier)  # a verdict of this node has changed


class OrderSession:
    def __init__(
        self, shared: OrderExchange, channel: PeerChannel, post: Callable[[Delivered], object]
    ) -> None:
        self._shared = shared
        self._post = post
        self._queue, self._queued = trio.open_memory_channel[tuple[Deliver, bytes]](MAX_QUEUED)
        self._unfinished = 0  # the queued records, and the one that is being applied
        self._replica = shared.replica
        self._channel = channel
        self._has_told = False
        self._heard = trio.Event()
        self._missing: set[bytes] = set()
        self._arrived = Notifier()
        self._widened = shared.widened.event

    async def open(self) -> None:
        """Send this node's list, unless that is empty."""
        if known := await self._known():
            await self._tell(known)

    async def run(self) -> None:
        """Apply records, and send the list as an answer and whenever a verdict has changed."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._apply_queued)
            nursery.start_soon(self._follow_verdicts)
            if not self._has_told:
                await self._heard.wait()
                await self._tell(await retry_if_busy(self._known))

    async def _follow_verdicts(self) -> None:
        while True:
            await self._widened.wait()
            self._widened = self._shared.widened.event
            await self._tell(await retry_if_busy(self._known))

    async def await_list(self) -> None:
        """Wait until the orders that the peer lacks are in the outbox."""
        if self._has_told:
            with trio.move_on_after(CATCH_UP_S):
                await self._heard.wait()

    async def await_missing(self) -> None:
        """Wait for the orders that only the peer has; not in the task that reads the link."""
        with trio.move_on_after(CATCH_UP_S):
            while self._missing:
                await self._arrived.event.wait()
        await self._await_queued()
        self._missing.clear()

    async def take(self, message: Deliver, body: bytes) -> None:
        """Handle a whole document. A new hold is in effect before the link's next message."""
        if message.topic is Topic.ORDER_LIST:
            await self._compare(body)
        elif _places_hold(body):
            await self._answer(message, body)
        else:
            self._unfinished += 1
            await self._queue.send((message, body))
            if self._unfinished == 1:
                with trio.move_on_after(IN_ORDER_S):
                    await self._await_queued()

    async def _apply_queued(self) -> None:
        async for message, body in self._queued:
            await retry_if_busy(self._answer, message, body)
            self._unfinished -= 1
            self._arrived.notify()

    async def _await_queued(self) -> None:
        while self._unfinished:
            await self._arrived.event.wait()

    async def _answer(self, message: Deliver, body: bytes) -> None:
        status, reason = await self._put_into_effect(body)
        self._missing.discard(message.subject)
        self._arrived.notify()
        nonce = self._channel.peer_nonce
        self._post(Delivered(message.topic, message.subject, status, reason, nonce))

    async def take_receipt(self, message: Delivered) -> None:
        """Store what the peer has done with a record."""
        found = _ANSWER.fullmatch(message.reason)
        if found is None or message.status is DeliveredStatus.REFUSED:
            return
        is_ended = message.topic is Topic.ORDER_ENDED
        known = Known(message.subject, is_ended, Verdict(found[1]), int(found[2]))
        rights = rights_of(self._replica.erasure)
        peer = self._channel.peer_id
        await self._replica.db.transact(order_progress.note_answer, rights, peer, known)
        self._shared.answered.notify()

    async def _put_into_effect(self, wire: bytes) -> tuple[DeliveredStatus, str]:
        try:
            answer = await self._replica.hooks.take_order(wire, self._channel.peer_id)
        except MnemeshError as error:
            if error.retryable:
                raise
            self._replica.hooks.count("refused_total", error.code)
            return DeliveredStatus.REFUSED, error.code
        return DeliveredStatus.STORED, f"{answer.verdict} {answer.changed}"

    async def _known(self) -> list[Known]:
        rights = rights_of(self._replica.erasure)
        peer = self._channel.peer_id
        return await self._replica.db.read_committed(order_progress.known_to, rights, peer)

    async def _tell(self, known: list[Known]) -> None:
        self._has_told = True
        body = msgspec.msgpack.encode(known)
        for offset in range(0, len(body), MAX_CHUNK):
            chunk = body[offset : offset + MAX_CHUNK]
            await self._channel.send(Deliver(Topic.ORDER_LIST, b"", len(body), offset, chunk))

    async def _compare(self, body: bytes) -> None:
        replica = self._replica
        peer = self._channel.peer_id
        try:
            listed = msgspec.msgpack.decode(body, type=list[Known])
        except (msgspec.MsgspecError, RecursionError):
            replica.record(peer, PeerEvent.MALFORMED)
            return
        rights = rights_of(replica.erasure)
        now = replica.node.wall()
        self._missing = await replica.db.transact(order_progress.compare, rights, peer, listed, now)
        self._heard.set()
        self._shared.outbox_due.notify()
        self._shared.answered.notify()


def _places_hold(wire: bytes) -> bool:
    try:
        record, _ = order_records.parse(wire)
    except InvalidRecord:  # it is refused with this reason when its turn comes
        return False
    return record.header.kind == "hold" and record.terms is not None

"""Sends the outbox, a durable message queue, until each peer has acknowledged its rows.

Rows leave in the order of `OutboxTopic`. Those other than tombstones and revisions are sent in
chunks as documents. Tombstones and withdrawals are offered by id, since the peer may have them from
a walk, repair or another holder.
Only a few that this node has just signed are sent whole, which saves a round trip.
"""

from __future__ import annotations

import math
import random
from collections import defaultdict
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from itertools import groupby, starmap

import trio
from cachetools import FIFOCache

from erasure.erasure_context import Count
from gossip.cores.skipped import UNDECIDED, SkippedRecords
from gossip.drivers.deletions.deletion_acks import DeletionAck, DeletionAcks
from gossip.drivers.links.channel import PeerChannel
from gossip.drivers.links.pending_replies import REPLY_S
from gossip.settings import OutboxSettings
from gossip.wire.codec import paginate
from gossip.wire.field_limits import MAX_CHUNK, MAX_TOMB, TOMBS_PER_PAGE
from gossip.wire.messages import (
    Deliver,
    Delivered,
    DeliveredStatus,
    TombOffer,
    TombOfferAck,
    Tombs,
    TombsAck,
    Topic,
)
from storage.errors import InvalidInput
from storage.identity import clock, records
from storage.local_node import LocalNode, Notifier
from storage.model import Hlc, MemoryId, NodeId, OutboxItem
from storage.postgres.cached_read import CachedRead
from storage.postgres.pool import Database, Tx
from storage.rows.mesh import outbox, repair, withdrawals
from storage.rows.mesh.outbox import OutboxTopic

BATCH = TOMBS_PER_PAGE
"""Outbox rows that are read per batch."""
POLL_S = 1.0
"""Seconds between checks for new rows without a wakeup. Only a change causes a query."""
RESTING_POLL_S = 5.0
MAX_PUSHED = 16
"""Maximum number of new records that are sent without an offer."""
MAX_SENT = 4_096
"""Maximum number of unacknowledged tombstones that are tracked per link."""


@dataclass(kw_only=True)
class Outbox:
    """Watches the outbox for all links of a node."""

    db: Database
    node: LocalNode
    settings: OutboxSettings
    due: Notifier  # rows were committed
    want_link: Callable[[NodeId], None]
    count: Count
    rng: random.Random

    def __post_init__(self) -> None:
        self.waiting = CachedRead(self.db, outbox.waiting_peers, "outbox")
        self.changed = Notifier()
        self.acks = DeletionAcks(self.db, self.node, self.changed)
        # deletions of this node that a peer refused; a later acknowledgement removes them
        self.refused: defaultdict[NodeId, SkippedRecords] = defaultdict(SkippedRecords)

    async def run(self) -> None:
        """Wake the senders when rows change, and ask for a link to each peer that has any."""
        seen = None
        while True:
            due = self.due.event
            if seen != (seen := self.waiting.version):
                self.changed.notify()
            with self.node.health.attempt("gossip.outbox"):
                for peer in await self.waiting.get():
                    self.want_link(peer)
            await self.db.activity.pause(POLL_S, RESTING_POLL_S, due)


@dataclass(slots=True)
class SentTombstones:
    """Tombstones and withdrawals sent over one link that wait for an ack, at most 4,096.

    A row that is evicted is sent again after its back-off.
    """

    # by record id: the key (`subject`) of the outbox row and, for a withdrawal, its version
    subjects: FIFOCache[bytes, tuple[bytes, bytes | None]] = field(
        default_factory=lambda: FIFOCache(MAX_SENT)
    )

    def record(self, record_id: bytes, subject: bytes, version: bytes | None = None) -> None:
        """Track a record that is being sent."""
        self.subjects[record_id] = subject, version


class OutboxSender:
    """Sends the rows of one peer over a link. `send_revisions` sends new versions."""

    def __init__(
        self,
        shared: Outbox,
        channel: PeerChannel,
        send_revisions: Callable[[Mapping[MemoryId, Hlc]], Awaitable[None]],
    ) -> None:
        self.offered: dict[bytes, bytes] = {}  # the offered records of the last batch, by id
        self._shared = shared
        self._channel = channel
        self._send_revisions = send_revisions
        self._sent = SentTombstones()
        self._in_flight: set[bytes] = set()  # ids of the last batch without an answer
        self._answered = Notifier()
        # by topic and subject: until when the answer to a document is awaited
        self._awaited: dict[tuple[Topic, bytes], float] = {}

    async def run(self) -> None:
        """Send due rows until the link closes."""
        shared = self._shared
        seen = None
        retry_at = None
        was_idle = False
        while True:
            changed = shared.changed.event
            version = shared.waiting.version
            now = shared.node.wall()
            if version != seen or (retry_at is not None and now >= retry_at):
                await shared.acks.flush_for(self._channel.peer_id)
                seen = shared.waiting.version
                retry_at = None
                if self._channel.peer_id in await shared.waiting.get():
                    rows, retry_at = await shared.db.read_committed(self._read, now)
                    if rows:
                        await self._send_batch(rows, is_backlog=not was_idle)
                        was_idle = False
                        if len(rows) == BATCH:  # more may be due
                            seen = None
                        continue
            was_idle = True
            with trio.move_on_after(math.inf if retry_at is None else POLL_S):
                await changed.wait()

    async def take_ack(self, message: TombsAck | TombOfferAck) -> None:
        """Mark the rows as done whose records the peer applied or permanently refused."""
        shared = self._shared
        peer = self._channel.peer_id
        sent = self._sent.subjects
        answered = [(each, reason) for each, reason in message.refused if each in sent]
        final = [each for each, reason in answered if reason not in UNDECIDED]
        acked = [sent.pop(each) for each in (*message.ids, *final) if each in sent]
        await shared.acks.add([DeletionAck(peer, *each) for each in acked])
        for record_id in message.ids:
            shared.refused[peer].settle(record_id)
        for record_id, reason in answered:
            shared.refused[peer].add(record_id, reason)
        if answered:
            shared.count("tombstones_refused_total", "", len(answered))
        self._in_flight -= {*message.ids, *(each for each, _ in message.refused)}
        self._answered.notify()

    async def take_receipt(self, message: Delivered) -> None:
        """Mark the row of a document as done; a refused document is sent again later."""
        shared = self._shared
        peer = self._channel.peer_id
        if message.status is DeliveredStatus.REFUSED:
            self._awaited.pop((message.topic, message.subject), None)
            shared.count("documents_refused_total", message.topic.value)
            if message.topic in (Topic.FENCE, Topic.NOTICE):
                shared.refused[peer].add(message.subject, message.reason)
            return
        shared.refused[peer].settle(message.subject)
        if message.topic is Topic.ORDER_LIST:  # no row of the outbox
            return
        topic = OutboxTopic(message.topic.value)
        now = shared.node.wall()
        await shared.db.transact(outbox.mark_done, topic, peer, [message.subject], now)
        self._awaited.pop((message.topic, message.subject), None)

    async def _read(self, tx: Tx, now: datetime) -> tuple[list[OutboxItem], datetime | None]:
        """The due rows or, without any, the time of the next retry."""
        peer = self._channel.peer_id
        rows = await outbox.ready(tx, peer, now, BATCH)
        return rows, None if rows else await outbox.next_retry(tx, peer, now)

    async def _send_batch(self, rows: Sequence[OutboxItem], *, is_backlog: bool) -> None:
        """Send rows, and wait for the answers to their records, so that none is sent twice."""
        now = trio.current_time()
        self._awaited = {key: until for key, until in self._awaited.items() if until > now}
        # Tombstones are mostly acknowledged at once, and then need no time for a retry.
        is_marked = any(row.topic != OutboxTopic.TOMBSTONE for row in rows)
        if is_marked:
            await self._shared.db.transact(self._mark_sent, rows)
        self._in_flight.clear()
        self.offered = {}
        for topic, group in groupby(rows, key=lambda row: row.topic):
            items = list(group)
            if topic == OutboxTopic.TOMBSTONE:
                await self._send_records([(item, item.body) for item in items], is_backlog)
            elif topic == OutboxTopic.REVISION:
                await self._send_versions(items, is_backlog)
            else:
                for item in items:
                    await self._send_document(item)
        with trio.move_on_after(min(REPLY_S, self._shared.settings.retry_max_s)):
            while self._in_flight:
                await self._answered.event.wait()
        unacknowledged = {subject for subject, _ in self._sent.subjects.values()}
        has_retry = self._in_flight or any(row.subject in unacknowledged for row in rows)
        if has_retry and not is_marked:
            await self._shared.db.transact(self._mark_sent, rows)

    async def _send_records(
        self, rows: Sequence[tuple[OutboxItem, bytes]], is_backlog: bool
    ) -> None:
        """Offer or send the signed tombstones or withdrawals of rows."""
        channel = self._channel
        is_news = not is_backlog and len(rows) <= MAX_PUSHED and all(starmap(self._is_own, rows))
        is_offer = not is_news
        wires: dict[bytes, bytes] = {}
        for item, wire in rows:
            key = repair.record_id(wire) if is_offer else records.record_id(b"", wire)
            wires[key] = wire
            version = item.body if item.topic == OutboxTopic.REVISION else None
            self._sent.record(key, item.subject, version)
        self._in_flight.update(wires)
        if is_offer:
            self.offered |= wires
            await channel.send(TombOffer(tuple(wires)))
        else:
            for page in paginate(wires.values(), TOMBS_PER_PAGE):
                await channel.send(Tombs(page))

    def _is_own(self, item: OutboxItem, wire: bytes) -> bool:
        """Whether this is the first attempt to send a record that this node has signed."""
        try:
            record = records.decode_deletion(records.parse_signed(wire, max_bytes=MAX_TOMB).b)
        except InvalidInput:  # the peer's refusal reports it
            return False
        return not item.attempts and record.origin == self._shared.node.node_id

    async def _send_versions(self, items: Sequence[OutboxItem], is_backlog: bool) -> None:
        """Send the withdrawal of each version, or else its diff."""
        versions = {item.subject: clock.from_bytes(item.body) for item in items}
        wires = await self._shared.db.read_committed(withdrawals.wires_of, versions)
        if withdrawn := [(item, wires[item.subject]) for item in items if item.subject in wires]:
            await self._send_records(withdrawn, is_backlog)
        revised = {key: version for key, version in versions.items() if key not in wires}
        if revised:
            await self._send_revisions(revised)

    async def _send_document(self, item: OutboxItem) -> None:
        """Skip one whose answer is awaited: a link loses nothing, and repeats slow the peer."""
        topic = Topic(item.topic)
        size = len(item.body)
        if item.attempts and (topic, item.subject) in self._awaited:  # a new body has no attempts
            return
        self._awaited[topic, item.subject] = trio.current_time() + REPLY_S
        for offset in range(0, size, MAX_CHUNK):
            chunk = item.body[offset : offset + MAX_CHUNK]
            await self._channel.send(Deliver(topic, item.subject, size, offset, chunk))

    async def _mark_sent(self, tx: Tx, rows: Sequence[OutboxItem]) -> None:
        """Set the next attempt: the back-off doubles from 0.5 s to 5 min, +-20 %."""
        shared = self._shared
        settings = self._shared.settings
        now = shared.node.wall()
        by_attempt = sorted(rows, key=lambda row: row.attempts)
        for attempts, items in groupby(by_attempt, key=lambda row: row.attempts):
            wait = min(settings.retry_max_s, settings.retry_min_s * 2 ** min(attempts + 1, 20))
            wait *= shared.rng.uniform(0.8, 1.2)
            await outbox.mark_sent(tx, list(items), now + timedelta(seconds=wait))

"""The copies and their acks on one link.

Batches wait in a bounded inbox for a task of their own, so that the link's reader stays free for
pings, tombstones and the answers to recalls. That task takes turns between single memories, bursts
and repair. It pauses after copies that this node did not store, which no honest peer sends many of.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, nullcontext
from typing import NamedTuple

import msgspec
import trio

from gossip.cores.limits import PeerGrade
from gossip.cores.walk_events import PENALTIES, RecvAck, Refusal, SendAck
from gossip.drivers.copies import repair
from gossip.drivers.copies.content_fetch import ContentFetcher
from gossip.drivers.copies.copy_sender import WINDOW, CopySender
from gossip.drivers.copies.copy_store import MAX_GROUPED
from gossip.drivers.copies.inbound import CopyRefused, Inbound, verify_copy
from gossip.drivers.copies.walk_driver import BATCH, Arrival, WalkDriver
from gossip.drivers.links.busy_database import retry_if_busy
from gossip.drivers.links.channel import PeerChannel
from gossip.drivers.links.pending_replies import FetchTracker
from gossip.drivers.links.send_queue import SendQueue
from gossip.drivers.members.card_exchange import CardExchange
from gossip.replica import Replica
from gossip.wire.field_limits import IDS_PER_FETCH
from gossip.wire.messages import Acks, AckStatus, Branch, Cards, Copies, Copy, Keep
from storage.identity import records
from storage.local_node import Notifier
from storage.rows.mesh import diffs

INBOX = 2 * WINDOW
"""Number of waiting copies above which the link is not read; an honest peer sends no more."""
VERIFIED_AT_ONCE = 16
"""Copies that are verified before recalls and other tasks run; about 4 ms."""


class _Read(msgspec.Struct, frozen=True):
    """A walk copy that has not been checked yet."""

    diff_id: bytes
    body: bytes
    sig: bytes
    hop: Branch
    read_ms: int  # monotonic


class _Repaired(NamedTuple):
    """A copy from outside a walk that has not been checked yet."""

    diff_id: bytes
    copy: Copy | Keep
    was_asked_for: bool


class CopyExchange:
    """Receives copies from one peer, and sends it those that wait for it."""

    def __init__(
        self,
        replica: Replica,
        walks: WalkDriver,
        cards: CardExchange,
        channel: PeerChannel,
        messages: SendQueue,
        content: ContentFetcher,
        fetching: FetchTracker,
        sender: CopySender,
    ) -> None:
        self.sender = sender
        self._replica = replica
        self._walks = walks
        self._cards = cards
        self._channel = channel
        self._peer = channel.peer_id
        self._messages = messages
        self._content = content
        self._fetching = fetching  # the copies that repair has asked for
        self._singles: deque[_Read] = deque()
        self._bursts: deque[_Read] = deque()
        self._repaired: deque[_Repaired] = deque()
        self._inbox_changed = Notifier()
        self._is_collecting = False

    async def take(self, message: Copy | Copies | Keep | Acks) -> None:
        """Handle a message for the link's reader."""
        match message:
            case Copies():
                await self._take_batch(message)
            case Copy() | Keep():
                await self._take_repaired(message)
            case Acks():
                await self._take_acks(message.acks, message.nonce)

    # Walks

    async def run(self) -> None:
        """Store the copies in the inbox until the link ends."""
        async with trio.open_nursery() as nursery:
            while True:
                if not (self._singles or self._bursts or self._repaired):
                    await self._inbox_changed.event.wait()
                for inbox in (self._singles, self._bursts):
                    if inbox:
                        batch = [inbox.popleft() for _ in range(min(BATCH, len(inbox)))]
                        self._inbox_changed.notify()
                        await self._receive(batch, nursery)
                if count := min(IDS_PER_FETCH, len(self._repaired)):
                    repaired = [self._repaired.popleft() for _ in range(count)]
                    self._inbox_changed.notify()
                    is_large = count > MAX_GROUPED
                    async with self._replica.catching_up if is_large else nullcontext():
                        await self._receive_repaired(repaired, nursery)
                if self._replica.grade(self._peer) is PeerGrade.DISCONNECT:
                    await self._channel.aclose("low_score")

    def _read(self, body: bytes, sig: bytes, hop: Branch) -> _Read:
        diff_id = records.record_id(records.DOMAIN_DIFF, body)
        return _Read(diff_id, body, sig, hop, self._replica.mono_ms())

    async def _take_batch(self, message: Copies) -> None:
        batch = [self._read(copy.body, copy.sig, copy.branch) for copy in message.copies]
        self._answer([SendAck(self._peer, one.diff_id, AckStatus.RECEIVED) for one in batch])
        for read, copy in zip(batch, message.copies, strict=True):
            (self._bursts if copy.branch.bulk else self._singles).append(read)
        if self._bursts:
            self._walks.bursts.note(self._replica.mono_ms())
        await self._await_room()

    async def _await_room(self) -> None:
        """Wake the task that stores copies, and wait while the inbox is full."""
        self._inbox_changed.notify()
        while len(self._singles) + len(self._bursts) + len(self._repaired) > INBOX:
            await self._inbox_changed.event.wait()

    async def _receive(self, batch: Sequence[_Read], nursery: trio.Nursery) -> None:
        peer = self._peer
        arrivals: list[Arrival] = []
        refused: list[SendAck] = []
        for place, read in enumerate(batch, 1):
            try:
                inbound = self._verify(read.body, read.sig)
            except CopyRefused as error:
                refused += self._walks.refuse(peer, read.diff_id, read.hop, error.refusal)
            else:
                content = inbound.record.content
                if content is None and await repair.wants(self._replica, inbound):
                    nursery.start_soon(self._receive_long, read, inbound)
                else:
                    arrivals.append(Arrival(inbound, read.hop, read.read_ms, content))
            if place % VERIFIED_AT_ONCE == 0:
                await self._replica.node.foreground.give_way()
        self._answer(refused)
        await self._store(arrivals, batch)

    def _verify(self, body: bytes, sig: bytes, *, asked: bool = False) -> Inbound:
        """Raises CopyRefused."""
        is_barred = self._replica.grade(self._peer) in (PeerGrade.REPAIR_ONLY, PeerGrade.DISCONNECT)
        if is_barred and not asked:
            raise CopyRefused(Refusal.RATE)
        inbound = verify_copy(self._replica, body, sig, self._peer, any_model=asked)
        if inbound.record.content is None and self._content.is_full:
            raise CopyRefused(Refusal.RATE)
        return inbound

    async def _receive_long(self, read: _Read, inbound: Inbound) -> None:
        content = await self._fetch(inbound)
        if isinstance(content, Refusal):
            refused = self._walks.refuse(self._peer, read.diff_id, read.hop, content)
            self._answer(refused)
        else:
            await self._store([Arrival(inbound, read.hop, read.read_ms, content)], [read])

    async def _fetch(self, inbound: Inbound) -> str | Refusal:
        """The text of a diff that has only its hash, because it is above 16 KiB."""
        try:
            return await self._content.fetch(inbound)
        except (CopyRefused, trio.TooSlowError) as error:
            self._replica.hooks.count("content_fetch_failed_total")
            return error.refusal if isinstance(error, CopyRefused) else Refusal.RATE

    async def _store(self, arrivals: Sequence[Arrival], batch: Sequence[_Read]) -> None:
        acks, stored = await retry_if_busy(self._walks.receive, self._peer, arrivals)
        self._answer(acks)
        if batch[0].hop.bulk:
            versions = [(each.inbound.record.agent, each.inbound.hlc) for each in arrivals]
            # Repeated copies are no progress, or a peer could hold back repair with them.
            self._walks.bursts.note(self._replica.mono_ms(), versions if stored else ())
        if wasted := len(arrivals) - stored:
            mono = self._replica.mono_ms()
            await trio.sleep(
                self._replica.scores.of(self._peer, mono).charge_wasted(wasted, mono) / 1_000
            )

    def _answer(self, acks: Sequence[SendAck]) -> None:
        if items := tuple((ack.diff_id, ack.status, ack.reason) for ack in acks):
            self._messages.post(Acks(items, self._channel.peer_nonce))

    # Repair, new versions for holders, and second copies

    async def _take_repaired(self, copy: Copy | Keep) -> None:
        diff_id = records.record_id(records.DOMAIN_DIFF, copy.body)
        asked = self._fetching.claim(diff_id)
        self._repaired.append(_Repaired(diff_id, copy, asked))
        if not (asked and self._is_collecting) or len(self._repaired) >= IDS_PER_FETCH:
            await self._await_room()

    async def _receive_repaired(self, batch: Sequence[_Repaired], nursery: trio.Nursery) -> None:
        ready = []
        for place, each in enumerate(batch, 1):
            if received := await retry_if_busy(self._check_repaired, each, nursery):
                ready.append(received)
            if place % VERIFIED_AT_ONCE == 0:
                await self._replica.node.foreground.give_way()
        await self._store_repaired(ready)

    async def _check_repaired(
        self, read: _Repaired, nursery: trio.Nursery
    ) -> repair.Received | None:
        """The copy if it can be stored now; None if it is refused, or its text must be fetched."""
        diff_id, copy, asked = read
        try:
            inbound = self._verify(copy.body, copy.sig, asked=asked)
        except CopyRefused as error:
            self._refuse_repaired(diff_id, error.refusal)
            return None
        record = inbound.record
        must_keep = self._must_keep(copy, inbound, asked=asked)
        if not (must_keep or record.kind == repair.REVISE):
            self._replica.hooks.count("refused_total", "unasked")
        elif repair.is_too_old(self._replica, self._channel, inbound, asked=asked):
            self._refuse_repaired(diff_id, Refusal.EXPIRED_CLOCK)
        elif record.content is None and (
            must_keep
            or record.model != self._replica.model
            or await repair.wants(self._replica, inbound)
        ):
            nursery.start_soon(self._repair_long, inbound, must_keep)
        else:
            return repair.Received(inbound, record.content, must_keep)
        return None

    @contextmanager
    def collecting(self) -> Iterator[None]:
        """Surround a fetch, whose copies are then stored together."""
        self._is_collecting = True
        try:
            yield
        finally:
            self._is_collecting = False
            self._inbox_changed.notify()

    def _must_keep(self, copy: Copy | Keep, inbound: Inbound, *, asked: bool) -> bool:
        """Whether to store a copy without consulting this node's profile.

        The peer has chosen an offered copy by its row, which can say more than the diff. Such a
        copy would count as missing for good if it were declined.
        """
        if asked:
            return True
        may_hold = self._replica.settings.keep_users or not inbound.traits.of_user
        return isinstance(copy, Keep) and inbound.record.origin == self._peer and may_hold

    async def _repair_long(self, inbound: Inbound, must_keep: bool) -> None:
        content = await self._fetch(inbound)
        if isinstance(content, Refusal):
            self._refuse_repaired(inbound.diff_id, content)
        else:
            await self._store_repaired([repair.Received(inbound, content, must_keep)])

    async def _store_repaired(self, copies: Sequence[repair.Received]) -> None:
        batch = await repair.embedded(self._replica, copies)
        for diff_id in {x.inbound.diff_id for x in copies} - {x.inbound.diff_id for x in batch}:
            self._refuse_repaired(diff_id, Refusal.MODEL)
        outcomes = await retry_if_busy(repair.store_copies, self._replica, self._peer, batch)
        acks = []
        for (status, reason), each in zip(outcomes, batch, strict=True):
            kept = status in (AckStatus.STORED, AckStatus.DUP)
            self._fetching.settle(each.inbound.diff_id, kept)
            acks.append(SendAck(self._peer, each.inbound.diff_id, status, reason))
        self._answer(acks)

    def _refuse_repaired(self, diff_id: bytes, refusal: Refusal) -> None:
        self._replica.hooks.count("refused_total", refusal.value)
        if refusal in PENALTIES:
            self._replica.record(self._peer, PENALTIES[refusal])
        self._fetching.settle(diff_id, kept=False)
        self._answer([SendAck(self._peer, diff_id, AckStatus.REFUSED, refusal.value)])

    # Acks

    async def _take_acks(self, items: Sequence[tuple[bytes, AckStatus, str]], nonce: bytes) -> None:
        if nonce != self._channel.own_nonce:
            self._replica.hooks.count("refused_total", "nonce")
            return
        acks = [RecvAck(self._peer, *item) for item in items]
        self.sender.answered([ack.diff_id for ack in acks if ack.status is not AckStatus.RECEIVED])
        await self._walks.receive_acks(acks)
        if unverified := [ack.diff_id for ack in acks if ack.reason == Refusal.ACL]:
            await self._send_cards(unverified)

    async def _send_cards(self, diff_ids: Sequence[bytes]) -> None:
        """Send the public keys of agents whose diffs the peer could not verify.

        The peer fetches the diffs again. Each key is in a card, which this node signed.
        """
        shared = self._channel.shared_projects
        found = await self._replica.db.read(diffs.by_ids, diff_ids)
        authors = {(each.agent_id, each.project_id) for each in found if each.project_id in shared}
        await self._cards.issue_missing(authors)
        for agent, project_id in sorted(authors):
            project = self._replica.access.current.projects.get(project_id)
            card = project.cards.get(agent) if project else None
            if card is not None:
                self._messages.post(Cards((card.wire,)))

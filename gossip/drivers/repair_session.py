"""Repair and the outbox on one link: connects them to the node, and routes their messages."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import TypeAlias

import trio

from gossip.cores.limits import TokenBucket
from gossip.drivers.copies import repair
from gossip.drivers.copies.comparison_server import ComparisonServer
from gossip.drivers.copies.diff_lists import RETRY_MS
from gossip.drivers.copies.diff_repair import DiffPuller, Pulled
from gossip.drivers.deletions import order_exchange, outbox_sync
from gossip.drivers.deletions.order_exchange import OrderSession
from gossip.drivers.deletions.outbox_sender import OutboxSender
from gossip.drivers.deletions.position_exchange import PositionExchange
from gossip.drivers.deletions.tombstone_repair import TombstonePuller
from gossip.drivers.links.busy_database import retry_if_busy
from gossip.drivers.links.channel import PeerChannel
from gossip.gossip_context import GossipContext
from gossip.wire.messages import (
    Busy,
    Compare,
    Compared,
    Deliver,
    Delivered,
    Fetch,
    Holdings,
    Message,
    Offers,
    PageSince,
    Position,
    PullSince,
    TombFetch,
    TombIds,
    TombOffer,
    TombOfferAck,
    TombPull,
    TombRecords,
    Tombs,
    TombsAck,
    TombWalk,
    Topic,
)
from storage.identity import records
from storage.model import ProjectId

MINUTE = 60
"""Seconds. Also the token cost of one event, which turns a per-second rate into one per minute."""
RENEWALS_PER_MIN = 6
"""Limit on resending this node's profile to a peer that answered a pull with Busy."""
CATCH_UP_MS = 60_000
"""How long after a link opens missing diffs are retried without waiting for the next round."""
WAITING_OFFERS = 2
"""Further offers are dropped; the peer repeats them."""

Work: TypeAlias = Callable[[], Awaitable[None]]


class RepairSession:
    """`post` queues a message, `enqueue` hands a request to a worker; neither blocks."""

    def __init__(
        self,
        mesh: GossipContext,
        channel: PeerChannel,
        post: Callable[[Message], object],
        enqueue: Callable[[Work], None],
        fetch: Callable[[Sequence[bytes]], Awaitable[int]],
    ) -> None:
        self._mesh = mesh
        self._channel = channel
        self._post = post
        self._enqueue = enqueue
        self._tombstones = TombstonePuller(mesh.tombstone_repair, channel, self._apply_pulled)
        self._orders = OrderSession(mesh.orders, channel, post)
        self._diffs = DiffPuller(mesh.diff_repair, channel, fetch)
        self._comparisons = ComparisonServer(mesh.replica, mesh.cards, channel)
        self._positions = PositionExchange(mesh.replica, mesh.positions, channel)
        revise = partial(repair.send_revisions, mesh.replica, channel)
        self._outbox = OutboxSender(mesh.outbox, channel, revise)
        self._documents = outbox_sync.PartialDocuments()
        self._offer, self._offers = trio.open_memory_channel[TombOffer](WAITING_OFFERS)
        self._synced: set[ProjectId] = set()  # projects whose tombstones were pulled
        self._opened_ms = mesh.replica.mono_ms()
        self._pulls = TokenBucket(*self._pull_rate(), self._opened_ms)  # of the peer
        self._renewals = TokenBucket(RENEWALS_PER_MIN, MINUTE, self._opened_ms)

    async def open(self) -> None:
        """Send this node's positions and its list of orders, which precede all else on the link."""
        for project in sorted(self._channel.shared_projects):
            await self._positions.tell(project)
        await self._orders.open()

    async def run(self) -> None:
        """Send this node's outbox and take the peer's offers until the link ends."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._orders.run)
            nursery.start_soon(self._send_outbox)
            async for offer in self._offers:
                try:
                    self._post(await retry_if_busy(self._tombstones.take_offer, offer))
                except trio.TooSlowError:  # the peer offers them again
                    self._mesh.replica.hooks.count("repair_sessions_total", "timeout")

    async def _send_outbox(self) -> None:
        await self._orders.await_list()
        await retry_if_busy(self._outbox.run)

    def close(self) -> None:
        """Note that the peer has no link now. Projects without an answer keep their deadline."""
        self._mesh.tombstone_repair.unsettle(self._channel.peer_id, self._synced)

    async def pull(self) -> float:
        """Repair each shared project once; returns the seconds until the next round."""
        mesh = self._mesh
        wait = mesh.replica.settings.repair.period_s * mesh.rng.uniform(0.8, 1.2)
        for project in sorted(self._channel.shared_projects):
            try:
                retry_ms = await self._pull(project)
            except trio.TooSlowError:
                mesh.replica.hooks.count("repair_sessions_total", "timeout")
                continue
            mesh.agreement.update()
            if retry_ms is not None:
                wait = min(wait, max(retry_ms, RETRY_MS) / 1000)
                mesh.members.want_link(self._channel.peer_id)  # the next visit may be hours away
        return wait

    async def _pull(self, project: ProjectId) -> int | None:
        """Pull tombstones, then diffs; returns the milliseconds until an early retry."""
        mesh = self._mesh
        peer = self._channel.peer_id
        await self._positions.tell(project)
        if mesh.positions.is_refused(peer, project):
            return None
        mesh.tombstone_repair.begin(peer, project)
        stalls = mesh.replica.quarantines.stalls
        in_sync = await self._tombstones.pull(project)
        await self._orders.await_missing()  # a restored node must not serve without them
        if stalls != mesh.replica.quarantines.stalls:  # the answer may predate the stall
            return RETRY_MS
        if mesh.positions.is_refused(peer, project):  # the peer's position has arrived meanwhile
            return None
        await self._positions.advance(project)
        mesh.replica.hooks.count("repair_sessions_total", "tombstones")
        self._synced.add(project)
        mesh.tombstone_repair.settle(peer, project)
        await mesh.quarantine.synced(project, peer, in_sync=in_sync)
        if not mesh.replica.quarantines.may_take_content(project):
            mesh.tombstone_repair.skipped[peer].retry_unverified()
            return RETRY_MS
        pulled = await self._diffs.pull(project)
        if pulled is None:
            return None
        mesh.replica.hooks.count("repair_sessions_total", pulled.verdict)
        if pulled.retry_ms is None:
            return self._early_retry_ms(pulled)
        renewed = mesh.profile_exchange.own_message(project)
        if renewed is not None and self._renewals.take(MINUTE, mesh.replica.mono_ms()):
            self._post(renewed)
        return pulled.retry_ms

    def _early_retry_ms(self, pulled: Pulled) -> int | None:
        """When to fetch what is still missing, if that should not wait for the next round."""
        mesh = self._mesh
        now_ms = mesh.replica.mono_ms()
        is_new = now_ms - self._opened_ms < CATCH_UP_MS
        waits = []
        if pulled.again_ms is not None and (is_new or mesh.walks.bursts.pauses_repair(now_ms)):
            waits.append(pulled.again_ms)
        if pulled.compare_ms is not None and pulled.compare_ms < CATCH_UP_MS:
            waits.append(pulled.compare_ms)
        return min(waits, default=None)

    async def handle(self, message: Message) -> None:
        """Handle a message of repair or of an outbox, and ignore any other. For the reader task."""
        mesh = self._mesh
        channel = self._channel
        match message:
            case Tombs():
                await self._take_pushed(message)
            case TombIds():
                await self._tombstones.lists.put(message)
            case TombRecords():
                await self._tombstones.records.put(message)
            case TombOffer():
                with suppress(trio.WouldBlock):
                    self._offer.send_nowait(message)
            case TombWalk():
                await self._apply(message.records)
                if message.project in channel.shared_projects:
                    await mesh.tombstone_walks.forward(channel.peer_id, message)
            case TombsAck() | TombOfferAck() if message.nonce == channel.own_nonce:
                await self._outbox.take_ack(message)
            case Delivered(topic=Topic.NOTICE) if mesh.links.has_twin(channel.peer_id):
                return  # it stays in the outbox, so that the other machine gets it too
            case Delivered() if message.nonce == channel.own_nonce:
                if message.topic in order_exchange.TOPICS:
                    await self._orders.take_receipt(message)
                await self._outbox.take_receipt(message)
            case Deliver():
                await self._take_piece(message)
            case TombPull():
                self._enqueue(partial(self._serve_tombstones, message))
            case TombFetch():
                offered = self._outbox.offered
                self._enqueue(partial(mesh.tombstone_repair.serve_fetch, channel, message, offered))
            case PullSince():
                self._take_pull(message)
            case PageSince() | Busy() if self._diffs.pages.expected:
                await self._diffs.pages.put(message)
            case Compared() | Offers() | Busy():
                await self._diffs.comparer.answers.put(message)
            case Compare() | Holdings():
                self._enqueue(partial(self._comparisons.serve, message))
            case Fetch():
                serve = partial(repair.serve_fetch, offered=self._comparisons.offered)
                self._enqueue(partial(serve, mesh.replica, channel, message))
            case Position():
                await self._positions.take(message)
            case _:
                return

    async def _take_piece(self, message: Deliver) -> None:
        body = self._documents.add(message)
        if body is None:
            return
        if message.topic in order_exchange.TOPICS:
            await self._orders.take(message, body)
            return
        answer = await self._mesh.deletions.take_document(self._channel, message, body)
        if answer is not None:
            self._post(answer)

    async def _apply_pulled(self, wires: Sequence[bytes]) -> dict[bytes, str]:
        await self._orders.await_missing()
        return await self._apply(wires)

    async def _apply(self, wires: Sequence[bytes]) -> dict[bytes, str]:
        self._mesh.replica.hooks.count("repair_items_total", "deletions", len(wires))
        return await self._mesh.deletions.apply(self._channel.peer_id, wires)

    async def _take_pushed(self, message: Tombs) -> None:
        refused = await self._apply(message.records)
        applied = [wire for wire in message.records if wire not in refused]
        self._post(
            TombsAck(
                tuple(records.record_id(b"", wire) for wire in applied),
                tuple((records.record_id(b"", wire), why) for wire, why in refused.items()),
                self._channel.peer_nonce,
            )
        )

    async def _serve_tombstones(self, request: TombPull) -> None:
        mesh = self._mesh
        channel = self._channel
        await self._positions.tell(request.project)
        is_refused = mesh.positions.is_refused(channel.peer_id, request.project)
        if is_refused or request.project not in channel.shared_projects:
            return
        await mesh.tombstone_repair.serve(channel, request)

    def _take_pull(self, request: PullSince) -> None:
        """Queue a pull; those that start at the beginning are rate limited."""
        self._pulls.set_rates(*self._pull_rate())
        if request.after_seq or self._pulls.take(MINUTE, self._mesh.replica.mono_ms()):
            self._enqueue(partial(self._serve_page, request))
        else:
            self._post(Busy(RETRY_MS))

    async def _serve_page(self, request: PullSince) -> None:
        mesh = self._mesh
        channel = self._channel
        page = await mesh.diff_lists.serve(channel, request)
        if isinstance(page, PageSince) and page.last and not (page.ids or page.withheld):
            mesh.walks.repaired(channel.peer_id, request.project)
        await channel.send(page)

    def _pull_rate(self) -> tuple[int, int]:
        projects = max(1, len(self._channel.shared_projects))
        per_min = self._mesh.replica.settings.limits.repair_per_min * projects
        return per_min, MINUTE * per_min

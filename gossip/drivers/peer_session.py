"""The session on one link (TLS connection) to a peer, from the end of the handshake to its close.

One task reads, one writes from the send queue, one pulls repairs, one sends the outbox, one writes
for circuits, and four answer requests. The reader waits only for room in bounded queues, never for
a writer, so two nodes that send much to each other cannot deadlock.
An error closes only this link.
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import TypeAlias

import trio

from gossip.cores.limits import PeerGrade, TokenBucket
from gossip.cores.liveness import FrameReceived, LinkDown, LinkUp
from gossip.drivers.copies.content_fetch import FETCH_S, ContentFetcher, serve_content
from gossip.drivers.copies.copy_exchange import CopyExchange
from gossip.drivers.copies.copy_sender import CopySender
from gossip.drivers.copies.diff_lists import RETRY_MS
from gossip.drivers.links.busy_database import retry_if_busy
from gossip.drivers.links.channel import LinkError, PeerChannel, error_codes
from gossip.drivers.links.pending_replies import FetchTracker, PendingReplies
from gossip.drivers.links.send_queue import SendQueue
from gossip.drivers.links.traffic import cost_of, is_use
from gossip.drivers.members import project_keys
from gossip.drivers.members.access_exchange import AccessExchange
from gossip.drivers.repair_session import RepairSession
from gossip.gossip_context import GossipContext
from gossip.questions.question_exchange import QuestionExchange
from gossip.wire.codec import WireError
from gossip.wire.messages import (
    Acks,
    Acl,
    AclPage,
    AclPull,
    Ask,
    Busy,
    Cards,
    CircuitClose,
    CircuitCredit,
    CircuitData,
    CircuitOpen,
    Content,
    Copies,
    Copy,
    DigestMsg,
    DigestPull,
    Fetch,
    FetchDone,
    ForwardedProfile,
    Keep,
    KeyHandover,
    LinkState,
    MemberRecords,
    Message,
    OfficerRequest,
    OfficerTell,
    Ping,
    Pong,
    Presences,
    ProfileMsg,
    ProfilePull,
    ProfileVersions,
    ProjectKeys,
    Removed,
    SelectionAsk,
    SubjectAsk,
    Tell,
    UserAsk,
    WantContent,
)
from storage.errors import MnemeshError, first_error
from storage.health import TaskKind

log = logging.getLogger(__name__)

STABLE_S = 10.0
"""Seconds after which a link counts as working again."""
SERVERS = 4
"""Number of worker tasks that answer requests of the peer."""
SERVE_ROOM = 32
"""Capacity of the request queue of the worker tasks."""
MINUTE = 60
"""Seconds. Also the token cost of one event, which turns a per-second rate into one per minute."""
PROFILE_BURST = 3
"""Minimum burst size of the rate limit on received profiles."""

Work: TypeAlias = Callable[[], Awaitable[None]]


@dataclass(slots=True)
class PeerSession:
    """The state and the tasks of one link."""

    mesh: GossipContext
    channel: PeerChannel
    queue: SendQueue = field(init=False)
    content: ContentFetcher = field(init=False)
    copies: CopyExchange = field(init=False)
    access: AccessExchange = field(init=False)
    questions: QuestionExchange = field(init=False)
    repairs: RepairSession = field(init=False)
    fetched: PendingReplies[FetchDone] = field(default_factory=PendingReplies)  # replies to `Fetch`
    fetching: FetchTracker = field(default_factory=FetchTracker)
    greeted: trio.Event = field(default_factory=trio.Event)  # this node's state has been sent
    profiles: TokenBucket = field(init=False)  # rate limit on received profiles
    work: trio.MemorySendChannel[Work] = field(init=False)
    waiting: trio.MemoryReceiveChannel[Work] = field(init=False)

    def __post_init__(self) -> None:
        mesh = self.mesh
        mono = self.mesh.replica.mono_ms()
        self.queue = SendQueue(self.channel, mesh.replica.hooks.count)
        self.content = ContentFetcher(self.channel)
        self.copies = CopyExchange(
            mesh.replica,
            mesh.walks,
            mesh.cards,
            self.channel,
            self.queue,
            self.content,
            self.fetching,
            CopySender(mesh.walks, self.channel, self.queue),
        )
        self.access = AccessExchange(mesh.replica, mesh.membership, self.channel)
        self.questions = QuestionExchange(
            mesh.replica,
            mesh.server,
            mesh.digests,
            mesh.own_digests,
            mesh.calls,
            self.channel,
            self.queue,
        )
        self.profiles = TokenBucket(*self._profile_rate(), mono)
        self.repairs = RepairSession(
            mesh, self.channel, self.queue.post, self._enqueue, self._fetch
        )
        self.work, self.waiting = trio.open_memory_channel[Work](SERVE_ROOM)

    async def run(self) -> None:
        """Run until the link ends. Raises LinkError or WireError with the reason."""
        mesh = self.mesh
        peer = self.channel.peer_id
        if mesh.replica.grade(peer) is PeerGrade.DISCONNECT:
            await self.channel.aclose("low_score")
            return
        if not await mesh.links.close_duplicate(
            self.channel, mesh.replica.settings.membership.suspect_s
        ):
            return
        await mesh.membership.close_outdated(self.channel)
        await mesh.membership.record_hello(self.channel)
        if not self.channel.closed:
            await retry_if_busy(self.repairs.open)
        if self.channel.closed:  # replaced by another link, whose send queue must stay
            return
        mesh.members.link_up(self.channel, self.queue)
        mesh.detector.update(LinkUp(peer))
        data = {"peer": peer, "address": self.channel.address}
        log.info("linked to a peer", extra={"data": data})
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self.queue.run)
                nursery.start_soon(self.copies.run)
                nursery.start_soon(self._send_copies)
                nursery.start_soon(self._repair_loop)
                nursery.start_soon(self._report_stable)
                nursery.start_soon(self.repairs.run)
                for _ in range(SERVERS):
                    nursery.start_soon(self._serve)
                relayed = partial(handle, mesh)
                await nursery.start(mesh.relays.serve, self.channel, relayed)
                await self._read(nursery)
        finally:
            if mesh.members.peers[peer].queue is self.queue:
                is_agreed = mesh.members.link_down(self.channel)
                mesh.profile_exchange.profile_spread.link_down(peer)
                self.repairs.close()
                mesh.detector.update(LinkDown(peer, is_agreed))
                mesh.officers.end_calls(peer)
            self.questions.close()

    async def _report_stable(self) -> None:
        await trio.sleep(STABLE_S)
        self.mesh.replica.node.health.succeeded(TaskKind.LINK, self.channel.peer_id.hex())

    async def _send_copies(self) -> None:
        await self.greeted.wait()  # the cards that verify them go first
        await self.copies.sender.run()

    def _profile_rate(self) -> tuple[int, int]:
        projects = max(1, len(self.channel.shared_projects))
        per_min = self.mesh.replica.settings.limits.profiles_per_min * projects
        return per_min, MINUTE * max(PROFILE_BURST, per_min)

    # Requests to the peer

    async def _repair_loop(self) -> None:
        """Send this node's state, then repair at once and whenever it is due."""
        mesh = self.mesh
        await mesh.roster_exchange.greet(self.channel)
        for greeting in self.access.initial_messages():
            await self.channel.send(greeting)
        await self._send_state()
        self.greeted.set()
        while True:
            due = mesh.repair_due.event
            for again in self.access.overdue():
                await self.channel.send(again)
            with trio.move_on_after(await retry_if_busy(self.repairs.pull)):
                await due.wait()

    async def _send_state(self) -> None:
        """Send the cards of shared projects and this node's profiles in them."""
        mesh = self.mesh
        channel = self.channel
        for cards in mesh.cards.messages_for(channel):
            await channel.send(cards)
            self.copies.sender.cards_sent(cards)
        for project in sorted(channel.shared_projects):
            own = mesh.profile_exchange.own_message(project)
            if own is not None:
                await channel.send(own)

    async def _fetch(self, ids: Sequence[bytes]) -> int:
        self.fetching.start(ids)
        with self.fetched.expecting(), self.copies.collecting():
            await self.channel.send(Fetch(tuple(ids)))
            await self.fetched.get()
        stored = await self.fetching.wait(FETCH_S)
        self.mesh.diff_repair.fetched += stored
        return stored

    # Requests of the peer

    def _answer(self, answer: Message | None) -> None:
        if answer is not None:
            self.queue.post(answer)

    async def _serve(self) -> None:
        async for work in self.waiting:
            await retry_if_busy(work)

    def _enqueue(self, work: Work) -> None:
        """Queue a request for the four worker tasks, or answer Busy when 32 are queued."""
        try:
            self.work.send_nowait(work)
        except trio.WouldBlock:
            self.mesh.replica.hooks.count("repair_sessions_total", "refused")
            self.queue.post(Busy(RETRY_MS))

    def _send_access_list(self, request: AclPull) -> None:
        mesh = self.mesh
        page = self.access.page(request)
        if not isinstance(page, AclPage):
            self._answer(page)
            return
        project = mesh.replica.access.current.projects[page.project]
        # The list is not accepted without the endorsement of a rotated key.
        self._answer(project_keys.history_message(mesh.replica, project))
        self._answer(page)
        # The peer could not verify the cards, records, presences and profiles of members that are
        # new in the list, and those members may be away or removed by now.
        for cards in mesh.cards.agent_messages([page.project]):
            self.queue.post(cards)
        for message in mesh.roster_exchange.record_messages(project):
            self.queue.post(message)
        mesh.presences.send_gossip(self.channel)

    # Reading

    async def _read(self, nursery: trio.Nursery) -> None:
        mesh = self.mesh
        channel = self.channel
        while True:
            message = await channel.receive()
            mesh.members.peers[channel.peer_id].last_contact = mesh.replica.node.wall()
            mesh.detector.update(FrameReceived(channel.peer_id))
            if is_use(message):
                mesh.members.want_link(channel.peer_id)
            pause_ms = self._charge(message)
            await retry_if_busy(self._handle, message, nursery)
            if mesh.replica.grade(channel.peer_id) is PeerGrade.DISCONNECT:
                await channel.aclose("low_score")
                return
            if pause_ms:
                await trio.sleep(pause_ms / 1000)

    def _charge(self, message: Message) -> int:
        """Count a message against the peer's rates; returns the pause after it in ms."""
        if isinstance(message, ProfileMsg):
            self.profiles.set_rates(*self._profile_rate())
        traffic, size, n = cost_of(message)
        mono = self.mesh.replica.mono_ms()
        return self.mesh.replica.scores.of(self.channel.peer_id, mono).charge(
            traffic, size, n, mono
        )

    async def _handle(self, message: Message, nursery: trio.Nursery) -> None:
        mesh = self.mesh
        channel = self.channel
        match message:
            case CircuitData() | CircuitCredit() | CircuitOpen() | CircuitClose():
                mesh.relays.take(channel, message)
            case Ping() | Pong() | LinkState() | Presences():
                mesh.presences.take(channel, message)
            case Copy() | Copies() | Keep() | Acks():
                await self.copies.take(message)
            case FetchDone():
                await self.fetched.put(message)
            case WantContent():
                self._enqueue(partial(serve_content, mesh.replica, channel, message))
            case Content():
                await self.content.put(message)
            case ProfileMsg():
                if self.profiles.take(MINUTE, mesh.replica.mono_ms()):
                    await mesh.profile_exchange.take(channel, message)
            case ForwardedProfile():
                await mesh.profile_exchange.take(channel, message)
            case ProfileVersions():
                mesh.profile_exchange.take_versions(channel, message)
            case ProfilePull():
                mesh.profile_exchange.serve_pull(channel, message)
            case Cards():
                await mesh.cards.take(channel, message)
            case MemberRecords() | ProjectKeys() | KeyHandover() | Removed():
                await mesh.roster_exchange.handle(channel, message)
            case Acl():
                self._answer(self.access.compare(message))
            case AclPull():
                self._send_access_list(message)
            case AclPage():
                self._answer(await self.access.take(message))
            case DigestPull() | DigestMsg() | Ask() | Tell():  # distributed search
                self.questions.take(message, nursery)
            case SubjectAsk() | SelectionAsk() | UserAsk() | OfficerRequest():  # of officers
                nursery.start_soon(mesh.officers.answer, channel, message)
            case OfficerTell():
                mesh.officers.take_answer(channel.peer_id, message)
            case _:
                await self.repairs.handle(message)


async def handle(mesh: GossipContext, channel: PeerChannel) -> None:
    """Run a session until its link closes. Raises only Cancelled."""
    peer = {"peer": channel.peer_id, "address": channel.address}
    try:
        await PeerSession(mesh, channel).run()
    except* (LinkError, WireError) as group:
        mesh.replica.hooks.count("links_ended_total")
        log.info("a link ended: %s", first_error(group), extra={"data": peer})
    except* MnemeshError as group:
        for code in error_codes(group):
            mesh.replica.hooks.count("session_failed_total", code)
        log.warning("a link ended by a fault: %s", first_error(group), extra={"data": peer})
        mesh.replica.node.health.failed(TaskKind.LINK, channel.peer_id.hex(), group, tolerated=2)
    except* Exception as group:
        mesh.replica.node.health.failed(TaskKind.LINK, channel.peer_id.hex(), group, tolerated=2)
        mesh.replica.hooks.count("session_failed_total", "internal")
        log.exception("the task of a link failed", extra={"data": peer})
    finally:
        await channel.aclose("fault")

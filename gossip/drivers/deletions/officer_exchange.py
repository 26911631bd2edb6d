"""The one way in which an officers' node asks a member: to search, export or erase.

A node answers only the nodes in `erasure.officer_nodes`. A request names a person, so it is sent
only after the member has said in reply to an empty request that it allows this node. The answering
node logs who asked and when, but not about whom.

The exception is `UserAsk`, which every member may send. It has only a hash of a user's id, as the
fence of that user's erasure has, and its answer has no content.
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable, Collection
from dataclasses import dataclass
from typing import Final, TypeAlias

import msgspec
import trio

from erasure import journal, selection
from erasure.log_entries import LedgerKind
from erasure.user_holdings import read_holdings
from gossip.cores.ask import Wake, WakeAt
from gossip.cores.officer_call import (
    MAX_ANSWER,
    REASONS,
    Answered,
    LinkEnded,
    OfficerCall,
    Unanswered,
)
from gossip.drivers.links.channel import LinkError, PeerChannel
from gossip.drivers.links.pending_replies import Calls, RunningCall
from gossip.members import Members
from gossip.replica import Replica
from gossip.wire.codec import Unsendable, encode
from gossip.wire.field_limits import MAX_CHUNK
from gossip.wire.messages import (
    OfficerRequest,
    OfficerStatus,
    OfficerTell,
    SelectionAsk,
    SubjectAsk,
    UserAsk,
)
from storage.errors import InvalidInput, MnemeshError, Unavailable
from storage.identity import records
from storage.model import NodeId, ProjectId, Scope, ScopeKind
from storage.postgres.pool import CALLER

log = logging.getLogger(__name__)

OfficerAsk: TypeAlias = SubjectAsk | SelectionAsk | UserAsk | OfficerRequest
"""A search, a request for consent to erase memories, a check for a user, or any other request."""
RequestHandler: TypeAlias = Callable[
    [bytes, NodeId, Collection[ProjectId | None]], Awaitable[bytes]
]
"""Carries out the body of a peer's `OfficerRequest` within these projects."""
KEEP_MS: Final = 20_000
"""Interval at which a waiting call renews its claim on the link."""
NO_LINK: Final = "it cannot be reached"


class NotAnswered(Unavailable):
    """The member did not answer the officer; the text says why."""

    code = "not_answered"


class MemberBusy(NotAnswered):
    """The member is over its limit for requests, so the same one may succeed in a moment."""


@dataclass(eq=False)
class OfficerExchange:
    """Both sides of the requests of officers."""

    replica: Replica
    members: Members
    calls: Calls
    handler: RequestHandler | None = None
    """The node sets it once its components exist."""

    async def ask(self, member: NodeId, question: OfficerAsk) -> bytes:
        """Send an officer's request to a member and return its encoded answer; waits up to 5 min.

        Raises NotAnswered, and InvalidInput for search criteria that are too long to be sent.
        """
        if await self.members.connect(member) is None:
            raise NotAnswered(NO_LINK)
        if not isinstance(question, UserAsk):
            number = self.replica.node.random_bytes(16)
            await self._send(member, OfficerRequest(number, bytes(32), b"", b""))
        return await self._send(member, question)

    async def _send(self, member: NodeId, question: OfficerAsk) -> bytes:
        try:
            encode(question)
        except Unsendable as error:
            raise InvalidInput(
                "the search conditions are too long to send to other nodes"
            ) from error
        running = RunningCall(member, OfficerCall(self.replica.now()))
        self.calls.of_officers[question.number] = running
        try:
            if not self.members.post(member, question):
                raise NotAnswered(NO_LINK)
            return await self._await_answer(running)
        finally:
            del self.calls.of_officers[question.number]

    def take_answer(self, member: NodeId, piece: OfficerTell) -> None:
        """Pass a chunk of an answer to the waiting request; unsolicited chunks are dropped."""
        running = self.calls.of_officers.get(piece.number)
        if running is not None and running.member == member:
            running.call.handle(piece, self.replica.now())
            running.changed.notify()

    def end_calls(self, member: NodeId) -> None:
        """Fail the open requests to a member whose link closed."""
        for running in self.calls.of_officers.values():
            if running.member == member:
                running.call.handle(LinkEnded(), self.replica.now())
                running.changed.notify()

    async def answer(self, channel: PeerChannel, asked: OfficerAsk) -> None:
        """Answer the request of a peer's officer, in chunks of at most 48 KiB."""
        replica = self.replica
        CALLER.set(f"peer:{channel.peer_id.hex()}")  # limits its share of the database pool
        status = OfficerStatus.REFUSED
        data = b""
        is_allowed = isinstance(asked, UserAsk) or _has_officers(replica, channel)
        if is_allowed and isinstance(asked, OfficerRequest) and not asked.body:
            status = OfficerStatus.OK
        elif is_allowed:
            with self.calls.rates.admit(channel.peer_id, replica.mono_ms()) as admitted:
                status = OfficerStatus.BUSY
                if admitted:
                    status, data = await _answer(replica, self.handler, channel, asked)
        try:
            for start in range(0, max(1, len(data)), MAX_CHUNK):
                end = start + MAX_CHUNK
                piece = OfficerTell(asked.number, status, data[start:end], end >= len(data))
                await channel.send(piece)
        except LinkError as error:
            log.info("an answer to an officer was not sent: %s", error)

    async def _await_answer(self, running: RunningCall) -> bytes:
        while True:
            changed = running.changed.event
            match running.call.step:
                case Answered(data):
                    return data
                case Unanswered(why):
                    is_busy = why == REASONS[OfficerStatus.BUSY]
                    raise MemberBusy(why) if is_busy else NotAnswered(why)
                case WakeAt(mono_ms):
                    self.members.want_link(running.member)
                    with trio.move_on_after(
                        min(max(0, mono_ms - self.replica.mono_ms()), KEEP_MS) / 1_000
                    ):
                        await changed.wait()
                    running.call.handle(Wake(), self.replica.now())


def _has_officers(replica: Replica, channel: PeerChannel) -> bool:
    """Whether this node lets the peer's officers search it."""
    return channel.peer_id in replica.erasure.settings.officer_nodes


async def _answer(
    replica: Replica, handler: RequestHandler | None, channel: PeerChannel, asked: OfficerAsk
) -> tuple[OfficerStatus, bytes]:
    """Run the request; returns the status and the encoded answer. Errors become a status."""
    peer = channel.peer_id
    try:
        if isinstance(asked, UserAsk):
            data = await _holdings(replica, channel, asked)
        elif isinstance(asked, SelectionAsk):
            data = await _consent(replica, asked, _within(channel, asked.project))
        elif isinstance(asked, SubjectAsk):
            data = await replica.hooks.find_subject(asked, _within(channel, asked.project))
            await _record(replica, peer, asked)
        elif handler is None:
            return OfficerStatus.BUSY, b""
        else:
            await _record(replica, peer, asked)
            data = await handler(asked.body, peer, _within(channel, asked.project))
    except InvalidInput:
        return OfficerStatus.INVALID, b""
    except MnemeshError as error:
        log.warning("an officer got no answer: %s", error, extra={"data": {"peer": peer}})
        return OfficerStatus.ERROR, b""
    return (OfficerStatus.OK, data) if len(data) <= MAX_ANSWER else (OfficerStatus.ERROR, b"")


def _within(channel: PeerChannel, project: bytes) -> Collection[ProjectId | None]:
    """Where an officer searches: in one shared project, or in all and outside of any (None)."""
    shared = channel.shared_projects
    return shared & {project} if project else {*shared, None}


async def _holdings(replica: Replica, channel: PeerChannel, asked: UserAsk) -> bytes:
    """A member sees the shared projects, and its officers also what is outside of any project."""
    projects = _within(channel, b"") if _has_officers(replica, channel) else channel.shared_projects
    spooled = await replica.hooks.store_waiting()
    found = await replica.db.read(
        read_holdings, asked.user, spooled, owner_id=asked.owner or None, projects=projects
    )
    return msgspec.msgpack.encode(found)


async def _consent(
    replica: Replica, asked: SelectionAsk, within: Collection[ProjectId | None]
) -> bytes:
    given = await replica.db.transact(
        selection.give_consent,
        replica.erasure,
        Scope(ScopeKind.SELECTION, asked.selection),
        asked.memories,
        within,
        only_count=asked.counted,
    )
    return records.encode(given)


async def _record(replica: Replica, peer: NodeId, asked: SubjectAsk | OfficerRequest) -> None:
    """Record the requester in the ledger before the answer is sent."""
    now = replica.node.wall()
    ctx = replica.erasure
    fields = {"node_id": peer, "requester": asked.requester}
    await ctx.db.transact(journal.append, ctx.node, LedgerKind.SEARCHED, now, fields)
    await journal.extend_file(ctx)
    log.info("an officer of another node asked", extra={"data": {"peer": peer}})

"""Serves one connection of the agent port, the binary protocol for agents.

Requests run concurrently, each with a deadline, and replies are sent in any order. The remembers
in one read of the socket share a commit. A single read runs in the task that has received it; if it
has to wait, a new task goes on receiving. Writes start a turn later, so that those of a client that
has hung up meanwhile are dropped.
The node stops reading while more than `backlog_bytes` of replies are unsent. It closes the
connection when a write takes longer than `send_s` or a message violates the protocol.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Coroutine, Iterator, Sequence
from dataclasses import replace
from functools import partial
from typing import Any, Final, TypeAlias

import msgspec
import trio

from mnemesh.client.exceptions import ProtocolError
from mnemesh.client.wire import messages
from mnemesh.client.wire.codec import FrameBuffer, FrameTooLarge, encode, read_request
from node.access.authority import NO_CREDENTIAL, TRUSTED_LOCAL, Authority, Credential
from node.access.refusals import TooManyConnections, TooManyWatches
from node.agentport import no_wait, views
from node.agentport.invoke import invoke, operation_named
from node.agentport.message_table import MESSAGES
from node.agentport.remember_group import GroupedRemember, GroupReply, RememberGroup
from node.agentport.settings import PortSettings
from node.agentport.subscription import DeliveryWindow, deliver, send_detached
from node.agents.operations.agents import ConnectInput, connect
from node.api.operation import Call, Operation
from node.api.table import OPERATIONS
from node.memory.delivery.feed import Feed
from node.memory.operations.writes import remember
from node.search.operations.recall import recall
from node.search.query import now_ms
from node.services import Services
from storage.errors import MnemeshError
from storage.model import AgentProfile
from storage.users import GENERAL

log = logging.getLogger(__name__)

READ_BYTES: Final = 64 * 1024
"""Maximum bytes per socket read."""
WRITE_BYTES: Final = 256 * 1024
"""Approximate maximum bytes per socket write, which may take `send_s`."""
CLOSE_S: Final = 1.0
"""Seconds allowed for sending the reason before the connection is closed."""

Work: TypeAlias = Callable[[], Coroutine[Any, Any, None]]


class DeadlineExceeded(MnemeshError):
    """The request took too long."""

    code = "deadline"
    retryable = True


class AgentSession:
    """Serves one connection.

    `may_connect`: whether a credential may have one more connection. `local`: the client runs as
    the node's own user. `peer`: the address of a client on TLS.
    """

    def __init__(
        self,
        services: Services,
        authority: Authority,
        settings: PortSettings,
        stream: trio.abc.Stream,
        *,
        may_connect: Callable[[Credential], bool],
        local: bool,
        peer: str | None = None,
    ) -> None:
        self._may_connect = may_connect
        self._services = services
        self._authority = authority
        self._settings = settings
        self._stream = stream
        self._local = local
        self._peer = peer
        self.credential = NO_CREDENTIAL
        self._agent_id = b""
        self._version = messages.VERSION
        self._buffer = FrameBuffer(messages.MAX_HELLO)
        self._sending = trio.Lock()
        self._unsent_bytes = 0
        self._drained = trio.lowlevel.ParkingLot()
        self._free_slots = trio.Semaphore(settings.in_flight)
        self._running: dict[int, trio.CancelScope | GroupedRemember] = {}
        self._windows: dict[int, DeliveryWindow] = {}

    @property
    def has_agent(self) -> bool:
        """Whether the hello was accepted."""
        return bool(self._agent_id)

    async def run(self) -> None:
        """Serve until the client disconnects or violates the protocol. Raises only Cancelled."""
        try:
            async with trio.open_nursery() as nursery:
                await self._read(nursery)
        except* (trio.BrokenResourceError, trio.ClosedResourceError, trio.TooSlowError):
            log.debug("an agent disconnected or stalled")

    async def _read(self, nursery: trio.Nursery) -> None:
        """Read requests until another task does, or else end the connection."""
        try:
            frames = [] if self.has_agent else await self._handshake()
            if frames is not None and await self._serve(nursery, frames):
                return
        except (MnemeshError, ProtocolError) as error:
            with trio.move_on_after(CLOSE_S):  # cancelling first could truncate a reply
                await self._send(encode(views.failed(0, error)))
        nursery.cancel_scope.cancel()

    # --- handshake -------------------------------------------------------------------------

    async def _handshake(self) -> list[bytes] | None:
        """Answer the hello; returns the frames received with it, None without a hello in time."""
        with trio.move_on_after(self._settings.hello_s):
            frames: list[bytes] = []
            while not frames:
                data = await self._stream.receive_some(messages.MAX_HELLO)
                if not data:
                    return None
                frames = self._buffer.feed(data)
            hello = read_request(frames[0])
            if not isinstance(hello, messages.Hello):
                raise ProtocolError("the first message must be a hello")
            if hello.version > messages.VERSION:
                raise ProtocolError(f"the protocol version must be at most {messages.VERSION}")
            self._version = hello.version
            self.credential = self._identify(hello.token)
            if not self._may_connect(self.credential):
                raise TooManyConnections(
                    "this token has reached its limit of half of all connections; close unused "
                    f"clients, or raise `agent_port.connections` ({self._settings.connections})"
                )
            call = Call(self._services, self._authority, self.credential, connect)
            agent: AgentProfile = await call.run(ConnectInput(agent_id=hello.agent))
            self._agent_id = agent.id
            self._buffer.limit = messages.MAX_FRAME
            await self._send(encode(self._welcome(agent)))
            return frames[1:]
        return None

    def _welcome(self, agent: AgentProfile) -> messages.Welcome:
        context = self._services.search
        node = self._services.local
        model = context.embedder
        fields = (node.node_id, agent.name, model.model_id, model.dimension, now_ms(context))
        if self._version < messages.TIMED_VERSION:
            return messages.Welcome(self._version, *fields)
        return messages.TimedWelcome(self._version, *fields, node.clock.now())

    def _identify(self, token: str | None) -> Credential:
        if self._local and token is None:
            return TRUSTED_LOCAL
        header = None if token is None else f"Bearer {token}"
        return self._authority.identify(header, self._peer)

    def _agent(self) -> AgentProfile:
        """The agent's current profile. Raises when it was removed or the credential is invalid."""
        return self._call(connect, None).current(self._agent_id)

    def _call(
        self, operation: Operation[Any, Any], agent: AgentProfile | None, seen: int | None = None
    ) -> Call:
        chosen = GENERAL if agent is None else agent.users
        return Call(
            self._services,
            self._authority,
            self.credential,
            operation,
            agent,
            chosen=chosen,
            seen=seen,
        )

    def _unwrap(
        self, agent: AgentProfile, given: messages.ForUsers
    ) -> tuple[AgentProfile | MnemeshError, messages.NumberedRequest]:
        """The request in an envelope, and the agent that acts for its users, or why it cannot."""
        request = read_request(given.request)
        users = given.users
        if isinstance(
            request,
            messages.Hello | messages.Cancel | messages.ForUsers | messages.Timed | messages.Credit,
        ):
            raise ProtocolError("this message cannot be sent for a user")
        try:
            call = self._call(recall, agent).for_user(
                users.user_id, general=users.include_general, all_users=users.all_users
            )
        except MnemeshError as error:
            return error, request
        if (
            isinstance(request, messages.Remember)
            and call.user_id
            and request.draft.user_id is None
        ):
            # With the user in its draft, it can share a commit with those of other users.
            draft = msgspec.structs.replace(request.draft, user_id=call.user_id)
            return agent, msgspec.structs.replace(request, draft=draft)
        return replace(agent, users=call.users), request

    # --- requests ----------------------------------------------------------------------------

    async def _serve(self, nursery: trio.Nursery, frames: list[bytes]) -> bool:
        """Returns whether another task has taken over the reading."""
        frame_began = trio.current_time()
        hand_over = partial(nursery.start_soon, self._read, nursery)
        while True:
            if frames:
                work = await self._dispatch(nursery, frames)
                if work and await no_wait.run(work(), hand_over):
                    return True
                frame_began = trio.current_time()
            while self._unsent_bytes > self._settings.backlog_bytes:
                paused = trio.current_time()
                await self._drained.park()
                frame_began += trio.current_time() - paused
            deadline = (
                frame_began + self._settings.frame_s
                if self._buffer.unfinished
                else trio.current_time() + self._settings.idle_s
            )
            with trio.move_on_at(deadline) as waiting:
                if self._running:  # whose client may have hung up already
                    data = await self._stream.receive_some(READ_BYTES)
                else:
                    data = await no_wait.receive(self._stream, READ_BYTES)
            if waiting.cancelled_caught:
                if self._buffer.unfinished:
                    raise ProtocolError("the message did not arrive in time")
                if not self._running:
                    return False  # without an error, since the next request may be in transit
                frames = []
                continue
            if not data:
                return False
            if not self._buffer.unfinished:
                frame_began = trio.current_time()
            frames = self._buffer.feed(data)

    async def _dispatch(self, nursery: trio.Nursery, frames: Sequence[bytes]) -> Work | None:
        """Start the requests received in one socket read, or return the work of a lone read."""
        own = self._agent()
        group: RememberGroup | None = None
        for body in frames:
            agent = own
            request = read_request(body)
            seen = None
            if isinstance(request, messages.Timed):
                seen = request.seen
                request = read_request(request.request)
            if isinstance(request, messages.Timed):
                raise ProtocolError("a request can have only one time")
            if isinstance(request, messages.ForUsers):
                found, request = self._unwrap(own, request)
                if isinstance(found, MnemeshError):
                    await self._send(encode(views.failed(request.id, found)))
                    continue
                agent = own if found.users == own.users else found
            if isinstance(request, messages.Hello):
                raise ProtocolError("only the first message may be a hello")
            if isinstance(request, messages.Cancel):
                self._cancel(request.id)
            elif isinstance(request, messages.Credit):
                if request.id in self._windows:
                    self._windows[request.id].add(request.more)
            elif isinstance(request, messages.Remember) and request.facts is None and agent is own:
                # `facts`: entities, claims and links for the knowledge graph
                if group is not None and group.seen != seen:
                    self._start_group(nursery, group)
                    group = None
                group = await self._add_to_group(nursery, group, agent, request, len(body), seen)
            else:
                self._start_group(nursery, group)
                group = None
                if (work := await self._admit(nursery, agent, request, len(body), seen)) is None:
                    continue
                if len(frames) == 1 and _only_reads(request):
                    return work
                nursery.start_soon(work)
        self._start_group(nursery, group)
        return None

    async def _admit(
        self,
        nursery: trio.Nursery,
        agent: AgentProfile,
        request: messages.NumberedRequest,
        size: int,
        seen: int | None,
    ) -> Work | None:
        """The work of a request, once it has a slot; None if it is refused."""
        self._check_unused(request.id)
        if isinstance(request, messages.Watch) and len(self._windows) >= self._settings.watches:
            error = TooManyWatches(
                f"a connection can have at most {self._settings.watches} watches"
            )
            await self._send(encode(views.failed(request.id, error)))
            return None
        scope = self._running[request.id] = trio.CancelScope()
        if isinstance(request, messages.Watch):
            self._windows[request.id] = DeliveryWindow(request.credit)
            return partial(self._watch, nursery, agent, request, scope)
        try:
            self._free_slots.acquire_nowait()
        except trio.WouldBlock:
            await self._free_slots.acquire()
        return partial(self._run_request, nursery, agent, request, size, seen, scope)

    async def _add_to_group(
        self,
        nursery: trio.Nursery,
        group: RememberGroup | None,
        agent: AgentProfile,
        request: messages.Remember,
        size: int,
        seen: int | None,
    ) -> RememberGroup:
        """Add a remember to `group`, or to a new one; returns that group.

        Without a free slot `group` is started first, since its requests hold slots until it ends.
        """
        self._check_unused(request.id)
        try:
            self._free_slots.acquire_nowait()
        except trio.WouldBlock:
            self._start_group(nursery, group)
            group = None
            await self._free_slots.acquire()
        if group is None:
            group = RememberGroup(self._call(remember, agent, seen))
        self._running[request.id] = group.add(request, size)
        return group

    def _start_group(self, nursery: trio.Nursery, group: RememberGroup | None) -> None:
        if group is not None:
            nursery.start_soon(self._run_group, group)

    def _check_unused(self, request_id: int) -> None:
        if request_id in self._running:
            raise ProtocolError("the request id is already in use")

    def _cancel(self, request_id: int) -> None:
        scope = self._running.get(request_id)
        if scope is not None:
            scope.cancel()

    async def _run_request(
        self,
        nursery: trio.Nursery,
        agent: AgentProfile,
        request: messages.NumberedRequest,
        size: int,
        seen: int | None,
        scope: trio.CancelScope,
    ) -> None:
        """Authorize and run one request, and send its reply."""
        reply: messages.Reply | None = None
        with scope:
            if not _only_reads(request):
                await trio.lowlevel.checkpoint()
            if isinstance(request, messages.Invoke):
                reply = await self._invoke(nursery, agent, request, size, seen)
            else:
                reply = await self._reply(agent, request, size, seen)
        del self._running[request.id]
        if reply is not None:
            await self._send(self._encode_reply(request.id, reply))
        self._free_slots.release()  # only now, so that the slots limit unsent replies, too

    async def _run_group(self, group: RememberGroup) -> None:
        """Authorize and store a group, and send its replies. Runs in its own task."""
        replies: Sequence[GroupReply] = ()
        with group.scope:
            await trio.lowlevel.checkpoint()
            replies = await self._replies(group)
        for request in group.requests:
            del self._running[request.id]
        for data in _joined([self._encode_reply(reply.id, reply) for reply in replies]):
            await self._send(data)
        for _ in group.requests:
            self._free_slots.release()

    async def _replies(self, group: RememberGroup) -> Sequence[GroupReply]:
        try:
            with trio.fail_after(self._settings.request_s):
                return await group.store()
        except trio.TooSlowError:
            return group.failures(DeadlineExceeded())
        except Exception as error:  # noqa: BLE001 - sent, and logged when unexpected
            return group.failures(error)

    async def _watch(
        self,
        nursery: trio.Nursery,
        agent: AgentProfile,
        request: messages.Watch,
        scope: trio.CancelScope,
    ) -> None:
        """Run a subscription until it fails or is cancelled."""
        reply: messages.Reply | None = None
        row = MESSAGES[type(request)]
        call = self._call(row.operation, agent)
        send = partial(send_detached, nursery, self._send)
        try:
            with scope:
                call.admit()
                feed: Feed = await call.run(row.read(self._services, request))
                if self._version < messages.WISH_VERSION:  # such a client cannot be told of a gap
                    feed.missed = 0
                await send(encode(row.write(self._services, request, feed)))
                window = self._windows[request.id]
                await deliver(self._services, request.id, feed, window, send)
        except (MnemeshError, ProtocolError) as error:
            reply = views.failed(request.id, error)
        finally:
            del self._running[request.id], self._windows[request.id]
        if reply is not None:
            await self._send(encode(reply))

    async def _reply(
        self, agent: AgentProfile, request: messages.NumberedRequest, size: int, seen: int | None
    ) -> messages.Reply:
        try:
            row = MESSAGES[type(request)]
            call = self._call(row.operation, agent, seen)
            call.admit(size=size)
            with trio.move_on_after(self._settings.request_s):
                result = await call.run(row.read(self._services, request))
                return row.write(self._services, request, result)
            raise DeadlineExceeded
        except trio.TooSlowError:
            return views.failed(request.id, DeadlineExceeded())
        except Exception as error:  # noqa: BLE001 - sent, and logged when unexpected
            return views.failed(request.id, error)

    async def _invoke(
        self,
        nursery: trio.Nursery,
        agent: AgentProfile,
        request: messages.Invoke,
        size: int,
        seen: int | None,
    ) -> messages.Reply:
        """As over HTTP there is no deadline, since an export or a sweep may take minutes."""
        try:
            call = self._call(operation_named(request.operation), agent, seen)
            call.admit(size=size)
            return await invoke(call, request, partial(send_detached, nursery, self._send))
        except Exception as error:  # noqa: BLE001 - sent, and logged when unexpected
            return views.failed(request.id, error)

    # --- replies -----------------------------------------------------------------------------

    def _encode_reply(self, request_id: int, reply: messages.Reply) -> bytes:
        """The frame of a reply; hits beyond the maximum length of a frame are dropped."""
        try:
            if self._version == messages.FIRST_VERSION and isinstance(reply, messages.Answer):
                return encode(views.in_first_version(reply))
            return encode(reply)
        except FrameTooLarge as error:
            if isinstance(reply, messages.Answer) and len(reply.hits) > 1:
                return self._encode_reply(request_id, views.first_half(reply))
            return encode(views.failed(request_id, error))

    async def _send(self, data: bytes) -> None:
        """Send whole frames, one caller at a time. Raises TooSlowError after `send_s`.

        May be cancelled only together with the connection, since that can truncate a frame.
        """
        if not (self._unsent_bytes or (data := no_wait.send(self._stream, data))):
            return
        self._unsent_bytes += len(data)
        try:
            self._sending.acquire_nowait()  # `acquire` would let other tasks run first
        except trio.WouldBlock:
            await self._sending.acquire()
        try:
            with trio.fail_after(self._settings.send_s):
                await self._stream.send_all(data)
            self._unsent_bytes -= len(data)
        finally:
            self._sending.release()
        if self._drained and self._unsent_bytes <= self._settings.backlog_bytes:
            self._drained.unpark_all()


def _only_reads(request: messages.NumberedRequest) -> bool:
    if isinstance(request, messages.Invoke):
        operation = OPERATIONS.get(request.operation)
        return operation is not None and operation.reads_only
    row = MESSAGES.get(type(request))
    return row is not None and row.operation.reads_only


def _joined(frames: Sequence[bytes]) -> Iterator[bytes]:
    """Concatenate the frames into chunks of at least WRITE_BYTES, except the last."""
    piece: list[bytes] = []
    size = 0
    for frame in frames:
        piece.append(frame)
        size += len(frame)
        if size >= WRITE_BYTES:
            yield b"".join(piece)
            piece = []
            size = 0
    if piece:
        yield b"".join(piece)

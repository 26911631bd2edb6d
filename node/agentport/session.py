"""Serves one connection of the agent port, the binary protocol for agents.

Requests run concurrently, and replies are sent in any order. The remembers
that are received together share a commit. A read-only request that arrives alone runs in the task
that has received it; if it has to wait, a new task goes on receiving. Writes start one turn of the
event loop later, so that those of a client that has hung up meanwhile are dropped.

The node stops receiving while more than `backlog_bytes` of replies are unsent. It closes the
connection when sending takes longer than `send_s` or a message violates the protocol.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Coroutine, Iterator, Sequence
from dataclasses import replace
from datetime import datetime
from functools import partial
from typing import Any, Final, NamedTuple, TypeAlias

import trio

from mnemesh.client.exceptions import ProtocolError
from mnemesh.client.wire import messages
from mnemesh.client.wire.codec import FrameBuffer, encode, read_request
from node.access.authority import NO_CREDENTIAL, TRUSTED_LOCAL, Authority, Credential
from node.access.refusals import TooManyConnections, TooManyWatches
from node.agentport import no_wait
from node.agentport.failures import check_version, failed
from node.agentport.invoke import invoke, operation_named, read_input
from node.agentport.remember_group import (
    GroupedRemember,
    GroupReply,
    RememberGroup,
    can_share_commit,
)
from node.agentport.settings import PortSettings
from node.agentport.subscription import DeliveryWindow, deliver, send_detached
from node.agents.operations.agents import ConnectInput, connect
from node.api.operation import Call, Operation
from node.api.table import OPERATIONS
from node.memory.delivery.feed import Feed
from node.memory.operations.watch import watch
from node.memory.operations.writes import remember
from node.search.query import now_ms
from node.services import Services
from storage.errors import MnemeshError, NotFound, ScopeErased
from storage.model import AgentId, AgentProfile, Hlc, from_ms, id_text

log = logging.getLogger(__name__)

READ_BYTES: Final = 64 * 1024
"""Maximum bytes per socket read."""
WRITE_BYTES: Final = 256 * 1024
"""Approximate maximum bytes per socket write, which may take `send_s`."""
CLOSE_S: Final = 1.0
"""Seconds allowed for sending the reason before the connection is closed."""
BRIEF: Final = frozenset(
    (
        *("remember", "remember_batch", "recall", "get", "get_many", "list", "history", "recover"),
        *("put_items", "get_items", "search_items", "list_namespaces"),
    )
)
"""The operations that have a deadline. Others, such as an export or a sweep, may take minutes."""
NO_REQUEST: Final = 0
"""The request id of a failure that ends the whole connection."""

Work: TypeAlias = Callable[[], Coroutine[Any, Any, None]]
AgentOrError: TypeAlias = AgentProfile | MnemeshError
"""The agent that a request acts as, or the error to raise once it asks for that agent.

The error is passed on as a value because some operations never ask. A client whose agent was erased
can thus still follow the erasure, while its recalls fail.
"""


class WriteTerms(NamedTuple):
    """What a write brings along; see the fields of `Call` with these names."""

    seen: Hlc | None = None
    is_general: bool = False
    run_began_at: datetime | None = None


NO_TERMS: Final = WriteTerms()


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
        self.is_greeted = False
        """Whether the hello was accepted."""
        self._wanted_agent: str | None = None  # as the hello names it
        self._agent_id = b""  # empty until the connection is bound to an agent
        self._buffer = FrameBuffer(messages.MAX_HELLO)
        self._sending = trio.Lock()
        self._unsent_bytes = 0
        self._drained = trio.lowlevel.ParkingLot()
        self._free_slots = trio.Semaphore(settings.in_flight)
        """Each request except a watch holds a slot until its reply is sent."""
        self._running: dict[int, trio.CancelScope | GroupedRemember] = {}
        self._windows: dict[int, DeliveryWindow] = {}

    async def run(self) -> None:
        """Serve until the client disconnects or violates the protocol. Raises only Cancelled."""
        try:
            async with trio.open_nursery() as nursery:
                await self._receive(nursery)
        except* (trio.BrokenResourceError, trio.ClosedResourceError, trio.TooSlowError):
            log.debug("an agent disconnected or stalled")

    async def _receive(self, nursery: trio.Nursery) -> None:
        """Receive requests until another task takes over, or else end the connection."""
        try:
            frames = [] if self.is_greeted else await self._handshake()
            if frames is not None:
                has_handed_over = await self._serve(nursery, frames)
                if has_handed_over:
                    return
        except (MnemeshError, ProtocolError) as error:
            with trio.move_on_after(CLOSE_S):  # cancelling first could truncate a reply
                await self._send(encode(failed(NO_REQUEST, error)))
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
            check_version(hello)
            self.credential = self._identify(hello.token)
            if not self._may_connect(self.credential):
                raise TooManyConnections(
                    "this token has reached its limit of half of all connections; close unused "
                    f"clients, or raise `agent_port.connections` ({self._settings.connections})"
                )
            self._wanted_agent = hello.agent
            agent = await self._bind()
            if isinstance(agent, MnemeshError) and not self._may_lack_agent(agent):
                raise agent
            self.is_greeted = True
            self._buffer.limit = messages.MAX_FRAME
            await self._send(encode(self._welcome(agent)))
            return frames[1:]
        return None

    def _may_lack_agent(self, reason: MnemeshError) -> bool:
        """Whether a hello is accepted without an agent.

        A client follows the erasure of its own agent. A token of a project or of an officer has no
        agent, and names one with each request that needs one.
        """
        return self._wanted_agent is None or isinstance(reason, ScopeErased)

    def _welcome(self, agent: AgentOrError) -> messages.Welcome:
        name = agent.name if isinstance(agent, AgentProfile) else ""
        context = self._services.search
        node = self._services.local
        model = context.embedder
        return messages.Welcome(
            version=messages.VERSION,
            node=node.node_id,
            agent=name,
            model=model.model_id,
            dimension=model.dimension,
            now_ms=now_ms(context),
            time=node.clock.now(),
        )

    def _identify(self, token: str | None) -> Credential:
        if self._local and token is None:
            return TRUSTED_LOCAL
        header = None if token is None else f"Bearer {token}"
        return self._authority.identify(header, self._peer)

    async def _look_up(self, name: str | None) -> AgentOrError:
        """The agent with this name or id; None is that of the credential, or the node's own."""
        try:
            agent: AgentProfile = await self._call(connect, None).run(ConnectInput(agent_id=name))
        except MnemeshError as error:
            return error
        return agent

    async def _bind(self) -> AgentOrError:
        """Bind the connection to the agent that its hello names."""
        agent = await self._look_up(self._wanted_agent)
        if isinstance(agent, AgentProfile):
            self._agent_id = agent.id
        return agent

    async def _own_agent(self) -> AgentOrError:
        """The connection's agent as it is now; when that is gone, a new one of the same name.

        Raises when the credential is no longer valid, or no longer covers the agent.
        """
        try:
            return self._call(connect, None).current(self._agent_id)
        except NotFound as gone:
            successor = await self._bind()
            had_agent = bool(self._agent_id)
            if had_agent and isinstance(successor, MnemeshError):
                return gone
            return successor

    def _call(
        self,
        operation: Operation[Any, Any],
        agent: AgentOrError | None,
        terms: WriteTerms = NO_TERMS,
    ) -> Call:
        return Call(
            self._services,
            self._authority,
            self.credential,
            operation,
            agent,
            seen=terms.seen,
            is_general=terms.is_general,
            run_began_at=terms.run_began_at,
        )

    # --- requests ----------------------------------------------------------------------------

    async def _serve(self, nursery: trio.Nursery, frames: list[bytes]) -> bool:
        """Run `frames` and those that follow; returns whether another task has taken over.

        A frame that has begun must be complete within `frame_s`. Between frames, a connection
        without running requests ends after `idle_s`.
        """
        frame_began = trio.current_time()
        hand_over = partial(nursery.start_soon, self._receive, nursery)
        while True:
            if frames:
                work = await self._dispatch(nursery, frames)
                if work is not None:
                    has_handed_over = await no_wait.run(work(), before_waiting=hand_over)
                    if has_handed_over:
                        return True
                frame_began = trio.current_time()
            while self._unsent_bytes > self._settings.backlog_bytes:
                paused = trio.current_time()
                await self._drained.park()
                frame_began += trio.current_time() - paused  # the node's own pause does not count
            deadline = (
                frame_began + self._settings.frame_s
                if self._buffer.unfinished
                else trio.current_time() + self._settings.idle_s
            )
            with trio.move_on_at(deadline) as waiting:
                if self._running:
                    # This tries the socket at once, and so notices a hang-up before a write starts.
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
        """Start the requests that were received together.

        A lone read-only request is not started. Its work is returned, and the caller must run it.
        """
        own = await self._own_agent()
        group: RememberGroup | None = None
        group_key = None
        for body in frames:
            request = read_request(body)
            if isinstance(request, messages.Hello):
                raise ProtocolError("only the first message may be a hello")
            if isinstance(request, messages.Control):
                self._control(request)
                continue
            agent = own if request.agent is None else await self._look_up(id_text(request.agent))
            if isinstance(request, messages.Invoke) and can_share_commit(request):
                key = agent, _terms(request)  # a group is one call; only the inputs name its users
                if key != group_key:
                    self._start_group(nursery, group)
                    group = None
                group_key = key
                group = await self._add_to_group(nursery, group, agent, request)
                continue
            self._start_group(nursery, group)
            group = None
            work = await self._admit(nursery, agent, request)
            if work is None:
                continue
            if len(frames) == 1 and _only_reads(request):
                return work
            nursery.start_soon(work)
        self._start_group(nursery, group)
        return None

    async def _admit(
        self, nursery: trio.Nursery, agent: AgentOrError, request: messages.Invoke | messages.Watch
    ) -> Work | None:
        """The work of a request, once it has a slot; None if it is refused."""
        self._check_unused(request.id)
        agent_id = agent.id if isinstance(agent, AgentProfile) else b""
        if isinstance(request, messages.Watch) and self._has_all_watches(agent_id):
            error = TooManyWatches(
                f"a connection can have at most {self._settings.watches} watches for each agent"
            )
            await self._send(encode(failed(request.id, error)))
            return None
        scope = self._running[request.id] = trio.CancelScope()
        if isinstance(request, messages.Watch):
            self._windows[request.id] = DeliveryWindow(request.credit, agent_id)
            return partial(self._watch, nursery, agent, request, scope)
        try:
            self._free_slots.acquire_nowait()
        except trio.WouldBlock:
            await self._free_slots.acquire()
        return partial(self._run_request, nursery, agent, request, scope)

    def _has_all_watches(self, agent_id: AgentId) -> bool:
        watches = sum(window.agent_id == agent_id for window in self._windows.values())
        return watches >= self._settings.watches

    async def _add_to_group(
        self,
        nursery: trio.Nursery,
        group: RememberGroup | None,
        agent: AgentOrError,
        request: messages.Invoke,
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
            group = RememberGroup(self._call(remember, agent, _terms(request)))
        self._running[request.id] = group.add(request)
        return group

    def _start_group(self, nursery: trio.Nursery, group: RememberGroup | None) -> None:
        if group is not None:
            nursery.start_soon(self._run_group, group)

    def _check_unused(self, request_id: int) -> None:
        if request_id in self._running:
            raise ProtocolError("the request id is already in use")

    def _control(self, request: messages.Control) -> None:
        """Apply a message to the request that it names, unless that has ended."""
        if isinstance(request, messages.Cancel):
            if (scope := self._running.get(request.id)) is not None:
                scope.cancel()
        elif (window := self._windows.get(request.id)) is not None:
            if isinstance(request, messages.Credit):
                window.add(request.more)
            else:
                window.rewind(request.after, request.credit)

    async def _run_request(
        self,
        nursery: trio.Nursery,
        agent: AgentOrError,
        request: messages.Invoke,
        scope: trio.CancelScope,
    ) -> None:
        """Authorize and run one request, and send its reply."""
        reply: messages.Reply | None = None
        if request.operation in BRIEF:
            scope.deadline = trio.current_time() + self._settings.request_s
        with scope:
            if not _only_reads(request):
                await trio.lowlevel.checkpoint()  # lets a hang-up cancel the write
            reply = await self._invoke(nursery, agent, request)
        if reply is None and trio.current_time() >= scope.deadline:
            reply = failed(request.id, DeadlineExceeded())
        del self._running[request.id]
        if reply is not None:
            await self._send(encode(reply))
        self._free_slots.release()  # only now, so that the slots limit unsent replies, too

    async def _run_group(self, group: RememberGroup) -> None:
        """Authorize and store a group, and send its replies. Runs in its own task."""
        replies: Sequence[GroupReply] = ()
        with group.scope:
            await trio.lowlevel.checkpoint()  # lets a hang-up cancel the write
            replies = await self._replies(group)
        for request in group.requests:
            del self._running[request.id]
        for data in _joined([*map(encode, replies)]):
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
        agent: AgentOrError,
        request: messages.Watch,
        scope: trio.CancelScope,
    ) -> None:
        """Run a subscription until it fails or is cancelled."""
        reply: messages.Reply | None = None
        send = partial(send_detached, nursery, self._send)
        try:
            with scope:
                call = _for_users(self._call(watch, agent), request.users)
                call.admit()
                given = replace(read_input(watch, request.input), after=request.after)
                feed: Feed = await call.run(given)
                await send(encode(messages.Watching(request.id, feed.after, feed.missed)))
                window = self._windows[request.id]
                await deliver(self._services, request.id, feed, window, send)
        except (MnemeshError, ProtocolError) as error:
            reply = failed(request.id, error)
        finally:
            del self._running[request.id], self._windows[request.id]
        if reply is not None:
            await self._send(encode(reply))

    async def _invoke(
        self, nursery: trio.Nursery, agent: AgentOrError, request: messages.Invoke
    ) -> messages.Reply:
        try:
            operation = operation_named(request.operation)
            call = _for_users(self._call(operation, agent, _terms(request)), request.users)
            call.admit(size=len(request.input))
            return await invoke(call, request, partial(send_detached, nursery, self._send))
        except Exception as error:  # noqa: BLE001 - sent, and logged when unexpected
            return failed(request.id, error)

    # --- replies -----------------------------------------------------------------------------

    async def _send(self, data: bytes) -> None:
        """Send whole frames, one caller at a time. Raises TooSlowError after `send_s`.

        May be cancelled only together with the connection, since that can truncate a frame.
        """
        if not self._unsent_bytes:  # otherwise it could cut into a frame that is partly sent
            data = no_wait.send(self._stream, data)
            if not data:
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


def _terms(request: messages.Invoke) -> WriteTerms:
    is_general = request.users is not None and request.users.is_general
    run_began_at = None if request.run_began_ms is None else from_ms(request.run_began_ms)
    return WriteTerms(request.seen, is_general, run_began_at)


def _for_users(call: Call, users: messages.Users | None) -> Call:
    """The call for the users that its message names. Raises as `Call.for_user`."""
    if users is None:
        return call
    return call.for_user(users.user_id, general=users.include_general)


def _only_reads(request: messages.Invoke | messages.Watch) -> bool:
    if isinstance(request, messages.Watch):
        return False
    operation = OPERATIONS.get(request.operation)
    return operation is not None and operation.reads_only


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

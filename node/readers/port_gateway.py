"""A reader's session of the agent port: answers reads, and passes the rest to the active node.

Each session that has something to pass on opens a session of its own there, with the same hello, so
frames and their ids travel unchanged.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import Any, Final, NamedTuple

import msgspec
import trio

from mnemesh.client.exceptions import ProtocolError
from mnemesh.client.wire import messages
from mnemesh.client.wire.codec import HEADER, encode, read_reply, read_request
from node.access.authority import Credential
from node.agentport.failures import failed
from node.agentport.session import AgentSession, Work
from node.readers import link
from node.readers.follower import Follower
from node.readers.link import Connection, NoActiveNode
from node.readers.routing import Place, place_of, read_options
from storage.errors import MnemeshError, Unavailable
from storage.postgres.database_errors import CommitUnknown

_UNFINISHED: Final = frozenset(
    each.__struct_config__.tag
    for each in (
        messages.Watching,
        messages.Delivery,
        messages.Removal,
        messages.Rewound,
        messages.ResultPart,
    )
)
"""The replies after which a request goes on."""


class _Head(msgspec.Struct, array_like=True):
    """The start of any reply."""

    tag: int
    id: int


_heads: Final = msgspec.msgpack.Decoder(_Head)


class _Frame(NamedTuple):
    """A request as it arrived, decoded, and where it is answered."""

    body: bytes
    request: Any
    place: Place


class ReaderSession(AgentSession):
    """An `AgentSession` of a reader."""

    def __init__(self, follower: Follower, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self._follower = follower
        self._token: str | None = None
        self._upstream: Connection | None = None
        self._passed: dict[int, bool] = {}
        """The requests that the active node has yet to finish, and whether each may write."""

    def _identify(self, token: str | None) -> Credential:
        if not self._follower.has_lease:
            raise Unavailable(self._follower.refusal)
        credential = super()._identify(token)
        self._token = None if credential.claims is None else token
        return credential

    async def _dispatch(self, nursery: trio.Nursery, frames: Sequence[bytes]) -> Work | None:
        placed = [self._placed(body) for body in frames]
        has_reads = any(frame.place is Place.READER for frame in placed)
        is_current = has_reads and await self._follower.is_current()
        own: list[bytes] = []
        passed: list[_Frame] = []
        for frame in placed:
            body, request, place = frame
            if isinstance(request, messages.Control):
                is_in_batch = any(request.id == each.request.id for each in passed)
                if request.id in self._passed or is_in_batch:
                    passed.append(frame)
                elif isinstance(request, messages.Cancel):
                    own.append(body)
            elif place is Place.READER and is_current:
                own.append(body)
            else:
                passed.append(frame)
        work = await super()._dispatch(nursery, own) if own else None
        if not passed:
            return work
        if work is not None:
            nursery.start_soon(work)
        await self._pass_on(nursery, passed)
        return None

    async def _pass_on(self, nursery: trio.Nursery, passed: list[_Frame]) -> None:
        """Send requests to the active node."""
        try:
            upstream = self._upstream or await self._connect(nursery)
        except MnemeshError as error:
            await self._without_active(nursery, passed, error)
            return
        for _, request, place in passed:
            if isinstance(request, messages.Cancel):
                self._finish(request.id)
            elif not isinstance(request, messages.Control):
                self._check_unused(request.id)
                self._running[request.id] = trio.CancelScope()
                is_read = place is not Place.ACTIVE or isinstance(request, messages.Watch)
                self._passed[request.id] = not is_read
        data = b"".join(len(body).to_bytes(HEADER, "big") + body for body, _, _ in passed)
        try:
            await upstream.stream.send(data)
        except link.CONNECTION_ERRORS:
            await upstream.close()  # `_relay` then fails the requests

    def _placed(self, body: bytes) -> _Frame:
        request = read_request(body)
        if isinstance(request, messages.Hello):
            raise ProtocolError("only the first message may be a hello")
        if isinstance(request, messages.Invoke):
            place = place_of(self._services, request.operation, read_options(request.input))
            return _Frame(body, request, place)
        is_watch = isinstance(request, messages.Watch)
        return _Frame(body, request, Place.ACTIVE if is_watch else Place.READER)

    async def _without_active(
        self, nursery: trio.Nursery, passed: Sequence[_Frame], error: MnemeshError
    ) -> None:
        for body, request, place in passed:
            if isinstance(request, messages.Control):
                continue
            if place is not Place.ACTIVE and await self._follower.is_current():
                work = await super()._dispatch(nursery, [body])
                if work is not None:
                    nursery.start_soon(work)
            else:
                await self._send(encode(failed(request.id, error)))

    async def _connect(self, nursery: trio.Nursery) -> Connection:
        """Open the session at the active node. Raises MnemeshError."""
        if self._follower.has_lease:
            await self._own_agent()  # raises as it would there
        connection = await self._follower.active.connect(is_agent_port=True)
        hello = messages.Hello(messages.VERSION, self._agent_name(), self._token)
        reply = None
        try:
            with trio.move_on_after(link.CONNECT_S), suppress(*link.CONNECTION_ERRORS):
                await connection.stream.send(encode(hello))
                reply = read_reply(await connection.receive_frame())
        finally:
            if not isinstance(reply, messages.Welcome):
                await connection.close()
        if not isinstance(reply, messages.Welcome):
            raise NoActiveNode(reply.text if isinstance(reply, messages.Failed) else None)
        self._upstream = connection
        nursery.start_soon(self._relay, nursery, connection)
        return connection

    def _agent_name(self) -> str | None:
        """The agent for a hello to the active node, which may have another own agent."""
        agent = self._services.agents.get(self._agent_id)
        if self._wanted_agent is None and agent is not None and self.credential.is_admin:
            return agent.name
        return self._wanted_agent

    async def _relay(self, nursery: trio.Nursery, connection: Connection) -> None:
        """Send the active node's replies on; fail what it leaves unanswered."""
        try:
            while (body := await self._next_reply(connection)) is not None:
                head = _heads.decode(body)
                if head.id == 0 or head.id in self._passed:
                    if head.tag not in _UNFINISHED:
                        self._finish(head.id)
                    await self._send(len(body).to_bytes(HEADER, "big") + body)
                if head.id == 0:  # the node closes the connection
                    nursery.cancel_scope.cancel()
        finally:
            self._upstream = None
            lost = {**self._passed}
            for request_id in lost:
                self._finish(request_id)
            await connection.close()
        for request_id, may_write in lost.items():
            error = CommitUnknown() if may_write else Unavailable("the active node has gone")
            await self._send(encode(failed(request_id, error)))

    async def _next_reply(self, connection: Connection) -> bytes | None:
        while not self._follower.active.is_replaced(connection):
            try:
                with trio.move_on_after(link.WATCH_S):
                    return await connection.receive_frame()
            except link.CONNECTION_ERRORS:
                break
        return None

    def _finish(self, request_id: int) -> None:
        if self._passed.pop(request_id, None) is not None:
            del self._running[request_id]

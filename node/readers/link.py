"""The link over which a reader passes requests to the active node, and the reader's end of it.

The active node publishes its address and certificate in the database. That record and the reader's
greeting are signed with the secret of tokens, whose holder could act as an admin anyway. A
connection carries either HTTP exchanges and access counts, or one session of the agent port.

The link has its own TLS port, because the public ports of the active node may be behind a proxy or
shared with readers. Requests travel unchanged, so the active node checks tokens and limits itself.
"""

from __future__ import annotations

import hmac
import select
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final

import anyio
import msgspec
from anyio.abc import ByteStream, SocketAttribute
from anyio.streams.tls import TLSAttribute, TLSStream

from node.access.authority import Authority
from storage.errors import Unavailable, ungrouped
from storage.model import AgentId, MemoryId
from storage.rows.local.followers import History

STATE_KEY: Final = "active_node"
"""The key of the record in `node_state`."""
CONNECT_S: Final = 2.0
WATCH_S: Final = 0.5
HEADER_BYTES: Final = 4
SIGNATURE_BYTES: Final = 32
READ_BYTES: Final = 1 << 16
CONNECTION_ERRORS: Final = (
    OSError,
    anyio.EndOfStream,
    anyio.BrokenResourceError,
    anyio.ClosedResourceError,
)


class NoActiveNode(Unavailable):
    """The active node cannot be reached, and nothing was done."""


class Published(msgspec.Struct, frozen=True):
    """What the active node tells its readers."""

    run: bytes
    """A random id of this start of the node."""
    history: History
    """The database's history when the node last checked that no deletion was lost."""
    is_catching_up: bool
    """Whether the node may lack deletions of its peers."""
    address: tuple[str, int] | None
    """None until there is a reader."""
    certificate: bytes
    lacks_copies: bool = False
    """Whether it does not keep everything of some project."""
    is_in_step: bool = True
    """Whether it has fetched what it wants in all projects."""
    refusal: str | None = None
    """Why nothing may be served from the database."""


class Greeting(msgspec.Struct, frozen=True):
    """The first message of a reader. The node replies `true` to accept it."""

    proof: bytes
    is_agent_port: bool = False


class HttpRequest(msgspec.Struct, frozen=True, tag=True):
    """A request whose source the reader has checked; the reply is one or more `HttpPart`."""

    method: str
    path: str
    query: bytes
    headers: list[tuple[bytes, bytes]]
    body: bytes
    scheme: str
    request_id: str
    is_local: bool
    """Whether it came with the reader's local credential."""


class HttpPart(msgspec.Struct, frozen=True):
    """A part of a response; each has its status and headers."""

    status: int
    headers: list[tuple[bytes, bytes]]
    body: bytes
    has_more: bool


class Accesses(msgspec.Struct, frozen=True, tag=True):
    """How often a reader has returned each memory; the reply is `true`."""

    counts: dict[MemoryId, int]


class ServingUsers(msgspec.Struct, frozen=True, tag=True):
    """The agents that a reader has served for their first user; the reply is `true`."""

    agent_ids: list[AgentId]


def seal(authority: Authority, record: Published) -> bytes:
    """The record with its signature."""
    body = msgspec.msgpack.encode(record)
    return authority.prove(b"active node" + body) + body


def proof(authority: Authority, run: bytes) -> bytes:
    """What a reader greets this run of the active node with."""
    return authority.prove(b"reader" + run)


def frame(message: object) -> bytes:
    """Encode a message, preceded by its length."""
    body = msgspec.msgpack.encode(message)
    return len(body).to_bytes(HEADER_BYTES, "big") + body


def _is_readable(descriptor: int) -> bool:
    poller = select.poll()
    poller.register(descriptor, select.POLLIN)
    return bool(poller.poll(0))


class Connection:
    """A reader's connection to one run of the active node; for one event loop of any kind."""

    def __init__(self, stream: ByteStream, run: bytes) -> None:
        self.stream = stream
        self.run = run
        self._buffer = bytearray()

    async def receive_frame(self) -> bytes:
        """The body of the next frame. Raises one of CONNECTION_ERRORS."""
        buffer = self._buffer
        while len(buffer) < (end := HEADER_BYTES + int.from_bytes(buffer[:HEADER_BYTES], "big")):
            buffer += await self.stream.receive(READ_BYTES)
        body = bytes(buffer[HEADER_BYTES:end])
        del buffer[:end]
        return body

    async def receive[T](self, kind: type[T]) -> T:
        """The next message. Raises one of CONNECTION_ERRORS."""
        return msgspec.msgpack.decode(await self.receive_frame(), type=kind)

    def is_open(self) -> bool:
        """Whether the node has not closed an idle connection."""
        try:
            raw = self.stream.extra(SocketAttribute.raw_socket)  # noqa: S610
            return raw.fileno() >= 0 and not _is_readable(raw.fileno())
        except (OSError, anyio.TypedAttributeLookupError):
            return False

    async def close(self) -> None:
        """Close it without waiting for the node."""
        await anyio.aclose_forcefully(self.stream)


class ActiveNode:
    """The active node, as a follower last saw it in the database."""

    def __init__(self, authority: Authority) -> None:
        self.record: Published | None = None
        self._authority = authority

    @property
    def checked(self) -> History | None:
        """The history in which the active node last found every deletion."""
        return None if self.record is None else self.record.history

    @property
    def is_catching_up(self) -> bool:
        """Whether the node may lack deletions of its peers."""
        return self.record is not None and self.record.is_catching_up

    @property
    def lacks_copies(self) -> bool:
        """Whether the active node does not keep everything of some project."""
        return self.record is not None and self.record.lacks_copies

    @property
    def is_in_step(self) -> bool:
        """Whether the active node has fetched what it wants in all projects."""
        return self.record is None or self.record.is_in_step

    def is_replaced(self, connection: Connection) -> bool:
        """Whether a connection leads to a node that is no longer active."""
        return self.record is None or self.record.run != connection.run

    @asynccontextmanager
    async def while_active(self, connection: Connection) -> AsyncIterator[None]:
        """Cancel the body once `is_replaced`, since a paused node never closes its connections."""

        async def watch() -> None:
            while not self.is_replaced(connection):  # noqa: ASYNC110 - set on another event loop
                await anyio.sleep(WATCH_S)
            tasks.cancel_scope.cancel()

        with ungrouped():
            async with anyio.create_task_group() as tasks:
                tasks.start_soon(watch)
                yield
                tasks.cancel_scope.cancel()

    def update(self, sealed: bytes | None) -> None:
        """Take the record from the database, without its address if the signature is wrong."""
        if sealed is None:
            self.record = None
            return
        record = msgspec.msgpack.decode(sealed[SIGNATURE_BYTES:], type=Published)
        is_signed = hmac.compare_digest(seal(self._authority, record), sealed)
        self.record = record if is_signed else msgspec.structs.replace(record, address=None)

    async def connect(self, *, is_agent_port: bool = False) -> Connection:
        """A new connection, on the caller's event loop. Raises NoActiveNode."""
        record = self.record
        if record is None or record.address is None:
            raise NoActiveNode
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE  # the certificate is compared with the record below
        stream: ByteStream | None = None
        connection = None
        try:
            with anyio.fail_after(CONNECT_S):
                stream = await anyio.connect_tcp(*record.address)
                stream = await TLSStream.wrap(
                    stream, server_side=False, ssl_context=context, standard_compatible=False
                )
                shown = stream.extra(TLSAttribute.peer_certificate_binary)  # noqa: S610
                if shown != record.certificate:
                    raise NoActiveNode
                greeting = Greeting(proof(self._authority, record.run), is_agent_port)
                await stream.send(frame(greeting))
                greeted = Connection(stream, record.run)
                await greeted.receive_frame()
                connection = greeted
        except CONNECTION_ERRORS:
            raise NoActiveNode from None
        finally:
            if connection is None and stream is not None:
                await anyio.aclose_forcefully(stream)
        return connection

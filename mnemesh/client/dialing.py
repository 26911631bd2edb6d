"""Opens a connection to a node, or to the first of several processes that is ready.

Addresses are tried in their order, but with overlap as in Happy Eyeballs (RFC 8305), because a
paused process accepts connections and never answers. Nothing of the caller's is sent before one is
chosen, so that a call which must not be repeated cannot be lost on the way.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

import anyio
import anyio.abc

from mnemesh.client.address import NodeAddress
from mnemesh.client.attempts import HEAD_START_S, READY_S
from mnemesh.client.exceptions import (
    ClientError,
    InvalidArgument,
    InvalidRequest,
    NodeUnavailable,
    ProtocolError,
    Refused,
    UserRequired,
)
from mnemesh.client.repeatable import TRANSIENT
from mnemesh.client.wire import messages
from mnemesh.client.wire.codec import FrameBuffer, encode, read_reply
from mnemesh.versions import VERSION

READ_BYTES: Final = 64 * 1024
CONNECT_S: Final = 10.0
ASK_READY: Final = messages.Invoke(1, "ready", b"{}")
BROKEN: Final = (
    anyio.BrokenResourceError,
    anyio.ClosedResourceError,
    anyio.EndOfStream,
    OSError,  # includes TLS errors and TimeoutError
)


class NotPermitted(NodeUnavailable):
    """This user may not open the node's socket; waiting does not help."""


class ConnectionLimit(Refused, NodeUnavailable):
    """The node has no room for this connection, so it is unavailable to this client."""


_REFUSALS: Final[dict[str, type[Refused]]] = {
    "too_many_connections": ConnectionLimit,
    InvalidArgument.code: InvalidRequest,
    "content_too_large": InvalidRequest,
}


@dataclass(frozen=True, slots=True)
class Link:
    """A connection on which the node has accepted the hello."""

    address: NodeAddress
    stream: anyio.abc.ByteStream
    buffer: FrameBuffer
    welcome: messages.Welcome


async def dial(addresses: Sequence[NodeAddress], hello: messages.Hello) -> Link:
    """Try each address once. Raises ClientError, which says what is wrong with each."""
    if len(addresses) == 1:
        return await _open(addresses[0], hello, CONNECT_S, must_be_ready=False)
    links: list[Link] = []
    faults: dict[int, ClientError] = {}

    async def attempt(number: int, failed: anyio.Event) -> None:
        try:
            links.append(await open_ready(addresses[number], hello))
            tasks.cancel_scope.cancel()
        except ClientError as error:
            faults[number] = error
            failed.set()

    try:
        async with anyio.create_task_group() as tasks:
            for number in range(len(addresses)):
                failed = anyio.Event()
                tasks.start_soon(attempt, number, failed)
                with anyio.move_on_after(HEAD_START_S):
                    await failed.wait()
        if links:
            return links.pop(0)
    finally:
        for link in links:
            await anyio.aclose_forcefully(link.stream)
    raise none_ready([faults[number] for number in range(len(addresses))])


async def open_ready(address: NodeAddress, hello: messages.Hello) -> Link:
    """A link to a process that serves, unlike a standby. Raises ClientError."""
    try:
        return await _open(address, hello, READY_S, must_be_ready=True)
    except Refused as error:
        raise Refused(error.code, f"{address}: {error}", error.retryable) from None


async def _open(
    address: NodeAddress, hello: messages.Hello, seconds: float, *, must_be_ready: bool
) -> Link:
    stream = None
    link = None
    try:
        with anyio.fail_after(seconds):
            stream, buffer = await address.connect(), FrameBuffer()
            welcome = read_welcome(await _ask(stream, buffer, hello))
            if must_be_ready:
                check_ready(await _ask(stream, buffer, ASK_READY))
            link = Link(address, stream, buffer, welcome)
            return link
    except TimeoutError:
        raise no_answer(address, seconds) from None
    except BROKEN as error:
        if stream is not None:
            raise connection_lost(address) from None
        raise unreachable(address, error) from None
    finally:
        if stream is not None and link is None:
            await anyio.aclose_forcefully(stream)


async def _ask(
    stream: anyio.abc.ByteStream, buffer: FrameBuffer, request: messages.Hello | messages.Invoke
) -> messages.Reply:
    await stream.send(encode(request))
    frames: list[bytes] = []
    while not frames:
        frames = buffer.feed(await stream.receive(READ_BYTES))
    return read_reply(frames[0])


# --- shared with the blocking client -----------------------------------------------------------


def refusal(reply: messages.Failed) -> ClientError:
    """The error that a reply stands for."""
    if reply.code == UserRequired.code:
        return UserRequired(reply.text)
    return _REFUSALS.get(reply.code, Refused)(reply.code, reply.text, reply.retryable)


def read_welcome(reply: messages.Reply) -> messages.Welcome:
    """The reply to a hello. Raises ClientError unless the node has accepted the connection."""
    if isinstance(reply, messages.Failed):
        if reply.code == ProtocolError.code:  # the hello is valid in this client's protocol
            raise Refused(
                "node_outdated",
                f"the node runs an older version of mnemesh than this client ({VERSION}): upgrade "
                "the node, and restart it",
            )
        raise refusal(reply)
    if not isinstance(reply, messages.Welcome):
        raise ProtocolError("the first reply is not a welcome")
    return reply


def check_ready(reply: messages.Reply) -> None:
    """Raise ClientError unless the reply to ASK_READY says that the process serves."""
    if isinstance(reply, messages.Failed):
        raise refusal(reply)
    try:
        state = json.loads(reply.data) if isinstance(reply, messages.Result) else None
    except ValueError:
        state = None
    if not isinstance(state, dict):
        raise ProtocolError("the reply does not match the request")
    if not state.get("ready"):
        raise Refused(NodeUnavailable.code, str(state.get("error", "not ready")), retryable=True)


def is_permanent(error: ClientError) -> bool:
    """Whether another attempt would fail in the same way."""
    if isinstance(error, NotPermitted):
        return True
    return not error.retryable and error.code not in TRANSIENT


def unreachable(address: NodeAddress, error: Exception) -> NodeUnavailable:
    """The error for a socket that could not be opened."""
    cause = f": {error.strerror or error}" if isinstance(error, OSError) else ""
    kind = NotPermitted if isinstance(error, PermissionError) else NodeUnavailable
    return kind(f"no node is responding at {address}{cause}")


def no_answer(address: NodeAddress, seconds: float) -> NodeUnavailable:
    """The error for a process that stayed silent."""
    return NodeUnavailable(f"no node is responding at {address}: no answer within {seconds:g} s")


def connection_lost(address: NodeAddress) -> NodeUnavailable:
    """The error for an open connection that broke."""
    return NodeUnavailable(f"the connection to {address} was lost")


def none_ready(errors: Sequence[ClientError]) -> ClientError:
    """One error for the failures of all addresses."""
    for error in errors:
        if not error.retryable:  # such as a wrong token, which no other process would accept
            return error
    return NodeUnavailable("; ".join(map(str, errors)))

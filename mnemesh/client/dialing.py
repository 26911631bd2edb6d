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
from mnemesh.client.exceptions import ClientError, NodeUnavailable, ProtocolError, Refused
from mnemesh.client.wire import messages
from mnemesh.client.wire.codec import FrameBuffer, encode, read_reply

READ_BYTES: Final = 64 * 1024
CONNECT_S: Final = 10.0
READY_S: Final = 3.0
"""Seconds in which one of several processes must say that it is ready."""
HEAD_START_S: Final = 0.25
"""Seconds for which an address is tried alone before the next one is tried as well."""
BROKEN: Final = (
    anyio.BrokenResourceError,
    anyio.ClosedResourceError,
    anyio.EndOfStream,
    OSError,  # includes TLS errors and TimeoutError
)


class NotPermitted(NodeUnavailable):
    """This user may not open the node's socket; waiting does not help."""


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
    errors = [faults[number] for number in range(len(addresses))]
    for error in errors:
        if not error.retryable:  # such as a wrong token, which no other process would accept
            raise error
    raise NodeUnavailable("; ".join(map(str, errors)))


async def open_ready(address: NodeAddress, hello: messages.Hello) -> Link:
    """A link to a process that serves, unlike a standby. Raises ClientError."""
    try:
        return await _open(address, hello, READY_S, must_be_ready=True)
    except Refused as error:
        raise Refused(error.code, f"{address}: {error}", error.retryable) from None


async def _open(
    address: NodeAddress, hello: messages.Hello, seconds: float, *, must_be_ready: bool
) -> Link:
    stream, link = None, None
    try:
        with anyio.fail_after(seconds):
            stream, buffer = await address.connect(), FrameBuffer()
            welcome = await _ask(stream, buffer, hello)
            if not isinstance(welcome, messages.Welcome):
                raise ProtocolError("the first reply is not a welcome")
            if must_be_ready:
                _check_ready(await _ask(stream, buffer, messages.Invoke(1, "ready", b"{}")))
            link = Link(address, stream, buffer, welcome)
            return link
    except Refused as error:
        if error.code != ProtocolError.code or hello.version == messages.FIRST_VERSION:
            raise
        older = messages.Hello(hello.version - 1, hello.agent, hello.token)
        return await _open(address, older, seconds, must_be_ready=must_be_ready)
    except TimeoutError:
        text = f"no node is responding at {address}: no answer within {seconds:g} s"
        raise NodeUnavailable(text) from None
    except BROKEN as error:
        if stream is not None:
            raise NodeUnavailable(f"the connection to {address} was lost") from None
        cause = f": {error.strerror or error}" if isinstance(error, OSError) else ""
        kind = NotPermitted if isinstance(error, PermissionError) else NodeUnavailable
        raise kind(f"no node is responding at {address}{cause}") from None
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
    reply = read_reply(frames[0])
    if isinstance(reply, messages.Failed):
        raise Refused(reply.code, reply.text, reply.retryable)
    return reply


def _check_ready(reply: messages.Reply) -> None:
    try:
        state = json.loads(reply.data) if isinstance(reply, messages.Result) else None
    except ValueError:
        state = None
    if not isinstance(state, dict):
        raise ProtocolError("the reply does not match the request")
    if not state.get("ready"):
        raise Refused(NodeUnavailable.code, str(state.get("error", "not ready")), retryable=True)

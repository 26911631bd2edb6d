"""Opens a connection to a node, or to the first of several processes that is ready.

Addresses are tried in their order, but with overlap as in Happy Eyeballs (RFC 8305), because a
paused process accepts connections and never answers. Nothing of the caller's is sent before one is
chosen, so that a call which must not be repeated cannot be lost on the way.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

import anyio
import anyio.abc

from mnemesh.client.address import NodeAddress
from mnemesh.client.attempts import HEAD_START_S, READY_S
from mnemesh.client.destination import CONNECT_S
from mnemesh.client.exceptions import (
    ClientError,
    Refused,
)
from mnemesh.client.faults import (
    ASK_READY,
    check_ready,
    connection_lost,
    no_answer,
    none_ready,
    read_welcome,
    unreachable,
)
from mnemesh.client.wire import messages
from mnemesh.client.wire.codec import READ_BYTES, FrameBuffer, encode, read_reply

BROKEN: Final = (
    anyio.BrokenResourceError,
    anyio.ClosedResourceError,
    anyio.EndOfStream,
    OSError,  # includes TLS errors and TimeoutError
)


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

"""Clients that violate the protocols of a test's own node.

Each repeats one fault: it sends nothing, garbage, a part of a message or too much, does not read,
or disconnects early. After the node has closed its connection, a client reconnects in 1 to 3 s.
"""

from __future__ import annotations

import os
import random
import ssl
from collections import Counter
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from dataclasses import dataclass
from typing import Any, Final

import trio

from mnemesh.client.wire import messages
from mnemesh.client.wire.codec import encode
from tests.support.port import call

CLIENTS: Final = 100  # connections, each with one of the faults
RECONNECT_S: Final = (1.0, 3.0)
"""Pause before a client reconnects."""
DRIP_S: Final = 0.5
ASK_S: Final = 0.25
BLOCK: Final = 64 * 1024  # bytes
HUGE: Final = 10_000_000_000  # bytes that a header claims
_GONE: Final = (trio.BrokenResourceError, trio.ClosedResourceError, OSError, ssl.SSLError)

Connect = Callable[[], Awaitable[trio.abc.Stream]]
Fault = Callable[[trio.abc.Stream], Coroutine[Any, Any, None]]
AdmittedFault = Callable[[trio.abc.Stream, str], Coroutine[Any, Any, None]]
"""A fault that needs a valid token."""


@dataclass(frozen=True, slots=True)
class Addresses:
    """The listeners of the node: a unix socket, and loopback ports for TLS and HTTP.

    `token` gets the clients past the authentication.
    """

    path: str
    tls_port: int
    http: int
    token: str

    async def unix(self) -> trio.abc.Stream:
        return await trio.open_unix_socket(self.path)

    async def tls_port_only(self) -> trio.abc.Stream:
        """Connect to the TLS port without a handshake."""
        return await trio.open_tcp_stream("127.0.0.1", self.tls_port)

    async def tls(self) -> trio.abc.Stream:
        """Connect to the TLS port and complete the handshake."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
        stream = trio.SSLStream(await self.tls_port_only(), context, https_compatible=True)
        await stream.do_handshake()
        return stream

    async def web(self) -> trio.abc.Stream:
        return await trio.open_tcp_stream("127.0.0.1", self.http)


# --- faults -----------------------------------------------------------------------------------


async def silent(stream: trio.abc.Stream) -> None:
    """Connect and send nothing."""
    await _until_closed(stream)


async def vanish(stream: trio.abc.Stream) -> None:
    """Connect and disconnect within 0.2 s."""
    await trio.sleep(random.uniform(0.0, 0.2))


async def garbage(stream: trio.abc.Stream) -> None:
    """Send random bytes."""
    await stream.send_all(os.urandom(512))
    await _until_closed(stream)


async def claim(stream: trio.abc.Stream) -> None:
    """Send the header of a frame of 2 GiB."""
    await stream.send_all(b"\x7f\xff\xff\xff" + bytes(64))
    await _until_closed(stream)


async def half(stream: trio.abc.Stream, token: str) -> None:
    """Send a part of the first frame."""
    await stream.send_all(encode(messages.Hello(messages.VERSION, None, token))[:-2])
    await _until_closed(stream)


async def half_later(stream: trio.abc.Stream, token: str) -> None:
    """Send the first frame and a part of a large one."""
    await stream.send_all(encode(messages.Hello(messages.VERSION, None, token)))
    await stream.send_all((1 << 20).to_bytes(4, "big") + bytes(BLOCK))
    await _until_closed(stream)


async def deaf(stream: trio.abc.Stream, token: str) -> None:
    """Send recalls and never read a reply."""
    await stream.send_all(encode(messages.Hello(messages.VERSION, None, token)))
    number = 0
    while True:
        number += 1
        await stream.send_all(encode(call(number, "recall", query="deploys", limit=50, fast=True)))
        await trio.sleep(ASK_S)


async def drip(stream: trio.abc.Stream) -> None:
    """Send headers without end, a few bytes at a time."""
    await stream.send_all(b"POST /api/memory/recall HTTP/1.1\r\nHost: localhost\r\n")
    while True:
        await stream.send_all(b"X-A: b\r\n")
        await trio.sleep(DRIP_S)


async def swell(stream: trio.abc.Stream) -> None:
    """Send one header without end, in blocks of 64 KiB."""
    await stream.send_all(b"GET /health HTTP/1.1\r\nHost: localhost\r\nX-A: ")
    while True:
        await stream.send_all(b"a" * BLOCK)
        await trio.sleep(DRIP_S)


async def announce(stream: trio.abc.Stream, token: str) -> None:
    """Announce a body of 10 GB and send it, whatever the response is."""
    await stream.send_all(_head(token, f"Content-Length: {HUGE}"))
    while True:
        await stream.send_all(b"a" * BLOCK)
        await trio.sleep(DRIP_S)


async def pour(stream: trio.abc.Stream, token: str) -> None:
    """Send a chunked body without end."""
    await stream.send_all(_head(token, "Transfer-Encoding: chunked"))
    piece = b"%x\r\n" % BLOCK + b"a" * BLOCK + b"\r\n"
    while True:
        await stream.send_all(piece)
        await trio.sleep(DRIP_S)


async def hold(stream: trio.abc.Stream, token: str) -> None:
    """Send a part of a small body."""
    await stream.send_all(_head(token, "Content-Length: 100") + b'{"query"')
    await _until_closed(stream)


async def deaf_web(stream: trio.abc.Stream, token: str) -> None:
    """Request lists and never read a response."""
    while True:
        head = "GET /api/memories?limit=50 HTTP/1.1\r\nHost: localhost\r\n"
        await stream.send_all(f"{head}Authorization: Bearer {token}\r\n\r\n".encode("ascii"))
        await trio.sleep(4 * ASK_S)


async def leave(stream: trio.abc.Stream, token: str) -> None:
    """Send a request and disconnect before the response."""
    await stream.send_all(_head(token, "Content-Length: 15") + b'{"query":"tea"}')


def _head(token: str, header: str) -> bytes:
    text = (
        f"POST /api/memory/recall HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {token}\r\n"
        f"Content-Type: application/json\r\n{header}\r\n\r\n"
    )
    return text.encode("ascii")


async def _until_closed(stream: trio.abc.Stream) -> None:
    while await stream.receive_some(4096):
        continue


# --- all clients --------------------------------------------------------------------------------


def faults(addresses: Addresses) -> list[tuple[str, Connect, Fault]]:
    """Name, listener and fault of each kind of client; they are repeated to fill the number."""
    anywhere = (silent, vanish, garbage)
    asking = (announce, pour, hold, deaf_web, leave)
    groups: tuple[tuple[str, Connect, Sequence[Fault], Sequence[AdmittedFault]], ...] = (
        ("unix", addresses.unix, (*anywhere, claim), (half, half_later, deaf)),
        ("tls", addresses.tls_port_only, anywhere, ()),
        ("tls shaken", addresses.tls, (silent,), (half, deaf)),
        ("http", addresses.web, (*anywhere, drip, swell), asking),
    )
    found: list[tuple[str, Connect, Fault]] = []
    for name, connect, plain, admitted in groups:
        found += [(f"{name} {one.__name__}", connect, one) for one in plain]
        found += [
            (f"{name} {one.__name__}", connect, _with_token(one, addresses.token))
            for one in admitted
        ]
    return found


def _with_token(fault: AdmittedFault, token: str) -> Fault:
    async def run(stream: trio.abc.Stream) -> None:
        await fault(stream, token)

    return run


class BadClients:
    """All clients; `visits` counts connections by kind."""

    def __init__(self, clients: Sequence[tuple[str, Connect, Fault]]) -> None:
        self.visits: Counter[str] = Counter()
        self._clients = clients

    async def run(self) -> None:
        """Run all clients until cancelled."""
        async with trio.open_nursery() as nursery:
            for name, connect, fault in self._clients:
                nursery.start_soon(self._repeat, name, connect, fault)

    async def _repeat(self, name: str, connect: Connect, fault: Fault) -> None:
        await trio.sleep(random.uniform(0.0, RECONNECT_S[0]))
        while True:
            try:
                stream = await connect()
                try:
                    self.visits[name] += 1
                    await fault(stream)
                finally:
                    await trio.aclose_forcefully(stream)
            except _GONE:
                self.visits[f"{name}: cut off"] += 1
            await trio.sleep(random.uniform(*RECONNECT_S))

"""One connection of a `BlockingClient`, which one thread uses at a time.

It waits only in `socket` and `select`, so under gevent other greenlets run meanwhile.
"""

from __future__ import annotations

import math
import select
import socket
import ssl
import time
from collections import deque
from contextlib import suppress
from typing import Final

from mnemesh.client import faults
from mnemesh.client.address import NodeAddress
from mnemesh.client.attempts import HEAD_START_S, READY_S
from mnemesh.client.destination import CONNECT_S, PING_S, SILENCE_S, WATCH_S, Destination
from mnemesh.client.exceptions import ClientError, ProtocolError, Refused
from mnemesh.client.repeatable import TRANSIENT
from mnemesh.client.wire import messages
from mnemesh.client.wire.codec import READ_BYTES, FrameBuffer, encode, read_reply

REQUEST_ID: Final = 1
"""The id of every request, since a socket carries one at a time. Pings have higher ids."""
_WOULD_BLOCK: Final = (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError)


class BlockingSocket:
    """A connection to one address. After any error it must be closed."""

    def __init__(
        self,
        destination: Destination,
        address: NodeAddress,
        connected: socket.socket,
        timeout_s: float,
    ) -> None:
        self.address = address
        self._destination = destination
        self._socket = connected
        self._socket.setblocking(False)  # a socket's own timeout costs a system call at each use
        self._timeout_s = timeout_s  # of each write, and of each reply during the greeting
        self._readable = select.poll()
        self._readable.register(connected, select.POLLIN)
        self._buffer = FrameBuffer()
        self._frames: deque[bytes] = deque()
        self._has_failover = len(destination.addresses) > 1
        self._ping_interval_s = WATCH_S if self._has_failover else PING_S
        self._until_ping_s = self._ping_interval_s
        self._unanswered_pings = 0

    def __del__(self) -> None:
        self._socket.close()  # without a shutdown, since this may be a forked copy

    def greet(self, hello: messages.Hello) -> None:
        """Introduce the client. With several addresses, the process must also be ready."""
        welcome = faults.read_welcome(self._ask(hello))
        if self._has_failover:
            self.check_ready()
        self._destination.greeted(self.address, welcome)
        self._timeout_s = READY_S if self._has_failover else SILENCE_S

    def check_ready(self) -> None:
        """Raise ClientError unless the process serves, which includes its database."""
        faults.check_ready(self._ask(faults.ASK_READY))

    def is_stale(self) -> bool:
        """Whether the node has closed this idle connection."""
        return bool(self._readable.poll(0))

    def is_empty(self) -> bool:
        """Whether `receive` has returned all that has arrived."""
        return not (self._frames or self._buffer.unfinished or self._readable.poll(0))

    def exchange(self, frame: bytes) -> messages.Reply:
        """Send a request, and wait for its whole reply."""
        self.send(frame)
        parts: list[bytes] = []
        while isinstance(reply := self.receive(), messages.ResultPart):
            parts.append(reply.data)
        assert reply is not None  # there is no deadline
        if parts and isinstance(reply, messages.Result):
            return messages.Result(reply.id, reply.media_type, b"".join([*parts, reply.data]))
        return reply

    def send(self, frame: bytes) -> None:
        """Send a frame. The timeout applies to each write, so a slow network is no failure."""
        while frame:
            try:
                sent_bytes = self._socket.send(frame)
            except _WOULD_BLOCK:
                sent_bytes = 0
            except OSError as error:
                raise self._failure(error) from None
            frame = frame[sent_bytes:]
            if frame:
                self._wait_until(select.POLLOUT)

    def receive(self, deadline: float = math.inf) -> messages.Reply | None:
        """The next reply to the request, or None at the deadline."""
        while True:
            while not self._frames:
                if not self._wait_for_data(deadline):
                    return None
                self._read()
            reply = read_reply(self._frames.popleft())
            if isinstance(reply, messages.Welcome):
                raise ProtocolError("a second welcome")
            if reply.id == REQUEST_ID:
                return reply
            if isinstance(reply, messages.Failed) and reply.id == 0:
                raise faults.refusal(reply)

    def shut_down(self) -> None:
        """End the connection from any thread; a thread that is waiting on it wakes up."""
        with suppress(OSError):  # it has ended already
            # The method of a TLS socket would let another thread go on in plain text.
            socket.socket.shutdown(self._socket, socket.SHUT_RDWR)

    def close(self) -> None:
        """Close the socket, which no other thread may be using. The node cancels its request."""
        self.shut_down()
        self._socket.close()

    def _ask(self, request: messages.Hello | messages.Invoke) -> messages.Reply:
        self.send(encode(request))
        while not self._frames:
            self._wait_until(select.POLLIN)
            self._read()
        return read_reply(self._frames.popleft())

    def _read(self) -> None:
        try:
            # This is more than a TLS record, so nothing stays buffered where `poll` cannot see it.
            data = self._socket.recv(READ_BYTES)
        except _WOULD_BLOCK:  # the rest of a TLS record is still on its way
            return
        except OSError as error:
            raise self._failure(error) from None
        if not data:
            raise faults.connection_lost(self.address)
        self._until_ping_s = self._ping_interval_s
        self._unanswered_pings = 0
        self._frames.extend(self._buffer.feed(data))

    def _wait_for_data(self, deadline: float) -> bool:
        """Whether data has arrived by the deadline. A silent node is pinged meanwhile."""
        while True:
            left_s = max(0.0, deadline - time.monotonic())
            if self._readable.poll(1000 * min(left_s, self._until_ping_s)):
                return True
            if left_s < self._until_ping_s:
                self._until_ping_s -= left_s
                return False
            self._check_alive()
            self._until_ping_s = self._ping_interval_s
            self._unanswered_pings += 1
            self.send(encode(messages.ping(REQUEST_ID + self._unanswered_pings)))

    def _check_alive(self) -> None:
        """Raise ClientError if the unanswered pings mean that the process no longer serves."""
        if self._unanswered_pings * self._ping_interval_s >= SILENCE_S:
            raise faults.no_answer(self.address, SILENCE_S)
        if self._has_failover and self._unanswered_pings:
            try:
                _open(self._destination, self.address, READY_S).close()
            except ClientError as error:
                if error.code in TRANSIENT:  # other refusals show that it is alive
                    raise

    def _wait_until(self, event: int) -> None:
        events = select.poll()
        events.register(self._socket, event)
        if not events.poll(1000 * self._timeout_s):
            raise faults.no_answer(self.address, self._timeout_s)

    def _failure(self, error: OSError) -> Exception:
        return error if _is_python_timeout(error) else faults.connection_lost(self.address)


def dial(destination: Destination) -> BlockingSocket:
    """Connect to the first address that is ready. Raises ClientError with the fault of each.

    A paused process accepts connections and never answers. So that it does not hold up the next
    address, a first round gives each only a moment.
    """
    if len(destination.addresses) == 1:
        return _open(destination, destination.addresses[0], CONNECT_S)
    errors: dict[NodeAddress, ClientError] = {}
    for timeout_s in (HEAD_START_S, READY_S):
        for address in destination.addresses:
            try:
                return _open(destination, address, timeout_s)
            except Refused as error:
                errors[address] = Refused(error.code, f"{address}: {error}", error.retryable)
            except ClientError as error:
                errors[address] = error
    raise faults.none_ready(list(errors.values()))


def _open(destination: Destination, address: NodeAddress, timeout_s: float) -> BlockingSocket:
    opened = BlockingSocket(destination, address, _connect(address, timeout_s), timeout_s)
    try:
        opened.greet(destination.hello)
    except BaseException:
        opened.close()
        raise
    return opened


def _connect(address: NodeAddress, timeout_s: float) -> socket.socket:
    began = time.monotonic()
    try:
        return address.connect_blocking(timeout_s)
    except OSError as error:
        is_early = time.monotonic() - began < 0.9 * timeout_s  # gevent's timers are not exact
        if is_early and _is_python_timeout(error):
            raise
        raise faults.unreachable(address, error) from None


def _is_python_timeout(error: OSError) -> bool:
    """Whether the error may come from a signal handler, with which a program limits its call."""
    return isinstance(error, TimeoutError) and not error.errno

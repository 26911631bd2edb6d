"""How the calls of a `BlockingClient` get to the node.

Handing a call to an event loop in another thread costs several times as much as making it. So the
calling thread sends its request and reads the reply itself, once. Whatever needs more is left to a
`Connection` in a thread that starts on demand: waiting for the node, repeating a request, choosing
among addresses, subscriptions, and the calls of other threads meanwhile.
"""

from __future__ import annotations

import select
import socket
import threading
import time
from collections.abc import Awaitable, Callable, Iterator
from concurrent.futures import Future
from contextlib import suppress
from functools import partial
from typing import Final

import trio

from mnemesh.client.attempts import Attempts, may_store
from mnemesh.client.connection import (
    PING_S,
    SILENCE_S,
    Connection,
    Destination,
    R,
    interrupted,
    may_repeat,
    request_frame,
)
from mnemesh.client.dialing import READ_BYTES
from mnemesh.client.exceptions import ClientError, Closed, ProtocolError
from mnemesh.client.wire import messages
from mnemesh.client.wire.codec import FrameBuffer, encode, read_reply
from mnemesh.client.wire.values import Users

DIAL_S: Final = 1.0
"""Seconds that a calling thread waits for a new connection, and after a failure until the next."""
_REQUEST, _PING = 1, 2
"""The ids on a socket that carries one request at a time."""


class BlockingRoute:
    """The connections of one process. Its `request` blocks, and never suspends."""

    def __init__(self, destination: Destination) -> None:
        self.destination = destination
        self.loop = LoopThread(Connection(destination))
        self._socket: socket.socket | None = None
        self._buffer = FrameBuffer()
        self._in_use = threading.Lock()
        self._dial_at = 0.0

    def __del__(self) -> None:
        if self._socket is not None:
            self._socket.close()  # without a shutdown, since this may be a forked copy

    def current(self) -> Connection:
        """The connection of `loop`."""
        return self.loop.connection

    async def request(
        self,
        make: Callable[[int], messages.NumberedRequest],
        kind: type[R],
        *,
        is_repeatable: bool = True,
        users: Users | None = None,
    ) -> R:
        """See `Connection.request`."""
        attempts = Attempts()
        if len(self.destination.addresses) == 1 and self._in_use.acquire(blocking=False):
            try:
                message = make(_REQUEST)
                frame = request_frame(message, users)
                reply = self._once(frame, is_repeatable, attempts if may_store(message) else None)
                while isinstance(reply, messages.Late) and attempts.begin_anew():
                    self.destination.node_time = reply.time
                    reply = self._once(frame, is_repeatable, attempts)
            finally:
                self._in_use.release()
                if self.loop.is_closed:
                    self._close_socket()
            if isinstance(reply, kind):
                return reply
            if isinstance(reply, messages.Failed):
                if not may_repeat(reply, is_repeatable):
                    raise self.destination.refusal(reply)
            elif reply is not None:
                raise ProtocolError("the reply does not match the request")
        request = partial(self.loop.connection.request, make, kind, attempts=attempts)
        return self.loop.run(partial(request, is_repeatable=is_repeatable, users=users))

    def close(self) -> None:
        """Close both connections; calls in other threads raise Closed. Idempotent."""
        self.loop.close()
        self._close_socket()

    def _once(
        self, frame: bytes, is_repeatable: bool, attempts: Attempts | None
    ) -> messages.Reply | None:
        """The reply; None if there is none and the request may be sent again."""
        opened = self._connected()
        if opened is None or self.loop.is_closed:
            return None
        if attempts is not None:
            frame = attempts.frame(frame, self.destination.node_time)
        reply, times_out_at = None, time.monotonic() + SILENCE_S
        try:
            opened.sendall(frame)
            reply = self._reply(opened)
        except (OSError, ClientError) as error:
            if self.loop.is_closed:
                raise Closed from None
            if isinstance(error, ClientError) and not error.retryable:
                raise
            if (
                isinstance(error, TimeoutError)
                and not error.errno
                and time.monotonic() < times_out_at
            ):
                raise  # from a signal handler, with which the caller limits the call
            if not is_repeatable:
                raise interrupted(self.destination.addresses[0]) from None
        finally:
            if reply is None:  # also after Ctrl-C; the node then cancels the request
                self._disconnect()
        return reply

    def _connected(self) -> socket.socket | None:
        if self._socket is not None:
            if not _is_readable(self._socket, 0):  # else the node has closed it since the last call
                return self._socket
            self._disconnect()
        if time.monotonic() < self._dial_at:
            return None
        address, welcome = self.destination.addresses[0], None
        try:
            with suppress(OSError, ClientError):  # the loop tries again, and reports the cause
                self._socket, self._buffer = address.connect_blocking(DIAL_S), FrameBuffer()
                self._socket.sendall(encode(self.destination.hello))
                welcome = next(self._replies(self._socket, pings=0))
                self._socket.settimeout(SILENCE_S)
        finally:
            if isinstance(welcome, messages.Welcome):
                self.destination.greeted(address, welcome)
            else:
                self._dial_at = time.monotonic() + DIAL_S
                self._disconnect()
        return self._socket

    def _reply(self, opened: socket.socket) -> messages.Reply:
        parts: list[bytes] = []
        replies = self._replies(opened, pings=round(SILENCE_S / PING_S))
        while True:
            reply = next(replies)
            if isinstance(reply, messages.Welcome):
                raise ProtocolError("a second welcome")
            if isinstance(reply, messages.Failed) and reply.id == 0:
                raise self.destination.refusal(reply)
            if isinstance(reply, messages.ResultPart):
                parts.append(reply.data)
            elif parts and isinstance(reply, messages.Result):
                return messages.Result(reply.id, reply.media_type, b"".join([*parts, reply.data]))
            elif reply.id == _REQUEST:
                return reply

    def _replies(self, opened: socket.socket, pings: int) -> Iterator[messages.Reply]:
        """What the node sends. Raises OSError at the end, and after so many unanswered pings."""
        unanswered = 0
        while True:
            if pings and not _is_readable(opened, PING_S):
                if unanswered == pings:
                    raise ConnectionAbortedError
                opened.sendall(encode(messages.Ping(_PING + unanswered)))
                unanswered += 1
                continue
            data = opened.recv(READ_BYTES)  # more than a TLS record, so none stays buffered
            if not data:
                raise ConnectionResetError
            unanswered = 0
            yield from map(read_reply, self._buffer.feed(data))

    def _close_socket(self) -> None:
        """From any thread; one that is using the socket wakes up and closes it."""
        self._shut_down()
        if self._in_use.acquire(blocking=False):
            self._disconnect()
            self._in_use.release()

    def _disconnect(self) -> None:
        self._shut_down()
        opened, self._socket = self._socket, None
        if opened is not None:
            opened.close()

    def _shut_down(self) -> None:
        if (opened := self._socket) is not None:
            with suppress(OSError):  # it has ended already
                # The method of a TLS socket would let another thread go on in plain text.
                socket.socket.shutdown(opened, socket.SHUT_RDWR)


def _is_readable(opened: socket.socket, wait_s: float) -> bool:
    events = select.poll()
    events.register(opened, select.POLLIN)
    return bool(events.poll(wait_s * 1000))


class LoopThread:
    """Runs a connection in a thread, from the first use until `close`."""

    def __init__(self, connection: Connection) -> None:
        self.connection = connection
        self.is_closed = False
        self._changing = threading.RLock()  # a signal handler may close the client
        self._thread: threading.Thread | None = None
        self._token: Future[trio.lowlevel.TrioToken] = Future()
        self._running = trio.CancelScope()
        self._failure: BaseException | None = None

    def run(self, work: Callable[[], Awaitable[R]]) -> R:
        """Wait for the result of `work` in that thread. Raises Closed."""
        with self._changing:
            if self.is_closed:
                raise Closed
            if self._thread is None:
                thread = threading.Thread(target=self._main, name="mnemesh-client", daemon=True)
                thread.start()
                self._thread = thread
        scope = trio.CancelScope()

        async def run() -> R:
            with scope:
                return await work()
            raise Closed

        try:
            return trio.from_thread.run(run, trio_token=self._token.result())
        except (trio.RunFinishedError, trio.Cancelled):
            raise Closed from self._failure  # another thread closed the client
        except BaseException:  # such as Ctrl-C, while the work goes on
            self.soon(scope.cancel)
            raise

    def soon(self, work: Callable[[], object]) -> None:
        """Run `work` in that thread, if it is running."""
        if self._thread is not None and self._token.exception() is None:
            with suppress(trio.RunFinishedError):
                self._token.result().run_sync_soon(work)

    def close(self) -> None:
        """End the thread. Idempotent."""
        with self._changing:
            self.is_closed = True
        if self._thread is not None:
            self.soon(self._running.cancel)
            self._thread.join()

    def _main(self) -> None:
        async def serve() -> None:
            self._token.set_result(trio.lowlevel.current_trio_token())
            with self._running:
                await self.connection.run()

        try:
            trio.run(serve)
        except BaseException as error:  # noqa: BLE001 - raised by the next call
            self._failure = error
            if not self._token.done():
                self._token.set_exception(error)

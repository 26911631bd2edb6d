"""How the calls of a `BlockingClient` get to the node.

The calling thread sends its request and reads the reply itself, on a socket from a pool. Handing
the call to an event loop in another thread would cost several times as much, and would not work
under gevent.
"""

from __future__ import annotations

import os
import threading
import time
from collections.abc import Callable
from typing import TYPE_CHECKING

from mnemesh.client.blocking_socket import REQUEST_ID, BlockingSocket
from mnemesh.client.destination import Destination
from mnemesh.client.exceptions import ClientError, Closed, ProtocolError
from mnemesh.client.faults import interrupted, is_permanent, refusal
from mnemesh.client.repeatable import TRANSIENT
from mnemesh.client.requests import Request
from mnemesh.client.socket_pool import SocketPool
from mnemesh.client.wire import messages

if TYPE_CHECKING:
    from mnemesh.client.connection import Connection
    from mnemesh.client.loop_thread import LoopThread


class BlockingRoute:
    """The connections of one process. Its `request` blocks, and never suspends."""

    def __init__(self, destination: Destination) -> None:
        self.destination = destination
        self.pool = SocketPool(destination)
        self.pid = os.getpid()
        self._loop: LoopThread | None = None
        self._changing = threading.RLock()  # a signal handler may close the client

    def __del__(self, getpid: Callable[[], int] = os.getpid) -> None:
        """At the interpreter's exit, this module may have lost its names already."""
        if self._loop is not None and self.pid == getpid():
            self._loop.stop()

    @property
    def loop(self) -> LoopThread:
        """It is made at its first use, since most programs never need trio. Raises Closed."""
        from mnemesh.client.loop_thread import LoopThread

        with self._changing:
            if self.pool.is_closed:
                raise Closed
            if self._loop is None:
                self._loop = LoopThread(self.destination)
            return self._loop

    def current(self) -> Connection:
        """The connection of `loop`."""
        return self.loop.connection

    async def request(self, request: Request) -> messages.Result:
        """See `Connection.request`."""
        return _Call(self, request).send_until_answered()

    def close(self) -> None:
        """Close all connections; calls in other threads raise Closed. Idempotent."""
        self.pool.close()
        with self._changing:
            loop = self._loop
        if loop is not None:
            loop.close()


class _Call:
    """One request, with all attempts to send it."""

    def __init__(self, route: BlockingRoute, request: Request) -> None:
        self._pool = route.pool
        self._destination = route.destination
        self._request = request
        self._began = time.monotonic()
        self._attempts = route.destination.attempts(request, self._began)
        self._may_send_again = True

    def send_until_answered(self) -> messages.Result:
        """Raises the node's refusal, and ClientError if the node stays unavailable."""
        while True:
            try:
                reply = self._pool.lend(self._send_once)
            except ClientError as error:
                self._pause_or_raise(error)
                continue
            if isinstance(reply, messages.Result):
                return reply
            if not isinstance(reply, messages.Failed):
                raise ProtocolError("the reply does not match the request")
            if not self._destination.may_begin_anew(reply, self._attempts):
                raise refusal(reply)

    def _pause_or_raise(self, error: ClientError) -> None:
        if self._pool.is_closed:
            raise Closed from None
        if is_permanent(error) or not self._may_send_again:
            raise error
        self._attempts.note_outage(self._began)  # no connection could be opened since then
        if (pause_s := self._attempts.next_pause_s(time.monotonic())) is None:
            raise error
        time.sleep(pause_s)

    def _send_once(self, opened: BlockingSocket) -> messages.Reply:
        """Raises ClientError if the connection breaks, or if its process does not serve."""
        attempts = self._attempts
        frame = self._request.frame(REQUEST_ID, attempts, self._destination.node_time)
        try:
            reply = opened.exchange(frame)
        except ClientError as error:
            self._note_outage(may_send_again=attempts.is_repeatable)
            if error.retryable and not attempts.is_repeatable:
                raise interrupted(opened.address) from None
            raise
        if isinstance(reply, messages.Failed) and reply.code in TRANSIENT:
            self._note_outage(may_send_again=attempts.may_follow(reply.code))
            raise refusal(reply)
        return reply

    def _note_outage(self, *, may_send_again: bool) -> None:
        self._may_send_again = may_send_again
        self._attempts.note_outage(time.monotonic())  # however long the request has been running
        self._pool.close_idle()  # they lead to the same process

"""How the calls of a `BlockingClient` get to the node.

The calling thread sends its request and reads the reply itself, on a socket from a pool. Handing
the call to an event loop in another thread would cost several times as much, and would not work
under gevent. Requests are repeated by the same rules as in `connection.py`.
"""

from __future__ import annotations

import os
import time
from collections.abc import Callable

from mnemesh.client.attempts import Attempts, may_store
from mnemesh.client.backoff import RETRY_LIMIT_S, Backoff
from mnemesh.client.blocking_socket import REQUEST_ID, BlockingSocket
from mnemesh.client.connection import (
    Connection,
    Destination,
    R,
    interrupted,
    may_repeat,
    request_frame,
)
from mnemesh.client.dialing import is_permanent
from mnemesh.client.exceptions import ClientError, Closed, ProtocolError
from mnemesh.client.loop_thread import LoopThread
from mnemesh.client.repeatable import TRANSIENT
from mnemesh.client.socket_pool import SocketPool
from mnemesh.client.wire import messages
from mnemesh.client.wire.values import Users


class BlockingRoute:
    """The connections of one process. Its `request` blocks, and never suspends."""

    def __init__(self, destination: Destination) -> None:
        self.destination = destination
        self.pool = SocketPool(destination)
        self.loop = LoopThread(Connection(destination))
        self.pid = os.getpid()

    def __del__(self) -> None:
        if self.pid == os.getpid():
            self.loop.stop()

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
        agent: bytes | None = None,
    ) -> R:
        """See `Connection.request`."""
        call = _Call(self, make(REQUEST_ID), users, agent, is_repeatable)
        reply = call.send_until_answered()
        if isinstance(reply, kind):
            return reply
        if isinstance(reply, messages.Failed):
            raise self.destination.refusal(reply)
        raise ProtocolError("the reply does not match the request")

    def close(self) -> None:
        """Close all connections; calls in other threads raise Closed. Idempotent."""
        self.pool.close()
        self.loop.close()


class _Call:
    """One request, with all attempts to send it."""

    def __init__(
        self,
        route: BlockingRoute,
        request: messages.NumberedRequest,
        users: Users | None,
        agent: bytes | None,
        is_repeatable: bool,
    ) -> None:
        self._pool = route.pool
        self._destination = route.destination
        self._frame = request_frame(request, users, agent)
        self._attempts = Attempts() if may_store(request) else None
        self._is_repeatable = is_repeatable
        self._may_send_again = True
        self._backoff: Backoff | None = None
        self._began = time.monotonic()

    def send_until_answered(self) -> messages.Reply:
        """The node's final reply. Raises ClientError if the node stays unavailable."""
        while True:
            try:
                reply = self._pool.lend(self._send_once)
            except ClientError as error:
                if self._pool.is_closed:
                    raise Closed from None
                if is_permanent(error) or not self._may_send_again:
                    raise
                backoff = self._backoff_from(self._began)
                if backoff.is_over(time.monotonic()):
                    raise
                time.sleep(backoff.next_pause_s())
                continue
            if not isinstance(reply, messages.Late):
                return reply
            self._destination.node_time = reply.time
            if self._attempts is None or not self._attempts.begin_anew():
                return reply

    def _send_once(self, opened: BlockingSocket) -> messages.Reply:
        """Raises ClientError if the connection breaks, or if its process does not serve."""
        frame = self._frame
        if self._attempts is not None:
            frame = self._attempts.frame(frame, self._destination.node_time)
        try:
            reply = opened.exchange(frame)
        except ClientError as error:
            self._note_outage(may_send_again=self._is_repeatable)
            if error.retryable and not self._is_repeatable:
                raise interrupted(opened.address) from None
            raise
        if isinstance(reply, messages.Failed) and reply.code in TRANSIENT:
            self._note_outage(may_send_again=may_repeat(reply, self._is_repeatable))
            raise self._destination.refusal(reply)
        return reply

    def _note_outage(self, *, may_send_again: bool) -> None:
        self._may_send_again = may_send_again
        self._backoff_from(time.monotonic())  # however long the request has been running
        self._pool.close_idle()  # they lead to the same process

    def _backoff_from(self, outage_began: float) -> Backoff:
        """The call's backoff; `connect_timeout_s` counts from its first outage."""
        if self._backoff is None:
            deadline = outage_began + self._destination.timeout_s
            self._backoff = Backoff(min(deadline, self._began + RETRY_LIMIT_S.get()))
        return self._backoff

"""The subscription of a `BlockingClient`.

It has a socket of its own, which the iterating thread reads. The node keeps all deliveries, so
after a broken connection the subscription resumes behind the last one that it returned.
"""

from __future__ import annotations

import math
import os
import threading
import time
from types import TracebackType
from typing import Final, Generic, Self, cast

from mnemesh.client.attempts import Backoff
from mnemesh.client.blocking_route import BlockingRoute
from mnemesh.client.blocking_socket import REQUEST_ID, BlockingSocket
from mnemesh.client.exceptions import ClientError, Closed, ProtocolError
from mnemesh.client.faults import is_permanent, refusal
from mnemesh.client.watching import (
    LISTEN_S,
    Confirmation,
    Inbox,
    News,
    Numbered,
    result_of,
)
from mnemesh.client.wire import messages
from mnemesh.client.wire.codec import encode

ANSWER_S: Final = 0.25
"""Seconds that a node has to send what it was just asked for, however short `idle_s` is."""


class Deliveries(Generic[News]):
    """A subscription of a BlockingClient: an iterator, and a context manager that closes it.

    Raises the errors of `Subscription`, and Closed when another thread closes it or the client.
    Stops after `idle_s` seconds without a delivery.
    """

    def __init__(self, route: BlockingRoute, request: messages.Watch, idle_s: float) -> None:
        self._route = route
        self._inbox = Inbox(request)
        self.missed = 0
        """How many deliveries after its start had been purged; a warning is logged too."""
        self._empty_at = -math.inf  # when the socket was last seen to be empty
        self._answer_by = -math.inf  # before that, a silent node does not count as idle
        self._idle_s = idle_s
        self._socket: BlockingSocket | None = None
        self._backoff: Backoff | None = None  # during an outage
        self._reading = threading.Lock()
        self._is_closed = False
        while self._socket is None:
            try:
                self._subscribe()
            except ClientError as error:
                self._pause_or_raise(error)

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self.close()

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> News:
        if os.getpid() != self._route.pid:
            raise Closed("a subscription does not pass through a fork; call `watch` again")
        deadline = time.monotonic() + self._idle_s
        with self._reading:
            self._inbox.begin_wait()
            while True:
                try:
                    return self._receive(deadline)
                except ClientError as error:
                    self._pause_or_raise(error)
                if time.monotonic() >= deadline:
                    raise StopIteration

    def close(self) -> None:
        """Unsubscribe. Idempotent, also after the client was closed."""
        self._is_closed = True
        if os.getpid() == self._route.pid:
            self._disconnect()

    def _subscribe(self) -> BlockingSocket:
        frame = encode(self._inbox.watch(REQUEST_ID))
        opened = self._route.pool.connect()
        try:
            reply = opened.exchange(frame)
            if not isinstance(reply, messages.Watching):
                raise self._error_for(reply)
        except BaseException:
            opened.close()
            raise
        self._inbox.confirm(reply)
        self.missed = self._inbox.missed
        self._backoff = None
        self._socket = opened
        return opened

    def _receive(self, deadline: float) -> News:
        """The next delivery. Raises StopIteration at the deadline."""
        while True:
            self._check_open()
            opened = self._socket or self._subscribe()
            self._check_open()  # another thread may have closed it while it was connecting
            if self._inbox.is_stale():
                opened.send(encode(self._inbox.rewind(REQUEST_ID)))
            elif self._inbox.has_message:
                return cast("News", result_of(self._inbox.take()))
            else:
                self._grant_credit(opened)
                self._listen(opened, deadline)

    def _grant_credit(self, opened: BlockingSocket) -> None:
        if not self._inbox.has_credit:  # so the node may be holding deliveries back
            self._answer_by = time.monotonic() + ANSWER_S
        if more := self._inbox.more_credit():
            opened.send(encode(messages.Credit(REQUEST_ID, more)))

    def _listen(self, opened: BlockingSocket, deadline: float) -> None:
        """Wait up to LISTEN_S for a message. Raises StopIteration if the node has been idle."""
        now = time.monotonic()
        if opened.is_empty():
            self._empty_at = now
        idle_at = max(deadline, self._answer_by) if self._inbox.is_confirmed else math.inf
        reply = opened.receive(min(idle_at, now + LISTEN_S))
        if reply is None:
            if idle_at <= now + LISTEN_S:
                raise StopIteration
        elif isinstance(reply, Numbered):
            self._inbox.receive(reply, self._empty_at)
        elif isinstance(reply, Confirmation):
            self._inbox.confirm(reply)
            self._answer_by = time.monotonic() + ANSWER_S
        else:
            raise self._error_for(reply)

    def _error_for(self, reply: messages.Reply) -> ClientError:
        if isinstance(reply, messages.Failed):
            return refusal(reply)
        return ProtocolError("the reply does not match the request")

    def _pause_or_raise(self, error: ClientError) -> None:
        """Wait before the next connection, or raise the error if there should be none."""
        self._disconnect()
        self._check_open()
        if self._backoff is None:
            self._backoff = Backoff(time.monotonic() + self._route.destination.timeout_s)
        if is_permanent(error) or self._backoff.is_over(time.monotonic()):
            raise error
        time.sleep(self._backoff.next_pause_s())

    def _check_open(self) -> None:
        if self._route.pool.is_closed:
            raise Closed from None
        if self._is_closed:
            raise Closed("the subscription is closed") from None

    def _disconnect(self) -> None:
        """From any thread. The socket closes itself once no thread refers to it."""
        opened = self._socket
        self._socket = None
        if opened is not None:
            opened.shut_down()

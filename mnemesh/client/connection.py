"""Connection of the client to a node, with reconnects and failover between addresses.

`attempts.py` has the rules by which a request is sent again.
"""

from __future__ import annotations

import math
import sys
import time
from functools import cached_property
from typing import Final

import anyio
import anyio.abc
import msgspec
from anyio import Event  # here, since anyio would import it during the first call
from anyio.lowlevel import checkpoint

from mnemesh.client.address import NodeAddress
from mnemesh.client.attempts import Attempts, Backoff
from mnemesh.client.destination import PING_S, SILENCE_S, WATCH_S, Destination
from mnemesh.client.dialing import BROKEN, Link, dial, open_ready
from mnemesh.client.exceptions import (
    ClientError,
    Closed,
    ProtocolError,
)
from mnemesh.client.faults import connection_lost, interrupted, is_permanent, refusal
from mnemesh.client.pending_request import PendingRequest
from mnemesh.client.repeatable import TRANSIENT
from mnemesh.client.requests import Request
from mnemesh.client.watching import LISTEN_S, Confirmation, Inbox, Numbered
from mnemesh.client.wire import messages
from mnemesh.client.wire.codec import (
    READ_BYTES,
    FrameBuffer,
    encode,
    read_reply,
)

MAX_UNSENT: Final = 4 << 20
"""Bytes of queued, unsent requests above which new requests wait."""
STABLE_S: Final = 5.0
"""Seconds of uptime after which a connection resets the reconnect backoff and deadline."""
RESUBSCRIBE_S: Final = 1.0
"""Seconds before a refused subscription is retried."""


class SubscriptionState:
    """A subscription's inbox and owner, and the error that ended it; survives reconnects.

    `watch` is its first request.
    """

    def __init__(self, watch: messages.Watch) -> None:
        self.number = watch.id
        self.inbox = Inbox(watch)
        self.changed = Event()
        self.error: ClientError | None = None
        self.is_active = False
        self._refused_since = 0.0
        self._refused_last = -math.inf

    def request(self) -> bytes:
        """The frame that subscribes after the last delivery that was taken."""
        return encode(self.inbox.watch(self.number))

    def confirm(self, reply: Confirmation) -> None:
        """Mark the subscription as confirmed by the node."""
        self.is_active = True
        self.inbox.confirm(reply)
        self.wake()

    def receive(self, message: Numbered, empty_at: float) -> None:
        """See `Inbox.receive`."""
        self.inbox.receive(message, empty_at)
        self.wake()

    async def begin_wait(self) -> None:
        """Note that the consumer is ready for the next delivery."""
        if self.inbox.has_message:
            await checkpoint()  # so that credit is sent while a consumer works through the queue
        self.inbox.begin_wait()

    def refused_for(self, now: float) -> float:
        """Record a refusal; returns the seconds since the first of the consecutive refusals."""
        if now - self._refused_last > 10 * RESUBSCRIBE_S:
            self._refused_since = now
        self._refused_last = now
        return now - self._refused_since

    def fail(self, error: ClientError) -> None:
        """End the subscription with an error."""
        self.error = error
        self.wake()

    def wake(self) -> None:
        """Notify the task that waits for a change."""
        self.changed.set()
        self.changed = Event()


class Connection:
    """A connection that reconnects; calls wait up to `connect_timeout_s` for the node."""

    def __init__(self, destination: Destination) -> None:
        self.destination = destination
        self._addresses = destination.addresses
        self._hello = destination.hello
        self._timeout = destination.timeout_s
        self._number = 0
        self._pending: dict[int, PendingRequest] = {}
        self._subscriptions: dict[int, SubscriptionState] = {}
        self._out: list[bytes] = []
        self._unsent = 0
        self._work = Event()
        self._room = Event()
        self._is_full = False
        self._connected = False
        self._closed = False
        self._answered = False
        """Whether the current connection received a reply after the welcome."""
        self._welcomed = math.inf
        """Time of the welcome; infinite before it and after a silence timeout."""
        self._last_read = 0.0
        self._empty_at = -math.inf
        """When the socket was last known to be empty, by `time.monotonic`."""
        self._subscribed = Event()
        self._was_refused = False
        """Whether the node has called itself unavailable since the last check."""
        self._tasks: anyio.abc.TaskGroup | None = None

    @cached_property
    def _request_type(self) -> type[PendingRequest]:
        """That of the running event loop, so that neither library imports the other."""
        if "trio" in sys.modules and sys.modules["trio"].lowlevel.in_trio_run():
            from mnemesh.client.trio_request import TrioRequest

            return TrioRequest
        from mnemesh.client.asyncio_request import AsyncioRequest

        return AsyncioRequest

    def current(self) -> Connection:
        """See `Route.current`."""
        return self

    async def run(self) -> None:
        """Stay connected while requests or subscriptions exist. Cancelling it fails all calls."""
        try:
            while True:
                while not (self._pending or self._subscriptions):
                    await self._work.wait()
                    self._work = Event()
                await self._keep_connected()
        finally:
            self.close()

    def close(self) -> None:
        """Fail all calls, also later ones. Idempotent."""
        self._closed = True
        self._fail_all(Closed())

    async def _keep_connected(self) -> None:
        """Reconnect until nothing is pending, or no connection worked for the timeout."""
        backoff = Backoff(anyio.current_time() + self._timeout)
        while self._pending or self._subscriptions:
            self._answered, self._welcomed = False, math.inf
            error = await self._connect_and_serve()
            if self._answered or anyio.current_time() - self._welcomed > STABLE_S:
                backoff = Backoff(anyio.current_time() + self._timeout)
            elif backoff.is_over(anyio.current_time()):
                self._fail_all(error)
                return
            self._fail_overdue(error)
            await anyio.sleep(backoff.next_pause_s())

    async def request(self, request: Request) -> messages.Result:
        """Call an operation, and return its result.

        Raises Refused by the node, NodeUnavailable after the timeout, and Closed.
        """
        attempts = self.destination.attempts(request, anyio.current_time())
        while True:
            reply = await self._once(request, attempts)
            if isinstance(reply, messages.Result):
                return reply
            if not isinstance(reply, messages.Failed):
                raise ProtocolError("the reply does not match the request")
            if self.destination.may_begin_anew(reply, attempts):
                continue
            if not attempts.may_follow(reply.code):
                raise refusal(reply)
            if (pause_s := attempts.next_pause_s(anyio.current_time())) is None:
                raise refusal(reply)
            await anyio.sleep(pause_s)

    async def _once(self, request: Request, attempts: Attempts) -> messages.Reply | None:
        self._check_open()
        number = self._next_id()
        pending = self._request_type(number, request, attempts)
        while self._unsent > MAX_UNSENT:
            self._is_full = True
            await self._room.wait()
            self._check_open()
        self._pending[number] = pending
        if self._connected:
            self._send(pending.next_frame(self.destination.node_time))
        else:
            self._wake()  # the next connection sends it
        try:
            await pending.wait()
        finally:
            if self._pending.pop(number, None) is not None and not pending.is_settled:
                self._send(encode(messages.Cancel(number)))
        if pending.error is not None:
            raise pending.error
        return pending.reply

    def subscribe(self, watch: messages.Watch) -> SubscriptionState:
        """Subscribe now and after each reconnect, until `unsubscribe`."""
        self._check_open()
        numbered = msgspec.structs.replace(watch, id=self._next_id())
        state = SubscriptionState(numbered)
        frame = state.request()
        self._subscriptions[state.number] = state
        self._subscribed.set()
        self._send(frame)
        return state

    def replenish(self, state: SubscriptionState) -> None:
        """Ask for a subscription's stale deliveries again, or else grant the credit that is due."""
        if not state.inbox.is_stale():
            if state.error is None and (more := state.inbox.more_credit()):
                self._send(encode(messages.Credit(state.number, more)))
        elif state.error is not None:
            state.inbox.drop()
        else:
            self._send(encode(state.inbox.rewind(state.number)))

    def unsubscribe(self, state: SubscriptionState) -> None:
        """End a subscription; a task that waits for its next delivery gets Closed."""
        if self._subscriptions.pop(state.number, None) is not None:
            self._send(encode(messages.Cancel(state.number)))
        state.fail(state.error or Closed("the subscription is closed"))

    # --- one connection ----------------------------------------------------------------------

    async def _connect_and_serve(self) -> ClientError:
        """Run one connection until it ends; returns the reason."""
        try:
            link = await dial(self._addresses, self._hello)
        except ClientError as error:
            if is_permanent(error):
                self._fail_all(error)
            return error
        reason: ClientError = connection_lost(link.address)
        try:
            async with link.stream as stream, anyio.create_task_group() as tasks:
                self._open(link)
                self._tasks = tasks
                tasks.start_soon(self._write, stream)
                tasks.start_soon(self._ping)
                tasks.start_soon(self._note_empty_socket, link.buffer)
                if len(self._addresses) > 1:
                    tasks.start_soon(self._watch, link.address)
                await self._read(stream, link.buffer)
        except* BROKEN:
            self._connected = False
        except* ClientError as group:
            reason = _first(group)
            if not reason.retryable:
                self._fail_all(reason)
        finally:
            self._connected = False
            self._tasks = None
            self._release_senders()
        self._interrupt_requests(link.address)
        return reason

    def _interrupt_requests(self, address: NodeAddress) -> None:
        """After a connection has ended: fail the requests that must not be sent again."""
        for number, pending in list(self._pending.items()):
            pending.parts.clear()
            if not pending.attempts.is_repeatable:
                del self._pending[number]
                pending.settle(None, interrupted(address))

    def _open(self, link: Link) -> None:
        self.destination.greeted(link.address, link.welcome)
        self._welcomed = anyio.current_time()
        node_time = self.destination.node_time
        self._out = [pending.next_frame(node_time) for pending in self._pending.values()]
        self._out += [state.request() for state in self._subscriptions.values()]
        self._unsent = sum(map(len, self._out))
        self._connected = True
        self._wake()

    async def _read(self, stream: anyio.abc.ByteStream, buffer: FrameBuffer) -> None:
        """Dispatch replies until the stream raises, for example EndOfStream."""
        while True:
            data = await stream.receive(READ_BYTES)
            self._last_read = anyio.current_time()
            for body in buffer.feed(data):
                self._receive(read_reply(body))

    async def _note_empty_socket(self, buffer: FrameBuffer) -> None:
        """Keep `_empty_at` current while there are subscriptions and the event loop runs.

        A loop that runs also reads the socket. The time that counts is when the timer was due,
        since after a blocked loop this task may get its turn before the one that reads.
        """
        while True:
            while not self._subscriptions:
                await self._subscribed.wait()
                self._subscribed = Event()
            due = time.monotonic() + LISTEN_S
            await anyio.sleep(LISTEN_S)
            if not buffer.unfinished:
                self._empty_at = due

    async def _write(self, stream: anyio.abc.ByteStream) -> None:
        while True:
            while not self._out:
                await self._work.wait()
                self._work = Event()
            frames = self._out
            self._out = []
            self._release_senders()
            await stream.send(b"".join(frames))

    async def _watch(self, address: NodeAddress) -> None:
        """Raise ClientError when the process stops serving, so that another address is tried.

        A node with many slow requests reads no pings, so only a second connection can tell it from
        a paused one.
        """
        self._was_refused = False
        silent = 0
        while True:
            last_read = self._last_read
            await anyio.sleep(WATCH_S)
            is_waiting = self._pending or self._subscriptions
            silent = silent + 1 if is_waiting and self._last_read == last_read else 0
            if silent == 1:
                self._send(encode(messages.ping(self._next_id())))
            if silent > 1 or self._was_refused:
                self._was_refused = False
                silent = 0
                try:
                    await anyio.aclose_forcefully((await open_ready(address, self._hello)).stream)
                except ClientError as error:
                    if error.code in TRANSIENT:  # other refusals show that it is alive
                        raise

    async def _ping(self) -> None:
        """Ping every 30 s while replies are pending. Raises TimeoutError after 90 s of silence."""
        self._last_read = anyio.current_time()
        while True:
            await anyio.sleep(PING_S)
            if not (self._pending or self._subscriptions):
                self._last_read = anyio.current_time()
            elif anyio.current_time() - self._last_read > SILENCE_S:
                self._welcomed = math.inf
                raise TimeoutError
            else:
                self._send(encode(messages.ping(self._next_id())))

    def _receive(self, reply: messages.Reply) -> None:
        if isinstance(reply, messages.Welcome):
            raise ProtocolError("a second welcome")
        if isinstance(reply, messages.Failed) and reply.id == 0:
            raise refusal(reply)
        if isinstance(reply, messages.Failed) and _is_unavailable(reply):
            self._was_refused = True
        self._answered = True
        if isinstance(reply, Numbered):
            state = self._subscriptions.get(reply.id)
            if state is not None:
                state.receive(reply, self._empty_at)
        elif isinstance(reply, Confirmation):
            state = self._subscriptions.get(reply.id)
            if state is not None:
                state.confirm(reply)
        elif isinstance(reply, messages.Failed) and reply.id in self._subscriptions:
            self._refused(self._subscriptions[reply.id], reply)
        elif isinstance(reply, messages.ResultPart):
            if reply.id in self._pending:
                self._pending[reply.id].parts.append(reply.data)
        else:
            pending = self._pending.pop(reply.id, None)
            if pending is not None:
                if pending.parts and isinstance(reply, messages.Result):
                    data = b"".join([*pending.parts, reply.data])
                    reply = messages.Result(reply.id, reply.media_type, data)
                pending.settle(reply)

    def _refused(self, state: SubscriptionState, failed: messages.Failed) -> None:
        """End a subscription, or request it again after 1 s if the node is unavailable."""
        if (
            _is_unavailable(failed)
            and self._tasks is not None
            and state.refused_for(anyio.current_time()) < self._timeout
        ):
            state.inbox.drop()
            self._tasks.start_soon(self._resubscribe, state)
            return
        del self._subscriptions[state.number]
        state.fail(refusal(failed))

    async def _resubscribe(self, state: SubscriptionState) -> None:
        await anyio.sleep(RESUBSCRIBE_S)
        if state.number in self._subscriptions:
            self._send(state.request())

    def _fail_overdue(self, error: ClientError) -> None:
        """Fail the requests that have used up their own time, as with earlier refusals."""
        for number, pending in list(self._pending.items()):
            if pending.attempts.give_up_at < anyio.current_time():
                del self._pending[number]
                pending.settle(None, error)

    def _fail_all(self, error: ClientError) -> None:
        """Fail all pending requests and all subscriptions."""
        requests = self._pending
        self._pending = {}
        for pending in requests.values():
            pending.settle(None, error)
        subscriptions = self._subscriptions
        self._subscriptions = {}
        for state in subscriptions.values():
            state.fail(error)
        self._release_senders()

    def _release_senders(self) -> None:
        self._unsent = 0
        if self._is_full:
            self._is_full = False
            self._room.set()
            self._room = Event()

    def _check_open(self) -> None:
        if self._closed:
            raise Closed

    def _send(self, frame: bytes) -> None:
        if self._connected:
            self._out.append(frame)
            self._unsent += len(frame)
        self._wake()

    def _wake(self) -> None:
        """Notify `run` and `_write`, which replace the event after they have seen it."""
        self._work.set()

    def _next_id(self) -> int:
        self._number = self._number % ((1 << 32) - 1) + 1
        return self._number


def _is_unavailable(failed: messages.Failed) -> bool:
    """Whether the node is starting, stopping or without database."""
    return failed.code in TRANSIENT


def _first(group: BaseExceptionGroup[ClientError]) -> ClientError:
    error: BaseException = group
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    assert isinstance(error, ClientError)
    return error

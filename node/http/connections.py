"""HTTP connections: uvicorn's protocol with limits, and eviction when there are too many.

Limits: 2,048 connections, 100 headers of a request in 64 KiB and 10 s, 32 MiB for a request, 5 s
for the rest of a body after an early response, 20 s for the client to read a response. At 2,048 a
new connection evicts one that is waiting for its client.
"""

from __future__ import annotations

import asyncio
import logging
import resource
from collections.abc import Callable
from enum import IntEnum
from typing import Any, Final

import httptools
from uvicorn.protocols.http.httptools_impl import HttpToolsProtocol, RequestResponseCycle

from node.api.problems import HttpProblem

HEAD_S: Final = 10.0
"""Timeout in seconds for the request line and headers."""
REST_S: Final = 5.0
"""Seconds for the rest of a request body after an early response."""
RESPONSE_READ_S: Final = 20.0
"""Timeout in seconds for the client to read buffered response data."""
MAX_HEAD: Final = 64 * 1024
"""Maximum bytes of the request line and headers."""
MAX_HEADERS: Final = 100
"""Maximum headers of a request; each takes about 100 bytes more than its text."""
MAX_REQUEST: Final = 32 << 20
"""Maximum bytes of a request; above the largest body of any route."""
MAX_PIPELINED: Final = 32
"""Maximum requests that wait on one connection; uvicorn would queue any number, 1 KB each."""
MAX_CONNECTIONS: Final = 2_048
"""Maximum open connections, about 15 KB each; lower if RLIMIT_NOFILE is below 4,096."""
NEW_GRACE_S: Final = 0.25
"""Age in seconds from which a connection without a first request is closed before idle ones."""
IDLE_GRACE_S: Final = 1.0
"""Seconds without a request after which an idle connection is closed before younger new ones."""
BODY_GRACE_S: Final = 5.0
"""Seconds that a body may take before its connection can be evicted."""

log = logging.getLogger(__name__)
log.setLevel(logging.ERROR)  # a line for each broken request would fill the log


class Phase(IntEnum):
    """What a connection waits for."""

    CLOSING = 0
    """The client to read the last response."""
    NEW = 1
    """The first request."""
    IDLE = 2
    """Another request."""
    SENDING = 3
    """The rest of a body."""


def most_connections() -> int:
    """The connection limit: MAX_CONNECTIONS, capped at half of the open-file limit."""
    files, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    return MAX_CONNECTIONS if files == resource.RLIM_INFINITY else min(MAX_CONNECTIONS, files // 2)


def _head_too_long() -> str:
    return f"the URL and the headers exceed the limit of {MAX_HEAD:,} bytes"


class WaitingConnections:
    """The connections that are waiting for their clients; for one event loop.

    At `most_connections` a new connection evicts the oldest of the first non-empty group: closing;
    new or idle past its grace period; any new or idle; late with its body.
    """

    def __init__(self) -> None:
        self._by_phase: tuple[dict[LimitedProtocol, float], ...] = tuple({} for _ in Phase)

    def set_phase(self, connection: LimitedProtocol, phase: Phase | None, now: float) -> None:
        """Record a connection's new phase; None while its request is being processed."""
        for group in self._by_phase:
            group.pop(connection, None)
        if phase is not None:
            self._by_phase[phase][connection] = now

    def victim(self, new: LimitedProtocol, now: float) -> LimitedProtocol:
        """The connection to evict in favour of `new`; `new` itself if no other qualifies."""
        for phase, grace_s in (
            (Phase.CLOSING, 0.0),
            (Phase.NEW, NEW_GRACE_S),
            (Phase.IDLE, IDLE_GRACE_S),
            (Phase.NEW, 0.0),
            (Phase.IDLE, 0.0),
            (Phase.SENDING, BODY_GRACE_S),
        ):
            oldest = next(
                (each for each in self._by_phase[phase].items() if each[0] is not new), None
            )
            if oldest is not None and now - oldest[1] >= grace_s:
                return oldest[0]
        return new


class LimitedProtocol(HttpToolsProtocol):
    """uvicorn's HTTP protocol with further limits; a connection that exceeds one is closed.

    Runs on the asyncio loop. Requests are served as if they had no `Upgrade` header.
    """

    def __init__(self, waiting: WaitingConnections, *args: Any, **options: Any) -> None:
        super().__init__(*args, **options)
        self._waiting = waiting
        self.on_lost: Callable[[], None] | None = None
        """Called when the connection is closed, if it was made."""
        self.is_made = False
        self.logger = log
        self._running: RequestResponseCycle | None = None
        self._in_head = True
        self._received_bytes = 0
        self._receive_timer: asyncio.TimerHandle | None = None
        self._read_timer: asyncio.TimerHandle | None = None

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        super().connection_made(transport)
        self.is_made = True
        self._limit_receive(HEAD_S)
        now = self._set_phase(Phase.NEW)
        if len(self.connections) > most_connections():
            victim = self._waiting.victim(self, now)
            victim._set_phase(None)
            victim.transport.abort()

    def connection_lost(self, exc: Exception | None) -> None:
        self._set_phase(None)
        self._limit_receive(None)
        if self._read_timer is not None:
            self._read_timer.cancel()
            self._read_timer = None
        if self._running is not None and not self._running.response_complete:
            self._running.disconnected = True  # uvicorn tells only the last pipelined request
            self._running.message_event.set()
        super().connection_lost(exc)
        if self.on_lost is not None:
            self.on_lost()

    def data_received(self, data: bytes | memoryview) -> None:
        self._received_bytes += len(data)
        self._unset_keepalive_if_required()
        try:
            while data:
                data = self._parse(data)
        except httptools.HttpParserError as error:
            is_over_limit = isinstance(error.__context__, HttpProblem)  # raised by a callback
            cause = str(error.__context__) if is_over_limit else "Invalid HTTP request received."
            self.send_400_response(cause)
        if self._received_bytes > MAX_REQUEST or len(self.pipeline) > MAX_PIPELINED:
            self.transport.abort()
        elif self._in_head and self._received_bytes > MAX_HEAD and not self.transport.is_closing():
            self.send_400_response(_head_too_long())
            self._limit_receive(REST_S)
        elif self._in_head and self._answered and self._receive_timer is None:
            self._limit_receive(HEAD_S)

    def on_message_begin(self) -> None:
        if len(self.pipeline) > MAX_PIPELINED:
            raise HttpProblem(f"more than the limit of {MAX_PIPELINED} requests are pipelined")
        super().on_message_begin()

    def on_header(self, name: bytes, value: bytes) -> None:
        if self._in_head:  # trailers after a body are dropped
            if len(self.headers) >= MAX_HEADERS:
                raise HttpProblem(f"the request has more than the limit of {MAX_HEADERS} headers")
            super().on_header(name, value)

    def on_headers_complete(self) -> None:
        if len(self.url) + sum(len(name) + len(value) for name, value in self.headers) > MAX_HEAD:
            raise HttpProblem(_head_too_long())  # `data_received` checks unfinished ones
        if self.parser.should_upgrade():
            return
        self._in_head = False
        self._set_phase(Phase.SENDING)
        self._limit_receive(None)
        super().on_headers_complete()
        if not self.pipeline:
            self._running = self.cycle

    def on_message_complete(self) -> None:
        if self.parser.should_upgrade():
            return
        self._in_head = True
        self._received_bytes = 0
        super().on_message_complete()
        self._set_phase(Phase.IDLE if self._answered else None)

    def on_response_complete(self) -> None:
        if self.pipeline:
            self._running, _ = self.pipeline[-1]  # the one that uvicorn starts next
        super().on_response_complete()
        if self.transport.is_closing():
            self._set_phase(Phase.CLOSING)
            self._start_read_timer()
        elif not self._in_head:
            self._limit_receive(REST_S)
        elif self._answered:
            self._set_phase(Phase.IDLE)

    def timeout_keep_alive_handler(self) -> None:
        super().timeout_keep_alive_handler()
        self._start_read_timer()

    def pause_writing(self) -> None:
        super().pause_writing()
        self._start_read_timer()

    def resume_writing(self) -> None:
        super().resume_writing()
        if self._read_timer is not None and not self.transport.is_closing():
            self._read_timer.cancel()
            self._read_timer = None

    def _parse(self, data: bytes | memoryview) -> bytes:
        """Feed the parser; returns what it has to parse next. Raises HttpParserError."""
        try:
            self.parser.feed_data(data)
        except httptools.HttpParserUpgrade as upgrade:  # it would skip the request's body
            headers = [b"%b: %b" % each for each in self.headers if each[0] != b"upgrade"]
            if len(headers) == len(self.headers):
                raise httptools.HttpParserError("CONNECT is not supported") from None
            version = self.parser.get_http_version().encode()
            line = b"%b %b HTTP/%b" % (self.parser.get_method(), self.url, version)
            self.parser = httptools.HttpRequestParser(self)  # the old one may expect no more data
            self.parser.set_dangerous_leniencies(lenient_data_after_close=True)  # as uvicorn does
            head_end: int = upgrade.args[0]
            return b"\r\n".join([line, *headers, b"", data[head_end:]])
        return b""

    def _set_phase(self, phase: Phase | None) -> float:
        """Record the connection's new phase; returns the time."""
        now = self.loop.time()
        self._waiting.set_phase(self, phase, now)
        return now

    @property
    def _answered(self) -> bool:
        return self.cycle is None or bool(self.cycle.response_complete)

    def _limit_receive(self, seconds: float | None) -> None:
        """Abort the connection after `seconds`, unless this is called again before."""
        if self._receive_timer is not None:
            self._receive_timer.cancel()
        self._receive_timer = (
            None if seconds is None else self.loop.call_later(seconds, self._abort_late)
        )

    def _abort_late(self) -> None:
        self._receive_timer = None
        self.transport.abort()

    def _start_read_timer(self) -> None:
        if self._read_timer is None:
            self._read_timer = self.loop.call_later(RESPONSE_READ_S, self.transport.abort)

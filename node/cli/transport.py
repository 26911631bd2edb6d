"""Sends an HTTP request of the command line to one address.

It uses `http.client`, because importing httpx takes longer than all the rest of a command.
"""

from __future__ import annotations

import select
import socket
import ssl
import threading
import time
from collections.abc import Generator, Iterator, Mapping
from contextlib import suppress
from functools import cached_property
from http.client import HTTPConnection, HTTPException, HTTPResponse, HTTPSConnection, IncompleteRead
from typing import Final, NamedTuple
from urllib.parse import quote, urlsplit
from weakref import WeakSet

CONNECT_S: Final = 5.0
IDLE_S: Final = 5.0
"""Seconds for which an unused connection is kept; a node keeps it longer."""
READ_BYTES: Final = 1 << 16
URL_SIGNS: Final = "%/?:@!$&'()*+,;="
"""The characters that stay unquoted in a path with a query."""


class Request(NamedTuple):
    """A request for any address of a node."""

    method: str
    path: str  # quoted, and with the query
    headers: Mapping[str, str]
    body: bytes | None
    timeout_s: float  # of each read and write
    is_repeatable: bool | None = None  # None leaves it to the rule of its operation


class TransportError(Exception):
    """There is no response, or only a part of one. The text says why."""

    def __init__(self, cause: Exception, *, was_sent: bool = True) -> None:
        self.is_timeout = isinstance(cause, TimeoutError)
        self.is_untrusted = isinstance(cause, ssl.SSLCertVerificationError)
        self.was_sent = was_sent
        reason = "the connection was lost" if was_sent else str(cause)
        if isinstance(cause, ssl.SSLCertVerificationError):
            reason = f"its certificate is not trusted: {cause.verify_message}"
        super().__init__("no answer" if self.is_timeout else reason)


class NoneServed(Exception):
    """No address served the request; the text says why, and whether it may have taken effect."""


class Response:
    """A response whose body is read on demand. Reading raises TransportError."""

    def __init__(
        self, host: str, status_code: int, headers: Mapping[str, str], pieces: Generator[bytes]
    ) -> None:
        self.host = host
        self.status_code = status_code
        self.headers = headers
        """The names are in lower case."""
        self._pieces = pieces
        self._content: bytes | None = None

    @property
    def is_success(self) -> bool:
        return 200 <= self.status_code < 300

    @property
    def redirect(self) -> str:
        """Describes a redirect, which is never followed; empty for any other response."""
        if not 300 <= self.status_code < 400:
            return ""
        target = quote(self.headers.get("location", ""), safe=URL_SIGNS + "[]#")
        return f"it redirects to {target or 'another address'} (HTTP {self.status_code})"

    def read(self) -> bytes:
        """The whole body."""
        if self._content is None:
            self._content = b"".join(self._pieces)
        return self._content

    def pieces(self) -> Iterator[bytes]:
        """The body as it arrives."""
        return self._pieces if self._content is None else iter([self._content])

    def close(self) -> None:
        """End the connection, unless the body has been read."""
        self._pieces.close()


class Address:
    """One process of a node, with the connections to it. Threads can share it."""

    def __init__(self, url: str, certificate: str | None) -> None:
        """`certificate` is the only one to trust, else the system's CAs are. Raises ValueError."""
        self.url = url
        self._parts = urlsplit(url)
        self._host = self._parts.hostname or ""
        if not self._host or " " in self._host or not self._host.isprintable():
            raise ValueError("expected a host name")
        if self._parts.username is not None:
            raise ValueError("expected no user name or password; use --token")
        self._host.encode("idna")  # raises for a name that cannot be looked up
        self._port = self._parts.port
        self._prefix = quote(self._parts.path, safe=URL_SIGNS)
        self._certificate = certificate
        self._all: WeakSet[HTTPConnection] = WeakSet()
        self._idle: list[tuple[HTTPConnection, float]] = []
        self._lock = threading.Lock()

    def send(self, request: Request) -> Response:
        """The response, once its headers have arrived. Raises TransportError."""
        target = self._prefix + request.path
        connection = self._take_idle() or self._connect(min(request.timeout_s, CONNECT_S))
        try:
            connection.sock.settimeout(request.timeout_s)
            # A node that refuses a large body answers without reading the rest.
            with suppress(ConnectionError, ssl.SSLEOFError):
                connection.request(request.method, target, request.body, request.headers)
            response = connection.getresponse()
        except (OSError, HTTPException) as error:
            connection.close()
            raise TransportError(error) from error
        headers = {name.lower(): value for name, value in response.getheaders()}
        return Response(self._host, response.status, headers, self._body(connection, response))

    def disconnect(self) -> None:
        """End all connections, so that a paused process drops their requests when it wakes."""
        with self._lock:
            sockets = [opened for each in self._all if (opened := each.sock)]
        for each in sockets:
            with suppress(OSError):  # it is closed already
                socket.socket.shutdown(each, socket.SHUT_RDWR)  # below TLS, which is in use

    def _body(self, connection: HTTPConnection, response: HTTPResponse) -> Generator[bytes]:
        """Keeps the connection for another request if the body is read to its end."""
        with response:
            try:
                while piece := response.read1(READ_BYTES):
                    yield piece
                if response.length:
                    raise IncompleteRead(b"", response.length)
            except (OSError, HTTPException) as error:
                connection.close()
                raise TransportError(error) from error
            except GeneratorExit:
                connection.close()
                raise
        if not response.will_close:
            with self._lock:
                self._idle.append((connection, time.monotonic()))

    def _take_idle(self) -> HTTPConnection | None:
        with self._lock:
            while self._idle:
                connection, since = self._idle.pop()
                if time.monotonic() - since < IDLE_S and not _has_ended(connection):
                    return connection
                connection.close()
        return None

    def _connect(self, timeout_s: float) -> HTTPConnection:
        connection: HTTPConnection
        if self._parts.scheme == "https":
            port = self._port or 443
            connection = HTTPSConnection(self._host, port, timeout=timeout_s, context=self._trust)
        else:
            connection = HTTPConnection(self._host, self._port or 80, timeout_s)
        try:
            connection.connect()
        except OSError as error:
            connection.close()
            raise TransportError(error, was_sent=False) from error
        with self._lock:
            self._all.add(connection)
        return connection

    @cached_property
    def _trust(self) -> ssl.SSLContext:
        """A pinned certificate is trusted whatever its host name."""
        if self._certificate is None:
            return ssl.create_default_context()
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = False
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
        context.load_verify_locations(cadata=self._certificate)
        return context


def _has_ended(idle: HTTPConnection) -> bool:
    readable = select.poll()
    readable.register(idle.sock, select.POLLIN)
    return bool(readable.poll(0))

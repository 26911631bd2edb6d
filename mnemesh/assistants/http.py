"""One HTTP request over a plain socket; the hook has no time to import an HTTP client."""

from __future__ import annotations

import json
import os
import socket
import time

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any


def loopback_url(daemon: str) -> str | None:
    """The address on loopback of the node with this `.daemon` folder, if it has one.

    A node accepts its local credential only there, but the address that it publishes has the name
    in `network.host`, which usually leads to another interface.
    """
    try:
        with open(os.path.join(daemon, "http.bound"), encoding="ascii") as file:
            url = file.read().strip()
    except FileNotFoundError:  # the node has just stopped
        return None
    return url if url.partition("://")[2].startswith(("127.", "[::1]")) else None


def request(
    url: str,
    path: str,
    body: dict[str, Any] | None,
    deadline: float,
    token: str | None = None,
    certificate: str | None = None,
) -> dict[str, Any]:
    """The answer to a POST, or to a GET without a `body`. Raises OSError."""
    scheme, _, rest = url.partition("://")
    address, slash, prefix = rest.partition("/")
    host, _, port = address.rpartition(":")
    if not (host and port.isdigit()):
        host = address
        port = "443" if scheme == "https" else "80"
    host = host.strip("[]")
    token = token or os.environ.get("MNEMESH_TOKEN")
    head = f"{'GET' if body is None else 'POST'} {slash}{prefix}{path} HTTP/1.1\r\n"
    head += "Connection: close\r\nUser-Agent: mnemesh-hook\r\nAccept-Encoding: identity\r\n"
    head += f"Host: {address}\r\n" + (f"Authorization: Bearer {token}\r\n" if token else "")
    content = b""
    if body is not None:
        content = json.dumps({key: one for key, one in body.items() if one is not None}).encode()
        head += f"Content-Type: application/json\r\nContent-Length: {len(content)}\r\n"
    head += "\r\n"
    wait_s = max(deadline - time.monotonic(), 0.001)
    # As bytes, the host needs no IDNA codec, which takes 2 ms to import.
    connection = socket.create_connection((host.encode(), int(port)), wait_s)  # type: ignore[arg-type]
    try:
        if scheme == "https":
            connection = with_tls(connection, host, certificate)
        connection.sendall(head.encode() + content)
        status, content = _Response(connection, deadline).read()
    finally:
        connection.close()
    try:
        answer = json.loads(content)
    except ValueError:
        answer = None
    # A proxy's refusal must not pass for a success, or the spooled turn would be deleted.
    if not isinstance(answer, dict) or not (status.startswith("2") or "error" in answer):
        raise ConnectionError(f"the response is not from a node: HTTP {status}")
    return answer


class _Response:
    """Reads a response in any framing, since a proxy may choose another one than the node."""

    def __init__(self, connection: socket.socket, deadline: float) -> None:
        self._connection = connection
        self._deadline = deadline
        self._data = b""

    def read(self) -> tuple[str, bytes]:
        """The status with its reason, and the body. Raises OSError."""
        while True:
            status = self._line().partition(" ")[2][:80]
            fields = (line.lower().partition(":") for line in iter(self._line, ""))
            headers = {name: value for name, _, value in fields}
            if not status.startswith("1"):  # else the real response follows
                break
        try:
            return status, self._body(headers)
        except ValueError:
            raise ConnectionError("the response is not valid HTTP") from None

    def _body(self, headers: dict[str, str]) -> bytes:
        if "chunked" in headers.get("transfer-encoding", ""):
            body = b""
            while size := int(self._line().partition(";")[0], 16):
                body += self._take(size)
                self._line()
            return body
        if "content-length" in headers:
            return self._take(int(headers["content-length"]))
        while self._receive(may_end=True):
            continue
        return self._data

    def _line(self) -> str:
        while b"\n" not in self._data:
            self._receive()
        return self._take(self._data.index(b"\n") + 1).decode(errors="replace").strip()

    def _take(self, size: int) -> bytes:
        while len(self._data) < size:
            self._receive()
        taken = self._data[:size]
        self._data = self._data[size:]
        return taken

    def _receive(self, *, may_end: bool = False) -> bool:
        self._connection.settimeout(max(self._deadline - time.monotonic(), 0.001))
        part = self._connection.recv(1 << 16)
        if not (part or may_end):
            raise ConnectionError("the response was cut off")
        self._data += part
        return bool(part)


def with_tls(connection: socket.socket, host: str, certificate: str | None) -> socket.socket:
    """The connection with TLS that trusts only the node's certificate, or else the system's CAs."""
    import ssl

    if certificate is None:
        return ssl.create_default_context().wrap_socket(connection, server_hostname=host)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    context.load_verify_locations(cadata=certificate)
    return context.wrap_socket(connection)

"""One HTTP request over a plain socket; the hook has no time to import an HTTP client."""

from __future__ import annotations

import json
import os
import socket
import time

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any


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
        host, port = address, "443" if scheme == "https" else "80"
    host, token = host.strip("[]"), token or os.environ.get("MNEMESH_TOKEN")
    head = f"{'GET' if body is None else 'POST'} {slash}{prefix}{path} HTTP/1.0\r\n"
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
        response = b""
        while part := connection.recv(1 << 16):
            response += part
            connection.settimeout(max(deadline - time.monotonic(), 0.001))
    finally:
        connection.close()
    try:
        answer: dict[str, Any] = json.loads(response.partition(b"\r\n\r\n")[2])
    except ValueError:
        raise ConnectionError("the response was cut off") from None
    return answer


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

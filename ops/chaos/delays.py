"""A proxy in front of the agent port that holds a request back, and delivers it much later."""

from __future__ import annotations

import socket
import socketserver
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final, cast

from mnemesh.client.wire import messages
from mnemesh.client.wire.codec import HEADER, FrameBuffer, read_reply

READ_BYTES: Final = 65_536
REPLY_S: Final = 60.0


class DelayingProxy(socketserver.ThreadingUnixStreamServer):
    """Passes everything on, except the one request that `hold` describes."""

    daemon_threads = True

    def __init__(self, own_socket: Path, node_socket: Path) -> None:
        super().__init__(str(own_socket), _Connection)
        self.address = f"unix:{own_socket}"
        self.node_socket = str(node_socket)
        self.wanted: bytes | None = None
        self.held: list[bytes] = []
        """The hello of its connection, and the request."""

    def hold(self, text: str) -> None:
        """Keep the next request with this text, and cut its connection, so that it is retried."""
        self.held = []
        self.wanted = text.encode()

    def deliver(self) -> messages.Reply | None:
        """Send the held request; returns the node's reply, or None if the node is down."""
        with socket.socket(socket.AF_UNIX) as node, suppress(OSError):
            node.settimeout(REPLY_S)
            node.connect(self.node_socket)
            replies = _frames(node)
            reply = None
            for frame in self.held:
                node.sendall(frame)
                reply = next(replies, None)
            return None if reply is None else read_reply(reply[HEADER:])
        return None


class _Connection(socketserver.BaseRequestHandler):
    def handle(self) -> None:
        proxy = cast(DelayingProxy, self.server)
        with socket.socket(socket.AF_UNIX) as node, suppress(OSError):  # either side may go away
            node.connect(proxy.node_socket)
            threading.Thread(target=self._pass_replies, args=(node,), daemon=True).start()
            hello = None
            for frame in _frames(self.request):
                hello = hello or frame
                if proxy.wanted is not None and proxy.wanted in frame:
                    proxy.wanted = None
                    proxy.held = [hello, frame]
                    break
                node.sendall(frame)
            node.shutdown(socket.SHUT_RDWR)

    def _pass_replies(self, node: socket.socket) -> None:
        with suppress(OSError):
            while data := node.recv(READ_BYTES):
                self.request.sendall(data)
        with suppress(OSError):
            self.request.shutdown(socket.SHUT_RDWR)


def _frames(connection: socket.socket) -> Iterator[bytes]:
    buffer = FrameBuffer()
    while data := connection.recv(READ_BYTES):
        for body in buffer.feed(data):
            yield len(body).to_bytes(HEADER, "big") + body


@contextmanager
def delaying_proxy(own_socket: Path, node_socket: Path) -> Iterator[DelayingProxy]:
    """Run a proxy for the body."""
    with DelayingProxy(own_socket, node_socket) as proxy:
        threading.Thread(target=proxy.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield proxy
        finally:
            proxy.shutdown()

"""A TCP proxy in front of a node's gossip port that delays all bytes, in both directions.

It keeps reading while earlier bytes wait, so delays overlap as they do on a long cable.
"""

from __future__ import annotations

import errno
import socket
import socketserver
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from queue import SimpleQueue
from typing import Final, NamedTuple, cast

import psutil

HOST: Final = "127.0.0.1"
READ_BYTES: Final = 65_536


class Links(NamedTuple):
    """Counts of open connections to a gossip port."""

    delayed: int
    direct: int


class _Chunk(NamedTuple):
    due: float
    data: bytes  # empty at the end of the stream


class LinkProxy(socketserver.ThreadingTCPServer):
    """Listens on `port`, and forwards each connection to `node_port`."""

    daemon_threads = True
    request_queue_size = socket.SOMAXCONN  # all members may dial at once

    def __init__(self, node_port: int, delay_s: float) -> None:
        super().__init__((HOST, 0), _Connection)
        self.port = self.server_address[1]
        self.node_port = node_port
        self.delay_s = delay_s
        self.outgoing_ports: set[int] = set()

    def links_of(self, node_pid: int) -> Links:
        """Ask the operating system which of the node's incoming links pass through this proxy."""
        node = psutil.Process(node_pid)
        # psutil 6 renamed the method.
        connections = getattr(node, "net_connections", None) or node.connections
        remote_ports = [
            each.raddr.port
            for each in connections("tcp")
            if each.status == psutil.CONN_ESTABLISHED and each.laddr.port == self.node_port
        ]
        delayed = sum(port in self.outgoing_ports for port in remote_ports)
        return Links(delayed, direct=len(remote_ports) - delayed)


@contextmanager
def link_proxy(node_port: int, delay_s: float) -> Iterator[LinkProxy]:
    """Run a proxy for the body."""
    with LinkProxy(node_port, delay_s) as proxy:
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        try:
            yield proxy
        finally:
            proxy.shutdown()


class _Connection(socketserver.BaseRequestHandler):
    def handle(self) -> None:
        proxy = cast(LinkProxy, self.server)
        with socket.socket() as node:
            node.bind((HOST, 0))  # so that the port is recorded before the link exists
            proxy.outgoing_ports.add(node.getsockname()[1])
            try:
                node.connect((HOST, proxy.node_port))
            except ConnectionRefusedError:  # the node is down, so its peer's connection is closed
                return
            with ThreadPoolExecutor(1) as thread:
                replies = thread.submit(_forward, node, self.request, proxy.delay_s)
                _forward(self.request, node, proxy.delay_s)
                replies.result()


def _forward(source: socket.socket, target: socket.socket, delay_s: float) -> None:
    """Pass on one direction of a connection until it ends."""
    # Nagle's algorithm would add a delay of its own.
    target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    in_flight: SimpleQueue[_Chunk] = SimpleQueue()
    with ThreadPoolExecutor(1) as thread:
        delivery = thread.submit(_deliver, in_flight, target)
        try:
            with _until_disconnected():
                while data := source.recv(READ_BYTES):
                    in_flight.put(_Chunk(time.monotonic() + delay_s, data))
        finally:
            in_flight.put(_Chunk(time.monotonic() + delay_s, b""))
        delivery.result()


def _deliver(in_flight: SimpleQueue[_Chunk], target: socket.socket) -> None:
    with _until_disconnected():
        while True:
            chunk = in_flight.get()
            time.sleep(max(0, chunk.due - time.monotonic()))
            if not chunk.data:
                break
            target.sendall(chunk.data)
        target.shutdown(socket.SHUT_WR)


@contextmanager
def _until_disconnected() -> Iterator[None]:
    """Either node may drop a link at any time. The other one then sees the stream end."""
    try:
        yield
    except OSError as error:
        if error.errno not in (errno.ECONNRESET, errno.EPIPE, errno.ENOTCONN):
            raise

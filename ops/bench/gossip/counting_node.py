"""`python -m ops.bench.gossip.counting_node up`: a node that reports what its gossip has cost.

The bytes are the kernel's counts for its links (Linux only), so they include TLS, ACKs and headers.
"""

from __future__ import annotations

import os
import socket
import struct
import threading
import time
import traceback
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

import msgspec
import trio

from gossip import service
from gossip.drivers.links import transport
from gossip.drivers.links.handshake import Connection
from gossip.gossip_context import GossipContext
from node.cli.main import main
from ops.bench.gossip.frame_sizes import SEGMENT
from storage.postgres.pool import Database

SOCKET: Final = "costs.sock"
TCP_INFO: Final = struct.Struct("120xQ8xI")
"""`tcpi_bytes_acked` and `tcpi_segs_out` of Linux's `struct tcp_info`."""


class Costs(msgspec.Struct):
    """Totals since the node's start."""

    seconds: float
    cpu_s: float
    sent: int  # bytes, on the links that are open
    connections: int
    queries: dict[str, int]  # transactions, by the function of gossip that began them


def costs_of(workspace: Path, *, compare: bool = False) -> Costs:
    """Ask the node of a workspace; with `compare`, after it has compared with its members."""
    with socket.socket(socket.AF_UNIX) as client:
        client.connect(str(workspace / SOCKET))
        client.sendall(bytes([compare]))
        return msgspec.json.decode(client.makefile("rb").read(), type=Costs)


async def _compare(mesh: GossipContext) -> None:
    """Make all comparisons due, and wait for their end."""
    exchanges = mesh.diff_repair.exchanges.values()
    for exchange in exchanges:
        exchange.doubt()
    mesh.repair_due.notify()
    while not all(each.comparisons.is_checked for each in exchanges):
        await mesh.agreement.updated.event.wait()


def _install(workspace: Path) -> None:
    sockets: list[trio.socket.SocketType] = []
    queries: Counter[str] = Counter()
    over_tcp = transport._over_tcp
    running: list[tuple[GossipContext, trio.lowlevel.TrioToken]] = []
    run_gossip = service.run

    async def run_noted(mesh: GossipContext, **options: Any) -> None:
        running.append((mesh, trio.lowlevel.current_trio_token()))
        await run_gossip(mesh, **options)

    def noted(tcp: trio.SocketStream) -> Connection:
        sockets.append(tcp.socket)
        return over_tcp(tcp)

    def counted(method: Callable[..., Any]) -> Callable[..., Any]:
        def call(*args: Any, **kwargs: Any) -> Any:
            for frame, _ in traceback.walk_stack(None):
                if (module := frame.f_globals["__name__"]).startswith("gossip."):
                    queries[f"{module}.{frame.f_code.co_name}"] += 1
                    break
            return method(*args, **kwargs)

        return call

    def sent(each: trio.socket.SocketType) -> int:
        try:
            info = each.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, TCP_INFO.size)
        except OSError:  # closed
            return 0
        size, segments = TCP_INFO.unpack(info)
        return int(size + SEGMENT * segments)

    def serve() -> None:
        while True:
            with listener.accept()[0] as client:
                if any(client.recv(1)):
                    mesh, token = running[-1]
                    trio.from_thread.run(_compare, mesh, trio_token=token)
                clocks = time.monotonic(), time.process_time()
                costs = Costs(*clocks, sum(map(sent, sockets)), len(sockets), dict(queries))
                client.sendall(msgspec.json.encode(costs))

    transport._over_tcp = noted
    service.run = run_noted
    for name in ("read", "read_committed", "transact", "autocommit"):
        setattr(Database, name, counted(getattr(Database, name)))
    (workspace / SOCKET).unlink(missing_ok=True)
    listener = socket.create_server(str(workspace / SOCKET), family=socket.AF_UNIX)
    threading.Thread(target=serve, daemon=True).start()


if __name__ == "__main__":
    _install(Path(os.environ["MNEMESH_WORKSPACE"]))
    main()

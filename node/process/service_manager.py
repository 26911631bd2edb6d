"""Messages to the service manager that started the node, such as systemd; see sd_notify(3).

They go to the socket that NOTIFY_SOCKET names; without the variable nothing is sent.
"""

from __future__ import annotations

import asyncio
import logging
import os
import socket
import time
from collections.abc import Iterator
from contextlib import contextmanager

from storage.postgres.asyncio_thread import AsyncioThread

log = logging.getLogger(__name__)


def notify(*assignments: str) -> None:
    """Send assignments such as `READY=1` in one datagram; an unreachable manager is logged."""
    address = os.environ.get("NOTIFY_SOCKET")
    if not address:
        return
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sender:
            sender.connect(f"\0{address[1:]}" if address.startswith("@") else address)
            sender.sendall("\n".join(assignments).encode())
    except OSError as error:
        log.warning("the service manager cannot be reached: %s", error.strerror)


@contextmanager
def reloading() -> Iterator[None]:
    """Reports a configuration reload for the duration of the `with` block."""
    notify("RELOADING=1", f"MONOTONIC_USEC={time.monotonic_ns() // 1000}")
    try:
        yield
    finally:
        notify("READY=1")


def watchdog_s() -> float | None:
    """Seconds between watchdog messages, half the manager's timeout; None without a watchdog."""
    pid = os.environ.get("WATCHDOG_PID")
    limit = os.environ.get("WATCHDOG_USEC", "")
    if not limit.isdigit() or pid not in (None, str(os.getpid())):
        return None
    return int(limit) / 2_000_000


async def beat(asyncio_thread: AsyncioThread) -> None:
    """Send a watchdog message if both event loops respond: trio, and asyncio (HTTP, database)."""
    await asyncio_thread.call(asyncio.sleep, 0)
    notify("WATCHDOG=1")

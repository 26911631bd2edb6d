"""Lets a request that never waits be read, run and answered in one turn of the event loop.

Each turn costs about as much as a tenth of a recall, and trio's streams take one for every call.
"""

from __future__ import annotations

import os
import types
from collections.abc import Callable, Coroutine, Generator
from contextlib import suppress
from typing import Any

import trio


async def receive(stream: trio.abc.Stream, most: int) -> bytes | bytearray:
    """`receive_some` for a stream that is probably empty."""
    if type(stream) is trio.SocketStream and (descriptor := stream.socket.fileno()) >= 0:
        await trio.lowlevel.wait_readable(descriptor)
        with suppress(OSError):  # the stream meets the error again, and translates it
            return os.read(stream.socket.fileno(), most)
    return await stream.receive_some(most)


def send(stream: trio.abc.Stream, data: bytes) -> bytes:
    """Send as much as a plain socket takes at once; returns the rest, for `send_all`."""
    if type(stream) is trio.SocketStream:
        with suppress(OSError):  # the stream meets the error again, and translates it
            return data[os.write(stream.socket.fileno(), data) :]
    return data


@types.coroutine
def run(
    work: Coroutine[Any, Any, None], before_waiting: Callable[[], object]
) -> Generator[Any, Any, bool]:
    """Await `work`, with a call before it first waits. Returns whether it has waited."""
    try:
        request = work.send(None)
    except StopIteration:
        return False
    try:
        before_waiting()
        while True:  # trio sends errors in as outcomes, and never throws them
            request = work.send((yield request))
    except StopIteration:
        return True
    finally:
        work.close()

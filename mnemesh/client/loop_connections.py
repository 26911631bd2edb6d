"""How the calls of an `AsyncClient` get to the node."""

from __future__ import annotations

import asyncio
import os
from contextlib import suppress

from mnemesh.client.connection import Connection
from mnemesh.client.destination import Destination
from mnemesh.client.exceptions import Closed
from mnemesh.client.requests import Request
from mnemesh.client.wire import messages


class LoopConnections:
    """A connection for each event loop, in a task that starts at its first call and ends with it.

    A forked process leaves those of its parent alone, since it shares their sockets.
    """

    def __init__(self, destination: Destination) -> None:
        self.destination = destination
        self._is_closed = False
        self._open: dict[
            tuple[int, asyncio.AbstractEventLoop], tuple[Connection, asyncio.Task[None]]
        ] = {}

    def __del__(self) -> None:
        self._cancel_tasks()

    def current(self) -> Connection:
        """See `Route.current`. Raises Closed."""
        if self._is_closed:
            raise Closed
        key = os.getpid(), asyncio.get_running_loop()
        found = self._open.get(key)
        if found is not None:
            return found[0]
        for other in self._open.copy():
            if other[1].is_closed():  # without cancelling its tasks
                self._open.pop(other, None)
        connection = Connection(self.destination)
        task = key[1].create_task(connection.run(), name="mnemesh-client")
        self._open[key] = connection, task
        still_open = self._open  # a reference to `self` would keep a dropped client alive

        def ended(_: object) -> None:
            connection.close()  # the task may not have begun
            if still_open.get(key) == (connection, task):
                del still_open[key]

        task.add_done_callback(ended)
        return connection

    async def request(self, request: Request) -> messages.Result:
        """See `Connection.request`."""
        return await self.current().request(request)

    async def disconnect(self) -> None:
        """Close the connection of this event loop; its next call opens another."""
        if found := self._open.pop((os.getpid(), asyncio.get_running_loop()), None):
            connection, task = found
            connection.close()
            task.cancel()
            await asyncio.wait([task])

    async def aclose(self) -> None:
        """Close the connections of all event loops, for good."""
        self._is_closed = True
        await self.disconnect()
        self._cancel_tasks()

    def _cancel_tasks(self) -> None:
        for (pid, loop), (_, task) in self._open.copy().items():
            if pid == os.getpid():
                with suppress(RuntimeError):  # the loop is closed
                    loop.call_soon_threadsafe(task.cancel)

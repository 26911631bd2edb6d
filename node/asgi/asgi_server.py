"""Runs the application in uvicorn, on the asyncio loop."""

from __future__ import annotations

import asyncio
import socket
import ssl
import time
from collections.abc import Callable
from email.utils import formatdate
from functools import partial
from typing import Any, Final

import trio
import uvicorn
from uvicorn.server import ServerState

from node.asgi.application import Application
from node.http.connections import HEAD_S, LimitedProtocol, WaitingConnections
from node.http.tls_acceptor import TlsAcceptor
from node.services import Services
from storage.errors import Unavailable

KEEP_ALIVE_S: Final = 15
GRACE_S: Final = 1  # seconds for running requests at shutdown


class _DatedState(ServerState):
    """Makes the `Date` header when a request needs it, which uvicorn does with a timer."""

    _second = 0.0

    @property
    def default_headers(self) -> list[tuple[bytes, bytes]]:
        if (second := time.time() // 1) != self._second:
            self._second = second
            self._headers = [(b"date", formatdate(second, usegmt=True).encode())]
        return self._headers

    @default_headers.setter
    def default_headers(self, headers: list[tuple[bytes, bytes]]) -> None:
        self._headers = headers


class _Server(uvicorn.Server):
    """A uvicorn server that sets the trio event `listening` once it serves its sockets."""

    def __init__(
        self, config: uvicorn.Config, token: trio.lowlevel.TrioToken, *, behind_proxy: bool
    ) -> None:
        super().__init__(config)
        self.server_state = _DatedState()
        self.listening = trio.Event()
        self.exit_due = asyncio.Event()
        """Set on the asyncio loop to stop the server."""
        self._token = token
        self._behind_proxy = behind_proxy

    async def startup(self, sockets: list[socket.socket] | None = None) -> None:
        """Replaces uvicorn's startup, to apply connection and TLS handshake limits."""
        await self.lifespan.startup()
        loop = asyncio.get_running_loop()

        waiting = WaitingConnections()

        def connection() -> LimitedProtocol:
            return LimitedProtocol(waiting, self.config, self.server_state, self.lifespan.state)

        tls = self.config.ssl
        servers: list[Any] = [
            await loop.create_server(connection, sock=listener, backlog=self.config.backlog)
            if tls is None
            else TlsAcceptor(
                listener, tls, connection, handshake_s=HEAD_S, by_address=not self._behind_proxy
            )
            for listener in sockets or ()
        ]
        self.servers = servers
        self.started = True
        self._token.run_sync_soon(self.listening.set)

    async def main_loop(self) -> None:
        """Wait for `exit_due`; replaces uvicorn's loop, which polls ten times a second."""
        await self.exit_due.wait()


async def run(
    services: Services,
    listener: socket.socket,
    backlog: int,
    tls: ssl.SSLContext | None,
    make_application: Callable[[int], Application] | None,
    *,
    task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED,
) -> None:
    """Serve a listening socket until cancelled."""
    network = services.reloader.current.network
    port = listener.getsockname()[1]
    own = partial(Application, services, services.authority)
    application = (make_application or own)(port)
    config = uvicorn.Config(
        application,
        loop="none",
        http=LimitedProtocol,
        ws="none",
        lifespan="off",
        log_config=None,
        access_log=False,
        proxy_headers=False,
        server_header=False,
        backlog=backlog,
        timeout_keep_alive=KEEP_ALIVE_S,
        timeout_graceful_shutdown=GRACE_S,
    )
    config.load()
    config.ssl = tls
    server = _Server(config, trio.lowlevel.current_trio_token(), behind_proxy=network.behind_proxy)

    async def serve() -> None:
        with trio.CancelScope(shield=True):
            await services.asyncio_thread.call(server.serve, [listener])
        if not application.stopping:
            raise Unavailable("the HTTP server ended unexpectedly")

    async with trio.open_nursery() as nursery:
        nursery.start_soon(serve)
        try:
            await server.listening.wait()
            task_status.started()
            await trio.sleep_forever()
        finally:
            application.stopping = True
            services.asyncio_thread.refuse_inbound()
            services.asyncio_thread.run_soon(server.exit_due.set)

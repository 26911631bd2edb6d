"""The HTTP server: uvicorn on the asyncio loop, started and stopped from trio."""

from __future__ import annotations

import asyncio
import os
import secrets
import socket
import ssl
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any, Final

import trio
import uvicorn

from node.config.sections import TlsSection
from node.http.application import Application
from node.http.connections import HEAD_S, LimitedProtocol, WaitingConnections
from node.http.tls_acceptor import TlsAcceptor
from node.services import Services
from storage.errors import StartRefused, Unavailable

BACKLOG: Final = 512  # connections that wait to be accepted
KEEP_ALIVE_S: Final = 15
GRACE_S: Final = 1  # seconds for running requests at shutdown
TICK_S: Final = 1.0
"""Seconds between updates of the `Date` header."""


class _Server(uvicorn.Server):
    """A uvicorn server that sets the trio event `listening` once it serves its sockets."""

    def __init__(
        self, config: uvicorn.Config, token: trio.lowlevel.TrioToken, *, behind_proxy: bool
    ) -> None:
        super().__init__(config)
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
            await loop.create_server(connection, sock=listener, backlog=BACKLOG)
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
        while not self.exit_due.is_set():
            await self.on_tick(0)
            with suppress(TimeoutError):
                async with asyncio.timeout(TICK_S):
                    await self.exit_due.wait()


async def serve(
    services: Services,
    former_port: int = 0,
    make_application: Callable[[int], Application] | None = None,
    *,
    task_status: trio.TaskStatus[str] = trio.TASK_STATUS_IGNORED,
) -> None:
    """Serve HTTP until cancelled; passes the URL to `task_status` once it listens.

    While the server runs, `.daemon` in the workspace (the node's data folder) has its URL in
    `http`, its certificate in `http.crt` if it has one, and in `credential` the secret that the
    node's OS user sends instead of a token, which is new at each start.
    `former_port` is used if the configuration leaves the port open. A reader gives
    `make_application`, which gets the port.
    A stop refuses new requests, answers running ones with 503, and takes about 0.2 s. Raises
    StartRefused when the address cannot be bound or the certificate cannot be used.
    """
    workspace = services.workspace
    network = services.reloader.current.network
    tls, certificate = await trio.to_thread.run_sync(load_tls, network.tls, workspace.root)
    is_shared = make_application is not None or services.reloader.current.readers.count > 0
    listener = bind(network.address, network.port or former_port, is_shared=is_shared)
    with listener:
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
            backlog=BACKLOG,
            timeout_keep_alive=KEEP_ALIVE_S,
            timeout_graceful_shutdown=GRACE_S,
        )
        config.load()
        config.ssl = tls
        server = _Server(
            config, trio.lowlevel.current_trio_token(), behind_proxy=network.behind_proxy
        )
        host = network.address if network.effective_mode == "localhost" else network.host
        scheme = "https" if tls else "http"
        url = f"{scheme}://{f'[{host}]' if ':' in host else host}:{port}"
        announced = {
            workspace.credential: services.authority.local_credential,
            workspace.url_file: url,
        }
        if certificate:
            announced = {workspace.url_certificate: certificate} | announced

        async def run() -> None:
            with trio.CancelScope(shield=True):
                await services.asyncio_thread.call(server.serve, [listener])
            if not application.stopping:
                raise Unavailable("the HTTP server ended unexpectedly")

        async with trio.open_nursery() as nursery:
            nursery.start_soon(run)
            try:
                await server.listening.wait()
                for file, text in announced.items():
                    _write_atomically(file, text)
                task_status.started(url)
                await trio.sleep_forever()
            finally:
                for file in announced:
                    file.unlink(missing_ok=True)
                application.stopping = True
                services.asyncio_thread.refuse_inbound()
                services.asyncio_thread.run_soon(server.exit_due.set)


def bind(address: str, port: int, *, is_shared: bool = False) -> socket.socket:
    """A bound TCP socket, which `is_shared` with readers. Raises StartRefused with the address."""
    try:
        family, kind, protocol, _, place = socket.getaddrinfo(
            address, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE
        )[0]
        listener = socket.socket(family, kind, protocol)
    except OSError as error:
        raise StartRefused(f"cannot listen on {address}:{port}: {error.strerror}") from error
    try:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if is_shared:
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
        listener.bind(place)
        listener.listen(BACKLOG)
    except OSError as error:
        listener.close()
        raise StartRefused(f"cannot listen on {address}:{port}: {error.strerror}") from error
    return listener


def load_tls(section: TlsSection, folder: Path) -> tuple[ssl.SSLContext | None, str]:
    """Load the TLS context and the certificate as PEM; `(None, "")` if none is configured.

    `folder` is the workspace. Raises StartRefused. Blocking.
    """
    if section.certificate is None or section.key is None:
        return None, ""
    chain = folder / Path(section.certificate).expanduser()
    key = folder / Path(section.key).expanduser()
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    try:
        if key.stat().st_mode & 0o027:
            raise StartRefused(f"network.tls.key: accessible to other users; run `chmod 600 {key}`")
        context.load_cert_chain(chain, key, password="")
        first, end, _ = chain.read_text("ascii").partition(ssl.PEM_FOOTER)
    except (OSError, ValueError) as error:  # an SSLError is an OSError
        raise StartRefused(f"network.tls: cannot be used: {error}") from error
    return context, first + end


def _write_atomically(path: Path, text: str) -> None:
    fresh = path.with_name(f".{path.name}.{secrets.token_hex(4)}")
    descriptor = os.open(fresh, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW, 0o600)
    with os.fdopen(descriptor, "w", encoding="ascii") as file:
        file.write(f"{text}\n")
    fresh.replace(path)

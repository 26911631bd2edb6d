"""The HTTP server: its socket, and the files that tell programs where it is."""

from __future__ import annotations

import socket
import ssl
from collections.abc import Callable
from importlib import import_module
from pathlib import Path
from typing import TYPE_CHECKING, Final

import trio

from node.config.sections import TlsSection
from node.services import Services
from storage.durable_files import write_file
from storage.errors import StartRefused

if TYPE_CHECKING:
    from node.asgi.application import Application

LOOPBACK_OF_WILDCARD: Final = {"0.0.0.0": "127.0.0.1", "::": "::1"}
BACKLOG: Final = 512  # connections that wait to be accepted


async def serve(
    services: Services,
    former_port: int = 0,
    make_application: Callable[[int], Application] | None = None,
    *,
    on_first_use: bool = False,
    task_status: trio.TaskStatus[str] = trio.TASK_STATUS_IGNORED,
) -> None:
    """Serve HTTP until cancelled; passes the URL to `task_status` once it listens.

    While the server runs, `.daemon` in the workspace (the node's data folder) has its URL in
    `http`, its certificate in `http.crt` if it has one, and in `credential` the secret that the
    node's OS user sends instead of a token, which is new at each start.
    `former_port` is used if the configuration leaves the port open. A reader gives
    `make_application`, which gets the port. With `on_first_use`, the server and its routes are
    loaded only when the first connection arrives.
    A stop refuses new requests, answers running ones with 503, and takes about 0.2 s. Raises
    StartRefused when the address cannot be bound or the certificate cannot be used.
    """
    workspace = services.workspace
    network = services.reloader.current.network
    tls, certificate = await trio.to_thread.run_sync(load_tls, network.tls, workspace.root)
    is_shared = make_application is not None or services.reloader.current.readers.count > 0
    listener = bind(network.address, network.port or former_port, is_shared=is_shared)
    with listener:
        address, port = listener.getsockname()[:2]
        host = network.address if network.effective_mode == "localhost" else network.host
        scheme = "https" if tls else "http"
        url = _url(scheme, host, port)
        own_host = LOOPBACK_OF_WILDCARD.get(address, address)
        announced = {
            workspace.credential: services.authority.local_credential,
            workspace.bound_url_file: _url(scheme, own_host, port),
            workspace.url_file: url,
        }
        if certificate:
            announced = {workspace.url_certificate: certificate} | announced

        async def load() -> None:
            module = await trio.to_thread.run_sync(import_module, "node.asgi.asgi_server")
            await nursery.start(module.run, services, listener, BACKLOG, tls, make_application)

        async with trio.open_nursery() as nursery:
            try:
                # Whoever gets an answer finds the credential, and so does whoever finds the URL.
                for file, text in announced.items():
                    write_file(file, f"{text}\n".encode("ascii"))
                if not on_first_use:
                    await load()
                task_status.started(url)
                if on_first_use:
                    await trio.lowlevel.wait_readable(listener)
                    await load()
                await trio.sleep_forever()
            finally:
                for file in announced:
                    file.unlink(missing_ok=True)


def _url(scheme: str, host: str, port: int) -> str:
    return f"{scheme}://{f'[{host}]' if ':' in host else host}:{port}"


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

"""The listeners of the agent port, a binary protocol for agents with many requests.

They are `.daemon/agent.sock` in the workspace (the node's data directory), which only the node's
own user can open, and TLS where `agent_port.listen` names an address. The protocol is in
`mnemesh/client/wire/messages.py`, one connection in `node/agentport/session.py`.
"""

from __future__ import annotations

import logging
import os
import socket
import struct
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Final

import trio

from gossip.drivers.links.handshake import address_text
from gossip.drivers.links.tls import open_context
from gossip.settings import parse_address
from mnemesh.client.address import SOCKET, short_socket_path
from mnemesh.client.wire.codec import encode
from mnemesh.client.wire.messages import MAX_HELLO
from node.access.authority import Credential
from node.access.refusals import TooManyConnections
from node.agentport.failures import failed
from node.agentport.session import AgentSession
from node.agentport.settings import PortSettings
from node.services import Services
from storage.errors import InvalidInput, StartRefused

log = logging.getLogger(__name__)

BACKLOG: Final = 256
"""Connections that may wait to be accepted."""
MAX_REFUSING: Final = 64
"""Connections over the limit that wait for their error; further ones are closed without it."""
HANDSHAKE_S: Final = 10.0
KEEPALIVE: Final = {
    getattr(socket, name): value
    for name, value in (("TCP_KEEPIDLE", 60), ("TCP_KEEPINTVL", 15), ("TCP_KEEPCNT", 4))
    if hasattr(socket, name)
}
"""Seconds before the first TCP keepalive probe, seconds between probes, and unanswered probes.

A subscriber may send nothing for hours; without probes the connection of a crashed machine would
stay open."""
_PEER_CREDENTIALS: Final = struct.Struct("3i")
"""The layout of SO_PEERCRED: pid, uid and gid of the peer."""


async def serve(
    services: Services,
    settings: PortSettings,
    session: Callable[..., AgentSession] = AgentSession,
    *,
    task_status: trio.TaskStatus[tuple[str, ...]] = trio.TASK_STATUS_IGNORED,
) -> None:
    """Serve the agent port until cancelled; `task_status` receives the bound addresses.

    Raises StartRefused when an address cannot be bound.
    """
    connections = Connections(services, settings, session)
    addresses: list[str] = []
    path = services.workspace.daemon / SOCKET
    async with trio.open_nursery() as nursery:
        try:
            local = _bind_unix(path)
            await nursery.start(partial(trio.serve_listeners, connections.serve_unix, [local]))
            addresses.append(f"unix:{path}")
            if settings.listen is not None:
                remote = await _bind_tcp(settings.listen)
                await nursery.start(partial(trio.serve_listeners, connections.serve_tls, remote))
                addresses += [f"tls:{address_text(one.socket.getsockname())}" for one in remote]
            task_status.started(tuple(addresses))
            await trio.sleep_forever()
        finally:
            path.unlink(missing_ok=True)


class Connections:
    """Serves up to `settings.connections` connections at once.

    At the limit, a new connection evicts the oldest one that has not sent its hello. If there is
    none, the new connection is refused with an error that names the limit.
    """

    def __init__(
        self, services: Services, settings: PortSettings, session: Callable[..., AgentSession]
    ) -> None:
        self._services = services
        self._authority = services.authority
        self._session = session
        self._settings = settings
        self._open: dict[trio.CancelScope, AgentSession | None] = {}
        """The session for each connection's cancel scope, oldest first; None during TLS setup."""
        self._tls = open_context(services.local.identity)
        self._refusing = trio.CapacityLimiter(MAX_REFUSING)
        services.port_usage.limit = settings.connections

    async def serve_unix(self, stream: trio.SocketStream) -> None:
        """Serve one connection over the unix socket."""
        if self._hands_over(stream, is_tls=False):
            return
        await self._serve(stream, stream, local=_same_user(stream.socket), peer=None)

    async def serve_tls(self, stream: trio.SocketStream) -> None:
        """Serve one connection over TLS."""
        if self._hands_over(stream, is_tls=True):
            return
        try:
            peer = str(stream.socket.getpeername()[0])
            for option, value in KEEPALIVE.items():
                stream.setsockopt(socket.IPPROTO_TCP, option, value)
            stream.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        except OSError:
            stream.socket.close()
            return
        secure = trio.SSLStream(stream, self._tls, server_side=True, https_compatible=True)
        await self._serve(secure, stream, local=False, peer=peer)

    def _hands_over(self, stream: trio.SocketStream, *, is_tls: bool) -> bool:
        """Whether a reader takes the connection; `trio.serve_listeners` closes this end of it."""
        hand_over = self._services.readers.hand_over
        return hand_over is not None and hand_over(stream.socket.fileno(), is_tls)

    async def _serve(
        self,
        stream: trio.abc.Stream,
        raw: trio.SocketStream,
        *,
        local: bool,
        peer: str | None,
    ) -> None:
        scope = trio.CancelScope()
        try:
            if (
                len(self._open) >= self._settings.connections
                and not self._close_oldest_without_hello()
            ):
                await self._refuse(stream)
                return
            self._open[scope] = None
            self._services.port_usage.connections = len(self._open)
            with scope:
                if isinstance(stream, trio.SSLStream):
                    with trio.fail_after(HANDSHAKE_S):
                        await stream.do_handshake()
                session = self._open[scope] = self._session(
                    self._services,
                    self._authority,
                    self._settings,
                    stream,
                    may_connect=self._may_connect,
                    local=local,
                    peer=peer,
                )
                await session.run()
        except (trio.BrokenResourceError, trio.TooSlowError):
            log.debug("an agent's handshake failed")
        except Exception:
            log.exception("the task of an agent's connection failed; the port stays open")
        finally:
            self._open.pop(scope, None)
            self._services.port_usage.connections = len(self._open)
            raw.socket.close()

    async def _refuse(self, stream: trio.abc.Stream) -> None:
        """Answer the hello with the limit. A client could miss an answer that came earlier."""
        if not self._refusing.available_tokens:
            return
        error = TooManyConnections(
            f"the node has reached its limit of {self._settings.connections} connections; "
            "close unused clients, or raise `agent_port.connections`"
        )
        with trio.move_on_after(self._settings.hello_s):
            async with self._refusing:
                await stream.receive_some(MAX_HELLO)
                await stream.send_all(encode(failed(0, error)))

    def _may_connect(self, credential: Credential) -> bool:
        """Whether a token has at most half of all connections, including its new one."""
        if credential.claims is None:  # a local caller, without a token
            return True
        open_now = [each for each in self._open.values() if each and each.credential == credential]
        return len(open_now) <= max(1, self._settings.connections // 2)

    def _close_oldest_without_hello(self) -> bool:
        """Close the oldest connection without a hello; False when there is none."""
        for scope, session in self._open.items():
            if session is None or not session.is_greeted:
                scope.cancel()
                del self._open[scope]
                return True
        return False


def _bind_unix(path: Path) -> trio.SocketListener:
    """Listen on a unix socket with mode 0600, replacing a stale socket file."""
    listener = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    try:
        path.unlink(missing_ok=True)
        with short_socket_path(str(path)) as name:
            listener.bind(name)
        path.chmod(0o600)
        listener.listen(BACKLOG)
    except OSError as error:
        listener.close()
        raise StartRefused(f"cannot listen on {path}: {error.strerror}") from error
    return trio.SocketListener(trio.socket.from_stdlib_socket(listener))


async def _bind_tcp(listen: str) -> list[trio.SocketListener]:
    try:
        host, port = parse_address(listen)
        return list(await trio.open_tcp_listeners(port, host=host or None, backlog=BACKLOG))
    except InvalidInput as error:
        raise StartRefused(f"agent_port.listen: {error}") from error
    except OSError as error:
        raise StartRefused(
            f"agent_port.listen: cannot listen on {listen}: {error.strerror}"
        ) from error


def _same_user(connection: trio.socket.SocketType) -> bool:
    """Whether the peer runs as this user.

    True where the system has no SO_PEERCRED, since only this user may open the socket file.
    """
    option = getattr(socket, "SO_PEERCRED", None)
    if option is None:
        return True
    raw = connection.getsockopt(socket.SOL_SOCKET, option, _PEER_CREDENTIALS.size)
    user: int = _PEER_CREDENTIALS.unpack(raw)[1]
    return user == os.geteuid()

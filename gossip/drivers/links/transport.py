"""Accepts and dials links: mutually authenticated TLS connections between peers.

Only nodes with a pinned certificate are admitted. The number of unfinished handshakes is limited,
and each has a deadline. A link that fails does not affect the listener or other links.
"""

from __future__ import annotations

import logging
import socket
from collections.abc import Awaitable, Callable
from typing import TypeAlias

import trio

from gossip.drivers.links.channel import LinkError, PeerChannel
from gossip.drivers.links.handshake import Connection, Handshake, address_text
from gossip.drivers.links.links import Links, PeerUnreachable
from gossip.settings import parse_address
from gossip.wire.codec import WireError
from gossip.wire.first_contact import PREAMBLE
from storage.errors import InvalidInput, MnemeshError, StartRefused, first_error
from storage.model import NodeId

log = logging.getLogger(__name__)

Handler: TypeAlias = Callable[[PeerChannel], Awaitable[None]]


async def serve(
    listen: str,
    links: Links,
    handler: Handler,
    *,
    task_status: trio.TaskStatus[tuple[str, ...]] = trio.TASK_STATUS_IGNORED,
) -> None:
    """Accept peers on `listen` until cancelled; `task_status` receives the bound addresses.

    `handler` runs once for each accepted link, in its own task; the link is closed when it returns
    or raises. Raises StartRefused when the address cannot be bound.
    """
    host, port = parse_address(listen)
    try:
        listeners = await trio.open_tcp_listeners(port, host=host or None)
    except OSError as error:
        raise StartRefused(f"gossip.listen: cannot listen on {listen}: {error.strerror}") from error

    async def accept_peer(stream: trio.SocketStream) -> None:
        try:
            connection = _over_tcp(stream)
        except OSError:
            log.debug("a connection was reset before its handshake")
        else:
            await accept(connection, links, handler)

    async with trio.open_nursery() as nursery:
        await nursery.start(trio.serve_listeners, accept_peer, listeners)
        task_status.started(tuple(address_text(one.socket.getsockname()) for one in listeners))


async def dial(address: str, links: Links, peer_id: NodeId | None = None) -> PeerChannel:
    """An open link to `address`, which the caller closes; `peer_id` None accepts any pinned node.

    Raises PeerUnreachable when a later try may succeed, LinkRefused with the peer's reason,
    PeerUntrusted with this node's, WireError, and InvalidInput for a bad address. A peer that
    closes without an answer counts as LinkRefused with `certificate_not_admitted`.
    """
    host, port = parse_address(address)
    if not host:
        raise InvalidInput(f"a peer address must include a host: {address!r}")
    try:
        with trio.fail_after(links.limits.connect_s):
            tcp = await trio.open_tcp_stream(host, port)
        connection = _over_tcp(tcp)
    except (OSError, ValueError, trio.TooSlowError) as error:
        raise PeerUnreachable("connect") from error
    return await connect(connection, links, peer_id)


async def connect(connection: Connection, links: Links, peer_id: NodeId | None) -> PeerChannel:
    """Open a link as the dialer; a failure closes the connection. Raises as `dial`."""
    opened = False
    try:
        stream = trio.SSLStream(connection.stream, links.pinned.client, https_compatible=False)
        with trio.fail_after(links.limits.handshake_s):
            channel = await Handshake(links, connection, stream, outbound=True).connect(peer_id)
        opened = True
        return channel
    except trio.TooSlowError:
        raise PeerUnreachable("handshake_timeout") from None
    finally:
        if not opened:
            connection.close()


async def accept(connection: Connection, links: Links, handler: Handler) -> None:
    """Serve one incoming connection, from handshake to close. Raises only Cancelled."""
    try:
        channel = await _accept(connection, links)
        if channel is not None:
            try:
                await handler(channel)
            finally:
                await channel.aclose()
    except* MnemeshError as group:
        log.info("a link ended: %s", first_error(group))
    except* Exception:
        log.exception("the task of a link failed; the listener continues")
    finally:
        connection.close()


async def _accept(connection: Connection, links: Links) -> PeerChannel | None:
    """The channel of an incoming connection, None when it was refused."""
    with links.take_slot(connection.source) as has_slot:
        if not has_slot:
            return None
        stream = trio.SSLStream(
            connection.stream, links.pinned.server, server_side=True, https_compatible=False
        )
        try:
            with trio.fail_after(links.limits.handshake_s):
                stranger = await _with_preamble(connection)
                if stranger is None or links.first_contact is None:
                    return await Handshake(links, connection, stream, outbound=False).accept()
            await links.first_contact(stranger)
        except trio.TooSlowError:
            log.debug("a connection sent no hello in time")
        except (LinkError, WireError) as error:
            data = {"address": connection.source}
            log.info("a connection was refused: %s", error, extra={"data": data})
    return None


async def _with_preamble(connection: Connection) -> trio.SocketStream | None:
    """The stream of a first contact, None for any other; consumes nothing."""
    if not isinstance(tcp := connection.stream, trio.SocketStream):
        return None
    try:
        return tcp if await tcp.socket.recv(1, socket.MSG_PEEK) == PREAMBLE[:1] else None
    except OSError:
        raise PeerUnreachable("ended") from None


def _over_tcp(tcp: trio.SocketStream) -> Connection:
    """Raises OSError, and closes the socket, if the peer has already reset the connection."""
    try:
        peer = tcp.socket.getpeername()
    except OSError:
        tcp.socket.close()
        raise
    return Connection(tcp, tcp.socket.close, address_text(peer), str(peer[0]))

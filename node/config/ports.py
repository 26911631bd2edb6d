"""The TCP addresses that a node listens on, and which process holds one that is in use."""

from __future__ import annotations

import errno
import os
import socket
from collections.abc import Iterator
from contextlib import ExitStack
from typing import TYPE_CHECKING

import msgspec
import psutil

from gossip.settings import parse_address
from storage.errors import StartRefused, system_reason

if TYPE_CHECKING:
    from node.config.load import Config


class ListenAddress(msgspec.Struct, frozen=True):
    """A configured listen address; an empty host means all interfaces."""

    key: str  # its key in agent.yaml
    host: str
    port: int

    def __str__(self) -> str:
        return f"{f'[{self.host}]' if ':' in self.host else self.host}:{self.port}"


def listen_addresses(config: Config) -> Iterator[ListenAddress]:
    """All addresses with a fixed port, HTTP first."""
    named = {"gossip.listen": config.gossip.listen, "agent_port.listen": config.agent_port.listen}
    named["readers.listen"] = config.readers.listen
    places = [("network.port", (config.network.address, config.network.port))]
    places += [(key, parse_address(value)) for key, value in named.items() if value is not None]
    for key, (host, port) in places:
        if port:
            yield ListenAddress(key, host, port)


def check_ports(config: Config) -> None:
    """Raise StartRefused for an address that cannot be bound, naming the process that holds it."""
    with ExitStack() as held:
        for address in listen_addresses(config):
            fault = try_listen(address, held)
            if fault is not None:
                raise StartRefused(f"{fault}; stop that program, or change {address.key}")


def try_listen(address: ListenAddress, held: ExitStack) -> str | None:
    """Why the address cannot be bound, or None if it can; `held` keeps the sockets open."""
    try:
        places = socket.getaddrinfo(
            address.host or None, address.port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE
        )
        for family, kind, protocol, _, place in places:
            listener = held.enter_context(socket.socket(family, kind, protocol))
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            if family == socket.AF_INET6:
                listener.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
            listener.bind(place)
            listener.listen(1)
    except OSError as error:
        by = f" by {owner(address.port)}" if error.errno == errno.EADDRINUSE else ""
        return f"cannot listen on {address}: {system_reason(error)}{by}"
    return None


def owner(port: int) -> str:
    """The process that listens on a port; only root can see those of other users."""
    try:
        connections = psutil.net_connections("tcp")
    except psutil.AccessDenied:  # macOS lists them only for root
        return "another program"
    for connection in connections:
        if connection.status == psutil.CONN_LISTEN and connection.laddr.port == port:
            if connection.pid == os.getpid():
                return "another setting in agent.yaml"
            if connection.pid is not None:
                try:
                    return f"pid {connection.pid} ({psutil.Process(connection.pid).name()})"
                except psutil.Error:  # it has ended, or is hidden from this user
                    return f"pid {connection.pid}"
    return "another user's program"

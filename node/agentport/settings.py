"""Limits of the agent port, the node's binary protocol for agents."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class PortSettings:
    """`listen` and `connections` are for the port, the others for each connection."""

    listen: str | None = None
    """`host:port` for TLS; None for the unix socket alone."""
    connections: int = 256
    """Concurrent connections of all clients."""
    hello_s: float = 5.0
    """Seconds allowed from connecting to the client's hello message."""
    idle_s: float = 600.0
    """Seconds after which an idle connection is closed."""
    frame_s: float = 30.0
    """Seconds from the first to the last byte of a frame."""
    send_s: float = 20.0
    """Timeout of one socket write, in seconds."""
    request_s: float = 60.0
    """Timeout of one request, or of a group of remembers, in seconds."""
    in_flight: int = 32
    """Requests without a sent reply; at this many reading stops."""
    backlog_bytes: int = 1 << 20
    """Bytes of unsent replies above which reading stops."""
    watches: int = 4
    """Concurrent subscriptions of one agent."""

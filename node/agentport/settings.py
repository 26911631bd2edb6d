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
    """Seconds from the connection to the hello."""
    idle_s: float = 600.0
    """Seconds after which a connection without a request ends."""
    frame_s: float = 30.0
    """Seconds from the first to the last byte of a frame."""
    send_s: float = 20.0
    """Seconds for one write."""
    request_s: float = 60.0
    """Seconds for one request, or for a group of remembers."""
    in_flight: int = 32
    """Concurrent requests, without fast recalls by vector; at this number reading stops."""
    backlog_bytes: int = 1 << 20
    """Bytes of unsent replies above which reading stops."""
    recalls_per_search: int = 16
    """Fast recalls that share one search."""
    watches: int = 4
    """Concurrent subscriptions."""

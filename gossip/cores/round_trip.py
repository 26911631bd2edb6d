"""Ack timeouts per peer, computed from measured round-trip times as in RFC 6298. No IO."""

from __future__ import annotations

from dataclasses import dataclass, field

from storage.model import NodeId

MAX_WAIT_MS = 60_000


@dataclass(slots=True)
class RoundTrips:
    """Mean and deviation of the round trips of each peer, in milliseconds."""

    _peers: dict[NodeId, tuple[int, int]] = field(default_factory=dict)

    def measure(self, peer: NodeId, ms: int) -> None:
        """Add a round-trip time, or the duration of a wait that timed out."""
        mean, deviation = self._peers.get(peer, (ms, 2 * ms // 3))
        self._peers[peer] = (7 * mean + ms) // 8, (3 * deviation + abs(mean - ms)) // 4

    def wait_ms(self, peer: NodeId, least_ms: int) -> int:
        """Mean plus four deviations, between `least_ms` and 60 s."""
        mean, deviation = self._peers.get(peer, (0, 0))
        return max(least_ms, min(mean + 4 * deviation, MAX_WAIT_MS))

    def forget(self, peer: NodeId) -> None:
        """Remove a peer; does nothing for an unknown one."""
        self._peers.pop(peer, None)

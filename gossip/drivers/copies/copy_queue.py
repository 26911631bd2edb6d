"""The walk copies that wait for one peer.

The queue outlives links, so a copy can wait for a dial. Agents take turns, and single memories go
before bursts. It holds only headers; the bytes are in the relay cache, from which deletions remove
them. Adding never waits, so a slow peer delays no other: beyond 16,384 copies it is left to repair.
"""

from __future__ import annotations

from dataclasses import dataclass, field

import msgspec

from gossip.cores.lanes import Lanes
from gossip.cores.walk_events import SendCopy
from storage.local_node import Notifier
from storage.model import AgentId, Hlc

MAX_WAITING = 16_384
"""Capacity for the copies of bursts, and again for single ones."""


class QueuedCopy(msgspec.Struct, frozen=True):
    """A copy that waits."""

    send: SendCopy
    queued_ms: int  # monotonic
    profile_version: Hlc | None  # of the peer's profile for which the copy was planned


@dataclass(slots=True)
class CopyQueue:
    """The copies for one peer."""

    singles: Lanes[AgentId, QueuedCopy] = field(default_factory=Lanes)
    bursts: Lanes[AgentId, QueuedCopy] = field(default_factory=Lanes)
    changed: Notifier = field(default_factory=Notifier)
    unlinked_ms: int | None = None  # since when copies have waited without a link

    def __len__(self) -> int:
        return len(self.singles) + len(self.bursts)

    def add(self, agent: AgentId, copy: QueuedCopy) -> bool:
        """Queue a copy of an agent's diff; False if the queue is full."""
        lanes = self.bursts if copy.send.hop.bulk else self.singles
        if len(lanes) >= MAX_WAITING:
            return False
        lanes.add(agent, copy)
        return True

    def clear(self) -> list[QueuedCopy]:
        """Remove and return all copies."""
        self.unlinked_ms = None
        return self.singles.take(MAX_WAITING) + self.bursts.take(MAX_WAITING)

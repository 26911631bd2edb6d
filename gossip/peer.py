"""What this node knows about another member, for as long as it is one."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime

from gossip.drivers.send_queue import SendQueue


@dataclass(slots=True)
class Peer:
    """One member. The record outlives its links."""

    queue: SendQueue | None = None  # of the open link, once its session runs
    features: tuple[str, ...] | None = None  # of its last hello; None without one since the start
    last_contact: datetime | None = None  # time of the last frame
    clock_ahead_s: int | None = None  # relative to this node; negative: behind
    quarantined: bool = False  # as it last said

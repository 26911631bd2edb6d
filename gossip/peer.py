"""What this node knows about another member, for as long as it is one."""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass, field
from datetime import datetime
from typing import Literal

from gossip.drivers.send_queue import SendQueue
from gossip.wire.messages import LinkState, Message


@dataclass(slots=True)
class Peer:
    """One member. The record outlives its links."""

    features: tuple[str, ...] | None = None  # of its last hello; None without one since the start
    last_contact: datetime | None = None  # time of the last frame
    clock_ahead_s: int | None = None  # relative to this node; negative: behind
    quarantined: bool = False  # as it last said on the open link

    # The open link
    queue: SendQueue | None = None  # set once its session runs
    told: LinkState | None = None  # the last that was sent
    has_records: bool = True  # it is sent the records and cards of all members, not only our own
    has_gossip: bool = False  # it was sent the presences and profile versions of all members

    # While there is none
    held: deque[tuple[Message, int]] = field(default_factory=deque)  # each until a monotonic ms
    failed_routes: set[Literal["direct", "relayed"]] = field(default_factory=set)
    is_unreachable: bool = False  # both routes have failed

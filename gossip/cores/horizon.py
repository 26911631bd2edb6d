"""Recognises a member that went back to before a deletion whose record has been discarded. No IO.

A node discards a tombstone or a withdrawal only after every member has pulled it. The node's
*horizon* is the time at which the newest discarded record arrived. A member's *position* is the
time at which it last pulled from that node. So every position is at or past the horizon, however
long a member stays away. A position behind it proves that the member's disk was put back, and only
such a member can hold a deleted memory that no tombstone removes any more.

Positions are kept for each pair, so a sync with a third member cannot hide the step back. A member
that has never pulled from a node gives the time of its last pull from anyone. A node that joins
later inherits the horizons of the others, up to the time at which it joined.
"""

from __future__ import annotations

from enum import Enum, auto
from typing import Final

from gossip.wire.messages import Position

LEAST_RETENTION_MS: Final = 7 * 86_400_000
"""No setting lets a node discard a younger record."""


class Verdict(Enum):
    """What the positions of two members show."""

    SOUND = auto()
    PEER_WENT_BACK = auto()
    SELF_WENT_BACK = auto()


def judge(own: Position, theirs: Position) -> Verdict:
    """Compare the position that each member has sent with the horizon of the other."""
    if own.went_back or own.synced_ms < theirs.horizon_ms:
        return Verdict.SELF_WENT_BACK
    if theirs.went_back or theirs.synced_ms < own.horizon_ms:
        return Verdict.PEER_WENT_BACK
    return Verdict.SOUND


def credible(horizon_ms: int, now_ms: int) -> int:
    """As much of a peer's horizon as an honest node can have.

    So no member can stop a node that has been in touch with anyone during the last week.
    """
    return min(horizon_ms, now_ms - LEAST_RETENTION_MS)

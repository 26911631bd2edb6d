"""The events of a walk, and the effects that follow from them.

A walk forwards a diff, one signed version of a memory, from peer to peer until its energy is used
up. Drivers make an `InEvent` of each frame and timer; `gossip/cores/walk.py` returns a list of
`OutEvent`, which the drivers run. Both names are those of iroh-gossip.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum
from typing import TypeAlias

import msgspec

from gossip.cores.affinity import Quantised
from gossip.cores.limits import PeerEvent
from gossip.cores.member_order import MemberOrder
from gossip.cores.profile import ORDINARY, Profile, View
from gossip.cores.traits import Traits
from gossip.wire.messages import AckStatus, Branch
from storage.model import Hlc, MemoryId, NodeId


class StopReason(StrEnum):
    """Why a walk ended at this node: the labels of the metric `walk_stop_total`."""

    EXPIRED_CLOCK = "expired_clock"  # past `hlc + ttl_ms` by the wall clock
    EXPIRED_AGE = "expired_age"  # the time in transit exceeds `ttl_ms`
    HOP_MAX = "hop_max"  # the signed number of hops is used up
    ENERGY = "energy"  # less energy left than a copy costs
    NO_CANDIDATE = "no_candidate"  # no peer left that may get a copy
    FANOUT_CAP = "fanout_cap"  # this node sent `fanout_cap` copies
    TOMBSTONED = "tombstoned"  # the memory was deleted
    FENCED = "fenced"  # the agent or project was erased
    OUTDATED = "outdated"  # a newer version of the memory is known
    PATIENCE = "patience"  # `patience` uninterested nodes in a row
    INVALID = "invalid"  # the copy failed a check
    ACL = "acl"  # sender or origin is no member of the project
    RATE = "rate"  # the sender exceeded its rate limit
    QUARANTINED = "quarantined"  # this node may have missed deletions, so sends no content


FINAL_STOPS = frozenset(
    {StopReason.EXPIRED_CLOCK, StopReason.EXPIRED_AGE, StopReason.TOMBSTONED, StopReason.FENCED}
)
"""A walk with one of these outcomes is not resumed by a later copy."""


class Refusal(StrEnum):
    """Why a copy was refused: the reason in acks, delivery rows and metrics."""

    NONCANONICAL = "noncanonical"  # not the canonical encoding
    MALFORMED = "malformed"  # no valid diff, or content that does not match its hash
    SIGNATURE = "signature"  # not signed by the agent's key
    ACL = "acl"  # sender, origin or agent is not in the project
    FENCED = "fenced"  # the agent or project was erased
    TOMBSTONED = "tombstoned"  # the memory was deleted
    SERVED_TOMBSTONED = "served_tombstoned"  # the same, by a sender that has its tombstone
    OUTDATED = "outdated"  # a newer version is known, or the memory is no longer shared
    MODEL = "model"  # another embedding model or dimension
    HOP_MAX = "hop_max"  # more hops than signed
    EXPIRED_AGE = "expired_age"  # longer in transit than signed
    EXPIRED_CLOCK = "expired_clock"  # past its signed expiry
    DRIFT = "drift"  # timestamp too far in the future
    RATE = "rate"  # the sender exceeded its rate limit or has a low score
    QUARANTINED = "quarantined"  # the sender was offline; its tombstones have not arrived
    JOINING = "joining"  # this node has no tombstones of the project yet


STOP_REASONS = {
    Refusal.ACL: StopReason.ACL,
    Refusal.FENCED: StopReason.FENCED,
    Refusal.TOMBSTONED: StopReason.TOMBSTONED,
    Refusal.SERVED_TOMBSTONED: StopReason.TOMBSTONED,
    Refusal.OUTDATED: StopReason.OUTDATED,
    Refusal.HOP_MAX: StopReason.HOP_MAX,
    Refusal.EXPIRED_AGE: StopReason.EXPIRED_AGE,
    Refusal.EXPIRED_CLOCK: StopReason.EXPIRED_CLOCK,
    Refusal.RATE: StopReason.RATE,
    Refusal.QUARANTINED: StopReason.QUARANTINED,
    Refusal.JOINING: StopReason.QUARANTINED,
}
"""The stop reason for each refusal; refusals that are not listed map to INVALID."""
PENALTIES = {
    Refusal.NONCANONICAL: PeerEvent.BAD_SIGNATURE,
    Refusal.MALFORMED: PeerEvent.MALFORMED,
    Refusal.SIGNATURE: PeerEvent.BAD_SIGNATURE,
    Refusal.SERVED_TOMBSTONED: PeerEvent.SERVED_TOMBSTONED,
}
"""The refusals that lower the sender's score."""
CHECKED_LAST = frozenset({Refusal.DRIFT, Refusal.RATE})
"""Refusals that are reported only if the copy passes the hop and age checks."""


class CopyStorage(StrEnum):
    """Where a node puts the body of a copy."""

    STORE = "store"  # into a memory row
    RELAY = "relay"  # into the relay cache, for forwarding
    NOTHING = "nothing"  # nowhere; the diff is known


@dataclass(frozen=True, slots=True, eq=False)
class WalkDiff:
    """The part of a diff that a walk reads; the limits are signed by the origin."""

    diff_id: bytes
    memory_id: MemoryId
    origin: NodeId
    q: Quantised  # direction of the embedding
    body_bytes: int  # length of the signed body
    hlc: Hlc
    e0_milli: int  # energy of the whole walk, in milli-units
    ttl_ms: int  # lifetime from `hlc` on
    hop_max: int  # highest number of hops
    traits: Traits = ORDINARY


@dataclass(frozen=True, slots=True)
class SeenWalk:
    """This node's state in one walk, a row of the table `seen`. Later copies are duplicates."""

    diff_id: bytes
    first_hlc: Hlc  # timestamp of the first copy here
    expires_ms: int  # wall milliseconds
    energy_in: int = 0  # milli-units received
    energy_out: int = 0  # milli-units spent and passed on, at most `energy_in`
    sent: tuple[NodeId, ...] = ()  # peers that were sent a copy
    senders: tuple[NodeId, ...] = ()  # peers that sent one
    # a `StopReason`, `forwarded`, or `revived`: signed again for anti-entropy, without a walk
    outcome: str = ""

    @property
    def fanout(self) -> int:
        """Number of copies that this node has sent."""
        return len(self.sent)


class WalkContext(msgspec.Struct, frozen=True):
    """The state that the driver read for one event."""

    seen: SeenWalk | None  # None for a diff that is new here
    own: Profile | None  # this node's profile; None before it is published
    view: View  # the peers that may be chosen
    members: int  # live members of the project, this node included
    stamp: Hlc  # now, as a hybrid logical clock timestamp
    order: MemberOrder  # all members of the project, which include the view's
    leaves: frozenset[NodeId] = frozenset()  # peers in quarantine, which cannot serve a branch
    may_send: bool = True  # False in quarantine
    refusal: Refusal | None = None  # verdict of the checks that need rows, keys or rates


class StartWalk(msgspec.Struct, frozen=True):
    """Start the walk of a diff that was signed on this node. Ignored when a seen row exists."""

    diff: WalkDiff
    facts: WalkContext
    holders: tuple[NodeId, ...] = ()  # peers with an older version, which get this one directly
    bulk: bool = False  # part of a burst


@dataclass(frozen=True, slots=True)
class RecvCopy:
    """A walk copy arrived."""

    peer: NodeId
    diff_id: bytes
    hop: Branch  # as received, not yet clamped
    diff: WalkDiff | None  # None when the copy could not be decoded or verified
    facts: WalkContext
    read_ms: int | None = None  # monotonic time of its arrival, None when it did not wait


class RecvAck(msgspec.Struct, frozen=True):
    """A peer acknowledged a copy; the driver has checked the nonce."""

    peer: NodeId
    diff_id: bytes
    status: AckStatus
    reason: str = ""  # a `Refusal` when refused, else empty


class CopyLeft(msgspec.Struct, frozen=True):
    """A `SendCopy` has left its queue for a link; the wait for its ack begins."""

    peer: NodeId
    diff_id: bytes


class CopyLost(msgspec.Struct, frozen=True):
    """The link of a copy has ended before the peer committed or refused the copy."""

    send: SendCopy


class CopyDropped(msgspec.Struct, frozen=True):
    """A `SendCopy` is given up. With `diff` and `facts`, its branch may go to another peer."""

    peer: NodeId
    diff_id: bytes
    diff: WalkDiff | None = None
    facts: WalkContext | None = None


class TimerExpired(msgspec.Struct, frozen=True):
    """A timer set by `ScheduleTimer` expired."""

    peer: NodeId
    diff_id: bytes


class DeliveryIntent(msgspec.Struct, frozen=True):
    """The intent to send a copy to a peer, committed before the frame is sent."""

    peer: NodeId
    role: str  # `store` or `relay`: what the peer is expected to do


class Persist(msgspec.Struct, frozen=True):
    """Commit the seen row, the body and the intents in one transaction.

    Later effects of the list run after the commit. The driver first checks for tombstones, erasures
    and newer versions. If one refuses the diff, it drops the later effects and feeds
    `PersistRefused`.
    """

    diff_id: bytes
    memory_id: MemoryId
    seen: SeenWalk
    storage: CopyStorage
    intents: tuple[DeliveryIntent, ...] = ()
    sender: NodeId | None = None  # None for a diff of this node, and for a dropped branch


class PersistRefused(msgspec.Struct, frozen=True):
    """The transaction of `persist` was refused and changed nothing."""

    persist: Persist
    refusal: Refusal


class RecordDelivery(msgspec.Struct, frozen=True):
    """Record the outcome of a copy that was sent; ignored when the peer was sent none."""

    diff_id: bytes
    peer: NodeId
    status: str  # stored, relayed, dup, refused or timeout
    reason: str = ""  # a `Refusal` when refused, else empty


class SendCopy(msgspec.Struct, frozen=True):
    """Send the signed bytes of a diff to a peer, unless it was deleted meanwhile.

    The driver adds the time in its queue to `hop.age_ms`, and feeds `CopyLeft` or `CopyDropped`.
    """

    peer: NodeId
    diff_id: bytes
    hop: Branch
    attempt: int = 0  # above 0 for a retry, which costs no energy


class SendAck(msgspec.Struct, frozen=True):
    """Acknowledge a copy to its sender."""

    peer: NodeId
    diff_id: bytes
    status: AckStatus
    reason: str = ""  # a `Refusal` when refused, else empty


class ScorePeer(msgspec.Struct, frozen=True):
    """Add an event to the peer's score."""

    peer: NodeId
    event: PeerEvent


class Metric(msgspec.Struct, frozen=True):
    """Add `n` to a counter, or observe it when `name` is a histogram."""

    name: str
    label: str = ""  # label values, joined by commas
    n: int = 1


class ScheduleTimer(msgspec.Struct, frozen=True):
    """Feed `TimerExpired(peer, diff_id)` at a time."""

    peer: NodeId
    diff_id: bytes
    at_ms: int  # monotonic


InEvent: TypeAlias = (
    StartWalk
    | RecvCopy
    | RecvAck
    | CopyLeft
    | CopyLost
    | CopyDropped
    | TimerExpired
    | PersistRefused
)
OutEvent: TypeAlias = (
    Persist | RecordDelivery | SendCopy | SendAck | ScorePeer | Metric | ScheduleTimer
)

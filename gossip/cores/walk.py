"""The state machine that forwards diffs through the mesh.

`Walk.handle(event, now)` gets an event with all facts that it depends on and returns effects in
order. Effects after a `Persist` run after its commit, so no frame leaves without a record. The same
seed and events give the same effects. No IO.

The energy budget of a diff is signed by its origin, the hop header is not. Received energy is
therefore clamped to what honest nodes could have left after so many hops, and a second copy from
the same peer adds none.

The caller holds a lock per diff from reading the facts to the commit.

Each copy costs energy, a budget that bounds the number of copies; `e0` is its initial value.
"""

from __future__ import annotations

import random
from collections.abc import Sequence
from dataclasses import dataclass, field, replace

from cachetools import FIFOCache
from msgspec import structs

from gossip.cores.energy import UNIT, ceiling
from gossip.cores.fanout import PREFIX_BYTES, Fanout, FanoutPlanner, is_leaf
from gossip.cores.limits import PeerEvent
from gossip.cores.member_order import MemberOrder
from gossip.cores.moment import Moment
from gossip.cores.round_trip import RoundTrips
from gossip.cores.walk_events import (
    CHECKED_LAST,
    FINAL_STOPS,
    PENALTIES,
    STOP_REASONS,
    CopyDropped,
    CopyLeft,
    CopyLost,
    CopyStorage,
    DeliveryIntent,
    InEvent,
    Metric,
    OutEvent,
    Persist,
    PersistRefused,
    RecordDelivery,
    RecvAck,
    RecvCopy,
    Refusal,
    ScheduleTimer,
    ScorePeer,
    SeenWalk,
    SendAck,
    SendCopy,
    StartWalk,
    StopReason,
    TimerExpired,
    WalkContext,
    WalkDiff,
)
from gossip.settings import PPM, GossipSettings
from gossip.wire.messages import AckStatus, Branch, Hop
from storage.identity.clock import millis
from storage.model import NodeId

REMEMBERED_COPIES = 8_192
"""Number of received copies whose ack is cached, for peers that retransmit them."""


@dataclass(slots=True)
class _Pending:
    hop: Branch
    sent_ms: int | None = None  # None until it first leaves
    attempt: int = 0


@dataclass(slots=True)
class Walk:
    """The walks of one node. `settings` may be replaced between events."""

    self_id: NodeId
    settings: GossipSettings
    rng: random.Random
    round_trips: RoundTrips = field(default_factory=RoundTrips)
    _pending: dict[tuple[bytes, NodeId], _Pending] = field(default_factory=dict)
    _acked: FIFOCache[tuple[bytes, NodeId], tuple[Hop, AckStatus]] = field(
        default_factory=lambda: FIFOCache(REMEMBERED_COPIES)
    )

    @property
    def unacked(self) -> int:
        """Number of copies that wait to be sent or for an ack."""
        return len(self._pending)

    def awaits(self, peer: NodeId, diff_id: bytes) -> bool:
        """Whether a copy waits to be sent or for an ack."""
        return (diff_id, peer) in self._pending

    def can_reroute(self, peer: NodeId, diff_id: bytes) -> bool:
        """Whether a copy has a branch, and energy that is certainly unspent."""
        pending = self._pending.get((diff_id, peer))
        return pending is not None and pending.sent_ms is None and not is_leaf(pending.hop)

    def handle(self, event: InEvent, now: Moment) -> list[OutEvent]:
        """The effects of one event, in the order in which they must run."""
        match event:
            case StartWalk():
                return self._local(event)
            case RecvCopy():
                return self._copy(event, now)
            case RecvAck():
                return self._ack(event, now)
            case CopyLeft():
                return self._left(event, now)
            case CopyLost():
                return self._lost(event.send, now)
            case CopyDropped():
                return self._dropped(event)
            case TimerExpired():
                return self._timer(event, now)
            case PersistRefused():
                return self._undo_persist(event)

    def _local(self, event: StartWalk) -> list[OutEvent]:
        diff = event.diff
        facts = event.facts
        if facts.seen is not None:
            return []
        if facts.refusal is not None:
            return _stopped(STOP_REASONS.get(facts.refusal, StopReason.INVALID))
        skip = tuple(peer[:PREFIX_BYTES] for peer in event.holders[: self.settings.skip])
        # `holders` have an older version. -PPM is the lowest similarity, -1 in parts per million.
        source = Hop(diff.e0_milli, 0, 0, 0, -PPM, skip)
        persist, after = self._forward(diff, source, facts, is_interested=True, bulk=event.bulk)
        return [persist, *after]

    def _copy(self, event: RecvCopy, now: Moment) -> list[OutEvent]:
        facts = event.facts
        diff = event.diff
        refusal = self._refusal(event, now)
        if refusal is not None or diff is None:
            return self._refuse(event, refusal or Refusal.MALFORMED)
        if facts.seen is not None and event.peer in facts.seen.senders:
            return self._answer_again(event)
        energy, notes = self._clamp(event.peer, diff, event.hop, facts)
        header = structs.replace(
            event.hop, energy_milli=energy, hop=max(1, event.hop.hop), age_ms=_age_ms(event, now)
        )
        wanted = facts.own is not None and facts.own.wants(diff.q, diff.traits)
        if facts.seen is not None:
            storage = CopyStorage.NOTHING
            status = AckStatus.DUP
        elif wanted:
            storage = CopyStorage.STORE
            status = AckStatus.STORED
        else:
            storage = CopyStorage.RELAY
            status = AckStatus.RELAYED
        persist, after = self._forward(
            diff,
            header,
            facts,
            storage,
            event.peer,
            is_interested=wanted,
            bulk=event.hop.bulk,
        )
        self._remember_ack(event, status)
        effects = [*notes, persist, SendAck(event.peer, event.diff_id, status), _copies_in(status)]
        if facts.seen is None:
            effects += [*_score_sender(event, wanted), Metric("hops", "", header.hop)]
        return effects + after

    def _answer_again(self, event: RecvCopy) -> list[OutEvent]:
        """Answer a second copy from the same peer.

        The same header, apart from its age, is a retry after a lost ack and gets the same ack.
        Another header is a replay, which honest nodes never send. When the first header is no
        longer known, after a restart or 8,192 later copies, the copy is a duplicate.
        """
        first, status = self._acked.get((event.diff_id, event.peer), (None, AckStatus.DUP))
        answer = [SendAck(event.peer, event.diff_id, status), _copies_in(status)]
        if first is None or structs.replace(event.hop, age_ms=first.age_ms) == first:
            return answer
        return [
            *_violation(event.peer),
            SendAck(event.peer, event.diff_id, AckStatus.DUP),
            _copies_in(AckStatus.DUP),
            *_stopped(StopReason.ENERGY),
        ]

    def _refusal(self, event: RecvCopy, now: Moment) -> Refusal | None:
        facts = event.facts
        diff = event.diff
        if facts.refusal is not None and facts.refusal not in CHECKED_LAST:
            return facts.refusal
        if diff is None:
            return facts.refusal or Refusal.MALFORMED
        if event.hop.hop > diff.hop_max:
            return Refusal.HOP_MAX
        if _age_ms(event, now) > diff.ttl_ms:
            return Refusal.EXPIRED_AGE
        if now.wall_ms > self._expires_ms(diff):
            return Refusal.EXPIRED_CLOCK
        return facts.refusal

    def _expires_ms(self, diff: WalkDiff) -> int:
        return millis(diff.hlc) + diff.ttl_ms + round(self.settings.hlc.drift_s * 1_000)

    def _refuse(self, event: RecvCopy, refusal: Refusal) -> list[OutEvent]:
        effects: list[OutEvent] = [
            SendAck(event.peer, event.diff_id, AckStatus.REFUSED, refusal.value),
            _copies_in(AckStatus.REFUSED),
            Metric("refused_total", refusal.value),
            *_stopped(STOP_REASONS.get(refusal, StopReason.INVALID)),
        ]
        if refusal in PENALTIES:
            effects.append(ScorePeer(event.peer, PENALTIES[refusal]))
        return effects

    def _clamp(
        self, peer: NodeId, diff: WalkDiff, hop: Hop, facts: WalkContext
    ) -> tuple[int, list[OutEvent]]:
        """The energy that this copy adds, and any penalty for its sender.

        An honest sender paid at least one unit a hop, so more than `e0` less the hops is forged.
        `e0` is also capped at twice the project's maximum (`ceiling`), without a penalty: two nodes
        may count members differently.
        """
        notes: list[OutEvent] = []
        max_e0 = 2 * ceiling(facts.members)
        if diff.e0_milli > max_e0:
            notes.append(Metric("e0_clamped_total"))
        hops = UNIT * max(1, hop.hop)
        if hop.energy_milli > diff.e0_milli - hops:
            notes += _violation(peer)
        e0 = min(diff.e0_milli, max_e0)
        already = facts.seen.energy_in if facts.seen is not None else 0
        return max(0, min(hop.energy_milli, e0 - hops, e0 - already)), notes

    def _forward(
        self,
        diff: WalkDiff,
        header: Hop,
        facts: WalkContext,
        storage: CopyStorage = CopyStorage.NOTHING,
        sender: NodeId | None = None,
        *,
        is_interested: bool,
        bulk: bool,
    ) -> tuple[Persist, list[OutEvent]]:
        """The updated `seen` row (the walk's state here), and the sends that `header` pays for."""
        seen = facts.seen or SeenWalk(diff.diff_id, facts.stamp, self._expires_ms(diff))
        energy = header.energy_milli
        planner = FanoutPlanner(
            self.self_id, self.settings, self.rng, diff, seen, header, facts, is_interested
        )
        fanout = planner.plan()
        final = seen.outcome in FINAL_STOPS
        row = replace(
            seen,
            energy_in=seen.energy_in + energy,
            energy_out=seen.energy_out + fanout.out,
            sent=seen.sent + tuple(pick.peer for pick in fanout.picks),
            senders=seen.senders + (() if sender is None else (sender,)),
            outcome=seen.outcome if final else str(fanout.stop or "forwarded"),
        )
        intents = tuple(
            DeliveryIntent(p.peer, "store" if p.wants else "relay") for p in fanout.picks
        )
        persist = Persist(diff.diff_id, diff.memory_id, row, storage, intents, sender)
        return persist, self._sends(diff, header, fanout, facts.order, bulk)

    def _sends(
        self, diff: WalkDiff, header: Hop, fanout: Fanout, order: MemberOrder, bulk: bool
    ) -> list[OutEvent]:
        skip = self._skip(header, [pick.peer for pick in fanout.picks]) if fanout.picks else ()
        effects: list[OutEvent] = []
        for pick in fanout.picks:
            hop = Branch(
                pick.energy_milli,
                header.hop + 1,
                header.age_ms,
                pick.explore,
                min(max(pick.affinity_ppm, -PPM), PPM),
                skip,
                order.tag,
                order.pack(pick.wanted),
                order.pack(pick.unknown),
                pick.explore_milli,
                bulk,
            )
            self._pending[diff.diff_id, pick.peer] = _Pending(hop)
            effects.append(SendCopy(pick.peer, diff.diff_id, hop))
        if fanout.picks:
            effects += [
                Metric("copies_total", "out,sent", len(fanout.picks)),
                Metric("fanout", "", len(fanout.picks)),
                Metric("energy_spent_total", "", fanout.paid),
            ]
        if (residue := header.energy_milli - fanout.out) > 0:
            effects.append(Metric("energy_residual_total", "", residue))
        if fanout.stop is not None:
            effects += _stopped(fanout.stop)
        return effects

    def _skip(self, header: Hop, peers: Sequence[NodeId]) -> tuple[bytes, ...]:
        """The newest `skip` id prefixes of peers that have the diff already."""
        limit = self.settings.skip
        known = [*header.skip, *(peer[:PREFIX_BYTES] for peer in (*peers, self.self_id))]
        return tuple(known[-limit:]) if limit else ()

    def _remember_ack(self, event: RecvCopy, status: AckStatus) -> None:
        self._acked.setdefault((event.diff_id, event.peer), (event.hop, status))

    def _left(self, event: CopyLeft, now: Moment) -> list[OutEvent]:
        pending = self._pending.get((event.diff_id, event.peer))
        if pending is None:
            return []
        if pending.sent_ms is None:
            pending.sent_ms = now.mono_ms
        wait_ms = self.round_trips.wait_ms(event.peer, round(self.settings.ack.timeout_s * 1_000))
        return [ScheduleTimer(event.peer, event.diff_id, now.mono_ms + wait_ms)]

    def _lost(self, send: SendCopy, now: Moment) -> list[OutEvent]:
        """Retry at once, also if the peer had read the copy and thereby stopped its timer."""
        pending = self._pending.setdefault(
            (send.diff_id, send.peer), _Pending(send.hop, now.mono_ms, send.attempt)
        )
        if pending.attempt > send.attempt:  # a retry is on its way already
            return []
        return self._timer(TimerExpired(send.peer, send.diff_id), now)

    def _dropped(self, event: CopyDropped) -> list[OutEvent]:
        """Record the timeout, and plan again for the branch of a copy that never left.

        The branch of one that left is lost, since its energy may have been spent.
        """
        diff = event.diff
        facts = event.facts
        can_reroute = self.can_reroute(event.peer, event.diff_id)
        pending = self._pending.pop((event.diff_id, event.peer), None)
        timeout = RecordDelivery(event.diff_id, event.peer, "timeout")
        if not (can_reroute and pending and diff and facts and facts.seen):
            return [timeout]
        branch = pending.hop
        seen = facts.seen
        seen = replace(
            seen,
            energy_in=seen.energy_in - branch.energy_milli,
            energy_out=seen.energy_out - branch.energy_milli,
        )
        persist, after = self._forward(
            diff,
            structs.replace(branch, hop=branch.hop - 1),
            structs.replace(facts, seen=seen),
            is_interested=branch.explore == 0,
            bulk=branch.bulk,
        )
        return [timeout, persist, *after]

    def _ack(self, event: RecvAck, now: Moment) -> list[OutEvent]:
        """Stop the timer; an outcome is recorded whenever it arrives."""
        pending = self._pending.pop((event.diff_id, event.peer), None)
        if pending is not None and pending.sent_ms is not None:
            self.round_trips.measure(event.peer, now.mono_ms - pending.sent_ms)
        if event.status is AckStatus.RECEIVED:
            return []
        return [RecordDelivery(event.diff_id, event.peer, event.status.value, event.reason)]

    def _timer(self, event: TimerExpired, now: Moment) -> list[OutEvent]:
        key = (event.diff_id, event.peer)
        pending = self._pending.get(key)
        if pending is None or pending.sent_ms is None:
            return []
        if pending.attempt < self.settings.ack.retries:
            pending.attempt += 1
            return [SendCopy(event.peer, event.diff_id, pending.hop, pending.attempt)]
        del self._pending[key]
        self.round_trips.measure(event.peer, now.mono_ms - pending.sent_ms)
        return [RecordDelivery(event.diff_id, event.peer, "timeout")]

    def _undo_persist(self, event: PersistRefused) -> list[OutEvent]:
        persist = event.persist
        refusal = event.refusal
        for intent in persist.intents:
            self._pending.pop((persist.diff_id, intent.peer), None)
        effects: list[OutEvent] = []
        if persist.sender is not None:
            self._acked.pop((persist.diff_id, persist.sender), None)
            effects.append(
                SendAck(persist.sender, persist.diff_id, AckStatus.REFUSED, refusal.value)
            )
            effects.append(_copies_in(AckStatus.REFUSED))
        effects.append(Metric("refused_total", refusal.value))
        return effects + _stopped(STOP_REASONS.get(refusal, StopReason.INVALID))


def _age_ms(event: RecvCopy, now: Moment) -> int:
    """Milliseconds in transit, including the wait at this node."""
    waited = 0 if event.read_ms is None else now.mono_ms - event.read_ms
    return event.hop.age_ms + max(0, waited)


def _score_sender(event: RecvCopy, wanted: bool) -> list[OutEvent]:
    """The change to the score of the peer that sent the first copy.

    An unwanted copy is penalised only when the sender had no reason to try an uninterested peer:
    the interests of all members are known, and the copy brings no branch to serve.
    """
    if wanted:
        return [ScorePeer(event.peer, PeerEvent.USEFUL)]
    own = event.facts.own
    if own is not None and not own.keeps_all and event.facts.view.complete and is_leaf(event.hop):
        return [ScorePeer(event.peer, PeerEvent.IRRELEVANT)]
    return []


def _violation(peer: NodeId) -> list[OutEvent]:
    return [ScorePeer(peer, PeerEvent.ENERGY_VIOLATION), Metric("energy_violation_total")]


def _stopped(stop: StopReason) -> list[OutEvent]:
    return [Metric("walk_stop_total", stop.value)]


def _copies_in(status: AckStatus) -> OutEvent:
    return Metric("copies_total", f"in,{status.value}")

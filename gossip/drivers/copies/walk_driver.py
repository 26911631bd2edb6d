"""Runs the walk state machine on batches of diffs: commit, queue the copies, time their acks.

A diff is locked from reading its state to the commit. When its commit is refused its other effects
are dropped, so no copy is sent without a delivery row (who was sent which diff).
"""

from __future__ import annotations

import heapq
import random
from collections import Counter, defaultdict
from collections.abc import AsyncIterator, Callable, Collection, Iterable, Sequence
from contextlib import asynccontextmanager
from dataclasses import replace
from functools import cache
from typing import TypeAlias

import msgspec

from gossip.audience import Audience
from gossip.cores.limits import PeerEvent
from gossip.cores.member_order import MemberOrder
from gossip.cores.profile import View
from gossip.cores.walk import Walk
from gossip.cores.walk_events import (
    CopyDropped,
    CopyLeft,
    CopyLost,
    CopyStorage,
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
    SendAck,
    SendCopy,
    StartWalk,
    TimerExpired,
    WalkContext,
)
from gossip.drivers.copies import walk_rows
from gossip.drivers.copies.copy_queue import CopyQueue, QueuedCopy
from gossip.drivers.copies.inbound import (
    Inbound,
    classify_refusal,
    seen_from_row,
    trusted_diff,
)
from gossip.drivers.copies.relay_cache import RelayCache, RelayedDiff
from gossip.drivers.copies.walk_rows import Committed, Step
from gossip.drivers.links.busy_database import is_busy
from gossip.members import Members
from gossip.replica import Replica
from gossip.wire.field_limits import ACKS_PER_FRAME
from gossip.wire.hello import BATCHES
from gossip.wire.messages import AckStatus, Hop
from storage.errors import MnemeshError, ScopeErased, Tombstoned
from storage.identity import clock
from storage.identity.records import or_none
from storage.local_node import Notifier
from storage.model import NodeId, ProjectId, Scope, ScopeKind
from storage.rows.memory.memories import StoredMemory
from storage.rows.mesh import deliveries, diffs

BATCH = 128
"""Maximum number of diffs in one transaction."""
BURST_GAP_MS = 3_000
"""Time without a copy after which a peer's burst is over."""
MAX_BURST_MS = 60_000
"""Longest time for which the bursts of peers postpone repair."""
MAX_OWED = 200_000
"""Most copies for one peer that are counted after they were left to repair."""
MAX_UNRECORDED = 50_000
"""Most outcomes of copies that wait for a busy database."""


class Arrival(msgspec.Struct, frozen=True, eq=False):
    """A verified walk copy."""

    inbound: Inbound
    hop: Hop
    read_ms: int  # monotonic
    content: str | None  # its text; None for a long one that is not wanted


class _Job(msgspec.Struct, frozen=True, eq=False):
    """A diff, and its event once the facts are known."""

    inbound: Inbound
    event: Callable[[WalkContext], InEvent]
    content: str | None = None


_Plan: TypeAlias = tuple[_Job, list[OutEvent]]


class WalkDriver:
    """The walks of one node with their locks, queues and timers."""

    def __init__(
        self,
        replica: Replica,
        members: Members,
        audience: Audience,
        relay: RelayCache,
        rng: random.Random,
    ) -> None:
        self.core = Walk(replica.node.node_id, replica.settings, rng)
        self.replica = replica
        self.relay = relay
        self._members = members
        self._audience = audience
        self._queues: defaultdict[NodeId, CopyQueue] = defaultdict(CopyQueue)
        self._locked: set[bytes] = set()
        self._unlocked = Notifier()
        self._timers: list[tuple[int, bytes, NodeId]] = []
        self._unrecorded: list[RecordDelivery] = []  # for the next `run_timers`
        # the projects of the diffs that each peer still has to fetch by repair
        self._owed: defaultdict[NodeId, dict[bytes, ProjectId]] = defaultdict(dict)
        # the copies that each peer has read, but neither committed nor refused yet
        self._uncommitted: defaultdict[NodeId, set[bytes]] = defaultdict(set)
        self._burst_ms: tuple[int, int] | None = None  # first and last copy of peers' bursts

    def queue(self, peer: NodeId) -> CopyQueue:
        """The copies that wait for a peer."""
        return self._queues[peer]

    def backlog(self) -> Counter[NodeId]:
        """The number of copies that wait for each peer."""
        return Counter({peer: len(queue) for peer, queue in self._queues.items() if queue})

    def owed(self) -> Counter[NodeId]:
        """The number of copies that were given up, and that each peer has not fetched yet."""
        return Counter({peer: len(owed) for peer, owed in self._owed.items() if owed})

    def unanswered(self) -> int:
        """The number of copies that have left, and whose outcome is not known yet."""
        sent = max(0, self.core.unacked - self.backlog().total())
        return sent + sum(map(len, self._uncommitted.values()))

    def link_ended(self, peer: NodeId, unanswered: Collection[SendCopy]) -> None:
        """Queue a link's unanswered copies for the next link, which may be open already.

        Older copies that the peer has only read are left to repair; no timer would resend them.
        """
        read = self._uncommitted.pop(peer, set())
        lost = [
            CopyLost(each)
            for each in unanswered
            if each.diff_id in read or self.core.awaits(peer, each.diff_id)
        ]
        self._retry(lost)
        self.leave_to_repair(peer, [*read - {each.diff_id for each in unanswered}])

    def _retry(self, events: Sequence[CopyLost | TimerExpired]) -> None:
        """Queue copies again, and leave those without a retry left to repair."""
        for late in _outcomes(self._run(self._handle(events))):
            self._owe(late.peer, [late.diff_id])
            self._unrecorded.append(late)

    def repaired(self, peer: NodeId, project: ProjectId) -> None:
        """Record that a peer's repair has found nothing more to fetch."""
        if owed := self._owed.get(peer):
            self._owed[peer] = {key: each for key, each in owed.items() if each != project}

    def forget(self, peer: NodeId) -> None:
        """Drop the state for a node that is no longer a member."""
        queue = self._queues.pop(peer, None)
        if queue is not None:
            self.give_up(peer, [each.send.diff_id for each in queue.clear()])
        self._owed.pop(peer, None)
        self._uncommitted.pop(peer, None)
        self.core.round_trips.forget(peer)

    def expects_copies(self) -> bool:
        """Whether a burst is arriving, so that repair would fetch copies that are on their way."""
        if self._burst_ms is None:
            return False
        (first, last), now = self._burst_ms, self.replica.now().mono_ms
        return now - last < BURST_GAP_MS and now - first < MAX_BURST_MS

    def note_burst(self) -> None:
        """Record that copies of a peer's burst have just been read or stored."""
        now = self.replica.now().mono_ms
        first, last = self._burst_ms or (now, now)
        self._burst_ms = first if now - last < BURST_GAP_MS else now, now

    # Events

    async def start(self, own: Sequence[tuple[Inbound, int]], *, bulk: bool) -> set[NodeId]:
        """Start walks for diffs of this node, each with its energy; returns the recipients."""
        revised = [each.record.memory for each, _ in own if each.record.kind == "revise"]
        holders = await self.replica.db.read(deliveries.holders_of, revised) if revised else []

        def job(inbound: Inbound, energy: int) -> _Job:
            diff = replace(inbound.for_walk(), e0_milli=energy)
            served = tuple(
                each.peer_id
                for each in holders
                if each.memory_id == diff.memory_id and each.state != "none"
            )
            return _Job(inbound, lambda facts: StartWalk(diff, facts, served, bulk))

        effects = await self._advance([job(*each) for each in own])
        return {effect.peer for effect in effects if isinstance(effect, SendCopy)}

    async def receive(self, peer: NodeId, arrivals: Sequence[Arrival]) -> tuple[list[SendAck], int]:
        """Handle verified copies from a peer; returns their acks, and how many were stored."""

        def job(each: Arrival) -> _Job:
            diff = each.inbound.for_walk()
            return _Job(
                each.inbound,
                lambda facts: RecvCopy(peer, diff.diff_id, each.hop, diff, facts, each.read_ms),
                each.content,
            )

        effects = await self._advance([job(each) for each in arrivals])
        commits = [effect for effect in effects if isinstance(effect, Persist)]
        return _acks(effects), sum(each.storage is CopyStorage.STORE for each in commits)

    def refuse(self, peer: NodeId, diff_id: bytes, hop: Hop, refusal: Refusal) -> list[SendAck]:
        """Count a copy that failed a check, which may lower the peer's score; returns its ack."""
        facts = WalkContext(None, None, View(), 1, 0, MemberOrder(()), refusal=refusal)
        return _acks(self._run(self._handle([RecvCopy(peer, diff_id, hop, None, facts)])))

    async def receive_acks(self, acks: Sequence[RecvAck]) -> None:
        """Handle a peer's acks of copies; the link's reader does not wait for a busy database."""
        for ack in acks:
            read = self._uncommitted[ack.peer]
            if ack.status is not AckStatus.RECEIVED:
                read.discard(ack.diff_id)
                self._owed[ack.peer].pop(ack.diff_id, None)
            elif self.core.awaits(ack.peer, ack.diff_id) and len(read) < MAX_OWED:
                read.add(ack.diff_id)
        effects = self._handle(acks)
        if 0 < len(self._unrecorded) < MAX_UNRECORDED:
            self._unrecorded += _outcomes(effects)
        else:
            await self._record(effects)

    def leave(self, peer: NodeId, diff_ids: Iterable[bytes]) -> None:
        """Start the timers of copies that were taken from a peer's queue."""
        self._run(self._handle([CopyLeft(peer, each) for each in diff_ids]))

    def give_up(self, peer: NodeId, diff_ids: Iterable[bytes]) -> None:
        """Stop sending copies; the next `run_timers` records it."""
        self._unrecorded += _outcomes(self._handle([CopyDropped(peer, each) for each in diff_ids]))

    def leave_to_repair(self, peer: NodeId, diff_ids: Sequence[bytes]) -> None:
        """Give up copies that the peer still needs."""
        self._owe(peer, diff_ids)
        self.give_up(peer, diff_ids)

    def _owe(self, peer: NodeId, diff_ids: Sequence[bytes]) -> None:
        if peer not in self._members.liveness:  # it was removed, and will fetch nothing
            return
        owed = self._owed[peer]
        mono = self.replica.now().mono_ms
        for diff_id in diff_ids[: max(0, MAX_OWED - len(owed))]:
            if (relayed := self.relay.get(diff_id, mono)) is not None:
                owed[diff_id] = relayed.project_id

    async def run_timers(self) -> None:
        """Resend or give up the copies whose ack is overdue, and those that got no link."""
        now = self.replica.now().mono_ms
        expired = []
        while self._timers and self._timers[0][0] <= now:
            _, diff_id, peer = heapq.heappop(self._timers)
            expired.append(TimerExpired(peer, diff_id))
        self._retry(expired)
        waiting = self._unrecorded
        self._unrecorded = []
        await self._record(waiting)
        ack = self.core.settings.ack
        for peer, queue in list(self._queues.items()):
            if not queue or self._members.channel(peer) is not None:
                queue.unlinked_ms = None
            elif queue.unlinked_ms is None:
                queue.unlinked_ms = now
                self._members.want_link(peer)
            elif now - queue.unlinked_ms >= ack.timeout_s * (ack.retries + 1) * 1_000:
                await self._reroute(peer, [each.send.diff_id for each in queue.clear()])

    async def _reroute(self, peer: NodeId, diff_ids: Sequence[bytes]) -> None:
        """Give up the copies for an unreachable peer, and give their branches to others."""
        replica = self.replica
        replica.hooks.count("send_failed_total", "no_link", len(diff_ids))
        self._owe(peer, diff_ids)

        def job(relayed: RelayedDiff) -> _Job:
            inbound = trusted_diff(relayed.body, relayed.sig)
            diff = inbound.for_walk()
            return _Job(inbound, lambda facts: CopyDropped(peer, diff.diff_id, diff, facts))

        try:
            for start in range(0, len(diff_ids), BATCH):
                part = diff_ids[start : start + BATCH]
                branches = [each for each in part if self.core.can_reroute(peer, each)]
                cached = [self.relay.get(each, replica.now().mono_ms) for each in branches]
                await self._record(await self._advance([job(each) for each in cached if each]))
        finally:
            self.give_up(peer, [each for each in diff_ids if self.core.awaits(peer, each)])

    # Steps

    async def _advance(self, jobs: Sequence[_Job]) -> list[OutEvent]:
        """Handle the jobs' events and commit; returns the effects that took place."""
        done: list[OutEvent] = []
        while jobs:  # two diffs of one memory must see each other's rows
            first = {job.inbound.record.memory: job for job in reversed(jobs)}
            batch = [job for job in jobs if first[job.inbound.record.memory] is job]
            jobs = [job for job in jobs if first[job.inbound.record.memory] is not job]
            async with self._lock({job.inbound.diff_id for job in batch}):
                done += await self._commit(await self._plan(batch))
        return done

    async def _plan(self, jobs: Sequence[_Job]) -> list[_Plan]:
        replica = self.replica
        rows = await replica.db.read_committed(
            diffs.load_seen, [job.inbound.diff_id for job in jobs]
        )
        now = replica.now()
        facts_of = cache(self._facts)
        plans = []
        for job in jobs:
            inbound = job.inbound
            record = job.inbound.record
            facts = facts_of(record.project, or_none(record.meta.user_id) is not None)
            if (row := rows.get(inbound.diff_id)) is not None:
                seen = seen_from_row(row, clock.millis(inbound.hlc) + record.ttl_ms)
                facts = msgspec.structs.replace(facts, seen=seen)
            plans.append((job, self.core.handle(job.event(facts), now)))
        return plans

    def _facts(self, project: ProjectId, of_user: bool) -> WalkContext:
        replica = self.replica
        members = self._members.of(project)
        leaves = frozenset(
            node_id
            for node_id, peer in self._members.peers.items()
            if peer.quarantined or (peer.features is not None and BATCHES not in peer.features)
        )
        return WalkContext(
            seen=None,
            own=replica.own_profile(project),
            view=self._audience.view(project, of_user=of_user),
            members=1 + len(self._audience.live(project)),
            stamp=replica.node.clock.now(),
            order=MemberOrder(members | {replica.node.node_id}),
            leaves=leaves,
            may_send=replica.quarantines.may_send_content(project),
        )

    async def _commit(self, plans: Sequence[_Plan]) -> list[OutEvent]:
        """Commit the plans and run their effects: all that can be at once, then one by one."""
        replica = self.replica
        own_id = self.replica.node.node_id
        waiting: dict[Step, list[OutEvent]] = {}
        ready: list[OutEvent] = []
        for job, effects in plans:
            persist = next((each for each in effects if isinstance(each, Persist)), None)
            if persist is None:
                ready += effects
                continue
            is_own = persist.sender is None and job.inbound.record.origin == own_id
            waiting[Step(job.inbound, persist, job.content, is_own)] = effects
        self._cache([step.inbound for step in waiting])
        done = self._run(ready)
        try:
            committed = await self._persist_batch(list(waiting))
            steps = [step for step in waiting if step.persist.memory_id in committed.ids]
            done += self._finish(steps, [each for step in steps for each in waiting.pop(step)])
            if committed.stored:
                await replica.hooks.stored(committed.stored)
            for step in list(waiting):
                outcome = await self._persist_one(step)
                effects = waiting.pop(step)
                if isinstance(outcome, Refusal):
                    done += self._undo(step, outcome)
                    continue
                done += self._finish([step], effects)
                if outcome is not None:
                    await replica.hooks.stored([outcome])
        finally:
            for step in waiting:  # interrupted; the sender or the next scan brings them again
                self.core.handle(PersistRefused(step.persist, Refusal.RATE), replica.now())
                self.relay.drop([step.inbound.diff_id])
        return done

    async def _persist_batch(self, steps: Sequence[Step]) -> Committed:
        """Commit what needs no special care; one step that the database rejects leaves all out."""
        replica = self.replica
        own = [step for step in steps if step.is_own]
        if own:
            return await replica.db.transact(walk_rows.persist_own, replica, own)
        if not steps:
            return Committed()
        replica.db.check_space()
        try:
            return await replica.db.transact(walk_rows.persist_new, replica, steps)
        except MnemeshError as error:
            if error.retryable:
                raise
            return Committed()

    async def _persist_one(self, step: Step) -> StoredMemory | Refusal | None:
        replica = self.replica
        sender = step.persist.sender
        try:
            return await replica.db.transact(walk_rows.persist_one, replica, step)
        except (ScopeErased, Tombstoned) as error:
            replica.hooks.count("resurrection_blocked_total", "G1")  # G1: blocked during a walk
            return await classify_refusal(replica, sender, step.inbound, error)
        except MnemeshError as error:
            if error.retryable or sender is None:
                raise
            return Refusal.MALFORMED

    def _finish(self, steps: Sequence[Step], effects: list[OutEvent]) -> list[OutEvent]:
        """Run the effects of committed steps; a new version evicts the older ones."""
        relay = self.relay
        revised = [step.inbound for step in steps if step.inbound.record.kind == "revise"]
        if revised:
            known = relay.ids_of_memories([each.record.memory for each in revised])
            relay.drop(set(known) - {each.diff_id for each in revised})
        return self._run(effects)

    def _undo(self, step: Step, refusal: Refusal) -> list[OutEvent]:
        """After a refused commit, drop the cached diff and report the refusal to the walk."""
        self.relay.drop([step.inbound.diff_id])
        return self._run(self._handle([PersistRefused(step.persist, refusal)]))

    def _cache(self, inbounds: Sequence[Inbound]) -> None:
        """Put diffs into the relay cache before their commit, so that no deletion misses them."""
        replica = self.replica
        mono = self.replica.now().mono_ms
        handle = cache(lambda agent: replica.node.handle(Scope(ScopeKind.AGENT, agent)))
        for each in inbounds:
            record = each.record
            relayed = RelayedDiff(
                diff_id=each.diff_id,
                memory_id=record.memory,
                agent_id=record.agent,
                agent_handle=handle(record.agent),
                project_id=record.project,
                body=each.body,
                sig=each.sig,
                user_id=or_none(record.meta.user_id),
            )
            self.relay.put(relayed, mono)

    @asynccontextmanager
    async def _lock(self, diff_ids: Collection[bytes]) -> AsyncIterator[None]:
        while not self._locked.isdisjoint(diff_ids):
            await self._unlocked.event.wait()
        self._locked.update(diff_ids)
        try:
            yield
        finally:
            self._locked.difference_update(diff_ids)
            self._unlocked.notify()

    # Effects

    def _handle(self, events: Sequence[InEvent]) -> list[OutEvent]:
        now = self.replica.now()
        return [effect for event in events for effect in self.core.handle(event, now)]

    def _run(self, effects: list[OutEvent]) -> list[OutEvent]:
        """Run the effects that need no IO; returns all of them."""
        replica = self.replica
        mono = self.replica.now().mono_ms
        totals: Counter[tuple[str, str]] = Counter()
        recipients: set[NodeId] = set()
        unwanted: set[NodeId] = set()
        for effect in effects:
            match effect:
                case Metric() if effect.name.endswith("_total"):
                    totals[effect.name, effect.label] += effect.n
                case Metric():
                    replica.hooks.count(effect.name, effect.label, effect.n)
                case SendCopy():
                    self._enqueue(effect, mono)
                    recipients.add(effect.peer)
                case ScheduleTimer():
                    heapq.heappush(self._timers, (effect.at_ms, effect.diff_id, effect.peer))
                case ScorePeer(event=PeerEvent.IRRELEVANT):
                    unwanted.add(effect.peer)
                case ScorePeer():
                    replica.record(effect.peer, effect.event)
        for peer in unwanted:  # once a batch: all may have left before this node's profile changed
            replica.record(peer, PeerEvent.IRRELEVANT)
        for (name, label), n in totals.items():
            replica.hooks.count(name, label, n)
        for peer in recipients:
            self._members.want_link(peer)
            self._queues[peer].changed.notify()
        return effects

    def _enqueue(self, send: SendCopy, mono_ms: int) -> None:
        replica = self.replica
        reason = "gone"
        relayed = self.relay.get(send.diff_id, mono_ms)
        if relayed is not None:
            profile = replica.profiles.get(send.peer, relayed.project_id)
            copy = QueuedCopy(send, mono_ms, profile.version if profile else None)
            if self._queues[send.peer].add(relayed.agent_id, copy):
                return
            reason = "full"
        replica.hooks.count("send_failed_total", reason)
        self.leave_to_repair(send.peer, [send.diff_id])

    async def _record(self, effects: Sequence[OutEvent]) -> None:
        replica = self.replica
        outcomes = _outcomes(effects)
        for start in range(0, len(outcomes), ACKS_PER_FRAME):
            part = outcomes[start : start + ACKS_PER_FRAME]
            try:
                changed = await replica.db.transact(walk_rows.record_outcomes, replica.node, part)
            except MnemeshError as error:
                if not is_busy(error) or len(self._unrecorded) >= MAX_UNRECORDED:
                    raise
                self._unrecorded[:0] = outcomes[start:]
                return
            for status, n in Counter(changed).items():
                replica.hooks.count("deliveries_total", status, n)


def _outcomes(effects: Sequence[OutEvent]) -> list[RecordDelivery]:
    return [effect for effect in effects if isinstance(effect, RecordDelivery)]


def _acks(effects: Sequence[OutEvent]) -> list[SendAck]:
    return [effect for effect in effects if isinstance(effect, SendAck)]

"""Runs the walk state machine on batches of diffs: commit, queue the copies, time their acks.

A diff is locked from its plan to the commit. When its commit is refused its other effects are
dropped, so no copy is sent without a delivery row (who was sent which diff).

Nearly every diff that arrives is new here, so it is planned without reading the state of its walk.
The commit leaves out each diff for which that was wrong, and those are planned again one by one.
"""

from __future__ import annotations

import heapq
import random
from collections import Counter, defaultdict
from collections.abc import (
    AsyncIterator,
    Callable,
    Collection,
    Iterable,
    Iterator,
    Mapping,
    Sequence,
)
from contextlib import AbstractContextManager, asynccontextmanager, contextmanager
from dataclasses import replace
from functools import cache

import msgspec

from gossip.audience import Audience
from gossip.cores.bursts import ArrivingBursts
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
from gossip.drivers.copies import copy_store, walk_rows
from gossip.drivers.copies.copy_queue import CopyQueue, QueuedCopy
from gossip.drivers.copies.copy_store import Incoming
from gossip.drivers.copies.inbound import (
    Inbound,
    classify_refusal,
    trusted_diff,
)
from gossip.drivers.copies.outcome_log import OutcomeLog
from gossip.drivers.copies.relay_cache import RelayCache, RelayedDiff
from gossip.members import Members
from gossip.replica import Replica
from gossip.wire.messages import AckStatus, Branch
from storage.errors import MnemeshError, ScopeErased, Tombstoned
from storage.identity import clock
from storage.identity.records import or_none
from storage.local_node import Notifier
from storage.model import MemoryId, NodeId, ProjectId, Scope, ScopeKind
from storage.rows.mesh import deliveries, diffs
from storage.rows.mesh.diffs import SeenRow
from storage.rows.mesh.walk_steps import WalkStep

BATCH = 128
"""Maximum number of diffs in one transaction."""
MAX_OWED = 200_000
"""Most copies for one peer that are counted after they were left to repair."""


class Arrival(msgspec.Struct, frozen=True, eq=False):
    """A verified walk copy."""

    inbound: Inbound
    hop: Branch
    read_ms: int  # monotonic
    content: str | None  # its text; None for a long one that is not wanted


class _Job(msgspec.Struct, frozen=True, eq=False):
    """A diff, and its event once the facts are known."""

    inbound: Inbound
    event: Callable[[WalkContext], InEvent]
    content: str | None = None
    is_own: bool = False  # this node signed the diff and sends it out


class _Plan(msgspec.Struct, frozen=True, eq=False):
    """What a job commits, and the effects that follow the commit."""

    job: _Job
    persist: Persist
    step: WalkStep
    effects: list[OutEvent]

    def as_copy(self) -> Incoming:
        text = self.job.content if self.persist.storage is CopyStorage.STORE else None
        return Incoming(self.job.inbound, text, self.persist.sender, self.step)


class PlannedWalks:
    """Steps that wait for a commit. The caller reports that commit with `committed`."""

    def __init__(self) -> None:
        self.plans: dict[MemoryId, _Plan] = {}
        self.done: set[MemoryId] = set()
        self.effects: list[OutEvent] = []  # those that took place

    @property
    def steps(self) -> list[WalkStep]:
        """The rows to commit."""
        return [plan.step for plan in self.plans.values()]

    def committed(self, ids: Iterable[MemoryId]) -> None:
        """Note the memories whose steps are committed, so that their copies are sent."""
        self.done |= self.plans.keys() & ids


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
        self.outcomes = OutcomeLog(replica)
        self.bursts = ArrivingBursts()
        self._members = members
        self._audience = audience
        self._queues: defaultdict[NodeId, CopyQueue] = defaultdict(CopyQueue)
        self._locked: set[bytes] = set()
        self._unlocked = Notifier()
        self._timers: list[tuple[int, bytes, NodeId]] = []
        # the projects of the diffs that each peer still has to fetch by repair
        self._owed: defaultdict[NodeId, dict[bytes, ProjectId]] = defaultdict(dict)
        # the copies that each peer has read, but neither committed nor refused yet
        self._uncommitted: defaultdict[NodeId, set[bytes]] = defaultdict(set)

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
        """The number of copies that have left, and whose outcome is not recorded yet."""
        sent = max(0, self.core.unacked - self.backlog().total())
        return sent + sum(map(len, self._uncommitted.values())) + len(self.outcomes)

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
        timeouts = _outcomes(self._run(self._handle(events)))
        for late in timeouts:
            self._owe(late.peer, [late.diff_id])
        self.outcomes.add_timeouts(timeouts)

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

    # Events

    def starting(self, own: Sequence[tuple[Inbound, int]]) -> AbstractContextManager[PlannedWalks]:
        """As `start`, around the commit that stores new memories and the steps of their walks."""
        jobs = [_start_job(inbound, energy) for inbound, energy in own]
        return self._planned(jobs, seen={}, checked_at=self.replica.deletions_version())

    async def start(self, own: Sequence[tuple[Inbound, int]], *, bulk: bool) -> set[NodeId]:
        """Start walks for diffs of this node, each with its energy; returns the recipients."""
        revised = [each.record.memory for each, _ in own if each.record.kind == "revise"]
        holders = await self.replica.db.read(deliveries.holders_of, revised) if revised else []

        def job(inbound: Inbound, energy: int) -> _Job:
            served = tuple(
                each.peer_id
                for each in holders
                if each.memory_id == inbound.record.memory and each.state != "none"
            )
            return _start_job(inbound, energy, served, bulk=bulk)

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

    def refuse(self, peer: NodeId, diff_id: bytes, hop: Branch, refusal: Refusal) -> list[SendAck]:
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
        if answers := _outcomes(self._handle(acks)):
            await self.outcomes.add_answers(answers)

    def leave(self, peer: NodeId, diff_ids: Iterable[bytes]) -> None:
        """Start the timers of copies that were taken from a peer's queue."""
        self._run(self._handle([CopyLeft(peer, each) for each in diff_ids]))

    def give_up(self, peer: NodeId, diff_ids: Iterable[bytes]) -> None:
        """Stop sending copies."""
        effects = self._handle([CopyDropped(peer, each) for each in diff_ids])
        self.outcomes.add_timeouts(_outcomes(effects))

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
        self.bursts.drop_stalled(now)
        expired = []
        while self._timers and self._timers[0][0] <= now:
            _, diff_id, peer = heapq.heappop(self._timers)
            expired.append(TimerExpired(peer, diff_id))
        self._retry(expired)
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
            return _Job(
                inbound,
                lambda facts: CopyDropped(peer, diff.diff_id, diff, facts),
                is_own=diff.origin == replica.node.node_id,
            )

        try:
            for start in range(0, len(diff_ids), BATCH):
                part = diff_ids[start : start + BATCH]
                branches = [each for each in part if self.core.can_reroute(peer, each)]
                cached = [self.relay.get(each, replica.now().mono_ms) for each in branches]
                effects = await self._advance([job(each) for each in cached if each])
                self.outcomes.add_timeouts(_outcomes(effects))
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
                done += await self._advance_locked(batch)
        return done

    async def _advance_locked(self, jobs: Sequence[_Job]) -> list[OutEvent]:
        """Commit all jobs that can be at once, and then the others one by one."""
        together = [job for job in jobs if job.is_own]
        seen = await self._load_seen(together)
        if not together:
            together = [job for job in jobs if job.inbound.diff_id not in self.relay]
        with self._planned(together, seen, self.replica.deletions_version()) as planned:
            planned.committed(await self._commit_together([*planned.plans.values()]))
        done = planned.effects
        rest = [job for job in jobs if job not in together]
        rest += [plan.job for key, plan in planned.plans.items() if key not in planned.done]
        seen = await self._load_seen(rest)
        for job in rest:
            done += await self._advance_alone(job, seen)
        return done

    async def _load_seen(self, jobs: Sequence[_Job]) -> Mapping[bytes, SeenRow]:
        ids = [job.inbound.diff_id for job in jobs]
        return await self.replica.db.read_committed(diffs.load_seen, ids) if ids else {}

    async def _advance_alone(self, job: _Job, seen: Mapping[bytes, SeenRow]) -> list[OutEvent]:
        refused: list[InEvent] = []
        with self._planned([job], seen) as planned:
            for memory_id, plan in planned.plans.items():
                if (refusal := await self._commit_alone(plan)) is None:
                    planned.committed([memory_id])
                else:
                    refused.append(PersistRefused(plan.persist, refusal))
        return planned.effects + self._run(self._handle(refused))

    @contextmanager
    def _planned(
        self, jobs: Sequence[_Job], seen: Mapping[bytes, SeenRow], checked_at: int | None = None
    ) -> Iterator[PlannedWalks]:
        """Plan jobs for a commit in the body, which checks the deletions of version `checked_at`.

        Afterwards the committed plans take effect, and the others are taken back without an ack.
        """
        planned = self._plan(jobs, seen)
        plans = planned.plans
        self._cache([plan.job.inbound for plan in plans.values()], checked_at)
        try:
            yield planned
        finally:
            left = [plan.persist for key, plan in plans.items() if key not in planned.done]
            self._handle([PersistRefused(each, Refusal.RATE) for each in left])
            self.relay.drop([each.diff_id for each in left])
            planned.effects += self._finish([plans[key] for key in plans if key in planned.done])

    def _plan(self, jobs: Sequence[_Job], seen: Mapping[bytes, SeenRow]) -> PlannedWalks:
        """Handle the events of jobs; those with nothing to commit take effect at once."""
        now = self.replica.now()
        wall = self.replica.node.wall()
        facts_of = cache(self._facts)
        planned = PlannedWalks()
        for job in jobs:
            inbound = job.inbound
            record = inbound.record
            facts = facts_of(record.project)
            if (row := seen.get(inbound.diff_id)) is not None:
                state = walk_rows.seen_from_row(row, clock.millis(inbound.hlc) + record.ttl_ms)
                facts = msgspec.structs.replace(facts, seen=state)
            effects = self.core.handle(job.event(facts), now)
            persist = next((each for each in effects if isinstance(each, Persist)), None)
            if persist is None:
                planned.effects += self._run(effects)
                continue
            step = walk_rows.step_row(inbound, persist, wall)
            planned.plans[record.memory] = _Plan(job, persist, step, effects)
        return planned

    def _facts(self, project: ProjectId) -> WalkContext:
        replica = self.replica
        members = self._members.of(project)
        leaves = frozenset(
            node_id for node_id, peer in self._members.peers.items() if peer.quarantined
        )
        return WalkContext(
            seen=None,
            own=replica.own_profile(project),
            view=self._audience.view(project),
            members=1 + len(self._audience.live(project)),
            stamp=replica.node.clock.now(),
            order=MemberOrder(members | {replica.node.node_id}),
            leaves=leaves,
            may_send=replica.quarantines.may_send_content(project),
        )

    async def _commit_together(self, plans: Sequence[_Plan]) -> set[MemoryId]:
        """Commit the plans about which nothing special is known; returns their memories."""
        replica = self.replica
        if own := {plan.job.inbound: plan.step for plan in plans if plan.job.is_own}:
            return await replica.db.transact(walk_rows.save_own_steps, replica, own)
        stored = await copy_store.store_new(replica, [plan.as_copy() for plan in plans])
        return {each.inbound.record.memory for each in stored}

    async def _commit_alone(self, plan: _Plan) -> Refusal | None:
        replica = self.replica
        inbound = plan.job.inbound
        sender = plan.persist.sender
        try:
            if plan.job.is_own:
                await replica.db.transact(walk_rows.save_own_step, replica, inbound, plan.step)
            else:
                await copy_store.store_alone(replica, plan.as_copy())
        except (ScopeErased, Tombstoned) as error:
            replica.hooks.count("resurrection_blocked_total", "G1")  # G1: blocked during a walk
            return await classify_refusal(replica, sender, inbound, error)
        except MnemeshError as error:
            if error.retryable or sender is None:
                raise
            return Refusal.MALFORMED
        return None

    def _finish(self, plans: Sequence[_Plan]) -> list[OutEvent]:
        """Run the effects of committed plans; a new version evicts the older ones."""
        relay = self.relay
        revised = [plan.job.inbound for plan in plans if plan.job.inbound.record.kind == "revise"]
        if revised:
            known = relay.ids_of_memories([each.record.memory for each in revised])
            relay.drop(set(known) - {each.diff_id for each in revised})
        return self._run([effect for plan in plans for effect in plan.effects])

    def _cache(self, inbounds: Sequence[Inbound], checked_at: int | None) -> None:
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
                checked_at=checked_at,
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


def _start_job(
    inbound: Inbound, energy: int, holders: tuple[NodeId, ...] = (), *, bulk: bool = False
) -> _Job:
    diff = replace(inbound.for_walk(), e0_milli=energy)
    return _Job(inbound, lambda facts: StartWalk(diff, facts, holders, bulk), is_own=True)


def _outcomes(effects: Sequence[OutEvent]) -> list[RecordDelivery]:
    return [effect for effect in effects if isinstance(effect, RecordDelivery)]


def _acks(effects: Sequence[OutEvent]) -> list[SendAck]:
    return [effect for effect in effects if isinstance(effect, SendAck)]

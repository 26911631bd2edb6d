"""Executes the effects of the walk state machine in order: commit, send, start retry timers.

A lock per diff is held from reading its state to the commit. When a commit is refused the remaining
effects are dropped, so no copy is sent without a delivery row (who was sent which diff).
"""

from __future__ import annotations

import heapq
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field, replace

import trio

from gossip.cores.affinity import from_q8
from gossip.cores.profile import View
from gossip.cores.walk_events import (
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
    TimerExpired,
    WalkContext,
)
from gossip.drivers import membership
from gossip.drivers.inbound import (
    Inbound,
    Outdated,
    check_not_deleted,
    classify_refusal,
    persist_copy,
    record_intents,
    save_seen,
    seen_from_row,
)
from gossip.drivers.relay_cache import RelayedDiff
from gossip.gossip_context import GossipContext
from gossip.wire.messages import Ack, Hop
from storage.errors import MnemeshError, ScopeErased, Tombstoned
from storage.identity import clock, records
from storage.identity.records import DiffBody, or_none
from storage.model import AgentId, Holder, NodeId, ProjectId, Scope, ScopeKind
from storage.postgres.pool import Tx
from storage.rows import deliveries, diffs, memories, outbox
from storage.rows.memories import StoredMemory

BATCH = 200
"""Maximum number of walks that one call of `start_walks` starts."""
UNANSWERED = frozenset({"intent", "served", "timeout"})
"""Delivery statuses that any ack replaces, however late it arrives. `intent` is recorded before a
walk sends a copy, `served` when the peer pulls one. The ack `relayed` means that the peer keeps
it only for forwarding."""
KEPT = frozenset({"stored", "dup"})
"""Statuses that mean the peer has the memory. They replace any other status, such as the refusal of
a second copy while the content of the first was being fetched."""
FINAL_REFUSALS = frozenset({Refusal.TOMBSTONED, Refusal.SERVED_TOMBSTONED, Refusal.FENCED})
"""Refusals after which no new version is sent again; FENCED: its agent or project was erased."""


@dataclass(slots=True)
class WalkDriver:
    """The walks of one node with their locks and timers."""

    mesh: GossipContext
    _locks: dict[bytes, tuple[trio.Lock, int]] = field(default_factory=dict)
    _timers: list[tuple[int, bytes, NodeId]] = field(default_factory=list)
    _idle_at: tuple[int, list[ProjectId]] | None = None
    """The database's write counter and the quarantined projects when no diff was last due."""

    @property
    def is_idle(self) -> bool:
        """Whether the last `start_walks` found no diff, not even of a rate-limited agent."""
        return self._idle_at is not None

    async def receive_copy(
        self, peer: NodeId, inbound: Inbound, hop: Hop, arrived_ms: int, content: str | None
    ) -> None:
        """Handle a verified walk copy. `content` is its text, None when it is not wanted."""
        mesh = self.mesh
        diff = inbound.for_walk()
        async with self._locked(diff.diff_id):
            seen = await mesh.db.read(diffs.load_seen, diff.diff_id)  # its walk state here
            context = self._walk_context(
                inbound.record, seen_from_row(seen, _expires_ms(diff.hlc, diff.ttl_ms))
            )
            event = RecvCopy(peer, diff.diff_id, hop, diff, context, arrived_ms)
            await self._run(mesh.walk.handle(event, mesh.now()), inbound, content)

    async def refuse_copy(self, peer: NodeId, diff_id: bytes, hop: Hop, refusal: Refusal) -> None:
        """Ack and count a walk copy that failed a check; it may lower the peer's reputation."""
        mesh = self.mesh
        context = WalkContext(None, None, View(), 1, 0, False, refusal)
        event = RecvCopy(peer, diff_id, hop, None, context)
        await self._run(mesh.walk.handle(event, mesh.now()), None, None)

    async def receive_ack(self, event: RecvAck) -> None:
        """Handle a peer's ack of a walk copy."""
        await self._run(self.mesh.walk.handle(event, self.mesh.now()), None, None)

    async def run_timers(self) -> None:
        """Retry the copies whose ack is overdue, or give up on them."""
        now = self.mesh.mono_ms()
        while self._timers and self._timers[0][0] <= now:
            _, diff_id, peer = heapq.heappop(self._timers)
            effects = self.mesh.walk.handle(TimerExpired(peer, diff_id), self.mesh.now())
            await self._run(effects, None, None)

    async def start_walks(self) -> int:
        """Start walks for at most BATCH diffs of this node that have none; returns their number.

        Diffs of rate-limited agents and of quarantined projects (where this node may have missed a
        deletion) are left for a later call.
        """
        mesh, quarantined = self.mesh, self.mesh.quarantines.quarantined
        state = mesh.db.writes, quarantined
        if state == self._idle_at:
            return 0
        self._idle_at = None
        ids = await mesh.db.read_committed(
            diffs.without_walk, mesh.node.node_id, mesh.node.wall(), BATCH, quarantined
        )
        if not ids:
            self._idle_at = state
            return 0
        found = {each.diff_id: each for each in await mesh.db.read(diffs.by_ids, ids)}
        await membership.issue_missing_cards(  # signed public keys of the agents
            mesh, {(each.agent_id, each.project_id) for each in found.values()}
        )
        started = 0
        limited: set[AgentId] = set()
        for signed in (found[diff_id] for diff_id in ids if diff_id in found):
            if signed.agent_id in limited:
                continue
            inbound = _inbound_of(signed)
            e0 = inbound.record.e0_milli  # initial energy: the budget that bounds its copies
            granted = mesh.agent_limits.grant(signed.agent_id, e0, mesh.mono_ms())
            if granted is None:
                limited.add(signed.agent_id)
                continue
            started += await self._start(inbound, granted)
        return started

    async def _start(self, inbound: Inbound, energy: int) -> bool:
        mesh = self.mesh
        holders: Sequence[Holder] = ()
        async with self._locked(inbound.diff_id):
            if inbound.record.kind == "revise":
                holders = await mesh.db.read(deliveries.holders_of, [inbound.record.memory])
            context = self._walk_context(inbound.record, None)
            diff = replace(inbound.for_walk(), e0_milli=energy)
            event = StartWalk(
                diff, context, tuple(each.peer_id for each in holders if each.state != "none")
            )
            return await self._run(mesh.walk.handle(event, mesh.now()), inbound, None)

    def _walk_context(self, record: DiffBody, seen: SeenWalk | None) -> WalkContext:
        mesh, project = self.mesh, record.project
        of_user = or_none(record.meta.user_id) is not None
        return WalkContext(
            seen=seen,
            own=mesh.own_profile(project),  # this node's interests, as vectors
            view=mesh.view(project, of_user=of_user),  # the peers that the walk may choose
            members=mesh.live_members(project),
            stamp=mesh.node.clock.now(),
            may_send=mesh.quarantines.may_send_content(project),
        )

    async def _run(
        self, effects: Sequence[OutEvent], inbound: Inbound | None, content: str | None
    ) -> bool:
        """Run effects in order; False when a commit was refused and the rest dropped."""
        for effect in effects:
            match effect:
                case Persist():
                    if not await self._persist(effect, inbound, content):
                        return False
                case RecordDelivery():
                    if await self.mesh.db.transact(_record_delivery, self.mesh, effect):
                        self.mesh.hooks.count("deliveries_total", effect.status)
                case SendCopy():
                    self.mesh.post(effect.peer, effect)
                case SendAck():
                    self._send_ack(effect)
                case ScheduleTimer():
                    heapq.heappush(self._timers, (effect.at_ms, effect.diff_id, effect.peer))
                case ScorePeer():
                    self.mesh.record(effect.peer, effect.event)
                case Metric():
                    self.mesh.hooks.count(effect.name, effect.label, effect.n)
        return True

    async def _persist(
        self, persist: Persist, inbound: Inbound | None, content: str | None
    ) -> bool:
        mesh = self.mesh
        assert inbound is not None  # only copies and own diffs persist
        mesh.relay.put(_relayed(mesh, inbound), mesh.mono_ms())
        stored: StoredMemory | None = None
        try:
            if persist.sender is None:
                await mesh.db.transact(_persist_own, mesh, inbound, persist)
            else:
                mesh.db.check_space()
                stored = await mesh.db.transact(persist_copy, mesh, inbound, persist, content)
        except (ScopeErased, Tombstoned) as error:
            mesh.hooks.count("resurrection_blocked_total", "G1")  # G1: blocked during a walk
            await self._undo(persist, await classify_refusal(mesh, persist.sender, inbound, error))
            return False
        except MnemeshError as error:
            await self._undo(persist, Refusal.MALFORMED)
            if error.retryable or persist.sender is None:
                raise
            return False
        if stored is not None:
            await mesh.hooks.stored([stored])
        if inbound.record.kind == "revise":
            known = mesh.relay.ids_of_memories([persist.memory_id])
            mesh.relay.drop([each for each in known if each != persist.diff_id])
        return True

    async def _undo(self, persist: Persist, refusal: Refusal) -> None:
        """After a refused commit, drop the cached diff and report the refusal to the walk."""
        mesh = self.mesh
        mesh.relay.drop([persist.diff_id])
        effects = mesh.walk.handle(PersistRefused(persist, refusal), mesh.now())
        await self._run(effects, None, None)

    def _send_ack(self, ack: SendAck) -> None:
        channel = self.mesh.channel(ack.peer)
        if channel is not None:
            self.mesh.post(ack.peer, Ack(ack.diff_id, ack.status, ack.reason, channel.peer_nonce))

    @asynccontextmanager
    async def _locked(self, diff_id: bytes) -> AsyncIterator[None]:
        lock, users = self._locks.get(diff_id, (trio.Lock(), 0))
        self._locks[diff_id] = (lock, users + 1)
        try:
            async with lock:
                yield
        finally:
            lock, users = self._locks[diff_id]
            if users == 1:
                del self._locks[diff_id]
            else:
                self._locks[diff_id] = (lock, users - 1)


def _inbound_of(signed: diffs.SignedDiff) -> Inbound:
    record = records.decode_diff(signed.body)
    return Inbound(
        diff_id=signed.diff_id,
        body=signed.body,
        sig=signed.sig,
        record=record,
        q=from_q8(signed.q8),  # the vector quantised to int8
        vector=records.vector(record),
    )


async def _persist_own(tx: Tx, mesh: GossipContext, inbound: Inbound, persist: Persist) -> None:
    """Run a walk's `Persist` for a diff of this node, unless its memory is deleted for good.

    The memory's row is locked first, so a concurrent deletion either sees the new holders or has
    already removed the row.
    """
    rows = await memories.by_ids(tx, [persist.memory_id], lock=True)
    if not rows:
        raise Tombstoned()
    if rows[0].hlc != inbound.hlc:
        raise Outdated()
    await check_not_deleted(tx, mesh, inbound)
    await save_seen(tx, persist.seen)
    await record_intents(tx, mesh, inbound, persist)


async def _record_delivery(tx: Tx, mesh: GossipContext, effect: RecordDelivery) -> bool:
    """Append the delivery row and update the holder; False when the status changes nothing."""
    last = await deliveries.last_to_peer(tx, effect.diff_id, effect.peer)
    if last is None:
        return False
    memory_id, project_id, before, version = last
    if before == effect.status:
        return False
    if before not in UNANSWERED and (before in KEPT or effect.status not in KEPT):
        return False
    await deliveries.record(
        tx,
        diff_id=effect.diff_id,
        memory_id=memory_id,
        project_id=project_id,
        recipient=effect.peer,
        to_agent=False,
        status=effect.status,
        now=mesh.node.wall(),
    )
    if effect.status in KEPT:
        await deliveries.set_holder_state(tx, memory_id, effect.peer, "stored")
    elif effect.status == "refused" or (effect.status == "relayed" and before == "served"):
        await deliveries.set_holder_state(tx, memory_id, effect.peer, "none")
    if (
        before == "served"
        and version is not None
        and (effect.status != "refused" or effect.reason in FINAL_REFUSALS)
    ):
        await outbox.mark_revised(
            tx, effect.peer, memory_id, clock.to_bytes(version), mesh.node.wall()
        )
    return True


def _relayed(mesh: GossipContext, inbound: Inbound) -> RelayedDiff:
    return RelayedDiff(
        diff_id=inbound.diff_id,
        memory_id=inbound.record.memory,
        agent_id=inbound.record.agent,
        agent_handle=mesh.node.handle(Scope(ScopeKind.AGENT, inbound.record.agent)),  # keyed hash
        project_id=inbound.record.project,
        body=inbound.body,
        sig=inbound.sig,
        user_id=or_none(inbound.record.meta.user_id),
    )


def _expires_ms(hlc: int, ttl_ms: int) -> int:
    return clock.millis(hlc) + ttl_ms

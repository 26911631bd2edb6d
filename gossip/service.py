"""The gossip service of a node: listener, dialer, pings, profiles, walks and their timers.

`run` reports that it has started once the listener is bound. A failed iteration of a periodic task
is logged and retried; an error caused by a peer closes only the link to that peer.
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import partial

import trio

from gossip.cores.limits import PeerGrade
from gossip.cores.liveness import Unreachable
from gossip.cores.moment import Moment
from gossip.cores.quarantine import ClockJump, QuarantineCause, QuarantineTick
from gossip.drivers import peer_session
from gossip.drivers.copies import diff_signing
from gossip.drivers.copies.relay_cache import RelayCache
from gossip.drivers.deletions.quarantine_driver import quarantine_key
from gossip.drivers.deletions.stall_watch import StallWatch
from gossip.drivers.interests.profile_exchange import ProfileChecks
from gossip.drivers.links.dialer import Dialer
from gossip.drivers.links.relay_dialer import RelayDialer
from gossip.drivers.links.transport import serve
from gossip.drivers.members import membership
from gossip.drivers.members.overlay_driver import OverlayDriver
from gossip.drivers.members.roster_exchange import Contacts
from gossip.drivers.members.strangers import FirstContacts
from gossip.gossip_context import GossipContext
from gossip.replica import Replica
from storage.model import ProjectId, Scope, ScopeKind
from storage.postgres.pool import Tx
from storage.rows.deletion import tombstones
from storage.rows.local import node_state

log = logging.getLogger(__name__)

TICK_S = 0.25
RESTING_TICK_S = 0.5
"""The failure detector goes on while the node rests."""
PROFILE_S = 5.0
REAPPLY_S = 1.0
SWEEP_S = 1.0
COPIES_S = 0.5
SWEEP_PAGE = 1_000
"""Tombstones that are read per batch."""


async def run(
    mesh: GossipContext,
    *,
    down_ms: int,
    task_status: trio.TaskStatus[tuple[str, ...]] = trio.TASK_STATUS_IGNORED,
) -> None:
    """Gossip until cancelled; `task_status` receives the bound addresses, if any.

    `down_ms` is how long the node was stopped. Raises StartRefused when an address is taken.
    """
    await mesh.replica.db.transact(node_state.number_from_time, mesh.replica.now().wall_ms)
    await mesh.membership.admit()
    await mesh.positions.load()
    await mesh.roster_exchange.load()
    await mesh.profile_exchange.load()
    await mesh.profile_exchange.publish()
    await mesh.quarantine.start(mesh.replica.access.current.projects, down_ms)
    mesh.agreement.update()
    sweep = RelaySweep(mesh.replica, mesh.relay, await mesh.replica.db.read(tombstones.last_seq))
    ticks = Ticks(mesh, mesh.replica.now())
    handler = partial(peer_session.handle, mesh)
    relayed = RelayDialer(
        mesh.replica,
        mesh.members,
        mesh.relays,
        handler,
        lambda peer: mesh.replica.grade(peer) is PeerGrade.DISCONNECT,
        lambda peer: mesh.detector.update(Unreachable(peer)),
        mesh.rng,
    )
    network = mesh.replica, mesh.links, mesh.members
    dialer = Dialer(*network, mesh.detector, mesh.rng)
    strangers = FirstContacts(*network, mesh.hellos, mesh.roster_exchange)
    contacts = Contacts(*network)
    async with trio.open_nursery() as nursery:

        async def listen(address: str) -> None:
            mesh.links.bound = await nursery.start(serve, address, mesh.links, handler)

        overlay = OverlayDriver(
            *network, mesh.relays, mesh.detector, mesh.presences, mesh.profile_exchange, nursery
        )
        await overlay.tick()  # chooses the links before the first one opens
        mesh.links.first_contact = strangers.serve
        mesh.links.listen = listen
        if mesh.replica.settings.listen is not None:
            await listen(mesh.replica.settings.listen)
        await mesh.roster_exchange.publish()
        nursery.start_soon(_every, mesh, "revocation", REAPPLY_S, strangers.ask_if_removed)
        nursery.start_soon(_every, mesh, "contacts", PROFILE_S, contacts.save_if_due)
        nursery.start_soon(contacts.save_at_stop)
        nursery.start_soon(_every, mesh, "tick", TICK_S, ticks.run, 2 * RESTING_TICK_S)
        nursery.start_soon(_every, mesh, "links", TICK_S, overlay.tick, RESTING_TICK_S)
        nursery.start_soon(_every, mesh, "profile", PROFILE_S, Refresh(mesh).run)
        nursery.start_soon(_every, mesh, "sweep", SWEEP_S, sweep.run)
        nursery.start_soon(_every, mesh, "access", REAPPLY_S, partial(reapply_access, mesh))
        nursery.start_soon(_every, mesh, "copies", COPIES_S, mesh.second_copies.run)
        nursery.start_soon(StallWatch(mesh.replica, mesh.repair_due).run)
        nursery.start_soon(dialer.run, handler)
        nursery.start_soon(relayed.run)
        nursery.start_soon(mesh.outbox.run)
        nursery.start_soon(mesh.outbox.acks.run)
        nursery.start_soon(mesh.walks.outcomes.run)
        nursery.start_soon(_sign_for_new_model, mesh)
        nursery.start_soon(mesh.walk_starts.run, mesh.cards.issue_missing)
        task_status.started(mesh.links.bound)


async def quarantine_content(tx: Tx, project_id: ProjectId) -> None:
    """Quarantine a newly joined project: no content is exchanged until its tombstones arrive."""
    key = quarantine_key(project_id)
    if await node_state.get(tx, key) != QuarantineCause.WENT_BACK.value.encode():
        await node_state.put(tx, key, QuarantineCause.JOINED.value.encode())


async def projects_changed(mesh: GossipContext) -> None:
    """Apply the access lists after this node created, joined or changed a project."""
    await mesh.membership.projects_changed()
    mesh.agreement.update()
    await mesh.roster_exchange.publish()
    if mesh.replica.settings.keep_all:  # such a node has a profile before it has an agent
        await mesh.profile_exchange.publish()


async def reapply_access(mesh: GossipContext) -> None:
    """Apply the stored access lists and cards if a change was cancelled or failed midway.

    A card is a signed record of an agent's public key and of the node that hosts the agent.
    """
    if mesh.replica.access.unapplied:
        mesh.replica.access.unapplied = False
        with mesh.replica.access.changing():
            await projects_changed(mesh)
            await mesh.replica.hooks.agents_taken()  # agents of this node may have moved to another


@dataclass(slots=True)
class Ticks:
    """Periodic work, every 250 ms; a late tick indicates a clock jump or a suspended process."""

    mesh: GossipContext
    last: Moment
    had_projects: bool = True  # else the last pause may have been a long one

    async def run(self) -> None:
        """Check clocks, quarantines and invalid digests, then run the timers of walks."""
        mesh = self.mesh
        now = self.mesh.replica.now()
        waited = now.mono_ms - self.last.mono_ms
        jump = now.wall_ms - self.last.wall_ms - waited
        self.last = now
        mesh.replica.quarantines.handle_all(ClockJump(jump), now)
        was_due = self.had_projects
        self.had_projects = bool(mesh.replica.access.current.projects)
        if was_due and waited > mesh.replica.settings.quarantine.down_s * 1000:
            log.warning("the process was suspended for %d s", waited // 1000)
            await mesh.quarantine.start(mesh.replica.access.current.projects, waited)
            mesh.members.overlay.visit_all()
            mesh.repair_due.notify()
        linked = frozenset(channel.peer_id for channel in mesh.links.live())
        mesh.replica.quarantines.handle_all(QuarantineTick(linked), now)
        mesh.agreement.update()
        mesh.own_digests.send_invalidations(mesh.replica.node, mesh.members)
        await mesh.quarantine.save()
        await mesh.detector.save()
        await mesh.walks.run_timers()


@dataclass(slots=True)
class RelaySweep:
    """Evicts deleted memories from the relay cache, reading tombstones by sequence number.

    The cache keeps diffs for forwarding. It identifies a memory by its id and its agent's handle, a
    keyed hash of the agent's id.
    """

    replica: Replica
    relay: RelayCache
    seq: int  # sequence number of the last tombstone that was applied
    writes: int = -1  # the version of the table before the last run

    async def run(self) -> None:
        """Apply all tombstones since the last run."""
        replica = self.replica
        writes = replica.db.changes.version("tombstones")
        if writes == self.writes:
            return
        while page := await replica.db.read_committed(tombstones.after, self.seq, SWEEP_PAGE):
            self.relay.drop_memories(
                [
                    (memory_id, handle or replica.node.handle(Scope(ScopeKind.AGENT, agent or b"")))
                    for _, memory_id, handle, agent in page
                ]
            )
            self.seq = page[-1][0]
        self.writes = writes


class Refresh:
    """Keeps this node's records, profiles and links current; every 5 s."""

    def __init__(self, mesh: GossipContext) -> None:
        self._mesh = mesh
        self._profiles = ProfileChecks(mesh.replica, mesh.profile_exchange)
        self._released_for = -1

    async def run(self) -> None:
        """Runs no query while nothing has changed."""
        mesh = self._mesh
        await mesh.roster_exchange.publish()
        await self._profiles.run()
        for channel in mesh.links.live():
            await mesh.membership.close_outdated(channel)
        version = mesh.replica.db.changes.version("outbox", "erasure_recipients")
        if version != self._released_for and membership.retired(mesh.replica):
            await mesh.membership.release_retired()
            self._released_for = version + 1  # releasing is a write, too


async def _sign_for_new_model(mesh: GossipContext) -> None:
    """Runs once after each start, and again after a failure."""
    while True:
        is_done = False
        with mesh.replica.node.health.attempt("gossip.signing"):
            await diff_signing.sign_for_new_model(mesh.replica)
            is_done = True
        if is_done:
            return
        await trio.sleep(PROFILE_S)


async def _every(
    mesh: GossipContext,
    name: str,
    seconds: float,
    work: Callable[[], Awaitable[None]],
    resting_s: float = PROFILE_S,
) -> None:
    while True:
        with mesh.replica.node.health.attempt(f"gossip.{name}"):
            await work()
        await mesh.replica.pause(seconds, resting_s)

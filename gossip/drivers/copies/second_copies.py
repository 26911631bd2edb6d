"""Gives other members a copy of each shared memory of this node that too few of them want.

Without it, a memory on a subject of its own would exist on one laptop only. It searches the rows
rather than following walks, so it also covers what was written offline, and holders that have left.
Memories of end users are included only among nodes with `gossip.keep_users`.
"""

from __future__ import annotations

import logging
from collections import defaultdict
from collections.abc import Hashable, Sequence
from dataclasses import dataclass, field
from typing import Final

import trio

from gossip.cores.affinity import quantise_stored
from gossip.cores.placement import Keeper, second_holders
from gossip.cores.traits import Traits
from gossip.drivers.copies import repair
from gossip.drivers.copies.diff_signing import sign_again
from gossip.drivers.copies.walk_driver import WalkDriver
from gossip.drivers.links.channel import LinkError
from gossip.drivers.members.card_exchange import CardExchange
from gossip.members import Members
from gossip.replica import Replica
from gossip.wire.field_limits import IDS_PER_FETCH
from storage.model import MemoryId, NodeId, ProjectId
from storage.rows.memory import memories
from storage.rows.mesh import scarce_memories
from storage.rows.mesh.scarce_memories import ScarceMemory

log = logging.getLogger(__name__)

RETRY_MS: Final = 30_000
"""How long a member has to confirm a copy before another attempt."""
SEARCH_SHARE: Final = 0.02
"""Share of the time that searches may take."""
PAUSE_S: Final = 0.2
"""Pause after a batch of copies, so that they leave room on the links."""
FLUSH_S: Final = 2.0


@dataclass(eq=False)
class SecondCopies:
    """Runs no query while no memory, holder or link has changed."""

    replica: Replica
    members: Members
    cards: CardExchange
    walks: WalkDriver
    _searched_for: Hashable = field(default=None, init=False)
    _next_ms: int = field(default=0, init=False)
    _retry_ms: int | None = field(default=None, init=False)
    _asked: dict[MemoryId, dict[NodeId, int]] = field(default_factory=dict, init=False)
    """When members were asked to keep the memories that still have too few holders."""
    _alone_ms: dict[MemoryId, int] = field(default_factory=dict, init=False)
    """Since when no member has confirmed a memory, although some were there to take it."""
    _is_hurried: bool = field(default=False, init=False)

    def hurry(self) -> None:
        """Place each memory that has no holder now, without waiting for walks or repair."""
        self._is_hurried = True

    async def run(self) -> None:
        """Search if it is due, and send what is missing."""
        replica = self.replica
        mono = self.replica.mono_ms()
        least = replica.settings.min_copies
        is_due = self._is_hurried or (mono >= self._next_ms and not self.walks.backlog())
        if not least or not is_due:
            return
        keepers = {each: self._keepers(each) for each in sorted(replica.access.current.projects)}
        present = tuple(
            (one.peer, one.takes_any, one.profile is not None and one.profile.keeps_users)
            for each in keepers.values()
            for one in each
        )
        writes = replica.db.changes.version("diffs", "holders")
        inputs = least, replica.settings.keep_users, present, self._is_hurried, writes
        if inputs == self._searched_for and (self._retry_ms is None or mono < self._retry_ms):
            return
        self._retry_ms = None
        self._next_ms = mono
        seen: set[MemoryId] = set()
        for project, found in keepers.items():
            seen |= await self._search(project, found, least)
        self._asked = {key: each for key, each in self._asked.items() if key in seen}
        self._alone_ms = {key: each for key, each in self._alone_ms.items() if key in seen}
        self._searched_for = inputs

    def _keepers(self, project: ProjectId) -> list[Keeper]:
        replica = self.replica
        members = self.members
        found = []
        for peer in sorted(members.of(project) & members.liveness.live()):
            profile = replica.profiles.get(peer, project)
            channel = members.channel(peer)
            if not members.is_expected(peer) or (profile and profile.model != replica.model):
                continue
            takes_any = (
                channel is not None
                and replica.model[:64] in channel.hello.models
                and project in channel.shared_projects
                and not members.peers[peer].quarantined
                and replica.quarantines.may_send_to(project, peer)
            )
            found.append(Keeper(peer, profile, bool(members.addresses(peer)), takes_any))
        return found

    async def _search(
        self, project: ProjectId, keepers: Sequence[Keeper], least: int
    ) -> set[MemoryId]:
        """Place the memories of a project that have too few holders; returns their ids."""
        replica = self.replica
        after = b""
        linked = [each.peer for each in keepers if each.takes_any]
        seen: set[MemoryId] = set()
        while linked:
            begun = replica.mono_ms()
            page, last = await replica.db.read_committed(
                scarce_memories.page,
                project,
                replica.node.node_id,
                self.members.of(project),
                linked=linked,
                least=least,
                with_users=replica.settings.keep_users,
                model=replica.model,
                now=replica.node.wall(),
                after=after,
            )
            due = [(each, peers) for each in page if (peers := self._choose(each, keepers, least))]
            self._next_ms += round((replica.mono_ms() - begun) / SEARCH_SHARE)
            seen |= {each.memory_id for each in page}
            for start in range(0, len(due), IDS_PER_FETCH):
                await self._send(project, due[start : start + IDS_PER_FETCH])
            if last is None:
                break
            after = last
        return seen

    def _choose(self, memory: ScarceMemory, keepers: Sequence[Keeper], least: int) -> list[NodeId]:
        """The members to ask now. One that has not answered in time is tried after the others."""
        mono = self.replica.mono_ms()
        if memory.of_user:
            keepers = [each for each in keepers if each.profile and each.profile.keeps_users]
            if not keepers:
                return []
        asked = self._asked.get(memory.memory_id, {})
        awaited = {peer for peer, at_ms in asked.items() if mono - at_ms < RETRY_MS}
        failed = asked.keys() - awaited - memory.holders
        untried = [each for each in keepers if each.peer not in failed]
        if any(each.takes_any and each.peer not in memory.holders for each in untried):
            keepers = untried
        is_overdue = False
        if not memory.holders:  # then even an ack may have been lost
            alone_ms = mono - self._alone_ms.setdefault(memory.memory_id, mono)
            is_overdue = self._is_hurried or alone_ms >= RETRY_MS
        q = quantise_stored(memory.vector)
        traits = Traits(memory.of_user, memory.is_binding)
        holders = memory.holders | awaited
        chosen = second_holders(q, keepers, holders, least, traits, trust_wants=not is_overdue)
        if chosen or awaited - memory.holders or not memory.holders:
            self._retry_ms = mono + RETRY_MS
        return chosen

    async def _send(
        self, project: ProjectId, due: Sequence[tuple[ScarceMemory, Sequence[NodeId]]]
    ) -> None:
        replica = self.replica
        await self.cards.issue_missing({(memory.agent_id, project) for memory, _ in due})
        if expired := [memory.memory_id for memory, _ in due if memory.diff_id is None]:
            stored = await replica.db.read(memories.with_vectors, expired, replica.model)
            await replica.db.transact(sign_again, replica, stored)  # the next search sends these
        by_peer: defaultdict[NodeId, list[bytes]] = defaultdict(list)
        for memory, peers in due:
            if memory.diff_id is not None:
                for peer in peers:
                    by_peer[peer].append(memory.diff_id)
                    self._asked.setdefault(memory.memory_id, {})[peer] = replica.mono_ms()
        for peer, ids in by_peer.items():
            channel = self.members.channel(peer)
            queue = self.members.peers[peer].queue
            if channel is not None and queue is not None:
                try:
                    with trio.move_on_after(FLUSH_S):  # it never ends if the link does
                        await queue.flush()  # the cards that verify the copies go first
                    await repair.ask_to_keep(replica, channel, ids)
                except LinkError as error:
                    log.debug("second copies were not sent: %s", error)
        await trio.sleep(PAUSE_S)

"""This node's digests, which peers pull to decide whether to query it.

A digest is built from the rows when a peer pulls it, and is cached. It becomes invalid (void) as
soon as a memory in it is deleted, hidden or changed, or expires; the peers that have it are
notified within a second. New memories are added when they reach 5 % of all, or after 10 min.

It describes this node's own memories, and its share of the copies whose homes are absent. Copies of
present members would only blur it, since these describe their memories themselves.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable
from dataclasses import dataclass, field
from datetime import datetime
from itertools import compress
from typing import Final

import numpy as np
import trio

from gossip.audience import Audience
from gossip.cores import digest
from gossip.cores.digest import DigestHead, DigestRow
from gossip.cores.placement import should_describe
from gossip.members import Members
from gossip.replica import Replica
from gossip.wire.messages import DigestMsg
from storage.local_node import LocalNode
from storage.model import Hlc, Memory, MemoryId, NodeId, ProjectId, Visibility
from storage.rows.mesh import shared_rows
from storage.rows.mesh.shared_rows import DescribedMemory

NEW_SHARE: Final = 0.05
"""Fraction of new memories that triggers a rebuild of the digest."""
LATEST_MS: Final = 600_000
"""After this time a single new memory triggers a rebuild."""
PAUSE: Final = 10
"""Pause between builds, in multiples of the build time; limits them to 10 % of a core."""


@dataclass(slots=True)
class _Built:
    """A signed digest, and the state needed to invalidate it."""

    message: DigestMsg
    versions: dict[MemoryId, Hlc]
    """The memories in it."""
    expires_at: datetime | None
    """When the first of them expires."""
    built_ms: int
    new: int = 0
    """Number of memories published to peers since the build began."""
    absent: frozenset[NodeId] = frozenset()
    """The homes whose copies it may describe."""
    has_copies: bool = False
    """Whether this node has any copy in the project; if not, absences change nothing."""

    def is_current(self, mono_ms: int) -> bool:
        late = mono_ms - self.built_ms >= LATEST_MS
        return not self.new or (self.new < NEW_SHARE * len(self.versions) and not late)


@dataclass(slots=True)
class OwnDigests:
    """This node's digests by project. Used from the trio thread."""

    in_use: bool = False
    """Whether a peer ever pulled a digest; until then, changes need not be reported here."""
    audience: Audience | None = None
    """Says who is absent; without it, no copies are described."""
    _built: dict[ProjectId, _Built] = field(default_factory=dict)
    _peers: defaultdict[ProjectId, set[NodeId]] = field(default_factory=lambda: defaultdict(set))
    """Peers that have the digest."""
    _unnotified: set[tuple[ProjectId, NodeId]] = field(default_factory=set)
    """Peers that must be notified that their digest is invalid."""
    _locks: defaultdict[ProjectId, trio.Lock] = field(
        default_factory=lambda: defaultdict(trio.Lock)
    )
    _next_ms: dict[ProjectId, int] = field(default_factory=dict)
    """When a digest may be built again."""
    _changed: dict[MemoryId, tuple[ProjectId, Hlc] | None] = field(default_factory=dict)
    """Project and version of memories that changed while a digest is being built; None: gone."""
    _building: int = 0
    _drops: int = 0

    # Local changes

    def stored(self, rows: Iterable[Memory], node_id: NodeId) -> None:
        """Account for memories that were stored, changed or reloaded; call it after the commit."""
        for row in rows:
            if row.project_id is None or row.user_id is not None:
                continue
            version = row.hlc if row.is_shared else None
            if self._building:
                self._changed[row.id] = None if version is None else (row.project_id, version)
            built = self._built.get(row.project_id)
            if built is None:
                continue
            built.has_copies |= row.origin_node != node_id
            if row.id in built.versions:
                if built.versions[row.id] != version:
                    self._void(row.project_id)
            elif version is not None and row.visibility is Visibility.GLOBAL:  # not private
                built.new += row.origin_node == node_id or row.origin_node in built.absent

    def removed(self, ids: Collection[MemoryId]) -> None:
        """Invalidate digests with these deleted, hidden or changed memories, after the commit."""
        if self._building:
            self._changed |= dict.fromkeys(ids)
        for project, built in [*self._built.items()]:
            if not built.versions.keys().isdisjoint(ids):
                self._void(project)

    def drop(self) -> None:
        """Invalidate all digests, also those that are being built."""
        self._drops += 1
        for project in [*self._built]:
            self._void(project)

    def _void(self, project: ProjectId) -> None:
        del self._built[project]
        self._unnotified |= {(project, peer) for peer in self._peers.pop(project, ())}

    def described(self) -> dict[ProjectId, Collection[MemoryId]]:
        """The memories in the digest of each project."""
        return {project: built.versions.keys() for project, built in [*self._built.items()]}

    def holding(self, ids: Collection[MemoryId]) -> list[ProjectId]:
        """Projects whose digest describes any of these memories."""
        return [
            project
            for project, built in [*self._built.items()]
            if not built.versions.keys().isdisjoint(ids)
        ]

    # Messages to peers

    def send_invalidations(self, node: LocalNode, members: Members) -> None:
        """Invalidate digests after an expiry or a change of absences, and notify their peers.

        Called four times a second. A peer whose link ended has dropped the digest.
        """
        now = node.wall()
        for project, built in [*self._built.items()]:
            has_expired = built.expires_at is not None and built.expires_at <= now
            if has_expired or (built.has_copies and built.absent != self._absent(project)):
                self._void(project)
        for project, peer in [*self._unnotified]:
            notice = DigestMsg(project, node.clock.now(), b"", b"")
            if members.channel(peer) is None or members.post(peer, notice):
                self._unnotified.discard((project, peer))

    async def pull(
        self, replica: Replica, peer: NodeId, project: ProjectId, known: Hlc
    ) -> DigestMsg:
        """The answer to a peer of the project that has the version `known`, 0 for none.

        Builds the digest if need be, which takes about 0.1 s for 450 memories.
        """
        async with self._locks[project]:
            built = self._built.get(project)
            if built is not None and not built.is_current(replica.mono_ms()):
                built = None
            while built is None:  # memories shared meanwhile wait for the next pull
                await trio.sleep(max(0, self._next_ms.get(project, 0) - replica.mono_ms()) / 1_000)
                built = await self._build(replica, project)
        self._peers[project].add(peer)
        self._unnotified.discard((project, peer))
        if built.message.version == known:
            return DigestMsg(project, known, b"", b"")
        return built.message

    def _absent(self, project: ProjectId) -> frozenset[NodeId]:
        return self.audience.absent_homes(project) if self.audience else frozenset()

    async def _copies(
        self, replica: Replica, project: ProjectId, absent: Collection[NodeId]
    ) -> tuple[bool, list[DescribedMemory]]:
        """Whether this node has copies in a project, and those that it describes."""
        if self.audience is None or project not in replica.access.current.projects:
            return False, []
        access = replica.access.current.projects[project]
        own = replica.node.node_id
        homes = {
            agent: one.home_node for agent, one in access.cards.items() if one.home_node != own
        }
        if not await replica.db.read(shared_rows.count_copies, project, homes, 1):
            return False, []
        agents = [agent for agent, home in homes.items() if home in absent]
        rows = await replica.db.read(
            shared_rows.described_copies, project, own, replica.model, replica.node.wall(), agents
        )
        chosen = await trio.to_thread.run_sync(
            should_describe,
            replica.own_profile(project),
            self.audience.describers(project),
            np.array([row.vector for row in rows], np.float32),
        )
        return True, list(compress(rows, chosen))

    async def _build(self, replica: Replica, project: ProjectId) -> _Built | None:
        """A new digest; None when a memory in it changed meanwhile."""
        started = replica.mono_ms()
        drops = self._drops
        self.in_use = True
        self._building += 1
        try:
            version = replica.node.clock.now()
            now = replica.node.wall()
            rows = await replica.db.read(
                shared_rows.described, project, replica.node.node_id, replica.model, now
            )
            absent = self._absent(project)
            has_copies, copies = await self._copies(replica, project, absent)
            rows += copies
            head = DigestHead(replica.node.node_id, project, replica.model, version)
            # The key for hashing words, derived from a secret that all nodes of the mesh share.
            key = digest.digest_key(replica.node.scopes.handle_key, project)
            body = await trio.to_thread.run_sync(
                digest.build,
                [DigestRow(row.vector, row.text) for row in rows],
                head,
                key,
                replica.ask.digest_kib << 10,  # `ask`: the settings of queries to peers
            )
            versions = {row.memory_id: row.version for row in rows}
            is_stale = drops != self._drops or any(
                one in versions and (project, versions[one]) != changed
                for one, changed in self._changed.items()
            )
            new = sum(
                one not in versions and changed is not None and changed[0] == project
                for one, changed in self._changed.items()
            )
        finally:
            self._building -= 1
            if not self._building:
                self._changed.clear()
            ended = replica.mono_ms()
            self._next_ms[project] = ended + PAUSE * (ended - started)
        if is_stale:
            return None
        signature = digest.sign(replica.node.identity.private_key, body)
        expiries = [row.expires_at for row in rows if row.expires_at is not None]
        built = _Built(
            message=DigestMsg(project, version, body, signature),
            versions=versions,
            expires_at=min(expiries, default=None),
            built_ms=started,
            new=new,
            absent=absent,
            has_copies=has_copies or new > 0,  # a memory that arrived meanwhile may be a copy
        )
        self._built[project] = built
        return built

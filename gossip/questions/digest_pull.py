"""A cache of the members' digests, pulled on demand when this node queries a project.

A digest stays in memory until the connection to its node closes or that node invalidates it.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import dataclass, field
from typing import Final

import trio

from gossip.cores.digest import decode_signed
from gossip.cores.member_choice import KnownDigests
from gossip.drivers.links.channel import PeerChannel
from gossip.members import Members, mono_ms
from gossip.replica import Replica
from gossip.wire.messages import DigestMsg, DigestPull
from storage.errors import InvalidInput
from storage.identity import clock
from storage.identity.clock import ObserveResult
from storage.identity.record_verification import fence_home
from storage.identity.records import FenceBody, SelectionFence, TombstoneBody, UserFence
from storage.local_node import Notifier
from storage.model import Hlc, NodeId, ProjectId

AGAIN_MS: Final = 60_000
"""Age at which a cached digest is pulled again."""


@dataclass(slots=True)
class MemberDigests:
    """The cached digests of peers. Used from the trio thread."""

    known: KnownDigests = field(default_factory=KnownDigests)
    pulled_ms: dict[tuple[NodeId, ProjectId], int] = field(default_factory=dict)
    """When each digest was last requested; has an entry for every cached digest."""
    mono_ms: Callable[[], int] = mono_ms
    _waited_ms: dict[tuple[NodeId, ProjectId], int] = field(default_factory=dict)
    """When a query last waited for a digest."""
    _unanswered: set[tuple[NodeId, ProjectId]] = field(default_factory=set)
    _arrived: Notifier = field(default_factory=Notifier)

    async def refresh(
        self,
        members: Members,
        project: ProjectId,
        wanted: Collection[NodeId],
        until: float,
        *,
        again_ms: int = AGAIN_MS,
    ) -> bool:
        """Pull digests that are missing or `again_ms` old; returns whether any were requested.

        Waits until the trio time `until` for missing digests, at most once a minute per member:
        one that keeps invalidating its digest must not delay every query. With `again_ms` below
        AGAIN_MS it also waits for the refresh of cached digests.
        """
        mono = self.mono_ms()
        missing = set()
        asked = False
        for member in wanted:
            key = member, project
            if key in self.pulled_ms and mono - self.pulled_ms[key] < again_ms:
                continue
            version = self.known.version(member, project)
            if members.post(member, DigestPull(project, version or 0)):
                asked = True
                self.pulled_ms[key] = mono
                self._unanswered.add(key)
                if version is not None:
                    missing |= {key} if again_ms < AGAIN_MS else set()
                elif mono - self._waited_ms.get(key, -AGAIN_MS) >= AGAIN_MS:
                    self._waited_ms[key] = mono
                    missing.add(key)
        with trio.move_on_at(until):
            while missing & self._unanswered:
                await self._arrived.event.wait()
        return asked

    def receive(self, replica: Replica, channel: PeerChannel, message: DigestMsg) -> None:
        """Handle the reply to a pull, or the invalidation of a digest."""
        key = peer, project = channel.peer_id, message.project
        entry = replica.access.current.nodes().get(peer)
        if entry is None or project not in channel.shared_projects or key not in self.pulled_ms:
            return
        known = self.known.version(peer, project)
        if message.body and key not in self._unanswered:
            return
        if message.body:
            try:
                digest = decode_signed(message.body, message.sig, peer, entry.public_key)
                if digest.head.project != project or digest.head.version != message.version:
                    raise InvalidInput("a digest of something else")
                if replica.node.clock.observe(message.version) is ObserveResult.REFUSED:
                    raise InvalidInput("a digest of the future")
                self.known.accept(digest)
            except InvalidInput:
                replica.hooks.count("refused_total", "digest")
        elif message.version != known:
            self.known.forget(peer, project)
            if message.version:
                self.pulled_ms[key] = self.mono_ms() - AGAIN_MS
                return
        self._unanswered.discard(key)
        self._arrived.notify()

    def after_fence(self, replica: Replica, fence: FenceBody | SelectionFence | UserFence) -> None:
        """Drop the digests outdated by a verified fence, the signed record of an erasure.

        It erases selected memories, a project, or an agent, whose `home` is the node that hosts it.
        The node named as `origin` alone proves nothing.
        """
        stamp = clock.from_bytes(fence.hlc)
        if isinstance(fence, SelectionFence):  # signed by its origin
            self.forget_older(replica, fence.origin, stamp)
        elif isinstance(fence, UserFence):
            for project in fence.projects:
                self.forget(fence.origin, project)
        elif fence.key is None:  # signed by an owner of this one project
            self.forget(fence.origin, fence.projects[0])
        elif (home := fence_home(fence, replica.access.current)) is not None:
            self.forget_older(replica, home, stamp)

    def after_tombstone(self, replica: Replica, body: TombstoneBody) -> None:
        """Drop the older digests of the node that wrote the memory of a verified tombstone.

        The agent's signed identity record (card) must name that node as its host.
        """
        project = replica.access.current.projects.get(body.project)
        card = project.cards_by_handle.get(body.agent) if project else None
        if card is not None and card.home_node == body.home:
            self.forget_older(replica, body.home, clock.from_bytes(body.hlc))

    def forget_older(self, replica: Replica, home: NodeId, stamp: Hlc) -> None:
        """Drop digests of node `home` that predate its deletion at `stamp`, to be pulled again."""
        if self.known.forget_older(home, clock.bounded(stamp, clock.wall_ms(replica.node.wall))):
            for key in self.pulled_ms:
                if key[0] == home:
                    self.pulled_ms[key] = self.mono_ms() - AGAIN_MS

    def forget(self, peer: NodeId, project: ProjectId | None = None) -> None:
        """Drop the digest of a peer in a project, or in all. May be called from any thread."""
        self.known.forget(peer, project)
        for key in [*self.pulled_ms]:
            if key[0] == peer and project in (None, key[1]):
                self.pulled_ms.pop(key, None)
                self._unanswered.discard(key)

    def link_down(self, peer: NodeId) -> None:
        """Drop the digests of a peer, and stop waiting for them."""
        self.forget(peer)
        self._arrived.notify()

    def drop_non_members(self, members: Members) -> None:
        """Drop the digests of nodes that left a project, and of projects that this node left."""
        for peer, project in [*self.pulled_ms]:
            if peer not in members.of(project):
                self.forget(peer, project)

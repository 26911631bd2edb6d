"""Applies the access lists, which say who is a member of a project."""

from __future__ import annotations

import logging
from collections.abc import Callable
from dataclasses import dataclass, field

import trio

from erasure import receipts
from gossip.cores.liveness import PeerState
from gossip.cores.quarantine import MemberChanged, MemberRemoved
from gossip.drivers.deletions.quarantine_driver import QuarantineDriver
from gossip.drivers.links.channel import LinkClosed, LinkError, PeerChannel
from gossip.drivers.links.hellos import Hellos
from gossip.drivers.links.links import Links
from gossip.drivers.members.card_exchange import CardExchange
from gossip.members import Members
from gossip.questions.digest_pull import MemberDigests
from gossip.replica import Replica
from gossip.wire.messages import Acl, Removed
from storage.identity.access_list import ProjectAccess
from storage.local_node import Notifier
from storage.model import NodeId, ProjectId
from storage.postgres.pool import Tx
from storage.rows.deletion import erasures
from storage.rows.mesh import horizons, outbox, peers
from storage.signers import agent_cards

log = logging.getLogger(__name__)

TELL_S = 0.5
REDIAL_REASON = "projects_changed"
"""A link that this node closes for this reason is opened again with a new hello."""


@dataclass(eq=False)
class Membership:
    """Keeps member rows, pinned certificates and links in step with the access lists."""

    replica: Replica
    links: Links
    members: Members
    hellos: Hellos
    cards: CardExchange
    quarantine: QuarantineDriver
    digests: MemberDigests
    retry_unverified: Callable[[], None]
    outbox_due: Notifier
    on_removal: Callable[[NodeId], None]  # a node is no longer a member of any project
    _announced: dict[ProjectId, bytes] = field(default_factory=dict, init=False)  # list digests
    _releasing: trio.Lock = field(default_factory=trio.Lock, init=False)

    async def admit(self) -> None:
        """Update member rows, pinned certificates, liveness and links from the access lists.

        Links of removed nodes are closed. Hellos list the shared projects, so a link to a node that
        now shares an additional project is closed and dialled again. Idempotent.
        """
        replica = self.replica
        await replica.access.reload(replica.db)
        own = replica.node.node_id
        await replica.db.transact(_put_members, replica)
        await self._tell_removed()
        # Another call may have applied a newer list meanwhile, whose revocations must stay in
        # force. Projects may list older and newer certificates of the same node.
        pinned = [
            node.certificate
            for each in replica.access.current.projects.values()
            for node in each.nodes.values()
        ]
        now = replica.now()
        for node_id in self.links.replace_pinned(pinned):
            self.members.forget(node_id)
            self.on_removal(node_id)
        self.digests.drop_non_members(self.members)
        await self.cards.purge_homeless()
        await _decommission(replica)
        self.retry_unverified()
        dead = await replica.db.read(peers.dead_members)
        for node_id in replica.access.current.nodes().keys() - {own}:
            known = node_id in self.members.liveness
            self.members.liveness.add(
                node_id, now, PeerState.DEAD if node_id in dead else PeerState.SUSPECT
            )
            if not known and node_id not in dead:
                self.quarantine.member_changed(node_id, MemberChanged(node_id, alive=True))
        await self.release_retired()
        self._announce_acls()
        self.cards.announce()
        for channel in self.links.live():
            await self.close_outdated(channel)
        self.members.dial_due.notify()

    async def projects_changed(self) -> None:
        """`admit`, but first start the saved quarantines of new projects, before any link opens."""
        replica = self.replica
        known = await replica.access.reload(replica.db)
        new = [each for each in known.projects if each not in replica.quarantines]
        await self.quarantine.start(new, 0)
        await self.admit()

    async def record_hello(self, channel: PeerChannel) -> None:
        """Save the peer's hello and make its outbox rows due."""
        replica = self.replica
        await replica.db.transact(_record_contact, replica, channel)
        if channel.closed:  # the link that replaced it may have brought a newer state
            return
        peer = self.members.peers[channel.peer_id]
        peer.last_contact = replica.node.wall()
        peer.release = channel.hello.release
        peer.quarantined = channel.hello.quarantined
        self.outbox_due.notify()

    async def close_outdated(self, channel: PeerChannel) -> None:
        """Close a link whose hello lacks a shared project or a key rotation; it is redialled."""
        peer = channel.peer_id
        named = {each for each, *_ in channel.own.projects}
        lacks_project = not named.issuperset(self.hellos.named_projects(peer))
        is_rotated = self.links.roster.rotated_key is not None
        if lacks_project or is_rotated != channel.own.has_rotated_key:
            await channel.aclose(REDIAL_REASON)

    async def release_retired(self) -> None:
        """Stop waiting for removed nodes: for their acks and erasure receipts. Idempotent.

        Calls take turns, so that none returns while another is still closing an erasure.
        """
        replica = self.replica
        for project in replica.access.current.projects.values():
            for node_id in project.acl.retired:
                replica.quarantines.handle(
                    project.project_id, MemberRemoved(node_id), replica.now()
                )
        gone = retired(replica)
        if not gone:
            return
        async with self._releasing:
            await replica.db.transact(outbox.release, gone, replica.node.wall())
            for node_id in await replica.db.read(erasures.awaited_nodes, gone):
                await receipts.release_recipient(replica.erasure, node_id)

    def _announce_acls(self) -> None:
        """Announce access lists that changed since the last call to the linked members."""
        for project in self.replica.access.current.projects.values():
            if self._announced.get(project.project_id) != project.digest:
                self._announced[project.project_id] = project.digest
                for channel in self.links.live():
                    if channel.peer_id in project.nodes:
                        self.members.tell(channel.peer_id, announcement(project))

    async def _tell_removed(self) -> None:
        """Tell linked nodes that they were revoked, before their links are closed."""
        projects = self.replica.access.current.projects
        for channel in self.links.live():
            for project_id, *_ in channel.own.projects:
                if channel.peer_id in projects[project_id].acl.retired:
                    try:
                        with trio.move_on_after(TELL_S):
                            await channel.send(Removed(project_id))
                    except LinkError as error:  # it asks when its next dial is refused
                        log.debug("a node was not told of its revocation: %s", error)


def announcement(project: ProjectAccess) -> Acl:
    """The message that announces this node's version of a project's access list."""
    return Acl(project.project_id, project.acl.version, project.digest)


async def _decommission(replica: Replica) -> None:
    """Mark the nodes that an access list names as removed (`retired`) in the member rows."""
    for project in replica.access.current.projects.values():
        others = [each for each in project.acl.retired if each != replica.node.node_id]
        left = await replica.db.read(peers.members_among, project.project_id, others)
        if left:
            await replica.db.transact(peers.decommission, project.project_id, left)


def retired(replica: Replica) -> set[NodeId]:
    """Nodes that were removed from a project and belong to no other."""
    access = replica.access.current
    gone = {node_id for each in access.projects.values() for node_id in each.acl.retired}
    return gone - set(access.nodes())


async def _record_contact(tx: Tx, replica: Replica, channel: PeerChannel) -> None:
    if channel.peer_id not in replica.access.current.nodes():
        raise LinkClosed("not_admitted")
    await peers.set_status(tx, channel.peer_id, "alive")
    await outbox.make_due(tx, channel.peer_id, replica.node.wall())


async def _put_members(tx: Tx, replica: Replica) -> None:
    """Update member rows, reopened projects and missing cards from the access lists."""
    for project in replica.access.current.projects.values():
        await peers.put_members(tx, project.project_id, {*project.nodes, *project.acl.retired})
        await horizons.note_joined(tx, project.project_id, replica.now().wall_ms)
    await replica.node.scopes.follow_reopenings(tx, replica.access.current)
    await agent_cards.issue_missing(tx, replica.node)

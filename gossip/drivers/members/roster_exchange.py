"""Publishes this node's member records, exchanges those of others, and keeps them across restarts.

The records themselves are described in `gossip/cores/roster.py`.
"""

from __future__ import annotations

import logging
import socket
from collections.abc import Collection, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import Final

import msgspec
import trio
from msgspec import structs

from gossip.cores.limits import PeerEvent
from gossip.cores.roster import (
    DOMAIN_HOLDER,
    DOMAIN_MEMBER,
    Listed,
    MemberRecord,
    Roster,
    open_record,
)
from gossip.drivers.links.channel import PeerChannel
from gossip.drivers.links.links import Links
from gossip.drivers.links.own_addresses import own_addresses
from gossip.drivers.members import project_keys
from gossip.drivers.members.project_keys import ProjectKeyExchange
from gossip.members import Members
from gossip.replica import Replica
from gossip.settings import NAME_CHARS
from gossip.wire.codec import paginate
from gossip.wire.field_limits import CARDS_PER_PAGE
from gossip.wire.messages import KeyHandover, MemberRecords, Message, ProjectKeys, Removed
from storage.errors import InvalidInput, MnemeshError
from storage.identity import records
from storage.identity.access_list import AccessList, ProjectAccess
from storage.identity.keyring import public_bytes
from storage.identity.record_verification import Unverifiable
from storage.identity.rotation import open_chain
from storage.model import NodeId, ProjectId
from storage.postgres.pool import Database, Tx
from storage.rows.local import node_state
from storage.rows.mesh import former_members

log = logging.getLogger(__name__)

RECORDS: Final = "member:"
GIVEN: Final = "given_address:"
REMOVED: Final = "removed:"
CONTACTS: Final = "last_contacts"
CONTACTS_MS: Final = 3_600_000
"""Interval between saves of the contact times while no link opens or closes."""


@dataclass(eq=False)
class RosterExchange:
    """Fills `Links.roster`."""

    replica: Replica
    links: Links
    members: Members
    project_keys: ProjectKeyExchange

    async def load(self) -> None:
        """Read this node's rotated key and what it knew about members; before any link opens."""
        replica = self.replica
        roster = self.links.roster
        node = replica.node
        if (rotated := node.keys.rotated_node_key()) is not None:
            roster.rotated_key, wires = rotated
            first = public_bytes(node.identity.private_key)
            roster.follow(node.node_id, open_chain(node.node_id, first, wires))
        for key in await load_records(replica.db, roster, replica.access.current):
            await replica.db.transact(_keep_only_name, key)
        for key, peer in (await replica.db.read(node_state.with_prefix, REMOVED)).items():
            roster.removed_by[bytes.fromhex(key.removeprefix(REMOVED))] = peer
        if saved := await replica.db.read(node_state.get, CONTACTS):
            members = replica.access.current.nodes()
            times = msgspec.msgpack.decode(saved, type=dict[NodeId, datetime])
            for node_id in times.keys() & members.keys():
                self.members.peers[node_id].last_contact = times[node_id]

    async def publish(self) -> None:
        """Sign and send this node's records if they changed, and hand over rotated project keys."""
        projects = [*self.replica.access.current.projects.values()]
        addresses = own_addresses(self.replica.settings, self.links.bound) if projects else ()
        await self._keep([each for one in projects if (each := self._renewed(one, addresses))])
        for project in projects:
            waiting = set(project.chain.last.holders if project.chain.last else ())
            if waiting and (waiting := waiting - {*self.links.roster.key_holders(project)}):
                for peer in waiting & project.nodes.keys():
                    self.members.want_link(peer)
                    self.hand_over(project, peer)

    async def give_address(self, peer: NodeId, address: str) -> None:
        """Dial a member at one more address, in place of the last one that was given for it."""
        await self.replica.db.transact(node_state.put, GIVEN + peer.hex(), address.encode())
        self.links.roster.given[peer] = address
        self.members.dial_due.notify()

    def hand_over(self, project: ProjectAccess, peer: NodeId) -> bool:
        """Send a project's keys to a member; False without the keys or a link for them."""
        channel = self.members.channel(peer)
        message = project_keys.handover(self.replica, project)
        if channel is None or message is None:
            return False
        if (history := project_keys.history_message(self.replica, project)) is not None:
            self.members.post(peer, history)
        return self.members.post(peer, message)

    def record_messages(
        self, project: ProjectAccess, *, of_all: bool = True
    ) -> list[MemberRecords]:
        """The records of all members of a project, or else this node's own."""
        nodes = [*project.nodes] if of_all else [self.replica.node.node_id]
        found = (self.links.roster.get(project.project_id, node) for node in nodes)
        wires = [each.wire for each in found if each is not None]
        return [MemberRecords(page) for page in paginate(wires, CARDS_PER_PAGE)]

    async def greet(self, channel: PeerChannel) -> None:
        """Send rotations and records on a new link, and name the projects that revoked the peer."""
        replica = self.replica
        for project_id in channel.shared_projects & self.links.roster.removed_by.keys():
            # Any other member may link because it has not heard of the revocation, or was revoked
            # itself. So only the member that reported it can take it back.
            reporter = self.links.roster.removed_by.get(project_id)
            members = replica.access.current.projects[project_id].nodes
            if reporter is not None and (reporter == channel.peer_id or reporter not in members):
                del self.links.roster.removed_by[project_id]
                await replica.db.transact(node_state.drop, REMOVED + project_id.hex())
        messages: list[Message | None] = []
        for project_id, *_ in channel.hello.projects:
            project = replica.access.current.projects.get(project_id)
            if project is not None and channel.peer_id in project.acl.retired:
                messages.append(Removed(project_id))
            elif project is not None and project_id in channel.shared_projects:
                messages += [project_keys.history_message(replica, project)]
                of_all = self.members.peers[channel.peer_id].has_records
                messages += self.record_messages(project, of_all=of_all)
        for message in messages:
            if message is not None:
                await channel.send(message)

    async def handle(
        self,
        channel: PeerChannel,
        message: MemberRecords | ProjectKeys | KeyHandover | Removed,
    ) -> None:
        """Apply a message about members or project keys."""
        match message:
            case MemberRecords():
                await self.take_records(message.records, channel.peer_id)
            case ProjectKeys():
                await self.project_keys.take_history(channel, message)
            case KeyHandover():
                project_keys.take_handover(self.replica, channel, message)
                await self.publish()
            case Removed():
                await self.note_removed([message.project], channel.peer_id)

    async def take_records(self, wires: Sequence[bytes], sender: NodeId) -> None:
        """Store and pass on the valid records that are new."""
        replica = self.replica
        news: list[Listed] = []
        held = self.links.roster.wires()
        for wire in (each for each in wires if each not in held):
            try:
                listed = open_record(wire, replica.access.current)
            except Unverifiable:  # it is sent again after the access list that names its node
                continue
            except InvalidInput:
                replica.hooks.count("refused_total", "card")
                replica.record(sender, PeerEvent.MALFORMED)
                continue
            if self.links.roster.is_news(listed):
                news.append(listed)
        await self._keep(news, sender)

    async def note_removed(self, projects: Collection[ProjectId], peer: NodeId) -> None:
        """Remember a member's word that this node was revoked. Only `status` acts on it."""
        for project in self.replica.access.current.shared_with(peer):
            if (
                project.project_id in projects
                and project.project_id not in self.links.roster.removed_by
            ):
                self.links.roster.removed_by[project.project_id] = peer
                # The peer closes the link right after its message.
                with trio.move_on_after(1, shield=True):
                    await self.replica.db.transact(
                        node_state.put, REMOVED + project.project_id.hex(), peer
                    )

    def _renewed(self, project: ProjectAccess, addresses: tuple[str, ...]) -> Listed | None:
        """This node's next record in a project; None if the last one is still true."""
        replica = self.replica
        node = replica.node
        roster = self.links.roster
        if node.node_id not in project.nodes:
            return None
        known = roster.get(project.project_id, node.node_id)
        chain = roster.chain_of(node.node_id)
        held = project.held_key(node.keys)
        record = MemberRecord(
            project=project.project_id,
            node=node.node_id,
            version=known.record.version if known else 0,
            name=own_name(replica),
            model=replica.model[:200],
            addresses=addresses,
            rotations=chain.wires if chain else (),
            key_proof=records.sign(held, DOMAIN_HOLDER, node.node_id) if held else None,
        )
        key = roster.rotated_key or node.identity.private_key
        is_replaced = chain is not None and chain.current != public_bytes(key)  # an old backup
        if is_replaced or (known is not None and known.record == record):
            return None
        record = structs.replace(record, version=max(record.version + 1, replica.now().wall_ms))
        return open_record(records.sign_record(key, DOMAIN_MEMBER, record), replica.access.current)

    async def _keep(self, news: Sequence[Listed], sender: NodeId | None = None) -> None:
        if not news:
            return
        await self.replica.db.transact(save_records, news)
        rotated = {
            each.record.node
            for each in news
            if self.links.roster.follow(each.record.node, each.chain)
        }
        for listed in news:
            self.links.roster.put(listed)
        for channel in self.links.live():
            if channel.peer_id != sender:
                shared = channel.shared_projects
                wires = [each.wire for each in news if each.record.project in shared]
                for page in paginate(wires, CARDS_PER_PAGE):
                    self.members.tell(channel.peer_id, MemberRecords(page))
        self.links.disconnect(rotated, "key_rotated")  # the next link must prove the new key
        self.members.dial_due.notify()


def own_name(replica: Replica) -> str:
    """`gossip.name`, else the host name."""
    return replica.settings.name or socket.gethostname().split(".")[0][:NAME_CHARS] or "node"


async def load_records(db: Database, roster: Roster, access: AccessList) -> list[str]:
    """Put the stored records into a roster; returns the keys of those whose node was revoked."""
    for key, address in (await db.read(node_state.with_prefix, GIVEN)).items():
        roster.given[bytes.fromhex(key.removeprefix(GIVEN))] = address.decode()
    stale = []
    for key, wire in (await db.read(node_state.with_prefix, RECORDS)).items():
        try:
            roster.put(open_record(wire, access))
        except Unverifiable:
            stale.append(key)
    return stale


async def _keep_only_name(tx: Tx, key: str) -> None:
    """Delete the record of a revoked node. Erasures still say by name that it may have data."""
    if wire := await node_state.get(tx, key):
        record = records.decode(records.parse_signed(wire).b, MemberRecord)
        await former_members.keep_name(tx, record.node, record.name)
    await node_state.drop(tx, key)


async def save_records(tx: Tx, news: Sequence[Listed]) -> None:
    """Store records for the next start."""
    for each in sorted(news, key=lambda each: (each.record.project, each.record.node)):
        key = f"{RECORDS}{each.record.project.hex()}:{each.record.node.hex()}"
        await node_state.put(tx, key, each.wire)


@dataclass(slots=True)
class Contacts:
    """Saves when each member was last heard."""

    replica: Replica
    links: Links
    members: Members
    _saved: dict[NodeId, datetime] = field(default_factory=dict)
    _linked: frozenset[NodeId] = frozenset()
    _saved_ms: int = 0

    async def save_if_due(self) -> None:
        """Save after a link opened or closed, and once an hour."""
        linked = frozenset(channel.peer_id for channel in self.links.live())
        if linked != self._linked or self.replica.mono_ms() - self._saved_ms >= CONTACTS_MS:
            await self._save()
            self._linked, self._saved_ms = linked, self.replica.mono_ms()

    async def save_at_stop(self) -> None:
        """Wait until cancelled, then save."""
        try:
            await trio.sleep_forever()
        finally:
            with trio.move_on_after(0.5, shield=True):
                try:
                    await self._save()
                except MnemeshError as error:
                    log.warning("the times of the last contacts were not saved: %s", error)

    async def _save(self) -> None:
        times = {node: at for node, each in self.members.peers.items() if (at := each.last_contact)}
        if times != self._saved:
            await self.replica.db.transact(node_state.put, CONTACTS, msgspec.msgpack.encode(times))
            self._saved = times

"""Project keys that several nodes hold: their handover, their rotations, and concurrent changes.

All key holders sign with the same key, and two may sign different lists at once. Members are only
ever added or revoked, so a holder that sees both lists signs their union, in which a revocation
wins.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from msgspec import structs

from gossip.drivers.links.channel import PeerChannel
from gossip.drivers.links.links import Links
from gossip.members import Members
from gossip.replica import Replica
from gossip.wire.messages import KeyHandover, ProjectKeys
from storage.errors import InvalidInput
from storage.identity import records
from storage.identity.access_list import AclBody, AclNode, ProjectAccess, node_entry
from storage.identity.keyring import public_bytes
from storage.identity.rotation import DOMAIN_ENDORSEMENT, KeyHistory, open_chain
from storage.rows.mesh import registry

log = logging.getLogger(__name__)

ENDORSEMENTS: Final = 4
"""Endorsements that are kept for lists that have not arrived yet."""


@dataclass(eq=False)
class ProjectKeyExchange:
    """Passes on the rotations of project keys."""

    replica: Replica
    links: Links
    members: Members
    retry_unverified: Callable[[], None]

    def announce_history(self, project: ProjectAccess) -> None:
        """Send a project's rotations to its linked members."""
        if (message := history_message(self.replica, project)) is not None:
            for channel in self.links.live():
                if channel.peer_id in project.nodes:
                    self.members.tell(channel.peer_id, message)

    async def take_history(self, channel: PeerChannel, message: ProjectKeys) -> None:
        """Store and pass on new rotations of a project key, and keep the endorsement of a list."""
        replica = self.replica
        async with replica.access.signing:
            project = replica.access.current.projects.get(message.project)
            if project is None or channel.peer_id not in project.nodes:
                return
            try:
                chain = open_chain(message.project, project.public_key, message.rotations)
            except InvalidInput:
                replica.hooks.count("refused_total", "acl")
                return
            if not chain.follows(project.chain):
                if not project.chain.follows(chain):
                    replica.hooks.count("refused_total", "acl_forked")
                    data = {"peer": channel.peer_id, "project": message.project}
                    log.warning(
                        "a peer has another rotation of a project key", extra={"data": data}
                    )
                return
            is_rotated = chain != project.chain
            endorsed = {} if is_rotated else dict(project.endorsements)
            if records.verified(chain.current, DOMAIN_ENDORSEMENT, message.digest, message.sig):
                endorsed[message.digest] = message.sig
            if not is_rotated and endorsed == project.endorsements:
                return
            kept = {project.digest, *[*endorsed][-ENDORSEMENTS:]}
            history = KeyHistory(
                chain.wires, tuple(one for one in endorsed.items() if one[0] in kept)
            )
            with replica.access.changing():
                await replica.db.transact(registry.put_key_history, message.project, history)
                access = await replica.access.reload(replica.db)
        if is_rotated:
            self.announce_history(access.projects[message.project])
            self.retry_unverified()


def history_message(replica: Replica, project: ProjectAccess) -> ProjectKeys | None:
    """A project's rotations with the endorsement of its list; None before the first rotation."""
    if not project.chain.wires:
        return None
    key = project.held_key(replica.node.keys)
    if key is not None:
        signature = records.sign(key, DOMAIN_ENDORSEMENT, project.digest)
    else:
        signature = project.endorsements.get(project.digest, b"")
    return ProjectKeys(project.project_id, project.chain.wires, project.digest, signature)


def handover(replica: Replica, project: ProjectAccess) -> KeyHandover | None:
    """The message that makes its receiver a key holder; None unless this node is one."""
    first = replica.node.keys.project(project.project_id)
    newest = project.held_key(replica.node.keys)
    if first is None or newest is None:
        return None
    return KeyHandover(project.project_id, first.private_bytes_raw(), newest.private_bytes_raw())


def take_handover(replica: Replica, channel: PeerChannel, message: KeyHandover) -> None:
    """Store the keys of a project, if they are its first and its newest."""
    project = replica.access.current.projects.get(message.project)
    first = Ed25519PrivateKey.from_private_bytes(message.first)
    newest = Ed25519PrivateKey.from_private_bytes(message.newest)
    if (
        project is None
        or channel.peer_id not in project.nodes
        or (public_bytes(first), public_bytes(newest))
        != (project.public_key, project.chain.current)
    ):
        replica.hooks.count("refused_total", "acl")
    elif project.held_key(replica.node.keys) is None:
        replica.node.keys.keep_project(message.project, first, newest)
        data = {"peer": channel.peer_id, "project": message.project}
        log.info("this node now holds a project key", extra={"data": data})


def merged(one: AclBody, other: AclBody) -> AclBody:
    """The list that contains the changes of both; the newer one itself if it already does.

    The result does not depend on the order, so two holders that merge at once sign the same bytes.
    """
    older, newer = sorted((one, other), key=lambda acl: (acl.version, records.encode(acl)))
    listed = [{node_entry(node).node_id: node for node in acl.nodes} for acl in (newer, older)]
    # A revoked node stays listed while its memories are kept; their deletion cannot be undone.
    dropped = (set(newer.retired) - listed[0].keys()) | (set(older.retired) - listed[1].keys())
    nodes: dict[bytes, AclNode] = {}
    for node_id, node in (*listed[0].items(), *listed[1].items()):
        if node_id not in dropped:
            nodes.setdefault(node_id, node)
    union = structs.replace(
        newer,
        nodes=tuple(nodes.values()),
        operators=tuple(dict.fromkeys((*newer.operators, *older.operators))),
        retired=tuple(dict.fromkeys((*newer.retired, *older.retired))),
        epoch=max(newer.epoch, older.epoch, key=lambda epoch: records.or_none(epoch) or 0),
    )
    if union == newer and older.version < newer.version:
        return newer
    return structs.replace(union, version=newer.version + 1)

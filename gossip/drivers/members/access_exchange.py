"""Synchronises access lists, the signed member lists of projects, between nodes.

A list is announced by version and hash. A node with an older list sends the ids of the members that
it knows and gets the others in pages, so that no message contains the whole list of a large
project. The project key signs the hash of the whole list; only a list with that hash is stored.
"""

from __future__ import annotations

import hashlib
import logging
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace

from msgspec import UNSET

from gossip.cores.limits import TokenBucket
from gossip.drivers.links.channel import PeerChannel
from gossip.drivers.links.tls import check_admissible
from gossip.drivers.members import membership
from gossip.drivers.members.membership import Membership
from gossip.drivers.members.project_keys import merged
from gossip.replica import Replica
from gossip.wire.field_limits import MAX_FRAME
from gossip.wire.messages import Acl, AclMember, AclPage, AclPull
from storage.errors import InvalidInput
from storage.identity import access_list, keyring, records
from storage.identity.access_list import AclBody, AclNode, ProjectAccess, open_acl
from storage.identity.records import MAX_MEMBERS, SignedRecord
from storage.model import ProjectId
from storage.rows.mesh import registry

log = logging.getLogger(__name__)

PULL_MS = 20_000
"""Timeout after which an unanswered request is repeated."""
PER_S, BURST = 5, 50
"""Rate limit of list requests and replies on one link; excess ones are retried after 20 s."""


@dataclass(slots=True)
class _Fetch:
    """An announced list, and its members received so far, by short id."""

    version: int
    digest: bytes
    asked_ms: int
    members: dict[bytes, AclNode] = field(default_factory=dict)


@dataclass(slots=True)
class AccessExchange:
    """The access lists that one link exchanges."""

    replica: Replica
    membership: Membership
    channel: PeerChannel
    _fetches: dict[ProjectId, _Fetch] = field(default_factory=dict)
    _compared: dict[ProjectId, bytes] = field(
        default_factory=dict
    )  # digest of the peer's last fork
    _budget: TokenBucket = field(default_factory=lambda: TokenBucket(PER_S, BURST, 0))

    def initial_messages(self) -> list[Acl | AclPull]:
        """The messages to send after the handshake, including changes made during it."""
        projects = self.replica.access.current.projects
        answers: list[Acl | AclPull | None] = [
            membership.announcement(projects[project])
            for project, _, digest in self.channel.own.projects
            if projects[project].digest != digest
        ]
        # The reader runs already. A list that it has requested was announced after the hello.
        in_hello = [Acl(*each) for each in self.channel.hello.projects]
        answers += [self.compare(each) for each in in_hello if each.project not in self._fetches]
        return [each for each in answers if each is not None]

    def overdue(self) -> list[AclPull]:
        """The requests to repeat: those without an answer for 20 s."""
        mono = self.replica.mono_ms()
        late = [key for key, each in self._fetches.items() if mono - each.asked_ms >= PULL_MS]
        return [self._pull(self.replica.access.current.projects[key]) for key in late]

    def compare(self, theirs: Acl) -> Acl | AclPull | None:
        """Request the peer's list if it is newer; announce the local one if the peer's is older.

        Two key holders may have changed the list at once. So a key holder requests any other list,
        once, to merge it. Other nodes refuse another list of the same version, and show theirs.
        """
        own = self.replica.access.current.projects.get(theirs.project)
        if own is None or theirs.digest == own.digest:
            self._fetches.pop(theirs.project, None)
            return None
        is_compared = self._compared.get(theirs.project) == theirs.digest
        if is_compared and theirs.version >= own.acl.version:
            return None
        if theirs.version <= own.acl.version and (is_compared or not self._can_merge(own)):
            if theirs.version == own.acl.version:
                self._compared[theirs.project] = theirs.digest
                self._refuse(own, "acl_forked", f"another list of version {theirs.version}")
            return membership.announcement(own)
        fetch = self._fetches.get(theirs.project)
        if fetch is not None and fetch.digest == theirs.digest:
            return None
        mono = self.replica.mono_ms()
        self._fetches[theirs.project] = _Fetch(theirs.version, theirs.digest, mono)
        return self._pull(own) if self._budget.take(1, mono) else None

    def _can_merge(self, own: ProjectAccess) -> bool:
        return (
            self.channel.peer_id in own.nodes and own.list_key(self.replica.node.keys) is not None
        )

    def page(self, request: AclPull) -> Acl | AclPage | None:
        """The members that the peer lacks, as many as fit a frame; None unless it is a member."""
        own = self.replica.access.current.projects.get(request.project)
        if (
            own is None
            or self.channel.peer_id not in own.nodes
            or not self._budget.take(1, self.replica.mono_ms())
        ):
            return None
        if own.digest != request.digest:
            return membership.announcement(own)
        acl = own.acl
        known = set(request.known)
        order = tuple(_short_id(own.digest, node) for node in acl.nodes)
        room = MAX_FRAME - 2_048 - 34 * len(acl.operators) - 18 * len(acl.retired) - 10 * len(order)
        members: list[AclMember] = []
        for short_id, node in zip(order, acl.nodes, strict=True):
            if short_id not in known:
                room -= len(node.certificate) + 4 * (len(node.addr) + len(node.domain)) + 16
                if room < 0:
                    break
                # `domain` names the organisation that runs the node.
                members.append(AclMember(node.certificate, node.addr, node.domain))
        return AclPage(
            project=request.project,
            digest=own.digest,
            sig=records.parse_signed(own.acl_wire).s,
            version=acl.version,
            name=acl.name,
            operators=acl.operators,  # public keys of those who may erase the project
            retired=acl.retired,  # ids of removed nodes
            epoch=0 if acl.epoch is UNSET else acl.epoch,  # set on reopening after an erasure
            order=order,
            members=tuple(members),
        )

    async def take(self, page: AclPage) -> Acl | AclPull | None:
        """Add a page of members and store the list once complete; returns the reply, if any."""
        own = self.replica.access.current.projects.get(page.project)
        fetch = self._fetches.get(page.project)
        if own is None or fetch is None or fetch.digest != page.digest:
            return None
        fault = None
        project = None
        if not keyring.verify(own.public_key, page.sig, records.DOMAIN_ACL + page.digest):
            fault = "acl", "a list that the project did not sign"
        elif page.version != fetch.version:
            fault = "acl_stale", f"version {page.version} of the list as version {fetch.version}"
        else:
            known = _by_short_id(page.digest, own.acl.nodes) | fetch.members
            missing = {each for each in page.order if each not in known}
            sent = _by_short_id(page.digest, _nodes(page.members))
            new = {each: sent[each] for each in missing if each in sent}
            fetch.members |= new
            if new and len(new) < len(missing):
                return self._pull(own)
            try:
                project = self._assemble(own, page, known | new)
            except (InvalidInput, KeyError):
                fault = "acl", f"an invalid list of version {page.version}"
        self._fetches.pop(page.project, None)
        if fault is not None:
            self._refuse(own, *fault)
        elif project is not None:
            async with self.replica.access.signing:
                return await self._apply(project, page.digest)
        return None

    async def _apply(self, theirs: access_list.Project, digest: bytes) -> Acl | None:
        """Store the peer's list or its union with the local one; else announce the local one."""
        replica = self.replica
        own = replica.access.current.projects[theirs.project_id]
        if digest == own.digest:
            return None
        acl = records.decode(records.parse_signed(theirs.acl).b, AclBody)
        is_older = acl.version < own.acl.version
        if own.chain.wires and digest not in own.endorsements:
            if is_older:
                self._compared[own.project_id] = digest
                return membership.announcement(own)
            # Not marked as compared: its endorsement may still arrive.
            self._refuse(own, "acl", "a list that the newest project key did not endorse")
            return None
        key = own.list_key(replica.node.keys)
        union = merged(own.acl, acl)
        # The first endorsed list replaces whatever was signed with the old key alone.
        is_binding = not own.chain.wires or own.digest in own.endorsements
        stored: access_list.Project | None = theirs
        if key is not None and union != acl:
            wire = records.sign_record(key, records.DOMAIN_ACL, union)
            stored = (
                None if union == own.acl else replace(theirs, acl=wire, acl_version=union.version)
            )
            if not _is_valid(wire, own.public_key):
                self._refuse(own, "acl", "a list whose union with the local one is too large")
                stored = None
        elif is_binding and not set(own.acl.retired) <= set(acl.retired):
            self._refuse(own, "acl_forked", "a list that readmits a revoked node")
            stored = None
        if stored is not None:
            with replica.access.changing():
                if await replica.db.transact(registry.put_project, stored):
                    await self.membership.admit()
                    return None
        self._compared[own.project_id] = digest
        return membership.announcement(own)

    def _assemble(
        self, own: ProjectAccess, page: AclPage, members: Mapping[bytes, AclNode]
    ) -> access_list.Project:
        """The complete, verified list. Raises InvalidInput, KeyError."""
        body = records.encode(
            AclBody(
                mesh=own.acl.mesh,
                project=page.project,
                name=page.name,
                version=page.version,
                nodes=tuple(members[each] for each in page.order),
                operators=page.operators,
                retired=page.retired,
                epoch=page.epoch or UNSET,
            )
        )
        wire = records.encode(SignedRecord(b=body, s=page.sig))
        known = {node.certificate for node in own.acl.nodes}
        for node in open_acl(wire, own.public_key).nodes:
            if node.certificate not in known:
                check_admissible(node.certificate)
        return access_list.Project(page.project, own.name, own.public_key, wire, page.version)

    def _pull(self, own: ProjectAccess) -> AclPull:
        fetch = self._fetches[own.project_id]
        fetch.asked_ms = self.replica.mono_ms()
        known = [*_by_short_id(fetch.digest, own.acl.nodes), *fetch.members]
        return AclPull(own.project_id, fetch.digest, tuple(known[-MAX_MEMBERS:]))

    def _refuse(self, project: ProjectAccess, reason: str, what: str) -> None:
        self.replica.hooks.count("refused_total", reason)
        log.warning(
            "a peer's access list was refused",
            extra={
                "data": {
                    "peer": self.channel.peer_id,
                    "project": project.project_id,
                    "problem": what,
                }
            },
        )


def _is_valid(wire: bytes, public_key: bytes) -> bool:
    try:
        open_acl(wire, public_key)
    except InvalidInput:
        return False
    return True


def _nodes(members: Iterable[AclMember]) -> list[AclNode]:
    return [AclNode(certificate=m.certificate, addr=m.addr, domain=m.domain) for m in members]


def _by_short_id(digest: bytes, nodes: Iterable[AclNode]) -> dict[bytes, AclNode]:
    return {_short_id(digest, node): node for node in nodes}


def _short_id(digest: bytes, node: AclNode) -> bytes:
    """An 8-byte id of a member within one list; keyed, so that collisions cannot be crafted."""
    text = f"{node.addr}\x00{node.domain}\x00".encode()
    return hashlib.blake2b(text + node.certificate, digest_size=8, key=digest).digest()

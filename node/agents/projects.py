"""Projects of this node, and the admission of nodes to them.

The node that creates a project holds its key, and may share it. To admit a node, a holder signs a
new access list and returns an invitation. An invitation must be kept secret: it contains the handle
key of the mesh (cluster), with which ids and names are hashed.
"""

from __future__ import annotations

import base64
import json
import ssl
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any

import msgspec
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from msgspec import structs

from gossip import service
from gossip.drivers.links.tls import check_admissible
from gossip.settings import ADDRESS_CHARS, parse_address
from node.agents.registry import AgentRegistry
from storage.content import check_name, check_text
from storage.errors import Conflict, Forbidden, InvalidInput, NotFound
from storage.identity import records
from storage.identity.access_list import AclBody, AclNode, Project, ProjectAccess, open_acl
from storage.identity.keyring import KeyStore, public_bytes
from storage.identity.records import MAX_ADMITTED, MAX_MEMBERS
from storage.local_node import LocalNode
from storage.model import NodeId, name_key
from storage.postgres.pool import Database, Tx
from storage.rows.deletion import deletion_log, scopes
from storage.rows.local import node_state
from storage.rows.mesh import registry
from storage.rows.mesh.registry import LiveAccess

MAX_NAME = 64  # characters
INVITATION_KEYS = {"v", "mesh_id", "handle_key", "project_key", "acl", "addresses"}


class Invitation(msgspec.Struct, frozen=True):
    """What a node needs to join a project."""

    mesh_id: str
    handle_key: bytes
    """32 bytes, the mesh's secret key for hashing ids and names."""
    project_key: bytes
    """Public key of the project, 32 bytes."""
    acl: bytes
    """The signed access list."""
    addresses: tuple[str, ...]
    """host:port of the other members."""

    def as_dict(self) -> dict[str, Any]:
        """The JSON form, version 1."""
        return {
            "v": 1,
            "mesh_id": self.mesh_id,
            "handle_key": self.handle_key.hex(),
            "project_key": self.project_key.hex(),
            "acl": base64.b64encode(self.acl).decode("ascii"),
            "addresses": list(self.addresses),
        }


class ProjectDirectory:
    """The projects of this node.

    `address` returns this node's host:port for peers. `members_changed` is awaited after each new
    access list is committed.
    """

    def __init__(
        self,
        node: LocalNode,
        db: Database,
        access: LiveAccess,
        registry: AgentRegistry,
        address: Callable[[], str],
        members_changed: Callable[[], Awaitable[None]],
    ) -> None:
        self._node = node
        self._db = db
        self._access = access
        self._registry = registry
        self._address = address
        self._members_changed = members_changed
        self._change = access.signing

    def all(self) -> list[ProjectAccess]:
        """Projects of this node by name."""
        return sorted(self._access.current.projects.values(), key=lambda each: each.name)

    def resolve(self, text: str) -> ProjectAccess:
        """The project with this name or id text. Raises NotFound, Conflict for several."""
        if project := self._access.current.find(text):
            return project
        raise NotFound(f"project not found: {text[:MAX_NAME]}")

    async def create(self, name: str, *, exist_ok: bool = False) -> ProjectAccess:
        """Create a project with this node as its only member. Raises InvalidInput, Conflict."""
        async with self._change:
            existing = self._access.current.find(name) if exist_ok else None
            return existing or await self._create(name)

    async def _create(self, name: str) -> ProjectAccess:
        name = check_name(name, "name", MAX_NAME)
        if any(name_key(project.name) == name_key(name) for project in self.all()):
            raise Conflict(f"project exists: {name}")
        project_id = self._node.new_id()
        key = self._node.keys.create_project(project_id)
        body = AclBody(
            mesh=self._node.mesh_id,
            project=project_id,
            name=name,
            version=1,
            nodes=(AclNode(certificate=self._node.identity.certificate_der, addr=self._address()),),
            operators=(public_bytes(self._node.keys.operator_key()),),
        )
        wire = records.sign_record(key, records.DOMAIN_ACL, body)
        await self._keep(Project(project_id, name, public_bytes(key), wire, 1))
        await self._registry.issue_cards(project_id)  # signed records of the agents' public keys
        return self._access.current.projects[project_id]

    async def admit(
        self, name: str, certificate_pem: str, address: str, domain: str = ""
    ) -> dict[str, Any]:
        """Admit a node by its certificate; returns its invitation. `domain` names its operator.

        Can be repeated to change its address. Raises NotFound, Forbidden without the project key,
        InvalidInput for an unusable certificate or address, Conflict for a revoked node and for a
        full project.
        """
        der = _der(certificate_pem)
        node_id = check_admissible(der)
        for text, value in (("address", address), ("domain", domain)):
            if len(check_text(value, text)) > ADDRESS_CHARS:
                raise InvalidInput(f"{text} has more than {ADDRESS_CHARS} characters")
        if address:
            parse_address(address)
        async with self._change:
            project = self.resolve(name)
            self.check_admission(project, node_id)
            nodes = self._members(project, without=node_id)
            nodes.append(AclNode(certificate=der, addr=address, domain=domain))
            wire = await self._sign(project, nodes, project.acl.retired)
        return Invitation(
            self._node.mesh_id,
            self._node.scopes.handle_key,
            project.public_key,
            wire,
            tuple(node.addr for node in nodes if node.addr and node.certificate != der),
        ).as_dict()

    def check_admission(self, project: ProjectAccess, node_id: NodeId) -> None:
        """Raise Forbidden without the project key, Conflict for a revoked node or no room."""
        if node_id in project.acl.retired:
            raise Conflict("the node was revoked; it can rejoin only from a new workspace")
        _check_room(len({*project.nodes, *project.kept} - {node_id}), len(project.acl.retired))
        self.signing_key(project)

    def signing_key(self, project: ProjectAccess) -> Ed25519PrivateKey:
        """The key that signs a project's access list. Raises Forbidden unless it is held here."""
        key = project.list_key(self._node.keys)
        if key is None:
            raise Forbidden(
                "the project key is not on this node; `mnemesh members` shows who holds it"
            )
        return key

    async def set_address(self, name: str, node_id_hex: str, address: str) -> None:
        """Change where peers connect to a member.

        Raises NotFound, InvalidInput, and Forbidden without the project key.
        """
        parse_address(address)
        async with self._change:
            project = self.resolve(name)
            node_id = _member(project, node_id_hex)
            certificate = project.nodes[node_id].certificate
            nodes = [
                structs.replace(node, addr=address) if node.certificate == certificate else node
                for node in self._members(project)
            ]
            await self._sign(project, nodes, project.acl.retired)

    async def revoke(self, name: str, node_id_hex: str, *, keep_memories: bool = False) -> None:
        """Remove a node from a project; its key is never admitted again.

        Memories that were kept are deleted by revoking the node again without `keep_memories`.
        Raises as `revocable`.
        """
        async with self._change:
            project, node_id = self.revocable(name, node_id_hex)
            nodes = self._members(project, without=node_id)
            if keep_memories:
                entry = project.nodes.get(node_id) or project.kept[node_id]
                nodes.append(AclNode(certificate=entry.certificate, domain=entry.domain))
            await self._sign(project, nodes, (*dict.fromkeys((*project.acl.retired, node_id)),))
            step = project.project_id + node_id, keep_memories
            await self._db.transact(deletion_log.note, "node_revoked", step)

    def revocable(self, name: str, node_id_hex: str) -> tuple[ProjectAccess, NodeId]:
        """The project and node that `revoke` would change. Raises NotFound and Forbidden."""
        project = self.resolve(name)
        node_id = _member(project, node_id_hex, or_kept=True)
        if node_id == self._node.node_id:
            raise NotFound("node not found")
        self.signing_key(project)
        return project, node_id

    async def join(self, invitation: Mapping[str, Any]) -> dict[str, Any]:
        """Join a project. A project of another mesh is joined at the next start (`pending`).

        Raises InvalidInput, Conflict when the invitation is for another mesh and this node has
        projects, and Forbidden when the invitation is for another node.
        """
        parsed = parse_invitation(invitation)
        check_invited(parsed, self._node.identity.certificate_der)
        if parsed.handle_key == self._node.scopes.handle_key:
            project = invited_project(parsed)
            if project.project_id not in self._access.current.projects:
                # Quarantine: no content is exchanged until the project's tombstones have arrived.
                await self._db.transact(service.quarantine_content, project.project_id)
            await self._keep(project)
            await self._registry.issue_cards(project.project_id)
            return {"joined": project.name, "pending": False}
        if self._access.current.projects:
            raise Conflict("this node belongs to another mesh")
        self._node.keys.keep_invitation(json.dumps(parsed.as_dict()).encode("ascii"))
        return {"joined": None, "pending": True}

    def _members(self, project: ProjectAccess, without: NodeId | None = None) -> list[AclNode]:
        """The nodes for a new access list, except `without`, with this node's current address."""
        own = self._node.node_id
        return [
            AclNode(
                certificate=member.certificate,
                addr=self._address() if member.node_id == own else member.addr,
                domain=member.domain,
            )
            for member in (*project.nodes.values(), *project.kept.values())
            if member.node_id != without
        ]

    async def _sign(
        self, project: ProjectAccess, nodes: Sequence[AclNode], retired: tuple[NodeId, ...]
    ) -> bytes:
        changed = project.changed(self.signing_key(project), nodes=tuple(nodes), retired=retired)
        if len(changed.acl) > records.MAX_BYTES:
            raise Conflict("a project's certificates and addresses must not exceed 1 MiB")
        await self._keep(changed)
        return changed.acl

    async def _keep(self, project: Project) -> None:
        """Store an access list. Raises Conflict when it is older than the stored one, or differs
        from it at the same version."""
        with self._access.changing():
            stored = await self._db.transact(registry.put_project, project)
            access = await self._access.reload(self._db)
            held = access.projects[project.project_id]
            if not stored and held.acl_wire != project.acl:
                older = project.acl_version < held.acl.version
                here = f"version {held.acl.version}" if older else "another list of it"
                raise Conflict(
                    f"version {project.acl_version} of the access list of {held.name} is refused:"
                    f" this node has {here}"
                )
            await self._members_changed()


def _member(project: ProjectAccess, node_id_hex: str, *, or_kept: bool = False) -> NodeId:
    """Parse the hex id of a member. Raises InvalidInput, NotFound."""
    try:
        node_id = bytes.fromhex(node_id_hex)
    except ValueError as error:
        raise InvalidInput("node_id is not an id") from error
    if node_id not in project.nodes and not (or_kept and node_id in project.kept):
        raise NotFound("node not found")
    return node_id


def _check_room(members: int, retired: int) -> None:
    """Raises Conflict unless one more node fits into an access list."""
    if members >= MAX_MEMBERS:
        raise Conflict(f"a project can have at most {MAX_MEMBERS:,} nodes")
    if members + retired >= MAX_ADMITTED:
        raise Conflict(f"a project admits at most {MAX_ADMITTED:,} nodes, including revoked ones")


def parse_invitation(raw: Mapping[str, Any]) -> Invitation:
    """An invitation from its JSON form, with a verified access list.

    Raises InvalidInput, and Forbidden for a list that the project did not sign.
    """
    if not isinstance(raw, Mapping) or set(raw) != INVITATION_KEYS or raw["v"] != 1:
        raise InvalidInput("not an invitation that this version supports")
    try:
        invitation = Invitation(
            mesh_id=str(raw["mesh_id"]),
            handle_key=bytes.fromhex(raw["handle_key"]),
            project_key=bytes.fromhex(raw["project_key"]),
            acl=base64.b64decode(raw["acl"], validate=True),
            addresses=tuple(str(address) for address in raw["addresses"]),
        )
    except (ValueError, TypeError) as error:
        raise InvalidInput("the invitation is damaged") from error
    if len(invitation.handle_key) != 32 or len(invitation.project_key) != 32:
        raise InvalidInput("the invitation is damaged")
    try:
        acl = open_acl(invitation.acl, invitation.project_key)
    except InvalidInput as error:
        raise Forbidden("the invitation was not signed by its project") from error
    for node in acl.nodes:
        check_admissible(node.certificate)
    if acl.mesh != invitation.mesh_id:
        raise InvalidInput("mesh_id does not match the access list")
    check_name(acl.name, "the project's name", MAX_NAME)
    return invitation


def check_invited(invitation: Invitation, certificate_der: bytes) -> None:
    """Raises Forbidden unless the access list names this certificate."""
    acl = open_acl(invitation.acl, invitation.project_key)
    if all(node.certificate != certificate_der for node in acl.nodes):
        raise Forbidden("the invitation is for another node")


async def use_invitation(db: Database, keys: KeyStore, certificate_der: bytes) -> None:
    """Join the mesh of a pending invitation; call it before the node reads its mesh.

    Can be repeated after a crash. Raises Conflict if this node has erased an agent or project.
    """
    data = keys.invitation()
    if data is None:
        return
    invitation = parse_invitation(json.loads(data))
    check_invited(invitation, certificate_der)
    await db.transact(_join, invitation)
    keys.change_handle_key(invitation.handle_key)
    keys.drop_invitation()


async def _join(tx: Tx, invitation: Invitation) -> None:
    if not await scopes.change_mesh(tx, invitation.handle_key):
        raise Conflict("this node has erasures on record, so it cannot move to another mesh")
    await node_state.put(tx, "mesh_id", invitation.mesh_id.encode("utf-8"))
    project = invited_project(invitation)
    await service.quarantine_content(tx, project.project_id)
    await registry.put_project(tx, project)


def invited_project(invitation: Invitation) -> Project:
    """The project with the invitation's access list."""
    acl = open_acl(invitation.acl, invitation.project_key)
    return Project(acl.project, acl.name, invitation.project_key, invitation.acl, acl.version)


def _der(pem: str) -> bytes:
    try:
        return ssl.PEM_cert_to_DER_cert(pem.strip())
    except (ValueError, TypeError) as error:
        raise InvalidInput("certificate_pem is not a PEM certificate") from error

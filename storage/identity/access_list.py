"""The members of projects, and the keys that may sign for their agents.

A project's access list is signed by the project key and contains the certificates of its nodes. An
agent's card names its home node. `AccessList` is immutable; a new one is built when a list or a
card changes. `record_verification.py` uses it to decide which keys may sign a record.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from functools import cached_property, lru_cache
from typing import Annotated, Any, Literal

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from msgspec import UNSET, Meta, Struct, UnsetType, structs

from storage.errors import Conflict
from storage.identity import records
from storage.identity.keyring import KeyStore, certificate_key, fingerprint_of, node_id_of
from storage.identity.records import MAX_ADMITTED, MAX_MEMBERS, Digest32, Epoch, Id16, InvalidRecord
from storage.identity.rotation import KeyChain, KeyHistory, open_chain
from storage.model import AgentId, Handle, Hlc, NodeId, ProjectId, find_id, id_text, name_key


class AclNode(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A member node: its pinned certificate (DER), its address and its operator."""

    certificate: Annotated[bytes, Meta(min_length=64, max_length=4096)]
    addr: Annotated[str, Meta(max_length=255)] = ""
    domain: Annotated[str, Meta(max_length=255)] = ""


class AclBody(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The access list of a project, signed by the project key; the highest version is valid."""

    v: Literal[1] = 1
    kind: Literal["acl"] = "acl"
    mesh: Annotated[str, Meta(min_length=1, max_length=64)]  # id of the cluster
    project: Id16
    name: Annotated[str, Meta(min_length=1, max_length=64)]
    version: Annotated[int, Meta(ge=1, le=2**31 - 1)]
    nodes: Annotated[tuple[AclNode, ...], Meta(max_length=MAX_MEMBERS)]
    # public keys of operators who may erase the project
    operators: Annotated[tuple[Digest32, ...], Meta(max_length=64)] = ()
    # ids of removed nodes, with the members at most 2,000; one stays in `nodes` while the project
    # keeps its memories
    retired: Annotated[tuple[Id16, ...], Meta(max_length=MAX_ADMITTED)] = ()
    # the project's epoch since it was reopened after an erasure
    epoch: Epoch | UnsetType = UNSET


@dataclass(frozen=True, slots=True)
class Project:
    """A project and its newest access list; `acl` is the signed record."""

    project_id: ProjectId
    name: str
    public_key: bytes
    acl: bytes
    acl_version: int


@dataclass(frozen=True, slots=True)
class Card:
    """An agent's public key and home; `wire` is the record signed by agent and home."""

    agent_id: AgentId
    agent_handle: Handle  # keyed hash of the agent's id
    project_id: ProjectId
    home_node: NodeId
    public_key: bytes
    hlc: Hlc
    wire: bytes
    name: str | None = None
    """Display name, not unique."""
    policy_group: str | None = None
    reads_only_group: bool = False
    """So a correction from outside the group does not count for its memories."""


class NodeEntry(Struct, frozen=True):
    """A member node of a project; `domain` is its operator."""

    node_id: NodeId
    certificate: bytes
    fingerprint: bytes
    public_key: bytes
    addr: str
    domain: str


@dataclass(frozen=True, slots=True)
class ProjectAccess:
    """One project: its access list, its nodes and its agents' cards by id."""

    project_id: ProjectId
    name: str
    public_key: bytes
    acl: AclBody
    acl_wire: bytes
    digest: bytes  # record id of the access list, under the project key's signature
    nodes: Mapping[NodeId, NodeEntry]
    cards: Mapping[AgentId, Card]  # the newest of each agent, even if its home node was removed
    cards_by_handle: Mapping[Handle, Card]
    chain: KeyChain  # from `public_key` to the newest project key
    endorsements: Mapping[bytes, bytes]  # that key's signatures, by the digest of a list
    kept: Mapping[NodeId, NodeEntry]  # removed nodes whose memories stay

    @property
    def epoch(self) -> int:
        """The open epoch: 1 until the project is reopened after an erasure."""
        return 1 if self.acl.epoch is UNSET else self.acl.epoch

    def is_home(self, node_id: NodeId) -> bool:
        """Whether memories of a node's agents are valid: it is a member, or they are kept."""
        return node_id in self.nodes or node_id in self.kept

    def has_home(self, agent_id: AgentId) -> bool:
        """Whether the newest card of an agent names such a node, as needed to share memories."""
        card = self.cards.get(agent_id)
        return card is not None and self.is_home(card.home_node)

    def owners(self, *, former: bool) -> tuple[bytes, ...]:
        """Keys that may erase the project and its memories; `former` includes replaced ones."""
        if self.chain.wires and not former:
            return (self.chain.current,)
        return (*dict.fromkeys((self.public_key, *self.acl.operators, self.chain.current)),)

    def owners_at(self, stamp: bytes) -> tuple[bytes, ...]:
        """`owners` for a record with this timestamp; newcomers must verify earlier deletions."""
        return self.owners(former=self.chain.last is not None and stamp < self.chain.last.hlc)

    def held_key(self, keys: KeyStore) -> Ed25519PrivateKey | None:
        """The newest project key; None unless this node is a key holder. Reads a key file."""
        return keys.project(self.project_id, self.chain.current if self.chain.wires else None)

    def list_key(self, keys: KeyStore) -> Ed25519PrivateKey | None:
        """The first project key, which signs access lists; None unless `held_key` is here."""
        return keys.project(self.project_id) if self.held_key(keys) else None

    def changed(self, key: Ed25519PrivateKey, **changes: Any) -> Project:
        """The project with the next version of its access list, signed by the project key."""
        acl = structs.replace(self.acl, version=self.acl.version + 1, **changes)
        wire = records.sign_record(key, records.DOMAIN_ACL, acl)
        return Project(self.project_id, self.name, self.public_key, wire, acl.version)


@dataclass(frozen=True)
class AccessList:
    """All projects of this node."""

    projects: Mapping[ProjectId, ProjectAccess] = field(default_factory=dict)

    @cached_property
    def project_ids(self) -> frozenset[ProjectId]:
        """Projects whose memories local agents may read and write."""
        return frozenset(self.projects)

    def nodes(self) -> Mapping[NodeId, NodeEntry]:
        """Member nodes of all projects."""
        return self._nodes

    @cached_property
    def _nodes(self) -> dict[NodeId, NodeEntry]:
        return {
            node_id: entry
            for project in self.projects.values()
            for node_id, entry in project.nodes.items()
        }

    def find(self, text: str) -> ProjectAccess | None:
        """The project with this id or name, None if there is none; an id is never a name.

        Raises Conflict for the name of several projects, since other nodes choose names, too.
        """
        project_id = find_id(text)
        if project_id is not None:
            return self.projects.get(project_id)
        found = self.named(text)
        if len(found) > 1:
            ids = ", ".join(sorted(id_text(project.project_id) for project in found))
            raise Conflict(f"several projects have this name; specify the id: {ids}")
        return found[0] if found else None

    def named(self, name: str) -> list[ProjectAccess]:
        """The projects with this name; none for an id."""
        if find_id(name) is not None:
            return []
        key = name_key(name)
        return [project for project in self.projects.values() if name_key(project.name) == key]

    def home_of(self, agent_id: AgentId, project_id: ProjectId) -> NodeId | None:
        """The node that the agent's newest card in a project names; None without a card."""
        project = self.projects.get(project_id)
        card = project.cards.get(agent_id) if project else None
        return card.home_node if card else None

    def cards_of(self, agent_id: AgentId) -> list[Card]:
        """The cards of an agent, one for each project that it shared memories in."""
        cards = (project.cards.get(agent_id) for project in self.projects.values())
        return [card for card in cards if card is not None]

    def shared_with(self, node_id: NodeId) -> list[ProjectAccess]:
        """Projects that a node is a member of."""
        return [project for project in self.projects.values() if node_id in project.nodes]


def open_acl(wire: bytes, public_key: bytes) -> AclBody:
    """The access list in `wire`, verified against the project key.

    Raises BadSignature, and InvalidRecord also for a certificate that is malformed or not Ed25519.
    """
    body = records.verify_record(wire, AclBody, records.DOMAIN_ACL, public_key)
    for node in body.nodes:
        node_entry(node)
    return body


def node_entry(node: AclNode) -> NodeEntry:
    """A member as the access list names it. Raises InvalidRecord for an unusable certificate."""
    try:
        node_id, public_key = _certified(node.certificate)
    except ValueError as error:
        raise InvalidRecord("an access list names an unusable certificate") from error
    return NodeEntry(
        node_id=node_id,
        certificate=node.certificate,
        fingerprint=fingerprint_of(node.certificate),
        public_key=public_key,
        addr=node.addr if node.addr.isprintable() else "",
        domain=node.domain if node.domain.isprintable() else "",
    )


def build_access_list(
    projects: Iterable[Project],
    cards: Iterable[Card],
    before: AccessList | None = None,
    histories: Mapping[ProjectId, KeyHistory] | None = None,
) -> AccessList:
    """The access list of stored projects and cards. Raises BadSignature.

    Lists that are the same in `before` are not parsed again.
    """
    by_project: dict[ProjectId, list[Card]] = {}
    for card in cards:
        by_project.setdefault(card.project_id, []).append(card)
    made: dict[ProjectId, ProjectAccess] = {}
    for project in projects:
        issued = by_project.get(project.project_id, ())
        cards_here = {card.agent_id: card for card in issued}
        by_handle = {card.agent_handle: card for card in issued}
        known = before.projects.get(project.project_id) if before else None
        history = (histories or {}).get(project.project_id, KeyHistory())
        endorsements = dict(history.endorsements)
        if known and (known.acl_wire, known.chain.wires) == (project.acl, history.rotations):
            made[project.project_id] = replace(
                known, cards=cards_here, cards_by_handle=by_handle, endorsements=endorsements
            )
            continue
        acl = open_acl(project.acl, project.public_key)
        nodes = [node_entry(node) for node in acl.nodes]
        retired = frozenset(acl.retired)
        made[project.project_id] = ProjectAccess(
            project_id=project.project_id,
            name=project.name,
            public_key=project.public_key,
            acl=acl,
            acl_wire=project.acl,
            digest=records.record_id(records.DOMAIN_ACL, records.parse_signed(project.acl).b),
            nodes={node.node_id: node for node in nodes if node.node_id not in retired},
            cards=cards_here,
            cards_by_handle=by_handle,
            chain=open_chain(project.project_id, project.public_key, history.rotations),
            endorsements=endorsements,
            kept={node.node_id: node for node in nodes if node.node_id in retired},
        )
    return AccessList(made)


@lru_cache(4_096)
def _certified(certificate: bytes) -> tuple[NodeId, bytes]:
    """Node id and public key; each certificate is parsed once, however often a list changes."""
    return node_id_of(certificate), certificate_key(certificate)

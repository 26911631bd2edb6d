"""What members say about themselves: name, addresses, model, rotated keys, and the keys they hold.

Each node signs one record for each of its projects, and any member passes it on, so two nodes that
both moved find each other through a third. A record names one project, because a node must not
learn of projects that it does not belong to. No IO.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Annotated, Final, Literal

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from msgspec import Meta, Struct

from gossip.settings import NAME_CHARS, parse_address
from gossip.wire.field_limits import Address, Count
from storage.identity import records
from storage.identity.access_list import AccessList, ProjectAccess
from storage.identity.record_verification import Unverifiable
from storage.identity.records import BadSignature, Id16, InvalidRecord, Signature
from storage.identity.rotation import KeyChain, Rotations, open_chain
from storage.model import NodeId, ProjectId

DOMAIN_MEMBER: Final = b"mnemesh/member/v1"
DOMAIN_HOLDER: Final = b"mnemesh/key-holder/v1"
DOMAIN_LINK: Final = b"mnemesh/link/v1"
MAX_ADDRESSES: Final = 8


class MemberRecord(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A member of a project, signed by its newest node key."""

    v: Literal[1] = 1
    project: Id16
    node: Id16
    version: Count  # the highest is valid
    name: Annotated[str, Meta(min_length=1, max_length=NAME_CHARS)]  # not unique
    model: Annotated[str, Meta(max_length=200)]
    addresses: Annotated[tuple[Address, ...], Meta(max_length=MAX_ADDRESSES)]
    rotations: Rotations  # of the node key
    key_proof: Signature | None  # of `node` by the newest project key, if the node holds it


@dataclass(frozen=True, slots=True)
class Listed:
    """A verified record."""

    record: MemberRecord
    wire: bytes
    chain: KeyChain


def open_record(wire: bytes, access: AccessList) -> Listed:
    """Verify a record. Raises Unverifiable for a node that is not a member, and InvalidInput."""
    signed = records.parse_signed(wire)
    record = records.decode(signed.b, MemberRecord)
    project = access.projects.get(record.project)
    if project is None or record.node not in project.nodes:
        raise Unverifiable("the record's node is not a member of its project")
    chain = open_chain(record.node, project.nodes[record.node].public_key, record.rotations)
    if not records.verified(chain.current, DOMAIN_MEMBER, signed.b, signed.s):
        raise BadSignature()
    if not all(text.isprintable() for text in (record.name, record.model, *record.addresses)):
        raise InvalidRecord("the record contains control characters")
    if not all(parse_address(address)[0] for address in record.addresses):
        raise InvalidRecord("an address has no host")
    return Listed(record, wire, chain)


@dataclass(slots=True)
class Roster:
    """The newest records of all members, this node included."""

    rotated_key: Ed25519PrivateKey | None = None  # this node's newest key, if it is not its first
    removed_by: dict[ProjectId, NodeId] = field(default_factory=dict)  # who told this node so
    given: dict[NodeId, str] = field(default_factory=dict)  # addresses from this node's operator
    renames: int = 0  # grows whenever a member's name becomes known or changes
    _listed: dict[NodeId, dict[ProjectId, Listed]] = field(default_factory=dict)
    _chains: dict[NodeId, KeyChain] = field(default_factory=dict)

    def get(self, project: ProjectId, node: NodeId) -> Listed | None:
        """A node's record in a project."""
        return self._listed.get(node, {}).get(project)

    def wires(self) -> set[bytes]:
        """The bytes of all known records, which need no second verification."""
        return {each.wire for listed in self._listed.values() for each in listed.values()}

    def is_news(self, listed: Listed) -> bool:
        """Whether a record is newer than the known one, and not signed by a replaced key."""
        record = listed.record
        known = self.get(record.project, record.node)
        return self.is_current(record.node, listed.chain) and (
            known is None
            or (len(known.chain.wires), known.record.version)
            < (len(listed.chain.wires), record.version)
        )

    def put(self, listed: Listed) -> None:
        """Keep a record, unless a newer one is known."""
        if self.is_news(listed):
            known = self.get(listed.record.project, listed.record.node)
            self._listed.setdefault(listed.record.node, {})[listed.record.project] = listed
            self.follow(listed.record.node, listed.chain)
            self.renames += known is None or known.record.name != listed.record.name

    def newest(self, node: NodeId) -> MemberRecord | None:
        """A node's newest record in any project; None until one has arrived."""
        found = (each.record for each in self._listed.get(node, {}).values())
        return max(found, key=lambda record: record.version, default=None)

    def name_of(self, node: NodeId) -> str | None:
        """The name that a node gave itself."""
        record = self.newest(node)
        return record.name if record else None

    def label(self, node: NodeId) -> str:
        """A node's name and the start of its id, or the whole id, for messages."""
        name = self.name_of(node)
        return f"{name} ({node.hex()[:8]})" if name else node.hex()

    def addresses_of(self, node: NodeId, access: AccessList) -> list[str]:
        """Where to dial a node: its own addresses, the operator's, and those in access lists."""
        record = self.newest(node)
        own = record.addresses if record else ()
        listed = (project.nodes[node].addr for project in access.shared_with(node))
        return [*dict.fromkeys(filter(None, (*own, self.given.get(node), *listed)))]

    def key_holders(self, project: ProjectAccess) -> list[NodeId]:
        """The members that proved to hold the newest project key.

        Until the record of the founder arrives, the founder is taken to hold the first key.
        """
        proven = [
            node
            for node in project.nodes
            if (listed := self.get(project.project_id, node)) is not None
            and (proof := listed.record.key_proof) is not None
            and records.verified(project.chain.current, DOMAIN_HOLDER, node, proof)
        ]
        first = [node for node in [*project.nodes][:1] if self.newest(node) is None]
        return proven or ([] if project.chain.wires else first)

    def chain_of(self, node: NodeId) -> KeyChain | None:
        """The rotations of a node's key; None if none is known."""
        return self._chains.get(node)

    def is_current(self, node: NodeId, chain: KeyChain) -> bool:
        """Whether a chain contains all known rotations of a node's key."""
        return node not in self._chains or chain.follows(self._chains[node])

    def follow(self, node: NodeId, chain: KeyChain) -> bool:
        """Keep a chain that continues the known one; True if it has a new rotation."""
        if not chain.wires or chain == self._chains.get(node) or not self.is_current(node, chain):
            return False
        self._chains[node] = chain
        return True

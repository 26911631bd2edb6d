"""The signed records of orders. An order is an officer's legal hold or restriction.

An order has at most two records: one places it, and one ends it for good. So nodes agree once they
have seen the same records, in any sequence. The second has only the header, which names no person.

A record is signed by a node, and with each project key that the node holds.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from datetime import datetime
from enum import StrEnum
from hashlib import blake2b
from typing import Annotated, Final, Literal, TypeAlias

import msgspec
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from msgspec import Meta, Struct

from storage.identity import records
from storage.identity.access_list import ProjectAccess
from storage.identity.records import Id16, InvalidRecord
from storage.model import ID_BYTES, OWNERS, ProjectId, Scope

DOMAIN: Final = b"mnemesh/order/v1"
MAX_LISTED: Final = 50_000
"""So many ids still fit into a document of the outbox."""

Kind: TypeAlias = Literal["hold", "restriction"]
Moment: TypeAlias = Annotated[datetime, Meta(tz=True)]
Stamp: TypeAlias = Annotated[bytes, Meta(min_length=8, max_length=8)]


class Verdict(StrEnum):
    """How far a node has carried out a record."""

    CONFIRMED = "confirmed"
    PARTIAL = "partial"  # it may have data that the signer has no say over
    NOT_ALLOWED = "not_allowed"


class Header(Struct, frozen=True, kw_only=True):
    """What both records of an order have."""

    nonce: Id16
    kind: Kind
    origin: Id16
    owner: Scope | None
    """The agent or project; None for a list of memories, or for a user at all agents."""
    placed_at: Moment
    hlc: Stamp
    is_adopted: bool = False
    """Whether it was made of what a node had in force without an order."""

    @property
    def id(self) -> bytes:
        """A hash, so that no record can end an order under another header."""
        return blake2b(msgspec.msgpack.encode(self), digest_size=ID_BYTES).digest()


class Terms(Struct, frozen=True, kw_only=True):
    """What an order covers: a user or some memories, and without either all of its owner."""

    user: Id16 | None = None  # the digest of the user's id
    memories: Annotated[tuple[Id16, ...], Meta(max_length=MAX_LISTED)] | None = None
    placed_by: Annotated[str, Meta(max_length=1_000, pattern=r"\A[^\x00]*\Z")]
    ground: str | None = None  # of a hold
    review_at: Moment | None = None


class OrderRecord(Struct, frozen=True, kw_only=True):
    """It places an order if it has `terms`, and ends it otherwise."""

    header: Header
    signer: Id16
    hlc: Stamp
    terms: Terms | None = None
    ended_at: Moment | None = None


class SignedOrder(Struct, frozen=True):
    """An encoded `OrderRecord` with its signatures."""

    body: bytes
    by_node: bytes
    by_projects: dict[Id16, bytes]


def sign(
    record: OrderRecord,
    node_key: Ed25519PrivateKey,
    project_keys: Mapping[ProjectId, Ed25519PrivateKey],
) -> bytes:
    """The bytes of a `SignedOrder`."""
    body = msgspec.msgpack.encode(record)
    by_projects = {each: records.sign(key, DOMAIN, body) for each, key in project_keys.items()}
    signed = SignedOrder(body, records.sign(node_key, DOMAIN, body), by_projects)
    return msgspec.msgpack.encode(signed)


def parse(wire: bytes) -> tuple[OrderRecord, SignedOrder]:
    """A record whose signatures are not verified yet. Raises InvalidRecord."""
    try:
        signed = msgspec.msgpack.decode(wire, type=SignedOrder)
        record = msgspec.msgpack.decode(signed.body, type=OrderRecord)
    except (msgspec.MsgspecError, ValueError, OverflowError, RecursionError) as error:
        raise InvalidRecord("the order cannot be read") from error
    if not _is_consistent(record):
        raise InvalidRecord("the fields of the order contradict each other")
    return record, signed


def _is_consistent(record: OrderRecord) -> bool:
    header = record.header
    owner = header.owner
    terms = record.terms
    if owner is not None and (owner.kind not in OWNERS or len(owner.id) != ID_BYTES):
        return False
    if terms is None:
        return record.ended_at is not None
    if record.ended_at is not None or record.signer != header.origin:
        return False
    if terms.memories is not None:
        return owner is None and terms.user is None
    return terms.user is not None or (owner is not None and header.kind == "hold")


def is_signed_by(signed: SignedOrder, node_key: bytes) -> bool:
    """Whether the node with this public key has signed it."""
    return records.verified(node_key, DOMAIN, signed.body, signed.by_node)


def granted(signed: SignedOrder, hlc: bytes, projects: Iterable[ProjectAccess]) -> set[ProjectId]:
    """Those of the projects with whose key it is signed."""
    return {
        project.project_id
        for project in projects
        if (signature := signed.by_projects.get(project.project_id))
        and any(records.verified(x, DOMAIN, signed.body, signature) for x in project.owners_at(hlc))
    }

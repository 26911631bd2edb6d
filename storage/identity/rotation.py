"""Rotation of project and node keys: a chain of records, each signed by the key that it replaces.

Ids and pins derive from the first key, so a rotation does not replace the first key's signatures.
It adds one by the newest key, without which a node accepts no access list of the project and no
link from the node. No IO.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Annotated, Final, Literal, TypeAlias

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from msgspec import Meta, Struct

from storage.errors import Conflict
from storage.identity import records
from storage.identity.records import Digest32, Epoch, Id16, InvalidRecord, Signature, Stamp8

DOMAIN_ROTATION: Final = b"mnemesh/rotation/v1"
DOMAIN_ENDORSEMENT: Final = b"mnemesh/endorsement/v1"
MAX_ROTATIONS: Final = 48
MAX_HOLDERS: Final = 16

Rotations: TypeAlias = Annotated[
    tuple[Annotated[bytes, Meta(max_length=640)], ...], Meta(max_length=MAX_ROTATIONS)
]
"""Signed `Rotation` records, oldest first."""


class Rotation(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The next key of a project or node."""

    v: Literal[1] = 1
    subject: Id16  # the project or node
    key: Digest32
    hlc: Stamp8
    epoch: Epoch = 0  # of a project: the first epoch that earlier keys cannot erase
    holders: Annotated[tuple[Id16, ...], Meta(max_length=MAX_HOLDERS)] = ()  # they get the key


@dataclass(frozen=True, slots=True)
class KeyChain:
    """A verified chain; `last` is None until the first rotation."""

    current: bytes  # public key
    wires: tuple[bytes, ...] = ()
    last: Rotation | None = None

    def follows(self, earlier: KeyChain) -> bool:
        """Whether this chain is `earlier` or continues it."""
        return self.wires[: len(earlier.wires)] == earlier.wires

    def rotated(self, key: Ed25519PrivateKey, rotation: Rotation) -> KeyChain:
        """The chain with a rotation signed by `key`, its current key. Raises Conflict when full."""
        if len(self.wires) >= MAX_ROTATIONS:
            raise Conflict(f"a key can be rotated at most {MAX_ROTATIONS} times")
        wire = records.sign_record(key, DOMAIN_ROTATION, rotation)
        return KeyChain(rotation.key, (*self.wires, wire), rotation)


def open_chain(subject: bytes, first_key: bytes, wires: Sequence[bytes]) -> KeyChain:
    """The chain that starts at a project's or node's first key. Raises InvalidInput."""
    key = first_key
    last = None
    for wire in wires:
        last = records.verify_record(wire, Rotation, DOMAIN_ROTATION, key)
        if last.subject != subject:
            raise InvalidRecord("the rotation of another key")
        key = last.key
    return KeyChain(key, tuple(wires), last)


class KeyHistory(Struct, frozen=True):
    """A project's rotations, and its newest key's signatures of access lists by their digests."""

    rotations: Rotations = ()
    endorsements: tuple[tuple[Digest32, Signature], ...] = ()

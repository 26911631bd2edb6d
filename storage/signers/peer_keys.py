"""The keys with which peers sign erasure documents and Merkle heads of their ledgers (audit logs).

A key is stored after a proof of possession, and belongs to one node and one role (erasure or
ledger) permanently. Replaced keys are not accepted for new documents, but are kept to verify
earlier ones. They get no end of validity, since a peer chooses the times in its documents and could
void them that way. The number of changes is limited, which bounds `trust.json`.
"""

from __future__ import annotations

from typing import Annotated, Final, Literal

import msgspec

from storage.identity import records
from storage.identity.keyring import KeyStore, public_bytes
from storage.identity.records import BadSignature, Digest32, InvalidRecord
from storage.model import NodeId
from storage.postgres.pool import Tx
from storage.rows.mesh import peers

DOMAIN_KEYS: Final = b"mnemesh/keys/v1"
MAX_CHANGES: Final = 16
"""Maximum key changes that are accepted from one peer."""

_Signature = Annotated[bytes, msgspec.Meta(min_length=64, max_length=64)]


class KeyProof(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A node's public keys; each signs the node's id, the erasure key and the ledger key."""

    v: Literal[1] = 1
    kind: Literal["keys"] = "keys"
    erasure: Digest32
    ledger: Digest32
    by_erasure: _Signature
    by_ledger: _Signature


def prove(node_id: NodeId, keys: KeyStore) -> KeyProof:
    """The proof that a node has its private keys."""
    erasure = keys.erasure_key()
    ledger = keys.ledger_key()
    message = node_id + public_bytes(erasure) + public_bytes(ledger)
    return KeyProof(
        erasure=public_bytes(erasure),
        ledger=public_bytes(ledger),
        by_erasure=records.sign(erasure, DOMAIN_KEYS, message),
        by_ledger=records.sign(ledger, DOMAIN_KEYS, message),
    )


async def accept(tx: Tx, peer_id: NodeId, proof: KeyProof) -> None:
    """Make these the current keys of a peer. Idempotent. Raises BadSignature, InvalidRecord."""
    message = peer_id + proof.erasure + proof.ledger
    for public, signature in ((proof.erasure, proof.by_erasure), (proof.ledger, proof.by_ledger)):
        if not records.verified(public, DOMAIN_KEYS, message, signature):
            raise BadSignature()
    if peers.Peer(peer_id, proof.erasure, proof.ledger) in await peers.all_peers(tx):
        return
    await peers.lock_keys(tx)
    claimed = {proof.erasure: (peer_id, "erasure"), proof.ledger: (peer_id, "ledger")}
    if proof.erasure == proof.ledger or any(
        public in claimed and claimed[public] != (node, role)
        for node, role, public in await known(tx)
    ):
        raise InvalidRecord("a key of another node or role")
    if sum(one.peer_id == peer_id for one in await peers.former_keys(tx)) >= MAX_CHANGES:
        raise InvalidRecord(f"more than {MAX_CHANGES} changes of keys")
    await peers.set_keys(tx, peer_id, proof.erasure, proof.ledger)


async def known(tx: Tx) -> list[tuple[NodeId, str, bytes]]:
    """(node, role, public key) for the former and current keys of all peers."""
    return [
        (peer.peer_id, role, public)
        for peer in (*await peers.former_keys(tx), *await peers.all_peers(tx))
        for role, public in (("erasure", peer.erasure_key), ("ledger", peer.ledger_key))
        if public is not None
    ]

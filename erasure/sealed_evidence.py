"""Encrypts copies of a node's evidence that are kept outside its database.

The key is derived from the ledger's key, which every backup has. So only the node reads the copies,
and it can trust one that another node hands back.
"""

from __future__ import annotations

import hmac
import secrets
from typing import Final, TypeAlias

import msgspec
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305

from storage.errors import InvalidInput
from storage.local_node import LocalNode
from storage.rows.deletion.erasures import DocumentRow

KEY_LABEL: Final = b"mnemesh/erasure/evidence-copy/v1"
NONCE_BYTES: Final = 12

Document: TypeAlias = tuple[str, DocumentRow]
"""A signed document with the id of its erasure."""


class NotOwnEvidence(InvalidInput):
    """The copy of evidence was changed, or is not from this node."""

    code = "not_own_evidence"


def seal(node: LocalNode, value: object) -> bytes:
    """The encrypted MessagePack form of a value."""
    nonce = secrets.token_bytes(NONCE_BYTES)
    return nonce + _cipher(node).encrypt(nonce, msgspec.msgpack.encode(value), None)


def unseal[T](node: LocalNode, sealed: bytes, form: type[T]) -> T:
    """The value that this node has sealed. Raises NotOwnEvidence."""
    try:
        plain = _cipher(node).decrypt(sealed[:NONCE_BYTES], sealed[NONCE_BYTES:], None)
        return msgspec.msgpack.decode(plain, type=form)
    except (InvalidTag, ValueError, msgspec.MsgspecError):
        raise NotOwnEvidence from None


def _cipher(node: LocalNode) -> ChaCha20Poly1305:
    secret = node.keys.ledger_key().private_bytes_raw()
    return ChaCha20Poly1305(hmac.digest(secret, KEY_LABEL, "sha256"))

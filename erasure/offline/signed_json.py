"""Signed JSON: its canonical bytes as in RFC 8785, and DSSE envelopes with Ed25519 signatures.

Signed and hashed JSON has no fractions and only ASCII keys. It is written with `encode` and read
with `decode`, which accepts exactly one byte form of each value. Envelopes contain in-toto
statements and tree heads (size and root hash of a Merkle log).
"""

from __future__ import annotations

import json
import re
from base64 import b64decode, b64encode
from binascii import Error as Base64Error
from collections.abc import Mapping
from dataclasses import dataclass
from hashlib import sha256
from typing import Any, ClassVar, NoReturn, TypeAlias

import rfc8785
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey

Json: TypeAlias = bool | int | str | list[Any] | dict[str, Any] | None

MAX_BYTES = 1 << 20
MAX_DEPTH = 16  # nested arrays and objects
MAX_INTEGER = (1 << 53) - 1  # the largest that JavaScript reads exactly
_INTEGER_CHARACTERS = 17  # sign and digits of MAX_INTEGER

_STRUCTURE = re.compile(rb'"(?:[^"\\]++|\\.)*+"?|[\[{]|[\]}]', re.DOTALL)

STATEMENT_PAYLOAD = "application/vnd.in-toto+json"
HEAD_PAYLOAD = "application/vnd.mnemesh.tree-head+json"
STATEMENT_TYPE = "https://in-toto.io/Statement/v1"

SIGNATURE_BYTES = 64
PUBLIC_BYTES = 32
MAX_SIGNATURES = 16


class Malformed(ValueError):
    """The bytes or the value have no canonical form."""

    code: ClassVar[str] = "malformed"
    retryable: ClassVar[bool] = False


def encode(value: object) -> bytes:
    """The canonical bytes of `value`.

    Raises Malformed for fractions and other types, integers above 2^53-1, keys that are not ASCII,
    lone surrogates, more than 16 levels and more than 1 MiB.
    """
    _check(value, 0)
    data = bytes(rfc8785.dumps(value))  # type: ignore[arg-type]
    if len(data) > MAX_BYTES:
        raise Malformed(f"more than {MAX_BYTES} bytes")
    return data


def read(data: bytes) -> Json:
    """The value of untrusted JSON in any form, for files whose own bytes are not signed.

    Size and depth are checked before parsing. Raises Malformed as `encode`, and for repeated keys.
    """
    if len(data) > MAX_BYTES:
        raise Malformed(f"more than {MAX_BYTES} bytes")
    _check_nesting(data)
    try:
        text = data.decode("utf-8")
        value: Json = json.loads(
            text,
            object_pairs_hook=_object,
            parse_int=_integer,
            parse_float=_fraction,
            parse_constant=_fraction,
        )
    except Malformed:
        raise
    except (ValueError, RecursionError) as error:
        raise Malformed("not JSON") from error
    _check(value, 0)
    return value


def decode(data: bytes) -> Json:
    """The value of signed or hashed JSON. Raises Malformed as `read`, and for another byte form."""
    value = read(data)
    if encode(value) != data:
        raise Malformed("not in canonical form")
    return value


@dataclass(frozen=True, slots=True)
class Signature:
    """One signature with the id of its key, unverified."""

    keyid: str
    sig: bytes


@dataclass(frozen=True, slots=True)
class Envelope:
    """A payload with its type and signatures; documents refer to each other by `sha256`."""

    payload: bytes
    payload_type: str
    signatures: tuple[Signature, ...]

    @property
    def sha256(self) -> bytes:
        """SHA-256 of the payload."""
        return sha256(self.payload).digest()

    def to_bytes(self) -> bytes:
        """The envelope as canonical JSON."""
        return encode(self.as_json())

    def as_json(self) -> dict[str, Json]:
        return {
            "payload": b64encode(self.payload).decode("ascii"),
            "payloadType": self.payload_type,
            "signatures": [
                {"keyid": one.keyid, "sig": b64encode(one.sig).decode("ascii")}
                for one in self.signatures
            ],
        }

    @classmethod
    def from_bytes(cls, data: bytes) -> Envelope:
        """The envelope in a file or message, its signatures unverified. Raises Malformed."""
        return cls.from_json(read(data))

    @classmethod
    def from_json(cls, value: Json) -> Envelope:
        """As `from_bytes`, from parsed JSON."""
        fields = _exactly(value, {"payload", "payloadType", "signatures"}, "envelope")
        payload_type = fields["payloadType"]
        signatures = fields["signatures"]
        if not isinstance(payload_type, str):
            raise Malformed("envelope: payloadType is not text")
        if not isinstance(signatures, list) or not 0 < len(signatures) <= MAX_SIGNATURES:
            raise Malformed(f"envelope: needs 1 to {MAX_SIGNATURES} signatures")
        return cls(
            _base64(fields["payload"], "payload"),
            payload_type,
            tuple(_signature(one) for one in signatures),
        )


def pae(payload_type: str, payload: bytes) -> bytes:
    """Pre-authentication encoding of DSSE version 1: the signed bytes."""
    kind = payload_type.encode("utf-8")
    return b"DSSEv1 %d %b %d %b" % (len(kind), kind, len(payload), payload)


def keyid(public: bytes) -> str:
    """The id of a 32-byte public key: its SHA-256 in lower hex."""
    return sha256(public).hexdigest()


def public_bytes(key: Ed25519PrivateKey) -> bytes:
    """The 32-byte public key of a signing key."""
    return key.public_key().public_bytes_raw()


def sign(payload_type: str, payload: bytes, key: Ed25519PrivateKey) -> Signature:
    """The signature of a payload; deterministic."""
    return Signature(keyid(public_bytes(key)), key.sign(pae(payload_type, payload)))


def seal(statement: dict[str, Json], key: Ed25519PrivateKey) -> Envelope:
    """The signed envelope of an in-toto statement. Raises Malformed."""
    payload = encode(statement)
    return Envelope(payload, STATEMENT_PAYLOAD, (sign(STATEMENT_PAYLOAD, payload, key),))


def verify(public: bytes, payload_type: str, payload: bytes, sig: bytes) -> bool:
    """Whether `sig` is this key's signature over the payload; False for an invalid key."""
    if len(public) != PUBLIC_BYTES or len(sig) != SIGNATURE_BYTES:
        return False
    try:
        Ed25519PublicKey.from_public_bytes(public).verify(sig, pae(payload_type, payload))
    except (InvalidSignature, ValueError):
        return False
    return True


def statement(predicate_type: str, subject: str, digest: bytes, predicate: Json) -> dict[str, Json]:
    """An in-toto statement with one subject and its SHA-256."""
    return {
        "_type": STATEMENT_TYPE,
        "predicateType": predicate_type,
        "subject": [{"digest": {"sha256": digest.hex()}, "name": subject}],
        "predicate": predicate,
    }


def signature_from_text(text: str) -> bytes:
    """The 64 bytes of a base64 signature. Raises Malformed."""
    sig = _base64(text, "sig")
    if len(sig) != SIGNATURE_BYTES:
        raise Malformed("envelope: a signature must be 64 bytes")
    return sig


def _check_nesting(data: bytes) -> None:
    depth = 0
    for match in _STRUCTURE.finditer(data):
        token = match.group()
        if token in b"[{":
            depth += 1
            if depth > MAX_DEPTH:
                raise Malformed(f"deeper than {MAX_DEPTH}")
        elif token in b"]}":
            depth -= 1


def _check(value: object, depth: int) -> None:
    if value is None or isinstance(value, bool):
        return
    if isinstance(value, int):
        if abs(value) > MAX_INTEGER:
            raise Malformed("an integer is out of range")
    elif isinstance(value, str):
        try:
            value.encode("utf-8")
        except UnicodeEncodeError as error:
            raise Malformed("text with a lone surrogate") from error
    elif isinstance(value, list | tuple | Mapping):
        if depth == MAX_DEPTH:
            raise Malformed(f"deeper than {MAX_DEPTH}")
        if isinstance(value, Mapping):
            for key in value:
                if not isinstance(key, str) or not key.isascii():
                    raise Malformed("a key is not ASCII text")
        for item in value.values() if isinstance(value, Mapping) else value:
            _check(item, depth + 1)
    else:
        raise Malformed(f"a {type(value).__name__} has no canonical form")


def _object(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    found = dict(pairs)
    if len(found) != len(pairs):
        raise Malformed("a key is repeated")
    return found


def _integer(text: str) -> int:
    if len(text) > _INTEGER_CHARACTERS:
        raise Malformed("an integer is out of range")
    return int(text)


def _fraction(text: str) -> NoReturn:
    raise Malformed("a number is not an integer")


def _signature(value: Json) -> Signature:
    fields = _exactly(value, {"keyid", "sig"}, "signature")
    key = fields["keyid"]
    sig = fields["sig"]
    if not isinstance(key, str) or not isinstance(sig, str):
        raise Malformed("envelope: a signature is not text")
    return Signature(key, signature_from_text(sig))


def _exactly(value: Json, names: set[str], what: str) -> dict[str, Json]:
    if not isinstance(value, dict) or set(value) != names:
        raise Malformed(f"{what}: must have exactly the fields {', '.join(sorted(names))}")
    return value


def _base64(value: Json, what: str) -> bytes:
    if not isinstance(value, str):
        raise Malformed(f"envelope: {what} is not text")
    try:
        data = b64decode(value, validate=True)
    except (Base64Error, ValueError) as error:
        raise Malformed(f"envelope: {what} is not base64") from error
    if b64encode(data).decode("ascii") != value:
        raise Malformed(f"envelope: {what} has more than one base64 form")
    return data

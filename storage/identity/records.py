"""Signed records that peers exchange: diffs, tombstones, erasure fences and identity cards.

A record is one map in canonical msgpack: keys are sorted bytewise, integers and lengths have their
shortest form, floats and extension types are refused, so every value has exactly one encoding. Its
id is a BLAKE2b hash of its bytes under a domain label, and the signature is over that id. The
original bytes are stored and forwarded. Which key may sign a record is decided by the caller.
Access lists are in `access_list.py`; frames between peers are encoded in `gossip/wire/codec.py`.
"""

from __future__ import annotations

import hashlib
from functools import cache
from typing import Annotated, Any, Final, Literal, TypeAlias

import msgpack
import msgspec
import numpy as np
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from msgspec import UNSET, Meta, UnsetType
from numpy.typing import NDArray

from storage.errors import InvalidInput
from storage.identity import clock
from storage.identity.keyring import verify

Id16: TypeAlias = Annotated[bytes, Meta(min_length=16, max_length=16)]
Digest32: TypeAlias = Annotated[bytes, Meta(min_length=32, max_length=32)]
Stamp8: TypeAlias = Annotated[bytes, Meta(min_length=8, max_length=8)]
Signature: TypeAlias = Annotated[bytes, Meta(min_length=64, max_length=64)]
Epoch: TypeAlias = Annotated[int, Meta(ge=0, le=2**31 - 1)]
Tag: TypeAlias = Annotated[str, Meta(max_length=128)]
Label: TypeAlias = Annotated[str, Meta(max_length=256)]
LAST_MS: Final = 2**47  # in the year 6429
Millis: TypeAlias = Annotated[int, Meta(ge=0, le=LAST_MS)]

DiffKind: TypeAlias = Literal["add", "revise", "promote"]

MAX_TAGS = 64
MAX_CORRECTED = 64
MAX_CARD_NAME = 128  # characters
MAX_LABEL_BYTES = 640
"""UTF-8 bytes of a label; an entry of a unique index has four of them and 2,704 bytes at most."""
INLINE_BYTES = 16 * 1024
CONTENT_BYTES = 1 << 20
DOMAIN_DIFF = b"mnemesh/diff/v1"
DOMAIN_TOMBSTONE = b"mnemesh/tombstone/v1"
DOMAIN_FENCE = b"mnemesh/fence/v1"
DOMAIN_FENCE_HOME = b"mnemesh/fence-home/v1"
DOMAIN_SELECTION = b"mnemesh/selection/v1"
DOMAIN_USER_FENCE = b"mnemesh/user-fence/v1"
DOMAIN_CARD = b"mnemesh/card/v1"
DOMAIN_ACL = b"mnemesh/acl/v1"

Value: TypeAlias = bool | int | str | bytes | list[Any] | dict[str, Any] | None

MAX_BYTES = 1 << 20
MAX_MEMBERS = 1_000
MAX_ADMITTED = 2_000
"""Members and removed nodes of a project together."""
MAX_ITEMS = 4096
"""Items of a list or map in a record."""
MAX_DEPTH = 8  # nested arrays and maps
MAX_SELECTED = 2_000
"""Maximum memories in one erasure of selected memories; their tombstones take 0.7 MB."""


class InvalidRecord(InvalidInput):
    """A signed record is malformed."""

    code = "malformed"


class NonCanonical(InvalidInput):
    """The bytes are not in canonical form."""

    code = "noncanonical"


class BadSignature(InvalidInput):
    """A signed record's signature does not verify."""

    code = "bad_signature"


class Ended(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The mark of a memory that its home has superseded."""

    by: Id16  # its own id if nothing has replaced it
    at_ms: Millis


class Stated(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The text that a claim quotes, which is outdated once the claim has ended."""

    source: Id16
    key: Label


class DiffMeta(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The fields of a memory that is sent to peers, beside its text and vector.

    `importance_ppm` is in millionths, times are milliseconds since 1970. Rarely used fields are
    omitted when unset.
    """

    type: Annotated[str, Meta(max_length=64)] = "fact"
    tags: Annotated[tuple[Tag, ...], Meta(max_length=MAX_TAGS)] = ()
    who: Label | None = None  # the speaker
    importance_ppm: Annotated[int, Meta(ge=0, le=1_000_000)] = 500_000  # 0 to 1 in millionths
    pinned: bool = False
    created_ms: Millis  # since 1970
    expires_ms: Millis | None = None  # since 1970
    scope_label: Label | None = None  # free text; duplicates are detected within one label
    source_type: Label | UnsetType = UNSET
    source_id: Label | UnsetType = UNSET  # id in the system that it came from
    sequence: Label | UnsetType = UNSET  # the conversation or file that it is a part of
    position: Annotated[int, Meta(ge=0, le=2**31 - 1)] | UnsetType = UNSET  # index in `sequence`
    # a JSON object as text, with the inline content at most 16 KiB
    metadata: Annotated[str, Meta(min_length=1, max_length=INLINE_BYTES)] | UnsetType = UNSET
    user_id: Label | UnsetType = UNSET
    held_ms: Millis | UnsetType = UNSET  # when its wording came to its place
    ended: Ended | UnsetType = UNSET
    stated: Stated | UnsetType = UNSET


class ContentRef(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """BLAKE2b-256 and length in bytes of a content above 16 KiB, which peers fetch on demand."""

    digest: Digest32
    length: Annotated[int, Meta(gt=0, le=CONTENT_BYTES)]


class DiffBody(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The announcement to peers of a memory or of its new version.

    `hlc` is the version: of two diffs of a memory the one with the higher timestamp is valid. `emb`
    is the vector in `emb_dtype`, little endian. `e0_milli` is the energy of the walk in
    thousandths, `hop_max` its longest path.
    """

    v: Literal[1] = 1
    kind: DiffKind  # new memory, new version, or summary
    project: Id16
    agent: Id16
    origin: Id16  # the node that wrote the memory
    agent_epoch: Epoch
    project_epoch: Epoch
    hlc: Stamp8  # of the last change of the memory, big endian
    nonce: Id16  # random, makes equal diffs distinct
    memory: Id16
    # kind of the memory: as an agent stored it (cell), summary of a cluster (l1) or of l1 clusters
    # (l2), l2 that was stable for 24 h (beacon), or description of an agent
    mkind: Literal["cell", "l1", "l2", "beacon", "agent"]
    model: Annotated[str, Meta(min_length=1, max_length=200)]  # embedding model
    emb: Annotated[bytes, Meta(min_length=2, max_length=4 * 4096)]  # little-endian vector
    emb_dtype: Literal["f16", "f32"] = "f16"
    content: Annotated[str, Meta(max_length=INLINE_BYTES)] | None = None  # inline, at most 16 KiB
    content_ref: ContentRef | None = None
    meta: DiffMeta
    enc: Literal[0] = 0  # encryption of the content; 0 is none
    # the memories that a cell replaces
    parents: Annotated[tuple[Id16, ...], Meta(max_length=MAX_CORRECTED)] = ()
    e0_milli: Annotated[int, Meta(ge=0, le=10**9)]  # energy of the walk, thousandths
    ttl_ms: Annotated[int, Meta(gt=0, le=86_400_000)]  # lifetime of the diff
    hop_max: Annotated[int, Meta(ge=1, le=64)]  # longest path of the walk


class WithdrawalBody(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A version of a memory that is not shared: private, archived or soft-deleted.

    Peers delete their copies and refuse older versions. Signed like a diff.
    """

    v: Literal[1] = 1
    kind: Literal["withdraw"] = "withdraw"
    project: Id16
    agent: Id16
    origin: Id16  # the agent's home
    agent_epoch: Epoch
    project_epoch: Epoch
    hlc: Stamp8  # of the change
    nonce: Id16
    memory: Id16


class TombstoneBody(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The deletion of a memory, by ids alone: a text or a vector would spread what it deletes.

    `agent` is a keyed hash of the agent's id: the id itself would outlive the agent's erasure.
    """

    v: Literal[1] = 1
    kind: Literal["tombstone"] = "tombstone"
    project: Id16
    agent: Digest32
    origin: Id16  # the node that deleted the memory
    home: Id16  # the node that wrote it
    agent_epoch: Epoch
    project_epoch: Epoch
    hlc: Stamp8
    nonce: Id16
    target: Id16  # the deleted memory
    mkind: Literal["cell", "l1", "l2", "beacon", "agent"]  # kind of the memory
    cause: Literal["forget", "supersede", "erase"]
    """`forget`: deleted for ever. `erase`: a signed request follows, on which members count and
    remove their copies."""
    route_ref: Id16 | None = None  # reserved


class FenceBody(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The erasure of an agent or project, which ends its epoch.

    `scope_handle` is a keyed hash of its id. Content with an epoch up to `epoch_floor` or a
    timestamp up to `hlc_floor` is refused permanently. The fence of an agent contains the key that
    verifies it, since the agent's card is erased, and the signature of its home, so that a member
    cannot fill other nodes' tables with fences of agents that never existed.
    """

    v: Literal[1] = 1
    kind: Literal["fence"] = "fence"
    scope_kind: Literal["agent", "project"]
    scope_handle: Digest32
    projects: Annotated[tuple[Id16, ...], Meta(max_length=64)]  # their members receive the fence
    key: Digest32 | None = None  # public key of the agent; None for a project
    home_sig: Signature | None = None  # of the node `origin` over `scope_handle`; see `key`
    epoch_floor: Annotated[int, Meta(ge=1, le=2**31 - 1)]  # epochs up to it are refused
    hlc_floor: Stamp8  # timestamps up to it are refused
    hlc: Stamp8  # of the fence itself
    origin: Id16
    nonce: Id16
    erasure_id: Annotated[str, Meta(min_length=4, max_length=64)]


class SelectionFence(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The erasure of selected memories, signed by the node that erases them."""

    v: Literal[1] = 1
    kind: Literal["selection"] = "selection"
    selection: Id16  # the id of this set of memories, see `model.selection_of`
    hlc: Stamp8
    origin: Id16


class UserFence(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The erasure of a user of one agent or project, signed by the agent or a project owner.

    The user's shared memories with a timestamp up to `hlc` are refused permanently.
    """

    v: Literal[1] = 1
    kind: Literal["user"] = "user"
    scope_handle: Digest32
    user: Id16  # the digest of the user's id, see `user_scope.masked`
    projects: Annotated[tuple[Id16, ...], Meta(max_length=64)]  # their members receive the fence
    key: Digest32 | None = None  # public key of the agent; None for the one project in `projects`
    epoch: Annotated[int, Meta(ge=1, le=2**31 - 2)]  # counts the user's erasures
    hlc: Stamp8
    origin: Id16


class SelectionMessage(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A signed `SelectionFence`, and a signed tombstone for each memory that a member may know."""

    fence: Annotated[bytes, Meta(max_length=4096)]
    tombstones: Annotated[
        tuple[Annotated[bytes, Meta(max_length=4096)], ...], Meta(max_length=MAX_SELECTED)
    ]


class SelectionConsent(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A node's permission for another node to erase memories of its agents.

    `found` is the number of memories and logged recall queries; those that members have copies of
    come with their signed tombstones.
    """

    found: Annotated[int, Meta(ge=0, le=MAX_SELECTED)]
    tombstones: Annotated[
        tuple[Annotated[bytes, Meta(max_length=4096)], ...], Meta(max_length=MAX_SELECTED)
    ]


class AgentCard(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The home of an agent that writes in a project, signed by the agent and then by the home.

    The agent's id is the hash of `public`.
    """

    v: Literal[1] = 1
    kind: Literal["agent"] = "agent"
    public: Digest32
    project: Id16
    home: Id16
    hlc: Stamp8  # the newest card of an agent and project is valid
    # display name, not unique
    name: Annotated[str, Meta(min_length=1, max_length=MAX_CARD_NAME)] | UnsetType = UNSET
    group: Label | UnsetType = UNSET  # agents with the read policy of this group read its memories
    only_group: bool | UnsetType = UNSET  # it has that read policy, and has not retired


class NodeCard(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The keys with which a node signs erasure documents and tree heads."""

    v: Literal[1] = 1
    kind: Literal["node"] = "node"
    node: Id16
    erasure: Digest32
    ledger: Digest32  # signs the heads of its Merkle log of erasures
    hlc: Stamp8  # its wall clock, which peers compare with theirs


class SignedRecord(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The original bytes of a record, and its signature."""

    b: Annotated[bytes, Meta(max_length=MAX_BYTES)]
    s: Signature


_ENCODER: Final = msgspec.msgpack.Encoder(order="sorted")


def or_unset[T](value: T | None) -> T | UnsetType:
    """`value`, or UNSET for None, so that the field is omitted from the record."""
    return UNSET if value is None else value


def or_none[T](value: T | UnsetType) -> T | None:
    """The reverse of `or_unset`."""
    return None if value is UNSET else value


def encode(record: msgspec.Struct) -> bytes:
    """Canonical bytes of a record, as from `pack`; missing optional fields are nil.

    Raises NonCanonical for lone surrogates and integers above 64 bits.
    """
    try:
        return _ENCODER.encode(record)
    except (ValueError, OverflowError) as error:
        raise NonCanonical("the record cannot be written in canonical form") from error


def decode[R: msgspec.Struct](data: bytes, kind: type[R], *, max_bytes: int = MAX_BYTES) -> R:
    """Decode a record from canonical bytes, and check that each `Stamp8` is a valid timestamp.

    Raises InvalidRecord, NonCanonical.
    """
    value = _parse(data, max_bytes)
    try:
        record = msgspec.convert(value, kind, builtin_types=(bytes,), strict=True)
        for name in _stamps(kind):
            clock.from_bytes(getattr(record, name))
    except (ValueError, RecursionError) as error:
        unpack_map(data, max_bytes=max_bytes)  # raises NonCanonical before InvalidRecord
        raise InvalidRecord(f"not a {kind.__name__}") from error
    if encode(record) != data:
        raise NonCanonical()
    return record


def decode_diff(body: bytes) -> DiffBody:
    """A diff with either content or a content reference, and a valid vector.

    Raises InvalidRecord.
    """
    return decode_diff_and_vector(body)[0]


def decode_diff_and_vector(body: bytes) -> tuple[DiffBody, NDArray[np.float32]]:
    """As `decode_diff`, with the diff's `vector`."""
    diff = decode(body, DiffBody, max_bytes=48 * 1024)
    if (diff.content is None) == (diff.content_ref is None):
        raise InvalidRecord("a diff has either content or a content reference")
    inline = f"{diff.content or ''}{or_none(diff.meta.metadata) or ''}"
    if len(inline.encode("utf-8")) > INLINE_BYTES:
        raise InvalidRecord(f"inline content above {INLINE_BYTES} bytes")
    if len(diff.emb) % (2 if diff.emb_dtype == "f16" else 4):
        raise InvalidRecord("the embedding is cut")
    return diff, vector(diff)


def decode_deletion(body: bytes) -> TombstoneBody | WithdrawalBody | FenceBody | UserFence:
    """A tombstone, withdrawal or fence, by its `kind`. Raises InvalidRecord, NonCanonical."""
    kind = unpack_map(body, max_bytes=4096).get("kind")
    if kind == "user":
        return decode(body, UserFence)
    if kind == "withdraw":
        return decode(body, WithdrawalBody)
    return decode(body, FenceBody) if kind == "fence" else decode(body, TombstoneBody)


def open_fence(
    wire: bytes,
) -> tuple[FenceBody | SelectionFence | UserFence, SignedRecord, tuple[bytes, ...]]:
    """A fence, its signed record, and the tombstones that accompany a `SelectionFence`.

    Raises InvalidRecord, NonCanonical.
    """
    tombstones: tuple[bytes, ...] = ()
    if "tombstones" in unpack_map(wire):
        message = decode(wire, SelectionMessage)
        wire = message.fence
        tombstones = message.tombstones
    signed = parse_signed(wire, max_bytes=4096)
    kind = unpack_map(signed.b).get("kind")
    if kind == "user":
        return decode(signed.b, UserFence), signed, tombstones
    if kind == "selection":
        return decode(signed.b, SelectionFence), signed, tombstones
    return decode(signed.b, FenceBody), signed, tombstones


def vector(diff: DiffBody) -> NDArray[np.float32]:
    """The vector of a diff, float32 of shape (dim,), scaled to length 1 as SQL searches assume.

    Raises InvalidRecord unless it is finite and not zero in half precision, as it is stored.
    """
    dtype = "<f2" if diff.emb_dtype == "f16" else "<f4"
    values = np.frombuffer(diff.emb, dtype=dtype).astype(np.float32)
    half = np.finfo(np.float16)
    if not half.smallest_subnormal <= np.abs(values).max() <= half.max:  # also for NaN
        raise InvalidRecord("the embedding is not a usable vector")
    length = float(np.sqrt(values.dot(values)))
    if abs(length - 1) > 0.01:  # more than rounding
        values = (values / length).astype(np.float16).astype(np.float32)
    return values


def content_digest(content: bytes) -> bytes:
    """BLAKE2b-256 of a content in UTF-8."""
    return hashlib.blake2b(content, digest_size=32).digest()


def record_id(domain: bytes, body: bytes) -> bytes:
    """BLAKE2b-256 of the domain label and the record's bytes."""
    return hashlib.blake2b(domain + body, digest_size=32).digest()


def sign(key: Ed25519PrivateKey, domain: bytes, body: bytes) -> bytes:
    """The 64-byte Ed25519 signature of a record."""
    return key.sign(domain + record_id(domain, body))


def verified(public: bytes, domain: bytes, body: bytes, signature: bytes) -> bool:
    """Whether the key `public` signed these bytes under this domain label."""
    return verify(public, signature, domain + record_id(domain, body))


def sign_record(key: Ed25519PrivateKey, domain: bytes, record: msgspec.Struct) -> bytes:
    """Encode and sign a record; returns the bytes of a `SignedRecord`."""
    return sign_bytes(key, domain, encode(record))


def sign_bytes(key: Ed25519PrivateKey, domain: bytes, body: bytes) -> bytes:
    """As `sign_record`, for a record that is encoded or was signed by another key."""
    return encode(SignedRecord(b=body, s=sign(key, domain, body)))


def parse_signed(wire: bytes, *, max_bytes: int = MAX_BYTES) -> SignedRecord:
    """Bytes and signature of a signed record; the signature is not verified."""
    return decode(wire, SignedRecord, max_bytes=max_bytes)


def verify_record[R: msgspec.Struct](wire: bytes, kind: type[R], domain: bytes, public: bytes) -> R:
    """The record in `wire`. Raises BadSignature, InvalidRecord, NonCanonical."""
    signed = parse_signed(wire)
    if not verified(public, domain, signed.b, signed.s):
        raise BadSignature()
    return decode(signed.b, kind)


def pack(value: Value) -> bytes:
    """Canonical bytes of `value`.

    Raises NonCanonical for floats and other types, keys that are not text, lone surrogates, and
    more than 8 levels.
    """
    try:
        return bytes(msgpack.packb(_ordered(value, 0), use_bin_type=True))
    except (TypeError, ValueError, OverflowError) as error:
        raise NonCanonical("the value cannot be written in canonical form") from error


def unpack(data: bytes, *, max_bytes: int = MAX_BYTES) -> Value:
    """The value of canonical bytes; safe for untrusted input.

    Bounds size, items and depth. Raises NonCanonical, also when the value has another encoding.
    """
    value = _parse(data, max_bytes)
    if pack(value) != data:
        raise NonCanonical()
    return value


def _parse(data: bytes, max_bytes: int) -> Value:
    """The value of any msgpack within the limits. Raises NonCanonical."""
    if len(data) > max_bytes:
        raise NonCanonical(f"more than {max_bytes} bytes")
    try:
        value: Value = msgpack.unpackb(
            data,
            raw=False,
            strict_map_key=True,
            max_str_len=max_bytes,
            max_bin_len=max_bytes,
            max_array_len=MAX_ITEMS,
            max_map_len=MAX_ITEMS,
            max_ext_len=0,
        )
    except (ValueError, msgpack.UnpackException, RecursionError) as error:
        raise NonCanonical("the bytes do not decode") from error
    return value


def unpack_map(data: bytes, *, max_bytes: int = MAX_BYTES) -> dict[str, Any]:
    """As `unpack`, for a record that is a map."""
    value = unpack(data, max_bytes=max_bytes)
    if not isinstance(value, dict):
        raise NonCanonical("the record is not a map")
    return value


@cache
def _stamps(kind: type[msgspec.Struct]) -> tuple[str, ...]:
    return tuple(each.name for each in msgspec.structs.fields(kind) if each.type == Stamp8)


def _ordered(value: Value, depth: int) -> Value:
    if depth > MAX_DEPTH:
        raise NonCanonical(f"deeper than {MAX_DEPTH}")
    if value is None or isinstance(value, bool | int | str | bytes):
        return value
    if isinstance(value, list):
        return [_ordered(item, depth + 1) for item in value]
    if isinstance(value, dict):
        if not all(isinstance(key, str) for key in value):
            raise NonCanonical("a map key is not text")
        keys = sorted(value, key=lambda key: key.encode("utf-8", "surrogatepass"))
        return {key: _ordered(value[key], depth + 1) for key in keys}
    raise NonCanonical(f"a {type(value).__name__} has no canonical form")

"""Digests: compact summaries of a member's memories, by which peers choose the members to query.

Similar memories form up to 256 groups. For each group a digest has the sign bits of the mean
vector, and a two-byte hash of each distinct word stem. Small groups predict hits much better than
one summary of the whole node, and many coarse vectors better than a few exact ones (`ops/dev bench
ask`).

A digest is a pure function of the memories that it describes: `build` gives the same bytes for the
same set, so after a removal the next digest is the one of a node that never had the memory.

    key = digest_key(handle_key, project)
    rows = [DigestRow(vector, text), ...]            # live, shared memories
    body = build(rows, DigestHead(node, project, model, version), key)   # in a worker thread
    signature = sign(private, body)
    digest = decode_signed(body, signature, peer, public)                # at the receiver
"""

from __future__ import annotations

import hashlib
import hmac
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass
from typing import Annotated, Final, Literal, NamedTuple

import msgspec
import numpy as np
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from msgspec import Meta
from numpy.typing import NDArray

from storage.identity import clock, records
from storage.identity.records import Id16, InvalidRecord, Stamp8
from storage.model import Hlc, NodeId, ProjectId
from storage.text.terms import main_stems

DOMAIN_DIGEST: Final = b"mnemesh/digest/v1"
MAX_GROUPS: Final = 256
MAX_DIGEST: Final = 48 * 1024
"""Largest accepted digest, in bytes."""
DIGEST_BYTES: Final = 16 * 1024
"""Default size limit of a built digest, in bytes; see `ask.digest_kib`."""
HEAD_BYTES: Final = 384
"""Upper bound on the bytes of all fields except the groups, with a 200-character model id."""
MOST_STEMS: Final = 128
"""Maximum number of stems per memory, so that a long text leaves room for the others."""
CODE_SHARES: Final = (1.0, 0.4, 0.25)
"""Limits on the sign bits' share of a digest; the first that fits nearly all stems is used."""
MOST_CUT: Final = 0.15
"""Maximum number of dropped stems, as a fraction of the stems that fit."""
ROUNDS: Final = 2
"""Rounds of k-means; more do not change which members are chosen."""

Codes = NDArray[np.uint8]
Fingerprints = NDArray[np.uint16]


class DigestRow(NamedTuple):
    """A memory that a digest describes."""

    vector: NDArray[np.float32]  # shape (d,), length 1
    text: str


class DigestHead(NamedTuple):
    """The node, project, model and version of a digest."""

    node_id: NodeId
    project: ProjectId
    model: str  # id of the embedding model
    version: Hlc  # HLC timestamp at which the rows were read


class DigestBody(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The signed form; its canonical bytes are sent."""

    v: Literal[1] = 1
    node: Id16
    project: Id16
    model: Annotated[str, Meta(min_length=1, max_length=200)]
    version: Stamp8
    memories: Annotated[int, Meta(ge=0, le=2**31 - 1)]  # number of memories
    codes: bytes  # one bit for each component of a group's mean vector, set if positive
    sizes: Annotated[bytes, Meta(max_length=2 * MAX_GROUPS)]  # uint16 stem count per group
    stems: bytes  # little-endian uint16 stem hashes, group by group, ascending within each


@dataclass(frozen=True, slots=True, eq=False)
class MemberDigest:
    """A decoded digest of g groups of similar memories."""

    head: DigestHead
    memories: int  # number of memories that it describes
    codes: Codes  # signs of the groups' mean vectors as bits, shape (g, ceil(d / 8))
    sizes: NDArray[np.uint16]  # number of stems in each group, shape (g,)
    stems: Fingerprints  # of all groups, ascending
    groups: NDArray[np.uint8]  # the group of each of `stems`

    @property
    def is_single(self) -> bool:
        """Whether each group is one memory."""
        return self.memories == len(self.codes)


def digest_key(handle_key: bytes, project: ProjectId) -> bytes:
    """The key of a project's stem hashes, derived from `handle_key`, a secret of the mesh."""
    return hmac.new(handle_key, DOMAIN_DIGEST + project, hashlib.sha256).digest()


def fingerprints(key: bytes, stems: Iterable[str]) -> Fingerprints:
    """Two bytes of the keyed BLAKE2b hash of each stem, in their order."""
    made = [hashlib.blake2b(each.encode(), key=key, digest_size=2).digest() for each in stems]
    return np.frombuffer(b"".join(made), "<u2")


def build(
    rows: Collection[DigestRow], head: DigestHead, key: bytes, max_bytes: int = DIGEST_BYTES
) -> bytes:
    """The canonical bytes of the digest of these memories, at most `max_bytes`.

    Blocks for about 0.1 s with 450 memories; for a worker thread.
    """
    stems_of = [main_stems(row.text, MOST_STEMS) for row in rows]
    every = list(set().union(*stems_of))
    hash_of = dict(zip(every, fingerprints(key, every).tolist(), strict=True))
    described = sorted(
        (np.array(sorted({hash_of[each] for each in found}), "<u2").tobytes(), row.vector.tobytes())
        for row, found in zip(rows, stems_of, strict=True)
    )
    vectors = np.array([np.frombuffer(vector, np.float32) for _, vector in described])
    stems = [np.frombuffer(found, "<u2") for found, _ in described]
    codes, sizes, chosen = _fitting(vectors, stems, max_bytes - HEAD_BYTES)
    return records.encode(
        DigestBody(
            node=head.node_id,
            project=head.project,
            model=head.model,
            version=clock.to_bytes(head.version),
            memories=len(rows),
            codes=codes.tobytes(),
            sizes=sizes.astype("<u2").tobytes(),
            stems=chosen.astype("<u2").tobytes(),
        )
    )


def sign(key: Ed25519PrivateKey, body: bytes) -> bytes:
    """The node key's signature over a digest, 64 bytes."""
    return records.sign(key, DOMAIN_DIGEST, body)


def decode_signed(body: bytes, signature: bytes, node_id: NodeId, public: bytes) -> MemberDigest:
    """The verified digest of a peer. `public` is the peer's raw node key.

    Raises BadSignature when the signature or the node id does not match, InvalidRecord or
    NonCanonical for bytes that are no digest.
    """
    if not records.verified(public, DOMAIN_DIGEST, body, signature):
        raise records.BadSignature()
    digest = decode(body)
    if digest.head.node_id != node_id:
        raise records.BadSignature("the digest names another node")
    return digest


def decode(body: bytes) -> MemberDigest:
    """Parse a digest whose signature was already verified.

    Raises InvalidRecord or NonCanonical.
    """
    parsed = records.decode(body, DigestBody, max_bytes=MAX_DIGEST)
    if len(parsed.sizes) % 2 or len(parsed.stems) % 2:
        raise InvalidRecord("the digest has half a number")
    sizes = np.frombuffer(parsed.sizes, "<u2")
    found = np.frombuffer(parsed.stems, "<u2")
    if int(sizes.sum(dtype=np.int64)) != found.size:
        raise InvalidRecord("the digest has other stems than its groups say")
    width, rest = divmod(len(parsed.codes), max(sizes.size, 1))
    if rest or (width == 0) != (sizes.size == 0):
        raise InvalidRecord("the digest has other codes than its groups say")
    if parsed.memories < sizes.size:
        raise InvalidRecord("the digest has more groups than memories")
    groups = np.repeat(np.arange(sizes.size, dtype=np.uint8), sizes)
    if (np.diff(groups.astype(np.int64) << 16 | found) <= 0).any():
        raise InvalidRecord("the digest's stems are not ascending")
    head = DigestHead(parsed.node, parsed.project, parsed.model, clock.from_bytes(parsed.version))
    codes = np.frombuffer(parsed.codes, np.uint8).reshape(sizes.size, width)
    order = np.argsort(found, kind="stable")
    return MemberDigest(head, parsed.memories, codes, sizes, found[order], groups[order])


class _Groups(NamedTuple):
    """Codes, sizes and stems as in `DigestBody`."""

    codes: Codes
    sizes: NDArray[np.int64]
    stems: NDArray[np.int64]


def _fitting(vectors: NDArray[np.float32], stems: Sequence[Fingerprints], room: int) -> _Groups:
    """Group the memories so that the encoding fits in `room` bytes.

    Fewer groups repeat fewer stems. If that is not enough, the least informative stems are dropped.
    """
    if not stems:
        return _Groups(np.empty((0, 0), np.uint8), np.empty(0, np.int64), np.empty(0, np.int64))
    owners = np.repeat(np.arange(len(stems)), [found.size for found in stems])
    every = np.concatenate(stems).astype(np.int64)
    width = -(-vectors.shape[1] // 8) + 2
    for share in CODE_SHARES:
        count = max(1, min(MAX_GROUPS, len(stems), int(share * room) // width))
        labels, sums = _cluster(vectors, count)
        keys, rows = np.unique(labels[owners] << 16 | every, return_counts=True)
        left = (room - len(sums) * width) // 2
        if len(keys) <= (1 + MOST_CUT) * left:
            break
    if len(keys) > left:
        rarity = np.log1p(len(stems) / np.bincount(every)[keys & 0xFFFF])
        keys = keys[np.sort(np.argsort(-rows * rarity, kind="stable")[:left])]
    sizes = np.bincount(keys >> 16, minlength=len(sums))
    return _Groups(np.packbits(sums > 0, axis=1), sizes, keys & 0xFFFF)


def _cluster(
    vectors: NDArray[np.float32], count: int
) -> tuple[NDArray[np.int64], NDArray[np.float32]]:
    """Spherical k-means: the group of each row, and the sum of each group's rows.

    There may be fewer groups than `count`.
    """
    if count == len(vectors):
        return np.arange(count), vectors
    centres = vectors[np.random.default_rng(0).permutation(len(vectors))[:count]]
    labels = np.empty(0, np.int64)
    for _ in range(ROUNDS):
        _, labels = np.unique((vectors @ centres.T).argmax(axis=1), return_inverse=True)
        order = np.argsort(labels, kind="stable")
        starts = np.flatnonzero(np.diff(labels[order], prepend=-1))
        centres = np.add.reduceat(vectors[order], starts, axis=0)
        lengths = np.linalg.norm(centres, axis=1, keepdims=True)
        sums = centres
        centres = centres / np.maximum(lengths, 1e-9)
    return labels, sums

"""Hashes in the documents of an erasure: Merkle trees with their proofs, leaves, roots and ids.

Trees and proofs follow RFC 9162, section 2.1. Records appear in documents only as Merkle roots over
HMAC leaves. The domain separation labels are part of the document format.
"""

from __future__ import annotations

import hmac
from base64 import b32encode
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from hashlib import sha256
from hmac import compare_digest
from itertools import islice
from operator import ge

EMPTY_ROOT = sha256(b"").digest()
NO_LEAF = bytes(32)
"""Placeholder for the previous entry's leaf hash in the first entry of a log."""
MAX_SIZE = 1 << 53  # leaves of a tree

_ERASURE_LABEL = b"mnemesh/erasure/v1"
_LEAF_LABEL = b"mnemesh/erasure/leaf/v1"
_REQUEST_LABEL = b"mnemesh/erasure/request/v1"
_PAGE = 1024  # leaf hashes in memory
_BLOCK_BYTES = 64  # of SHA-256
_INNER_PAD, _OUTER_PAD = (bytes(byte ^ pad for byte in range(256)) for pad in (0x36, 0x5C))


def leaf_hash(entry: bytes) -> bytes:
    """The leaf hash of an entry."""
    return sha256(b"\x00" + entry).digest()


def node_hash(left: bytes, right: bytes) -> bytes:
    """The hash of an inner node with these children."""
    return sha256(b"\x01" + left + right).digest()


@dataclass(frozen=True, slots=True)
class Frontier:
    """An append-only tree without its leaves: enough to append, and to compute the root."""

    size: int = 0  # leaves
    peaks: tuple[bytes, ...] = ()  # roots of its perfect subtrees, largest first; at most 53

    def __post_init__(self) -> None:
        if self.size < 0 or len(self.peaks) != self.size.bit_count():
            raise ValueError("a frontier holds one hash for each set bit of its size")

    def append(self, hashed: bytes) -> Frontier:
        """The tree with one more leaf hash."""
        return self.extend([hashed])

    def extend(self, hashes: Iterable[bytes]) -> Frontier:
        """The tree with more leaf hashes; they are read in pages, and hashed level by level."""
        peaks = list(self.peaks)
        size = self.size
        unread = iter(hashes)
        while level := list(islice(unread, _PAGE)):
            before = size
            size = size + len(level)
            unpaired = []
            while level:
                if before & 1:
                    level.insert(0, peaks.pop())
                if len(level) & 1:
                    unpaired.append(level.pop())
                level = list(map(node_hash, level[::2], level[1::2]))
                before >>= 1
            peaks += reversed(unpaired)
        return Frontier(size, tuple(peaks))

    @property
    def root(self) -> bytes:
        """The root, 32 bytes."""
        if not self.peaks:
            return EMPTY_ROOT
        total = self.peaks[-1]
        for peak in reversed(self.peaks[:-1]):
            total = node_hash(peak, total)
        return total


def root(entries: Iterable[bytes]) -> bytes:
    """The root over entries in this order, in constant memory."""
    return root_of_hashes(leaf_hash(entry) for entry in entries)


def root_of_hashes(hashes: Iterable[bytes]) -> bytes:
    """The root over leaf hashes in this order."""
    return Frontier().extend(hashes).root


def inclusion_path(hashes: Sequence[bytes], index: int) -> list[bytes]:
    """The inclusion proof of leaf `index`: sibling hashes, lowest first. Raises IndexError."""
    if not 0 <= index < len(hashes):
        raise IndexError("no such leaf")
    path: list[bytes] = []
    low = 0
    high = len(hashes)
    while high - low > 1:
        middle = low + _split(high - low)
        if index < middle:
            path.append(root_of_hashes(hashes[middle:high]))
            high = middle
        else:
            path.append(root_of_hashes(hashes[low:middle]))
            low = middle
    path.reverse()
    return path


def consistency_path(hashes: Sequence[bytes], first: int) -> list[bytes]:
    """The consistency proof from the tree over the first `first` leaves to the tree over all.

    Empty for equal sizes. Raises IndexError unless 0 < first <= number of leaves.
    """
    if not 0 < first <= len(hashes):
        raise IndexError("no such size")
    path: list[bytes] = []
    low = 0
    high = len(hashes)
    whole = True
    while high != first:
        middle = low + _split(high - low)
        if first <= middle:
            path.append(root_of_hashes(hashes[middle:high]))
            high = middle
        else:
            path.append(root_of_hashes(hashes[low:middle]))
            low = middle
            whole = False
    if not whole:
        path.append(root_of_hashes(hashes[low:high]))
    path.reverse()
    return path


def root_from_inclusion(
    hashed: bytes, index: int, size: int, path: Sequence[bytes]
) -> bytes | None:
    """The root that an inclusion proof gives, or None for a path of the wrong length.

    RFC 9162, section 2.1.3.2.
    """
    if not 0 <= index < size <= MAX_SIZE:
        return None
    position = index
    last = size - 1
    total = hashed
    for sibling in path:
        if last == 0:
            return None
        if position & 1 or position == last:
            total = node_hash(sibling, total)
            while not position & 1 and position:
                position >>= 1
                last >>= 1
        else:
            total = node_hash(total, sibling)
        position >>= 1
        last >>= 1
    return total if last == 0 else None


def verify_inclusion(
    hashed: bytes, index: int, size: int, path: Sequence[bytes], expected: bytes
) -> bool:
    """Whether the leaf hash is at `index` in the tree of `size` leaves with the `expected` root."""
    found = root_from_inclusion(hashed, index, size, path)
    return found is not None and compare_digest(found, expected)


def verify_consistency(
    first: int, second: int, first_root: bytes, second_root: bytes, path: Sequence[bytes]
) -> bool:
    """Whether the tree of size `first` is a prefix of the tree of size `second`.

    RFC 9162, section 2.1.4.2. False for a `first` of 0.
    """
    if not 0 < first <= second <= MAX_SIZE:
        return False
    if first == second:
        return not path and compare_digest(first_root, second_root)
    hashes = list(path)
    if first & (first - 1) == 0:
        hashes.insert(0, first_root)
    if not hashes:
        return False
    position = first - 1
    last = second - 1
    while position & 1:
        position >>= 1
        last >>= 1
    old = new = hashes[0]
    for hashed in hashes[1:]:
        if last == 0:
            return False
        if position & 1 or position == last:
            old = node_hash(hashed, old)
            new = node_hash(hashed, new)
            while not position & 1 and position:
                position >>= 1
                last >>= 1
        else:
            new = node_hash(new, hashed)
        position >>= 1
        last >>= 1
    return last == 0 and compare_digest(old, first_root) and compare_digest(new, second_root)


def length_prefixed(*parts: bytes) -> bytes:
    """The parts, each after its length as 4 bytes big-endian: an injective encoding."""
    return b"".join(len(part).to_bytes(4, "big") + part for part in parts)


def user_handle(proof: bytes, user_id: str) -> bytes:
    """The handle of a user in a certificate; `proof` is the key that the node derives for them."""
    digest = sha256(user_id.encode("utf-8", "surrogatepass")).digest()[:16]
    return hmac.digest(proof, b"user\x00" + digest, sha256)


def erasure_id(mesh_id: str, handle: bytes, epoch: int) -> str:
    """The id of an erasure, the same on every node.

    `handle` is the 32-byte pseudonym of what is erased, `epoch` the generation of it that ends.
    """
    digest = sha256(
        length_prefixed(_ERASURE_LABEL, mesh_id.encode("utf-8"), handle, epoch.to_bytes(8, "big"))
    ).digest()
    return "er_" + b32encode(digest).decode("ascii").rstrip("=").lower()


def leaf(leaf_key: bytes, tier: str, rid: str) -> bytes:
    """The HMAC leaf of one record; `rid` is its primary key as text, bytes in lower hex."""
    return hmac.digest(
        leaf_key, length_prefixed(_LEAF_LABEL, tier.encode("utf-8"), rid.encode("utf-8")), "sha256"
    )


def leaves(leaf_key: bytes, tier: str, rids: Iterable[str]) -> Iterator[bytes]:
    """The `leaf` of each record; twice as fast, since the keyed hash states are reused."""
    padded = leaf_key.ljust(_BLOCK_BYTES, b"\x00")  # HMAC, RFC 2104; the key has 32 bytes
    outer = sha256(padded.translate(_OUTER_PAD))
    inner = sha256(padded.translate(_INNER_PAD))
    inner.update(length_prefixed(_LEAF_LABEL, tier.encode("utf-8")))
    for rid in rids:
        inside = inner.copy()
        outside = outer.copy()
        raw = rid.encode("utf-8")
        inside.update(len(raw).to_bytes(4, "big") + raw)
        outside.update(inside.digest())
        yield outside.digest()


def request_digest(leaf_key: bytes, request_id: str) -> bytes:
    """The HMAC of a request id, by which the certificate names its request."""
    return hmac.digest(
        leaf_key, length_prefixed(_REQUEST_LABEL, request_id.encode("utf-8")), "sha256"
    )


@dataclass(slots=True)
class SortedRoot:
    """Merkle root over values added in ascending order, in constant memory."""

    _frontier: Frontier = field(default_factory=Frontier)
    _last: bytes | None = None

    def extend(self, values: Sequence[bytes]) -> None:
        """Add values. Raises ValueError unless each is above the one before."""
        ordered = values if self._last is None else (self._last, *values)
        if any(map(ge, ordered, ordered[1:])):
            raise ValueError("leaves are added in ascending order, each once")
        if values:
            self._last = values[-1]
            self._frontier = self._frontier.extend(map(leaf_hash, values))

    @property
    def n(self) -> int:
        return self._frontier.size

    @property
    def root(self) -> bytes:
        return self._frontier.root


def tier_root(leaves: Iterable[bytes]) -> tuple[int, bytes]:
    """(n, root) of distinct leaves, in any order."""
    total = SortedRoot()
    total.extend(sorted(set(leaves)))
    return total.n, total.root


def top_root(tiers: Mapping[str, tuple[int, bytes]]) -> bytes:
    """Root over the (n, root) of each tier: `removal_root` and `plan_root` of a document.

    The first covers the removed records, the second all that were found.
    """
    return root(
        length_prefixed(name.encode("utf-8"), n.to_bytes(8, "big"), tier)
        for name, (n, tier) in sorted(tiers.items())
    )


def id_set_root(ids: Iterable[str]) -> bytes:
    """Root over distinct ids in hex, in any order: recipient nodes, or memories to erase."""
    return root(sorted({value.encode("utf-8") for value in ids}))


def receipts_root(recipients: Iterable[tuple[str, str, bytes | None]]) -> bytes:
    """Root over (node id in hex, status, hash of its signed confirmation or None), in any order."""
    return root(
        length_prefixed(node_id.encode("utf-8"), status.encode("utf-8"), digest or b"")
        for node_id, status, digest in sorted(recipients, key=lambda entry: entry[0])
    )


@dataclass(frozen=True, slots=True)
class Opening:
    """Inclusion proof of one record in its tier."""

    tier: str
    record_id: str
    leaf: bytes
    index: int  # of the leaf, from 0
    size: int  # leaves of the tier
    path: tuple[bytes, ...]  # sibling hashes, lowest first

    def as_json(self) -> dict[str, object]:
        """The file for `mnemesh verify --opening`."""
        return {
            "index": self.index,
            "leaf": self.leaf.hex(),
            "path": [sibling.hex() for sibling in self.path],
            "record_id": self.record_id,
            "size": self.size,
            "tier": self.tier,
        }


def open_record(leaf_key: bytes, tier: str, rid: str, leaves: Iterable[bytes]) -> Opening:
    """The inclusion proof of a record; `leaves` are all removed leaves of its tier.

    Raises LookupError for a record that is not among them.
    """
    ordered = sorted(set(leaves))
    wanted = leaf(leaf_key, tier, rid)
    if wanted not in ordered:
        raise LookupError("the record is not under this root")
    index = ordered.index(wanted)
    path = inclusion_path([leaf_hash(value) for value in ordered], index)
    return Opening(tier, rid, wanted, index, len(ordered), tuple(path))


def _split(size: int) -> int:
    return 1 << ((size - 1).bit_length() - 1)

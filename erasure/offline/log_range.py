"""Reads a part of a ledger, and finds the documents of an erasure that it lists.

The part begins with the certificate's entry, or with a receipt that arrived before. Its first line
has the number of that entry and the subtree roots (peaks) of the Merkle tree before it; each
further line is one entry. The root of a tree head covers every entry, so omissions, changes and
reordering are detected. Up to a head cosigned by another node, the part therefore lists every
document of the erasure that its node had signed or received since.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from typing import Any, Final

from erasure.offline import checks, hashes, signed_json
from erasure.offline.signed_json import Malformed

MAX_LOG_BYTES: Final = 64 << 20
DOCUMENTS: Final = frozenset({"certificate", "receipt", "closure", "addendum"})
"""Kinds of entries that name an erasure's documents; a closure is the final status of all peers,
an addendum a later signed addition to a certificate."""
_START: Final = checks.record(
    {
        "v": checks.integer(1),
        "first": checks.integer(1),
        "peaks": checks.sequence(checks.hexadecimal(32)),
    }
)


@dataclass(slots=True)
class LogRange:
    """The entries about one erasure in a range of a ledger."""

    first: int  # number of its first entry
    size: int  # of the whole log at its end
    roots: dict[int, bytes] = field(default_factory=dict)  # by size, for the wanted sizes
    listed: dict[str, tuple[int, str]] = field(default_factory=dict)
    """Number and kind of the entry of each document, by its payload digest in hex."""


def read_range(lines: Iterable[bytes], erasure_id: str, sizes: Iterable[int]) -> LogRange:
    """The documents of an erasure in these lines, and the roots of the log at `sizes`.

    Raises Malformed for lines that are not a valid range of a log.
    """
    remaining = iter(lines)
    found = checks.Findings()
    start: Any = signed_json.decode(next(remaining, b""))
    _START(start, "log", found)
    if found.faults or found.unknown or start["v"] != 1:
        raise Malformed("; ".join(found.faults[:5]) or "log: unknown version or extra fields")
    try:
        tree = hashes.Frontier(start["first"] - 1, tuple(map(bytes.fromhex, start["peaks"])))
    except ValueError as error:
        raise Malformed(f"log: {error}") from error
    wanted = set(sizes)
    prev = None if tree.size else hashes.NO_LEAF
    part = LogRange(start["first"], tree.size)
    for payload in remaining:
        entry = read_entry(payload, tree.size + 1, prev)
        prev = hashes.leaf_hash(payload)
        tree = tree.append(prev)
        if tree.size in wanted:
            part.roots[tree.size] = tree.root
        kind = str(entry.get("kind"))
        # This node's own receipts belong to the evidence of the node that they were sent to.
        if kind in DOCUMENTS and entry.get("erasure_id") == erasure_id and "to" not in entry:
            part.listed[str(entry.get("document"))] = tree.size, kind
    part.size = tree.size
    return part


def read_entry(payload: bytes, seq: int, prev: bytes | None) -> dict[str, Any]:
    """Parse entry `seq`, whose predecessor must have the leaf hash `prev` unless that is None.

    Raises Malformed.
    """
    try:
        entry = signed_json.decode(payload)
    except Malformed as error:
        raise Malformed(f"ledger entry {seq} is not canonical") from error
    if not isinstance(entry, dict) or entry.get("seq") != seq:
        raise Malformed(f"ledger entry {seq} has the wrong sequence number")
    if prev is not None and entry.get("prev") != prev.hex():
        raise Malformed(f"ledger entry {seq} does not refer to the previous entry")
    return entry


def write_range(first: int, before: Iterable[bytes], payloads: Iterable[bytes]) -> Iterator[bytes]:
    """The lines of a part of a log; `before` are the leaf hashes of the entries before `first`."""
    peaks = [peak.hex() for peak in hashes.Frontier().extend(before).peaks]
    yield signed_json.encode({"first": first, "peaks": peaks, "v": 1})
    yield from payloads

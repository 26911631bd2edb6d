"""Merges local hits and those of other members into the candidates of one ranking. No IO.

BM25 scores of different nodes are not comparable, so the querying node rescores each text: the
cosine with its own query vector, the keyword score with `MemberChoice.weights`. Remote and local
hits then go through the same scoring function.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import NamedTuple

import msgspec
import numpy as np
from numpy.typing import NDArray

from storage.model import Hlc, MemoryId, NodeId


class MemberHit(msgspec.Struct, frozen=True):
    """A memory that this node or a member found."""

    memory_id: MemoryId
    version: Hlc  # of the memory
    text: str
    cosine: float  # of its vector and the query vector, computed by the querying node
    record: object = None  # opaque here; the caller builds the result from it
    verified: bool = True  # signed by its author; local rows count as verified
    context: tuple[float, ...] = ()  # what its neighbours add, according to the node that found it


class MemberReply(NamedTuple):
    """The hits that one member returned, without those that the querying agent may not see."""

    member: NodeId
    hits: tuple[MemberHit, ...]


class Merged(NamedTuple):
    """Parallel arrays with one entry per memory, by ascending id."""

    hits: tuple[MemberHit, ...]
    via: tuple[tuple[NodeId, ...], ...]  # the members that returned it; empty if found only locally
    cosines: NDArray[np.float32]  # 0 to 1


def pack_context(values: Sequence[float]) -> bytes:
    """Numbers from 0 to 1, each as a big-endian 16-bit fraction."""
    return b"".join(round(min(max(each, 0.0), 1.0) * 0xFFFF).to_bytes(2) for each in values)


def unpack_context(packed: bytes) -> tuple[float, ...]:
    """The reverse of `pack_context`; an odd last byte is ignored."""
    return tuple(
        int.from_bytes(packed[at : at + 2]) / 0xFFFF for at in range(0, len(packed) - 1, 2)
    )


def merge(own: Iterable[MemberHit], replies: Iterable[MemberReply]) -> Merged:
    """Deduplicate all hits, independently of reply order.

    Of several versions of a memory a verified one is preferred, then the newest, then the local
    one.
    """
    best: dict[MemoryId, MemberHit] = {}
    via: dict[MemoryId, set[NodeId]] = {}
    for hit in own:
        best[hit.memory_id] = hit
    for member, hits in sorted(replies, key=lambda each: each.member):
        for hit in hits:
            via.setdefault(hit.memory_id, set()).add(member)
            known = best.get(hit.memory_id)
            if known is None or (hit.verified, hit.version) > (known.verified, known.version):
                best[hit.memory_id] = hit
    ordered = sorted(best)
    cosines = np.array([best[each].cosine for each in ordered], np.float32)
    return Merged(
        tuple(best[each] for each in ordered),
        tuple(tuple(sorted(via.get(each, ()))) for each in ordered),
        np.clip(cosines, 0.0, 1.0),
    )

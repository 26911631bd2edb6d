"""What repair reads and saves: its marks, deletion records by id, and diffs by number."""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Sequence
from typing import NamedTuple

import msgspec
import numpy as np
from numpy.typing import NDArray

from storage.model import Hlc, MemoryId, NodeId, ProjectId
from storage.postgres.pool import Tx
from storage.postgres.queries import load

SQL = load("repair")


class DiffMark(msgspec.Struct, frozen=True):
    """This node has a peer's diffs up to `seq` that it wanted with these interests."""

    seq: int = 0
    interests: bytes = b""  # a hash; empty if they changed along the way
    tau_ppm: int = 0


class Marks(msgspec.Struct, frozen=True):
    """How far this node and one peer have repaired each other in a project."""

    acked: int = 0  # the peer has the deletion records of this node up to this number
    received: int = 0  # this node has those of the peer
    diffs: DiffMark = DiffMark()
    synced_ms: int | None = None  # when this node last pulled the peer's deletion records
    reported_ms: int | None = None  # when the peer last pulled this node's, by its own clock


class NumberedDiff(NamedTuple):
    """The columns by which repair decides whether a peer wants a diff."""

    seq: int
    diff_id: bytes
    q8: bytes
    model: str
    memory_id: MemoryId
    hlc: Hlc
    kind: str
    of_user: bool  # the memory belongs to an end user
    is_binding: bool  # it is a pinned rule, a correction or a shared item
    is_listed: bool  # False: not for this peer, whatever it wants
    is_in_flight: bool  # a walk is bringing it to the peer
    vector: NDArray[np.float32] | None  # of the peer's model, if the peer must embed the text


class Whereabouts(msgspec.Struct, frozen=True, eq=False):
    """Where the copies of a memory are likely to be."""

    vector: NDArray[np.float32]
    holders: frozenset[NodeId]


def record_id(wire: bytes) -> bytes:
    """The id of a signed deletion record in repair, as the SQL function of this name gives it."""
    return hashlib.sha256(wire).digest()[:16]


async def marks(tx: Tx) -> dict[tuple[NodeId, ProjectId], Marks]:
    """The marks of every peer that ever exchanged tombstones of a project with this node."""
    return {
        (peer, project): Marks(acked, received, DiffMark(*diffs), synced, reported)
        for peer, project, acked, received, synced, reported, *diffs in await tx.fetch(SQL.marks)
    }


async def set_acked(tx: Tx, peer_id: NodeId, project_id: ProjectId, seq: int) -> None:
    """Record that the peer has all tombstones of this node up to `seq`.

    A smaller number than before is stored, too: the peer restored a backup, and the records that
    it lacks again must not be discarded. Its position has shown that none of them is gone yet.
    """
    await tx.execute(SQL.set_acked, peer_id=peer_id, project_id=project_id, seq=seq)


async def set_received(tx: Tx, peer_id: NodeId, project_id: ProjectId, seq: int) -> None:
    """Record that all tombstones of the peer up to its number `seq` are stored here."""
    await tx.execute(SQL.set_received, peer_id=peer_id, project_id=project_id, seq=seq)


async def set_diffs(tx: Tx, peer_id: NodeId, project_id: ProjectId, mark: DiffMark) -> None:
    """Record how far this node has the diffs of a peer."""
    values = msgspec.structs.asdict(mark)
    await tx.execute(SQL.set_diffs, peer_id=peer_id, project_id=project_id, **values)


async def stored_records(tx: Tx, ids: Sequence[bytes]) -> set[bytes]:
    """Those of the given record ids whose very bytes are stored here."""
    return {row["id"] for row in await tx.fetch(SQL.stored_records, ids=list(ids))}


async def records(tx: Tx, ids: Collection[bytes], projects: Collection[ProjectId]) -> list[bytes]:
    """The signed deletion records of these projects by id, in the order of their arrival."""
    rows = await tx.fetch(SQL.records, ids=list(ids), projects=list(projects))
    return [row["wire"] for row in rows]


async def last_diffs(tx: Tx) -> dict[ProjectId, tuple[int, int]]:
    """By project, the number of the newest diff and the highest number that any row ever had.

    Diffs may commit out of order.
    """
    return {project: (seq, issued) for project, seq, issued in await tx.fetch(SQL.last_diffs)}


async def diffs_since(
    tx: Tx,
    project_id: ProjectId,
    after: int,
    *,
    upto: int,
    limit: int,
    node_id: NodeId,
    peer_id: NodeId,
    fresh_hlc: Hlc,
    model: str,
) -> list[NumberedDiff]:
    """The next diffs of a project for a peer with this `model`.

    Only those since `fresh_hlc` can be in flight.
    """
    rows = await tx.fetch(
        SQL.diffs_since,
        project_id=project_id,
        after=after,
        upto=upto,
        limit=limit,
        peer_id=peer_id,
        node_id=node_id,
        fresh_hlc=fresh_hlc,
        model=model,
    )
    return [NumberedDiff(*row) for row in rows]


async def whereabouts(tx: Tx, ids: Sequence[MemoryId], model: str) -> dict[MemoryId, Whereabouts]:
    """The vectors and known holders of those memories that have a vector."""
    rows = await tx.fetch(SQL.whereabouts, ids=list(ids), model=model) if ids else []
    return {row["memory_id"]: Whereabouts(row["vector"], frozenset(row["holders"])) for row in rows}

"""Rows of `diffs` and `seen`: signed announcements of memories, and their walks at this node.

A diff announces one version of a memory. Its walk forwards it from peer to peer; each copy costs
energy from a budget that the origin signed.

A copy keeps its signed diff, because only its agent could sign it again. That stores the memory
twice, but lets any holder pass it on.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import NamedTuple

import msgspec

from storage.model import AgentId, Hlc, MemoryId, NodeId, ProjectId
from storage.postgres.pool import Tx
from storage.postgres.queries import load
from storage.rows.memory.memories import StoredMemory, from_row

SQL = load("diffs")


class DiffRow(msgspec.Struct, frozen=True):
    """A signed diff with the columns that queries need; `q8` is the vector in 8-bit integers."""

    diff_id: bytes
    kind: str  # `add` (new memory), `revise` (new version) or `promote` (summary)
    project_id: ProjectId
    agent_id: AgentId
    agent_epoch: int  # raised by each erasure of the agent
    project_epoch: int  # likewise
    memory_id: MemoryId
    origin_node: NodeId
    hlc: Hlc
    model: str
    q8: bytes
    body: bytes
    sig: bytes
    expires_at: datetime
    drop_after: datetime


class SignedDiff(msgspec.Struct, frozen=True):
    """A stored diff as it is sent to a peer."""

    diff_id: bytes
    kind: str
    body: bytes
    sig: bytes
    memory_id: MemoryId
    project_id: ProjectId
    agent_id: AgentId
    agent_epoch: int
    project_epoch: int
    hlc: Hlc
    model: str
    q8: bytes
    expires_at: datetime


class WaitingDiff(NamedTuple):
    """A diff of this node whose walk has not started; those of one commit expire together."""

    diff_id: bytes
    agent_id: AgentId
    project_id: ProjectId
    expires_at: datetime


class SeenRow(msgspec.Struct, frozen=True):
    """The state of one walk at this node; energies in thousandths."""

    diff_id: bytes
    first_hlc: Hlc
    energy_in: int
    energy_out: int
    fanout: int
    sent: tuple[NodeId, ...]
    senders: tuple[NodeId, ...]
    outcome: str  # such as `forwarded`, or why the walk stopped here


async def insert(tx: Tx, diff: DiffRow) -> bool:
    """Store a diff; False when it exists."""
    return await tx.fetchval(SQL.insert_diff, **msgspec.structs.asdict(diff)) is not None


async def insert_all(tx: Tx, signed: Sequence[DiffRow]) -> None:
    """Store several diffs."""
    await tx.executemany(SQL.insert_diff, [*map(msgspec.structs.asdict, signed)])


async def by_ids(tx: Tx, ids: Sequence[bytes]) -> list[SignedDiff]:
    """Diffs by id, in no particular order."""
    return [SignedDiff(**dict(row)) for row in await tx.fetch(SQL.by_ids, ids=list(ids))]


async def of_versions(tx: Tx, versions: Mapping[MemoryId, Hlc]) -> dict[MemoryId, bytes]:
    """The id of a diff for each of these versions that has any."""
    rows = await tx.fetch(SQL.of_versions, ids=[*versions], versions=[*versions.values()])
    return {row["memory_id"]: row["diff_id"] for row in rows}


async def of_other_models(
    tx: Tx, node_id: NodeId, model: str, now: datetime, after: bytes, limit: int
) -> list[tuple[StoredMemory, bool]]:
    """Shared local memories whose diffs are all of other models, and whether each is a revision."""
    rows = await tx.fetch(
        SQL.of_other_models, node_id=node_id, model=model, now=now, after=after, limit=limit
    )
    return [(StoredMemory(from_row(row), row["vector"]), row["is_revision"]) for row in rows]


async def purge_other_models(tx: Tx, ids: Sequence[MemoryId], model: str) -> None:
    """Delete the diffs of memories that have a vector of another model."""
    await tx.execute(SQL.purge_other_models, ids=list(ids), model=model)


async def known(tx: Tx, ids: Sequence[bytes]) -> set[bytes]:
    """Those of `ids` that are stored here or were refused permanently."""
    return {row["diff_id"] for row in await tx.fetch(SQL.known, ids=list(ids))}


async def without_walk(
    tx: Tx, node_id: NodeId, projects: Sequence[ProjectId], since: Hlc, now: datetime, limit: int
) -> list[WaitingDiff]:
    """Unexpired diffs of this node since a timestamp whose walk has not started, oldest first."""
    rows = await tx.fetch(
        SQL.without_walk,
        node_id=node_id,
        projects=list(projects),
        since=since,
        now=now,
        limit=limit,
    )
    return [WaitingDiff(*row) for row in rows]


async def lock_versions(tx: Tx, ids: Sequence[MemoryId]) -> dict[MemoryId, Hlc]:
    """The versions of those memories that have a row, locked in id order."""
    return {row["id"]: row["hlc"] for row in await tx.fetch(SQL.lock_versions, ids=list(ids))}


async def purge_of_memories(tx: Tx, ids: Sequence[MemoryId]) -> int:
    """Delete the diffs of memories; returns their number."""
    return len(await tx.fetch(SQL.purge_of_memories, ids=list(ids)))


async def purge_older(tx: Tx, memory_id: MemoryId, version: Hlc) -> None:
    """Delete the diffs of versions of a memory before this one."""
    await tx.execute(SQL.purge_older, memory_id=memory_id, version=version)


async def load_seen(tx: Tx, ids: Sequence[bytes]) -> dict[bytes, SeenRow]:
    """The states of walks, by diff id."""
    return {
        row["diff_id"]: SeenRow(
            diff_id=row["diff_id"],
            first_hlc=row["first_hlc"],
            energy_in=row["energy_in"],
            energy_out=row["energy_out"],
            fanout=row["fanout"],
            sent=tuple(row["sent"]),
            senders=tuple(row["senders"]),
            outcome=row["outcome"],
        )
        for row in await tx.fetch(SQL.seen, ids=list(ids))
    }


async def senders_of(tx: Tx, ids: Sequence[MemoryId]) -> dict[MemoryId, set[NodeId]]:
    """The peers that sent the diffs of these memories here."""
    found: dict[MemoryId, set[NodeId]] = {}
    for row in await tx.fetch(SQL.senders_of_memory, ids=list(ids)):
        found.setdefault(row["memory_id"], set()).add(row["sender"])
    return found

"""Rows of `withdrawals`: signed revocations of a memory's sharing, up to a version.

They and tombstones are numbered in order of arrival by one sequence, `recv_seq`, and are synced
together, see `tombstones.page`.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass
from datetime import datetime

from storage.model import AgentId, Hlc, Memory, MemoryId, NodeId, ProjectId
from storage.postgres.pool import Tx
from storage.postgres.queries import load
from storage.rows.deletion import tombstones

SQL = load("withdrawals")


@dataclass(frozen=True, slots=True)
class Withdrawal:
    """Refuses copies of an agent's memory up to the version `hlc`; `wire` is the signed record."""

    memory_id: MemoryId
    agent_id: AgentId
    project_id: ProjectId
    agent_epoch: int  # an epoch is a generation of an agent or project, ended by an erasure
    project_epoch: int
    hlc: Hlc  # timestamp of the hybrid logical clock
    wire: bytes


async def put(tx: Tx, withdrawal: Withdrawal, received_at: datetime | None = None) -> bool:
    """Store a withdrawal; False when the memory has one that is at least as new."""
    await tombstones.lock(tx)
    columns = asdict(withdrawal)
    if await tx.fetchval(SQL.upsert_withdrawal, **columns, received_at=received_at) is None:
        return False
    tx.log_deletion("withdrawal", withdrawal)
    return True


async def note_held(tx: Tx, copy: Memory) -> None:
    """Record when a withdrawn copy had arrived, which tells later whom its successor concerns."""
    since = copy.announced_at
    await tx.execute(SQL.note_held, memory_id=copy.id, agent_id=copy.agent_id, since=since)


async def withdrawn(tx: Tx, ids: Sequence[MemoryId]) -> set[MemoryId]:
    """Those of `ids` whose newest version here is a withdrawal."""
    return {row["memory_id"] for row in await tx.fetch(SQL.withdrawn, ids=list(ids))}


async def versions(tx: Tx, ids: Sequence[MemoryId]) -> dict[MemoryId, Hlc]:
    """The newest withdrawn version of those memories that have one."""
    return {row["memory_id"]: row["hlc"] for row in await tx.fetch(SQL.versions, ids=list(ids))}


async def known_version(tx: Tx, memory_id: MemoryId, agent_id: AgentId) -> Hlc | None:
    """The newest version of a memory that is stored or withdrawn here."""
    found = await tx.fetchval(SQL.known_version, memory_id=memory_id, agent_id=agent_id)
    return None if found is None else int(found)


async def wires_of(tx: Tx, versions: Mapping[MemoryId, Hlc]) -> dict[MemoryId, bytes]:
    """The signed records of those versions that are the newest withdrawals of their memories."""
    rows = await tx.fetch(SQL.wires_of_versions, ids=[*versions], versions=[*versions.values()])
    return {row["memory_id"]: row["wire"] for row in rows}


async def drop(tx: Tx, ids: Sequence[MemoryId]) -> None:
    """Delete the withdrawals of memories whose timestamps are set back after a clock error."""
    await tx.execute(SQL.delete_withdrawals, ids=list(ids))


async def collect(
    tx: Tx, node_id: NodeId, before: datetime, limit: int
) -> list[tuple[ProjectId, datetime]]:
    """Delete old withdrawals that all members have and whose memory is gone.

    Returns the project of each, and when it arrived here.
    """
    rows = await tx.fetch(SQL.collect_withdrawals, node_id=node_id, before=before, limit=limit)
    return [(row["project_id"], row["arrived_at"]) for row in rows]

"""What the cold index reads to follow the rows, and the rows of its candidates.

Triggers stamp each row with the transaction that wrote it and note the keys of deleted rows. So any
process can keep a copy current, whichever code or process made the changes.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from storage.cold.entries import Entry
from storage.model import (
    NO_DETAILS,
    AgentId,
    Details,
    MemoryId,
    MemoryKind,
    NodeId,
    Resident,
    Visibility,
    to_ms,
)
from storage.postgres.pool import Record, Tx
from storage.postgres.queries import load
from storage.rows.local import generations
from storage.rows.local.generations import Mark
from storage.rows.memory import memories
from storage.rows.memory.memories import FoundRow, from_row, split_ids

SQL = load("cold_rows")


class RowChanges(NamedTuple):
    """What has changed between two snapshots of a database."""

    server: str
    """Changes with every restart and failover. Snapshots of two servers need a mark to compare."""
    snapshot: str
    is_complete: bool
    """False if changes are missing, and a copy must be rebuilt."""
    written: list[MemoryId]
    deleted: NDArray[np.int64]
    """The keys of the ids; a row may have been written again afterwards."""
    newest_mark: Mark | None


async def changes(
    tx: Tx, since: str | None, mark: Mark | None = None, snapshot: str | None = None
) -> RowChanges:
    """The changes since a snapshot, if the database has `mark`; none without a snapshot.

    `snapshot` is one that was just taken, and saves two round trips on a replica.
    """
    row = await generations.fetch_changes(tx, SQL.changes, since, snapshot, mark=mark)
    written = split_ids(row["written"])
    deleted = np.array(row["deleted"], np.int64)
    return RowChanges(
        row["server"], row["snapshot"], row["is_complete"], written, deleted, row["newest_mark"]
    )


async def ids_after(tx: Tx, after: bytes, limit: int) -> list[MemoryId]:
    """The ids of the next rows, ascending."""
    return split_ids(await tx.fetchval(SQL.ids_after, after=after, limit=limit))


async def entries(
    tx: Tx, ids: Sequence[MemoryId], model: str, characters: int
) -> tuple[int, list[Entry]]:
    """Read the first ids, at least one, up to about `characters` of text.

    Returns how many were read, and the entries of those that can be hits.
    """
    rows = await tx.fetch(SQL.entries, ids=list(ids), model=model, characters=characters)
    found = [Entry(*row) for row in rows if row["id"] is not None]
    return len(rows), [each for each in found if each.text or each.vector is not None]


async def candidates(
    tx: Tx, ids: Sequence[MemoryId], vector: NDArray[np.float32], model: str
) -> list[FoundRow]:
    """The live rows among these, in their order; the caller checks who may see them."""
    rows = await tx.fetch(SQL.candidates, ids=list(ids), vector=vector, model=model)
    return [FoundRow(from_row(row), _cosine(row["score"])) for row in rows]


def _cosine(score: float | None) -> float | None:
    """Limit a dot product of unit vectors to -1 to 1, which rounding can exceed."""
    return None if score is None else max(min(score, 1.0), -1.0)


async def records(
    tx: Tx,
    ids: Sequence[MemoryId],
    node_id: NodeId,
    vector: NDArray[np.float32],
    model: str,
    *,
    scored: bool,
) -> list[tuple[Resident, float | None]]:
    """As `candidates`, several times as fast: only the records, and cosines only if `scored`."""
    rows = await tx.fetch(SQL.records, ids=ids, vector=vector, model=model, scored=scored)
    return [(_record(row, node_id), row["score"]) for row in rows]


async def plain_records(tx: Tx, ids: Sequence[MemoryId], node_id: NodeId) -> list[Resident]:
    """`records` without any cosines."""
    rows = await tx.fetch(SQL.records, ids=ids, vector=None, model=None, scored=False)
    return [_record(row, node_id) for row in rows]


def _record(row: Record, node_id: NodeId) -> Resident:
    """Build the record of a hit from a row of `SQL.records`, without making a `Memory` first."""
    expires_at = row["expires_at"]
    superseded_at = row["superseded_at"]
    restated_at = row["restated_at"]
    held_from = row["held_from"]
    details = Details(
        source_type=row["source_type"],
        source_id=row["source_id"],
        sequence=row["sequence"],
        position=row["position"],
        metadata=row["metadata"],
        scope_label=row["scope_label"],
        who=row["who"],
        pinned=row["pinned"],
        superseded=row["superseded"],
        expires_ms=to_ms(expires_at) if expires_at else None,
        superseded_ms=to_ms(superseded_at) if superseded_at else None,
        restated_ms=to_ms(restated_at) if restated_at else None,
        user_id=row["user_id"],
        is_successor=row["is_successor"],
        held_ms=to_ms(held_from) if held_from else None,
    )
    return Resident(
        id=row["id"],
        kind=MemoryKind(row["kind"]),
        agent_id=row["agent_id"],
        project_id=row["project_id"],
        visibility=Visibility(row["visibility"]),
        content=row["content"],
        created_ms=to_ms(row["created_at"]),
        type=row["type"],
        tags=tuple(row["tags"]),
        importance=row["importance"],
        foreign=row["origin_node"] != node_id,
        version=row["hlc"],
        updated_ms=to_ms(row["updated_at"]),
        details=None if details == NO_DETAILS else details,
    )


async def nearest(
    tx: Tx, vector: NDArray[np.float32], model: str, agents: frozenset[AgentId] | None, limit: int
) -> tuple[list[FoundRow], bool]:
    """The live rows among the `limit` nearest of these agents, and whether there are no others."""
    await tx.execute(memories.SQL.plan_for_values)
    owners = None if agents is None else sorted(agents)
    rows = await tx.fetch(SQL.nearest, vector=vector, model=model, agents=owners, limit=limit)
    ids = [row["memory_id"] for row in rows]
    return await candidates(tx, ids, vector, model), len(ids) < limit


async def count(tx: Tx, agents: frozenset[AgentId] | None) -> int:
    """About how many memories these agents have; None means all."""
    await tx.execute(memories.SQL.plan_for_values)
    return int(await tx.fetchval(SQL.count, agents=None if agents is None else sorted(agents)))


async def drop_deletions(tx: Tx, snapshot: str) -> None:
    """Drop the notes of deletions that are a day old and that a snapshot sees."""
    await tx.execute(SQL.drop_deletions, snapshot=snapshot)

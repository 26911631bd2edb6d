"""The ids that a user's memories had before they moved to another agent or node.

The copy of a general memory keeps its original's id only if a colleague had corrected that.

A memory that an import found equal to a line also has the id that the copy would have had.
Every copy has one for its line; see `ExportedMemory.line_id`.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from storage.model import AgentId, MemoryId
from storage.postgres.pool import Tx
from storage.postgres.queries import load
from storage.users import UserId

SQL = load("former_ids")


async def of_memories(tx: Tx, ids: Sequence[MemoryId]) -> dict[MemoryId, tuple[MemoryId, ...]]:
    """The former ids of those memories that have any, oldest first."""
    rows = await tx.fetch(SQL.of_memories, ids=list(ids))
    return {row["id"]: tuple(row["former_ids"]) for row in rows}


async def store(tx: Tx, former: Mapping[MemoryId, Sequence[MemoryId]]) -> set[MemoryId]:
    """Add to the former ids of memories; returns those that a correction names by one."""
    pairs = [(memory_id, one) for memory_id, ids in former.items() for one in ids]
    if not pairs:
        return set()
    ids, former_ids = map(list, zip(*pairs, strict=True))
    return {row["id"] for row in await tx.fetch(SQL.store, ids=ids, former_ids=former_ids)}


async def holders(tx: Tx, ids: Sequence[MemoryId]) -> dict[MemoryId, MemoryId]:
    """For each former id among `ids`, a memory that has it."""
    return {row["former_id"]: row["id"] for row in await tx.fetch(SQL.holders, ids=list(ids))}


async def follow_successors(tx: Tx, ids: Sequence[MemoryId]) -> None:
    """Let what is superseded by one of these former ids name the memory that has it."""
    tx.changes.marked.update(row["id"] for row in await tx.fetch(SQL.follow_successors, ids=ids))


async def present_ids(
    tx: Tx, ids: Sequence[MemoryId], user_id: UserId, agent_id: AgentId | None = None
) -> list[MemoryId]:
    """The ids, with the present one in place of each that a memory of the user had before a move.

    With `agent_id`, only the memories of that agent count.
    """
    rows = await tx.fetch(SQL.present_ids, ids=list(ids), user_id=user_id, agent_id=agent_id)
    present = {row["former_id"]: row["id"] for row in rows}
    return [present.get(each, each) for each in ids]

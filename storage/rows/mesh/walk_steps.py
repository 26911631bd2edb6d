"""What a node commits before it sends a walk's copies: rows of `seen`, `deliveries` and `holders`.

The step of a new memory is part of the statement that stores the memory; see `new_memories`.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from typing import NamedTuple

from storage.model import AgentId, Hlc, MemoryId, NodeId, ProjectId
from storage.postgres.pool import Tx
from storage.postgres.queries import load
from storage.rows.deletion.earlier_rows import MemoryScope
from storage.rows.mesh.diffs import DiffRow

SQL = load("walk_steps")


class WalkStep(NamedTuple):
    """The SQL type `walk_step`. The fields from `diff_id` on are those of `SeenRow`."""

    memory_id: MemoryId
    project_id: ProjectId
    agent_id: AgentId
    recipients: Sequence[NodeId]  # they are about to be sent a copy
    at: datetime
    drop_after: datetime  # when retention may delete the state of the walk
    diff_id: bytes
    first_hlc: Hlc
    energy_in: int = 0
    energy_out: int = 0
    fanout: int = 0
    sent: Sequence[NodeId] = ()
    senders: Sequence[NodeId] = ()
    outcome: str = ""


def ended(diff: DiffRow, outcome: str, now: datetime) -> WalkStep:
    """A step that sends nothing, and marks a diff as seen for as long as it could be stored."""
    return WalkStep(
        memory_id=diff.memory_id,
        project_id=diff.project_id,
        agent_id=diff.agent_id,
        recipients=(),
        at=now,
        drop_after=diff.drop_after,
        diff_id=diff.diff_id,
        first_hlc=diff.hlc,
        outcome=outcome,
    )


async def save(tx: Tx, steps: Sequence[WalkStep]) -> None:
    """Write steps, each of another memory, without any check."""
    if steps:
        await tx.execute(SQL.save, steps=steps)


async def save_undeleted(
    tx: Tx, steps: Sequence[WalkStep], scopes: Sequence[MemoryScope]
) -> set[MemoryId]:
    """Write the steps of the memories that are not deleted; returns those memories.

    The caller has locked the rows of the memories.
    """
    return {row["id"] for row in await tx.fetch(SQL.save_undeleted, steps=steps, scopes=scopes)}

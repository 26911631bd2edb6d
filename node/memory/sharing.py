"""Shares the memories that an agent stored before it joined a project. They keep their ids."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from functools import partial

from node.index.context import IndexContext
from node.memory.context import WriteContext
from node.memory.modify import BATCH_ROWS
from node.memory.writing.versions import revise
from storage.model import AgentId, MemoryId, ProjectId
from storage.postgres.pool import Tx
from storage.rows.memory import earlier_memories, history, memories


async def unshared(
    context: IndexContext, agent_id: AgentId, project_id: ProjectId
) -> list[MemoryId]:
    """The memories that `share_earlier` would share."""
    model = context.embedder.model_id
    now = context.now()
    return await context.db.read(earlier_memories.shareable, agent_id, project_id, model, now)


async def share_earlier(
    context: WriteContext, agent_id: AgentId, project_id: ProjectId, *, actor: str
) -> int:
    """Move them into the project, 200 in a transaction; returns their number.

    Raises ScopeErased and NotHome.
    """
    context.db.check_space()
    ids = await unshared(context, agent_id, project_id)
    total = 0
    for start in range(0, len(ids), BATCH_ROWS):
        batch = ids[start : start + BATCH_ROWS]
        work = partial(
            _move, context=context, agent_id=agent_id, project_id=project_id, ids=batch, actor=actor
        )
        total += await context.publisher.commit_in_turn(agent_id, work)
    return total


async def _move(
    tx: Tx,
    context: WriteContext,
    agent_id: AgentId,
    project_id: ProjectId,
    ids: Sequence[MemoryId],
    actor: str,
) -> int:
    model = context.embedder.model_id
    now = context.now()
    epochs = await context.node.scopes.epochs_for_write(tx, agent_id, project_id)
    await context.derivations.lock(tx, agent_id, None)
    await memories.lock_live(tx, ids)
    ids = await earlier_memories.shareable(tx, agent_id, project_id, model, now, ids)
    await context.derivations.moved(tx, ids)
    await earlier_memories.move(tx, ids, project_id, epochs.project)
    moved = await memories.with_vectors(tx, ids, model)
    for stored in moved:
        row = stored.memory
        vector = stored.vector
        (cluster,) = context.clusters.place([vector], project_id)
        await memories.replace_vectors(tx, row, model, vector, cluster)
        fields = {"changed": ["project"]}
        await history.record(tx, row, "updated", now=now, changed_by=actor, metadata=fields)
        await revise(tx, context, row, replace(row, updated_by=actor), vector)
    return len(moved)

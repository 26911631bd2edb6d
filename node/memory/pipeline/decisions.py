"""Human review of automatic decisions on whether a new memory repeats or supersedes an earlier one.

A reviewer lists them, then supersedes or keeps the earlier memory.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

import msgspec
import trio

from node.memory.context import MemoryContext
from node.memory.superseding.replacement import replace_rows
from node.memory.writing.writer import revise
from storage.errors import Conflict, NotFound, StateConflict
from storage.model import AgentId, AgentProfile, Memory, MemoryId
from storage.postgres.pool import Tx
from storage.rows import memories, memory_lists
from storage.rows.knowledge import derived_memories, entity_links, graphs
from storage.rows.maintenance import memory_jobs
from storage.rows.maintenance.memory_jobs import DecisionRow


class DecisionWithMemories(msgspec.Struct, frozen=True):
    """A decision with the memories that it is about."""

    row: DecisionRow
    memory: Memory
    target: Memory  # the earlier one


async def list_decisions(
    context: MemoryContext, agent: AgentProfile, *, review: bool, limit: int, offset: int
) -> list[DecisionWithMemories]:
    """Decisions about the agent's memories, newest first; with `review`, those awaiting review."""

    async def look(tx: Tx) -> list[DecisionWithMemories]:
        rows = await memory_jobs.decisions(tx, agent, review=review, limit=limit, offset=offset)
        return await _with_memories(tx, context, agent, rows)

    found: list[DecisionWithMemories] = await context.db.read(look)
    return found


async def resolve(
    context: MemoryContext, agent: AgentProfile, memory_id: MemoryId, *, replaces: bool, actor: str
) -> DecisionWithMemories:
    """Resolve a decision: supersede the earlier memory, or make it current again.

    Idempotent. Raises NotFound without a decision, Conflict when another memory superseded the
    earlier one, and ScopeErased.
    """
    recipients: set[AgentId] = set()
    targets: list[MemoryId] = []

    async def work(tx: Tx) -> DecisionWithMemories:
        recipients.clear()
        rows = await memory_jobs.decisions(tx, agent, memory_id=memory_id)
        if not rows:
            raise NotFound("the pipeline has made no decision about this memory")
        await graphs.lock_user(tx, agent.id, agent.user_id)  # before any memory
        await memories.by_ids(tx, [memory_id, rows[0].target_id], lock=True)
        found = await _with_memories(tx, context, agent, rows)
        if not found:
            raise NotFound("memory not found")
        (decided,) = found
        old = decided.target
        targets[:] = [old.id]
        if old.superseded_by not in (None, memory_id):
            raise Conflict("another memory has replaced the earlier one")
        # Reads the generations (epochs) of the agent and project; raises if one was erased.
        await context.node.scopes.epochs_for_write(tx, old.agent_id, old.project_id)
        if replaces and old.superseded_by is None:
            at = decided.memory.stated_at
            targets[:] = await replace_rows(tx, context, [old], memory_id, at, actor=actor)
        await memory_jobs.settle(tx, memory_id, "replaced" if replaces else "kept")
        if not replaces and old.superseded_by is not None:
            targets[:], notified = await restore(tx, context, old, actor)
            recipients.update(notified)
        rows = await memory_jobs.decisions(tx, agent, memory_id=memory_id)
        return (await _with_memories(tx, context, agent, rows))[0]

    async with context.modifications.take(agent.id):
        decided: DecisionWithMemories = await context.residency.change(context.db, targets, work)
        await publish_states(context, targets, recipients, are_current=not replaces)
    return decided


async def publish_states(
    context: MemoryContext, ids: Sequence[MemoryId], recipients: set[AgentId], *, are_current: bool
) -> None:
    """Update the hot graph, subscribers and peers after memories were superseded or restored."""
    with trio.CancelScope(shield=True):
        for each in ids if are_current else ():
            await context.residency.readmit(context.db, each, context.settings.recall_deadline_s)
        await context.residency.refresh(context.db, ids)
    context.deliveries.notify(recipients)
    context.notify_mesh()


async def restore(
    tx: Tx, context: MemoryContext, old: Memory, actor: str
) -> tuple[list[MemoryId], set[AgentId]]:
    """Make a locked, superseded row current again, with what was superseded along with it.

    Returns their ids and the local agents to notify. Raises StateConflict if its text was stored
    again meanwhile.
    """
    equal = await memories.find_duplicate(tx, replace(old, superseded_by=None))
    if equal is not None:
        raise StateConflict("duplicate", "the same text was stored again", equal.id)
    derived = await memories.lock_live(tx, await derived_memories.derived_from(tx, [old.id]))
    rows = [old, *(row for row in derived if row.superseded_by == old.superseded_by)]
    ids, now, stamp = [row.id for row in rows], context.now(), context.node.clock.now()
    await memories.supersede(tx, dict.fromkeys(ids), now, actor, stamp)
    await entity_links.resume_with_sources(tx, ids)
    recipients: set[AgentId] = set()
    for row in rows:
        vector = await memories.vector_if_any(tx, row.id, context.embedder.model_id)
        current = replace(row, superseded_by=None, superseded_at=None, updated_by=actor)
        recipients |= (await revise(tx, context, row, current, vector))[1]
    return ids, recipients


async def _with_memories(
    tx: Tx, context: MemoryContext, agent: AgentProfile, rows: Sequence[DecisionRow]
) -> list[DecisionWithMemories]:
    """The decisions for which the agent may see both memories, superseded or not."""
    ids = [one for row in rows for one in (row.memory_id, row.target_id)]
    viewer, now = context.agents.viewer(agent), context.now()
    found = {
        each.id: each
        for each in await memory_lists.visible_by_ids(tx, ids, viewer, now, superseded=True)
    }
    return [
        DecisionWithMemories(row, found[row.memory_id], found[row.target_id])
        for row in rows
        if row.memory_id in found and row.target_id in found
    ]

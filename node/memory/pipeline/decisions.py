"""Human review of automatic decisions on whether a new memory repeats or supersedes an earlier one.

A reviewer lists them, then supersedes or keeps the earlier memory.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

import msgspec

from node.index.context import IndexContext
from node.index.correction_index import Predecessor
from node.memory.context import WriteContext
from node.memory.superseding import marks
from node.memory.superseding.replacement import release, take_over
from storage.errors import Conflict, NotFound, StateConflict
from storage.model import AgentProfile, Memory, MemoryId
from storage.postgres.pool import Tx
from storage.rows.maintenance import memory_jobs
from storage.rows.maintenance.memory_jobs import DecisionRow
from storage.rows.memory import duplicates, memories, memory_lists


class DecisionWithMemories(msgspec.Struct, frozen=True):
    """A decision with the memories that it is about."""

    row: DecisionRow
    memory: Memory
    target: Memory  # the earlier one


async def list_decisions(
    context: IndexContext, agent: AgentProfile, *, review: bool, limit: int, offset: int
) -> list[DecisionWithMemories]:
    """Decisions about the agent's memories, newest first; with `review`, those awaiting review."""

    async def look(tx: Tx) -> list[DecisionWithMemories]:
        rows = await memory_jobs.decisions(tx, agent, review=review, limit=limit, offset=offset)
        return await _with_memories(tx, context, agent, rows)

    found: list[DecisionWithMemories] = await context.db.read(look)
    return found


async def resolve(
    context: WriteContext, agent: AgentProfile, memory_id: MemoryId, *, replaces: bool, actor: str
) -> DecisionWithMemories:
    """Resolve a decision: supersede the earlier memory, or make it current again.

    Idempotent. Raises NotFound without a decision, Conflict when another memory superseded the
    earlier one, and ScopeErased.
    """

    async def work(tx: Tx) -> DecisionWithMemories:
        rows = await memory_jobs.decisions(tx, agent, memory_id=memory_id)
        if not rows:
            raise NotFound("the pipeline has made no decision about this memory")
        await context.derivations.lock(tx, agent.id, agent.user_id)
        await memories.by_ids(tx, [memory_id, rows[0].target_id], lock=True)
        found = await _with_memories(tx, context, agent, rows)
        if not found:
            raise NotFound("memory not found")
        (decided,) = found
        old = decided.target
        if old.superseded_by not in (None, memory_id):
            raise Conflict("another memory has replaced the earlier one")
        # Reads the generations (epochs) of the agent and project; raises if one was erased.
        await context.node.scopes.epochs_for_write(tx, old.agent_id, old.project_id)
        if replaces and old.superseded_by is None:
            await supersede(tx, context, old, decided.memory, actor)
        await memory_jobs.settle(tx, memory_id, "replaced" if replaces else "kept")
        if not replaces and old.superseded_by is not None:
            await restore(tx, context, old, actor)
        rows = await memory_jobs.decisions(tx, agent, memory_id=memory_id)
        return (await _with_memories(tx, context, agent, rows))[0]

    return await context.publisher.commit_in_turn(agent.id, work)


async def supersede(tx: Tx, context: WriteContext, old: Memory, new: Memory, actor: str) -> None:
    """Let one locked row replace another."""
    await take_over(tx, context, new.id, [Predecessor.of(old, new.agent_id)])
    await marks.apply(tx, context, [old.id], actor, new.stated_at)


async def restore(tx: Tx, context: WriteContext, old: Memory, actor: str) -> None:
    """Make a locked, superseded row current again, with what was superseded along with it.

    Raises StateConflict if its text was stored again meanwhile.
    """
    equal = await duplicates.find_duplicate(tx, replace(old, superseded_by=None))
    if equal is not None:
        raise StateConflict("duplicate", "the same text was stored again", equal.id)
    await release(tx, context, old)
    await marks.resume(tx, context, old, actor)


async def _with_memories(
    tx: Tx, context: IndexContext, agent: AgentProfile, rows: Sequence[DecisionRow]
) -> list[DecisionWithMemories]:
    """The decisions for which the agent may see both memories, superseded or not."""
    ids = [one for row in rows for one in (row.memory_id, row.target_id)]
    viewer = context.agents.viewer(agent)
    now = context.now()
    found = {
        each.id: each
        for each in await memory_lists.visible_by_ids(tx, ids, viewer, now, superseded=True)
    }
    return [
        DecisionWithMemories(row, found[row.memory_id], found[row.target_id])
        for row in rows
        if row.memory_id in found and row.target_id in found
    ]

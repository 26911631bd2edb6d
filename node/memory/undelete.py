"""Makes soft-deleted rows live again, inside a transaction, with the facts derived from them."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from node.memory.context import WriteContext
from node.memory.writing.versions import revise
from storage.model import AgentId, Memory, MemoryId
from storage.postgres.pool import Tx
from storage.rows.deletion import tombstones
from storage.rows.knowledge import derived_memories, entity_links
from storage.rows.memory import history, memories

SOURCE_RECOVERED: Final = "Its source was recovered"


async def undelete_row(
    tx: Tx, context: WriteContext, row: Memory, *, actor: str, reason: str
) -> tuple[Memory, set[AgentId]] | None:
    """Bring back a locked row and its links; returns it and the local agents to notify.

    None if it stays deleted: it has expired, has a tombstone or no agent, or was stored again.
    """
    now = context.now()
    has_expired = row.expires_at is not None and row.expires_at <= now
    if has_expired or context.agents.known(row.agent_id) is None:
        return None
    if await tombstones.existing(tx, [row.id]):  # erased; a legal hold or a delay left the row
        return None
    if await memories.find_duplicate(tx, row) is not None:
        return None
    vector = await memories.vector_if_any(tx, row.id, context.embedder.model_id)
    await history.record(tx, row, "recovered", now=now, changed_by=actor, reason=reason)
    await entity_links.resume_with_sources(tx, [row.id], entity_links.SOURCE_DELETED)
    return await revise(tx, context, row, replace(row, deleted_at=None, updated_by=actor), vector)


async def undelete_derived(
    tx: Tx, context: WriteContext, source_id: MemoryId, *, actor: str
) -> list[tuple[Memory, set[AgentId]]]:
    """`undelete_row` for what was deleted with a recovered memory, whose graph is locked.

    Works level by level, since a summary can return only after the claims that it was made of.
    """
    sources = [source_id]
    await entity_links.resume_with_sources(tx, sources, entity_links.SOURCE_DELETED)
    restored = []
    while sources:
        ids = await derived_memories.recoverable_with(tx, sources)
        sources = []
        for row in await memories.by_ids(tx, ids, lock=True):
            done = await undelete_row(tx, context, row, actor=actor, reason=SOURCE_RECOVERED)
            if done is not None:
                restored.append(done)
                sources.append(row.id)
    return restored


async def publish_undeleted(
    context: WriteContext, restored: Sequence[tuple[Memory, set[AgentId]]]
) -> None:
    """After the commit, update the in-memory index, the local recipients and the peers."""
    rows = [row for row, _ in restored]
    await context.residency.readmit_all(context.db, [row.id for row in rows])
    context.residency.corrections.stored(rows)  # even if they have stayed cold
    for _, recipients in restored:
        context.deliveries.notify(recipients)
    context.notify_mesh()

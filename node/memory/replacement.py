"""Supersedes memories together with the claims and links that were derived from them."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from datetime import datetime

from node.memory.context import MemoryContext
from node.memory.soft_delete import supersede_rows
from storage.errors import InvalidInput, MnemeshError, NotFound, StateConflict
from storage.item_values import ITEM
from storage.model import Memory, MemoryId, MemoryKind, id_text
from storage.postgres.pool import Tx
from storage.rows import memories
from storage.rows.knowledge import derived_memories, entity_links


async def lock_replaced(
    tx: Tx, new: Memory, ids: Sequence[MemoryId], taken: Collection[MemoryId]
) -> list[Memory] | MnemeshError:
    """Lock and return the memories that `new` is to replace, or return why it cannot.

    Those that an equal memory replaced already are left out, so a request can be repeated.
    `taken` are the memories that earlier drafts of the same batch replace.
    """
    rows = {row.id: row for row in await memories.lock_live(tx, ids)}
    equal = await memories.find_duplicate(tx, new, mergeable=True)
    current = []
    for memory_id in dict.fromkeys(ids):
        row, name = rows.get(memory_id), id_text(memory_id)
        if (
            row is None
            or row.kind is not MemoryKind.CELL
            or (row.agent_id, row.project_id) != (new.agent_id, new.project_id)
            or row.user_id != new.user_id
        ):
            return NotFound(f"replaces: the agent has no memory {name} in its project")
        if row.source_type == ITEM:
            return StateConflict("item", f"replaces: {name} is an item; put its key again instead")
        if equal is not None and equal.id == row.id:
            return InvalidInput(f"replaces: {name} is the same memory; use modify to change it")
        if equal is not None and row.superseded_by == equal.id:
            continue
        if row.superseded_by is not None or row.id in taken:
            message = f"replaces: {name} was already replaced by another memory"
            return StateConflict("superseded", message, row.superseded_by)
        current.append(row)
    if current and equal is not None and (equal.superseded_by is not None or equal.id in taken):
        message = "replaces: an identical memory is already stored and was itself replaced"
        return StateConflict("superseded", message, equal.id)
    return current


async def replace_rows(
    tx: Tx,
    context: MemoryContext,
    rows: Sequence[Memory],
    successor: MemoryId,
    at: datetime,
    *,
    actor: str,
) -> list[MemoryId]:
    """Supersede locked rows as of `at`; returns their ids and those of their derived memories.

    The caller has locked the agent's knowledge graph before any memory.
    """
    ids = [row.id for row in rows]
    if any(row.agent_id in context.graph_owners for row in rows):
        made = set(await derived_memories.derived_from(tx, ids)) - {*ids, successor}
        derived = await memories.lock_live(tx, [*made])
        rows = [*rows, *(row for row in derived if row.superseded_by is None)]
        ids = [row.id for row in rows]
        await entity_links.end_with_sources(tx, ids, at, actor)
    await supersede_rows(tx, context.node, rows, dict.fromkeys(ids, successor), actor=actor, at=at)
    return ids

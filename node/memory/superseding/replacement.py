"""Supersedes memories together with the claims and links that were derived from them.

An agent supersedes its own memories by a new version of each. It cannot sign one for a colleague's
memory, so the new memory names that instead; see `corrections.py`.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from datetime import datetime

import msgspec

from node.memory.context import MemoryContext
from node.memory.soft_delete import supersede_rows
from node.memory.writing.drafts import Draft
from storage.errors import InvalidInput, MnemeshError, NotFound, StateConflict
from storage.filters import visible
from storage.identity.records import MAX_CORRECTED
from storage.items.values import ITEM
from storage.model import Memory, MemoryId, MemoryKind, ReadPolicy, Resident, id_text, to_ms
from storage.postgres.pool import Tx
from storage.rows import memories
from storage.rows.knowledge import derived_memories, entity_links


class Replaced(msgspec.Struct, frozen=True):
    """What a new memory replaces."""

    own: Sequence[Memory] = ()
    """Locked rows of its agent."""
    corrects: tuple[MemoryId, ...] = ()
    """Colleagues' memories, and then those that the replaced memories had corrected."""


async def lock_replaced(
    tx: Tx, context: MemoryContext, new: Memory, draft: Draft, taken: Collection[MemoryId]
) -> Replaced | MnemeshError:
    """Lock and return the memories that `new` is to replace, or return why it cannot.

    Those that an equal memory replaced already are left out, so a request can be repeated.
    `taken` are the memories that earlier drafts of the same batch replace.
    """
    rows = {row.id: row for row in await memories.lock_live(tx, draft.replaces)}
    equal = await memories.find_duplicate(tx, new, mergeable=True)
    own: list[Memory] = []
    named: list[MemoryId] = []
    inherited: list[MemoryId] = []
    for memory_id in dict.fromkeys(draft.replaces):
        row, name = rows.get(memory_id), id_text(memory_id)
        if equal is not None and memory_id in equal.corrects:
            continue
        if row is None and (earlier := _found_remotely(context, new, memory_id)) is not None:
            named.append(memory_id)
            inherited += earlier
            continue
        if row is None or not _may_replace(context, new, row, confined=draft.confined):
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
        if row.agent_id == new.agent_id:
            own.append(row)
        else:
            named.append(row.id)
        inherited += row.corrects
    is_ended = equal is not None and (equal.superseded_by is not None or equal.id in taken)
    if equal is not None and is_ended and (own or named):
        message = "replaces: an identical memory is already stored and was itself replaced"
        return StateConflict("superseded", message, equal.id)
    if named and new.announced_at is None:
        return InvalidInput(
            "replaces: only a shared memory can correct a colleague's; set visibility to global"
        )
    kept = () if equal is None else equal.corrects
    if len(named) + len(kept) > MAX_CORRECTED:
        return InvalidInput(f"replaces: a memory can correct at most {MAX_CORRECTED} of colleagues")
    return Replaced(own, tuple(dict.fromkeys((*kept, *named, *inherited)))[:MAX_CORRECTED])


def _may_replace(context: MemoryContext, new: Memory, old: Memory, *, confined: bool) -> bool:
    """Whether it is of the same user, and the agent's own or a colleague's that it can read."""
    if old.kind is not MemoryKind.CELL or old.user_id != new.user_id:
        return False
    if old.agent_id == new.agent_id:  # also one from before the agent joined its project
        return old.project_id == new.project_id or (old.project_id is None and not confined)
    agent = context.agents.get(new.agent_id)
    if agent is None or new.project_id is None or old.project_id != new.project_id:
        return False
    viewer = context.agents.viewer(agent.for_user(new.user_id))
    resident = Resident.of(old, context.node.node_id)
    return visible(resident, viewer, to_ms(context.now()), superseded=True)


def _found_remotely(
    context: MemoryContext, new: Memory, memory_id: MemoryId
) -> tuple[MemoryId, ...] | None:
    """What a colleague's memory corrects that a recall found on another node; None if none did."""
    agent = context.agents.get(new.agent_id)
    if agent is None or agent.read_policy is not ReadPolicy.SHARED:
        return None
    if new.project_id is None or new.user_id is not None:
        return None
    return context.residency.corrections.remote(memory_id, new.project_id)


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

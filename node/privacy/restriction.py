"""Restriction of processing: a memory stays in the database, and no agent or peer reads it.

It is soft-deleted, which every viewer respects, and marked, so that its agent can neither recover
nor delete it and retention leaves it alone. Erasures remove it, and data subject searches find it.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime

from erasure import users
from erasure.logged_scopes import log_restriction
from node.memory.context import WriteContext
from node.memory.forget import MAX_IDS
from node.memory.soft_delete import hide_copies, hide_rows
from node.memory.undelete import undelete_copy, undelete_derived, undelete_row
from storage.errors import ScopeErased
from storage.local_node import LocalNode
from storage.memory_changes import Cause
from storage.model import MemoryId
from storage.postgres.pool import Tx
from storage.rows.deletion import user_scopes
from storage.rows.knowledge import derived_memories
from storage.rows.memory import imported, memories
from storage.rows.privacy import orders, restrictions
from storage.user_scope import UserScope

REASON = "restricted"


async def restrict(
    context: WriteContext, ids: Sequence[MemoryId], *, actor: str, at: datetime | None = None
) -> list[MemoryId]:
    """Restrict up to 500 memories, their earlier wordings and the claims derived from them.

    Returns those of this node's agents that were not restricted before; peers delete their copies
    of them. Copies of other nodes' memories are hidden here, since their home may be down.
    Idempotent.
    """

    async def work(tx: Tx) -> list[MemoryId]:
        rows = await memories.by_ids(tx, await covered_by(tx, ids), lock=True)
        own = [row for row in rows if context.node.keys.has_agent(row.agent_id)]
        live = [row for row in own if row.deleted_at is None]
        await hide_rows(tx, context.node, live, Cause.RESTRICTION, actor=actor, reason=REASON)
        own_ids = {row.id for row in own}
        copies = [row for row in rows if row.id not in own_ids and row.deleted_at is None]
        await hide_copies(tx, context.node, copies, Cause.RESTRICTION, actor=actor, reason=REASON)
        hidden = [row.id for row in own + copies]
        new = await restrictions.restrict(tx, hidden, at or context.now())
        return [each for each in new if each in own_ids]

    return await context.publisher.commit(work)


async def covered_by(tx: Tx, ids: Sequence[MemoryId]) -> list[MemoryId]:
    """The memories, their earlier wordings, and what was derived from either."""
    texts = [*ids, *await imported.earlier_wordings(tx, await memories.by_ids(tx, ids))]
    return sorted({*texts, *await derived_memories.derived_from(tx, texts)})


async def lift(context: WriteContext, ids: Sequence[MemoryId], *, actor: str) -> list[MemoryId]:
    """Lift restrictions; returns the memories that are readable and shared again.

    A memory stays hidden while an order covers it. It stays deleted if it was deleted before the
    restriction, has expired, was erased under a legal hold, or its text was stored again meanwhile.
    Idempotent.
    """
    free = {*ids} - await context.db.read(orders.still_restricted, ids)
    derived = await context.db.read(derived_memories.released_with, [*free])
    free |= {*derived} - await context.db.read(orders.still_restricted, derived)
    restored = []
    # Of two values of a key, the one that was hidden later is the newer, and only one can return.
    for memory_id in await context.db.read(restrictions.last_hidden_first, [*free]):
        if await context.publisher.commit(_lift, context, memory_id, actor):
            restored.append(memory_id)
    return sorted(restored)


async def _lift(tx: Tx, context: WriteContext, memory_id: MemoryId, actor: str) -> bool:
    """Lift one restriction; False for a copy, and if the memory stays deleted."""
    await context.derivations.lock_owners(tx, [memory_id])
    if not await restrictions.lift(tx, memory_id):
        return False
    (row,) = await memories.by_ids(tx, [memory_id], lock=True)
    if not context.node.keys.has_agent(row.agent_id):
        await undelete_copy(tx, context, row, actor=actor, reason=REASON)
        return False
    if not await undelete_row(tx, context, row, actor=actor, reason=REASON):
        return False
    await undelete_derived(tx, context, row, actor=actor)
    return True


async def restrict_user(
    context: WriteContext, user: UserScope, *, actor: str, at: datetime
) -> list[MemoryId]:
    """Refuse a user's writes, and `restrict` their memories. Raises ScopeErased."""
    ids = await context.db.transact(_set_restricted, context.node, user, True)
    hidden = []
    for start in range(0, len(ids), MAX_IDS):
        hidden += await restrict(context, ids[start : start + MAX_IDS], actor=actor, at=at)
    return hidden


async def admit_user(context: WriteContext, user: UserScope) -> None:
    """Accept a user's writes again; `lift` gives the memories back. Raises ScopeErased."""
    await context.db.transact(_set_restricted, context.node, user, False)


async def is_restricted(context: WriteContext, user: UserScope) -> bool:
    """Whether the user is restricted for this owner, or for its project."""
    agent = context.agents.known(user.owner.id)
    project_id = None if agent is None else agent.project_id
    return await context.db.read(user_scopes.is_restricted, user, project_id)


async def _set_restricted(
    tx: Tx, node: LocalNode, user: UserScope, restricted: bool
) -> list[MemoryId]:
    """Returns the user's memories."""
    row = await users.lock(tx, node, user)
    if row.open_epoch is None:
        raise ScopeErased("the user is being erased")
    await user_scopes.set_restricted(tx, row.scope_id, restricted=restricted)
    log_restriction(tx, node, user, restricted=restricted)
    return [row.id for row in await user_scopes.memories(tx, user)]

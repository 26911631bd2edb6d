"""Restriction of processing: a memory stays in the database, and no agent or peer reads it.

It is soft-deleted, which every viewer respects, and marked, so that its agent can neither recover
nor delete it and retention leaves it alone. Erasures remove it, and data subject searches find it.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import datetime

import msgspec

from erasure import users
from erasure.logged_scopes import log_restriction
from node.memory.context import WriteContext
from node.memory.forget import MAX_IDS
from node.memory.soft_delete import hide_rows
from node.memory.undelete import undelete_derived, undelete_row
from storage.errors import Conflict, NotFound, ScopeErased
from storage.local_node import LocalNode
from storage.memory_changes import Cause
from storage.model import MemoryId, NodeId, id_text
from storage.postgres.pool import Tx
from storage.rows.deletion import user_scopes
from storage.rows.knowledge import derived_memories
from storage.rows.memory import memories
from storage.rows.privacy import restrictions
from storage.user_scope import UserScope

REASON = "restricted"


class Restricted(msgspec.Struct, frozen=True):
    """The result of `restrict`."""

    new: Sequence[MemoryId]  # memories that were not restricted before
    elsewhere: Mapping[MemoryId, NodeId]
    """Copies of other nodes' memories, with the node that can restrict them."""


async def restrict(
    context: WriteContext, ids: Sequence[MemoryId], *, actor: str, at: datetime | None = None
) -> Restricted:
    """Restrict up to 500 memories of this node's agents, and the claims derived from them.

    Claims are statements in the knowledge graph. Peers delete their copies. All parts of one
    restriction have the same time `at`, also on other nodes. Idempotent. Raises NotFound, with
    nothing changed.
    """

    async def work(tx: Tx) -> Restricted:
        derived = await derived_memories.derived_from(tx, ids)
        rows = await memories.by_ids(tx, sorted({*ids, *derived}), lock=True)
        found = {row.id for row in rows}
        for memory_id in ids:
            if memory_id not in found:
                raise NotFound(f"memory {id_text(memory_id)} not found")
        own = [row for row in rows if context.node.keys.has_agent(row.agent_id)]
        live = [row for row in own if row.deleted_at is None]
        await hide_rows(tx, context.node, live, Cause.RESTRICTION, actor=actor, reason=REASON)
        new = await restrictions.restrict(tx, [row.id for row in own], at or context.now())
        done = {row.id for row in own}
        elsewhere = {row.id: row.origin_node for row in rows if row.id not in done}
        return Restricted(new, elsewhere)

    return await context.publisher.commit(work)


async def lift(context: WriteContext, ids: Sequence[MemoryId], *, actor: str) -> list[MemoryId]:
    """Lift restrictions; returns the memories that are readable and shared again.

    A memory stays deleted if it was deleted before the restriction, has expired, was erased under a
    legal hold, or its text was stored again meanwhile. Idempotent.
    """
    derived = await context.db.read(derived_memories.released_with, ids)
    restored = []
    # Of two values of a key, the one that was hidden later is the newer, and only one can return.
    for memory_id in await context.db.read(restrictions.last_hidden_first, [*{*ids, *derived}]):
        if await context.publisher.commit(_lift, context, memory_id, actor):
            restored.append(memory_id)
    return sorted(restored)


async def _lift(tx: Tx, context: WriteContext, memory_id: MemoryId, actor: str) -> bool:
    """Lift one restriction; False if the memory stays deleted."""
    await context.derivations.lock_owners(tx, [memory_id])
    if not await restrictions.lift(tx, memory_id):
        return False
    (row,) = await memories.by_ids(tx, [memory_id], lock=True)
    if not await undelete_row(tx, context, row, actor=actor, reason=REASON):
        return False
    await undelete_derived(tx, context, row, actor=actor)
    return True


async def restrict_user(context: WriteContext, user: UserScope, *, actor: str, at: datetime) -> int:
    """Refuse a user's writes, and restrict their memories; returns how many. Raises ScopeErased."""
    ids = await context.db.transact(_set_restricted, context.node, user, True)
    changed = 0
    for start in range(0, len(ids), MAX_IDS):
        done = await restrict(context, ids[start : start + MAX_IDS], actor=actor, at=at)
        changed += len(done.new)
    return changed


async def lift_user(context: WriteContext, user: UserScope, *, actor: str) -> int:
    """Undo `restrict_user`; returns how many memories are back. Raises ScopeErased, Conflict."""
    ids = await context.db.transact(_set_restricted, context.node, user, False)
    if await is_restricted(context, user):
        raise Conflict("the user is restricted for the agent's project; lift it there")
    hidden = sorted(await context.db.read(restrictions.among, ids))
    return len(await lift(context, hidden, actor=actor))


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

"""Soft delete, which can be undone, and forget, which removes memories here and at every peer.

All functions change only memories of the given agent and of the user that it acts for.

Removing a memory makes those current again that it has replaced. But forgetting a user's memory
takes its earlier versions along, see `erasure/reach.py`; the rest stay superseded, see `marks.py`.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Sequence
from dataclasses import replace
from datetime import timedelta

import numpy as np
from numpy.typing import NDArray

from erasure import tombstone
from erasure.reach import Reach, reach_of, removable, repetitions
from erasure.tombstone import ForgetResult
from node.index.context import IndexContext
from node.memory.context import WriteContext
from node.memory.imports.decisions import marks_to_keep
from node.memory.soft_delete import delete_again, soft_delete_rows
from node.memory.undelete import undelete_derived
from node.memory.writing.versions import revise
from storage.errors import InvalidInput, NotFound, NotHome, StateConflict
from storage.filters import Filters
from storage.items.values import ITEM
from storage.memory_changes import Cause
from storage.model import (
    AgentProfile,
    Memory,
    MemoryId,
    MemoryKind,
    id_text,
    make_memory_id,
)
from storage.postgres.pool import Tx
from storage.rows.deletion import tombstones
from storage.rows.memory import corrections, duplicates, history, imported, memories, memory_lists
from storage.rows.mesh import repair
from storage.rows.privacy import restrictions
from storage.users import EVERYONE

MAX_IDS = 500
"""Maximum memories per transaction."""


async def forget(
    context: WriteContext,
    agent: AgentProfile,
    ids: Sequence[MemoryId],
    *,
    actor: str = "api",
    reason: str | None = None,
    replaced: set[MemoryId] | None = None,
) -> ForgetResult:
    """Remove 1 to 500 memories permanently, with all else that is in their `Reach`.

    Adds to `replaced` the memories that stay and that they had superseded; see `current_among`.
    Idempotent. Raises NotFound, with nothing changed, for an id that is neither a memory of the
    agent nor was one.
    """
    _check_count(ids)
    return await _forget_ids(context, agent, sorted(set(ids)), actor, reason, replaced)


async def forget_found(
    context: WriteContext,
    agent: AgentProfile,
    find: Callable[[Tx], Awaitable[Sequence[MemoryId]]],
    *,
    actor: str,
) -> ForgetResult:
    """`forget` the agent's memories among those that `find` names, in the same transaction."""

    async def work(tx: Tx) -> ForgetResult:
        await _lock_derived(tx, context, agent)
        rows = await removable(tx, sorted({*await find(tx)}), agent.owns)
        return await _forget_rows(tx, context, agent, rows, actor) if rows else ForgetResult()

    return await context.publisher.commit(work)


async def soft_delete(
    context: WriteContext,
    agent: AgentProfile,
    ids: Sequence[MemoryId],
    *,
    actor: str = "api",
    reason: str | None = None,
    replaced: set[MemoryId] | None = None,
) -> list[MemoryId]:
    """Soft-delete 1 to 500 memories, which `recover` undoes; returns the ids that were live.

    Derived facts are hidden with them, and peers purge their copies at once. Those that were
    deleted already now count as deleted by the caller. `replaced` and NotFound are as in
    `forget`. Raises NotHome for a memory of an agent on another node.
    """
    _check_count(ids)
    asked = set(ids)
    deleted = await _soft_delete_ids(context, agent, sorted(asked), actor, reason, replaced)
    return [each for each in deleted if each in asked]


async def recover(
    context: WriteContext, agent: AgentProfile, memory_id: MemoryId, *, actor: str = "api"
) -> Memory:
    """Undo a soft delete within its retention period; peers that had a copy get it again.

    The facts that were deleted with it return too. Raises NotFound, StateConflict.
    """

    async def work(tx: Tx) -> Memory:
        await _lock_derived(tx, context, agent)
        memory = await _recover(tx, context, agent, memory_id, actor)
        await undelete_derived(tx, context, memory, actor=actor)
        return memory

    return await context.publisher.commit(work)


async def soft_delete_matching(
    context: WriteContext,
    agent: AgentProfile,
    filters: Filters,
    *,
    actor: str = "api",
    reason: str | None = None,
    replaced: set[MemoryId] | None = None,
    check: Callable[[], object] = lambda: None,
) -> int:
    """`soft_delete` for all memories of the agent that match; returns the count.

    Expired, archived and superseded ones match too, and so do deleted ones that could return
    unasked. Commits up to 500 at a time until none matches. Raises InvalidInput without a filter.
    """
    done: set[MemoryId] = set()  # what goes with its source here keeps that cause

    async def delete(ids: Sequence[MemoryId]) -> int:
        asked = {*ids} - done
        if not asked:
            return 0
        deleted = await _soft_delete_ids(
            context, agent, [*asked], actor, reason, replaced, skip_missing=True
        )
        done.update(deleted)
        return len(asked.intersection(deleted))

    return await _for_matching(context, agent, filters, delete, check, deleted=False)


async def forget_matching(
    context: WriteContext,
    agent: AgentProfile,
    filters: Filters,
    *,
    actor: str = "api",
    reason: str | None = None,
    replaced: set[MemoryId] | None = None,
    check: Callable[[], object] = lambda: None,
) -> int:
    """`forget` for all memories of the agent that match, deleted ones too; returns the count.

    See `soft_delete_matching`. Memories under a legal hold are not counted, since their rows stay.
    """

    async def remove(ids: Sequence[MemoryId]) -> int:
        done = await _forget_ids(context, agent, ids, actor, reason, replaced, skip_missing=True)
        return _count(done)

    return await _for_matching(context, agent, filters, remove, check, deleted=True)


async def forget_all(context: WriteContext, agent: AgentProfile, *, actor: str) -> int:
    """`forget` all of the agent's memories; returns the count, without those under legal hold."""
    total = 0
    after = b""
    agent = replace(agent, users=EVERYONE)
    while ids := await context.db.read(memory_lists.ids_of_agent, agent.id, MAX_IDS, after=after):
        done = await _forget_ids(context, agent, ids, actor, None, skip_missing=True)
        total += _count(done)
        after = ids[-1]
    return total


async def forget_unshared(context: WriteContext, agent: AgentProfile, *, actor: str) -> int:
    """`forget_all` for the memories that the agent's colleagues cannot read."""
    total = 0
    agent = replace(agent, users=EVERYONE, confined=False)
    unshared = await context.db.read(memory_lists.unshared_of_agent, agent.id)
    for start in range(0, len(unshared), MAX_IDS):
        ids = unshared[start : start + MAX_IDS]
        done = await _forget_ids(context, agent, ids, actor, None, skip_missing=True)
        total += _count(done)
    return total


def _count(done: ForgetResult) -> int:
    return len({*done.gone, *done.already}.difference(done.kept))


async def current_among(
    context: IndexContext, agent: AgentProfile, replaced: Collection[MemoryId]
) -> list[MemoryId]:
    """Those of the memories that are current after a removal, and that the agent may read."""
    if not replaced:
        return []
    viewer = context.agents.viewer(agent)
    ids = sorted(replaced)
    current: list[MemoryId] = []
    for start in range(0, len(ids), MAX_IDS):
        page = ids[start : start + MAX_IDS]
        rows = await context.db.read_committed(
            memory_lists.visible_by_ids, page, viewer, context.now()
        )
        current += (row.id for row in rows)
    return current


async def count_to_forget(
    context: WriteContext, agent: AgentProfile, filters: Filters, limit: int
) -> int:
    """What `forget_matching` would return, up to `limit`. Raises InvalidInput without a filter."""
    filters = checked_filters(agent, filters)

    async def doomed_with(tx: Tx, ids: Sequence[MemoryId]) -> set[MemoryId]:
        rows = await removable(tx, ids, agent.owns, lock=False)
        reach = await _reach(tx, context, agent, rows, lock=False)
        restricted = await restrictions.among(tx, [x.id for x in reach.derived if x.deleted_at])
        found = {row.id for row in reach.rows + reach.derived} - restricted
        return found - await tombstones.under_hold(tx, [*found])

    ids = await context.db.read(
        memory_lists.matching, agent.id, filters, limit, deleted=True, users=agent.users
    )
    doomed: set[MemoryId] = set()
    for start in range(0, len(ids), MAX_IDS):
        doomed |= await context.db.read(doomed_with, ids[start : start + MAX_IDS])
    return min(len(doomed), limit)


async def count_matching(
    context: IndexContext, agent: AgentProfile, filters: Filters, limit: int, *, deleted: bool
) -> int:
    """The number of matching memories, at most `limit`; `deleted` ones only if asked for.

    Raises InvalidInput without a filter.
    """
    filters = checked_filters(agent, filters)
    found = await context.db.read(
        memory_lists.matching, agent.id, filters, limit, deleted=deleted, users=agent.users
    )
    return len(found)


async def _for_matching(
    context: IndexContext,
    agent: AgentProfile,
    filters: Filters,
    delete: Callable[[Sequence[MemoryId]], Awaitable[int]],
    check: Callable[[], object],
    *,
    deleted: bool,
) -> int:
    """Call `delete` on pages of matches until a full scan deletes nothing; returns the total."""
    filters = checked_filters(agent, filters)
    total = 0
    before = -1
    while total > before:
        before = total
        after = b""
        while ids := await context.db.read(
            memory_lists.matching,
            agent.id,
            filters,
            MAX_IDS,
            after=after,
            deleted=deleted,
            returning=True,
            users=agent.users,
        ):
            check()  # raises when the caller lost its access
            total = total + await delete(ids)
            after = ids[-1]
    return total


def checked_filters(agent: AgentProfile, filters: Filters) -> Filters:
    """The filters, narrowed to the agent's project if its credential is confined to it.

    Raises InvalidInput without a filter.
    """
    if not filters.has_other_filters:
        raise InvalidInput("filters must include at least one condition")
    if agent.confined and agent.project_id is not None:
        return replace(filters, projects=frozenset([agent.project_id]))
    return filters


def _check_count(ids: Sequence[MemoryId]) -> None:
    if not 1 <= len(ids) <= MAX_IDS:
        raise InvalidInput(f"ids: between 1 and {MAX_IDS} are required")


async def _forget_ids(
    context: WriteContext,
    agent: AgentProfile,
    ids: Sequence[MemoryId],
    actor: str,
    reason: str | None,
    replaced: set[MemoryId] | None = None,
    *,
    skip_missing: bool = False,
) -> ForgetResult:
    """Forget in one transaction."""

    async def work(tx: Tx) -> ForgetResult:
        await _lock_derived(tx, context, agent)
        rows = await removable(tx, ids, agent.owns)
        absent = [] if skip_missing else sorted(set(ids) - {row.id for row in rows})
        await _check_forgotten(tx, context, agent, absent)
        tx.changes.purge(absent)  # the commit that forgot them may have been in doubt
        done = await _forget_rows(tx, context, agent, rows, actor, reason, replaced)
        return replace(done, already=tuple(sorted({*done.already, *absent})))

    return await context.publisher.commit(work)


async def _forget_rows(
    tx: Tx,
    context: WriteContext,
    agent: AgentProfile,
    rows: list[Memory],
    actor: str,
    reason: str | None = None,
    replaced: set[MemoryId] | None = None,
) -> ForgetResult:
    """Forget locked rows with all else that is in their `Reach`."""
    reach = await _reach(tx, context, agent, rows)
    rows, derived = reach.rows, reach.derived
    if replaced is not None:
        replaced.update(reach.replaced)
    shared = [row.id for row in rows + derived if row.announced_at is not None and row.project_id]
    tx.changes.whereabouts = await repair.whereabouts(tx, shared, context.embedder.model_id)
    marks = await marks_to_keep(tx, context, rows)
    done = await tombstone.forget(
        tx,
        context.node,
        context.access.current,
        rows,
        actor=actor,
        reason=reason,
        purging=context.derivations.purging,
    )
    tx.changes.tombstones = {**done.tombstones}
    for memory_id, its_marks in marks.items():
        await imported.set_marks(tx, memory_id, its_marks)
    return done


async def _soft_delete_ids(
    context: WriteContext,
    agent: AgentProfile,
    ids: Sequence[MemoryId],
    actor: str,
    reason: str | None,
    replaced: set[MemoryId] | None,
    *,
    skip_missing: bool = False,
) -> list[MemoryId]:
    """Soft-delete in one transaction; returns the ids that were live, derived ones included."""

    async def work(tx: Tx) -> list[MemoryId]:
        await _lock_derived(tx, context, agent)
        rows = await removable(tx, ids, agent.owns)
        if len(rows) != len(ids) and not skip_missing:
            raise await missing(tx, context, agent, ids)
        rows += await repetitions(tx, rows, agent.owns)
        erased = await tombstones.existing(tx, [row.id for row in rows])  # a legal hold keeps them
        rows = [row for row in rows if row.id not in erased]
        hidden = [row.id for row in rows if row.deleted_at is not None]
        await delete_again(tx, context.node, hidden, actor=actor, reason=reason)
        live = [row for row in rows if row.deleted_at is None]
        deleted = await soft_delete_rows(
            tx, context.node, context.derivations, live, Cause.CALLER, actor=actor, reason=reason
        )
        has_derived = len(deleted) > len(live)
        if replaced is not None and (has_derived or any(row.corrects for row in live)):
            replaced.update(await corrections.earlier_versions(tx, deleted))
        return deleted

    return await context.publisher.commit(work)


async def missing(
    tx: Tx, context: IndexContext, agent: AgentProfile, ids: Sequence[MemoryId]
) -> NotFound | NotHome:
    """The error for ids that the agent does not own.

    It names the author of a colleague's memory that the agent may read, and is NotHome if that
    colleague is on another node. Any other id gives the same NotFound, whether or not it exists.
    """
    viewer = context.agents.viewer(agent)
    rows = await memory_lists.visible_by_ids(tx, ids, viewer, context.now(), superseded=True)
    for row in rows:
        if not context.node.keys.has_agent(row.agent_id):
            return NotHome(_belongs_to_colleague(context, agent, row))
    for row in rows:
        if row.agent_id != agent.id:
            return NotFound(_belongs_to_colleague(context, agent, row))
    return NotFound("memory not found")


def _belongs_to_colleague(context: IndexContext, agent: AgentProfile, row: Memory) -> str:
    """Whose memory it is, and the way to correct it if `replaces` would accept its id."""
    text = (
        f"memory {id_text(row.id)} belongs to the agent {context.agents.author(row.agent_id)}, "
        "and only its author can change or forget it"
    )
    if row.superseded_by is not None:
        return f"{text}; it has been replaced already"
    is_statement = row.kind is MemoryKind.CELL and row.source_type != ITEM
    if is_statement and row.project_id == agent.project_id and agent.users.owns(row.user_id):
        return f"{text}; to correct it, remember the right statement with its id in `replaces`"
    return text


async def _lock_derived(tx: Tx, context: WriteContext, agent: AgentProfile) -> None:
    """Lock the derived data of the users that the agent acts for."""
    if agent.users.all_users:
        await context.derivations.lock_all(tx, agent.id)
    else:
        await context.derivations.lock(tx, agent.id, agent.user_id)


async def _reach(
    tx: Tx, context: WriteContext, agent: AgentProfile, rows: list[Memory], *, lock: bool = True
) -> Reach:
    descendants = context.derivations.descendants  # costs no query for an agent without a graph
    return await reach_of(tx, rows, agent.owns, lock=lock, descendants=descendants)


async def _check_forgotten(
    tx: Tx, context: IndexContext, agent: AgentProfile, ids: Sequence[MemoryId]
) -> None:
    """Raises NotFound unless all were memories of the agent and have their tombstone."""
    if not ids:
        return
    forgotten = await tombstones.existing(tx, ids)
    for memory_id in ids:
        events = await history.of_memory(tx, memory_id, limit=1)
        if memory_id not in forgotten or not events or not agent.owns(events[0]):
            raise NotFound(str(await missing(tx, context, agent, [memory_id])))


async def _recover(
    tx: Tx, context: WriteContext, agent: AgentProfile, memory_id: MemoryId, actor: str
) -> Memory:
    rows = await removable(tx, [memory_id], agent.owns)
    stone = await tombstones.get(tx, memory_id)
    if not rows or (stone is not None and stone.cause == "erase"):
        raise NotFound("memory not found")
    old = rows[0]
    now = context.now()
    await _check_recoverable(tx, context, old)
    vector = await memories.vector_if_any(tx, old.id, context.embedder.model_id)
    # A forgotten memory whose row was kept by a legal hold has no vector, and is not found.
    # A key-value item (a JSON memory) without indexed fields never had one.
    if vector is None and (stone is not None or old.searched_text):
        raise NotFound("the memory has no vector for this model")
    if vector is not None and stone is not None:
        old = await _under_new_id(tx, context, old, vector)
    await history.record(tx, old, "recovered", now=now, changed_by=actor, new_content=old.content)
    await context.derivations.recovered(tx, [old])
    return await revise(tx, context, old, replace(old, deleted_at=None, updated_by=actor), vector)


async def _under_new_id(
    tx: Tx, context: IndexContext, old: Memory, vector: NDArray[np.float32]
) -> Memory:
    """The row of a deleted memory under a new id.

    Needed for memories soft-deleted before schema version 6: their replicas were removed with a
    tombstone, which blocks the old id permanently.
    """
    new_id = make_memory_id(old.agent_id, context.node.random_bytes(8))
    new = replace(old, id=new_id, announced_at=None)  # not yet sent to peers
    await memories.insert(tx, new)
    await memories.insert_vector(tx, new, context.embedder.model_id, vector)
    await tombstones.purge(tx, [old.id], context.now())
    return new


async def _check_recoverable(tx: Tx, context: WriteContext, row: Memory) -> None:
    now = context.now()
    is_expired = row.expires_at is not None and row.expires_at <= now
    if row.deleted_at is None and not is_expired:
        raise StateConflict("not_deleted", "the memory is not deleted")
    if await tombstones.under_hold(tx, [row.id]):
        raise StateConflict("held", "the memory is under a hold")
    window = timedelta(milliseconds=context.settings.soft_deleted_ttl_ms)
    if row.deleted_at is not None and now - row.deleted_at > window:
        raise StateConflict("retention_expired", f"Recover window expired ({window.days} days)")
    if is_expired:
        raise StateConflict("expired", "the memory has expired")
    equal = await duplicates.find_duplicate(tx, row)
    if equal is not None:
        raise StateConflict("duplicate", "the same text was stored again", equal.id)
    if row.source_type == ITEM and await memories.hidden_by(tx, [row.id], Cause.NEWER_ITEM):
        raise StateConflict("item", "a colleague has put or deleted the item's key since")

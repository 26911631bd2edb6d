"""Makes memories superseded or current, as the live memories that name them require.

Each node marks a memory that a colleague has corrected, since nobody else can sign a version of it.
For a successor by the same agent, the home also signs a version with the mark: peers may never get
that successor, because it is private or outside their interests. It does the same for a successor
that names a former id of a moved memory, since peers do not know that id.
In all cases, the home ends what it has derived from the memory, which no peer could tell.

A user's memory does not return when its successor is forgotten or erased. Unless it was forgotten
too, as the earlier versions of the same agent are, its home makes its mark final and signs it.

All functions run in the caller's transaction, which locks derived data before any memory.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import replace
from datetime import datetime

from node.index.context import IndexContext
from node.memory.context import WriteContext
from node.memory.writing.versions import announce_in_place, revise
from storage.errors import NotHome, ScopeErased
from storage.model import Memory, MemoryId, id_text
from storage.postgres.pool import Tx
from storage.rows.deletion import tombstones, user_scopes
from storage.rows.deletion.user_scopes import UserRestricted
from storage.rows.memory import corrections, history, memories
from storage.rows.memory.corrections import CURRENT, Mark, Verdict


def due_mark(context: IndexContext, verdict: Verdict) -> Mark | None:
    """The mark that a memory must get on this node; None if it stays as it is."""
    present = verdict.present
    due = verdict.due
    if verdict.is_final:
        is_home = context.node.keys.has_agent(verdict.agent_id)
        return present._replace(is_own=True) if is_home and verdict.is_live else None
    if not (present.is_own or due.is_own):
        return None if due == present else due
    if (present.successor, present.is_own) == (due.successor, due.is_own):
        return None  # its time was given by the request that replaced it
    if context.node.keys.has_agent(verdict.agent_id):
        return due if verdict.is_live else None
    due = due._replace(is_own=False)
    return None if present.is_own or due == present else due


async def apply(
    tx: Tx,
    context: WriteContext,
    ids: Sequence[MemoryId],
    actor: str,
    at: datetime | None = None,
) -> None:
    """Give memories the marks that are due. With `at`, those that their agent replaced end then."""
    rows = {row.id: row for row in await memories.by_ids(tx, ids, lock=True)}
    found = await corrections.verdicts(tx, ids, context.now())
    has_new_versions = False
    ended: defaultdict[Mark, list[Memory]] = defaultdict(list)
    for each in found:
        due = due_mark(context, each)
        row = rows.get(each.id)
        if row is None or due is None or not (due.is_own or each.present.is_own):
            continue
        if not await _is_writable(tx, context, row):
            continue
        has_new_versions = True
        if each.is_final:
            assert due.successor is not None
            successors = {row.id: due.successor}
            await supersede_rows(tx, context, [row], successors, actor=actor, at=due.since)
        elif due.is_own:
            ended[due._replace(since=at or due.since)].append(row)
        else:
            await resume(tx, context, row, actor, due)
    for mark, group in ended.items():
        await end(tx, context, group, mark, actor)
        await corrections.mark(tx, {row.id: mark for row in group})
    if has_new_versions:  # only what is shared corrects a colleague, and that has just changed
        rest = [*set(ids).difference(tx.changes.marked)]
        found = await corrections.verdicts(tx, rest, context.now()) if rest else []
    others = {
        each.id: due
        for each in found
        if each.id in rows
        and (due := due_mark(context, each))
        and not (due.is_own or each.present.is_own)
    }
    for memory_id, mark in others.items():
        row = rows[memory_id]
        if context.derivations.follows(row.agent_id) and await _is_writable(tx, context, row):
            await pass_on(tx, context, row, mark, actor)
    await corrections.mark(tx, others)
    current = [memory_id for memory_id, mark in others.items() if mark.successor is None]
    await context.deliveries.offer(tx, current, context.embedder.model_id)


async def mark_copies(tx: Tx, context: IndexContext, copies: Sequence[Memory]) -> None:
    """Mark the copies from peers that a stored memory corrects, as part of storing them.

    No search can then find such a copy current. All other marks follow after the commit.
    """
    may_name = context.residency.corrections.may_name
    is_local = context.node.keys.has_agent
    named = [each.id for each in copies if may_name([each.id]) and not is_local(each.agent_id)]
    if not named:
        return
    corrected = {}
    for each in await corrections.verdicts(tx, named, context.now()):
        due = due_mark(context, each)
        if each.id in named and due is not None and due.successor is not None:
            corrected[each.id] = due
    await corrections.mark(tx, corrected)


async def end(
    tx: Tx, context: WriteContext, rows: Sequence[Memory], mark: Mark, actor: str
) -> None:
    """Supersede locked rows, with their claims and links."""
    assert mark.successor is not None
    assert mark.since is not None
    derived = await _derived(tx, context, rows)
    rows = [*rows, *(row for row in derived if row.id != mark.successor)]
    successors = {row.id: mark.successor for row in rows}
    await context.derivations.ended(tx, rows, mark.successor, mark.since, actor)
    await supersede_rows(tx, context, rows, successors, actor=actor, at=mark.since)


async def supersede_rows(
    tx: Tx,
    context: WriteContext,
    rows: Sequence[Memory],
    successors: Mapping[MemoryId, MemoryId],
    *,
    actor: str,
    at: datetime | None = None,
) -> None:
    """Give locked rows of this node a version in which `successors` have superseded them.

    `at` is as in `memories.supersede`. Raises NotHome.
    """
    now = context.now()
    await memories.supersede(tx, successors, now, actor, context.node.clock.now(), at)
    for row in rows:
        changed = {"superseded_by": id_text(successors[row.id])}
        await history.record(tx, row, "updated", now=now, changed_by=actor, metadata=changed)
    shared = [row for row in rows if row.is_shared]
    await context.derivations.name_sources(tx, shared)
    await announce_in_place(tx, context, [row.id for row in shared])


async def resume(
    tx: Tx, context: WriteContext, old: Memory, actor: str, mark: Mark = CURRENT
) -> None:
    """Undo `end` for a locked row, which a colleague's `mark` may still supersede."""
    await pass_on(tx, context, old, mark, actor)
    await _renew(tx, context, {old.id: mark}, actor)


async def pass_on(tx: Tx, context: WriteContext, row: Memory, mark: Mark, actor: str) -> None:
    """End or resume what was derived from a locked row, which is about to get this mark."""
    derived = await _derived(tx, context, [row])
    if mark.successor is None:
        live = [each for each in derived if each.deleted_at is None]
        await context.derivations.resumed(tx, [row, *live])
        ended = {each.id: CURRENT for each in derived if each.superseded_by is not None}
        await _renew(tx, context, ended, actor)
        return
    assert mark.since is not None
    await context.derivations.ended(tx, [row, *derived], mark.successor, mark.since, actor)
    if derived:
        successors = {each.id: mark.successor for each in derived}
        await supersede_rows(tx, context, derived, successors, actor=actor, at=mark.since)


async def _renew(tx: Tx, context: WriteContext, marks: Mapping[MemoryId, Mark], actor: str) -> None:
    """Give ended rows these marks, and peers a new version."""
    if not marks:
        return
    await corrections.mark(tx, marks)
    now = context.now()
    changed = {"changed": ["superseded_by"]}
    for row in await memories.by_ids(tx, [*marks]):
        await history.record(tx, row, "updated", now=now, changed_by=actor, metadata=changed)
        await store_version(tx, context, row, replace(row, updated_by=actor))


async def store_version(tx: Tx, context: WriteContext, old: Memory, new: Memory) -> Memory:
    """`revise` for a locked row whose text stays."""
    vector = await memories.vector_if_any(tx, old.id, context.embedder.model_id)
    return await revise(tx, context, old, new, vector)


async def _derived(tx: Tx, context: WriteContext, rows: Sequence[Memory]) -> list[Memory]:
    """Lock the memories derived from an agent's rows, except those that their agent has ended.

    Hidden ones follow too, so that they are as current as their source when they return.
    """
    made = {*await context.derivations.ending_with(tx, rows)} - {row.id for row in rows}
    if not made:
        return []
    states = {row.superseded_by for row in rows}
    if any(row.corrected for row in rows):  # before 0.8, a colleague's correction left them current
        states.add(None)
    found = await memories.by_ids(tx, [*made - await tombstones.existing(tx, [*made])], lock=True)
    return [row for row in found if row.corrected or row.superseded_by in states]


async def _is_writable(tx: Tx, context: IndexContext, row: Memory) -> bool:
    """An erasure removes rows in any order, which must not bring back those that are left."""
    try:
        await context.node.scopes.epochs_for_write(tx, row.agent_id, row.project_id)
        await user_scopes.check_writable(tx, row.agent_id, row.project_id, row.user_id)
    except (NotHome, ScopeErased, UserRestricted):
        return False
    return True

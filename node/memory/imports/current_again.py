"""Makes imported copies current when their originals are current again.

That happens if the successor of a memory is removed, or an earlier value of a claim is restored.
What the importing agent has decided about its copies stays as it is.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from datetime import timedelta
from typing import Final

from msgspec import structs

from node.memory.context import WriteContext
from node.memory.imports.exported_memory import ExportedMemory, Owner, find_copies
from node.memory.superseding import marks
from node.memory.superseding.replacement import STATED, make_reversible, release
from node.memory.writing.drafts import Draft
from storage.identity.clock import millis
from storage.model import EPOCH, Memory, MemoryId, may_own, to_ms
from storage.postgres.pool import Tx
from storage.rows.deletion import removal_marks, tombstones
from storage.rows.deletion.removal_marks import OwnedId
from storage.rows.memory import corrections, history, memories
from storage.rows.memory.corrections import Mark
from storage.sections import is_past

ACTOR: Final = "import"
"""Tells a value that an import has restored from one that the importing agent has changed."""


def _owner(of: Draft | Memory) -> Owner:
    return of.agent_id, of.project_id, of.user_id


async def without_removed_successors(
    context: WriteContext, drafts: Mapping[int, Draft]
) -> dict[int, Draft]:
    """The drafts, with those general memories as current whose successor was removed here.

    An original that is here shows whether the removal has brought it back: an archived claim or an
    abandoned turn brings nothing back. Any later successor names the copy, and ends it on arrival.
    """
    lines = {
        at: line
        for at, draft in drafts.items()
        if (line := draft.exported) and line.superseded_by and line.user_id is None
        if not is_past(draft.source_id)
    }
    if not lines:
        return dict(drafts)

    async def find(tx: Tx) -> list[int]:
        successors = [line.superseded_by for line in lines.values() if line.superseded_by]
        removed = await corrections.removed(tx, successors)
        found = await memories.by_ids(tx, [line.id for line in lines.values()])
        originals = {row.id: row for row in found}
        return [
            at
            for at, line in lines.items()
            if (
                originals[line.id].superseded_by != line.superseded_by
                if line.id in originals
                else line.superseded_by in removed
            )
        ]

    returned = await context.db.read(find)
    successors = {
        at: (ExportedMemory(successor, lines[at].epochs), None)
        for at in returned
        if (successor := lines[at].superseded_by)
    }
    refused = await context.db.read(find_copies, context.node, successors) if successors else {}
    ready = dict(drafts)
    for at in refused:
        current = structs.replace(lines[at], superseded_by=None, superseded_at=None)
        ready[at] = replace(drafts[at], exported=current)
    return ready


async def resume_copies(context: WriteContext, drafts: Mapping[int, Draft]) -> set[int]:
    """Resume the superseded copies of current lines; returns the positions of those that return.

    A copy returns if its successor never arrived, or if it is a restored value of a claim.
    """
    lines = {
        at: (line, _owner(draft))
        for at, draft in drafts.items()
        if (line := draft.exported) and not (line.superseded_by or line.corrected_by)
    }
    if not lines:
        return set()
    positions = {line.copy_id(*owner): at for at, (line, owner) in lines.items()}
    rows = await context.db.read(memories.by_ids, [*positions])
    ended = {
        positions[row.id]: row.id
        for row in rows
        if row.superseded_by is not None and not is_past(row.source_id)
    }

    async def resume(tx: Tx) -> set[int]:
        await tombstones.lock_shared(tx)
        await context.derivations.lock_owners(tx, [*ended.values()])
        known = await find_copies(tx, context.node, {at: lines[at] for at in ended})
        resumed = set()
        for at, copy_id in ended.items():
            line, (agent_id, project_id, _) = lines[at]
            if not isinstance(known.get(at), Memory):
                continue
            await context.node.scopes.epochs_for_write(tx, agent_id, project_id)
            for copy in await memories.lock_live(tx, [copy_id]):
                if not await is_later(tx, line, copy):
                    continue
                if await _lacks_successor(tx, context, copy):
                    await marks.resume(tx, context, copy, ACTOR)
                    await marks.apply(tx, context, [copy.id], ACTOR)  # another one may name it
                    resumed.add(at)
                elif await _restore_claim(tx, context, line, copy):
                    resumed.add(at)
        return resumed

    return await context.publisher.commit(resume) if ended else set()


async def is_later(tx: Tx, line: ExportedMemory, copy: Memory) -> bool:
    """Whether a copy is superseded, and the version of a line is not from before that.

    `superseded_at` may be earlier than the change, as when a newer value was restored. A copy that
    arrived superseded has the time of the change in its history.
    """
    if copy.superseded_at is None:
        return False
    times = [copy.superseded_at]
    if copy.hlc == copy.first_hlc:
        events = await history.of_memory(tx, copy.id)
        times += [each.created_at for each in events if "superseded_by" in each.metadata]
    return millis(line.version) >= to_ms(max(times))


async def _lacks_successor(tx: Tx, context: WriteContext, copy: Memory) -> bool:
    """Whether a copy is superseded by a memory of its agent that was never here."""
    successor = copy.superseded_by
    if successor is None or not may_own(copy.agent_id, successor):
        return False
    if await memories.by_ids(tx, [successor]):
        return False
    owned = OwnedId(copy.agent_id, successor)
    return not (
        await corrections.removed(tx, [successor])
        or await removal_marks.removed_ids(tx, context.node.mark_keys, [owned])
    )


async def _restore_claim(tx: Tx, context: WriteContext, line: ExportedMemory, copy: Memory) -> bool:
    """Put a copy in the place of the current value, if the line replaces that unchanged value."""
    if copy.source_type != STATED or (current := await _last_successor(tx, copy)) is None:
        return False
    is_unchanged = current.hlc == current.first_hlc or current.updated_by == ACTOR
    if not is_unchanged or current.id not in line.corrects_of_copy(_owner(copy)):
        return False
    await release(tx, context, copy)
    await marks.resume(tx, context, copy, ACTOR)
    rows = await memories.lock_live(tx, [current.id])
    since = EPOCH + timedelta(milliseconds=min(millis(line.version), to_ms(context.now())))
    await marks.end(tx, context, rows, Mark(copy.id, since), ACTOR)
    await make_reversible(tx, {current.id: copy.id})
    return True


async def _last_successor(tx: Tx, row: Memory) -> Memory | None:
    """Lock the successors of a row; returns the current one, if they lead to one."""
    seen: set[MemoryId] = set()
    while row.superseded_by is not None:
        seen.add(row.id)
        found = await memories.lock_live(tx, [row.superseded_by])
        if not found or found[0].id in seen:
            return None
        (row,) = found
    return row

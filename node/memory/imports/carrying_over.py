"""Lets the tags and the pin that a person has given a section follow it to its new wording."""

from __future__ import annotations

import json
from collections.abc import Sequence
from functools import partial

from node.memory.context import WriteContext
from node.memory.modify import Changed, Changes, change_row, commit_changes, tags_beyond_file
from node.memory.writing.drafts import digest_parts
from storage.content import field_digest
from storage.model import Memory, MemoryId
from storage.postgres.pool import Tx
from storage.rows.memory import memories
from storage.rows.memory.imported import Imported


async def carry_over(
    context: WriteContext, successors: Sequence[tuple[Imported, Memory]], actor: str
) -> None:
    """`successors` has each memory that was set aside, with that of its new wording."""
    rows = await context.db.read(memories.by_ids, [old.id for old, _ in successors])
    by_id = {row.id: row for row in rows}
    for old, new in successors:
        changes = _added_by_person(by_id[old.id], old.source_digest) if old.id in by_id else None
        if changes is not None:
            work = partial(_change, context, new.id, changes, actor)
            await commit_changes(context, new.agent_id, new.user_id, actor, work)


async def _change(
    context: WriteContext, memory_id: MemoryId, changes: Changes, actor: str, tx: Tx
) -> list[Changed]:
    rows = await memories.lock_live(tx, [memory_id])
    return [await change_row(tx, context, row, changes, None, actor) for row in rows]


def _added_by_person(row: Memory, source_digest: bytes | None) -> Changes | None:
    """The tags and the pin that a memory has not got from its file; None if it has none."""
    last = digest_parts(source_digest)
    tags = tags_beyond_file(row, last)
    is_pinned = row.pinned and last.get("pinned") != field_digest(json.dumps(True))
    return Changes(add_tags=tags, pinned=is_pinned or None) if tags or is_pinned else None

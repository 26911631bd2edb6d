"""Recognises the sections that an import would leave as they are.

Most sections of a repeated import are such, and answering them from one read saves each a vector,
a failed insert and a search for its duplicate.
"""

from __future__ import annotations

from collections.abc import Mapping

import trio

from node.memory.context import WriteContext
from node.memory.imports.earlier_imports import is_unchanged
from node.memory.modify import Changes, changes_from
from node.memory.writing.drafts import Draft, PreparedDraft, check_all
from node.memory.writing.writer import RememberResult
from storage.rows.memory import memories
from storage.rows.memory.imported import Imported


async def unchanged_sections(
    context: WriteContext, drafts: Mapping[int, Draft], rows: Mapping[int, Imported]
) -> dict[int, RememberResult]:
    """Their results by position; `rows` are the memories that have the drafts' identities."""
    positions = [
        at
        for at, draft in drafts.items()
        if (draft.worded_at or draft.keeps_past) and is_unchanged(draft, rows.get(at))
    ]
    if not positions:
        return {}
    asked = [drafts[at] for at in positions]
    checked, contents, _, _ = await trio.to_thread.run_sync(check_all, context, asked)
    stored = await context.db.read(memories.by_ids, [rows[at].id for at in positions])
    live = {
        row.id: row
        for row in stored
        if row.deleted_at is None and (row.expires_at is None or row.expires_at > context.now())
    }
    results = {}
    for number, content in contents.items():
        at = positions[number]
        prepared = PreparedDraft(checked[number], content, None)
        memory = live.get(rows[at].id)
        digest = rows[at].source_digest
        if memory is None or prepared.source_digest != digest:
            continue
        if changes_from(context, memory, prepared, digest) == Changes():
            results[at] = RememberResult(memory, deduped=True)
    return results

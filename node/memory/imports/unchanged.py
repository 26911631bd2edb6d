"""Recognises the sections, records and messages of files that an import would leave as they are.

Most lines of a repeated import are such. They are answered from a read, so an import from cron
writes nothing, and does not count as a repeat of their texts.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from node.memory.context import WriteContext
from node.memory.imports.earlier_imports import is_unchanged
from node.memory.modify import would_change
from node.memory.writing.drafts import Draft, validate
from node.memory.writing.writer import RememberResult, writable_owners
from storage.model import Memory, MemoryId
from storage.postgres.pool import Tx
from storage.rows.memory import memories
from storage.rows.memory.imported import Imported


async def unchanged_lines(
    context: WriteContext, drafts: Mapping[int, Draft], rows: Mapping[int, Imported]
) -> dict[int, RememberResult]:
    """Their results by position; `rows` are the memories that have the drafts' identities."""
    positions = [
        at
        for at, draft in drafts.items()
        if _only_stores(draft) and is_unchanged(draft, rows.get(at))
    ]
    if not positions:
        return {}
    valid, _ = await validate(context, [drafts[at] for at in positions])
    live = await context.db.transact(_writable, context, [rows[at].id for at in positions])
    results = {}
    for number, prepared in valid.items():
        at = positions[number]
        memory = live.get(rows[at].id)
        if memory and not would_change(context, memory, prepared, rows[at].source_digest):
            results[at] = RememberResult(memory, deduped=True)
    return results


def _only_stores(draft: Draft) -> bool:
    """Whether a draft has no effect on other memories, and no key that the writer must check."""
    return not (draft.replaces or draft.idempotency_key or draft.superseded_at)


async def _writable(
    tx: Tx, context: WriteContext, ids: Sequence[MemoryId]
) -> dict[MemoryId, Memory]:
    """The live ones of the memories. The writer refuses the lines of those that are left out."""
    rows = await memories.by_ids(tx, ids)
    owners = await writable_owners(
        tx, context, {(x.agent_id, x.project_id, x.user_id) for x in rows}
    )
    now = context.now()
    return {
        row.id: row
        for row in rows
        if row.deleted_at is None and (row.expires_at is None or row.expires_at > now)
        if (row.agent_id, row.project_id, row.user_id) in owners
    }

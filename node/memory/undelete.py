"""Makes soft-deleted rows live again, inside a transaction, with the facts derived from them."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from node.memory.context import WriteContext
from node.memory.writing.versions import revise
from storage.memory_changes import Cause
from storage.model import Memory, MemoryId
from storage.postgres.pool import Tx
from storage.rows.deletion import tombstones
from storage.rows.memory import duplicates, history, imported, memories
from storage.rows.mesh import withdrawals
from storage.rows.privacy import restrictions

SOURCE_RECOVERED: Final = "Its source was recovered"


async def undelete_row(
    tx: Tx, context: WriteContext, row: Memory, *, actor: str, reason: str
) -> bool:
    """Bring back a locked row and its links.

    False if it stays deleted: it has expired, has a tombstone or no agent, or was stored again.
    """
    now = context.now()
    has_expired = row.expires_at is not None and row.expires_at <= now
    if has_expired or context.agents.known(row.agent_id) is None:
        return False
    if await tombstones.existing(tx, [row.id]):  # erased; a legal hold or a delay left the row
        return False
    if await duplicates.find_duplicate(tx, row) is not None:
        return False
    vector = await memories.vector_if_any(tx, row.id, context.embedder.model_id)
    await history.record(tx, row, "recovered", now=now, changed_by=actor, reason=reason)
    await context.derivations.recovered(tx, [row])
    await revise(tx, context, row, replace(row, deleted_at=None, updated_by=actor), vector)
    return True


async def undelete_copy(
    tx: Tx, context: WriteContext, row: Memory, *, actor: str, reason: str
) -> None:
    """Undo `hide_copies`, unless the copy has expired or its home has removed it meanwhile."""
    now = context.now()
    has_expired = row.expires_at is not None and row.expires_at <= now
    is_withdrawn = (await withdrawals.versions(tx, [row.id])).get(row.id, 0) > row.hlc
    if has_expired or is_withdrawn or await tombstones.existing(tx, [row.id]):
        return
    await history.record(tx, row, "recovered", now=now, changed_by=actor, reason=reason)
    live = replace(row, deleted_at=None)
    await memories.change(tx, live)
    tx.changes.restore(live)


async def undelete_derived(tx: Tx, context: WriteContext, source: Memory, *, actor: str) -> None:
    """`undelete_row` for what was deleted with a recovered memory, whose derived data is locked.

    Works level by level, since a summary can return only after the claims that it was made of.
    Restricted ones will return when their restriction is lifted.
    """
    ids = await _returning_with(tx, context, [source])
    ids += [*{*await imported.deleted_for_sentences_of(tx, source)} - {*ids}]
    while ids:
        sources = []
        rows = await memories.by_ids(tx, ids, lock=True)
        restricted = await restrictions.among(tx, ids)
        await memories.set_cause(tx, [*restricted], Cause.RESTRICTION)
        for row in rows:
            if row.id in restricted:
                continue
            if await undelete_row(tx, context, row, actor=actor, reason=SOURCE_RECOVERED):
                sources.append(row)
        ids = await _returning_with(tx, context, sources)


async def _returning_with(tx: Tx, context: WriteContext, rows: Sequence[Memory]) -> list[MemoryId]:
    derived = await context.derivations.returning_with(tx, rows)
    return derived + await imported.wordings_deleted_with(tx, rows)

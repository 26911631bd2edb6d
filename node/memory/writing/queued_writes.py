"""Lets a forget win over a write that was made before it, and has waited in a queue since.

`earlier_rows` does that for erasures. A forget of stored memories leaves the marks of their texts.
A forget by filters also means memories that have not arrived, so it leaves its filters.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Final

from node.memory.context import WriteContext
from node.memory.imports.exported_memory import Owner
from node.memory.writing.drafts import Draft, checked_draft
from node.memory.writing.late_writes import marks_of
from storage.content import field_digest
from storage.conversations import TURN
from storage.errors import Tombstoned
from storage.filters import Filters, passes
from storage.model import AgentProfile, Details, MemoryKind, Resident, to_ms
from storage.postgres.pool import Tx
from storage.rows.deletion import earlier_rows, queue_marks
from storage.rows.deletion.earlier_rows import EarlierRow

AT_ONCE: Final = timedelta(seconds=1)
"""A note that arrives within this time gets no date, so it can restate an equal one."""


async def mark_filters(context: WriteContext, agent: AgentProfile, filters: Filters) -> None:
    """Note a forget by filters."""
    await context.db.transact(queue_marks.add_filters, context.node.removal(), agent, filters)


async def check_not_erased(context: WriteContext, owner: Owner, since: datetime) -> None:
    """Raise ScopeErased if the agent, its project or its user has been erased since this time.

    `late_writes` covers an erasure between this check and the commit.
    """
    origin = EarlierRow.captured(*owner, since)
    await context.db.read(earlier_rows.check, context.node.scopes.handle_key, origin)


async def queued_note(context: WriteContext, draft: Draft, captured_at: datetime) -> Draft:
    """The draft of a call that was made at this time. Raises Tombstoned."""
    now = context.now()
    at = min(captured_at, now)
    if await context.db.read_committed(forgotten_since, context, [draft], at):
        raise Tombstoned("this memory was forgotten while it was waiting")
    created_at = draft.created_at or (at if now - at > AT_ONCE else None)
    return replace(draft, captured_at=at, created_at=created_at)


async def forgotten_since(
    tx: Tx, context: WriteContext, drafts: Sequence[Draft], at: datetime
) -> set[int]:
    """The indexes of the drafts that a forget after `at` covers. All have one owner and session."""
    first = drafts[0]
    marks = marks_of(context, first.agent_id, first.user_id)
    texts = []
    for draft in drafts:
        digest = draft.content_digest or field_digest(draft.content)
        if draft.source_type == TURN and draft.sequence is not None:
            texts.append(marks.turn(draft.sequence, digest))
        else:
            texts.append(marks.write(draft.scope_label, draft.source_id, digest))
    left = await queue_marks.left_since(tx, marks, at, session=first.sequence, texts=texts)

    def is_covered(draft: Draft) -> bool:
        memory = _as_stored(checked_draft(context, draft), at)
        return any(passes(memory, filters) for filters in left.filters)

    return {
        index
        for index, draft in enumerate(drafts)
        if left.covers_all or texts[index] in left.texts or (left.filters and is_covered(draft))
    }


def _as_stored(draft: Draft, at: datetime) -> Resident:
    """What filters would have seen of a draft, had it been stored at this time."""
    details = Details(
        source_type=draft.source_type,
        source_id=draft.source_id,
        sequence=draft.sequence,
        metadata=draft.metadata,
        scope_label=draft.scope_label,
        who=draft.who,
        pinned=draft.pinned,
    )
    return Resident(
        id=b"",
        kind=MemoryKind.CELL,
        agent_id=draft.agent_id,
        project_id=draft.project_id,
        visibility=draft.visibility,
        content=draft.content,
        created_ms=to_ms(draft.created_at or at),
        type=draft.type,
        tags=draft.tags,
        importance=draft.importance,
        details=details,
    )

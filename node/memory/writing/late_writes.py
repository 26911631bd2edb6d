"""Keeps a write that arrives late from undoing a forget or an erasure.

A client sends the last time that it has seen on the node's clock, and keeps that time for every
retry of the call. The write is late if its text or session has been forgotten since, or its owner
erased. Removals of other texts do not matter, so ordinary writes go on beside them.

A repeated idempotency key needs no time, which protects plain HTTP clients too.
"""

from __future__ import annotations

from collections.abc import Sequence

from node.memory.context import WriteContext
from node.memory.writing.drafts import Draft, PreparedDraft
from storage.content import field_digest
from storage.errors import LateWrite, Tombstoned
from storage.model import AgentId, Hlc, id_text
from storage.postgres.database_errors import TransactionConflict
from storage.postgres.pool import Tx
from storage.rows.deletion import removal_marks
from storage.rows.deletion.removal_marks import OwnerMarks
from storage.user_scope import scopes_of_user


def marks_of(context: WriteContext, agent_id: AgentId, user_id: str | None) -> OwnerMarks:
    """What makes the marks of an agent and its user."""
    agent = context.agents.get(agent_id)
    name = id_text(agent_id) if agent is None else agent.name
    return OwnerMarks.of(context.node.mark_keys, name, user_id)


def owner_marks(context: WriteContext, draft: Draft) -> list[bytes]:
    """The marks that an erasure of a draft's owner leaves, and the deletion of its session."""
    marks = marks_of(context, draft.agent_id, draft.user_id)
    found = [marks.owner()]
    for scope in scopes_of_user(draft.agent_id, draft.project_id, draft.user_id):
        found.append(context.node.handle(scope))
    if draft.sequence is not None:
        found.append(marks.session(draft.sequence))
    return found


def _write_mark(context: WriteContext, prepared: PreparedDraft) -> bytes:
    draft = prepared.draft
    marks = marks_of(context, draft.agent_id, draft.user_id)
    return marks.write(draft.scope_label, draft.source_id, field_digest(prepared.content.given))


def _key_marks(context: WriteContext, batch: Sequence[PreparedDraft]) -> dict[int, bytes]:
    """The marks of the idempotency keys, by position. Imports and sessions check their own."""
    found = {}
    for position, prepared in enumerate(batch):
        draft = prepared.draft
        if draft.idempotency_key is not None and draft.exported is None and not draft.abandons:
            marks = marks_of(context, draft.agent_id, draft.user_id)
            found[position] = marks.idempotency_key(draft.idempotency_key)
    return found


def _seen_by_mark(context: WriteContext, batch: Sequence[PreparedDraft]) -> dict[bytes, Hlc]:
    """The marks that would make a draft late, each with the earliest time that a caller saw."""
    found: dict[bytes, Hlc] = {}
    owners = set()
    for prepared in batch:
        draft = prepared.draft
        if draft.seen is None:
            continue
        marks = [_write_mark(context, prepared)]
        owner = (draft.agent_id, draft.user_id, draft.sequence, draft.seen)
        if owner not in owners:
            owners.add(owner)
            marks += owner_marks(context, draft)
        for mark in marks:
            found[mark] = min(draft.seen, found.get(mark, draft.seen))
    return found


def suspicious_marks(context: WriteContext, batch: Sequence[PreparedDraft]) -> dict[bytes, Hlc]:
    """For `insert_and_commit`: the marks that call for the checks below, each from its time on."""
    return _seen_by_mark(context, batch) | dict.fromkeys(_key_marks(context, batch).values(), 0)


async def find_repeated(
    tx: Tx, context: WriteContext, batch: Sequence[PreparedDraft]
) -> dict[int, Tombstoned]:
    """The errors, by position, of drafts that repeat a removed memory under its idempotency key."""
    keys = _key_marks(context, batch)
    if not keys:
        return {}
    positions = list(keys)
    writes = [_write_mark(context, batch[position]) for position in positions]
    repeated = await removal_marks.repeated_keys(tx, list(keys.values()), writes, context.now())
    message = "the memory with this idempotency_key was removed; use a new key to store it again"
    return {positions[index]: Tombstoned(message) for index in repeated}


async def check_written(tx: Tx, context: WriteContext, batch: Sequence[PreparedDraft]) -> None:
    """Raise LateWrite if one of the drafts that this transaction has written is late.

    The check follows the insert, because an insert can wait for a forget and then succeed.
    """
    await check_marks(tx, context, _seen_by_mark(context, batch))
    if await find_repeated(tx, context, batch):
        raise TransactionConflict  # the next attempt refuses only those drafts


async def check_marks(tx: Tx, context: WriteContext, seen: dict[bytes, Hlc]) -> None:
    """Raise LateWrite if a removal has left one of the marks since the time given for it."""
    stamp = await removal_marks.removed_since(tx, seen) if seen else None
    if stamp is not None:
        raise late_write(context, stamp)


def late_write(context: WriteContext, removed: Hlc) -> LateWrite:
    """The error for a write that has not seen the removal with this stamp."""
    return LateWrite(max(context.node.clock.now(), removed + 1))  # the clock may have been set back

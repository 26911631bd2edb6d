"""Moves imported memories to other source ids, and makes them earlier wordings of their sections.

An earlier wording is superseded for good. It names its successor, but no successor names it in
`corrects`, so removing the present wording brings no earlier one back.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from datetime import datetime

import msgspec
import trio

from mnemesh.scrub import REDACTED, scrub
from node.memory.context import WriteContext
from node.memory.imports.exported_memory import Owner
from node.memory.modify import Changed, Changes, NewText, change_row, commit_changes, embed_text
from node.memory.superseding import marks
from node.memory.writing.drafts import Draft
from storage.content import normal_label
from storage.errors import NotFound, StateConflict
from storage.model import Memory, MemoryId, Visibility
from storage.postgres.pool import Tx
from storage.rows.memory import imported, memories
from storage.rows.memory.corrections import Mark
from storage.rows.memory.imported import SourceKey
from storage.sections import is_past, may_have_past, past_source_id


class Placement(msgspec.Struct, frozen=True):
    """What changes in a memory; None keeps a value."""

    id: MemoryId
    source_id: str | None = None
    position: int | None = None
    created_at: datetime | None = None
    held_from: datetime | None = None
    superseded_at: datetime | None = None  # ends it
    superseded_by: MemoryId | None = None  # its next wording, if it has one


async def place(
    context: WriteContext,
    owner: Owner,
    placements: Sequence[Placement],
    *,
    actor: str,
    scrubs: bool = False,
) -> int:
    """Change the owner's memories in one transaction, so that they can exchange source ids.

    Returns how many there were; others are skipped. With `scrubs`, those that end lose their
    credentials, or become private if their metadata has one. Raises NotFound for a successor that
    is not the owner's, and as `modify`.
    """
    if not placements:
        return 0
    by_id = {each.id: each for each in placements}
    ending = [each.id for each in placements if each.superseded_at is not None]
    texts = await _scrubbed(context, owner, ending) if scrubs and ending else {}

    async def work(tx: Tx) -> list[Changed]:
        rows = _owned(owner, await memories.lock_live(tx, [*by_id]))
        ended = await imported.ended_among(tx, [row.id for row in rows])
        rows = [row for row in rows if row.id not in ended]
        await _check_successors(tx, owner, placements)
        wanted = {row.id: _source_id(row, by_id[row.id]) for row in rows}
        taken = {*wanted.values()}
        in_the_way = [x.id for x in rows if x.source_id in taken and x.source_id != wanted[x.id]]
        await imported.release_source_ids(tx, in_the_way)
        return [
            await _place(tx, context, row, by_id[row.id], texts.get(row.id), actor, scrubs=scrubs)
            for row in rows
        ]

    agent_id, _, user_id = owner
    return len(await commit_changes(context, agent_id, user_id, actor, work))


def _owned(owner: Owner, rows: Sequence[Memory]) -> list[Memory]:
    return [
        row
        for row in rows
        if (row.agent_id, row.project_id, row.user_id) == owner and may_have_past(row)
    ]


async def _check_successors(tx: Tx, owner: Owner, placements: Sequence[Placement]) -> None:
    ids = {each.superseded_by for each in placements if each.superseded_by is not None}
    if ids and len(_owned(owner, await memories.by_ids(tx, [*ids]))) < len(ids):
        raise NotFound("superseded_by: the agent has imported no such memory")


async def _scrubbed(
    context: WriteContext, owner: Owner, ids: Sequence[MemoryId]
) -> dict[MemoryId, NewText]:
    """The new texts of those that have something to remove."""
    rows = _owned(owner, await context.db.read(memories.by_ids, ids))
    texts = await trio.to_thread.run_sync(lambda: [scrub(row.content) for row in rows])
    return {
        row.id: await embed_text(context, text or REDACTED)
        for row, text in zip(rows, texts, strict=True)
        if text != row.content.strip()
    }


def _source_id(row: Memory, placement: Placement) -> str:
    source_id = normal_label(placement.source_id or row.source_id or "", "source_id")
    if placement.superseded_at is None or is_past(source_id):
        return source_id
    return past_source_id(source_id, row.id.hex())


async def _place(
    tx: Tx,
    context: WriteContext,
    old: Memory,
    given: Placement,
    text: NewText | None,
    actor: str,
    *,
    scrubs: bool = False,
) -> Changed:
    key = SourceKey(
        _source_id(old, given), old.source_type, old.who, old.scope_label, old.visibility
    )
    changes = Changes(
        source=key, position=given.position, created_at=given.created_at, held_from=given.held_from
    )
    if scrubs and given.superseded_at is not None and _shares_secret_metadata(old):
        changes = replace(changes, visibility=Visibility.PRIVATE)
    changed = Changed(old)
    try:
        changed = await change_row(tx, context, old, changes, text, actor)
    except StateConflict:  # another memory has the source id, or a legal hold keeps the text
        if given.superseded_at is not None:
            unique = past_source_id(old.source_id or "", old.id.hex())
            changes = replace(changes, source=msgspec.structs.replace(key, source_id=unique))
            changed = await change_row(tx, context, old, changes, None, actor)
    if given.superseded_at is not None:
        # A wording that was corrected has not been true since then.
        since = min(given.superseded_at, old.superseded_at or given.superseded_at)
        mark = Mark(given.superseded_by or old.id, since)
        await marks.end(tx, context, [changed.memory], mark, actor)
    return changed


def _shares_secret_metadata(row: Memory) -> bool:
    metadata = row.metadata or ""
    return row.visibility is Visibility.GLOBAL and scrub(metadata) != metadata


async def end_copies(context: WriteContext, drafts: Sequence[Draft]) -> None:
    """End the copies of sections that have become earlier wordings since an earlier export.

    This frees their source ids, so that the present wordings do not overwrite them.
    """
    lines = {
        line.copy_id(*draft.owner): (draft, line)
        for draft in drafts
        if (line := draft.exported) and line.superseded_at and is_past(draft.source_id)
    }

    async def work(tx: Tx) -> list[Changed]:
        changed = []
        for copy in await memories.lock_live(tx, standing):
            draft, line = lines[copy.id]
            given = Placement(
                copy.id,
                draft.source_id,
                draft.position,
                superseded_at=line.superseded_at,
                superseded_by=line.successor_id(*draft.owner),
            )
            text = None if copy.content == draft.content else texts[copy.id]
            changed.append(await _place(tx, context, copy, given, text, draft.actor))
        return changed

    copies = await context.db.read(memories.by_ids, [*lines]) if lines else []
    copies = [each for each in copies if not is_past(each.source_id)]
    for agent_id, user_id in {(each.agent_id, each.user_id) for each in copies}:
        standing = [x.id for x in copies if (x.agent_id, x.user_id) == (agent_id, user_id)]
        texts = {each: await embed_text(context, lines[each][0].content) for each in standing}
        await commit_changes(context, agent_id, user_id, drafts[0].actor, work)

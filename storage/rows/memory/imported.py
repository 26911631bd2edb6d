"""Finds imported memories by their source ids, and those that were hidden or forgotten since."""

from __future__ import annotations

import asyncio
import re
from collections import defaultdict
from collections.abc import Collection, Sequence
from datetime import UTC, datetime
from typing import Final

import msgspec

from storage.model import AgentId, Memory, MemoryId, ProjectId, Visibility
from storage.postgres.pool import Record, Tx
from storage.postgres.queries import load
from storage.sections import is_past, may_have_past, sentences_of

SQL = load("imported")
PAGE: Final = 1_000
_NO_END: Final = datetime.max.replace(tzinfo=UTC)


class SourceKey(msgspec.Struct, frozen=True):
    """The fields by which an import recognises one of an owner's memories."""

    source_id: str | None
    source_type: str | None
    who: str | None
    scope_label: str | None
    visibility: Visibility  # as imported, whatever it was changed to since


class Imported(msgspec.Struct, frozen=True):
    """An imported memory; `named_user` is the `user_id` in its metadata."""

    id: MemoryId
    project_id: ProjectId | None
    user_id: str | None
    named_user: str | None
    key: SourceKey
    visibility: Visibility
    content: str
    source_digest: bytes | None
    is_corrected: bool  # by a colleague


class Listed(msgspec.Struct, frozen=True):
    """What a sync compares of a memory; `section` is that field of its metadata."""

    id: MemoryId
    source_id: str
    source_type: str | None
    content: str
    source_digest: bytes | None
    type: str
    visibility: str
    source_visibility: str
    section: str | None
    sequence: str | None
    position: int | None
    created_at: datetime
    held_from: datetime | None


class Hidden(msgspec.Struct, frozen=True):
    """An imported memory that was made private, archived or restricted."""

    id: MemoryId
    source_id: str
    sequence: str | None
    type: str
    who: str | None
    said_at: datetime | None
    metadata: str | None
    visibility: Visibility | None  # None if it is restricted
    texts: list[str]  # the present one, then earlier ones


class _Past(msgspec.Struct, frozen=True):
    """An earlier wording."""

    id: MemoryId
    agent_id: AgentId
    user_id: str | None
    content: str
    metadata: str | None
    visibility: str
    superseded_at: datetime
    may_return: bool  # it was deleted with a section, and its successor is not deleted


async def by_source_ids(tx: Tx, agent_id: AgentId, source_ids: Collection[str]) -> list[Imported]:
    """The agent's live memories with these source ids, oldest first."""
    rows = await tx.fetch(SQL.by_source_ids, agent_id=agent_id, source_ids=list(source_ids))
    return [
        Imported(
            row["id"],
            row["project_id"],
            row["user_id"],
            row["named_user"],
            SourceKey(
                row["source_id"],
                row["source_type"],
                row["who"],
                row["scope_label"],
                Visibility(row["source_visibility"]),
            ),
            Visibility(row["visibility"]),
            row["content"],
            row["source_digest"],
            row["corrected"],
        )
        for row in rows
    ]


async def listed(
    tx: Tx,
    owner: tuple[AgentId, ProjectId | None, str | None],
    containing: Sequence[str],
    after: bytes,
    now: datetime,
    *,
    among: Sequence[MemoryId] | None,
    with_past: bool,
    with_commits: bool,
) -> list[Listed]:
    """Up to PAGE memories whose source id has one of the texts, or any if there is no text."""
    agent_id, project_id, user_id = owner
    escaped = (re.sub(r"[%_\\]", r"\\\g<0>", each) for each in containing or [""])
    rows = await tx.fetch(
        SQL.listed,
        agent_id=agent_id,
        project_id=project_id,
        user_id=user_id,
        patterns=[f"%{each}%" for each in escaped],
        after=after,
        now=now,
        among=among,
        with_past=with_past,
        with_commits=with_commits,
        limit=PAGE,
    )
    return [Listed(**row) for row in rows]


async def earlier_wordings(tx: Tx, rows: Sequence[Memory]) -> list[MemoryId]:
    """The earlier wordings of sections, deleted ones too; some may be among `rows`.

    They are those that led to one of the sections, and those that had one of its sentences.
    """
    sections = [row for row in rows if may_have_past(row)]
    if not sections:
        return []
    quoting = {each.id for each in await _with_sentences_of(tx, sections)}
    found = await tx.fetch(SQL.earlier_wordings, ids=[*quoting, *(row.id for row in sections)])
    return sorted(quoting | {row["id"] for row in found})


async def wordings_deleted_with(tx: Tx, rows: Sequence[Memory]) -> list[MemoryId]:
    """The wordings directly before `rows` that were deleted only because those were."""
    ids = [row.id for row in rows if may_have_past(row)]
    return [row["id"] for row in await tx.fetch(SQL.wordings_deleted_with, ids=ids)] if ids else []


async def deleted_for_sentences_of(tx: Tx, row: Memory) -> list[MemoryId]:
    """The wordings that were deleted only because they had a sentence of this section."""
    found = await _with_sentences_of(tx, [row]) if may_have_past(row) else []
    return [each.id for each in found if each.may_return]


async def _with_sentences_of(tx: Tx, sections: Sequence[Memory]) -> list[_Past]:
    """The wordings that had a sentence of a later section, which no other section has now.

    No chain of successors leads from them to it if the section was split off, or was away a while.
    """
    rows = await tx.fetch(SQL.past_of_owners, agent_ids=[*{row.agent_id for row in sections}])
    found = []
    for owner in {(row.agent_id, row.user_id) for row in sections} if rows else ():
        own = [row for row in sections if (row.agent_id, row.user_id) == owner]
        past = [_Past(**row) for row in rows if (row["agent_id"], row["user_id"]) == owner]
        shared = await asyncio.to_thread(_shared_sentences, own, past)
        if shared:
            ids = [row.id for row in own]
            others = await tx.fetch(
                SQL.present_sections, agent_id=owner[0], user_id=owner[1], ids=ids
            )
            staying = await asyncio.to_thread(_sentences_by_visibility, others)
            found += [
                each
                for each, sentences in shared
                if sentences - staying["global"] - staying[each.visibility]
            ]
    return found


def _shared_sentences(
    sections: Sequence[Memory], past: Sequence[_Past]
) -> list[tuple[_Past, set[str]]]:
    """Each wording with the sentences that it shares with sections that ended no earlier."""
    ends: dict[str, datetime] = {}
    for row in sections:
        end = row.superseded_at if row.superseded_at and is_past(row.source_id) else _NO_END
        for sentence in sentences_of(row.content, row.metadata):
            ends[sentence] = max(end, ends.get(sentence, end))
    ids = {row.id for row in sections}
    found = []
    for each in past:
        common = sentences_of(each.content, each.metadata) & ends.keys()
        shared = {sentence for sentence in common if each.superseded_at <= ends[sentence]}
        if shared and each.id not in ids:
            found.append((each, shared))
    return found


def _sentences_by_visibility(rows: Sequence[Record]) -> dict[str, set[str]]:
    found: dict[str, set[str]] = defaultdict(set)
    for row in rows:
        found[row["visibility"]] |= sentences_of(row["content"], row["metadata"])
    return found


async def ended_among(tx: Tx, ids: Sequence[MemoryId]) -> set[MemoryId]:
    """Those of the memories that have ended as earlier wordings."""
    return {row["id"] for row in await tx.fetch(SQL.ended_among, ids=list(ids))}


async def restate(tx: Tx, ids: Sequence[MemoryId], now: datetime) -> None:
    """Let retention rules count from `now`, however old the dates of these memories are."""
    await tx.execute(SQL.restate, ids=list(ids), now=now)


async def with_hex_keys(tx: Tx, starts: Collection[str]) -> set[str]:
    """Those of the texts that some source id may continue with a hexadecimal digit."""
    return {row["start"] for row in await tx.fetch(SQL.with_hex_keys, starts=list(starts))}


async def set_source_visibility(tx: Tx, memory_id: MemoryId, visibility: Visibility) -> None:
    """Record the visibility that a memory's source now gives it."""
    await tx.execute(SQL.set_source_visibility, id=memory_id, visibility=visibility.value)


async def release_source_ids(tx: Tx, ids: Sequence[MemoryId]) -> None:
    """Free the source ids of memories that get other ones in this transaction."""
    await tx.execute(SQL.release_source_ids, ids=list(ids))


async def hidden(tx: Tx, agent_id: AgentId, user_id: str | None, after: bytes) -> list[Hidden]:
    """Up to PAGE hidden memories of an owner, deleted ones too, in the order of their ids."""
    rows = await tx.fetch(SQL.hidden, agent_id=agent_id, user_id=user_id, after=after, limit=PAGE)
    return [msgspec.convert(dict(row), Hidden) for row in rows]


async def earlier_texts(tx: Tx, ids: Sequence[MemoryId]) -> dict[MemoryId, list[str]]:
    """The other texts that the history of each memory has."""
    return {row["id"]: row["texts"] for row in await tx.fetch(SQL.earlier_texts, ids=list(ids))}


async def set_marks(tx: Tx, memory_id: MemoryId, marks: Sequence[bytes]) -> None:
    """Keep the keyed hashes of a memory that this transaction has forgotten."""
    await tx.execute(SQL.set_marks, id=memory_id, marks=list(marks))


async def marks(
    tx: Tx, agent_id: AgentId, user_id: str | None, after: int
) -> dict[int, list[bytes]]:
    """The keyed hashes of up to PAGE forgotten memories of an owner, by ascending event."""
    rows = await tx.fetch(SQL.marks, agent_id=agent_id, user_id=user_id, after=after, limit=PAGE)
    return {row["id"]: row["marks"] for row in rows}

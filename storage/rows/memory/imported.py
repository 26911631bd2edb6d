"""Finds imported memories by their source ids, and those that were hidden or forgotten since."""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence
from datetime import datetime
from typing import Final

import msgspec

from storage.model import AgentId, Memory, MemoryId, ProjectId, Visibility
from storage.postgres.pool import Tx
from storage.postgres.queries import load
from storage.sections import may_have_past

SQL = load("imported")
PAGE: Final = 1_000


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
        with_past=with_past,
        with_commits=with_commits,
        limit=PAGE,
    )
    return [Listed(**row) for row in rows]


async def earlier_wordings(tx: Tx, rows: Sequence[Memory]) -> list[MemoryId]:
    """The earlier wordings of sections, deleted ones too; some may be among `rows`."""
    ids = [row.id for row in rows if may_have_past(row)]
    return [row["id"] for row in await tx.fetch(SQL.earlier_wordings, ids=ids)] if ids else []


async def wordings_deleted_with(tx: Tx, rows: Sequence[Memory]) -> list[MemoryId]:
    """The wordings directly before `rows` that were deleted only because those were."""
    ids = [row.id for row in rows if may_have_past(row)]
    return [row["id"] for row in await tx.fetch(SQL.wordings_deleted_with, ids=ids)] if ids else []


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

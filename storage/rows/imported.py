"""Finds imported memories by their source ids."""

from __future__ import annotations

from collections.abc import Collection

import msgspec

from storage.model import AgentId, MemoryId, ProjectId, Visibility
from storage.postgres.pool import Tx
from storage.postgres.queries import load

SQL = load("imported")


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
                Visibility(row["visibility"]),
            ),
        )
        for row in rows
    ]


async def set_source_visibility(tx: Tx, memory_id: MemoryId, visibility: Visibility) -> None:
    """Record the visibility that a memory's source now gives it."""
    await tx.execute(SQL.set_source_visibility, id=memory_id, visibility=visibility.value)

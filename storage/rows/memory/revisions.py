"""Logs the changes of a memory that a restore must not undo in silence.

A memory that moves into a project is moved again, so that the project's erasure reaches it. An edit
cannot be repeated, since the log holds no text. One that removed something leaves an event in the
memory's history instead, by which `mnemesh restore-check` names the memory.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Sequence
from datetime import datetime
from typing import Final, NamedTuple

from storage.identity.clock import from_millis
from storage.model import Handle, Hlc, Memory, MemoryId, ProjectId
from storage.postgres.pool import Tx
from storage.postgres.queries import load
from storage.rows.local import node_state
from storage.rows.memory import history, memories

SQL = load("revisions")
LOGGED: Final = "revisions_logged"
"""The key in `node_state` that exists once `log_earlier` has run."""


class Shared(NamedTuple):
    """The value of the step `shared`."""

    project_id: ProjectId
    epoch: int
    ids: list[MemoryId]
    at: datetime | None = None  # if that is earlier than the entry of the log


def log_shared(tx: Tx, moved: Shared) -> None:
    """Log that memories have moved into a project."""
    if moved.ids:
        tx.log_deletion("shared", moved)


async def log_given(tx: Tx, users: Sequence[Handle]) -> None:
    """Log that a user got a general memory, which earlier backups have under its agent's key."""
    tx.log_deletion("given", list(users))


def log_edit(tx: Tx, old: Memory, new: Memory) -> None:
    """Log a new version that lacks some of the old text, tags or metadata, or its speaker."""
    has_metadata = old.metadata in (None, new.metadata) or all(
        each in json.loads(new.metadata or "{}").items()
        for each in json.loads(old.metadata or "{}").items()
    )
    has_labels = {*old.tags} <= {*new.tags} and old.who in (None, new.who)
    if not (old.content in new.content and has_labels and has_metadata):
        _log_versions(tx, [(new.id, new.hlc)])


def log_arrived(tx: Tx, rows: Sequence[Memory]) -> None:
    """Log the memories of an agent that moves here; it may have been here at an earlier backup."""
    _log_versions(tx, ((row.id, row.hlc) for row in rows))
    by_project: dict[tuple[ProjectId, int], list[MemoryId]] = {}
    for row in rows:
        if row.project_id is not None:
            by_project.setdefault((row.project_id, row.project_epoch), []).append(row.id)
    for (project_id, epoch), ids in by_project.items():
        log_shared(tx, Shared(project_id, epoch, ids))


async def log_earlier(tx: Tx) -> None:
    """Log, once, the moves and edits in the history of memories, which 0.4 did not log."""
    if await node_state.get(tx, LOGGED) is not None:
        return
    await node_state.put(tx, LOGGED, b"1")
    edits = await tx.fetch(SQL.earlier_edits)
    _log_versions(tx, ((row["id"], from_millis(row["at_ms"])) for row in edits))
    for row in await tx.fetch(SQL.earlier_moves):
        log_shared(tx, Shared(**dict(row)))


async def mark_outdated(
    tx: Tx, versions: Sequence[tuple[MemoryId, Hlc]], now: datetime, actor: str
) -> None:
    """Note in the history of each memory that is older than its logged version that it is."""
    logged = dict(versions)
    for row in await memories.lock_live(tx, [*logged]):
        if row.hlc < logged[row.id]:
            lost = {"lost_edit": "open"}
            await history.record(tx, row, "updated", now=now, changed_by=actor, metadata=lost)


async def outdated(tx: Tx) -> list[MemoryId]:
    """The marked memories that were neither edited again nor replaced by a peer's version."""
    return [row["id"] for row in await tx.fetch(SQL.outdated)]


async def accept_outdated(tx: Tx) -> None:
    """End all marks."""
    await tx.execute(SQL.accept_outdated)


def _log_versions(tx: Tx, versions: Iterable[tuple[MemoryId, Hlc]]) -> None:
    if listed := list(versions):
        tx.log_deletion("edited", listed)

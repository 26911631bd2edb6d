"""How much a viewer (the querying agent) may see, in total and for each end user."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from typing import NamedTuple

from storage.model import Viewer
from storage.postgres.pool import Tx
from storage.postgres.queries import load
from storage.rows.deletion.user_scopes import use_indexes
from storage.rows.memory import memories
from storage.rows.memory.memories import viewer_arguments

SQL = load("overview")


class Counts(NamedTuple):
    """Numbers of memories and sessions, and the time of the latest of them."""

    memories: int
    sessions: int
    active_at: datetime | None


class UserPlace(NamedTuple):
    """A user's place in the list. It has a digest of the id, since cursors end up in logs."""

    active_at: datetime
    digest: bytes


class UserRow(NamedTuple):
    """A user with the numbers of their memories and sessions."""

    user_id: str
    memories: int
    sessions: int
    place: UserPlace


async def totals(tx: Tx, viewer: Viewer, now: datetime) -> Counts:
    """Count the memories that the viewer may see, and its sessions."""
    await tx.execute(memories.SQL.plan_for_values)
    (row,) = await tx.fetch(SQL.totals, **viewer_arguments(viewer, now, superseded=False))
    return Counts(*row)


async def speakers(
    tx: Tx, viewer: Viewer, now: datetime, names: Sequence[str], limit: int
) -> list[str]:
    """The stored spellings of these speakers, also in memories that have been superseded."""
    await tx.execute(memories.SQL.plan_for_values)
    arguments = viewer_arguments(viewer, now, superseded=True)
    return [row[0] for row in await tx.fetch(SQL.speakers, names=names, limit=limit, **arguments)]


async def users(
    tx: Tx, viewer: Viewer, now: datetime, contains: str, after: UserPlace | None, limit: int
) -> tuple[list[UserRow], int]:
    """A page of the users whose id contains a text, and how many of them there are in all."""
    await use_indexes(tx)
    rows = await tx.fetch(
        SQL.users,
        contains=contains,
        before_at=after and after.active_at,
        before_digest=after and after.digest,
        limit=limit,
        **viewer_arguments(viewer, now, superseded=False),
    )
    found = [
        UserRow(
            row["user_id"],
            row["memories"],
            row["sessions"],
            UserPlace(row["active_at"], row["digest"]),
        )
        for row in rows
        if row["user_id"] is not None
    ]
    return found, rows[0]["total"]

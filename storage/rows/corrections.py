"""Corrections: memories that supersede those of other agents, and the marks that follow."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from datetime import datetime

import msgspec

from storage.model import MemoryId, ProjectId
from storage.postgres.pool import Tx
from storage.postgres.queries import load
from storage.users import UserId

SQL = load("corrections")


class Verdict(msgspec.Struct, frozen=True):
    """How a memory is marked, and the correction that is in force."""

    id: MemoryId
    marked_by: MemoryId | None
    marked_at: datetime | None
    successor: MemoryId | None
    expires_at: datetime | None  # of the successor
    since: datetime | None

    @property
    def is_marked(self) -> bool:
        """Whether the row already agrees with the correction."""
        return (self.marked_by, self.marked_at) == (self.successor, self.since)


async def involved(tx: Tx) -> tuple[dict[MemoryId, tuple[MemoryId, ...]], set[MemoryId]]:
    """What each correction names, and the memories that are marked as corrected."""
    rows = await tx.fetch(SQL.involved)
    claims = {row["id"]: tuple(row["corrects"]) for row in rows if row["corrects"]}
    return claims, {row["id"] for row in rows if row["corrected"]}


async def verdicts(tx: Tx, ids: Sequence[MemoryId], now: datetime) -> list[Verdict]:
    """The verdicts on those of the memories that are stored, unless their agent replaced them."""
    return [Verdict(*row) for row in await tx.fetch(SQL.verdicts, ids=list(ids), now=now)]


async def mark(tx: Tx, found: Sequence[Verdict]) -> None:
    """Make the rows agree with the verdicts."""
    await tx.execute(
        SQL.mark,
        ids=[each.id for each in found],
        successors=[each.successor for each in found],
        times=[each.since for each in found],
    )


async def claims(
    tx: Tx, ids: Collection[MemoryId], now: datetime
) -> set[tuple[MemoryId, ProjectId | None, UserId | None]]:
    """What the corrections of any of these memories name, with their project and user."""
    rows = await tx.fetch(SQL.claims, ids=list(ids), now=now)
    return {(one, row["project_id"], row["user_id"]) for row in rows for one in row["corrects"]}

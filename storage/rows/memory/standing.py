"""What a context contains whatever its query: pinned memories, claims and standing statements."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from typing import Final

import msgspec
import numpy as np
from numpy.typing import NDArray

from storage import filters
from storage.model import Hlc, MemoryId, Viewer
from storage.postgres.pool import Tx
from storage.postgres.queries import load
from storage.rows.knowledge import graphs
from storage.rows.memory.memories import viewer_arguments
from storage.text.calendar_dates import CalendarDate
from storage.text.cues import Weight
from storage.text.standing import HALF_EXCHANGE

SQL = load("standing")
MOST: Final = 200
"""Pinned memories, and claims."""
MOST_STATEMENTS: Final[dict[int, int]] = {
    Weight.HEALTH: 500,
    Weight.VITAL: 120,
    Weight.RULE: 120,
    Weight.CLEAR: 150,
    Weight.POSSIBLE: 30,
    HALF_EXCHANGE: 500,
}
"""The newest memories of each weight that a profile reads; older ones are found by recall."""
MOST_BYTES: Final = 2 << 20


class Claim(msgspec.Struct, frozen=True):
    """A current claim."""

    id: MemoryId
    path: str
    is_constraint: bool
    source: MemoryId | None
    """The memory that it was extracted from."""
    is_about_user: bool
    holds_until: CalendarDate | None


class Version(msgspec.Struct, frozen=True):
    """Identifies a memory as it is now."""

    id: MemoryId
    hlc: Hlc


class Text(msgspec.Struct, frozen=True):
    """What decides the weight of a memory's standing statements, and the recorded weight."""

    id: MemoryId
    hlc: Hlc
    who: str | None
    user_id: str | None
    source_type: str | None
    sequence: str | None
    metadata: str | None
    standing: int | None
    content: str


async def reuse_plans(tx: Tx) -> None:
    """Keep one plan for each later query of the transaction, and make it read indexes.

    PostgreSQL would plan the queries of a context anew each time, which takes five times as long
    as running them.
    """
    await tx.execute(SQL.reuse_plans)


async def allow_all_plans(tx: Tx) -> None:
    """Call this after `reuse_plans` for a query with filters, whose few rows are best sorted."""
    await tx.execute(SQL.allow_all_plans)


async def pinned(tx: Tx, viewer: Viewer, now: datetime, as_of: datetime | None) -> list[MemoryId]:
    """The viewer's pinned memories and its team's pinned constraints, the most important first."""
    arguments = viewer_arguments(viewer, now, as_of is not None)
    return [row["id"] for row in await tx.fetch(SQL.pinned, limit=MOST, **arguments)]


async def newest_of_colleagues(
    tx: Tx,
    viewer: Viewer,
    wanted: filters.Filters,
    model: str,
    now: datetime,
    *,
    searched: int,
    limit: int,
) -> list[tuple[Version, NDArray[np.float32]]]:
    """Other agents' notes among the `searched` newest memories of the project, with vectors."""
    rows = await tx.fetch(
        SQL.newest_of_colleagues,
        model=model,
        searched=searched,
        limit=limit,
        **viewer_arguments(viewer, now, False),
        **filters.arguments(wanted),
    )
    return [(Version(row["id"], row["hlc"]), row["vector"]) for row in rows]


async def claims(
    tx: Tx, viewer: Viewer, names: Sequence[str], as_of: datetime | None
) -> list[Claim]:
    """Current claims: about the entities with these canonical `names`, pinned ones, the user's."""
    arguments = graphs.viewer_arguments(viewer) | {"names": names, "limit": MOST, "as_of": as_of}
    return [
        Claim(
            row["id"],
            row["path"],
            row["is_constraint"],
            bytes.fromhex(row["source"]) if row["source"] else None,
            row["is_about_user"],
            row["holds_until"],
        )
        for row in await tx.fetch(SQL.claims, **arguments)
    ]


async def with_statements(
    tx: Tx, viewer: Viewer, now: datetime, as_of: datetime | None, repository: str | None
) -> list[MemoryId]:
    """The agent's memories with standing statements of the viewer's user, or without a user."""
    rows = await tx.fetch(
        SQL.statements,
        weights=[*map(int, MOST_STATEMENTS)],
        limits=[*MOST_STATEMENTS.values()],
        most_bytes=MOST_BYTES,
        as_of=as_of,
        repository=repository,
        **viewer_arguments(viewer, now, as_of is not None),
    )
    return [row["id"] for row in rows]


async def newest(tx: Tx, viewer: Viewer, now: datetime, limit: int) -> list[Version]:
    """The agent's newest memories of the viewer's user, or without a user."""
    query = SQL.newest_general if viewer.user_id is None else SQL.newest_of_user
    rows = await tx.fetch(query, limit=limit, **viewer_arguments(viewer, now, False))
    return [Version(*row) for row in rows]


async def history(tx: Tx, viewer: Viewer, limit: int) -> list[MemoryId]:
    """The user's newest memories; without a user, the turns among the agent's newest ones.

    The caller checks which of them the viewer may see.
    """
    query = SQL.history_general if viewer.user_id is None else SQL.history_of_user
    whose = {"agent_id": viewer.agent_id} if viewer.user_id is None else {"user_id": viewer.user_id}
    return [row["id"] for row in await tx.fetch(query, limit=limit, **whose)]


async def texts_after(tx: Tx, after: MemoryId, limit: int) -> list[Text]:
    """Memories of all agents, in the order of their ids."""
    return [Text(*row) for row in await tx.fetch(SQL.unexamined, after=after, limit=limit)]


async def set_weights(tx: Tx, weights: Sequence[tuple[Text, int | None]]) -> None:
    """Record the weight of each memory, unless it has changed since it was read."""
    await tx.execute(
        SQL.set_weights,
        ids=[text.id for text, _ in weights],
        versions=[text.hlc for text, _ in weights],
        weights=[weight for _, weight in weights],
    )

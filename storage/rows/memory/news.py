"""An agent's position in the news: the memories that it knows of, each with its version."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from typing import NamedTuple

from storage.filters import Filters, arguments
from storage.model import AgentProfile, Hlc, MemoryId, Viewer
from storage.postgres.pool import Tx
from storage.postgres.queries import load
from storage.rows.memory import memories
from storage.rows.mesh.feeds import FeedId

SQL = load("news")


class Position(NamedTuple):
    """Whose position it is, and the key of the hashes in it."""

    feed: FeedId
    viewer: Viewer
    key: bytes


class Fresh(NamedTuple):
    """A memory that is new to the agent, or has changed if it `is_known`."""

    id: MemoryId
    version: Hlc
    digest: bytes
    is_known: bool


async def lock_or_begin(tx: Tx, feed: FeedId, agent: AgentProfile, now: datetime) -> bool:
    """Hold a position until the commit; returns whether it is new."""
    fields = {"feed": feed, "project_id": agent.project_id, "now": now}
    if await tx.fetch(SQL.begin, **fields, agent_id=agent.id, user_id=agent.user_id):
        return True
    await tx.fetch(SQL.lock, **fields)
    return False


async def expired(tx: Tx, since: datetime, now: datetime) -> list[MemoryId]:
    """The memories that have expired since a time, which no commit has announced yet."""
    return [row["id"] for row in await tx.fetch(SQL.expired, since=since, now=now)]


async def differences(
    tx: Tx,
    position: Position,
    filters: Filters,
    now: datetime,
    among: Sequence[MemoryId] | None = None,
) -> tuple[list[Fresh], dict[MemoryId, bool]]:
    """What passes the filters and is new or changed, in the order of arrival, and what is gone.

    The latter are all known memories that are no longer current, each with whether it may have
    passed the filters. `among` restricts the comparison to these memories.
    """
    fields = {"feed": position.feed, "among": among, **arguments(filters)}
    current = memories.viewer_arguments(position.viewer, now, False)
    with_superseded = memories.viewer_arguments(position.viewer, now, True)
    await tx.execute(SQL.plan_for_all_rows if among is None else memories.SQL.plan_for_values)
    gone = await tx.fetch(SQL.gone, **fields, **with_superseded)
    fresh = await tx.fetch(SQL.fresh, **fields, **current, key=position.key)
    await tx.execute(SQL.plan_as_usual)
    is_wanted = {row["memory_id"]: bool(row["is_wanted"]) for row in gone}
    return [Fresh(*row) for row in fresh], is_wanted


async def advance(
    tx: Tx, feed: FeedId, told: Sequence[Fresh], dropped: Sequence[MemoryId], now: datetime
) -> None:
    """Record what the agent has heard."""
    if told:
        await tx.execute(
            SQL.tell,
            feed=feed,
            ids=[each.id for each in told],
            versions=[each.version for each in told],
            digests=[each.digest for each in told],
            now=now,
        )
    if dropped:
        await tx.execute(SQL.drop, feed=feed, ids=[*dropped])

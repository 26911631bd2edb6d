"""Rows of `subscriptions`: how far each watch with subjects or filters has come."""

from __future__ import annotations

from collections.abc import Collection
from datetime import datetime, timedelta
from typing import Final, NamedTuple

from storage.model import AgentProfile, Hlc, MemoryId
from storage.postgres.pool import Tx
from storage.postgres.queries import load
from storage.rows.mesh.feeds import FeedId

SQL = load("subscriptions")

FIRST_POSITION: Final = 1
"""The position of a subscription before its first delivery."""
KEPT_UNUSED: Final = timedelta(days=365)
"""How long a subscription can still be resumed once all its deliveries are purged."""


class Coverage(NamedTuple):
    """What a subscription asks for, and what it has been offered."""

    since: Hlc  # the oldest version that it asks peers for
    covered_until: datetime  # it has been offered all that this node stored earlier


async def begin(
    tx: Tx, feed: FeedId, agent: AgentProfile, start: Coverage, *, expired_before: datetime
) -> bool:
    """Let a subscription cover all from `start` on; False if it did already.

    One that has rested since before `expired_before` leaves out the time until `start`.
    """
    fields = {"id": feed, "since": start.since, "covered_until": start.covered_until}
    restarted = await tx.fetch(SQL.skip_gap, **fields, before=expired_before)
    begun = await tx.fetch(
        SQL.begin, **fields, agent_id=agent.id, project_id=agent.project_id, user_id=agent.user_id
    )
    return bool(restarted or begun)


async def resume(tx: Tx, feed: FeedId, agent: AgentProfile) -> Coverage | None:
    """The state of a subscription; None if it does not exist."""
    row = await tx.fetchrow(SQL.resume, id=feed, project_id=agent.project_id)
    return None if row is None else Coverage(*row)


async def cover(tx: Tx, feeds: Collection[FeedId], until: datetime) -> None:
    """Record that subscriptions have been offered all that was stored before a time."""
    await tx.execute(SQL.cover, ids=[*feeds], until=until)


async def existing(tx: Tx, feeds: Collection[FeedId]) -> set[FeedId]:
    """Those of the subscriptions that no erasure has removed."""
    return {row["id"] for row in await tx.fetch(SQL.existing, ids=[*feeds])}


async def stored_since(
    tx: Tx, agent: AgentProfile, since: datetime, now: datetime
) -> list[MemoryId]:
    """The memories of an agent's colleagues that were stored or changed since a time, in order."""
    rows = await tx.fetch(
        SQL.stored_since,
        agent_id=agent.id,
        project_id=agent.project_id,
        user_id=agent.user_id,
        since=since,
        now=now,
    )
    return [row["id"] for row in rows]


async def drop_unused(tx: Tx, before: datetime) -> None:
    """Delete the subscriptions that were last used before a time, or whose agent is gone."""
    await tx.execute(SQL.drop_unused, before=before)

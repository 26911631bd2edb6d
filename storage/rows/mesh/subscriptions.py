"""Rows of `subscriptions`: how far each watch with subjects or filters has come."""

from __future__ import annotations

import hashlib
from collections.abc import Collection
from datetime import datetime, timedelta
from typing import Final, NamedTuple

from storage.filters import Filters, arguments
from storage.identity import clock
from storage.model import EPOCH, AgentProfile, Hlc, MemoryId, Viewer, to_ms
from storage.postgres.pool import Tx
from storage.postgres.queries import load
from storage.rows.memory import memories
from storage.rows.mesh import feeds
from storage.rows.mesh.feeds import FeedId
from storage.users import UserId

SQL = load("subscriptions")

FIRST_POSITION: Final = 1
"""The position of a subscription before its first delivery."""
WRITE_TIME: Final = timedelta(minutes=10)
"""A write commits within this time after it has read the clock."""
CLOCK_ERROR: Final = timedelta(seconds=5)
"""How far a peer's clock may lag, so that a memory seems older than the subscription."""
KEPT_UNUSED: Final = timedelta(days=365)
"""How long a subscription can still be resumed once all its deliveries are purged."""


class Coverage(NamedTuple):
    """What a subscription asks for, and what it has been offered."""

    since: Hlc  # the oldest version that it asks peers for
    covered_until: datetime  # it has been offered all that this node stored earlier

    @classmethod
    def beginning(cls, start: datetime) -> Coverage:
        """That of a new subscription for all from a time on."""
        return cls(clock.from_millis(max(0, to_ms(start - CLOCK_ERROR))), start)

    @property
    def began(self) -> datetime:
        """The time that was given to `beginning`."""
        return EPOCH + timedelta(milliseconds=clock.millis(self.since)) + CLOCK_ERROR


def rights_of(viewer: Viewer) -> bytes:
    """A hash of what decides which memories of colleagues an agent may read."""
    parts = (viewer.policy.value.encode(), viewer.project or b"", *sorted(viewer.group))
    return hashlib.sha256(b" ".join(parts)).digest()[:16]


async def begin(
    tx: Tx,
    feed: FeedId,
    agent: AgentProfile,
    user_id: UserId | None,
    start: Coverage,
    now: datetime,
    *,
    expired_before: datetime,
) -> bool:
    """Let a subscription cover all from `start` on; False if it did already.

    One that has rested since before `expired_before` leaves out the time until `start`. The
    erasure of `user_id` ends the subscription.
    """
    fields = {"id": feed, "since": start.since, "covered_until": start.covered_until}
    restarted = await tx.fetch(SQL.skip_gap, **fields, before=expired_before)
    begun = await tx.fetch(
        SQL.begin,
        **fields,
        agent_id=agent.id,
        project_id=agent.project_id,
        user_id=user_id,
        now=now,
    )
    return bool(restarted or begun)


async def coverage(tx: Tx, feed: FeedId) -> Coverage | None:
    """The state of a subscription; None if it does not exist."""
    row = await tx.fetchrow(SQL.coverage, id=feed)
    return None if row is None else Coverage(*row)


async def resume(
    tx: Tx, feed: FeedId, viewer: Viewer, oldest: datetime, now: datetime
) -> Coverage | None:
    """`coverage` for a use. After a change of rights, it covers nothing since `oldest`."""
    if (before := await coverage(tx, feed)) is None:
        return None
    row = await tx.fetchrow(
        SQL.resume,
        id=feed,
        project_id=viewer.project,
        rights=rights_of(viewer),
        now=now,
        again_from=max(before.began, oldest),
    )
    return None if row is None else Coverage(*row)


async def cover(tx: Tx, feeds: Collection[FeedId], until: datetime) -> None:
    """Record that subscriptions have been offered all that was stored before a time."""
    await tx.execute(SQL.cover, ids=[*feeds], until=until)


async def existing(tx: Tx, feeds: Collection[FeedId]) -> set[FeedId]:
    """Those of the subscriptions that no erasure has removed."""
    return {row["id"] for row in await tx.fetch(SQL.existing, ids=[*feeds])}


async def stored_since(
    tx: Tx, feed: FeedId, agent: AgentProfile, filters: Filters, since: datetime, now: datetime
) -> dict[MemoryId, bool]:
    """The colleagues' memories since a time that a subscription may want, in their order.

    Each has whether it may be wanted even if it is on none of the subscription's subjects.
    """
    head = await feeds.head(tx, feed, 0, FIRST_POSITION)
    await tx.execute(memories.SQL.plan_for_values)
    rows = await tx.fetch(
        SQL.stored_since,
        agent_id=agent.id,
        project_id=agent.project_id,
        user_id=agent.user_id,
        since=since,
        now=now,
        has_heard=head is not None and head.delivered > FIRST_POSITION,
        **arguments(filters),
    )
    return {row["id"]: row["needs_no_subject"] for row in rows}


async def drop_unused(tx: Tx, before: datetime) -> None:
    """Delete the subscriptions that were last used before a time, or whose agent is gone."""
    await tx.execute(SQL.drop_unused, before=before)

"""Rows of `watched_memories`: what each watch with removals has been told."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from datetime import datetime
from typing import Any, NamedTuple

from storage.filters import Filters, arguments
from storage.model import Hlc, Memory, MemoryId, Viewer
from storage.postgres.pool import Tx
from storage.postgres.queries import load
from storage.rows.memory import memories
from storage.rows.mesh import feeds
from storage.rows.mesh.feeds import FeedId, Head

SQL = load("watched")


class Watcher(NamedTuple):
    """A subscription with what its agent may read, and what it asks for."""

    feed: FeedId
    viewer: Viewer
    filters: Filters


class Comparison(NamedTuple):
    """A memory as a watcher has it, and as it is now."""

    id: MemoryId
    was_told: bool
    told: Hlc | None  # None: the watcher does not have it
    current: Hlc | None  # None: it is gone, hidden or filtered out; so are the times then
    expires_at: datetime | None
    updated_at: datetime | None


class News(NamedTuple):
    """A numbered delivery or notice. A delivery without its memory is outdated."""

    number: int
    memory_id: MemoryId
    is_notice: bool
    memory: Memory | None


async def held(tx: Tx, feed: FeedId) -> dict[MemoryId, datetime | None]:
    """The memories that a watcher has, with their expiries."""
    return {row["memory_id"]: row["expires_at"] for row in await tx.fetch(SQL.held, feed=feed)}


async def outdated(tx: Tx, watcher: Watcher, now: datetime) -> list[MemoryId]:
    """The memories about which a watcher's latest news is no longer true."""
    return [row["memory_id"] for row in await tx.fetch(SQL.outdated, **_arguments(watcher, now))]


async def untold(tx: Tx, watcher: Watcher, since: datetime, now: datetime) -> list[MemoryId]:
    """The memories since a time that pass a watcher's filters, and that it has never had."""
    await tx.execute(memories.SQL.plan_for_values)
    return [
        row["id"] for row in await tx.fetch(SQL.untold, **_arguments(watcher, now), since=since)
    ]


async def compare(
    tx: Tx, watcher: Watcher, ids: Sequence[MemoryId], now: datetime
) -> list[Comparison]:
    """One comparison for each id, in order."""
    rows = await tx.fetch(SQL.compare, **_arguments(watcher, now), ids=list(ids))
    return [Comparison(*row) for row in rows]


async def among(tx: Tx, feed: FeedId, ids: Collection[MemoryId]) -> set[MemoryId]:
    """Those of the memories that a watcher has or has had."""
    rows = await tx.fetch(SQL.among, feed=feed, ids=[*ids]) if ids else []
    return {row["memory_id"] for row in rows}


async def tell(
    tx: Tx, feed: FeedId, versions: Mapping[MemoryId, Hlc | None], now: datetime
) -> None:
    """Number deliveries in order, and notices for the memories whose version is None."""
    if versions:
        await tx.execute(
            SQL.tell, feed=feed, ids=[*versions], versions=[*versions.values()], now=now
        )


async def renumber_old(tx: Tx, feed: FeedId, now: datetime) -> None:
    """Move deliveries behind all purged notices, so that resuming after one reports no gap."""
    old = await tx.fetch(SQL.before_purged, feed=feed)
    await tell(tx, feed, {row["memory_id"]: row["version"] for row in old}, now)


async def news(
    tx: Tx, feed: FeedId, viewer: Viewer, now: datetime, *, after: int, limit: int, room: int
) -> list[News]:
    """The rows after a number; the page ends as that of `feeds.delivered` does."""
    reader = memories.viewer_arguments(viewer, now, False)
    rows = await tx.fetch(SQL.news, feed=feed, after=after, limit=limit, room=room, **reader)
    return [
        News(
            row["number"],
            row["memory_id"],
            row["is_notice"],
            None if row["id"] is None else memories.from_row(row),
        )
        for row in rows
    ]


async def head(tx: Tx, feed: FeedId, position: int) -> Head | None:
    """As `feeds.head`. Purged notices are not counted, so `missed` is 1 if there are any."""
    row = await tx.fetchrow(SQL.head, feed=feed, position=position)
    return None if row is None else Head(*row)


async def purge(tx: Tx, before: datetime, limit: int) -> int:
    """Delete old notices and the rows of ended subscriptions; returns their number."""
    purged = await tx.fetch(SQL.purge, before=before, limit=limit)
    await feeds.note_purged(tx, [tuple(row) for row in purged])
    return len(purged)


def _arguments(watcher: Watcher, now: datetime) -> dict[str, Any]:
    reader = memories.viewer_arguments(watcher.viewer, now, False)
    return {"feed": watcher.feed, **reader, **arguments(watcher.filters)}

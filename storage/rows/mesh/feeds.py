"""Feeds: the numbered deliveries to an agent of this node, or to one of its subscriptions."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Sequence
from datetime import UTC, datetime
from typing import Final, NamedTuple, TypeAlias

from storage.model import Handle, Memory, MemoryId, ProjectId, Viewer
from storage.postgres.pool import Tx
from storage.postgres.queries import load
from storage.rows.memory import memories

SQL = load("feeds")

ALWAYS: Final = datetime.max.replace(tzinfo=UTC, microsecond=0)
"""As `again_if_before`, repeats a delivery in any case."""

FeedId: TypeAlias = bytes
"""The id of an agent or of a subscription."""


class NewDelivery(NamedTuple):
    """A memory for a feed."""

    feed: FeedId
    diff_id: bytes | None
    memory_id: MemoryId
    project_id: ProjectId | None
    again_if_before: datetime | None  # it is repeated if the feed last had it before this time


class Head(NamedTuple):
    """The state of a feed."""

    delivered: int  # the number of its newest delivery, also if that row was removed
    missed: int  # deliveries after the given number that were purged
    has_passed_over: bool = False  # a reader has skipped some whose memories may return


class Delivered(NamedTuple):
    """A numbered delivery."""

    number: int
    memory: Memory | None  # None if the reader may not see it now
    may_return: bool  # the reader may see it later, and nobody has noted that yet


async def lock(tx: Tx, feeds: Collection[FeedId], agents: Collection[Handle]) -> set[FeedId]:
    """Block other deliveries to these feeds until the commit; returns those that are open."""
    return {row["id"] for row in await tx.fetch(SQL.lock, feeds=[*feeds], handles=[*agents])}


async def append(tx: Tx, rows: Sequence[NewDelivery], now: datetime) -> None:
    """Append deliveries in order; a feed may have each memory only once among them.

    The caller holds `lock`, so that the numbers become visible in ascending order and a subscriber
    that resumes after a number misses none.
    """
    await tx.execute(
        SQL.append,
        feeds=[row.feed for row in rows],
        diff_ids=[row.diff_id for row in rows],
        memory_ids=[row.memory_id for row in rows],
        project_ids=[row.project_id for row in rows],
        again_if_before=[row.again_if_before for row in rows],
        at=now,
    )
    tx.changes.recipients.update(row.feed for row in rows)


async def hearers(tx: Tx, ids: Collection[MemoryId]) -> defaultdict[MemoryId, set[FeedId]]:
    """The feeds that have had each memory or may have had it, and that of its author."""
    found: defaultdict[MemoryId, set[FeedId]] = defaultdict(set)
    for memory_id, feed in await tx.fetch(SQL.hearers, ids=[*ids]) if ids else ():
        found[memory_id].add(feed)
    return found


async def having_had(tx: Tx, memory_id: MemoryId) -> set[FeedId]:
    """The feeds whose delivery of a memory is still kept."""
    return {row["recipient"] for row in await tx.fetch(SQL.having_had, memory_id=memory_id)}


async def head(tx: Tx, feed: FeedId, position: int, first: int) -> Head | None:
    """The state of a feed whose deliveries follow the number `first`, as seen from a position.

    None if the feed does not exist, has not come that far, or has lost the position in a restore.
    """
    row = await tx.fetchrow(SQL.head, feed=feed, position=position, after=max(position, first))
    return None if row is None else Head(*row)


async def skip_lost(tx: Tx) -> None:
    """After a restore, move all feeds past the numbers that the lost history may have issued.

    Call it before anything is delivered. It changes nothing unless `node_state.skip_lost_numbers`
    has run since the last call.
    """
    await tx.execute(SQL.skip_lost)


async def delivered(
    tx: Tx, feed: FeedId, viewer: Viewer, now: datetime, *, after: int, limit: int, room: int
) -> list[Delivered]:
    """The deliveries after number `after`.

    At most `limit` rows; the page ends with the row that exceeds `room` bytes of content.
    """
    rows = await tx.fetch(
        SQL.delivered,
        recipient=feed,
        after=after,
        limit=limit,
        room=room,
        **memories.viewer_arguments(viewer, now, False),
    )
    return [
        Delivered(row["number"], memories.from_row(row) if row["id"] else None, row["may_return"])
        for row in rows
    ]


async def pass_over(tx: Tx, feed: FeedId, numbers: Sequence[int]) -> None:
    """Note that a reader has skipped deliveries, whose memories were hidden."""
    await tx.execute(SQL.pass_over, feed=feed, numbers=list(numbers))


async def returned(
    tx: Tx, feed: FeedId, viewer: Viewer, now: datetime, limit: int
) -> tuple[bool, list[MemoryId]]:
    """Whether deliveries were skipped, and up to `limit` of their memories that have returned."""
    reader = memories.viewer_arguments(viewer, now, False)
    (row,) = await tx.fetch(SQL.returned, feed=feed, limit=limit, **reader)
    has_passed_over, ids = row
    return has_passed_over, ids


async def repeat(
    tx: Tx, feed: FeedId, agent: Handle, ids: Sequence[MemoryId], now: datetime
) -> None:
    """Deliver memories again that were skipped, unless the feed has had them since."""
    live = await memories.lock_live(tx, ids)  # so that an erasure finds the new rows
    if await lock(tx, [feed], [agent]):
        taken = await tx.fetch(SQL.take_passed_over, feed=feed, ids=[row.id for row in live])
        rows = [
            NewDelivery(feed, None, one["memory_id"], one["project_id"], ALWAYS) for one in taken
        ]
        await append(tx, rows, now)


async def note_purged(tx: Tx, purged: Sequence[tuple[FeedId, int, datetime]]) -> None:
    """Record deliveries that retention has deleted, each with its number and time."""
    newest = {feed: (number, at) for feed, number, at in sorted(purged)}
    if not newest:
        return
    for query in (SQL.note_purged_of_agents, SQL.note_purged_of_subscriptions):
        await tx.execute(
            query,
            feeds=[*newest],
            numbers=[number for number, _ in newest.values()],
            times=[at for _, at in newest.values()],
        )

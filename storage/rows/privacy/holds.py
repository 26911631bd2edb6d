"""Rows of `erasure_holds`: legal holds on agents, projects and single memories.

A deletion checks for holds with `tombstones.under_hold`. If it has not locked the memories, it
first calls `block_holds`, so that no hold is placed between its check and its commit.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime

import msgspec

from storage.model import MemoryId
from storage.postgres.pool import Tx
from storage.postgres.queries import load
from storage.user_scope import UserScope

SQL = load("holds")


class Hold(msgspec.Struct, frozen=True):
    """A hold; `covers` is agent, project or memory."""

    hold_id: int
    covers: str
    ext_id: bytes | None  # id of the agent or project; None for memories, and after an erasure
    memories: int  # number of memories covered; 0 for an agent or project
    ground: str  # legal reason
    placed_by: str
    placed_at: datetime
    review_at: datetime | None
    released_at: datetime | None


class HoldFacts(msgspec.Struct, frozen=True, kw_only=True):
    """Why a hold is placed, by whom, and when it is due for review."""

    ground: str
    placed_by: str
    review_at: datetime | None


async def block_holds(tx: Tx) -> None:
    """Block new holds until commit."""
    await tx.execute(SQL.block_holds)


async def place_on_scope(
    tx: Tx, scope_id: int, facts: HoldFacts, now: datetime, number: int | None = None
) -> int:
    """Place a hold on an agent or project; returns its number, a new one unless it is given."""
    hold_id = number or await _next(tx)
    await tx.execute(
        SQL.place_on_scope,
        hold_id=hold_id,
        scope_id=scope_id,
        ground=facts.ground,
        placed_by=facts.placed_by,
        review_at=facts.review_at,
        now=now,
    )
    return hold_id


async def place_on_memories(
    tx: Tx, ids: Sequence[MemoryId], facts: HoldFacts, now: datetime, number: int | None = None
) -> tuple[int, set[MemoryId]]:
    """Place one hold on those of `ids` that exist; returns its number and their ids."""
    hold_id = number or await _next(tx)
    rows = await tx.fetch(
        SQL.place_on_memories,
        hold_id=hold_id,
        ids=list(ids),
        ground=facts.ground,
        placed_by=facts.placed_by,
        review_at=facts.review_at,
        now=now,
    )
    return hold_id, {row["memory_id"] for row in rows}


async def place_on_absent(
    tx: Tx, ids: Sequence[MemoryId], facts: HoldFacts, now: datetime, hold_id: int
) -> None:
    """Add memories that only other nodes have to a new hold."""
    if ids:
        values = msgspec.structs.asdict(facts)
        await tx.execute(SQL.place_on_absent, hold_id=hold_id, ids=list(ids), now=now, **values)


async def parts(tx: Tx, at: datetime) -> dict[int, set[MemoryId]]:
    """The holds that were placed at a time, by number, each with the memories that it lists."""
    return {row["hold_id"]: {*row["ids"]} for row in await tx.fetch(SQL.parts, at=at)}


async def extend_to_user(tx: Tx, hold_id: int, user: UserScope) -> None:
    """Add the user's memories to the new hold on their scope."""
    await tx.execute(SQL.extend_to_user, hold_id=hold_id, user=user.digest, owner=user.owner.id)


async def release(tx: Tx, hold_id: int, now: datetime) -> bool:
    """Release a hold; False for one that does not exist or is released already."""
    return await tx.execute(SQL.release, hold_id=hold_id, now=now) > 0


async def placed_at(tx: Tx, at: datetime, hold_id: int) -> int | None:
    """The number of the hold that was placed at a time, preferably `hold_id`; None without one."""
    found: int | None = await tx.fetchval(SQL.placed_at, at=at, hold_id=hold_id)
    return found


async def number_for_repeat(tx: Tx, hold_id: int, at: datetime) -> int | None:
    """The number for a hold that the database may have lost; None if it has the hold.

    It keeps its number unless another hold has got that since.
    """
    if await placed_at(tx, at, hold_id) == hold_id:
        return None
    await tx.execute(SQL.skip_to, hold_id=hold_id)
    return await _next(tx) if await page(tx, hold_id=hold_id) else hold_id


async def count_open(tx: Tx) -> int:
    """The number of holds that are not released."""
    return int(await tx.fetchval(SQL.count_open))


async def review_due(tx: Tx, now: datetime) -> tuple[int, datetime | None]:
    """The number of open holds whose review is due, and since when."""
    row = await tx.fetchrow(SQL.review_due, now=now)
    return (row["holds"], row["since"]) if row else (0, None)


async def page(
    tx: Tx,
    *,
    hold_id: int | None = None,
    released: bool = True,
    before: int | None = None,
    limit: int = 1,
) -> list[Hold]:
    """Holds by descending number: the one with `hold_id`, or those below `before`."""
    rows = await tx.fetch(SQL.page, hold_id=hold_id, released=released, before=before, limit=limit)
    return [Hold(**dict(row)) for row in rows]


async def _next(tx: Tx) -> int:
    await tx.execute(SQL.block_removal)  # waits for running deletions, blocks new ones until commit
    return int(await tx.fetchval(SQL.next_number))

"""Rows of `erasure_holds`: legal holds on agents, projects and single memories.

A deletion checks for holds with `tombstones.under_hold`. If it has not locked the memories, it
first calls `block_holds`, so that no hold is placed between its check and its commit.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime

import msgspec

from storage.model import MemoryId, Scope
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


async def block_removal(tx: Tx) -> None:
    """Wait for running deletions, and block new ones until commit; before placing a hold."""
    await tx.execute(SQL.block_removal)


async def next_number(tx: Tx) -> int:
    return int(await tx.fetchval(SQL.next_number))


async def place_on_scope(
    tx: Tx, hold_id: int, scope_id: int, scope: Scope, facts: HoldFacts, now: datetime
) -> None:
    """Let a hold cover an agent, a project or a user, whose scope is locked. Idempotent."""
    values = msgspec.structs.asdict(facts)
    keys = {"hold_id": hold_id, "scope_id": scope_id}
    is_new = await tx.execute(SQL.place_on_scope, now=now, **keys, **values)
    if is_new and isinstance(scope, UserScope):
        await tx.execute(SQL.extend_to_user, user=scope.digest, owner=scope.owner.id, **keys)


async def place_on_memories(
    tx: Tx, hold_id: int, ids: Sequence[MemoryId], facts: HoldFacts, now: datetime
) -> None:
    """Let a hold cover some memories, including those that have yet to arrive. Idempotent."""
    values = msgspec.structs.asdict(facts)
    await tx.execute(SQL.lock_memories, ids=list(ids))
    await tx.execute(SQL.place_on_memories, hold_id=hold_id, ids=list(ids), now=now, **values)


async def release(tx: Tx, hold_id: int, now: datetime) -> bool:
    """Release a hold; False for one that does not exist or is released already."""
    return await tx.execute(SQL.release, hold_id=hold_id, now=now) > 0


async def placed_at(tx: Tx, at: datetime, hold_id: int) -> int | None:
    """The number of the hold that was placed at a time, preferably `hold_id`; None without one."""
    found: int | None = await tx.fetchval(SQL.placed_at, at=at, hold_id=hold_id)
    return found


async def number_for_repeat(tx: Tx, hold_id: int, at: datetime) -> int:
    """The number for a hold that the database may have lost.

    It keeps its number unless another hold has got that since.
    """
    await tx.execute(SQL.skip_to, hold_id=hold_id)
    if not await page(tx, hold_id=hold_id):
        return hold_id
    return await placed_at(tx, at, hold_id) or await next_number(tx)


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
    also: Sequence[int] = (),
    before: int | None = None,
    limit: int = 1,
) -> list[Hold]:
    """Holds by descending number: the one with `hold_id`, or those below `before`.

    Those in `also` are listed even if they are released.
    """
    wanted = {"hold_id": hold_id, "released": released, "also": also, "before": before}
    return [Hold(**dict(row)) for row in await tx.fetch(SQL.page, limit=limit, **wanted)]

"""The plan of an erasure: the records to remove, in batches, and those that a legal hold keeps.

A leaf is the keyed hash of a record's id (`rid`), 32 bytes, in the Merkle tree of the plan.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from operator import attrgetter
from typing import Final, NamedTuple

import msgspec

from storage.model import MemoryId
from storage.postgres.pool import Tx
from storage.postgres.queries import load

SQL = load("erasure_items")
HELD: Final = "retain"
"""The planned action for a record under a legal hold."""
LEAF_BYTES: Final = 32


class ErasureItem(NamedTuple):
    """A planned record: its id, and the keyed hash of the id."""

    rid: str
    leaf: bytes
    plan: str = "remove"


class ReleasedItem(NamedTuple):
    """A record whose legal hold was released."""

    tier: str
    rid: str
    leaf: bytes


class LeafBatch(NamedTuple):
    """Leaves of one tier in ascending order, 32 bytes each."""

    plan: str
    leaves: bytes
    removed: bool


class HeldMemory(msgspec.Struct, frozen=True):
    """A memory that an erasure left under a legal hold; `hold_id` is None after its release."""

    id: MemoryId
    hold_id: int | None
    ground: str | None  # the legal basis of the hold


async def add(tx: Tx, erasure_id: str, tier: str, items: Sequence[ErasureItem]) -> None:
    """Add records of one tier to the plan, those with the same planned action as one batch.

    A record that is added twice is counted once.
    """
    by_plan: dict[str, list[ErasureItem]] = {}
    for item in sorted(items, key=attrgetter("leaf")):
        by_plan.setdefault(item.plan, []).append(item)
    for plan, part in by_plan.items():
        rids = [item.rid for item in part]
        leaves = [item.leaf for item in part]
        if plan == HELD:
            await tx.execute(
                SQL.add_held, erasure_id=erasure_id, tier=tier, rids=rids, leaves=leaves
            )
        else:
            await tx.execute(
                SQL.add_batch,
                erasure_id=erasure_id,
                tier=tier,
                plan=plan,
                rids=rids,
                leaves=b"".join(leaves),
            )


async def discard(tx: Tx, erasure_id: str) -> None:
    """Delete a plan that is not final yet, or whose records are removed and counted."""
    await tx.execute(SQL.discard, erasure_id=erasure_id)


async def forget_held(tx: Tx, erasure_id: str) -> None:
    """Clear the list of held records; the next plan lists those that are still held."""
    await tx.execute(SQL.forget_held, erasure_id=erasure_id)


async def unremoved(tx: Tx, erasure_id: str) -> dict[str, list[int]]:
    """Numbers of the batches that are not removed yet, by tier."""
    found: dict[str, list[int]] = {}
    for row in await tx.fetch(SQL.unremoved, erasure_id=erasure_id):
        found.setdefault(row["tier"], []).append(row["n"])
    return found


async def batch(tx: Tx, erasure_id: str, tier: str, n: int) -> list[str]:
    """The record ids of a batch."""
    row = await tx.fetchrow(SQL.batch, erasure_id=erasure_id, tier=tier, n=n)
    return list(row["rids"]) if row else []


async def hold(tx: Tx, erasure_id: str, tier: str, n: int, held: set[str]) -> None:
    """Move records from a batch to the held ones, after a legal hold was placed on them."""
    row = await tx.fetchrow(SQL.batch, erasure_id=erasure_id, tier=tier, n=n)
    if row is None:
        return
    items = [
        ErasureItem(*each, HELD) for each in zip(row["rids"], split(row["leaves"]), strict=True)
    ]
    await add(tx, erasure_id, tier, [each for each in items if each.rid in held])
    left = [each for each in items if each.rid not in held]
    await tx.execute(
        SQL.keep_in_batch,
        erasure_id=erasure_id,
        tier=tier,
        n=n,
        rids=[each.rid for each in left],
        leaves=b"".join(each.leaf for each in left),
    )


async def mark_removed(tx: Tx, erasure_id: str, tier: str, n: int) -> None:
    """Mark a batch as removed."""
    await tx.execute(SQL.mark_removed, erasure_id=erasure_id, tier=tier, n=n)


async def mark_tiers(tx: Tx, erasure_id: str, tiers: Sequence[str]) -> None:
    """Mark all batches of the given tiers as removed."""
    await tx.execute(SQL.mark_tiers, erasure_id=erasure_id, tiers=list(tiers))


async def memories(tx: Tx, erasure_id: str, size: int) -> list[MemoryId]:
    """Ids of all planned memories, sorted; `size` rows are read at a time."""
    pages = tx.pages(SQL.memories, size, erasure_id=erasure_id)
    return [row["memory_id"] async for page in pages for row in page]


async def leaves(tx: Tx, erasure_id: str) -> dict[str, list[LeafBatch]]:
    """The leaves of all planned records by tier; a leaf can be in several batches."""
    found: dict[str, list[LeafBatch]] = {}
    for row in await tx.fetch(SQL.leaves, erasure_id=erasure_id):
        batch = LeafBatch(row["plan"], row["leaves"], row["removed"])
        found.setdefault(row["tier"], []).append(batch)
    return found


def split(leaves: bytes) -> Iterator[bytes]:
    """The single leaves of a batch."""
    return (leaves[at : at + LEAF_BYTES] for at in range(0, len(leaves), LEAF_BYTES))


async def keep_leaves(tx: Tx, erasure_id: str, by_tier: Mapping[str, bytes]) -> None:
    """Store the leaves of removed records; they are kept as long as the erasure's evidence."""
    for tier, leaves in by_tier.items():
        await tx.execute(SQL.keep_leaves, erasure_id=erasure_id, tier=tier, leaves=leaves)


async def first_leaves(tx: Tx, erasure_id: str, tier: str, count: int) -> bytes:
    """Up to `count` stored leaves of a tier: the certificate's, then those of later removals."""
    size = count * LEAF_BYTES
    return await tx.fetchval(SQL.first_leaves, erasure_id=erasure_id, tier=tier, size=size) or b""


async def drop_held(tx: Tx, erasure_id: str, tier: str, leaves: Sequence[bytes]) -> None:
    """Take records off the list of held ones, after their removal."""
    await tx.execute(SQL.drop_held, erasure_id=erasure_id, tier=tier, leaves=list(leaves))


async def count_held(tx: Tx, erasure_id: str) -> dict[str, int]:
    """The number of records that an erasure left under a hold, by tier."""
    rows = await tx.fetch(SQL.count_held, erasure_id=erasure_id)
    return {row["tier"]: int(row["n"]) for row in rows}


async def held(tx: Tx, erasure_id: str, tiers: Sequence[str]) -> list[HeldMemory]:
    """Memories of these tiers that an erasure left under a hold."""
    rows = await tx.fetch(SQL.held, erasure_id=erasure_id, tiers=list(tiers))
    return [HeldMemory(**dict(row)) for row in rows]


async def with_released(tx: Tx, tiers: Sequence[str]) -> list[str]:
    """Certified erasures with a memory whose hold was released."""
    return [row["erasure_id"] for row in await tx.fetch(SQL.with_released, tiers=list(tiers))]


async def released(tx: Tx, erasure_id: str, limit: int) -> list[ReleasedItem]:
    """Records of an erasure whose hold was released; history events come before memories."""
    rows = await tx.fetch(SQL.released, erasure_id=erasure_id, limit=limit)
    return [ReleasedItem(row["tier"], row["rid"], row["leaf"]) for row in rows]

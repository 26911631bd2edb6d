"""A tombstone is collected only when no member and no row can bring its memory back."""

from __future__ import annotations

import pytest

from tests.support.aged_rows import OTHER, PEER, left, member, tombstone
from tests.support.memory import World, lit


@pytest.mark.parametrize("slowest", [None, 0, 1], ids=["never met", "none", "the first"])
@pytest.mark.slow
async def test_tombstones_wait_for_the_slowest_member(world: World, slowest: int | None) -> None:
    for number in (1, 2):
        await tombstone(world, number)
    first, second = await world.value("SELECT array_agg(recv_seq ORDER BY hlc) FROM tombstones")
    await member(world, PEER, acked=second)
    await member(world, OTHER, acked=slowest and first)
    await world.retention().tick()
    assert await left(world) == ([2] if slowest else [1, 2])


async def test_the_tombstone_of_an_erasure_stays_as_long_as_the_row_that_it_hides(
    world: World,
) -> None:
    """An erasure marks its tombstones as purged although a legal hold keeps the row."""
    memory = await world.store(await world.agent("ann"), "kept for a court")
    await tombstone(world, 1, project=None, erasure="er_1")
    await tombstone(world, 2, project=None, erasure="er_1")
    await world.change(f"UPDATE tombstones SET memory_id = {lit(memory.id)} WHERE hlc = 1")
    await world.retention().tick()
    assert await world.value("SELECT array_agg(memory_id) FROM tombstones") == [memory.id]
    assert await world.value("SELECT count(*) FROM live_rows") == 0

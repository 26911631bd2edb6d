"""Rows that changed since a stamp are found by their transaction id."""

from __future__ import annotations

import pytest

from storage.rows.search import resident_rows
from tests.support.memory import World, lit

pytestmark = pytest.mark.postgres


async def changed(world: World, xid: int) -> set[bytes]:
    ids = [row["id"] for row in await world.rows("SELECT id FROM live_rows")]
    _, written = await world.db.read(resident_rows.compare, ids, world.now[0], xid)
    return set(written)


async def test_only_rows_written_since_the_stamp_are_changed(world: World) -> None:
    agent = await world.agent("a")
    old = [await world.store(agent, f"text {n}") for n in range(5)]
    stamp = await world.db.read(resident_rows.stamp, 0)
    assert await changed(world, stamp.xid) == set()
    await world.change(f"UPDATE memories SET who = 'x' WHERE id = {lit(old[1].id)}")
    await world.change(
        f"UPDATE embeddings SET cluster_id = NULL WHERE memory_id = {lit(old[2].id)}"
    )
    new = await world.store(agent, "another")
    assert await changed(world, stamp.xid) >= {old[1].id, new.id}
    assert not await changed(world, stamp.xid) & {old[0].id, old[2].id, old[3].id, old[4].id}


async def test_a_stamp_of_long_ago_makes_every_row_count(world: World) -> None:
    agent = await world.agent("a")
    stored = {(await world.store(agent, f"text {n}")).id for n in range(3)}
    assert await changed(world, 1) >= stored
    assert await changed(world, -3_000_000_000) >= stored

"""The SQL function `memory_visible` and its Python twin give the same answer, whatever the row."""

from __future__ import annotations

import random

from storage.filters import visible
from storage.model import Resident
from storage.postgres.pool import Tx
from storage.rows.memory import memories, memory_lists
from tests.support.memory import START, World
from tests.support.seeds import each_seed
from tests.support.visibility import a_reader, a_row


@each_seed(range(3))
async def test_both_twins_agree_on_random_rows_and_readers(world: World, seed: int) -> None:
    rng = random.Random(seed)
    rows = [a_row(rng, number, world.node.node_id) for number in range(1, 301)]

    async def fill(tx: Tx) -> None:
        for row in rows:
            await memories.insert(tx, row)

    await world.db.transact(fill)
    await world.change("UPDATE memories SET superseded_by = id WHERE get_byte(id, 15) % 5 = 0")
    stored = await world.db.read(memories.by_ids, [row.id for row in rows])
    residents = [Resident.of(row, world.node.node_id) for row in stored]
    now_ms = int(START.timestamp() * 1000)
    seen_any = 0
    for _ in range(60):
        reader, superseded = a_reader(rng), rng.random() < 0.5
        by_sql = await world.db.read(
            memory_lists.visible_by_ids,
            [row.id for row in rows],
            reader,
            START,
            superseded=superseded,
        )
        by_twin = {
            row.id for row in residents if visible(row, reader, now_ms, superseded=superseded)
        }
        assert {row.id for row in by_sql} == by_twin
        seen_any += len(by_twin)
    assert seen_any > 500

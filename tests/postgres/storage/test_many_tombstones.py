"""Query plans on a node that has forgotten more memories than it holds."""

import re

import pytest

from storage.postgres.queries import Query
from storage.rows.memory import memories

KEPT = 60
ADD_TOMBSTONES = """
INSERT INTO tombstones (memory_id, hlc, origin_node, home_node, cause, recv_seq, created_at,
                        agent_handle)
SELECT id, n, id, id, 'erase', n, now(), sha256(id)
FROM generate_series(1, 500) AS n, decode(md5(n::text), 'hex') AS id"""


@pytest.fixture
async def kept_ids(world):
    agent = await world.agent("a1")
    rows = [await world.store(agent, f"note number {n}") for n in range(KEPT)]
    for statement in (ADD_TOMBSTONES, "ANALYZE memories, tombstones"):
        await world.db.maintain(Query("prepare", statement, ()))
    return [row.id for row in rows]


async def rows_expected_after_anti_joins(tx, query, **arguments):
    """An estimate of one row makes the planner choose joins that take quadratic time."""
    await tx.execute(Query("plan", "SET LOCAL plan_cache_mode = force_custom_plan", ()))
    lines = await tx.fetch(Query("explain", f"EXPLAIN {query.text}", query.params), **arguments)
    plan = "\n".join(line[0] for line in lines)
    return min(map(int, re.findall(r"Anti Join .* rows=(\d+)", plan)))


async def test_the_planner_expects_live_rows(world, kept_ids):
    query = Query("live", "SELECT id FROM live_rows", ())
    expected = await world.db.transact(rows_expected_after_anti_joins, query)
    assert expected >= len(kept_ids) / 4


async def test_the_planner_expects_memories_whose_recalls_are_counted(world, kept_ids):
    query = memories.SQL.add_access_counts
    expected = await world.db.transact(
        rows_expected_after_anti_joins, query, ids=kept_ids, counts=[1] * KEPT
    )
    assert expected >= len(kept_ids) / 4

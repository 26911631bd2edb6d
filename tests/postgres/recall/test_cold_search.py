"""The cold index shows a reader the same memories as a search of the rows."""

from __future__ import annotations

import random

import numpy as np
import pytest
from numpy.typing import NDArray

from storage.cold.parts import Selection
from storage.filters import NO_FILTERS, arguments
from storage.kernels.tables import Scope
from storage.kernels.vectors import nearest
from storage.model import Memory, MemoryId, ReadPolicy, Resident, Viewer
from storage.postgres.pool import Tx
from storage.postgres.queries import Query
from storage.rows.memory import memories, memory_lists
from storage.rows.search import cold_rows
from tests.support.memory import START, World
from tests.support.seeds import each_seed
from tests.support.visibility import a_reader, a_row

ROWS = 300


def direction(rng: np.random.Generator, dimension: int) -> NDArray[np.float32]:
    """A unit vector, rounded as the tables keep it."""
    vector = rng.standard_normal(dimension)
    return np.asarray(vector / np.linalg.norm(vector), np.float16).astype(np.float32)


async def fill(world: World, seed: int) -> list[Memory]:
    """Rows of any kind, owner and visibility, with vectors."""
    chance, rng = random.Random(seed), np.random.default_rng(seed)
    rows = [a_row(chance, number, world.node.node_id) for number in range(1, ROWS + 1)]
    embedder = world.context.embedder

    async def store(tx: Tx) -> None:
        for row in rows:
            await memories.insert(tx, row)
            await memories.insert_vector(
                tx, row, embedder.model_id, direction(rng, embedder.dimension)
            )

    await world.db.transact(store)
    await world.change("UPDATE memories SET superseded_by = id WHERE get_byte(id, 15) % 5 = 0")
    return rows


async def scanned(world: World, vector: NDArray[np.float32], reader: Viewer) -> list[MemoryId]:
    """The nearest by the index alone, before any row is checked."""
    assert await world.context.cold.catch_up()
    selection = Selection(reader, NO_FILTERS, superseded=False, only_cold=False)
    scope = Scope(selection.parts(world.context.cold.index.segments), world.ms())
    return [part.ids[row].tobytes() for part, row, _ in nearest(scope, vector, ROWS)]


async def compared(world: World, vector: NDArray[np.float32], reader: Viewer) -> list[MemoryId]:
    found = await world.db.read(
        memories.search_vectors,
        vector,
        world.context.embedder.model_id,
        reader,
        START,
        limit=ROWS,
        superseded=False,
    )
    return [each.memory.id for each in found]


@pytest.mark.slow
@each_seed(range(2))
async def test_the_index_finds_what_the_rows_show_to_any_reader(world: World, seed: int) -> None:
    await fill(world, seed)
    chance, rng, seen = random.Random(seed), np.random.default_rng(seed + 50), 0
    for _ in range(60):
        reader, vector = a_reader(chance), direction(rng, world.context.embedder.dimension)
        found, expected = (
            await scanned(world, vector, reader),
            await compared(world, vector, reader),
        )
        assert set(found) == set(expected)
        assert set(expected[:1]) <= set(found[:3])
        seen += len(found)
    assert seen > 100


async def test_a_record_from_the_database_equals_that_of_its_row(world: World) -> None:
    ids, node_id = [each.id for each in await fill(world, 0)], world.node.node_id
    await world.change(
        "UPDATE memories SET who = 'Ann', sequence = 'talk', position = 3, "
        "metadata = '{\"a\": 1}', source_type = 'mail', scope_label = 'home', restated_at = now(), "
        "tags = '{x}' WHERE get_byte(id, 15) % 2 = 0"
    )
    asked = (
        direction(np.random.default_rng(9), world.context.embedder.dimension),
        world.context.embedder.model_id,
    )
    rows = await world.db.read(cold_rows.candidates, ids, *asked)
    found = await world.db.read(cold_rows.records, ids, node_id, *asked, scored=True)
    assert found == [(Resident.of(row.memory, node_id), row.cosine) for row in rows] != []


@pytest.mark.parametrize("query", [memories.SQL.search_vectors, memory_lists.SQL.page])
async def test_the_planner_judges_rows_by_their_columns(world: World, query: Query) -> None:
    """Calls of the functions make the whole row of each memory, 10 s for 60,000 of them."""
    reader = Viewer(agent_id=bytes(16), policy=ReadPolicy.SHARED)
    given = {
        "vector": np.zeros(world.context.embedder.dimension, np.float32),
        "model": "m",
        "limit": 10,
        "offset": 0,
        **dict.fromkeys(("before_at", "before_hlc", "before_id", "words", "among")),
        **arguments(NO_FILTERS),
        **memories.viewer_arguments(reader, START, superseded=False),
    }
    explain = Query("explain", f"EXPLAIN {query.text}", query.params)

    async def plan(tx: Tx) -> str:
        rows = await tx.fetch(explain, **{one: given[one] for one in query.params})
        return "\n".join(row[0] for row in rows)

    found = await world.db.read(plan)
    assert "superseded_by" in found
    assert "memory_visible" not in found
    assert "metadata_passes" not in found

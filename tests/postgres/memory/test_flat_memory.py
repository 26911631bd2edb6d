"""The process does not grow with what it stores and erases."""

from __future__ import annotations

import gc
import sys

import pytest

from erasure import driver
from storage.postgres.pool import Tx
from tests.support.memory import statement
from tests.support.services import Edge, edge

__all__ = ["edge"]

pytestmark = pytest.mark.postgres

MEMORIES = 200
ROUNDS = 8
KEPT_RECORDS, KEPT_LENGTHS = 2_000, 20
"""asyncpg keeps so many freed records of each length below 20 columns."""


async def fill_free_records(tx: Tx) -> None:
    """Free so many records that asyncpg keeps no more of the later ones."""
    for columns in range(1, KEPT_LENGTHS):
        row = ", ".join(["1"] * columns)
        await tx.fetch(statement(f"SELECT {row} FROM generate_series(1, {KEPT_RECORDS})"))


async def store_and_erase(edge: Edge, name: str) -> int:
    """Objects in the process after the erasure of an agent with its memories."""
    await edge.world.agent(name)
    texts = [f"kettle {number} of {name} whistles at noon" for number in range(MEMORIES)]
    body = {"agent_id": name, "memories": [{"content": text} for text in texts]}
    assert (await edge.post("/api/memory/remember/batch", body)).status_code == 200
    found = await edge.post("/api/memory/recall", {"agent_id": name, "query": "kettles at noon"})
    assert found.json()["results"]
    begun = await edge.post("/api/erasures", {"scope": {"kind": "agent", "id": name}})
    await driver.drive(edge.services.erasure, begun.json()["erasure_id"])
    await edge.world.context.residency.keep_words()
    await edge.world.context.cold.tick()
    gc.collect()
    return sys.getallocatedblocks()


@pytest.mark.slow
async def test_erased_memories_leave_no_objects_in_the_process(
    edge: Edge, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("storage.words.word_index.BUFFER_ROWS", MEMORIES // 2)
    monkeypatch.setattr("node.index.residency.MAX_REMOVED", MEMORIES // 2)
    await edge.world.db.read(fill_free_records)
    counts = [await store_and_erase(edge, "agent0")]
    # A leak shows in every round, a cache that still grows does not.
    while len(counts) < 2 or counts[-1] - counts[-2] >= MEMORIES:
        assert len(counts) < ROUNDS, counts
        counts.append(await store_and_erase(edge, f"agent{len(counts)}"))

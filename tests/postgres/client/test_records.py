"""The records of the direct methods have all that their operations return."""

from __future__ import annotations

import pytest

import mnemesh
from node.memory.operations import results
from node.search.operations import recall
from tests.support.port import Port, port
from tests.support.services import edge

__all__ = ["edge", "port"]

pytestmark = pytest.mark.postgres


@pytest.mark.parametrize(
    ("record", "result"),
    [
        (mnemesh.Hit, results.HitInfo),
        (mnemesh.MemoryRecord, results.MemoryInfo),
        (mnemesh.HistoryEntry, results.HistoryEvent),
    ],
)
def test_a_record_reads_every_key_of_its_result(record, result) -> None:
    unread = set(result.__struct_encode_fields__) - set(record.__struct_encode_fields__)
    assert unread <= {"entities"}  # always empty


async def test_a_hit_says_what_is_outdated_and_what_it_conflicts_with(port: Port, monkeypatch):
    describe = recall.recalled

    def with_remarks(*given, **options):
        found = describe(*given, **options)
        found.results[0].outdated = [results.OutdatedFact("home", "2025")]
        found.results[0].conflicts_with = [rival.id]
        return found

    monkeypatch.setattr(recall, "recalled", with_remarks)
    async with port.client() as client:
        rival = await client.remember("Ann lives in Lyon")
        (hit,) = (await client.recall("Ann lives in Lyon")).hits
    assert [(each.fact, each.since) for each in hit.outdated] == [("home", "2025")]
    assert hit.conflicts_with == (rival.id,)


async def test_a_new_and_a_repeated_memory_equal_the_stored_one(port: Port) -> None:
    async with port.client() as client:
        new = await client.remember("Ann sails", tags=["smith, ann", "sea"])
        assert new.memory == await client.get(new.id)
        repeated = await client.remember("Ann sails")
        assert repeated.memory == await client.get(new.id)
    assert set(repeated.memory.tags) == {"smith, ann", "sea"}

"""The records of the direct methods have all that their operations return."""

from __future__ import annotations

import enum
import pickle
from datetime import UTC, datetime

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


async def test_a_hit_has_the_values_of_its_memory_under_the_same_names(port: Port) -> None:
    labels = ("type", "who", "scope", "source_type", "source_id", "sequence", "user_id", "tags")
    given = {name: f"its-{name}" for name in labels}
    async with port.client() as client:
        stored = await client.remember(
            "The harbour opens at six",
            metadata={"a": 1},
            position=3,
            importance=0.25,
            pinned=True,
            ttl_s=600,
            created_at=datetime(2024, 1, 1, tzinfo=UTC),
            **given,
        )
        (hit,) = (await client.recall("harbour", user_id="its-user_id")).hits
    memory = stored.memory.to_dict()
    shared = {name: value for name, value in hit.to_dict().items() if name in memory}
    assert shared == {name: memory[name] for name in shared}
    assert shared.keys() >= {*labels, "updated_at", "expires_at", "version"}


async def test_a_memory_passes_a_filter_by_its_own_importance(port: Port) -> None:
    async with port.client() as client:
        for importance in (2 / 3, 1e-7, 0.3):
            stored = await client.remember(f"Note {importance}", importance=importance)
            wanted = {"importance_min": stored.memory.importance}
            assert stored.id in [each.id for each in (await client.list(wanted)).memories]
            assert stored.memory.importance == pytest.approx(importance, rel=1e-6)
    assert stored.memory.importance == 0.3


@pytest.mark.parametrize(
    "text", ['{"a": NaN}', '{"a": 1e999}', "null", "", "{bad", '{"a": "\\ud800"}']
)
async def test_metadata_that_is_no_json_object_is_the_fault_of_its_draft(port: Port, text) -> None:
    async with port.client() as client:
        bad, good = await client.remember_batch(
            [mnemesh.MemoryDraft("x", metadata=text), mnemesh.MemoryDraft("y")]
        )
        assert "metadata" in bad.fault.text
        assert [each.id for each in (await client.list()).memories] == [good.id]
        with pytest.raises(mnemesh.InvalidArgument, match="metadata"):
            await client.list(mnemesh.RecallFilters(metadata="{bad"))


@pytest.mark.slow
async def test_a_batch_may_have_much_metadata(port: Port) -> None:
    drafts = [{"content": f"row {n}", "metadata": {"words": ["ab"] * 520}} for n in range(500)]
    async with port.client() as client:
        assert [each.fault for each in await client.remember_batch(drafts)] == [None] * 500


async def test_results_can_be_compared_hashed_and_pickled(port: Port) -> None:
    kind = enum.Enum("Kind", {"HOBBY": "hobby"})
    async with port.client() as client:
        stored = await client.remember("Ann sails", type=kind.HOBBY)
        assert stored.memory.type == "hobby"
        first, second = [await client.recall("Ann sails") for _ in range(2)]
        assert first == second
        assert len({first, second, await client.recall("Ann sails", filters={"who": "bo"})}) == 2
        assert len({*await client.history(stored.id), *await client.history(stored.id)}) == 1
        with pytest.raises(mnemesh.Refused) as refused:
            await client.get(bytes(16))
    copy = pickle.loads(pickle.dumps(refused.value))
    assert (copy.code, str(copy)) == ("not_found", str(refused.value))

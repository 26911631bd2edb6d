"""The cold index follows the rows, recovers from damage, and is cleared by erasures."""

from __future__ import annotations

import os
import shutil
from collections.abc import Callable
from dataclasses import replace
from datetime import timedelta
from pathlib import Path

import numpy as np
import pytest
import trio

from erasure import driver, requests
from node.index import cold_tier, following, residency
from node.memory import forget
from node.memory.modify import Changes, modify
from node.memory.writing.drafts import Draft
from node.memory.writing.remember import remember_batch
from storage.cold.files import MANIFEST
from storage.cold.segment import key_of_id, keys_of_ids
from storage.filters import Filters
from storage.hot.settings import DAY_MS
from storage.postgres.pool import Tx
from storage.rows.memory import new_memories
from storage.rows.memory.new_memories import NewMemory
from storage.text.terms import key_of
from storage.words.word_index import WordIndex
from tests.support.erasure_nodes import agent as erased_agent
from tests.support.erasure_nodes import predicate, request
from tests.support.memory import START, World, lit, statement
from tests.support.numbered_notes import best, notes


def evict_all(world: World) -> None:
    world.context.residency.evict([each.id for each in world.graph.residents()])


async def saved(world: World) -> None:
    await world.context.cold.tick()
    await world.context.cold.save()


def in_files(world: World, *needles: bytes | str) -> list[bool]:
    """Whether the files have each id, or the key of each word."""
    data = b"".join(each.read_bytes() for each in world.services.workspace.cold.iterdir())
    return [
        (each if isinstance(each, bytes) else np.int64(key_of(each)).tobytes()) in data
        for each in needles
    ]


async def test_hits_and_scores_are_the_same_hot_and_cold(world: World) -> None:
    agent = await world.agent("a1")
    stored = await notes(world, agent)
    hot = await world.recall(agent, "word7 topic3", limit=5)
    world.context.residency.evict([each.id for each in stored[3:]])
    cold = await world.recall(agent, "word7 topic3", limit=5)
    assert "scan" in [each.name for each in cold.stages]
    assert [hit.memory.id for hit in cold.hits] == [hit.memory.id for hit in hot.hits]
    assert [x.score for x in cold.hits] == pytest.approx([x.score for x in hot.hits], abs=0.005)


@pytest.mark.parametrize("fast", [False, True])
@pytest.mark.slow
async def test_a_memory_is_found_once_after_an_eviction_a_load_or_an_erasure(
    world: World, fast: bool
) -> None:
    agent, hot, index = await world.agent("a1"), world.context.residency, world.context.cold.index
    stored = await notes(world, agent)

    async def tiers(number: int) -> list[str]:
        found = await world.recall(agent, stored[number].content, fast=fast)
        return [hit.tier for hit in found.hits if hit.memory.id == stored[number].id]

    for number in range(3):
        hot.evict([stored[number].id])
        assert (await tiers(number), await tiers(9)) == (["cold"], ["hot"])
    await hot.reload(world.db, [stored[0].id])
    assert await tiers(0) == ["hot"]
    await forget.forget(world.context, agent, [stored[1].id])
    await driver.resume(world.services.erasure)
    await world.context.cold.tick()
    assert await tiers(1) == []
    assert not any(stored[1].id in each.ids.tobytes() for each in index.unsaved_segments)


async def test_word_scores_do_not_depend_on_which_memories_are_loaded_first(world: World) -> None:
    agent, hot = await world.agent("a1"), world.context.residency
    world.configure(min_score=0.0)
    texts = [f"zebra n{n}" + " and so on" * (9 if n < 4 else 0) for n in range(8)]
    stored = await remember_batch(world.context, [Draft(text, agent.id) for text in texts])
    evict_all(world)
    cold = {x.memory.id: x.words for x in (await world.recall(agent, "zebra")).hits}
    hot.words = WordIndex(world.graph.lookup)
    for each in stored:  # the long ones first
        await hot.reload(world.db, [each.memory.id])
    await hot.load(world.db)
    assert hot.is_complete
    loaded = {x.memory.id: x.words for x in (await world.recall(agent, "zebra")).hits}
    assert len(cold) == 8
    assert loaded == pytest.approx(cold, abs=0.01)


@pytest.mark.slow
@pytest.mark.parametrize("filters", [Filters(), Filters(pinned=False)], ids=["all", "filtered"])
async def test_conversations_rank_the_same_hot_and_cold(world: World, filters: Filters) -> None:
    agent, other = await world.agent("a1"), await world.agent("a2")
    said = ("do you like the {}?", "I saw the {} twice", "Thanks, Ann! A {}!", "the {} is mine")
    things = ("lake", "violin", "garden", "museum", "puppy", "oven", "bridge", "novel", "tent")
    drafts = [
        Draft(
            said[n % 4].format(f"{things[n // 3 % 9]} n{n}"),
            owner.id,
            who=("Ann Lee", "Bob")[n % 2],
            sequence=f"talk {n // 30}",
            position=n % 30,
            created_at=START - timedelta(days=n // 30),
            pinned=n % 11 == 0,
        )
        for owner in (agent, other)
        for n in range(90)
    ]
    await remember_batch(world.context, drafts)
    questions = ("who saw the violin?", "what does Ann say of the lake?", "the oven yesterday")
    hot = [await world.recall(agent, each, filters=filters) for each in questions]
    world.context.residency.evict([each.id for each in world.graph.residents()][::3])
    for question, expected in zip(questions, hot, strict=True):
        mixed = await world.recall(agent, question, filters=filters)
        assert {"hot", "words", "scan"} <= {stage.name for stage in mixed.stages}
        assert [x.score for x in mixed.hits] == pytest.approx(
            [x.score for x in expected.hits], abs=0.01
        )
    evict_all(world)
    for question, expected in zip(questions, hot, strict=True):
        cold = await world.recall(agent, question, filters=filters)
        assert {hit.tier for hit in cold.hits} == {"cold"}
        assert [x.score for x in cold.hits] == pytest.approx(
            [x.score for x in expected.hits], abs=0.005
        )
        assert cold.hits[0].memory == expected.hits[0].memory
        read = {stage.name: stage.count for stage in cold.stages}["cold"]
        assert filters.has_other_filters or read <= 40


async def test_the_index_follows_every_change_of_the_rows(world: World) -> None:
    agent = await world.agent("a1")
    first, second, third, *_ = await notes(world, agent)
    await saved(world)
    await modify(world.context, agent, first.id, Changes(content="a quagga"))
    await forget.forget(world.context, agent, [second.id])
    await world.change(f"UPDATE memories SET tags = '{{odd}}' WHERE id = {lit(third.id)}")
    evict_all(world)
    assert await best(world, agent, "quagga") == ("a quagga", True)
    assert await world.found(agent, "note", filters=Filters(tags=frozenset(["odd"]))) == {third.id}
    await saved(world)
    assert in_files(world, "word0", "word1", second.id, "quagga") == [False, False, False, True]
    assert await world.value(f"SELECT id_key({lit(first.id)})") == key_of_id(first.id)


async def test_a_transaction_that_commits_late_is_not_missed(world: World) -> None:
    agent = await world.agent("a1")
    first, *_ = await notes(world, agent)
    evict_all(world)

    async def slowly(tx: Tx) -> None:
        await tx.execute(statement(f"UPDATE memories SET who = 'Ann' WHERE id = {lit(first.id)}"))
        await world.db.asyncio_thread.to_trio(meanwhile)

    async def meanwhile() -> None:
        await world.store(agent, "committed earlier")
        assert await world.context.cold.catch_up()

    await world.db.transact(slowly)
    assert await world.found(agent, "note", filters=Filters(who=frozenset(["Ann"]))) == {first.id}


async def test_changes_after_the_last_save_are_read_again_after_a_crash(world: World) -> None:
    agent = await world.agent("a1")
    first, *_ = await notes(world, agent)
    await saved(world)
    names = world.context.cold.index.folder.names()
    await world.store(agent, "a quagga")
    await forget.forget(world.context, agent, [first.id])
    await world.restart()
    evict_all(world)
    assert await best(world, agent, "quagga") == ("a quagga", True)
    assert (world.context.cold.index.rows, world.context.cold.index.folder.names()) == (30, names)


def _segment(folder: Path) -> Path:
    return next(folder.glob("*.segment"))


def _overwrite(folder: Path) -> None:
    with _segment(folder).open("r+b") as file:
        file.seek(1_000)
        file.write(b"\xff" * 2_000)


@pytest.mark.slow
@pytest.mark.parametrize(
    "damage",
    [
        shutil.rmtree,
        _overwrite,
        lambda folder: os.truncate(_segment(folder), 100),
        lambda folder: (folder / MANIFEST).unlink(),
    ],
    ids=["missing", "overwritten", "truncated", "no manifest"],
)
async def test_damaged_files_are_rebuilt_and_the_rows_answer_meanwhile(
    world: World, monkeypatch: pytest.MonkeyPatch, damage: Callable[[Path], object]
) -> None:
    monkeypatch.setattr(cold_tier, "PAGE_ROWS", 4)
    agent, expected = await world.agent("a1"), "note word7 about topic3"
    await notes(world, agent)
    for restarts in (True, False):
        await saved(world)
        damage(world.services.workspace.cold)
        await (world.restart() if restarts else world.context.cold.tick())
        evict_all(world)
        assert await best(world, agent, "word7") == (expected, False)
        await world.context.cold.tick()
        assert await best(world, agent, "word7") == (expected, True)
        assert in_files(world, "word7") == [True]


async def test_rows_that_repeat_residents_take_no_places(world: World, monkeypatch) -> None:
    agent = await world.agent("a1")
    await notes(world, agent)
    world.context.cold.report_damage(OSError())
    monkeypatch.setattr(residency.Residency, "has_words", False)
    answer = await world.recall(agent, "note about")
    assert "text" in [each.name for each in answer.stages]
    assert len({hit.memory.id for hit in answer.hits}) == 10


async def test_a_file_that_is_truncated_under_a_search_does_not_kill_the_node(world: World) -> None:
    agent = await world.agent("a1")
    await notes(world, agent)
    await saved(world)
    evict_all(world)
    os.truncate(_segment(world.services.workspace.cold), 0)
    assert await best(world, agent, "word7") == ("note word7 about topic3", False)


async def test_files_that_missed_dropped_deletions_are_rebuilt(world: World) -> None:
    agent, folder = await world.agent("a1"), world.services.workspace.cold
    first, *_ = await notes(world, agent)
    await saved(world)
    shutil.copytree(folder, folder.with_name("old"))
    await forget.forget(world.context, agent, [first.id])
    await world.change("UPDATE deleted_memories SET deleted_at = now() - interval '2 days'")
    await world.change(
        "INSERT INTO node_state SELECT 'deletions_dropped', convert_to(changed::text, 'UTF8') "
        "FROM deleted_memories"
    )
    await world.change("DELETE FROM deleted_memories")
    shutil.rmtree(folder)
    folder.with_name("old").rename(folder)
    await world.restart()
    await saved(world)
    assert in_files(world, first.id, "word1") == [False, True]


async def test_notes_of_deletions_are_dropped_after_a_day(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cold_tier, "DROP_S", 0.0)
    agent = await world.agent("a1")
    first, second, *_ = await notes(world, agent)
    await forget.forget(world.context, agent, [first.id])
    await world.change("UPDATE deleted_memories SET deleted_at = now() - interval '2 days'")
    await forget.forget(world.context, agent, [second.id])
    while await world.value("SELECT count(*) FROM deleted_memories") > 1:
        await world.change("SELECT 1")  # transactions of other tests can hold the snapshot back
        await saved(world)
    assert await world.value("SELECT key FROM deleted_memories") == key_of_id(second.id)
    assert await world.context.cold.catch_up()


async def test_an_erasure_clears_the_files_and_names_them(world: World) -> None:
    bob, ann = await world.agent("bob"), await world.agent("ann")
    erased = [await world.store(bob, f"a quagga and word{number}") for number in range(4)]
    await notes(world, ann)
    await saved(world)
    codes = [
        segment.codes[row].tobytes()
        for segment in world.context.cold.index.files
        for row in segment.find(keys_of_ids(each.id for each in erased))[1]
    ]
    assert len(codes) == len(erased)
    owner = np.int64(key_of_id(bob.id)).tobytes()
    needles = ("quagga", owner, *codes, *(each.id for each in erased))
    assert all(in_files(world, *needles))
    await forget.forget(world.context, bob, [erased[0].id])
    await driver.resume(world.services.erasure)
    done = await requests.erase(world.services.erasure, request(erased_agent(bob.id)))
    tier = predicate(done.certificate)["tiers"]["file.cold"]
    assert (tier["found"], tier["after"]) == (tier["removed"], 0)
    assert tier["removed"] >= 3
    assert not any(in_files(world, *needles))
    evict_all(world)
    assert await best(world, ann, "word1") == ("note word1 about topic1", True)


async def test_a_bulk_import_is_found_before_it_is_in_the_graph(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(following, "BULK_RESIDENTS", 0)
    agent = await world.agent("a1")
    stored = await notes(world, agent, following.BULK_ROWS)
    await world.services.workers.snapshots.tick()
    assert not any(each.id in world.graph for each in stored)
    fast = await world.recall(agent, stored[7].content, fast=True, limit=3)
    assert (fast.hits[0].memory.id, fast.hits[0].tier, len(fast.hits)) == (stored[7].id, "cold", 3)
    monkeypatch.setattr(residency, "IMPORT_GAP_S", 0.0)
    await world.services.workers.snapshots.tick()
    assert world.context.residency.is_complete
    assert all(each.id in world.graph for each in stored)


async def test_an_import_is_indexed_before_it_is_a_page_ahead(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(following, "BULK_RESIDENTS", 0)
    monkeypatch.setattr(following, "BULK_ROWS", 10)
    monkeypatch.setattr(cold_tier, "PAGE_ROWS", 30)
    monkeypatch.setattr(cold_tier, "IMPORT_WAIT_S", 60.0)
    agent, index = await world.agent("a1"), world.context.cold.index
    await world.context.cold.tick()
    before, indexed = index.rows, []
    for batch in range(4):
        await remember_batch(world.context, [Draft(f"n{batch} {n}", agent.id) for n in range(10)])
        indexed.append(index.rows - before)
    assert indexed == [0, 20, 20, 40]


@pytest.mark.parametrize(
    ("is_importing", "sequence", "rows", "limit"),
    [
        (False, None, 3_000, "64kB"),
        (False, "chat", 0, "64kB"),
        (False, "chat", 3_000, "256kB"),
        (True, None, 0, "1MB"),
        (True, "chat", 3_000, "1MB"),
    ],
)
async def test_imports_and_turns_in_a_large_table_let_words_wait_longer_for_their_index(
    world: World, is_importing: bool, sequence: str | None, rows: int, limit: str
) -> None:
    async def fill(tx: Tx) -> None:
        wide = replace(stored, normalized_content="x" * 1_500, content_hash=None)
        copies = [NewMemory(replace(wide, id=(n + 1).to_bytes(16)), None) for n in range(rows)]
        await new_memories.insert(tx, "model", copies, as_variants=True)

    async def setting(tx: Tx) -> object:
        return await tx.fetchval(statement("SHOW gin_pending_list_limit"))

    async def insert(tx: Tx) -> object:
        other = replace(stored, id=bytes(16), content_hash="other", sequence=sequence)
        copy = NewMemory(other, None)
        assert await new_memories.insert(tx, "model", [copy], is_importing=is_importing)
        return await setting(tx)

    stored = await world.store(await world.agent("a1"), "a quagga")
    await world.db.transact(fill)
    await world.change("ANALYZE memories")
    assert (await world.db.transact(insert), await world.db.read(setting)) == (limit, "64kB")


async def test_idle_memories_stay_cold_over_a_restart_until_they_are_recalled(world: World) -> None:
    await world.restart(idle_ms=7 * DAY_MS)
    agent = await world.agent("a1")
    old = await world.store(agent, "a quagga")
    world.pass_time(days=8)
    await world.store(agent, "a zebra")
    await world.services.workers.eviction.tick()
    await world.services.workers.snapshots.last_write()
    await world.restart()
    await world.services.workers.snapshots.tick()
    assert old.id not in world.graph
    assert await best(world, agent, "quagga") == ("a quagga", True)
    with trio.fail_after(30):
        await world.context.residency.load_wanted(world.db)
    assert old.id in world.graph


async def test_a_few_new_residents_wait_for_the_index_unless_a_row_is_deleted(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cold_tier, "TRICKLE_S", 600)
    agent, cold = await world.agent("a1"), world.context.cold
    doomed, *_ = await notes(world, agent, 3)
    await cold.follow()
    await cold.save()
    new = await world.store(agent, "a note that can wait")
    await cold.follow()
    assert not cold.index.holds([new.id])
    await forget.forget(world.context, agent, [doomed.id])
    await cold.follow()
    assert cold.index.holds([new.id])
    assert in_files(world, doomed.id) == [False]

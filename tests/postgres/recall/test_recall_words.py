"""Recall by words: in memory and in rows, exact forms and stems."""

from __future__ import annotations

from datetime import timedelta
from importlib.resources import files
from typing import Any

import numpy as np
import pytest

from erasure import driver, requests
from node.memory import forget
from storage.filters import Filters
from storage.model import AgentProfile, Memory, selection_of
from storage.rows.local import node_state
from storage.rows.search import full_text
from storage.text.terms import key_of
from storage.words.word_index import WordIndex
from tests.support.erasure_nodes import agent as erased_agent
from tests.support.erasure_nodes import predicate, request
from tests.support.memory import World


async def crowd(world: World, agent: AgentProfile, count: int = 120) -> list[Memory]:
    """So many memories with the word "harbour" that it says nothing any more."""
    return [await world.store(agent, f"the harbour has berth {n}") for n in range(count)]


async def test_residents_answer_without_the_database(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    agent = await world.agent("a1")
    hot = await world.store(agent, "the harbour opens at dawn")

    async def refuse(*args: Any, **kwargs: Any) -> Any:
        raise AssertionError("the database was asked")

    for name in ("read", "read_committed", "transact"):
        monkeypatch.setattr(world.db, name, refuse)
    (hit,) = (await world.recall(agent, "harbours opening")).hits
    assert (hit.memory.id, hit.tier, hit.words) == (hot.id, "hot", 1.0)


@pytest.mark.parametrize("query", ["harbours", "ERR-17", "天気", "opening"])
@pytest.mark.slow
async def test_a_memory_is_found_by_the_same_words_hot_and_cold(world: World, query: str) -> None:
    agent = await world.agent("a1")
    memories = [
        await world.store(agent, text)
        for text in ("the harbour opens at dawn: ERR-17", "the harbour, 天気予報, opening hours")
    ]
    hot = {hit.memory.id: hit.words for hit in (await world.recall(agent, query)).hits}
    world.context.residency.evict([memory.id for memory in memories])
    answer = await world.recall(agent, query)
    assert {hit.tier for hit in answer.hits} == {"cold"}
    assert {hit.memory.id: hit.words for hit in answer.hits} == pytest.approx(hot, abs=0.02)


@pytest.mark.slow
async def test_a_long_text_is_the_first_hit_for_itself_among_many_that_begin_alike(
    world: World,
) -> None:
    agent = await world.agent("a1")
    beginning = " ".join(f"berth{n}" for n in range(32))
    for number in range(70):
        await world.store(agent, f"{beginning} {number}")
    text = " ".join([beginning, *(f"crane{n}" for n in range(40))])
    memory = await world.store(agent, text)

    assert (await world.recall(agent, text)).hits[0].memory.id == memory.id


async def test_a_snapshot_has_the_words_of_its_residents(world: World) -> None:
    agent = await world.agent("a1")
    memory, gone = [await world.store(agent, text) for text in ("the harbour opens", "a quagga")]
    await world.services.workers.snapshots.last_write()
    await forget.forget(world.context, agent, [gone.id])
    await world.restart()
    residency = world.context.residency
    assert (residency.has_words, [*residency.words.holds([memory.id, gone.id])]) == (
        True,
        [memory.id],
    )
    (hit,) = (await world.recall(agent, "harbours")).hits
    assert (hit.memory.id, hit.words) == (memory.id, 1.0)


async def test_rows_are_searched_until_words_that_a_snapshot_lacks_are_indexed(
    world: World,
) -> None:
    agent = await world.agent("a1")
    memory = await world.store(agent, "the harbour opens at dawn")
    world.context.residency.words = WordIndex(world.graph.lookup)
    await world.services.workers.snapshots.last_write()
    await world.restart()
    residency = world.context.residency
    assert not residency.has_words
    (before,) = (await world.recall(agent, "harbours")).hits
    later = await world.store(agent, "a lighthouse")
    await residency.keep_words()
    assert residency.has_words
    assert len(residency.words) == 2
    (after,) = (await world.recall(agent, "harbours", limit=1)).hits
    assert (before.memory.id, before.words) == (after.memory.id, after.words) == (memory.id, 1.0)
    assert await world.found(agent, "lighthouses", limit=1) == {later.id}


async def test_the_words_of_a_forgotten_memory_are_erased(world: World) -> None:
    agent = await world.agent("a1")
    gone = await world.store(agent, "the zebra crossing")
    evicted = await world.store(agent, "a quagga")
    world.context.residency.evict([evicted.id])
    await forget.forget(world.context, agent, [gone.id, evicted.id])
    assert world.context.residency.words.holds([gone.id, evicted.id]) == set()


async def test_an_erasure_clears_the_words_and_names_the_place(world: World) -> None:
    bob, ann = await world.agent("bob"), await world.agent("ann")
    erased = [await world.store(bob, f"a quagga and number {number}") for number in range(3)]
    kept = await world.store(ann, "the zebra")
    world.context.residency.evict([erased[0].id])
    words = world.context.residency.words
    await driver.resume(world.services.erasure)
    done = await requests.erase(world.services.erasure, request(erased_agent(bob.id)))
    tier = predicate(done.certificate)["tiers"]["mem.words"]
    assert (tier["found"], tier["removed"], tier["after"]) == (3, 3, 0)
    assert words.holds([each.id for each in (*erased, kept)]) == {kept.id}
    assert not any(
        key_of("quagga") in each.keys for each in (*words._parts, words._buffer.as_segment())
    )


@pytest.mark.slow
async def test_words_of_forgotten_and_erased_memories_leave_the_snapshot(world: World) -> None:
    """As texts and as keys of the index, also when the node crashes after the forget."""
    words = ["quagga", "okapi", "zebra"]

    def saved() -> list[str]:
        data = b"".join(each.read_bytes() for each in world.services.workspace.hot.iterdir())
        found = [one for one in words if np.int64(key_of(one)).tobytes() in data]
        assert found == [one for one in words if one.encode() in data]
        return found

    agents = [await world.agent(f"a{n}") for n in range(3)]
    first, *_ = [await world.store(*each) for each in zip(agents, words, strict=True)]
    await world.services.workers.snapshots.last_write()
    assert saved() == words
    await forget.forget(world.context, agents[0], [first.id])
    await world.restart()
    await world.services.workers.snapshots.last_write()
    assert saved() == words[1:]
    await world.restart()
    await driver.resume(world.services.erasure)
    done = await requests.erase(world.services.erasure, request(erased_agent(agents[1].id)))
    tiers = predicate(done.certificate)["tiers"]
    assert (tiers["mem.words"]["removed"], tiers["file.snapshot"]["removed"], saved()) == (1, 1, [])
    await world.services.workers.snapshots.last_write()
    assert saved() == words[2:]


@pytest.mark.slow
async def test_a_selection_deletes_a_snapshot_with_a_text_that_was_forgotten_before(
    world: World,
) -> None:
    agent, snapshots = await world.agent("a1"), world.services.workers.snapshots
    old = await world.store(agent, "Ada keeps a quagga")
    await snapshots.last_write()
    await forget.forget(world.context, agent, [old.id])
    ids = ((await world.store(agent, "Ada keeps an okapi")).id,)
    assert len(snapshots.folder.file_names()) == 1
    await driver.resume(world.services.erasure)
    await requests.erase(world.services.erasure, request(selection_of(ids), memories=ids))
    assert snapshots.folder.file_names() == []


@pytest.mark.slow
async def test_a_filter_comes_before_the_limit(world: World) -> None:
    agent = await world.agent("a1")
    await crowd(world, agent)
    wanted = await world.store(agent, "a note about much else, and a harbour", metadata='{"n":7}')
    filters = Filters(metadata='[["n","$eq",7]]')
    (hit,) = (await world.recall(agent, "harbour has berth", filters=filters, limit=1)).hits
    assert (hit.memory.id, hit.words) == (wanted.id, 1.0)


@pytest.mark.parametrize(("index", "tolerance"), [("scan", 1e-5), ("graph", 1e-3)])
async def test_a_resident_beyond_the_nearest_answers_by_its_words_and_its_own_cosine(
    world: World, index: str, tolerance: float
) -> None:
    """While the graph serves, the cosine comes from the int8 codes."""
    await world.restart(index=index)
    agent = await world.agent("a1")
    await crowd(world, agent)
    world.configure(alpha=0.3)
    wanted = await world.store(agent, "zebra crossing near nothing else that was said")
    (vector,) = await world.context.embedder.embed(["harbour has the berth zebra"])
    (hit,) = [
        hit
        for hit in (await world.recall(agent, "harbour has the berth zebra")).hits
        if hit.memory.id == wanted.id
    ]
    own = world.graph.vector(wanted.id)
    assert own is not None
    assert (hit.words, hit.tier) == (1.0, "hot")
    assert hit.cosine == pytest.approx(max(float(own @ vector), 0.0), abs=tolerance)


@pytest.mark.parametrize("is_cold", [False, True])
async def test_meaning_decides_among_many_matches_of_a_word(world: World, is_cold: bool) -> None:
    agent = await world.agent("a1")
    world.configure(top_k=1, alpha=0.5)
    asked, other = np.eye(2, world.context.embedder.dimension, dtype=np.float32)
    stored = [
        await world.store(agent, f"{text} {number}", vector=vector)
        for number in range(8)
        for text, vector in (("a zebra in the zoo", other), ("nothing", 9 * asked + other))
    ]
    wanted = await world.store(agent, "a zebra in the large zoo 9", vector=asked + other)
    if is_cold:
        world.context.residency.evict([each.id for each in (*stored, wanted)])
    assert await world.found(agent, "zebra", vector=asked, limit=1) == {wanted.id}


async def test_the_rarity_of_words_does_not_depend_on_which_rows_are_cold(world: World) -> None:
    agent = await world.agent("a1")
    world.configure(min_score=0.0)
    zebras = [await world.store(agent, f"zebra {number}") for number in range(8)]
    await world.store(agent, "quagga 0")

    async def scores() -> dict[str, float]:
        hits = (await world.recall(agent, "zebra quagga")).hits
        return {hit.memory.content: hit.words for hit in hits}

    hot = await scores()
    world.context.residency.evict([each.id for each in zebras[1:]])
    assert await scores() == pytest.approx(hot, abs=0.02)


async def test_an_expired_resident_takes_no_part_in_the_scale_of_words(world: World) -> None:
    agent = await world.agent("a1")
    soon = world.context.now() + timedelta(minutes=1)
    await world.store(agent, "lighthouse lamp", expires_at=soon)
    left = await world.store(agent, "a lighthouse far away from every other house of this coast")
    world.pass_time(minutes=2)
    (hit,) = (await world.recall(agent, "lighthouse lamp")).hits
    assert (hit.memory.id, hit.words) == (left.id, 1.0)


async def test_rows_of_an_earlier_version_get_their_terms_at_the_start(world: World) -> None:
    agent = await world.agent("a1")
    memory = await world.store(agent, "the harbour opens at dawn")
    words = await world.value("SELECT words::text FROM memories WHERE kind = 'cell'")
    await world.change("UPDATE memories SET words = ''")
    await world.db.transact(node_state.put, full_text.PENDING, b"\0")
    assert await world.db.transact(full_text.make_old_terms) == 1
    assert await world.db.transact(full_text.make_old_terms) == 0
    assert await world.value("SELECT words::text FROM memories WHERE kind = 'cell'") == words
    world.context.residency.evict([memory.id])
    assert await world.found(agent, "harbours") == {memory.id}


@pytest.mark.parametrize("is_cold", [False, True])
async def test_words_match_without_their_marks_and_prefixes(world: World, is_cold: bool) -> None:
    agent = await world.agent("a1")
    texts = {
        "izmir": "İzmir'de toplantı var",
        "da nang": "Chuyến bay đến Đà Nẵng",
        "مدرسة": "ذَهَبَ إِلَى الْمَدْرَسَةِ",
        "ירושלים": "הפגישה בִּירוּשָׁלַיִם",
    }
    ids = {query: (await world.store(agent, text)).id for query, text in texts.items()}
    if is_cold:
        world.context.residency.evict(list(ids.values()))
    for query, wanted in ids.items():
        hits = (await world.recall(agent, query)).hits
        assert [hit.memory.id for hit in hits if hit.words] == [wanted], query


SPELLINGS = [  # two spellings of one identifier, and identifiers that resemble them
    ("v5.8.1", "5.8.1", ["v8.5.1", "1.5.8", "5.8.10", "v5.8.12"]),
    ("9c41e07b2ad35f8816aa0c3d7e59b14f6d20c8e3", "9c41e07", ["9c41e70", "4c91e07b2ad35f88"]),
    ("AB-77310", "AB77310", ["AB-77130", "AB77301", "AB-73710"]),
    ("0171 555 0142", "01715550142", ["0171 555 0124", "01715550412", "0171 555 0143"]),
    ("48,500", "48500", ["45,800", "84500", "47,500", "48,050"]),
    ("73 200", "73.200", ["72 300", "37.200", "73,020"]),
]


@pytest.mark.parametrize("is_cold", [False, True])
@pytest.mark.parametrize("stored", [0, 1])
async def test_another_spelling_of_an_identifier_comes_first(
    world: World, stored: int, is_cold: bool
) -> None:
    agent = await world.agent("a1")
    texts = [text for each in SPELLINGS for text in (each[stored], *each[2])]
    ids = {text: (await world.store(agent, f"The note is about {text} today")).id for text in texts}
    if is_cold:
        world.context.residency.evict(list(ids.values()))
    found = {}
    for each in SPELLINGS:
        first = (await world.recall(agent, f"about {each[1 - stored]}")).hits[0]
        found[each[stored]] = first.memory.content.split(" about ")[1].removesuffix(" today")
    assert found == {each[stored]: each[stored] for each in SPELLINGS}


@pytest.mark.parametrize(
    "codes",
    [
        [f"E202401{number:02}" for number in range(12)],
        [f"65f1c2a9e4b07d3a9c1f00{number:02x}" for number in range(12)],
        ["2.100", "2100", "2,100"],
    ],
)
async def test_an_identifier_as_written_comes_before_those_with_its_short_spelling(
    world: World, codes: list[str]
) -> None:
    agent = await world.agent("a1")
    ids = [(await world.store(agent, f"Invoice {each} was paid")).id for each in codes]
    assert [(await world.recall(agent, each)).hits[0].memory.id for each in codes] == ids


@pytest.mark.slow
async def test_a_text_with_more_terms_than_a_row_holds_keeps_its_words(world: World) -> None:
    agent = await world.agent("a1")
    words = [f"l'ä{number:040}-d'ö{number:040}" for number in range(2_800)]
    memory = await world.store(agent, " ".join(words))
    world.context.residency.evict([memory.id])
    assert await world.context.cold.catch_up()  # outside the deadline of the recall
    (hit,) = (await world.recall(agent, words[-1])).hits
    assert hit.words > 0


async def test_the_migration_gives_old_rows_the_new_spellings(world: World) -> None:
    agent = await world.agent("a1")
    memory = await world.store(agent, "Łódź")
    world.context.residency.evict([memory.id])
    await world.change("UPDATE memories SET words = 'łódź' WHERE kind = 'cell'")
    await world.db.transact(node_state.put, full_text.PENDING, b"")
    (migration,) = files("storage.postgres").joinpath("migrations").glob("*_spellings.sql")
    await world.change(migration.read_text("utf-8"))
    assert await world.db.transact(full_text.make_old_terms) == 1
    assert [hit.words for hit in (await world.recall(agent, "lodz")).hits] == [1.0]

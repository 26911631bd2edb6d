"""Diffs between running nodes: recipients, delivery rows, long contents, late members."""

from __future__ import annotations

from dataclasses import replace

import pytest

from gossip.settings import AckSettings
from storage.model import MemoryId, Visibility
from tests.support.mesh import FAST, MeshNode, OtherEmbedder, Town, until
from tests.support.mesh_copies import ROSES, WORDS, pair, stored

ONE_TRY = replace(FAST, ack=AckSettings(timeout_s=0.1, retries=0))
"""A walk copy that finds no link is given up before its peer is back."""


@pytest.mark.slow
@pytest.mark.usefixtures("walks_only")
async def test_a_memory_reaches_the_peer_that_wants_it_and_no_other(town: Town) -> None:
    a, b, c = [await town.node(name) for name in "abc"]
    project = await town.join("p", a, b, c)
    writer = await a.agent("writer", "anything at all", project)
    await b.agent("gardener", ROSES, project)
    await c.agent("sailor", "boats harbour wind", project)
    await a.linked(b, c)
    await b.linked(c)

    memory = await a.remember(writer, WORDS)
    await stored(a, memory.id, b.id)

    assert await b.has(memory.id)
    assert not await c.has(memory.id)
    statuses = await a.delivered(memory.id, b.id)
    assert (statuses[0], statuses[-1]) == ("intent", "stored")
    assert await a.delivered(memory.id, c.id) == []
    assert await a.holders(memory.id) == {b.id: "stored"}


@pytest.mark.slow
async def test_a_private_memory_stays_where_it_is(town: Town) -> None:
    a, b, writer, _ = await pair(town)
    hidden = await a.remember(writer, WORDS, visibility=Visibility.PRIVATE)
    shown = await a.remember(writer, WORDS + " again")
    await stored(a, shown.id, b.id)
    assert await b.live() == {shown.id}
    assert await a.holders(hidden.id) == {}


@pytest.mark.slow
async def test_long_contents_are_fetched_by_those_who_want_them(town: Town) -> None:
    a, b, writer, project = await pair(town)
    c = await town.node("c")
    await town.admit("p", a, c)
    await c.agent("sailor", "boats harbour wind", project)
    await a.linked(b, c)

    texts = [WORDS + " " + "roses soil garden " * n for n in (1_200, 12_000)]
    ids = await a.remember_many(writer, texts)
    for memory_id, text in zip(ids, texts, strict=True):
        await stored(a, memory_id, b.id)
        row = await b.value(f"SELECT content FROM memories WHERE id = '\\x{memory_id.hex()}'")
        assert row == text.strip()
    assert [len(text) > 16 * 1024 for text in texts] == [True, True]
    assert await c.live() == set()
    assert c.count("content_fetch_failed_total") == 0


@pytest.mark.slow
@pytest.mark.usefixtures("walks_only")
async def test_an_agent_beyond_its_rate_waits_and_delays_no_other(town: Town) -> None:
    slow = replace(
        FAST,
        limits=replace(FAST.limits, agent_diffs_per_s=2),
    )
    a, b, writer, project = await pair(town, settings=slow)
    other = await a.agent("other", "anything else", project)
    many = await a.remember_many(writer, [f"{WORDS} number {n}" for n in range(100)])
    one = await a.remember(other, WORDS)

    await stored(a, one.id, b.id)
    sent = {memory_id for memory_id in many if await a.holders(memory_id)}
    assert len(sent) < len(many)
    a.mesh.walk_starts.limits.set_rates(FAST.limits)
    await until(lambda: _all_live(b, {*many, one.id}), "all arrive in time")


async def test_what_was_published_while_a_node_was_down_comes_by_repair(town: Town) -> None:
    a, b, writer, _ = await pair(town, ONE_TRY)
    await b.stop()
    await until(lambda: _unlinked(a), "the link is gone")
    ids = await a.remember_many(writer, [f"{WORDS} number {n}" for n in range(100)])
    await until(lambda: _given_up(a, 100), "walks had their time")
    before = a.count("copies_total", "out,sent")

    b.counted.clear()
    await b.start()
    await until(lambda: _all_live(b, set(ids)), "all are back")
    await until(lambda: _repaired(b, 100), "all came by repair, each once")
    assert b.count("walk_stop_total") == 0
    assert b.count("copies_total", "out,sent") == 0
    assert a.count("copies_total", "out,sent") == before


@pytest.mark.slow
async def test_repair_goes_through_more_than_one_page(
    town: Town, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("gossip.drivers.copies.diff_lists.PAGE_IDS", 16)
    monkeypatch.setattr("gossip.drivers.copies.diff_lists.SCAN_PAGE", 10)
    a, b, writer, _ = await pair(town, ONE_TRY)
    await b.stop()
    ids = await a.remember_many(writer, [f"{WORDS} number {n}" for n in range(90)])
    await until(lambda: _given_up(a, 90), "walks had their time")
    await b.start()
    await until(lambda: _all_live(b, set(ids)), "all are back")
    await until(lambda: _repaired(b, 90), "all came by repair, each once")


@pytest.mark.slow
async def test_a_late_member_gets_what_is_no_longer_announced_and_only_once(town: Town) -> None:
    a, b, writer, project = await pair(town)
    ids = await a.remember_many(writer, [f"{WORDS} number {n}" for n in range(5)])
    for memory_id in ids:
        await stored(a, memory_id, b.id)
    await b.stop()  # or b could pass the copies on, and only b would know that c has them
    await a.change("DELETE FROM diffs")

    c = await town.node("c")
    await town.admit("p", a, c)
    await c.agent("florist", ROSES, project)
    await until(lambda: _all_live(c, set(ids)), "c has what it wants of old memories")
    for memory_id in ids:
        await stored(a, memory_id, c.id)
    revived = await a.rows("SELECT fanout FROM seen WHERE outcome = 'revived'")
    assert [row["fanout"] for row in revived] == [0] * 5
    await a.change("DELETE FROM diffs")
    await c.stop()
    c.counted.clear()
    await c.start()
    await a.linked(c)
    await until(lambda: _complete(c), "a full session was held")
    assert await a.value("SELECT count(*) FROM diffs") == 0


@pytest.mark.slow
async def test_a_deletion_reaches_a_copy_that_its_author_does_not_know_of(town: Town) -> None:
    a, b, writer, project = await pair(town)
    memory = await a.remember(writer, WORDS)
    await stored(a, memory.id, b.id)
    c = await town.node("c")
    await town.admit("p", a, c)
    await c.linked(a, b)
    await a.stop()
    await c.agent("florist", ROSES, project)
    await stored(b, memory.id, c.id)
    assert await c.has(memory.id)
    await b.stop()
    await a.start()
    assert await a.holders(memory.id) == {b.id: "stored"}

    await a.forget(writer, memory.id)

    await until(lambda: c.tombstoned(memory.id), "the tombstone arrives without b")
    assert await c.live() == set()


@pytest.mark.slow
async def test_models_that_differ_exchange_tombstones_and_no_content(town: Town) -> None:
    a, b = await town.node("a"), await town.node("b", embedder=OtherEmbedder())
    project = await town.join("p", a, b)
    writer = await a.agent("writer", "anything at all", project)
    await b.agent("gardener", ROSES, project)
    await a.linked(b)

    memory = await a.remember(writer, WORDS)
    await until(lambda: _walked(a, 1), "the walk had its time")
    await a.forget(writer, memory.id)
    await until(lambda: b.tombstoned(memory.id), "the tombstone crosses")
    assert await b.live() == set()
    assert await b.value("SELECT count(*) FROM diffs WHERE model = 'fake@64#0000'") == 0


async def _all_live(node: MeshNode, ids: set[MemoryId]) -> bool:
    return ids <= await node.live()


async def _repaired(node: MeshNode, n: int) -> bool:
    return node.count("repair_items_total", "diffs") == n


async def _walked(node: MeshNode, n: int) -> bool:
    return int(await node.value("SELECT count(*) FROM seen")) >= n


async def _given_up(node: MeshNode, n: int) -> bool:
    """Whether so many walks have started, and no copy waits for an ack.

    Those that start after the peer was judged dead send none.
    """
    started = await node.value("SELECT count(*) FROM seen")
    return bool(started >= n) and not node.mesh.walks.core.unacked


async def _complete(node: MeshNode) -> bool:
    return node.count("repair_sessions_total", "complete") >= 2


async def _unlinked(node: MeshNode) -> bool:
    return not node.mesh.links.live()

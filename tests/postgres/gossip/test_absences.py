"""What a node gets, and what it admits, after it or another was away."""

from __future__ import annotations

from dataclasses import replace
from datetime import timedelta

import pytest

from gossip.cores import quarantine
from node.memory.modify import Changes, modify
from node.memory.operations.results import memory_info
from node.search.degraded import CATCHING_UP, NOT_IN_STEP
from node.search.mesh.recall import recall_mesh
from node.search.operations.results import recalled
from node.search.query import RecallQuery
from node.search.recall import recall
from storage.model import MemoryId, ReadPolicy
from storage.rows.maintenance import retention
from storage.rows.memory import memories
from tests.support.memory import FakeEmbedder
from tests.support.mesh import MeshNode, OtherEmbedder, Town, until

pytestmark = pytest.mark.slow

ROSES = "roses garden soil"
SHIPS = "ships harbour crane"
TEXTS = [f"{ROSES} bed {number}" for number in range(5)]


async def holds(node: MeshNode, ids: set[MemoryId]) -> None:
    async def done() -> bool:
        return await node.live() == ids

    await until(done, f"the memories of {node.name}")


async def restart(node: MeshNode, embedder: FakeEmbedder) -> None:
    """Start again with another model; the fake ones differ only in their names."""
    await node.rows(f"UPDATE embeddings SET model = '{embedder.model_id}'")
    await node.stop()
    node.embedder = embedder
    await node.start()


async def test_any_holder_passes_on_old_memories_and_their_deletion(
    town: Town, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(quarantine, "LINK_WAIT_MS", 500)
    holder, author = [await town.node(name) for name in ("holder", "author")]
    project = await town.join("p", holder, author)
    writer = await author.agent("writer", ROSES, project)
    await holder.agent("reader", ROSES, project)
    await holder.linked(author)
    ids = await author.remember_many(writer, TEXTS)
    await holds(holder, set(ids))
    later = holder.wall() + timedelta(days=3)
    assert await holder.mesh.replica.db.transact(retention.drop_diffs, later, 2) == 0
    assert await author.mesh.replica.db.transact(retention.drop_diffs, later, 10) == len(ids)
    await author.stop()

    late = await town.node("late")
    await town.admit("p", holder, late)
    await late.agent("docker", SHIPS, project)
    await late.linked(holder)

    async def has_pulled() -> bool:
        return late.mesh.diff_repair.exchanges[holder.id, project].comparisons.is_checked

    await until(has_pulled, "a comparison for other interests")
    await late.agent("florist", ROSES, project)
    await holds(late, set(ids))

    await author.start()
    await author.forget(writer, ids[0])
    await holds(late, set(ids[1:]))
    await holds(holder, set(ids[1:]))
    assert [await node.traces(ids[0]) for node in (holder, late)] == [0, 0]


async def test_what_was_written_and_edited_with_another_model_travels_after_re_embedding(
    town: Town,
) -> None:
    here, there = [await town.node(name) for name in ("here", "there")]
    project = await town.join("p", here, there)
    writer = await here.agent("writer", ROSES, project)
    await there.agent("reader", ROSES, project)
    await here.linked(there)
    edited = await here.remember(writer, TEXTS[0])
    await holds(there, {edited.id})

    await restart(here, OtherEmbedder())
    ids = await here.remember_many(writer, TEXTS[1:])
    await modify(here.context, writer, edited.id, Changes(content="violins need rosin"))
    await restart(here, FakeEmbedder())
    await holds(there, {edited.id, *ids})

    async def is_edited() -> bool:
        return bool(await there.value("SELECT count(*) FROM memories WHERE content ~ 'violins'"))

    await until(is_edited, "the new version")


async def test_copies_are_marked_until_missed_deletions_have_arrived(
    town: Town,
) -> None:
    author, away = [await town.node(name) for name in ("author", "away")]
    project = await town.join("p", author, away)
    writer = await author.agent("writer", ROSES, project)
    reader = await away.agent("reader", ROSES, project, ReadPolicy.SHARED)
    await author.linked(away)
    ids = await author.remember_many(writer, TEXTS)
    await holds(away, set(ids))
    own = await away.remember(reader, "violins need rosin")
    await away.stop()
    await author.forget(writer, *ids[1:])
    await author.stop()
    await away.start()  # after a stop too short for a quarantine

    for fast in (False, True):
        found = await recall(away.searching, RecallQuery(query=ROSES, agent=reader, fast=fast))
        hits = recalled(away.services, found, 10).results
        assert found.degraded == (CATCHING_UP, NOT_IN_STEP)
        assert sum(hit.unconfirmed is True for hit in hits) == len(ids)
    query = RecallQuery(query=own.content, agent=reader, limit=1)
    assert (await recall(away.searching, query)).degraded == (NOT_IN_STEP,)
    rows = await away.mesh.replica.db.read(memories.by_ids, [ids[0], own.id])
    marked = {row.id: memory_info(away.services, row).unconfirmed is True for row in rows}
    assert marked == {ids[0]: True, own.id: False}

    await author.start()

    async def has_caught_up() -> bool:
        return away.searching.is_in_step(project) and not away.searching.is_catching_up(project)

    await until(has_caught_up, "the deletions")
    found = await recall(away.searching, RecallQuery(query=ROSES, agent=reader))
    assert found.degraded == ()
    assert {hit.memory.id for hit in found.hits} - {own.id} == {ids[0]}


async def test_an_answer_is_partial_while_members_are_cut_off(town: Town) -> None:
    here, there, gone = [await town.node(name) for name in ("here", "there", "gone")]
    project = await town.join("p", here, there, gone)
    asker = await here.agent("asker", ROSES, project, ReadPolicy.SHARED)
    docker = await there.agent("docker", SHIPS, project)
    await here.linked(there, gone)
    await gone.stop()
    here.mesh.members.liveness._dead_ms = 0
    here.mesh.replica.ask = replace(here.mesh.replica.ask, deadline_ms=30_000)

    async def is_dead() -> bool:
        return gone.id not in here.mesh.members.liveness.live()

    await until(is_dead, "the member counts as dead")
    for text in (None, f"{SHIPS} lifts forty tons"):
        if text is not None:
            await there.remember(docker, text)
            there.mesh.own_digests.drop()
            here.mesh.digests.forget(there.id)
        query = RecallQuery(query=SHIPS, agent=asker)
        found = await recall_mesh(here.searching, here.mesh, query, auto=False)
        summary = recalled(here.services, found, 10).mesh
        assert (summary.partial, summary.members, summary.unreachable) == (True, 2, 1)
        assert summary.answered == len(found.hits) == (text is not None)
        assert text or summary.reason == "no reachable member (1 of 2) has similar memories"

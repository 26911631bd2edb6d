"""Work that began before an erasure, or comes long after it, brings nothing back."""

from __future__ import annotations

from typing import Any

import pytest
import trio

from erasure import requests
from node.memory.pipeline import judge_jobs
from storage.errors import ScopeErased
from storage.model import ReadPolicy, selection_of
from storage.rows.mesh.outbox import OutboxTopic
from tests.support.changing_facts import NEW, OLD
from tests.support.erasure_nodes import (
    ErasureNode,
    add_agent,
    agent,
    carry,
    copy_to,
    join,
    remember,
    request,
)
from tests.support.memory import World, lit, world
from tests.support.ontology import change
from tests.support.services import Edge, edge
from tests.support.text_facts import FACTS, TEXT, mentions

pytestmark = pytest.mark.slow

__all__ = ["edge", "world"]

LIMIT = 60


async def test_the_fence_alone_refuses_a_copy_that_returns_before_the_notice_left(
    origin: ErasureNode, peer: ErasureNode
) -> None:
    with trio.fail_after(LIMIT):
        p1 = await join([origin, peer])
        a1 = await add_agent(origin, "a1", p1, [peer])
        memory = await remember(origin, a1, "a heron", p1, holders=[peer])
        await requests.erase(origin.ctx, request(agent(a1)))
        await origin.sql("DELETE FROM tombstones")  # as their collection does
        with pytest.raises(ScopeErased):
            await copy_to(origin, memory)
        assert (OutboxTopic.NOTICE.value, "applied") in await carry(origin, peer)


async def test_a_recall_across_an_erasure_has_nothing_of_it(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    p1 = await world.project("p1")
    a1 = await world.agent("a1", project_id=p1)
    reader = await world.agent("a2", project_id=p1, policy=ReadPolicy.SHARED)
    await world.store(a1, OLD, project_id=p1)
    assert await world.found(reader, OLD)
    world.context.residency.evict([each.id for each in world.graph.residents()])
    assert await world.context.cold.catch_up()
    look = world.db.read_committed

    async def erase_after(*args: Any, **kwargs: Any) -> Any:
        monkeypatch.setattr(world.db, "read_committed", look)
        rows = await look(*args, **kwargs)
        await requests.erase(world.services.erasure, request(agent(a1.id)))
        return rows

    monkeypatch.setattr(world.db, "read_committed", erase_after)
    with trio.fail_after(LIMIT):
        assert [await world.found(reader, OLD) for _ in range(2)] == [set(), set()]


async def test_a_job_that_ends_after_the_erasure_of_its_agent_writes_nothing(
    edge: Edge, monkeypatch: pytest.MonkeyPatch
) -> None:
    world, pipeline = edge.world, edge.services.workers.pipeline
    edge.configure(pipeline={"enabled": True})
    await pipeline.tick()
    a1 = await world.agent("a1")
    for text in (OLD, NEW):
        await world.store(a1, text)
    decide = judge_jobs.Pipeline._decide

    async def erase_first(*given: Any) -> None:
        await requests.erase(edge.services.erasure, request(agent(a1.id)))
        await decide(*given)

    monkeypatch.setattr(judge_jobs.Pipeline, "_decide", erase_first)
    with trio.fail_after(LIMIT):
        assert await pipeline.tick() == 2
    for table in ("memories", "memory_jobs", "memory_history"):
        left = f"SELECT count(*) FROM {table} WHERE agent_id = {lit(a1.id)}"
        assert await world.value(left) == 0, table


async def test_an_erased_text_is_no_mention_of_a_name_any_more(world: World) -> None:
    """A name of which nothing else is known goes with it."""
    a1 = await world.agent("a1")
    for name in ("Anabel", "Orbit"):
        await change(world, a1, "create_entity", name=name)
    ids = ((await world.store(a1, "Anabel works at Orbit")).id,)
    await world.store(a1, "Anabel likes tea")
    with trio.fail_after(LIMIT):
        await requests.erase(world.services.erasure, request(selection_of(ids), memories=ids))
    assert await mentions(world, a1, "Anabel") == 1
    assert await world.value("SELECT array_agg(name) FROM entities") == ["Anabel"]


async def test_a_selection_takes_the_names_of_its_claims_and_links_along(edge: Edge) -> None:
    await edge.post("/api/memory/remember", {"content": TEXT, "facts": FACTS | {"apply": True}})
    value = edge.world.value
    ids = tuple(await value("SELECT array_agg(id ORDER BY id) FROM memories WHERE kind = 'cell'"))
    with trio.fail_after(LIMIT):
        await requests.erase(edge.world.services.erasure, request(selection_of(ids), memories=ids))
    for table in ("entities", "entity_aspects", "entity_dependency_history"):
        assert await value(f"SELECT count(*) FROM {table}") == 0, table
    counted = "SELECT length(leaves) / 32 FROM erasure_leaves WHERE tier = 'pg.entities'"
    assert await value(counted) == 2

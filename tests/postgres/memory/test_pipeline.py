"""The pipeline: jobs for new memories, decisions, and what a person answers."""

from __future__ import annotations

from typing import Any

import pytest

from node.memory.forget import forget
from node.memory.pipeline import judge_jobs
from storage.errors import MnemeshError
from storage.model import id_text
from storage.postgres import pool
from storage.postgres.queries import Query
from storage.rows.memory import history
from tests.support.changing_facts import NEW, OLD
from tests.support.erasure_scopes import erase
from tests.support.memory import World
from tests.support.services import Edge, edge

__all__ = ["edge"]

pytestmark = pytest.mark.postgres

JOBS = "SELECT status, payload->>'action', payload->>'error' FROM memory_jobs ORDER BY id"


async def jobs(world: World) -> list[tuple[str, str | None, str | None]]:
    return [tuple(row) for row in await world.rows(JOBS)]  # type: ignore[misc]


async def test_the_pipeline_costs_no_statement_while_it_is_off(
    edge: Edge, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A new memory is one statement, also while it is on; then the worker has its own."""
    sent: list[str] = []
    bind = vars(pool)["bind"]

    def note(query: Query, params: Any) -> Any:
        sent.append(query.name)
        return bind(query, params)

    await edge.post("/api/memory/remember", {"content": "the first one opens the scope"})
    monkeypatch.setattr(pool, "bind", note)
    for enabled, text in ((False, OLD), (True, NEW)):
        edge.configure(pipeline={"enabled": enabled})
        sent.clear()
        assert (await edge.post("/api/memory/remember", {"content": text})).is_success
        assert len(sent) == 1, sent
        await edge.services.workers.pipeline.tick()
        assert (len(sent) > 1) is enabled, sent
        assert enabled or await jobs(edge.world) == []


async def test_a_person_decides_whether_a_new_memory_replaces_an_earlier_one(edge: Edge) -> None:
    world, pipeline = edge.world, edge.services.workers.pipeline
    agent = world.context.agents.resolve(None)
    before = await world.store(agent, "The cat is black")
    assert await pipeline.tick() == 0
    assert await jobs(world) == []  # off: nothing is read or written
    edge.configure(pipeline={"enabled": True})
    world.pass_time(seconds=1)
    await pipeline.tick()
    old, new = await world.store(agent, OLD), await world.store(agent, NEW)
    assert await pipeline.tick() == 2
    assert await jobs(world) == [("completed", "add", None), ("completed", "update", None)]

    (item,) = (await edge.get("/api/pipeline/decisions", params={"review": "true"})).json()["items"]
    assert (item["id"], item["earlier"]["id"]) == (id_text(new.id), id_text(old.id))
    events = await world.db.read(history.of_memory, new.id)
    assert [each.event for each in events] == ["created", "none"]
    assert events[1].metadata == {
        "proposedAction": "update",
        "targetMemoryId": id_text(old.id),
        "reviewNeeded": True,
        "contradictionRisk": False,
        "blockedReason": "destructive_mutations_disabled",
    }
    assert await world.found(agent, "rent of the flat") >= {old.id, new.id}

    place = f"/api/pipeline/decisions/{id_text(new.id)}"
    await world.agent("bob")
    foreign = await edge.post(place, {"replace": True, "agent_id": "bob"})
    missing = await edge.post(f"/api/pipeline/decisions/{id_text(bytes(16))}", {"replace": True})
    assert (foreign.status_code, foreign.json()) == (404, missing.json())
    assert (await edge.post(place, {"replace": True})).json()["settled"] == "replaced"
    assert old.id not in await world.found(agent, "rent of the flat")
    assert (await edge.post(place, {"replace": False})).json()["settled"] == "kept"
    assert old.id in await world.found(agent, "rent of the flat")
    shown = (await edge.get("/api/pipeline/decisions", params={"review": "true"})).json()
    assert shown["items"] == []
    answer = await edge.post(f"/api/pipeline/decisions/{id_text(before.id)}", {"replace": True})
    assert answer.status_code == 404

    await edge.post("/api/memory/modify", {"id": id_text(old.id), "visibility": "archived"})
    assert (await edge.get("/api/pipeline/decisions")).json()["items"] == []
    await edge.post("/api/memory/modify", {"id": id_text(old.id), "visibility": "global"})
    assert len((await edge.get("/api/pipeline/decisions")).json()["items"]) == 1
    await forget(world.context, agent, [old.id])
    assert (await edge.get("/api/pipeline/decisions")).json()["items"] == []


async def test_an_erased_memory_under_a_hold_gets_no_job(edge: Edge) -> None:
    world, pipeline = edge.world, edge.services.workers.pipeline
    edge.configure(pipeline={"enabled": True})
    await pipeline.tick()
    memory = await world.store(world.context.agents.resolve(None), OLD)
    await world.change(
        "INSERT INTO erasure_holds (memory_id, ground, placed_by)"
        " SELECT id, 'law', 'officer' FROM memories"
    )
    await erase(world, memory.id)
    await pipeline.tick()
    assert await world.rows("SELECT * FROM memory_jobs") == []


async def test_a_text_that_another_source_repeats_is_noted(edge: Edge) -> None:
    world, pipeline = edge.world, edge.services.workers.pipeline
    agent = world.context.agents.resolve(None)
    edge.configure(pipeline={"enabled": True, "destructive": True})
    await pipeline.tick()
    old = await world.store(agent, OLD)
    new = await world.store(agent, OLD, source_type="mail", source_id="7")
    await pipeline.tick()
    (_, event) = await world.db.read(history.of_memory, new.id)
    assert event.metadata["dedupedExistingId"] == id_text(old.id)
    (hit,) = (await world.recall(agent, OLD)).hits  # both are current, and equal texts fold
    assert {hit.memory.id, *hit.rewordings} == {old.id, new.id}


async def test_with_leave_the_pipeline_replaces_all_but_pinned_memories(edge: Edge) -> None:
    world, pipeline = edge.world, edge.services.workers.pipeline
    agent = world.context.agents.resolve(None)
    edge.configure(pipeline={"enabled": True, "destructive": True})
    await pipeline.tick()
    world.pass_time(seconds=1)
    old, new = await world.store(agent, OLD), await world.store(agent, NEW)
    pinned = await world.store(agent, "The gate of the garden is open", pinned=True)
    await world.store(agent, "The gate of the garden is not open")
    await pipeline.tick()
    assert await world.found(agent, "rent of the flat") >= {new.id}
    assert old.id not in await world.found(agent, "rent of the flat")
    assert pinned.id in await world.found(agent, "gate of the garden")


async def test_a_memory_that_cannot_be_judged_is_tried_three_times(
    edge: Edge, monkeypatch: pytest.MonkeyPatch
) -> None:
    world, pipeline = edge.world, edge.services.workers.pipeline
    edge.configure(pipeline={"enabled": True})
    await pipeline.tick()
    await world.store(world.context.agents.resolve(None), OLD)

    async def fail(*_: object) -> None:
        raise MnemeshError("planted")

    with monkeypatch.context() as patch:
        patch.setattr(judge_jobs, "search_only", fail)
        for _ in range(4):
            await pipeline.tick()
    state = (await edge.get("/api/pipeline")).json()
    assert state["jobs"] == {"pending": 0, "leased": 0, "completed": 0, "dead": 1}
    assert state["dead"][0]["error"] == MnemeshError.code
    assert (await edge.post("/api/pipeline/retry")).json() == {"retried": 1}
    await pipeline.tick()
    assert [status for status, *_ in await jobs(world)] == ["completed"]


@pytest.mark.slow
async def test_a_pass_ends_when_many_writes_begin(
    edge: Edge, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def store(word: str, count: int) -> None:
        texts = [{"content": f"{word}{number}"} for number in range(count)]
        await edge.post("/api/memory/remember/batch", {"memories": texts})

    async def search_beside_writes(*_: object) -> list[Any]:
        await store("late", 11)
        return []

    edge.configure(pipeline={"enabled": True})
    await edge.services.workers.pipeline.tick()
    await store("early", 30)
    monkeypatch.setattr(judge_jobs, "search_only", search_beside_writes)
    assert await edge.services.workers.pipeline.tick() == 10
    assert await edge.services.workers.pipeline.tick() == 31

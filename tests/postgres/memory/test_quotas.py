"""Quotas of agents and projects, on real PostgreSQL."""

from __future__ import annotations

from typing import Any

import pytest
import trio

from node.memory.forget import forget
from node.memory.modify import Changes, modify
from node.memory.settings import Quota, Quotas
from node.memory.writing import quotas
from node.memory.writing.drafts import Draft
from node.memory.writing.quotas import QuotaExceeded, Usages
from node.memory.writing.remember import remember_batch
from storage.metadata import metadata_text
from tests.support.memory import World, world
from tests.support.services import Edge, edge

__all__ = ["edge", "world"]

pytestmark = pytest.mark.postgres


async def test_a_full_agent_is_refused_until_it_forgets(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(quotas, "RECOUNT_S", 0.0)
    monkeypatch.setattr(quotas, "COUNTING_SHARE", 0)
    ann, bob = await world.agent("ann"), await world.agent("bob")
    first = await world.store(ann, "one")
    world.configure(quotas=Quotas(agent=Quota(memories=2)))
    await world.store(ann, "two")
    with pytest.raises(QuotaExceeded, match=r"agent has 2 of 2 memories \(quotas.agent.memories\)"):
        await world.remember(ann, "three")
    assert (await world.remember(ann, "two")).deduped
    await world.store(bob, "three")
    await forget(world.context, ann, [first.id], actor="test")
    await world.store(ann, "three")


async def test_bytes_count_in_new_and_in_changed_texts(world: World) -> None:
    ann = await world.agent("ann")
    world.configure(quotas=Quotas(agent=Quota(bytes=100)))
    memory = await world.store(ann, "x" * 60)
    with pytest.raises(QuotaExceeded, match=r"60 of 100 bytes"):
        await world.remember(ann, "ü" * 30)
    with pytest.raises(QuotaExceeded):
        await modify(world.context, ann, memory.id, Changes(content="y" * 41))
    await modify(world.context, ann, memory.id, Changes(content="y" * 40))


async def test_bytes_are_all_that_a_tenant_can_fill(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Texts with their earlier versions, metadata, tags and labels; counted anew they are equal."""
    monkeypatch.setattr(quotas, "RECOUNT_S", 0.0)
    monkeypatch.setattr(quotas, "COUNTING_SHARE", 0)
    ann = await world.agent("ann")
    world.configure(quotas=Quotas(agent=Quota(bytes=1_000)))
    metadata = metadata_text({"note": "ü" * 100})
    more = {"tags": ("ä" * 50, "b" * 50), "metadata": metadata, "who": "w" * 50}
    memory = await world.store(ann, "x" * 100, **more)
    await modify(world.context, ann, memory.id, Changes(content="y" * 100))
    used = 100 + 100 + 150 + len(metadata.encode()) + 50
    for _ in range(2):
        with pytest.raises(QuotaExceeded, match=f" {used} of 1000 bytes"):
            await world.remember(ann, "z" * (1_001 - used))
        world.context.usages = Usages()
    longer = Changes(metadata=metadata_text({"note": "n" * 900}))
    with pytest.raises(QuotaExceeded):
        await modify(world.context, ann, memory.id, longer)


async def test_known_memories_take_no_room(world: World) -> None:
    ann = await world.agent("ann")
    world.configure(quotas=Quotas(agent=Quota(memories=3)))
    drafts = [Draft(text, ann.id) for text in ("one", "two")]
    await remember_batch(world.context, drafts)
    outcomes = await remember_batch(world.context, [*drafts, Draft("three", ann.id)])
    assert not any(isinstance(each, Exception) for each in outcomes)


async def test_blanks_count_as_they_are_stored(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The form for words and vectors is shorter than the text that is kept beside it."""
    monkeypatch.setattr(quotas, "RECOUNT_S", 0.0)
    monkeypatch.setattr(quotas, "COUNTING_SHARE", 0)
    ann = await world.agent("ann")
    world.configure(quotas=Quotas(agent=Quota(bytes=100)))
    await world.store(ann, f"a{' ' * 58}b")
    with pytest.raises(QuotaExceeded, match=r"60 of 100 bytes"):
        await world.remember(ann, f"c{' ' * 58}d")


async def test_the_agents_of_a_project_share_its_quota(world: World) -> None:
    project = await world.project("p")
    ann, bob = [await world.agent(name, project_id=project) for name in ("ann", "bob")]
    world.configure(quotas=Quotas(project=Quota(memories=1)))
    await world.store(ann, "one", project_id=project)
    with pytest.raises(QuotaExceeded, match=r"the project has 1 of 1 memories"):
        await world.remember(bob, "two", project_id=project)


async def test_a_write_that_the_project_refuses_takes_no_room_of_the_agent(world: World) -> None:
    project = await world.project("p")
    ann = await world.agent("ann", project_id=project)
    world.configure(quotas=Quotas(agent=Quota(memories=2), project=Quota(memories=1)))
    await world.store(ann, "one", project_id=project)
    before = world.context.usages.amounts()
    with pytest.raises(QuotaExceeded, match="the project has"):
        await world.remember(ann, "two", project_id=project)
    assert world.context.usages.amounts() == before


async def test_writers_at_the_same_time_do_not_exceed_a_quota(world: World) -> None:
    ann = await world.agent("ann")
    world.configure(quotas=Quotas(agent=Quota(memories=10)))
    outcomes: list[Any] = []

    async def write(number: int) -> None:
        drafts = [Draft(f"text {number} {part}", ann.id) for part in range(3)]
        outcomes.extend(await remember_batch(world.context, drafts))

    async with trio.open_nursery() as nursery:
        for number in range(8):
            nursery.start_soon(write, number)
    refused = sum(isinstance(outcome, QuotaExceeded) for outcome in outcomes)
    assert (refused, await world.value("SELECT count(*) FROM memories WHERE kind = 'cell'")) == (
        14,
        10,
    )


async def test_a_write_beyond_a_quota_is_403(edge: Edge) -> None:
    edge.world.configure(quotas=Quotas(agent=Quota(memories=1)))
    answers = [await edge.post("/api/memory/remember", {"content": text}) for text in "ab"]
    assert [answer.status_code for answer in answers] == [200, 403]
    assert answers[1].json()["code"] == "quota_exceeded"

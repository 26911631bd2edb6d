"""Texts in parts: all of them or none."""

from __future__ import annotations

import pytest
import trio

from node.memory.writing.drafts import Draft
from node.memory.writing.remember import Chunked, remember_chunks
from node.memory.writing.writer import KeyReused
from storage.errors import ContentTooLarge, InvalidInput
from storage.model import AgentProfile
from tests.support.memory import World

pytestmark = pytest.mark.postgres

PARTS = ("the harbour opens at dawn", "the market closes at noon", "cats sleep all day")


async def save(
    world: World, agent: AgentProfile, *texts: str, key: str | None = None, label: str | None = None
) -> Chunked:
    draft = Draft("", agent.id, tags=("book",), idempotency_key=key, scope_label=label)
    return await remember_chunks(world.context, draft, texts)


async def cells(world: World) -> int:
    return int(await world.value("SELECT count(*) FROM memories WHERE kind = 'cell'"))


async def test_each_part_is_found_by_itself(world: World) -> None:
    agent = await world.agent("a1")
    done = await save(world, agent, *PARTS)
    assert [part.content for part in done.parts] == list(PARTS)
    assert {part.tags for part in done.parts} == {("book",)}
    (hit,) = (await world.recall(agent, "market noon", limit=1)).hits
    assert hit.memory.id == done.parts[1].id


async def test_a_part_is_a_memory_of_its_own_beside_an_equal_text(world: World) -> None:
    agent = await world.agent("a1")
    await world.store(agent, PARTS[1])
    assert (await save(world, agent, *PARTS)).deduped is False
    assert (await save(world, agent, "same", "Same.")).deduped is False
    assert await cells(world) == 6


async def test_the_same_parts_are_stored_once(world: World) -> None:
    agent = await world.agent("a1")
    first = await save(world, agent, *PARTS)
    again = await save(world, agent, *PARTS)
    assert (again.deduped, again.group_id) == (True, first.group_id)
    assert (await save(world, agent, *PARTS, label="elsewhere")).deduped is False
    assert await cells(world) == 6


async def test_the_same_parts_under_the_same_key_change_nothing(world: World) -> None:
    agent = await world.agent("a1")
    first = await save(world, agent, *PARTS, key="k")
    again = await save(world, agent, *PARTS, key="k")
    assert (again.deduped, again.group_id) == (True, first.group_id)
    assert [part.id for part in again.parts] == [part.id for part in first.parts]
    assert await cells(world) == 3


async def test_a_key_belongs_to_one_text(world: World) -> None:
    agent = await world.agent("a1")
    parts = (await save(world, agent, *PARTS, key="k")).parts
    single = await world.store(agent, "single", idempotency_key="s")
    with pytest.raises(KeyReused) as other_parts:
        await save(world, agent, PARTS[0], "another text", key="k")
    with pytest.raises(KeyReused) as one_text:
        await world.remember(agent, "a single text", idempotency_key="k")
    with pytest.raises(KeyReused) as in_parts:
        await save(world, agent, "in parts", key="s")
    assert other_parts.value.live_id == one_text.value.live_id == parts[0].id
    assert in_parts.value.live_id == single.id
    assert await cells(world) == 4


async def test_saved_at_once_under_one_key_they_are_one_group(world: World) -> None:
    agent = await world.agent("a1")
    done: list[Chunked] = []

    async def one() -> None:
        done.append(await save(world, agent, *PARTS, key="k"))

    async with trio.open_nursery() as nursery:
        for _ in range(4):
            nursery.start_soon(one)
    assert len({each.group_id for each in done}) == 1
    assert [each.deduped for each in done].count(False) == 1
    assert await cells(world) == 3


async def test_one_bad_part_stores_none(world: World) -> None:
    agent = await world.agent("a1")
    with pytest.raises(InvalidInput, match="content contains a character"):
        await save(world, agent, "good", "nul \x00")
    with pytest.raises(ContentTooLarge):
        await save(world, agent, "good", "x" * 1_100_000)
    for number in (0, 501):
        with pytest.raises(InvalidInput, match="chunks must have 1 to 500 items"):
            await save(world, agent, *(f"part {n}" for n in range(number)))
    assert await cells(world) == 0
    assert len(world.graph) == 0


@pytest.mark.slow
async def test_a_long_text_in_parts_waits_for_its_turn(world: World) -> None:
    """As a long text in one piece does."""
    ann, bob = await world.agent("ann"), await world.agent("bob")
    parts = [f"{number} {'word ' * 4_000}" for number in range(8)]
    released = trio.Event()

    async def hold(task_status: trio.TaskStatus[None]) -> None:
        async with world.context.long_texts.take(bob.id):
            task_status.started()
            await released.wait()

    async with trio.open_nursery() as nursery:
        await nursery.start(hold)
        await save(world, ann, *PARTS)
        with trio.move_on_after(0.5) as waited:
            await save(world, ann, *parts)
        assert waited.cancelled_caught
        released.set()
    assert len((await save(world, ann, *parts)).parts) == 8

"""A peer's memory is delivered to the local agents that want it."""

from __future__ import annotations

import pytest
import trio

from node.memory.delivery.feed import Feed
from storage.model import ReadPolicy
from tests.support.mesh import Town, until

pytestmark = pytest.mark.slow


async def test_a_peers_memory_is_delivered_to_the_agent_that_wants_it(town: Town) -> None:
    a, b = [await town.node(name) for name in "ab"]
    project = await town.join("p", a, b)
    writer = await a.agent("writer", "anything at all", project)
    gardener = await b.agent("gardener", "roses garden soil", project)
    gardener = await b.services.registry.put("gardener", read_policy=ReadPolicy.SHARED)
    hermit = await b.agent("hermit", "roses garden soil", project)
    hermit = await b.services.registry.put("hermit", read_policy=ReadPolicy.ISOLATED)
    await b.services.update_recipients()
    await a.linked(b)
    feed = Feed(b.context, lambda: gardener, 0)
    heard = []

    async def follow() -> None:
        heard.extend(await feed.read(1))

    with trio.fail_after(60):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(follow)
            memory = await a.remember(writer, "the garden soil for roses is dry")
    assert [one.memory.id for one in heard] == [memory.id]
    assert await Feed(b.context, lambda: hermit, 0).read(1, 0.05) == []
    await a.forget(writer, memory.id)

    async def gone() -> bool:
        return not await b.has(memory.id)

    await until(gone, "b purged it")
    assert await Feed(b.context, lambda: gardener, 0).read(1, 0.05) == []

"""Snapshots, eviction and erasure work with a linked and with a flat hot graph."""

from __future__ import annotations

import pytest

from erasure import requests
from node.runtime.app import apply_config
from storage.model import ReadPolicy
from tests.support.erasure_nodes import agent as erased_agent
from tests.support.erasure_nodes import request
from tests.support.memory import World, config
from tests.support.numbered_notes import best, notes


@pytest.mark.slow
@pytest.mark.parametrize(("first", "second"), [("graph", "scan"), ("scan", "graph")])
async def test_either_index_serves_and_loads_the_snapshot_of_the_other(
    world: World, first: str, second: str
) -> None:
    async def check(index: str) -> None:
        assert world.graph._state.index.is_flat == (index == "scan")
        assert await best(world, ann, "word7") == (stored[7].content, True)
        assert await world.found(ann, stored[7].content, fast=True, limit=1) == {stored[7].id}

    apply_config(world.services, config(search={"index": first}))
    ann, bob = await world.agent("ann"), await world.agent("bob")
    stored, erased = await notes(world, ann), await world.store(bob, "a quagga")
    await check(first)
    vector = world.graph.vector(erased.id)
    await requests.erase(world.services.erasure, request(erased_agent(bob.id)))
    assert not world.graph.occupants([erased.id])
    assert not world.graph.dead_copies({erased.id: vector})
    await world.services.workers.snapshots.last_write()
    await world.restart(index=second)
    assert world.services.workers.snapshots.start.source == "snapshot"
    await world.services.workers.eviction.tick()
    await check(second)
    assert world.context.residency.evict([stored[7].id]) == 1
    await check(second)


async def test_one_memory_of_a_user_does_not_make_others_compare_every_row(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    await world.restart(exact_limit=1, index="graph")
    ann = await world.agent("ann", policy=ReadPolicy.SHARED)
    stored = await notes(world, ann)
    await world.store(ann.for_user("marta"), stored[7].content, user_id="marta")
    searched = []
    index = type(world.graph._state.index)
    nearest = index.nearest
    monkeypatch.setattr(index, "nearest", lambda *given: searched.append(1) or nearest(*given))
    assert await world.found(ann, stored[7].content, fast=True, limit=1) == {stored[7].id}
    assert searched == [1]

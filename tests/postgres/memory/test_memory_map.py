"""Maps of memories over HTTP."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest
import trio

from node.memory.forget import forget
from storage.model import ReadPolicy, id_text
from tests.support.commands import run
from tests.support.memory_calls import PLACE, drawn
from tests.support.services import Edge, edge, served

__all__ = ["edge", "served"]

pytestmark = pytest.mark.postgres


@pytest.mark.slow
async def test_a_map_is_computed_once_and_again_after_a_change(edge: Edge) -> None:
    world = edge.world
    alice, red = await world.agent("alice"), await world.project("red")
    texts = [f"note {number} about {'tea' if number % 2 else 'boats'}" for number in range(10)]
    stored = [await world.store(alice, text) for text in texts]
    shared = await world.store(alice, "a canary in the red project", project_id=red)
    own = {"params": {"agent_id": "alice"}}
    assert (await edge.get(PLACE, **own)).status_code == 202
    async with trio.open_nursery() as nursery:
        nursery.start_soon(edge.services.workers.maps.run)
        first = await drawn(edge, **own)
        assert (first["count"], first["total"], first["hasMore"]) == (11, 11, False)
        assert first["method"] in ("pca", "umap")
        assert {one["id"] for one in first["nodes"]} == {
            id_text(each.id) for each in [*stored, shared]
        }
        assert max(abs(one[axis]) for one in first["nodes"] for axis in "xy") == 210
        assert await drawn(edge, **own) == first

        world.pass_time(seconds=1)
        await world.store(alice, "one more")
        assert (await edge.get(PLACE, **own)).status_code == 202
        assert (await drawn(edge, **own))["count"] == 12

        world.pass_time(seconds=1)
        change = {"id": id_text(stored[0].id), "agent_id": "alice", "content": "a note on snow"}
        assert (await edge.post("/api/memory/modify", change)).is_success
        assert (await edge.get(PLACE, **own)).status_code == 202
        assert (await drawn(edge, **own))["count"] == 12

        await forget(world.context, alice, [shared.id])
        assert world.context.residency.maps.count([shared.id]) == 0
        assert (await edge.get(PLACE, **own)).status_code == 202
        assert "canary" not in str(await drawn(edge, **own))
        nursery.cancel_scope.cancel()
    assert (await edge.get(PLACE, params={"dimensions": "4"})).status_code == 400


@pytest.mark.slow
async def test_a_map_with_others_has_only_what_the_credential_may_read(edge: Edge) -> None:
    world = edge.world
    red = await world.project("red")
    await world.agent("ann", ReadPolicy.SHARED)
    await world.agent("rita", ReadPolicy.SHARED, project_id=red)
    await world.agent("loner", ReadPolicy.ISOLATED)
    bob = await world.agent("bob", ReadPolicy.SHARED)
    secret = {"agent_id": "bob", "content": "a secret", "visibility": "private"}
    assert (await edge.post("/api/memory/remember", secret)).is_success

    async def seen(agent: str, others: str = "true", **scope: str) -> list[tuple[str, str]]:
        token = edge.token("readonly", scope or {"agent": agent})
        found = await drawn(edge, params={"agent_id": agent, "others": others}, token=token)
        assert found["total"] == found["count"]
        return [(each["agent"], each["content"]) for each in found["nodes"]]

    async with trio.open_nursery() as nursery:
        nursery.start_soon(edge.services.workers.maps.run)
        assert await seen("ann") == []
        world.pass_time(seconds=1)
        note = await world.store(bob, "a note on tea")
        assert await seen("ann") == [("bob", "a note on tea")]
        assert await seen("ann", others="false") == []
        assert await seen("rita", project="red") == []
        assert await seen("loner") == []
        await forget(world.context, bob, [note.id])
        assert world.context.residency.maps.count([note.id]) == 0
        nursery.cancel_scope.cancel()


async def test_a_map_tells_nothing_of_memories_that_its_agent_cannot_read(edge: Edge) -> None:
    """Neither when they are written, nor how many there are after its rights have ended."""
    world = edge.world
    ann, bob = [await world.agent(name, ReadPolicy.SHARED) for name in ("ann", "bob")]
    rita = await world.agent("rita", ReadPolicy.SHARED, project_id=await world.project("red"))
    asked = {"agent_id": "ann", "others": "true"}
    token = edge.token("readonly", {"agent": "ann"})
    async with trio.open_nursery() as nursery:
        nursery.start_soon(edge.services.workers.maps.run)
        before = await drawn(edge, params=asked, token=token)
        nursery.cancel_scope.cancel()
    world.pass_time(seconds=1)
    await world.store(rita, "a note in another project", project_id=rita.project_id)
    secret = {"agent_id": bob.name, "content": "a secret", "visibility": "private"}
    assert (await edge.post("/api/memory/remember", secret)).is_success
    assert (await edge.get(PLACE, params=asked, token=token)).json() == before
    isolated = replace(ann, read_policy=ReadPolicy.ISOLATED)
    assert edge.services.workers.maps.find(isolated, 2, first_page=False, others=True) is None


@pytest.mark.slow
async def test_a_page_of_a_map_links_only_its_own_points(served: Edge) -> None:
    edge = served
    agent = edge.world.context.agents.resolve(None)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(edge.services.workers.maps.run)
        assert (await drawn(edge))["nodes"] == []
        edge.world.pass_time(seconds=1)
        for number in range(8):
            tags, weight = ("even",) if number % 2 == 0 else (), number / 8
            await edge.world.store(agent, f"note {number}", tags=tags, importance=weight)
        page = await drawn(edge, params={"limit": "3"})
        rest = await drawn(edge, params={"limit": "5", "offset": "3"})
        shown = await run(edge, "map")
        few = await run(edge, "map", "NOTE", "--tag", "even", "--importance-min", "0.2", "--json")
        one = await drawn(edge, params={"tags": "even", "importance_max": "0.6", "limit": "1"})
        none = await drawn(edge, params={"q": "100%"})
        nursery.cancel_scope.cancel()
    assert "note 7" in shown.output
    assert (page["count"], page["hasMore"], rest["count"], rest["hasMore"]) == (3, True, 5, False)
    assert all(number < 3 for pair in page["edges"] for number in pair)

    places = {each["id"]: (each["x"], each["y"]) for each in page["nodes"] + rest["nodes"]}
    found = json.loads(few.stdout)
    assert [each["content"] for each in found["nodes"]] == ["note 6", "note 4", "note 2"]
    assert all((each["x"], each["y"]) == places[each["id"]] for each in found["nodes"])
    assert {number for pair in found["edges"] for number in pair} <= {0, 1, 2}
    (node,) = one["nodes"]
    assert (node["content"], one["total"], one["hasMore"]) == ("note 4", 3, True)
    assert none["nodes"] == []

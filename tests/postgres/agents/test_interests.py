"""The interests in a node's profile: positions of agents first, then settled aggregates."""

from __future__ import annotations

import numpy as np
import pytest

from gossip.hooks import LocalInterests
from node.agents.interests import AgentInterests
from node.memory import forget as ending
from storage.model import MemoryKind, ProjectId, Visibility
from tests.postgres.workers.test_consolidation import many, topics, worker
from tests.support.memory import World


def source(world: World, k_min: int = 5) -> AgentInterests:
    agents, model = world.context.agents, world.context.embedder.model_id
    return AgentInterests(world.node, world.db, agents, model, lambda: k_min)


async def published(world: World, project: ProjectId, k_min: int = 5) -> LocalInterests:
    found = await source(world, k_min).for_profile(project)
    assert found is not None
    return found


@pytest.mark.slow
async def test_settled_aggregates_follow_the_positions(world: World) -> None:
    project = await world.project("team")
    agent = await world.agent("a1", project_id=project)
    await many(world, agent, project)
    await worker(world, agent).tick()
    assert (await published(world, project)).summaries == ()
    world.pass_time(hours=2)
    found = await published(world, project)
    assert len(found.agent_vectors) == 1
    kinds = [each.kind for each in found.summaries]
    assert kinds == sorted(kinds, key=[MemoryKind.L2, MemoryKind.L1].index)
    assert {MemoryKind.L2, MemoryKind.L1} == set(kinds)
    assert max(each.weight for each in found.summaries) == 1.0


async def test_a_dirty_aggregate_and_one_below_k_min_are_in_no_profile(world: World) -> None:
    project = await world.project("team")
    agent = await world.agent("a1", project_id=project)
    rows = await topics(world, agent, project)
    await worker(world, agent).tick()
    world.pass_time(hours=2)
    assert len((await published(world, project)).summaries) == 1
    assert (await published(world, project, k_min=1_000)).summaries == ()
    await ending.forget(world.context, agent, [rows[0][0].id])
    assert (await published(world, project)).summaries == ()


async def test_aggregates_of_memories_from_peers_are_no_interest(world: World) -> None:
    project = await world.project("team")
    agent = await world.agent("a1", project_id=project)
    await topics(world, agent, project)
    await world.change("UPDATE memories SET origin_node = decode(repeat('11', 16), 'hex')")
    await worker(world, agent).tick()
    world.pass_time(hours=2)
    assert (await published(world, project)).summaries == ()


async def test_private_memories_and_those_of_other_projects_do_not_shape_what_is_announced(
    world: World,
) -> None:
    project, other = await world.project("team"), await world.project("other")
    agent = await world.agent("a1", project_id=project)
    shown = ["roses and their garden soil", "the garden soil for roses"]
    hidden = [f"salary of person {n} in euro" for n in range(30)]
    for text in shown:
        await world.remember(agent, text, project_id=project)
    for text in hidden:
        await world.remember(agent, text, project_id=project, visibility=Visibility.PRIVATE)
    found = await published(world, project, k_min=2)
    ((_, vector),) = found.agent_vectors
    vectors = await world.context.embedder.embed([*shown, hidden[0]])
    assert np.allclose(vector, np.mean(vectors[:2], axis=0), atol=0.01)
    assert abs(float(vector @ vectors[2])) < 0.5
    assert len(await source(world).sample(project)) == 2
    assert (await published(world, project)).agent_vectors == ()
    assert (await published(world, other, k_min=1)).agent_vectors == ()
    await world.change(
        "UPDATE scopes SET closed_epoch = open_epoch, open_epoch = NULL WHERE kind = 'project'"
    )
    assert await source(world).for_profile(project) is None


async def test_a_new_agent_is_served_without_a_look_at_all_others(world: World) -> None:
    interests = source(world, k_min=1)
    first = await world.agent("first", description="roses")
    (before,) = await interests.for_delivery()
    await world.remember(first, "ships and cranes")
    await world.agent("second", description="bread")
    kept, _ = await interests.for_delivery(anew=False)
    assert kept.interests.raw == before.interests.raw
    moved, _ = await interests.for_delivery()
    assert moved.interests.raw != before.interests.raw

"""Memories around a few topics, and the worker that clusters them."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np
from numpy.typing import NDArray

from node.memory.writing.drafts import Draft
from node.memory.writing.remember import remember_batch
from node.memory.writing.writer import RememberResult
from node.workers.consolidation import Consolidation
from storage.model import AgentProfile, Memory, ProjectId, Visibility
from tests.support.memory import World

TOPICS = 4
PER_TOPIC = 12
K_MIN = 5


def worker(world: World, owner: AgentProfile, k_min: int = K_MIN) -> Consolidation:
    return Consolidation(
        world.node,
        world.db,
        world.context.clusters,
        world.context.embedder.model_id,
        owner=lambda: owner.id,
        k_min=lambda: k_min,
    )


def around(topic: int, number: int) -> NDArray[np.float32]:
    """A vector near the middle of its topic."""
    middle = np.random.default_rng(topic).standard_normal(64)
    noise = np.random.default_rng(1_000 * (topic + 1) + number).standard_normal(64)
    vector = middle / np.linalg.norm(middle) + 0.3 * noise / np.linalg.norm(noise)
    return (vector / np.linalg.norm(vector)).astype(np.float32)


async def topics(
    world: World,
    agent: AgentProfile,
    project_id: ProjectId | None = None,
    numbers: Sequence[int] = range(PER_TOPIC),
    visibility: Visibility = Visibility.GLOBAL,
) -> list[list[Memory]]:
    """Memories around some middles."""
    drafts = [
        Draft(
            content=f"{agent.name} note {number} of topic {topic}",
            agent_id=agent.id,
            vector=around(topic, number),
            project_id=project_id,
            visibility=visibility,
        )
        for topic in range(TOPICS)
        for number in numbers
    ]
    stored = []
    for done in await remember_batch(world.context, drafts):
        assert isinstance(done, RememberResult)
        stored.append(done.memory)
    return [stored[place : place + len(numbers)] for place in range(0, len(stored), len(numbers))]


async def many(world: World, agent: AgentProfile, project_id: ProjectId) -> list[Memory]:
    """Enough memories for several clusters."""
    rows = await topics(world, agent, project_id, range(80))
    return [memory for topic in rows for memory in topic]

"""Tables and messages that hold vectors work up to the largest dimension that can be configured."""

from __future__ import annotations

from functools import partial

import pytest

from erasure import requests
from node.embed.embedder import MAX_DIMENSION, make_model_id
from storage.model import Scope, ScopeKind
from tests.support.erasure_nodes import request
from tests.support.memory import FakeEmbedder
from tests.support.mesh import Town, until

pytestmark = pytest.mark.slow


class WidestEmbedder(FakeEmbedder):
    dimension = MAX_DIMENSION
    model_id = make_model_id("m" * 128, MAX_DIMENSION, "0" * 16)


async def test_memories_are_shared_clustered_and_erased_at_the_largest_dimension(
    town: Town,
) -> None:
    a, b = [await town.node(name, embedder=WidestEmbedder()) for name in "ab"]
    project = await town.join("p", a, b)
    leaving, staying = [await a.agent(name, name, project) for name in ("leaving", "staying")]
    topics = ["roses", "boats", "bread", "chess", "tides", "maps"]
    for topic in topics:
        await b.agent(topic, topic, project)
    await a.linked(b)

    shared = [await a.remember(leaving, f"{topic} {topic} today") for topic in topics]
    for memory in shared:
        await until(partial(b.has, memory.id), "every agent's interest is known to the peer")

    for agent in (leaving, staying):
        await a.remember_many(agent, [f"{agent.name} note {n}" for n in range(20)])
    await a.services.workers.consolidation.tick()
    assert await a.value("SELECT count(*) FROM clusters WHERE NOT dirty") > 0

    done = await requests.erase(a.services.erasure, request(Scope(ScopeKind.AGENT, leaving.id)))
    assert done.certificate is not None
    assert await a.value("SELECT count(*) FROM clusters WHERE dirty") == 0
    assert len(await a.live()) == 20

"""A new memory is found even if it leaves RAM before the cold index has read it."""

import pytest

from node.contexts.history.rows import CandidateReader
from node.contexts.tables import Tables
from node.search.finder import Finder
from node.search.query import RecallQuery
from node.search.recall import recall
from storage.filters import NO_FILTERS


@pytest.fixture(params=["first eviction", "later eviction"])
async def agent_and_memory(request, world, monkeypatch):
    """The memory is evicted as soon as a search has chosen its indexes."""
    residency = world.context.residency
    agent = await world.agent("a1")
    old = await world.store(agent, "the ferry leaves at noon")
    if request.param == "later eviction":
        residency.evict([old.id])
    await world.context.cold.tick()
    new = await world.store(agent, "the kettle is blue", pinned=True)
    use_index = Finder.use_index

    async def use_index_and_evict(*args, **kwargs):
        is_usable = await use_index(*args, **kwargs)
        residency.evict([new.id])
        return is_usable

    monkeypatch.setattr(Finder, "use_index", use_index_and_evict)
    return agent, new


@pytest.mark.parametrize("fast", [False, True])
async def test_a_recall_finds_it(world, agent_and_memory, fast):
    agent, new = agent_and_memory
    found = await recall(world.searching, RecallQuery(query=new.content, agent=agent, fast=fast))
    assert [(hit.memory.id, hit.tier) for hit in found.hits[:1]] == [(new.id, "cold")]
    assert found.degraded == ()


async def test_it_is_a_candidate_for_a_context(world, agent_and_memory):
    agent, new = agent_and_memory
    viewer = world.context.agents.viewer(agent)
    reader = CandidateReader(Tables(world.searching, viewer, NO_FILTERS, [], []))
    candidates = await reader.read_columns()
    assert list(candidates.columns.memories) == [new.id]

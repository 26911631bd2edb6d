"""Notes with a word of their own each, and the best hit of a recall among them."""

from __future__ import annotations

from node.memory.writing import writer
from node.memory.writing.drafts import Draft
from node.memory.writing.remember import remember_batch
from storage.model import AgentProfile, Memory
from tests.support.memory import World


async def notes(world: World, agent: AgentProfile, count: int = 30) -> list[Memory]:
    drafts = [Draft(f"note word{n} about topic{n % 4}", agent.id) for n in range(count)]
    done = await remember_batch(world.context, drafts)
    return [each.memory for each in done if isinstance(each, writer.RememberResult)]


async def best(world: World, agent: AgentProfile, query: str) -> tuple[str, bool]:
    """The text of the first hit of a complete answer, and whether the cold index was searched."""
    answer = await world.recall(agent, query)
    assert answer.degraded == ()
    return answer.hits[0].memory.content, "text" not in [each.name for each in answer.stages]

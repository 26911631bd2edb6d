"""A legal hold keeps the memory with the description of an agent."""

from __future__ import annotations

import pytest

from erasure import legal_holds
from node.memory.agent_removal import remove_agent
from storage.model import Scope, ScopeKind
from storage.rows.privacy.holds import HoldFacts
from tests.support.memory import World

pytestmark = pytest.mark.postgres

FACTS = HoldFacts(ground="gdpr-17-3-e", placed_by="file 1", review_at=None)
TEXTS = "SELECT content, deleted_at IS NOT NULL FROM memories ORDER BY content"


@pytest.mark.parametrize("end", ["replaced", "removed"])
@pytest.mark.slow
async def test_a_held_description_stays_hidden_until_the_release(world: World, end: str) -> None:
    ann = await world.agent("ann", description="harbours")
    hold = await legal_holds.place(world.services.erasure, Scope(ScopeKind.AGENT, ann.id), FACTS)

    if end == "replaced":
        await world.agent("ann", description="roses")
    else:
        await remove_agent(world.context, ann, purge=True)

    current = [("roses", False)] if end == "replaced" else []
    assert await world.rows(TEXTS) == [("harbours", True), *current]
    await legal_holds.release(world.services.erasure, hold.hold_id, bytes(32))
    world.pass_time(days=31)
    await world.retention().sweep()
    assert await world.rows(TEXTS) == current


@pytest.mark.parametrize("new", ["roses", ""])
async def test_a_description_without_a_hold_leaves_rows_and_hot_graph(
    world: World, new: str
) -> None:
    await world.agent("ann", description="harbours")
    await world.restart()
    assert [each.content for each in world.graph.residents()] == ["harbours"]

    await world.agent("ann", description=new)

    assert await world.rows(TEXTS) == ([(new, False)] if new else [])
    assert "harbours" not in [each.content for each in world.graph.residents()]

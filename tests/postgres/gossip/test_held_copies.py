"""A legal hold keeps the copies of a node from deletions that no tombstone asks for."""

from __future__ import annotations

from datetime import timedelta
from functools import partial

import pytest

from erasure import legal_holds
from node.memory.modify import Changes, modify
from storage.errors import Conflict
from storage.identity import clock
from storage.model import AgentProfile, Memory, ReadPolicy, Visibility
from storage.rows.privacy.holds import HoldFacts
from tests.support.mesh import MeshNode, Town, until
from tests.support.mesh_copies import ROSES, WORDS, has_all, has_none
from tests.support.moved_agents import adopted, moved
from tests.support.tables import tables_with
from tests.support.text_facts import TEXT, derive_facts

pytestmark = pytest.mark.slow

FACTS = HoldFacts(ground="gdpr-17-3-e", placed_by="file 1", review_at=None)
TEXTS = "SELECT array_agg(content) FROM memories WHERE kind = 'cell'"


async def copied(town: Town, a: MeshNode, b: MeshNode) -> tuple[AgentProfile, Memory, Memory]:
    """An agent of `b` and two of its memories with copies on `a`, where the first is held."""
    project = await town.join("p", a, b)
    await a.agent("ann", ROSES, project, ReadPolicy.SHARED)
    bob = await b.agent("bob", ROSES, project, ReadPolicy.SHARED)
    await a.linked(b)
    held, other = [await b.remember(bob, f"{WORDS} {n}") for n in range(2)]
    await until(partial(has_all, a, held, other), "a has copies")
    await legal_holds.place(a.services.erasure, [held.id], FACTS)
    return bob, held, other


async def test_a_held_copy_outlives_the_move_of_a_newer_text_and_a_revocation(town: Town) -> None:
    a, b = [await town.node(name) for name in "ab"]
    bob, held, other = await copied(town, a, b)
    await modify(b.context, bob, held.id, Changes(content=f"{WORDS}, no more"))
    with pytest.raises(Conflict, match="under a hold"):
        await adopted(a, await moved(b, bob, a))
    await a.projects.revoke("p", b.id.hex())
    await until(partial(has_none, a, other), "a deletes the other copy")
    assert await a.value(TEXTS) == [held.content]
    assert (await a.live(), held.id in a.context.residency.graph) == (set(), False)


async def test_a_held_copy_outlives_the_repair_of_a_clock(
    town: Town, monkeypatch: pytest.MonkeyPatch
) -> None:
    a, b = [await town.node(name, started=False) for name in "ab"]
    for node in (a, b):
        node.skew = timedelta(days=3)
        await node.start()
    _, held, _ = await copied(town, a, b)
    for node in (a, b):
        await node.stop()
    a.skew = timedelta()
    monkeypatch.setattr(clock, "largest_error_ms", lambda: 5)
    await a.start()
    assert await a.value(TEXTS) == [held.content]
    for table in ("memories", "diffs"):
        assert await a.value(f"SELECT count(*) FROM {table} WHERE hlc >= {held.hlc}") == 0


async def arrived(agent: AgentProfile, old: MeshNode, new: MeshNode) -> None:
    """Move an agent, and wait until its old home has deleted the key."""

    async def has_no_key() -> bool:
        return old.local.keys.moving_agent_key(agent.id) is None

    await adopted(new, await moved(old, agent, new))
    await until(has_no_key, "the old home follows the card")


@pytest.mark.parametrize("then", ["stays away", "returns"])
async def test_a_held_private_memory_of_a_moved_agent_is_hidden_at_the_old_home(
    town: Town, then: str
) -> None:
    a, b = [await town.node(name) for name in "ab"]
    ann = await a.agent("ann", ROSES, await town.join("p", a, b))
    await a.linked(b)
    held = await a.remember(ann, TEXT, visibility=Visibility.PRIVATE)
    await derive_facts(a, ann, held)
    hold = await legal_holds.place(a.services.erasure, [held.id], FACTS)

    await arrived(ann, a, b)

    assert TEXT in await a.value(TEXTS)
    assert held.id not in await a.live()
    assert held.id not in a.context.residency.graph
    await legal_holds.release(a.services.erasure, hold.hold_id, bytes(32))
    if then == "returns":
        await arrived(ann, b, a)
        assert held.id in await a.live()
        assert held.id in a.context.residency.graph
        await a.forget(ann, held.id)
    else:
        await a.change("UPDATE memories SET deleted_at = deleted_at - interval '31 days'")
        await a.services.workers.retention.sweep()
    assert not await a.has(held.id)
    assert await tables_with(a, "she moved") == []

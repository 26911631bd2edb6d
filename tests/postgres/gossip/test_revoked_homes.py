"""Agents whose home was removed: what was deleted there stays deleted, whoever was away."""

from __future__ import annotations

import json
from functools import partial

import pytest

from erasure import driver, notices, requests
from erasure.requests import EraseRequest
from storage.model import AgentProfile, Memory, ProjectId, Scope, ScopeKind, Visibility
from tests.support.memory import lit
from tests.support.mesh import MeshNode, Town, until
from tests.support.mesh_copies import has_all, has_none
from tests.support.moved_agents import adopted, moved

pytestmark = pytest.mark.slow

ROSES = "roses garden soil"
WORDS = "the garden soil for roses is dry"


async def _town(town: Town) -> tuple[list[MeshNode], ProjectId, AgentProfile, list[Memory]]:
    """Four nodes with two memories of an agent of the first, which then moves to the second.

    The last one is away since before the move.
    """
    a, b, c, d = nodes = [await town.node(name) for name in "abcd"]
    project = await town.join("p", *nodes)
    writer = await a.agent("writer", ROSES, project)
    for node in nodes:
        await node.agent("gardener", ROSES, project)
    await a.linked(b, c, d)
    await b.linked(c, d)
    await c.linked(d)
    told = [await a.remember(writer, WORDS), await a.remember(writer, f"{WORDS} again")]
    for node in (b, c, d):
        await until(partial(has_all, node, *told), f"{node.name} has both")
    for node in (a, c):
        await until(partial(_has_read_all, node, d, project), f"{node.name} is in step with d")
    await d.stop()
    await adopted(b, await moved(a, writer, b))
    for node in (a, c):
        await until(partial(_lives_at, node, writer, b), f"{node.name} knows the new home")
    return nodes, project, writer, told


async def _has_read_all(node: MeshNode, peer: MeshNode, project: ProjectId) -> bool:
    """Whether only another comparison would show what the peer holds now."""
    mark = await node.value(f"SELECT max(diffs_seq) FROM sync_marks WHERE peer_id = {lit(peer.id)}")
    is_compared = node.mesh.diff_repair.exchanges[peer.id, project].comparisons.is_checked
    return is_compared and mark == await peer.value("SELECT max(seq) FROM diffs")


async def _lives_at(node: MeshNode, agent: AgentProfile, home: MeshNode) -> bool:
    return [card.home_node for card in node.access.current.cards_of(agent.id)] == [home.id]


async def _settled(back: MeshNode, *others: MeshNode) -> None:
    """The node has returned, and a memory of each node reaches it and the others."""
    await back.start()
    nodes = (back, *others)
    for node in nodes:
        gardener = node.services.agents.resolve("gardener")
        marker = await node.remember(gardener, f"{WORDS}, says {node.name}")
        for each in nodes:
            await until(partial(has_all, each, marker), f"{each.name} hears {node.name}")


@pytest.mark.parametrize("end", ["forget", "erase"])
async def test_what_a_removed_home_deleted_does_not_return_with_a_node_that_was_away(
    town: Town, end: str
) -> None:
    (a, b, c, d), _, writer, told = await _town(town)
    if end == "forget":
        await b.forget(writer, told[0].id)
    else:
        for node in (a, c):
            await node.tasks.start(driver.run, node.mesh.replica.erasure)
        scope = Scope(ScopeKind.AGENT, writer.id)
        request = EraseRequest(scope=scope, basis="contract", request_id="r", requester=None)
        await requests.erase(b.mesh.replica.erasure, request)
    for node in (a, c):
        await until(partial(has_none, node, told[0]), f"{node.name} deletes it")
    await a.projects.revoke("p", b.id.hex())
    for node in (a, c):
        await until(partial(has_none, node, *told), f"{node.name} deletes what b was the home of")
    await b.stop()

    await _settled(d, a, c)
    if end == "erase":
        await until(partial(_replayed, d), "the fence is there, though its node cannot send it")
    for node in (a, c, d):
        await until(partial(has_none, node, *told), f"it is not on {node.name}")


async def _replayed(node: MeshNode) -> bool:
    """What a node does each hour."""
    return await notices.replay_fences(node.mesh.replica.erasure) > 0


async def test_an_agent_adopted_after_its_home_was_removed_stays_without_what_it_forgot(
    town: Town,
) -> None:
    (a, b, c, d), _, writer, (forgotten, kept) = await _town(town)
    key = b.local.keys.agent(writer.id)
    assert key is not None
    await b.forget(writer, forgotten.id)
    for node in (a, c):
        await until(partial(has_none, node, forgotten), f"{node.name} forgets")
    await a.projects.revoke("p", b.id.hex())
    await until(partial(has_none, c, kept), "c knows of it")
    await b.stop()
    material = json.dumps({"key": key.private_bytes_raw().hex(), "name": "writer"}).encode()
    assert await adopted(c, [material]) is not None
    await until(partial(_lives_at, a, writer, c), "a knows the new home")

    await _settled(d, a, c)
    for node in (a, c, d):
        await until(partial(has_all, node, kept), f"what d had kept is on {node.name}")
        await until(partial(has_none, node, forgotten), f"what was forgotten is not on {node.name}")


async def test_a_lost_home_that_returns_after_its_successor_was_removed_keeps_what_only_it_has(
    town: Town,
) -> None:
    c, a, b = [await town.node(name) for name in "cab"]
    project = await town.join("p", c, a, b)
    writer = await a.agent("writer", ROSES, project)
    for node in (b, c):
        await node.agent("gardener", ROSES, project)
    await c.linked(a, b)
    await a.linked(b)
    shared = await a.remember(writer, WORDS)
    secret = await a.remember(writer, "below the roses", visibility=Visibility.PRIVATE)
    for node in (b, c):
        await until(partial(has_all, node, shared), f"{node.name} has it")
    key = a.local.keys.agent(writer.id)
    assert key is not None
    await a.stop()
    material = json.dumps({"key": key.private_bytes_raw().hex(), "name": "writer"}).encode()
    taken = await adopted(b, [material])
    assert taken is not None
    await until(partial(_lives_at, c, writer, b), "c knows the new home")
    await b.forget(taken, shared.id)
    await until(partial(has_none, c, shared), "c forgets")
    await c.projects.revoke("p", b.id.hex())
    await b.stop()

    await a.start()
    await until(partial(has_none, a, shared), "a forgets, too")
    assert await a.has(secret.id)
    await adopted(c, await moved(a, writer, c))
    assert await c.has(secret.id)
    assert not await c.has(shared.id)

"""Erased agents do not return through peers; an erasure waits for all recipients."""

from __future__ import annotations

import pytest
import trio

from erasure import driver, issue, requests
from erasure.requests import EraseRequest
from gossip.wire.messages import Cards
from node.api.results import as_json
from node.memory import forget as ending
from node.privacy.operations.results import erasure_info
from storage.model import AgentProfile, Memory, ProjectId, Scope, ScopeKind, selection_of
from storage.rows.mesh import registry
from tests.support.erasure_nodes import counts
from tests.support.mesh import MeshNode, Town, until

pytestmark = pytest.mark.slow

ROSES = "roses garden soil"


async def _erase(node: MeshNode, agent: AgentProfile) -> str:
    request = EraseRequest(
        scope=Scope(ScopeKind.AGENT, agent.id), basis="contract", request_id="r-1", requester=None
    )
    return (await requests.erase(node.mesh.replica.erasure, request)).erasure_id


async def test_the_card_of_an_erased_agent_does_not_come_back(town: Town) -> None:
    a, b = [await town.node(name) for name in "ab"]
    project = await town.join("p", a, b)
    writer = await a.agent("writer", ROSES, project)
    await a.linked(b)
    card = await a.mesh.replica.db.read(registry.card, writer.id, project)
    assert card is not None
    await _erase(a, writer)
    assert await a.mesh.replica.db.read(registry.card, writer.id, project) is None

    await a.mesh.cards.take(a.mesh.links.live(b.id)[0], Cards((card.wire,)))

    assert await a.mesh.replica.db.read(registry.card, writer.id, project) is None


async def test_an_erasure_waits_for_every_member_until_it_is_revoked(town: Town) -> None:
    a, b, c = [await town.node(name) for name in "abc"]
    project = await town.join("p", a, b, c)
    await a.linked(b, c)
    await b.linked(c)
    for node in (b, c):
        await node.tasks.start(driver.run, node.mesh.replica.erasure)
    await _erase_a_selected_memory(project, a, b, c)

    writer = await a.agent("writer", ROSES, project)
    await c.stop()
    erasure_id = await _erase(a, writer)

    async def waiting_for() -> list[str]:
        status = as_json(erasure_info(await requests.status(a.mesh.replica.erasure, erasure_id)))
        return [each["node_id"] for each in status["recipients"] if each["status"] == "pending"]

    async def only_c() -> bool:
        return await waiting_for() == [c.id.hex()]

    await until(only_c, "b has answered")
    await a.projects.revoke("p", c.id.hex())
    status = as_json(erasure_info(await requests.status(a.mesh.replica.erasure, erasure_id)))
    assert status["state"] == "closed"
    assert await waiting_for() == []


async def test_a_revocation_waits_for_a_closure_that_began_in_the_background(town, monkeypatch):
    a, b = [await town.node(name) for name in "ab"]
    project = await town.join("p", a, b)
    writer = await a.agent("writer", ROSES, project)
    await a.linked(b)
    await b.stop()
    erasure_id = await _erase(a, writer)
    is_closing = trio.Event()
    close_if_due = issue.close_if_due
    purge_homeless = a.mesh.cards.purge_homeless

    async def close_slowly(ctx, erasure_id):
        is_closing.set()
        await trio.sleep(0.5)
        return await close_if_due(ctx, erasure_id)

    async def let_the_background_task_overtake():
        with trio.fail_after(60):
            await is_closing.wait()
        await purge_homeless()

    monkeypatch.setattr(issue, "close_if_due", close_slowly)
    monkeypatch.setattr(a.mesh.cards, "purge_homeless", let_the_background_task_overtake)

    await a.projects.revoke("p", b.id.hex())

    status = await requests.status(a.mesh.replica.erasure, erasure_id)
    assert status.state == "closed"


async def _erase_a_selected_memory(
    project: ProjectId, a: MeshNode, b: MeshNode, c: MeshNode
) -> None:
    """The node that created the project ends a memory of another one at all three."""
    author = await b.agent("author", ROSES, project)
    for node, name in ((a, "gardener"), (c, "florist")):
        await node.agent(name, ROSES, project)
    about = await b.remember(author, "ann waters the roses in the garden soil")
    other = await b.remember(author, "the garden soil for roses is dry")

    async def everywhere(*memories: Memory) -> bool:
        wanted = {each.id for each in memories}
        return [await node.live() for node in (a, b, c)] == [wanted] * 3

    await until(lambda: everywhere(about, other), "all have both")
    ids = (about.id,)
    request = EraseRequest(selection_of(ids), "contract", "r-0", memories=ids)
    erasure_id = (await requests.erase(a.mesh.replica.erasure, request)).erasure_id

    async def answered() -> bool:
        return (await requests.status(a.mesh.replica.erasure, erasure_id)).state == "closed"

    await until(answered, "both have answered")
    assert await everywhere(other)
    status = await requests.status(a.mesh.replica.erasure, erasure_id)
    assert sorted(status.recipients) == sorted([(b.id, "acked"), (c.id, "acked")])


async def test_an_erasure_removes_what_refuses_older_versions(town: Town) -> None:
    """A withdrawal has the ids of memory and agent; the fence refuses old copies afterwards."""
    a, b = [await town.node(name) for name in "ab"]
    project = await town.join("p", a, b)
    writer = await a.agent("writer", "anything at all", project)
    await b.agent("gardener", ROSES, project)
    await a.linked(b)
    memory = await a.remember(writer, "the garden soil for roses is dry")
    await ending.soft_delete(a.context, writer, [memory.id])

    async def withdrawn(count: int) -> bool:
        rows = "SELECT count(*) FROM withdrawals"
        return [await node.value(rows) for node in (a, b)] == [count, count]

    await until(lambda: withdrawn(1), "both refuse the memory")
    async with trio.open_nursery() as nursery:
        await nursery.start(driver.run, b.mesh.replica.erasure)
        erasure_id = await _erase(a, writer)
        await until(lambda: withdrawn(0), "nothing of it is left")
        nursery.cancel_scope.cancel()
    status = await requests.status(a.mesh.replica.erasure, erasure_id)
    assert counts(status.certificate)["pg.withdrawals"] == 1

"""Recalls over the mesh at each door of one node; see tests/postgres/gossip for what is found."""

from __future__ import annotations

import pytest

from gossip.questions.ask_driver import Asker, MeshAnswer
from gossip.questions.remote_hits import MeshQuestion
from node.agentport import listener
from node.search.mesh.recall import NOT_READABLE, recall_mesh
from node.search.query import RecallQuery
from storage.model import AgentProfile, ReadPolicy, parse_id
from tests.support.commands import done, run
from tests.support.credentials import CREDENTIALS, MEMORIES, answers, harbour, memories, say
from tests.support.mcp_calls import tool
from tests.support.memory import World, world
from tests.support.port import Port, call, port
from tests.support.services import Edge, edge, served

__all__ = ["edge", "port", "served", "world"]

pytestmark = pytest.mark.postgres


async def test_every_door_takes_a_reach_and_says_who_was_asked(served: Edge, port: Port) -> None:
    await done(served, "remember", "Alice likes green tea")
    body = {"query": "green tea", "reach": "mesh"}
    posted = (await served.post("/api/memory/recall", body)).json()
    assert posted["results"][0]["home"] == served.services.local.node_id.hex()
    assert posted["results"][0]["verified"] is True
    assert posted["mesh"] == {
        "members": 0,
        "asked": 0,
        "answered": 0,
        "unreachable": 0,
        "late": [],
        "nodes": [],
        "partial": False,
        "reason": NOT_READABLE,
    }
    got = (await served.get("/api/memory/search?q=green+tea&reach=mesh")).json()
    printed = await done(served, "recall", "green tea", "--reach", "mesh")
    called = await tool(served, "recall", body)
    assert [got["mesh"], printed["mesh"], called["mesh"]] == [posted["mesh"]] * 3
    async with port.client() as client:
        answer = await client.recall("green tea", reach="mesh")
        assert answer.mesh is not None
        assert (answer.mesh.reason, answer.mesh.asked, len(answer.mesh.sources)) == (
            NOT_READABLE,
            (),
            1,
        )
        assert (await client.recall("green tea")).mesh is None
    shown = await run(served, "recall", "green tea", "--reach", "mesh")
    assert f"no other node was asked: {NOT_READABLE}" in shown.stdout


async def test_the_configured_reach_is_that_of_recalls_without_one(edge: Edge) -> None:
    await edge.post("/api/memory/remember", {"content": "Alice likes green tea"})
    edge.world.configure(reach="mesh")
    by_default = (await edge.post("/api/memory/recall", {"query": "green tea"})).json()
    local = (await edge.post("/api/memory/recall", {"query": "tea", "reach": "local"})).json()
    fast = (await edge.post("/api/memory/recall", {"query": "tea", "fast": True})).json()
    assert ["mesh" in each for each in (by_default, local, fast)] == [True, False, False]
    both = await edge.post("/api/memory/recall", {"query": "x", "fast": True, "reach": "mesh"})
    assert (both.status_code, both.json()["error"]) == (400, "fast and reach cannot be combined")


async def test_an_agent_reaches_no_further_over_the_mesh(world: World) -> None:
    """Members are asked only for an agent that reads memories of others in its project."""
    project = await world.project("p")
    agents = [
        await world.agent("isolated", project_id=project),
        await world.agent("grouped", ReadPolicy.GROUP, policy_group="g", project_id=project),
        await world.agent("apart", ReadPolicy.SHARED),
        await world.agent("shared", ReadPolicy.SHARED, project_id=project),
    ]

    async def is_asked_for(agent: AgentProfile) -> bool:
        query = RecallQuery(query="tea", agent=agent)
        found = await recall_mesh(world.searching, world.services.mesh, query, auto=False)
        assert found.mesh is not None
        return found.mesh.reason != NOT_READABLE

    assert [await is_asked_for(each) for each in agents] == [False, False, False, True]


async def test_a_token_reaches_no_further_over_the_mesh(
    port: Port, monkeypatch: pytest.MonkeyPatch
) -> None:
    """At each door: members are asked for its project, and of what they tell it sees the same."""
    asked: list[MeshQuestion] = []

    async def note(_: Asker, question: MeshQuestion, *__: object) -> MeshAnswer:
        asked.append(question)
        return MeshAnswer(0)

    monkeypatch.setattr(Asker, "ask", note)
    monkeypatch.setattr(listener, "_same_user", lambda _: False)
    edge = port.edge
    await harbour(edge)
    graph = edge.services.index.residency.graph
    ids = await memories(edge, "tea")
    told = {name: graph.get(parse_id(each, "id")) for name, each in ids.items()}
    for who, (scope, agent) in CREDENTIALS.items():
        token = edge.token("agent", scope, id=f"tok_{who}")
        seen = {name for name in told if answers(MEMORIES)[who, name] == "yes"}
        for reach in ("mesh", "auto"):
            body = {"query": "tea", "reach": reach}
            await edge.post("/api/memory/recall", body | {"agent_id": agent}, token=token)
            await tool(edge, "recall", body, place=f"/mcp?agent={agent}", token=token)
            await say(port, who, agent, call(1, "recall", **body))
        project = edge.services.projects.resolve("blue" if agent == "bob" else "red").project_id
        assert [question.project for question in asked] == [project] * 6, who
        for question in asked:
            assert {name for name, each in told.items() if each and question.accept(each)} == seen
        asked.clear()

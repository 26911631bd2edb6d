"""The examples of the client run as they are printed."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest
import trio

from ops.examples import (
    asyncio_crowd,
    concurrent,
    follower,
    langgraph_store,
    mcp_host,
    notes,
    other_agent,
)
from storage.model import ReadPolicy
from tests.support.port import Port, port
from tests.support.services import Edge, edge, served

__all__ = ["edge", "port", "served"]

pytestmark = pytest.mark.postgres

SHIPS = "ships on the sea"


async def test_notes_are_recalled(port: Port) -> None:
    found = await trio.to_thread.run_sync(notes.main, f"unix:{port.path}")
    assert found == [
        "The deploy runs on Fridays at noon",
        "The staging database is restored every night",
    ]


async def test_a_crowd_asks_at_once(port: Port) -> None:
    found = await concurrent.main(f"unix:{port.path}")
    assert found == {
        city: f"{city} lies at the {water}" for city, water in concurrent.CITIES.items()
    }


async def test_a_crowd_on_asyncio_asks_about_a_conversation(port: Port) -> None:
    found = await trio.to_thread.run_sync(asyncio.run, asyncio_crowd.main(f"unix:{port.path}"))
    assert found == [
        ("ann", "The ferry to Bergen leaves at seven"),
        ("bob", "The museum in Oslo is closed on Mondays"),
    ]


async def test_a_graph_finds_what_another_agent_remembered_and_keeps_the_answer(port: Port) -> None:
    world = port.edge.world
    project = await world.project("harbour")
    for name in ("ann", "bob"):
        await world.agent(name, ReadPolicy.SHARED, project_id=project)
    async with port.client("bob") as bob:
        await bob.remember("The ferry to Bergen leaves at seven")
    texts = await trio.to_thread.run_sync(langgraph_store.main, f"unix:{port.path}", "ann")
    question, answer = langgraph_store.QUESTION, "At seven, from the old quay."
    found = "The ferry to Bergen leaves at seven"
    assert texts == [question, "", found, answer, question, answer]


@pytest.mark.slow
async def test_a_host_of_a_model_finds_what_it_stored(served: Edge) -> None:
    root = str(Path(__file__).parents[3])
    text = await mcp_host.main(served.environment | {"PYTHONPATH": root})
    assert text.startswith("1. The garden gate sticks when it rains\n")


async def test_an_agent_of_another_maker_finds_what_it_stored(served: Edge) -> None:
    token = served.token("admin")
    found = await served.asyncio_thread.call(other_agent.main, served.url, token)
    assert found == "The old bridge is closed in May"


async def test_a_follower_gets_each_memory_once_across_its_restarts(
    port: Port, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    world = port.edge.world
    project = await world.project("harbour")
    ada = await world.agent("ada", ReadPolicy.SHARED, description=SHIPS, project_id=project)
    await world.agent("bob", ReadPolicy.SHARED, description=SHIPS, project_id=project)
    await world.context.registry.issue_cards(project)
    await world.update_recipients()
    for number in range(3):
        await world.store(ada, f"ships on the sea {number}", project_id=project)
    kept = tmp_path / "seq"
    for count in (2, 1):
        await follower.main("bob", kept, f"unix:{port.path}", count)
    assert capsys.readouterr().out.splitlines() == [f"ada: ships on the sea {n}" for n in range(3)]

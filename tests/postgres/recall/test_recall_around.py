"""Hits with their neighbours in a sequence."""

from __future__ import annotations

from typing import Any

import pytest

from storage.model import ReadPolicy
from tests.support.mcp_calls import tool
from tests.support.port import Port, port
from tests.support.services import Edge, edge

__all__ = ["edge", "port"]

pytestmark = pytest.mark.postgres

TURNS = ("good morning", "we have a dog now", "what is it called", "Rufus", "see you")
ASKED = TURNS[2]


async def say(edge: Edge, position: int, **fields: Any) -> str:
    turn = {"content": TURNS[position], "sequence": "talk", "position": position}
    answer = await edge.post("/api/memory/remember", turn | fields)
    return str(answer.raise_for_status().json()["id"])


async def around(edge: Edge, **fields: Any) -> list[str]:
    asked = {"q": ASKED, "limit": 1, "around": 1} | fields
    (hit,) = (await edge.get("/api/memory/search", params=asked)).json()["results"]
    return [each["content"] for each in hit.get("around", ())]


async def test_a_hit_brings_the_turns_before_and_after_it(port: Port) -> None:
    for position in (3, 0, 4, 2, 1):
        await say(port.edge, position)
    assert await around(port.edge, around=0) == []
    assert await around(port.edge, around=2) == [*TURNS[:2], *TURNS[3:]]
    async with port.client() as client:
        for fast in (False, True):
            (rows,) = (await client.recall(ASKED, limit=1, around=1, fast=fast)).around
            assert [row.content for row in rows] == [TURNS[1], TURNS[3]]
    (hit,) = (await tool(port.edge, "recall", {"query": ASKED, "limit": 1, "around": 1}))[
        "memories"
    ]
    assert (hit["before"], hit["after"]) == ([TURNS[1]], [TURNS[3]])


@pytest.mark.slow
@pytest.mark.parametrize(
    "other",
    [
        {"visibility": "private"},
        {"ttl_seconds": 60},
        {"scope": "user:eve"},
        {"agent_id": "bob"},
        {"sequence": "another talk"},
        {"content": "Rufus " * 3_000},
    ],
    ids=lambda other: next(iter(other)),
)
async def test_hidden_foreign_and_long_memories_are_no_neighbours(
    edge: Edge, other: dict[str, Any]
) -> None:
    await edge.world.agent("bob", ReadPolicy.SHARED)
    await say(edge, 1)
    await say(edge, 2)
    await say(edge, 3, **other)
    edge.world.pass_time(minutes=2)
    assert await around(edge, agent_id="bob") == [TURNS[1]]


async def test_a_deleted_turn_is_no_neighbour(edge: Edge) -> None:
    await say(edge, 2)
    (await edge.post("/api/memory/delete", {"ids": [await say(edge, 3)]})).raise_for_status()
    assert await around(edge) == []


async def test_turns_whose_rows_must_stay_are_no_neighbours(edge: Edge) -> None:
    restricted, forgotten, _, selected, _ = [await say(edge, each) for each in range(5)]
    for path, body in (
        ("restrictions", {"memories": [restricted]}),
        ("holds", {"memories": [forgotten], "ground": "law"}),
        ("memory/forget", {"id": forgotten}),
        ("erasures/selection", {"memories": [selected]}),
    ):
        (await edge.post(f"/api/{path}", body)).raise_for_status()
    assert await around(edge, around=3) == [TURNS[4]]

"""What the people of the project `team` do; each host has one agent with its own name."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Any

import asyncpg

from ops.network.hosts import Host
from storage.postgres.data_folder import DATABASE, ROLE
from storage.postgres.embedded import PORT

COOKING = "cooking recipes for dinner: roast, bake, chicken, garlic"
SHIPPING = "container ships, harbour cranes and freight"
RECIPES = [
    "Roast the chicken with garlic and lemon for dinner",
    "Bake the potatoes with garlic butter for dinner",
    "A recipe for chicken soup with roast vegetables",
    "Cooking tip: roast garlic before you bake the bread",
    "Dinner recipe: baked chicken with rice",
]


def add_agent(host: Host, interest: str) -> None:
    agent = {"name": host.name, "description": interest, "read_policy": "shared", "project": "team"}
    host.api.post("/api/agents", agent)


def remember(host: Host, contents: Sequence[str]) -> list[str]:
    return [each["id"] for each in host.api.remember_batch(host.name, "team", contents)]


def recall(host: Host, query: str, **options: Any) -> Any:
    return host.api.post("/api/memory/recall", {"agent_id": host.name, "query": query} | options)


def rows(host: Host, statement: str) -> list[Any]:
    """Run SQL in the database of a node."""

    folder = host.workspace / "memory" / "pg.sock"

    async def fetch() -> list[Any]:
        connection = await asyncpg.connect(
            host=str(folder), port=PORT, user=ROLE, database=DATABASE
        )
        try:
            return list(await connection.fetch(statement))
        finally:
            await connection.close()

    return asyncio.run(fetch())


def texts(host: Host) -> set[str]:
    """The texts in a node's database, hidden ones included."""
    return {row[0] for row in rows(host, "SELECT content FROM memories WHERE kind = 'cell'")}

"""Agents with equal interests, memories that they announce, and a watch over HTTP."""

from __future__ import annotations

from typing import Any

import httpx
import trio

from node.memory.delivery.feed import PAGE, Feed
from storage.model import AgentProfile, Memory, ProjectId, ReadPolicy
from tests.support.memory import World
from tests.support.services import Edge

SEA = "ships sail the sea past the harbour"


async def sailors(
    world: World, *names: str, policy: ReadPolicy = ReadPolicy.SHARED
) -> tuple[ProjectId, list[AgentProfile]]:
    """A project, and agents that care about the sea."""
    project_id = await world.project("harbour")
    agents = [
        await world.agent(
            name,
            policy,
            description="the sea, ships and the harbour",
            project_id=project_id,
        )
        for name in names
    ]
    await world.context.registry.issue_cards(project_id)
    await world.update_recipients()
    return project_id, agents


async def announce(world: World, agent: AgentProfile, project: ProjectId, text: str) -> Memory:
    return await world.store(agent, text, project_id=project)


async def read_all(feed: Feed) -> list[str]:
    """The texts of the deliveries that are waiting."""
    texts: list[str] = []
    while (page := await feed._page(feed._agent(), PAGE, PAGE))[1]:
        texts += [each.memory.content for each in page[0]]
    return texts


async def lines(served: Edge, count: int, headers: dict[str, str], **params: Any) -> list[str]:
    """The first lines of a watch that are not empty."""
    found: list[str] = []

    async def follow() -> None:
        async with (
            httpx.AsyncClient(
                verify=False, base_url=served.url, timeout=60, headers=served.admitted
            ) as client,
            client.stream("GET", "/api/memory/watch", params=params, headers=headers) as answer,
        ):
            assert answer.status_code == 200
            async for line in answer.aiter_lines():
                if line.strip():
                    found.append(line)
                if len(found) == count:
                    return

    await served.asyncio_thread.call(follow)
    return found


async def happened(event: trio.Event) -> None:
    """Set an event from the other loop, by `AsyncioThread.to_trio`."""
    event.set()

"""Credentials of every reach, and the agents, projects and memories that they are tried on."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from mnemesh.client.wire import messages
from storage.model import ReadPolicy, Visibility, id_text
from tests.support.port import Port
from tests.support.services import Edge

CREDENTIALS: Final[dict[str, tuple[str | Mapping[str, str], str]]] = {
    "all": ("all", "alice"),
    "alice": ({"agent": "alice"}, "alice"),
    "red": ({"project": "red"}, "alice"),
    "bob": ({"agent": "bob"}, "bob"),
}
"""The scope of each credential, and the agent that it acts for."""
MEMORIES: Final = """
        alice former amy bob missing
all     yes   yes    404 404 404
alice   yes   yes    404 404 404
red     yes   404    404 404 404
bob     404   404    404 yes 404
"""
"""Memories by their agent; alice wrote `former` when she belonged to blue."""
CODES: Final = {"forbidden": "403", "not_found": "404"}
"""The statuses of error codes on the agent port and of tools."""


def answers(table: str) -> dict[tuple[str, str], str]:
    """The answers of a table by credential and target."""
    head, *rows = [line.split() for line in table.strip().splitlines()]
    return {
        (who, target): answer
        for who, *found in rows
        for target, answer in zip(head, found, strict=True)
    }


async def harbour(edge: Edge) -> None:
    """The agents and projects, and limits that a test does not reach. Recalls ask the mesh."""
    world = edge.world
    world.configure(reach="mesh")
    red, blue = await world.project("red"), await world.project("blue")
    for name, project in (("alice", red), ("amy", red), ("bob", blue)):
        await world.agent(name, ReadPolicy.SHARED, project_id=project)
    limits = {name: {"max": 10_000} for name in ("forget", "modify", "batchForget", "admin")}
    limits["forceDelete"] = limits["erase"] = {"max": 10_000}
    edge.configure(auth={"mode": "team", "rate_limits": limits})


async def memories(edge: Edge, text: str) -> dict[str, str]:
    """Ids of new memories with this text, by the names of `MEMORIES`."""
    found = {"missing": id_text(bytes(16))}
    for name, agent, project, visibility in (
        ("alice", "alice", "red", "global"),
        ("former", "alice", "blue", "private"),
        ("amy", "amy", "red", "private"),
        ("bob", "bob", "blue", "global"),
    ):
        row = await edge.world.store(
            edge.services.agents.resolve(agent),
            f"{text}, {name}",
            project_id=edge.services.projects.resolve(project).project_id,
            visibility=Visibility(visibility),
        )
        found[name] = id_text(row.id)
    return found


async def say(
    port: Port, who: str, agent: str, request: messages.Invoke | None = None
) -> tuple[str, str]:
    """The answer to a hello for an agent, or to a request after it, and its text."""
    raw = await port.raw(hello=False)
    token = port.edge.token("agent", CREDENTIALS[who][0], id=f"tok_{who}")
    await raw.say(messages.Hello(messages.VERSION, agent, token))
    reply = await raw.hear()
    if request is not None:
        assert isinstance(reply, messages.Welcome)
        await raw.say(request)
        reply = await raw.hear()
    await raw.stream.aclose()
    return CODES.get(getattr(reply, "code", ""), "yes"), getattr(reply, "text", "")

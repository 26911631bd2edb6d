"""Names of agents, projects and tags at every entrance, and ids beside them."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest
import trio

from mnemesh.client import Refused
from storage.model import id_text
from tests.support.port import Port, port
from tests.support.services import Edge, edge

__all__ = ["edge", "port"]

pytestmark = pytest.mark.postgres

MISLEADING = ["a/b", "..", "a\nb", "bob\u202egnp", "0" * 32, " "]


@pytest.mark.slow
@pytest.mark.parametrize("name", MISLEADING)
@pytest.mark.parametrize("path", ["/api/agents", "/api/projects"])
async def test_a_misleading_name_is_refused(edge: Edge, path: str, name: str) -> None:
    before = len(edge.services.agents.all())
    answer = await edge.post(path, {"name": name})
    assert (answer.status_code, answer.json()["error"].split()[0]) == (400, "name")
    assert (len(edge.services.agents.all()), edge.services.projects.all()) == (before, [])


async def test_an_agent_has_one_name_in_any_case_and_composition(edge: Edge) -> None:
    made = (await edge.post("/api/agents", {"name": " Zoe\u0301 "})).json()
    again = await edge.post("/api/agents", {"name": "ZO\u00c9", "description": "tea"})
    assert (again.status_code, again.json()) == (200, made | {"description": "tea"})
    row = await edge.post("/api/memory/remember", {"content": "x", "agent_id": "zo\u00e9"})
    assert (row.status_code, row.json()["agent_id"]) == (200, "Zo\u00e9")


async def test_two_agents_made_at_once_do_not_share_a_name(edge: Edge) -> None:
    async with trio.open_nursery() as nursery:
        for name in ("Bob", "bob", "BOB"):
            nursery.start_soon(edge.post, "/api/agents", {"name": name, "description": "tea"})
    names = [agent.name.lower() for agent in edge.services.agents.all()]
    assert names.count("bob") == 1


async def test_a_project_has_one_name_in_any_case(edge: Edge) -> None:
    made = await edge.post("/api/projects", {"name": "Team"})
    assert (made.status_code, made.json()["name"]) == (201, "Team")
    assert (await edge.post("/api/projects", {"name": "team"})).status_code == 409
    await edge.post("/api/agents", {"name": "default", "project": "TEAM"})
    row = await edge.post("/api/memory/remember", {"content": "x", "project": "tEAM"})
    assert row.json()["project"] == "Team"


async def test_a_name_that_another_node_gave_a_second_project_names_neither(edge: Edge) -> None:
    """The founder of a joined project chooses its name."""
    first, second = [await edge.world.project(name) for name in ("team", "Team")]
    answer = await edge.post("/api/agents", {"name": "default", "project": "team"})
    assert (answer.status_code, answer.json()["error"]) == (
        409,
        "several projects have this name; specify the id: "
        + ", ".join(sorted([id_text(first), id_text(second)])),
    )
    await edge.post("/api/agents", {"name": "default", "project": id_text(first)})
    row = await edge.post("/api/memory/remember", {"content": "x", "project": id_text(first)})
    assert (row.status_code, row.json()["project"]) == (200, "team")
    edge.configure(auth={"mode": "team"})
    for scope in ({"project": id_text(first)}, {"agent": "default"}):
        body = {"content": f"{scope}", "project": "team", "agent_id": "default"}
        row = await edge.post("/api/memory/remember", body, token=edge.token("agent", scope))
        assert (row.status_code, row.json()["project"]) == (200, "team")


async def test_an_id_means_the_id_even_if_an_agent_is_called_so(edge: Edge, port: Port) -> None:
    """Such names exist in databases of earlier versions."""
    victim = await edge.world.agent("victim")
    impostor = await edge.world.agent("impostor")
    name = id_text(victim.id)
    edge.services.agents.put(replace(impostor, name=name))

    shown = (await edge.get(f"/api/agents/{name}")).json()
    row = (await edge.post("/api/memory/remember", {"content": "x", "agent_id": name})).json()
    scope = {"kind": "agent", "id": name}
    planned = await edge.post("/api/erasures", {"scope": scope, "dry_run": True})
    async with port.client(name) as client:
        await client.ping()
        acting = client.node and client.node.agent

    assert (shown["name"], row["agent_id"], acting) == ("victim", "victim", "victim")
    assert sum(planned.json()["plan"]["tiers"].values()) > 0
    assert await edge.world.value("SELECT count(DISTINCT agent_id) FROM memories") == 1


@pytest.mark.parametrize("tag", ["a\nb", "..", "x\x9b", " "])
async def test_a_misleading_tag_is_refused_over_http_and_the_port(
    edge: Edge, port: Port, tag: str
) -> None:
    body: dict[str, Any] = {"content": "x", "tags": [tag]}
    answer = await edge.post("/api/memory/remember", body)
    assert (answer.status_code, answer.json()["error"].split()[0]) == (400, "tags")
    async with port.client() as client:
        with pytest.raises(Refused, match=r"^tags "):
            await client.remember("x", tags=[tag])


async def test_a_tag_keeps_its_slashes_and_is_found_in_any_composition(edge: Edge) -> None:
    tags = ["caf\u00e9/menu", " cafe\u0301/menu ", "CAF\u00c9/menu"]
    row = (await edge.post("/api/memory/remember", {"content": "tea", "tags": tags})).json()
    assert row["tag_list"] == ["caf\u00e9/menu"]
    for tag in tags[:2]:
        body = {"query": "tea", "filters": {"tags": [tag]}}
        found = (await edge.post("/api/memory/recall", body)).json()["results"]
        assert [hit["id"] for hit in found] == [row["id"]]
    changed = await edge.post("/api/memory/modify", {"id": row["id"], "tags": ["a", "A", "b/c"]})
    assert changed.json()["tags"] == ["a", "b/c"]

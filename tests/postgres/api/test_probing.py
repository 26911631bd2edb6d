"""What callers cannot find out by trying, and imports that nobody else can spoil."""

from __future__ import annotations

import json
from typing import Any

import pytest

from mnemesh.client import Refused
from storage.model import id_text
from tests.support.port import Port, port
from tests.support.services import Edge, edge

__all__ = ["edge", "port"]

pytestmark = pytest.mark.slow


async def imported(edge: Edge, line: dict[str, Any], token: str | None = None) -> dict[str, Any]:
    """The result of an import of one line."""
    answer = await edge.request(
        "POST",
        "/api/memory/import",
        token=token,
        content=json.dumps(line).encode(),
        headers={"Content-Type": "application/x-ndjson"},
    )
    assert answer.status_code == 200, answer.text
    result: dict[str, Any] = answer.json()["results"][0]
    return result


async def test_an_officer_cannot_try_the_request_ids_of_others(edge: Edge) -> None:
    """A 409 would say that the id is in use."""
    for name in ("bob", "eve"):
        await edge.world.agent(name)
        await edge.post("/api/memory/remember", {"content": f"{name} likes tea", "agent_id": name})
    body = {"scope": {"kind": "agent", "id": "bob"}, "request_id": "ticket-4711"}
    assert (await edge.post("/api/erasures", body)).status_code == 202
    officer = edge.token("officer", {"agent": "eve"})
    body = {"scope": {"kind": "agent", "id": "eve"}, "request_id": "ticket-4711"}
    first = await edge.post("/api/erasures", body, token=officer)
    again = await edge.post("/api/erasures", body, token=officer)
    assert (first.status_code, again.status_code) == (202, 202)
    assert first.json()["erasure_id"] == again.json()["erasure_id"]


async def test_an_import_shows_a_project_token_no_memory_of_another_project(edge: Edge) -> None:
    """The agent was in another project before."""
    old, new = [await edge.world.project(name) for name in ("old", "new")]
    agent = await edge.world.agent("ann", project_id=old)
    secret = await edge.world.store(agent, "the code is 4711", project_id=old)
    await edge.world.agent("ann", project_id=new)
    token = edge.token("agent", {"project": "new"})
    line = {
        "id": id_text(secret.id),
        "agent_id": id_text(agent.id),
        "format": 1,
        "content": "probe",
    }
    first, again = [await imported(edge, line, token) for _ in range(2)]
    assert (first["deduped"], again["deduped"]) == (False, True)
    assert first["id"] != id_text(secret.id)


async def test_a_history_does_not_count_the_writes_of_others(edge: Edge) -> None:
    await edge.world.agent("ann")
    await edge.world.agent("bob")
    token = edge.token("agent", {"agent": "ann"})
    cursors = []
    for text in ("one", "two"):
        row = await edge.post("/api/memory/remember", {"content": text}, token=token)
        change = {"id": row.json()["id"], "pinned": True}
        assert (await edge.post("/api/memory/modify", change, token=token)).status_code == 200
        for number in range(3):
            body = {"content": f"{text} {number}", "agent_id": "bob"}
            await edge.post("/api/memory/remember", body)
        path = f"/api/memory/{row.json()['id']}/history"
        page = (await edge.get(path, params={"limit": "1"}, token=token)).json()
        cursors.append((page["nextCursor"], page["events"][0]["id"]))
        first, second = (await edge.get(path, token=token)).json()["events"]
        assert first["id"] < second["id"]
    assert cursors[0] == cursors[1]  # the clock stands still


async def test_epoch_0_of_an_exported_line_is_no_erased_one(edge: Edge) -> None:
    agent = await edge.world.agent("ann")
    line = {
        "id": "1" * 32,
        "agent_id": id_text(agent.id),
        "format": 1,
        "epochs": [0, 0],
        "content": "the harbour opens at dawn",
    }
    assert (await imported(edge, line))["status"] == 200


async def test_only_who_may_write_for_an_agent_can_take_the_id_of_an_exported_memory(
    edge: Edge,
) -> None:
    ann = await edge.world.agent("ann")
    await edge.world.agent("bob")
    line = {"id": "1" * 32, "agent_id": id_text(ann.id), "format": 1}
    bobs = edge.token("agent", {"agent": "bob"})
    adopted = line | {"content": "forged", "to_agent": "bob", "adopt": True}
    assert (await imported(edge, adopted, bobs))["status"] == 403
    assert (await imported(edge, adopted))["status"] == 200
    assert (await imported(edge, line | {"content": "forged"}, bobs))["status"] == 403
    assert not (await imported(edge, line | {"content": "real"}))["deduped"]
    assert (await imported(edge, line | {"content": "other"}))["deduped"]
    listed = (await edge.get("/api/memories", params={"agent_id": "ann"})).json()["memories"]
    assert [row["content"] for row in listed] == ["real"]


async def test_an_exported_line_does_not_tell_who_was_erased(edge: Edge) -> None:
    """Neither an agent nor a project, whatever the line asks for."""
    red = await edge.world.project("red")
    bob = await edge.world.agent("bob", project_id=red)
    eve = await edge.world.agent("eve")
    await edge.post("/api/memory/remember", {"content": "eve likes tea", "agent_id": "eve"})
    erased = {"scope": {"kind": "agent", "id": "eve"}}
    assert (await edge.post("/api/erasures", erased)).status_code == 202
    base = {"id": "1" * 32, "format": 1, "content": "probe", "epochs": [1, 0]}
    for scope in ({"agent": "bob"}, {"project": "red"}):
        token = edge.token("agent", scope)
        for more in ({}, {"to_agent": "bob"}, {"to_agent": "bob", "adopt": True}):
            lines = [base | more | {"agent_id": id_text(each)} for each in (eve.id, b"x" * 16)]
            gone, unknown = [await imported(edge, line, token) for line in lines]
            assert (gone["status"], gone) == (403, unknown)
    own = base | {"agent_id": id_text(bob.id), "project": id_text(red)}
    assert (await imported(edge, own, edge.token("agent", {"agent": "bob"})))["status"] == 200


async def test_a_character_that_cannot_be_stored_is_reported_under_the_name_of_its_field(
    port: Port,
) -> None:
    async with port.client() as client:
        for field in ("scope", "who", "source_type", "source_id", "idempotency_key"):
            with pytest.raises(Refused, match=f"^{field} contains a character"):
                await client.remember("text", **{field: "a\0b"})  # type: ignore[arg-type]


@pytest.mark.parametrize("scope", [{"agent": "ann"}, {"project": "red"}])
async def test_the_name_of_a_moved_agent_tells_others_nothing(
    edge: Edge, scope: dict[str, str]
) -> None:
    """Only who reaches all agents learns that one has another home now."""
    red = await edge.world.project("red")
    await edge.world.agent("ann", project_id=red)
    edge.services.agents.leave(await edge.world.agent("bob"))
    token = edge.token("agent", scope)
    for path in ("/api/memories?agent_id=", "/api/agents/"):
        moved, unknown = [await edge.get(path + name, token=token) for name in ("bob", "eve")]
        assert (moved.status_code, moved.json()) == (403, unknown.json())
        assert (await edge.get(f"{path}bob")).json()["code"] == "not_home"

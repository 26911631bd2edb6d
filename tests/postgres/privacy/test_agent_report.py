"""What a node says that it holds about an agent, and whose the erasures in its list are."""

from __future__ import annotations

import json
from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from erasure import driver
from erasure.offline.signed_json import Envelope
from erasure.settings import DAY_MS
from storage.model import ReadPolicy, Visibility
from tests.support.commands import run
from tests.support.memory import lit
from tests.support.services import Edge, edge, served

__all__ = ["edge", "served"]

pytestmark = pytest.mark.slow

PEER = bytes([7]) * 16


async def team(edge: Edge) -> None:
    """Ann and bob share a project; ann has a shared, a private and a deleted memory."""
    world = edge.world
    project = await world.project("team")
    ann = await world.agent("ann", project_id=project)
    await world.agent("bob", ReadPolicy.SHARED, project_id=project)
    await world.agent("eve", ReadPolicy.SHARED)
    shared = await world.store(ann, "soup with leek", project_id=project)
    world.pass_time(days=1)
    await world.store(ann, "the secret sauce", project_id=project, visibility=Visibility.PRIVATE)
    old = await world.store(ann, "cold coffee", project_id=project)
    await edge.post("/api/memory/delete", {"id": old.id.hex(), "agent_id": "ann"})
    await world.change(
        "INSERT INTO holders (memory_id, peer_id, project_id, agent_id, state) "
        f"VALUES ({lit(shared.id)}, {lit(PEER)}, {lit(project)}, {lit(ann.id)}, 'stored')"
    )
    await world.change(
        "INSERT INTO erasure_holds (memory_id, ground, placed_by) "
        f"VALUES ({lit(shared.id)}, 'gdpr-17-3-e', 'the office')"
    )


async def report(edge: Edge, name: str, **options: Any) -> Any:
    answer = await edge.get(f"/api/agents/{name}/report", **options)
    assert answer.status_code == 200, answer.text
    return answer.json()


async def test_the_report_counts_what_the_node_holds_about_an_agent(edge: Edge) -> None:
    await team(edge)
    found = await report(edge, "ann")
    assert {
        (one["visibility"], one["state"], one["project"]): one["count"] for one in found["memories"]
    } == {
        ("global", "live", "team"): 1,
        ("private", "live", "team"): 1,
        ("global", "deleted", "team"): 1,
    }
    assert found["since"] == min(each["oldest"] for each in found["memories"])
    assert found["readers"] == [{"agent": "ann", "memories": 2}, {"agent": "bob", "memories": 1}]
    assert [(one["node_id"], one["stored"]) for one in found["copies"]] == [(PEER.hex(), 1)]
    assert [(one["covers"], one["placed_by"]) for one in found["holds"]] == [
        ("memory", "the office")
    ]
    assert (found["records"]["pg.memories"], found["records"]["pg.agents"]) == (3, 1)
    kept = {one["category"]: (one["kept"], one["rule"]) for one in found["retention"]}
    assert kept["deleted memories"] == ("30d", "retention.soft_deleted_ttl")


async def test_the_report_has_no_text_of_a_memory(edge: Edge) -> None:
    await team(edge)
    text = json.dumps(await report(edge, "ann"))
    assert [word for word in ("soup", "leek", "secret", "sauce", "coffee") if word in text] == []


async def test_the_report_of_an_erased_agent_has_its_erasure_alone(edge: Edge) -> None:
    await edge.world.store(await edge.world.agent("bob"), "tea")
    erasure_id = await erase(edge, "bob")
    found = await report(edge, "bob")
    assert (found["state"], found["memories"], found["records"]) == ("erased", [], {})
    assert [(one["erasure_id"], one["pending"]) for one in found["erasures"]] == [
        (erasure_id, False)
    ]


async def test_the_report_of_an_erased_agent_counts_what_a_hold_keeps(served: Edge) -> None:
    await team(served)
    await erase(served, "ann")
    found = await report(served, "ann")
    assert [(one["state"], one["count"]) for one in found["memories"]] == [("deleted", 1)]
    assert [one["placed_by"] for one in found["holds"]] == ["the office"]
    assert "the office" in (await run(served, "agent", "report", "ann")).output


async def test_an_agent_that_no_table_has_is_not_found(edge: Edge) -> None:
    for name in ("nobody", "1" * 32):
        assert (await edge.get(f"/api/agents/{name}/report")).status_code == 404


async def test_the_page_is_readable_at_80_columns(served: Edge) -> None:
    await team(served)
    page = (await run(served, "agent", "report", "ann")).stdout
    assert max(map(len, page.splitlines())) <= 80
    for text in (
        "Memories: 3, from ",
        "1  in team, for itself only",
        "  ann (2)\n  bob (1)\n",
        f"  1 at node {PEER.hex()}",
        "by the office since",
        "retention.soft_deleted_ttl",
    ):
        assert text in page, page


async def erase(edge: Edge, name: str) -> str:
    body = {"scope": {"kind": "agent", "id": name}}
    erasure_id = str((await edge.post("/api/erasures", body)).json()["erasure_id"])
    await driver.drive(edge.services.erasure, erasure_id)
    return erasure_id


async def listed(edge: Edge) -> dict[str, str | None]:
    rows = (await edge.get("/api/erasures")).json()["erasures"]
    return {one["erasure_id"]: one["name"] for one in rows}


async def test_the_list_of_erasures_says_whose_they_are(edge: Edge) -> None:
    ids = {}
    for name in ("Lieselotte", "Wilhelmine"):
        await edge.world.store(await edge.world.agent(name), f"{name} likes tea")
        ids[await erase(edge, name)] = name
    assert await listed(edge) == ids
    for erasure_id, name in ids.items():
        assert (await edge.get(f"/api/erasures/{erasure_id}")).json()["name"] == name


async def test_the_name_is_in_no_document_and_not_readable_in_the_database(edge: Edge) -> None:
    await edge.world.store(await edge.world.agent("Lieselotte"), "tea")
    erasure_id = await erase(edge, "Lieselotte")
    envelope = (await edge.get(f"/api/erasures/{erasure_id}/certificate")).content
    payload = Envelope.from_bytes(envelope).payload
    tables = await edge.world.rows("SELECT tablename FROM pg_tables WHERE schemaname = 'public'")
    stored = payload.decode()
    for (table,) in tables:
        stored += str(await edge.world.value(f"SELECT string_agg(t::text, '') FROM {table} t"))
    assert [form for form in ("Lieselotte", b"Lieselotte".hex()) if form in stored] == []
    retained = {one["what"]: one["until"] for one in json.loads(payload)["predicate"]["retained"]}
    end = edge.world.now[0] + timedelta(days=365)
    assert retained["encrypted name"] == end.date().isoformat()


async def test_names_of_erased_agents_end_with_their_time(edge: Edge) -> None:
    await edge.world.store(await edge.world.agent("bob"), "tea")
    erasure_id = await erase(edge, "bob")
    edge.world.pass_time(days=364)
    assert (await edge.world.retention().sweep())["erasureNamesPurged"] == 0
    edge.world.pass_time(days=2)
    assert (await edge.world.retention().sweep())["erasureNamesPurged"] == 1
    assert await listed(edge) == {erasure_id: None}


async def test_no_name_is_stored_with_a_time_of_zero(edge: Edge) -> None:
    erasure = edge.services.erasure
    assert erasure.settings.keep_names_ms == 365 * DAY_MS
    erasure.settings = replace(erasure.settings, keep_names_ms=0)
    await edge.world.store(await edge.world.agent("bob"), "tea")
    erasure_id = await erase(edge, "bob")
    assert await listed(edge) == {erasure_id: None}
    assert await edge.world.value("SELECT count(sealed_name) FROM erasures") == 0

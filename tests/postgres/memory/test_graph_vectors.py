"""Worked examples of the knowledge graph: thresholds, rankings, counts and what retention keeps."""

from __future__ import annotations

from typing import Any

import pytest
import trio

from node.memory.forget import soft_delete
from tests.support.consolidation import worker
from tests.support.knowledge_calls import GRAPH, apply, read
from tests.support.memory import World
from tests.support.ontology import change, harbour, walked
from tests.support.services import Edge, edge

__all__ = ["edge"]

pytestmark = pytest.mark.slow


async def test_retention_counts_each_link_and_keeps_what_has_structure(world: World) -> None:
    ann = await world.agent("ann")
    for name in ("Once", "Thrice", "Often", "Shaped", "Unnamed"):
        await change(world, ann, "create_entity", name=f"{name}ton")
    await change(world, ann, "create_aspect", entity="Shapedton", aspect="size")
    for text in ("Thriceton Oftenton a", "Thriceton Oftenton b", "Oftenton c"):
        await world.store(ann, text)
    for texts, counts in (
        (["Onceton and Thriceton"], [2, 1, 1]),
        (["Oftenton d", "Oftenton e"], [2, 0, 2]),
        (["Shapedton"], [1, 0, 1]),
    ):
        await soft_delete(world.context, ann, [(await world.store(ann, one)).id for one in texts])
        world.pass_time(days=31)
        report = await world.retention().sweep()
        names = ("graphLinksPurged", "entitiesOrphaned", "softDeletedPurged")
        assert [report[name] for name in names] == counts, texts
    left = {row[0]: row[1] for row in await world.rows("SELECT name, mentions FROM entities")}
    assert left == {"Thriceton": 2, "Oftenton": 3, "Shapedton": 0, "Unnamedton": 0}


async def test_a_link_is_followed_from_its_thresholds_on(world: World) -> None:
    ann = await harbour(world)
    link = {"source_entity": "Harbour", "link_type": "uses", "target_entity": "Pilot"}
    for confidence, strength, is_followed in (
        (None, 0.4, False),
        (0.6, 0.5, True),
        (0.5, 0.6, True),
        (0.4, 1.0, False),
    ):
        await change(world, ann, "create_link", **link, confidence=confidence, strength=strength)
        found = {each.entity for each in await walked(world, ann, "harbour")}
        assert ("Pilot" in found) is is_followed, (confidence, strength)


async def test_a_walk_that_hangs_ends_with_the_deadline(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    ann = await harbour(world)

    async def hang(_: object, __: object) -> None:
        await trio.sleep_forever()

    monkeypatch.setattr("node.search.traversal.GraphWalk.run", hang)
    world.configure(recall_deadline_s=0.2)
    answer = await world.recall(ann, "harbour opens at dawn")
    assert answer.walk == ()
    assert any(each.startswith("graph: ") for each in answer.degraded)
    assert answer.hits


async def test_a_batch_with_an_unknown_operation_in_each_mode(edge: Edge) -> None:
    batch: list[tuple[str, dict[str, Any]]] = [
        ("create_entity", {"name": "Harbour"}),
        ("nope", {"a": 1}),
    ]
    tried = await apply(edge, *batch, dry_run=True)
    (error,) = tried["errors"]
    assert (tried["count"], error["line"], error["status"]) == (1, 2, 400)
    waiting = [each["proposal"] for each in (await apply(edge, *batch, propose=True))["items"]]
    assert [each["status"] for each in waiting] == ["pending"] * 2
    place = f"/api/ontology/proposals/{waiting[1]['id']}/apply"
    assert (await edge.post(place, {})).status_code == 400
    again = await edge.post(place, {})
    assert (again.status_code, again.json()["error"]) == (409, "Proposal is failed, not pending")


async def test_a_negated_claim_is_resolved_and_an_archived_one_has_no_preview(edge: Edge) -> None:
    path = {"entity": "Harbour", "aspect": "state", "group": "general"}
    for value in ("The gate is open", "The gate is not open"):
        made = await apply(edge, ("add_claim_value", path | {"claim": "Main Gate", "value": value}))
    assert (await read(edge, "navigation/attributes", **path, claim="main_gate"))["items"]
    result = made["items"][0]["result"]
    clash = await edge.get(f"/api/ontology/contradictions/{result['contradictionIds'][0]}")
    assert {"resolved", "superseded by newer claim"} <= {*map(str, clash.json().values())}
    await apply(edge, ("archive_claim_value", {"attribute": result["attributeId"]}))
    (claim,) = (await read(edge, "navigation/claims", **path))["items"]
    assert (claim["preview"], claim["activeCount"]) == (None, 0)


@pytest.mark.parametrize("operation", ["archive_claim_value", "set_claim_value"])
async def test_no_summary_outlives_a_claim_that_it_is_made_of(world: World, operation: str) -> None:
    ann = await world.agent("ann", project_id=await world.project("red"))
    slot = {"entity": "Team", "aspect": "tools", "claim": "chat"}
    made = await change(world, ann, "set_claim_value", **slot, value="team uses Slack")
    summaries = "SELECT count(*) FROM memories WHERE kind <> 'cell' AND content LIKE '%Slack%'"
    consolidation = worker(world, ann, k_min=1)
    await consolidation.tick()
    assert await world.value(summaries) > 0
    payloads = {
        "archive_claim_value": {"attribute": made["attributeId"]},
        "set_claim_value": slot | {"value": "team uses Zulip"},
    }
    await change(world, ann, operation, **payloads[operation])
    assert await world.value(summaries) == 0


async def test_reads_rank_clamp_and_count(edge: Edge) -> None:
    await apply(edge, *GRAPH, ("create_entity", {"name": "Big Mne", "entity_type": "tool"}))
    claim = {"entity": "Mnemesh", "aspect": "runtime", "claim": "queue", "value": "in Postgres"}
    await apply(edge, ("set_claim_value", claim))
    for number in range(5):
        await edge.post("/api/memory/remember", {"content": f"Big Mne grew {number} times"})
    assert (await read(edge, "navigation/entity", entity="mnemesh"))["entity"]["name"] == "Mnemesh"
    partial = await edge.get("/api/knowledge/navigation/entity?entity=mne")
    assert partial.status_code == 404
    assert partial.json()["error"] == "Entity not found; similar names: Big Mne, Mnemesh"
    stats = await read(edge, "stats")
    assert (stats["coveragePercent"], stats["unassignedMemoryCount"]) == (37.5, 5)
    for given, limit in (("999", 200), ("abc", 50), ("-3", 1)):
        assert (await read(edge, "entities", limit=given))["limit"] == limit
    for query, names, links in (
        ({}, {"Big Mne", "Postgres", "Mnemesh"}, 1),
        ({"types": "person,project"}, {"Mnemesh"}, 0),
        ({"limit": "2"}, {"Big Mne", "Postgres"}, 0),
    ):
        drawn = await read(edge, "constellation", **query)
        assert {each["name"] for each in drawn["entities"]} == names
        assert len(drawn["dependencies"]) == links


async def test_hygiene_names_a_generic_name_and_no_table_changes(edge: Edge) -> None:
    world = edge.world
    await apply(edge, *GRAPH)
    await world.change(
        "UPDATE entities SET name = 'the', canonical_name = 'the' WHERE name = 'Postgres'"
    )
    tables = await world.rows(
        "SELECT tablename FROM pg_tables WHERE schemaname = 'public'"
        " AND has_table_privilege(format('%I.%I', schemaname, tablename), 'SELECT')"
    )
    counts = "SELECT " + ", ".join(f"(SELECT count(*) FROM {row[0]})" for row in tables)
    before = await world.rows(counts)
    (found,) = (await read(edge, "hygiene"))["suspiciousEntities"]
    assert (found["name"], found["reason"]) == ("the", "generic_or_scaffolding_name")
    assert await world.rows(counts) == before

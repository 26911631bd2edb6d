"""What a node finds about a person in the memories of all agents, and the erasure of it."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from erasure import driver
from node.cli.privacy.subject_list import read_list
from storage.model import Visibility, id_text
from tests.support.commands import run
from tests.support.erasure_nodes import counts
from tests.support.folders import names
from tests.support.services import Edge, edge, served

__all__ = ["edge", "served"]

pytestmark = pytest.mark.postgres


async def crew(edge: Edge) -> dict[str, str]:
    """Memories of three agents in two projects about Ann and about others; their ids by a word."""
    world = edge.world
    red, blue = await world.project("red"), await world.project("blue")
    alice = await world.agent("alice", project_id=red)
    amy = await world.agent("amy", project_id=red)
    bob = await world.agent("bob", project_id=blue)
    rows = [
        await world.store(alice, "Ann Example prefers green tea", project_id=red),
        await world.store(
            amy,
            "prefers rowing",
            project_id=red,
            visibility=Visibility.PRIVATE,
            metadata='{"user": 4711}',
        ),
        await world.store(bob, "I moved to Bremen", project_id=blue, who="Ann"),
        await world.store(bob, "the Example company sells boats", project_id=blue),
        await world.store(amy, "Ann Example is ill today", project_id=red),
    ]
    ids = {row.content.split()[-1]: id_text(row.id) for row in rows}
    change = {"id": ids["today"], "agent_id": "amy", "content": "one of us is at home"}
    assert (await edge.post("/api/memory/modify", change)).is_success
    return ids


async def claim(edge: Edge) -> None:
    """A fact about Ann in the knowledge graph of bob."""
    slot = {"entity": "Ann E.", "aspect": "home", "group_key": "x", "claim_key": "x"}
    change = {"operation": "set_claim_value", "payload": slot | {"value": "lives at the harbour"}}
    answer = await edge.post("/api/ontology/operations/apply", change | {"agent_id": "bob"})
    assert answer.is_success, answer.text


async def found(edge: Edge, token: str | None = None, **traces: Any) -> dict[str, list[str]]:
    """The reasons for each memory that a search lists, from pages of two."""
    listed: dict[str, list[str]] = {}
    body = traces | {"limit": 2}
    while True:
        answer = await edge.post("/api/subjects/search", body, token=token)
        assert answer.status_code == 200, answer.text
        page = answer.json()
        new = {each["id"]: each["matched"] for each in page["memories"]}
        assert new.keys().isdisjoint(listed)
        listed |= new
        if "nextCursor" not in page:
            return listed
        body["cursor"] = page["nextCursor"]


async def test_memories_of_all_agents_are_found_with_the_reasons(edge: Edge) -> None:
    ids = await crew(edge)
    assert await found(edge, words=["ann example"], who="ann", metadata={"user": 4711}) == {
        ids["tea"]: ["text: ann example"],
        ids["rowing"]: ["metadata"],
        ids["Bremen"]: ["who"],
        ids["today"]: ["earlier text: ann example"],
    }
    assert await found(edge, words=["4711", "ANN"]) == {
        ids["tea"]: ["text: ANN"],
        ids["rowing"]: ["label: 4711"],
        ids["Bremen"]: ["label: ANN"],
        ids["today"]: ["earlier text: ANN"],
    }
    assert await found(edge, words=["boats"], metadata={}) == {ids["boats"]: ["text: boats"]}
    refused = await edge.post("/api/subjects/search", {"entity": "\0"})
    assert refused.json()["error"] == "entity contains a character that cannot be stored"
    near = await found(edge, near=["she likes to drink green tea"])
    assert near[ids["tea"]][0].startswith("near 0.")
    for nothing in ({}, {"words": []}, {"words": [" "]}):
        assert (await edge.post("/api/subjects/search", nothing)).status_code == 400


async def test_a_name_is_found_in_any_case_beyond_ascii(edge: Edge) -> None:
    bob = await edge.world.agent("bob")
    for number, names_of_one in enumerate((("İlker", "ilker"), ("ΝΙΚΟΣ", "Νικος"))):
        stored = await edge.world.store(bob, f"text {number}", who=names_of_one[0])
        for name in names_of_one:
            listed = await found(edge, who=name, words=[name])
            assert {"who", f"label: {name}"} <= set(listed[id_text(stored.id)])


async def test_a_decomposed_name_in_metadata_is_found(edge: Edge) -> None:
    bob = await edge.world.agent("bob")
    stored = await edge.world.store(bob, "likes tea", metadata='{"user": "Zoe\u0301"}')
    assert await found(edge, words=["Zoe\u0301"]) == {id_text(stored.id): ["label: Zo\u00e9"]}


async def test_an_officer_finds_and_erases_only_what_the_credential_is_for(edge: Edge) -> None:
    ids = await crew(edge)
    edge.configure(auth={"mode": "team"})
    red, bob = edge.token("officer", {"project": "red"}), edge.token("officer", {"agent": "bob"})
    for token, wanted in ((red, {"tea", "today"}), (bob, {"Bremen"})):
        assert set(await found(edge, token, words=["ann"])) == {ids[word] for word in wanted}
        report = await edge.post("/api/subjects/report", {"words": ["ann"]}, token=token)
        assert sum(each["count"] for each in report.json()["memories"]) == len(wanted)

    both = {"memories": [ids["tea"], ids["Bremen"]]}
    assert (await edge.post("/api/erasures/selection", both, token=red)).status_code == 404
    body = {"memories": [ids["tea"]]}
    started = (await edge.post("/api/erasures/selection", body, token=red)).json()
    place = f"/api/erasures/{started['erasure_id']}"
    assert (await edge.get(place, token=red)).status_code == 200
    assert (await edge.get(place, token=bob)).status_code == 404
    listed = (await edge.get("/api/erasures", token=red)).json()["erasures"]
    assert [each["kind"] for each in listed] == ["selection"]


@pytest.mark.slow
async def test_what_the_knowledge_graph_says_about_a_person_is_found_and_erased(edge: Edge) -> None:
    await crew(edge)
    await claim(edge)
    known = await found(edge, entity="ann e.")
    assert list(known.values()) == [["about: Ann E."]]
    body = {"memories": list(known)}
    planned = (await edge.post("/api/erasures/selection", body | {"dry_run": True})).json()
    counts = {name: n for name, n in planned["plan"]["tiers"].items() if n}
    assert counts["pg.memories"] == counts["pg.entity_attributes"] == 1
    assert counts["pg.ontology_proposals"] == 1
    started = (await edge.post("/api/erasures/selection", body)).json()
    await driver.drive(edge.services.erasure, started["erasure_id"])
    assert await found(edge, entity="ann e.", words=["harbour"]) == {}
    for table in ("entity_attributes", "ontology_proposals"):
        assert await edge.world.value(f"SELECT count(*) FROM {table}") == 0


@pytest.mark.slow
async def test_a_logged_question_about_a_person_is_found_and_erased(edge: Edge) -> None:
    await crew(edge)
    edge.configure(telemetry={"recall_qa_enabled": True})
    nothing = {"filters": {"tags": ["none"]}}
    about = ("is Zoe\u0301 Example at home?", "Example, ZO\u00c9")
    for agent, query in (("alice", about[0]), ("bob", about[1]), ("bob", "?")):
        await edge.post("/api/memory/recall", {"query": query, "agent_id": agent} | nothing)
    name = "zo\u00e9 example"
    listed = await found(edge, words=[name])
    assert [*listed.values()] == [[f"question: {name}"]] * 2
    edge.configure(auth={"mode": "team"})
    red = edge.token("officer", {"project": "red"})
    (own,) = await found(edge, red, words=[name])
    (foreign,) = {*listed} - {own}
    place = "/api/erasures/selection"
    assert (await edge.post(place, {"memories": [foreign]}, token=red)).status_code == 404
    started = (await edge.post(place, {"memories": [own]}, token=red)).json()
    await driver.drive(edge.services.erasure, started["erasure_id"])
    done = (await edge.get(f"/api/erasures/{started['erasure_id']}", token=red)).json()
    assert counts(json.dumps(done["certificate"]).encode()) == {"pg.recall_log": 1}
    again = await edge.post(place, {"memories": [own]}, token=red)
    assert again.json()["erasure_id"] == started["erasure_id"]
    left = [row[0] for row in await edge.world.rows("SELECT query FROM recall_log ORDER BY id")]
    assert left == [about[1], "?"]
    assert await edge.world.value("SELECT count(*) FROM selected_memories") == 0


async def test_what_was_made_of_a_text_is_found_and_erased_with_it(edge: Edge) -> None:
    ends = {"source_entity": "Harbour", "link_type": "related_to", "target_entity": "Rowing"}
    claim = {"entity": "Harbour", "aspect": "people", "claim": "rower", "value": "someone rows"}
    facts = {"claims": [claim], "links": [ends | {"reason": "Ann Example rows there"}]}
    text = {"content": "Ann Example rows in the harbour", "facts": facts | {"apply": True}}
    assert (await edge.post("/api/memory/remember", text)).is_success
    listed = await found(edge, words=["ann example"])
    assert sorted(listed.values()) == [["made of a match"], ["text: ann example"]]
    started = (await edge.post("/api/erasures/selection", {"memories": [*listed]})).json()
    await driver.drive(edge.services.erasure, started["erasure_id"])
    for table in ("entity_dependencies", "entity_dependency_history", "entity_attributes"):
        assert await edge.world.value(f"SELECT count(*) FROM {table}") == 0, table


@pytest.mark.slow
async def test_from_a_list_to_evidence_by_commands(served: Edge, tmp_path: Path) -> None:
    ids = await crew(served)
    file, evidence = str(tmp_path / "ann.jsonl"), str(tmp_path / "evidence")
    search = ("subject", "search", "ann", "--metadata", "user=4711")
    await run(served, *search, "-o", file)
    assert [name for name in names(tmp_path) if "ann" in name] == ["ann.jsonl"]
    assert set(read_list(tmp_path / "ann.jsonl").found) == set(ids.values()) - {ids["boats"]}
    assert "Ann Example prefers green tea" in (await run(served, *search)).stdout
    page = (await run(served, "subject", "report", "ann")).stdout
    assert "       1  of bob in blue, for all agents that may read it\n" in page, page
    assert max(map(len, page.splitlines())) <= 80

    erased = await run(served, "erase", "selection", file, "--yes", "--json")
    assert erased.exit_code == 2, erased.output  # the bytes in database files are pending
    answer = json.loads(erased.stdout)
    await run(served, "certificate", answer["erasure_id"], "-o", evidence)
    checked = await run(served, "verify", evidence, "--trust", f"{evidence}/trust.json")
    assert checked.exit_code == 2, checked.output
    assert "selection " in checked.stdout
    assert await found(served, words=["ann", "4711"]) == {}

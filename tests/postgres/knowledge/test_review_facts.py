"""What the node proposes by itself: facts of stored texts, and merges of entities."""

from __future__ import annotations

from typing import Any, Final

import pytest

from node.knowledge import review_facts
from node.memory.forget import forget
from storage.model import Memory
from tests.support.knowledge_calls import apply, read
from tests.support.services import Edge, edge

__all__ = ["edge"]

pytestmark = pytest.mark.postgres

PLAN: Final = "See [[Harbour Notes]]. Harbour uses Tide Table. Harbour Light must burn all night."


async def ask(edge: Edge, verb: str, **body: Any) -> Any:
    answer = await edge.post(f"/api/ontology/{verb}", body)
    assert answer.status_code == 200, answer.text
    return answer.json()


async def test_facts_of_a_text_are_proposed_once_and_forgotten_with_it(edge: Edge) -> None:
    kept = {"content": PLAN, "source_type": "file", "source_id": "notes/plan.md"}
    memory = (await edge.post("/api/memory/remember", kept)).json()
    found = await ask(edge, "extract", source="notes/plan.md")
    assert found["counts"] == {"create_entity": 1, "add_claim_value": 1, "create_link": 1}
    assert (found["proposals"], (await read(edge, "stats"))["pendingProposalCount"]) == ([], 0)
    first = await ask(edge, "extract", source=memory["id"], propose=True)
    again = await ask(edge, "extract", source="notes/plan.md", propose=True)
    ids = [each["id"] for each in first["proposals"]]
    assert (len(ids), [each["id"] for each in again["proposals"]]) == (3, ids)
    assert (await read(edge, "stats"))["entityCount"] == 0
    await edge.post(f"/api/ontology/proposals/{ids[1]}/apply", {})
    assert (await read(edge, "stats"))["attributeCount"] == 1

    await edge.post("/api/memory/forget", {"id": memory["id"]})
    totals = await read(edge, "stats")
    assert (totals["entityCount"], totals["attributeCount"]) == (0, 0)
    texts = await edge.world.rows("SELECT payload::text FROM ontology_proposals")
    assert not any("Harbour" in row[0] for row in texts)
    for source in (memory["id"], "notes/plan.md", "agent.yaml"):
        gone = await edge.post("/api/ontology/extract", {"source": source, "propose": True})
        assert gone.status_code == 404


async def test_a_reference_names_stored_texts_and_never_a_file(edge: Edge) -> None:
    for fields in (
        {"content": PLAN, "sequence": "plan.md", "position": 0},
        {"content": "See [[Pier]].", "source_type": "mail", "source_id": "7"},
        {"content": "See [[Quay]] and [[Dock]].", "source_type": "mail", "source_id": "source:7"},
    ):
        assert (await edge.post("/api/memory/remember", fields)).is_success
    facts = {"artifact:plan.md": 3, "source:plan.md": 3, "artifact:7": 1, "source:7": 2}
    for source, count in facts.items():
        assert len((await ask(edge, "extract", source=source))["items"]) == count, source
    for source in ("artifact:", "session:7", "source:../plan.md", f"artifact:{__file__}"):
        assert (await edge.post("/api/ontology/extract", {"source": source})).status_code == 404


async def test_a_text_that_is_forgotten_while_it_is_read_gives_no_proposal(
    edge: Edge, monkeypatch: pytest.MonkeyPatch
) -> None:
    texts = review_facts._texts

    async def read_and_forget(context: Any, agent: Any, source: str) -> list[Memory]:
        found = await texts(context, agent, source)
        await forget(context, agent, [each.id for each in found])
        return found

    monkeypatch.setattr(review_facts, "_texts", read_and_forget)
    memory = (await edge.post("/api/memory/remember", {"content": PLAN})).json()
    answer = await edge.post("/api/ontology/extract", {"source": memory["id"], "propose": True})
    assert answer.status_code == 404
    assert answer.json()["error"] == "the text that the facts were extracted from was deleted"
    assert await edge.world.value("SELECT count(*) FROM ontology_proposals") == 0


async def test_another_agents_text_gives_no_facts(edge: Edge) -> None:
    await edge.world.agent("bob")
    memory = (await edge.post("/api/memory/remember", {"content": PLAN, "agent_id": "bob"})).json()
    answer = await edge.post("/api/ontology/extract", {"source": memory["id"]})
    assert answer.status_code == 404


async def test_a_review_names_entities_to_merge_and_values_that_exclude_each_other(
    edge: Edge,
) -> None:
    made = await apply(
        edge,
        ("create_entity", {"name": "Mercury", "entity_type": "tool"}),
        ("create_entity", {"name": "Quicksilver"}),
        ("rename_entity", {"entity": "Quicksilver", "new_name": "Mercury"}),
    )
    tool, other = (each["result"]["entityId"] for each in made["items"][:2])
    for value in ("red", "Red ", "blue"):
        slot = {"entity": "mercury", "aspect": "Looks", "claim": "main colour", "value": value}
        payload = {"operation": "add_claim_value", "payload": slot, "propose": True}
        await edge.post("/api/ontology/operations/apply", payload)
    found = await ask(edge, "consolidate", propose=True)
    (merge,) = found["proposals"]
    assert merge["payload"] == {"entity": tool, "sources": [other], "force": True}
    (conflict,) = found["conflicts"]
    path = [conflict[name] for name in ("entity", "aspect", "groupKey", "claimKey")]
    assert path == ["mercury", "looks", "general", "main_colour"]
    assert {each["value"] for each in conflict["values"]} == {"red", "Red ", "blue"}
    assert (await ask(edge, "consolidate", propose=True))["proposals"] == []
    assert (await read(edge, "stats"))["entityCount"] == 2
    done = await edge.post(f"/api/ontology/proposals/{merge['id']}/apply", {})
    assert done.json()["status"] == "applied"
    assert (await read(edge, "stats"))["entityCount"] == 1

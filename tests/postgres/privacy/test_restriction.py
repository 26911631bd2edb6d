"""Restricted memories stay, and nothing but an officer and an erasure reaches them.

`test_read_paths.py` tries every way to read one.
"""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from erasure import driver
from node.cli.privacy.subject_list import read_list
from node.privacy.restriction import lift, restrict
from storage.model import id_text
from tests.support.commands import done, run
from tests.support.memory import lost_commit_answer
from tests.support.services import Edge, edge, served

__all__ = ["edge", "served"]

pytestmark = pytest.mark.postgres

ANN = "Ann Example rows in the harbour"


async def recalled(edge: Edge) -> list[str]:
    """The texts that bob finds."""
    answer = await edge.post("/api/memory/recall", {"agent_id": "bob", "query": "who rows?"})
    return [each["content"] for each in answer.json()["results"]]


async def graph(edge: Edge) -> str:
    """What bob reads about the harbour in the knowledge graph, and in its log."""
    asked = {"agent_id": "bob"}
    (harbour,) = (
        await edge.get("/api/knowledge/entities", params=asked | {"q": "harbour"})
    ).json()["items"]
    links = f"/api/knowledge/entities/{harbour['entity']['id']}/dependencies"
    answers = [await edge.get(path, params=asked) for path in (links, "/api/ontology/proposals")]
    return "\n".join(answer.text for answer in answers)


@pytest.mark.slow
async def test_a_restricted_memory_outlasts_its_agent_and_retention_and_comes_back(
    served: Edge, tmp_path: Path
) -> None:
    bob = await served.world.agent("bob")
    ends = {"source_entity": "Harbour", "link_type": "related_to", "target_entity": "Rowing"}
    claim = {"entity": "Harbour", "aspect": "people", "claim": "rower", "value": "someone rows"}
    facts = {"claims": [claim], "links": [ends | {"reason": "Ann rows there"}], "apply": True}
    stored = await served.post(
        "/api/memory/remember", {"agent_id": "bob", "content": ANN, "facts": facts}
    )
    memory = stored.json()["id"]
    earlier = await served.world.store(bob, "Ann Example is ill")
    await served.post("/api/memory/delete", {"agent_id": "bob", "id": id_text(earlier.id)})
    assert "Ann" in await graph(served)

    listed = tmp_path / "ann.jsonl"
    await run(served, "subject", "search", "ann example", "-o", str(listed))
    assert len(read_list(listed).found) == 3
    assert (await done(served, "restriction", "place", str(listed)))["restricted"] != []
    assert (await recalled(served), "Ann" in await graph(served)) == ([], False)
    for verb in ("recover", "forget", "delete", "modify"):
        change = {"agent_id": "bob", "id": memory} | ({"pinned": True} if verb == "modify" else {})
        answer = await served.post(f"/api/memory/{verb}", change)
        assert answer.status_code == 404, (verb, answer.text)
    served.world.pass_time(days=400)
    await served.world.retention().sweep()

    found = await done(served, "subject", "search", "ann example", "--whole")
    assert ANN in [each["text"] for each in found["memories"]]
    page = (await run(served, "subject", "report", "ann example")).stdout
    assert "restricted: stored, but not readable by any agent" in " ".join(page.split())
    assert len((await done(served, "restriction", "list"))["memories"]) == 3
    assert len((await done(served, "restriction", "lift", str(listed)))["lifted"]) == 2
    assert (ANN in await recalled(served), "Ann" in await graph(served)) == (True, True)
    again = await served.post("/api/memory/recover", {"agent_id": "bob", "id": id_text(earlier.id)})
    assert "expired" in again.json()["error"], "it was deleted before, and its time goes on"


async def test_a_restriction_is_listed_and_ended_by_its_number(served: Edge) -> None:
    bob = await served.world.agent("bob")
    memory = id_text((await served.world.store(bob, ANN)).id)
    await served.post("/api/restrictions", {"memories": [memory]})
    (placed,) = (await done(served, "restriction", "placed"))["restrictions"]
    assert placed["restriction"] == 1
    assert placed["placed_at"][:10] in (await run(served, "restriction", "placed")).stdout
    assert await recalled(served) == []

    assert (await run(served, "restriction", "end", "1")).exit_code == 0
    assert await recalled(served) == [ANN]
    assert (await done(served, "restriction", "placed"))["restrictions"] == []


async def test_an_erasure_removes_restricted_memories(edge: Edge) -> None:
    bob = await edge.world.agent("bob")
    memory = id_text((await edge.world.store(bob, ANN)).id)
    body: dict[str, Any] = {"memories": [memory]}
    assert (await edge.post("/api/restrictions", body)).json() == {
        "restricted": [memory],
        "elsewhere": {},
        "restriction": 1,
        "complete": True,
    }
    assert (await edge.post("/api/restrictions", body)).json() == {
        "restricted": [],
        "elsewhere": {},
        "restriction": 1,
        "complete": True,
    }
    plan = (await edge.post("/api/erasures/selection", body | {"dry_run": True})).json()["plan"]
    assert plan["tiers"]["pg.memories"] == 1


async def test_lifting_a_restriction_does_not_recover_an_erased_memory(edge: Edge) -> None:
    memory = await edge.world.store(await edge.world.agent("bob"), ANN)
    body: dict[str, Any] = {"memories": [id_text(memory.id)]}
    assert (await edge.post("/api/restrictions", body)).is_success
    assert (await edge.post("/api/holds", body | {"ground": "law"})).is_success
    started = (await edge.post("/api/erasures/selection", body)).json()
    await driver.drive(edge.services.erasure, started["erasure_id"])
    assert await lift(edge.world.context, [memory.id], actor="test") == []
    rows = await edge.world.rows("SELECT deleted_at IS NOT NULL FROM memories WHERE kind = 'cell'")
    assert [row[0] for row in rows] == [True]


async def test_claims_are_restricted_although_the_answer_to_the_commit_is_lost(edge: Edge) -> None:
    await edge.world.agent("bob")
    claim = {"entity": "Harbour", "aspect": "people", "claim": "rower", "value": "someone rows"}
    facts = {"claims": [claim], "apply": True}
    await edge.post("/api/memory/remember", {"agent_id": "bob", "content": ANN, "facts": facts})
    text = await edge.world.value("SELECT source_id FROM derived_memories")
    with lost_commit_answer():
        await restrict(edge.world.context, [text], actor="test")
    assert await recalled(edge) == []


async def test_a_restriction_is_lifted_although_the_answer_to_the_commit_is_lost(
    edge: Edge,
) -> None:
    context = edge.world.context
    memory = await edge.world.store(await edge.world.agent("bob"), ANN)
    await restrict(context, [memory.id], actor="test")
    with lost_commit_answer():
        await lift(context, [memory.id], actor="test")
    await context.residency.load_wanted(context.db)
    assert await recalled(edge) == [ANN]

"""A private text neither widens nor narrows what an agent's users see of its graph."""

from __future__ import annotations

import pytest

from node.knowledge.change_table import CHANGES, FOR_PRIVATE_TEXTS
from tests.support.mcp_calls import tool, tool_text
from tests.support.services import edge

__all__ = ["edge"]

pytestmark = [pytest.mark.postgres, pytest.mark.slow]

SLOT = {"entity": "Harbour", "aspect": "runtime", "claim_key": "db"}
LINK = {"source_entity": "Harbour", "link_type": "uses", "target_entity": "Postgres"}
HARBOUR = {"entity": "Harbour"}
RUNTIME = HARBOUR | {"aspect": "runtime"}


async def post(edge, path, **fields):
    response = await edge.post(f"/api/{path}", fields)
    assert response.is_success, response.text
    return response.json()


async def note(edge, text, visibility="global", **facts):
    given = {"facts": facts | {"apply": True}} if facts else {}
    stored = await post(
        edge, "memory/remember", content=text, visibility=visibility, general=True, **given
    )
    return stored["id"]


async def change(edge, operation, payload, source=None, **fields):
    if source is not None:
        fields["evidence"] = [{"memory_id": source}]
    body = {"operation": operation, "payload": payload, "general": True, **fields}
    return await edge.post("/api/ontology/operations/apply", body)


async def applied(edge, operation, payload, source=None):
    response = await change(edge, operation, payload, source)
    assert response.is_success, response.text
    return response.json()["result"]


async def seen(edge, place="/mcp?user=ann"):
    return await tool_text(edge, "knowledge", HARBOUR, place=place)


async def global_graph(edge):
    await note(
        edge,
        "Harbour uses Postgres",
        entities=[{"name": "Harbour", "description": "A customer"}],
        claims=[SLOT | {"value": "Runs on Postgres"}],
        links=[LINK],
    )
    return await seen(edge)


@pytest.mark.parametrize(
    ("operation", "payload"),
    [
        ("rename_entity", {"entity": "Postgres", "new_name": "Oracle"}),
        ("rename_aspect", RUNTIME | {"new_name": "debts"}),
        ("create_aspect", HARBOUR | {"aspect": "lawsuit"}),
        ("archive_aspect", RUNTIME),
        ("archive_entity", HARBOUR),
        ("set_task", HARBOUR | {"status": "blocked"}),
        ("create_entity", {"name": "Harbour", "description": "A debtor"}),
        ("merge_entities", HARBOUR | {"sources": ["Postgres"]}),
        ("supersede_claim_value", SLOT | {"old_value": "Runs on Postgres"}),
    ],
)
async def test_a_change_that_everyone_would_see_is_refused(edge, operation, payload):
    before = await global_graph(edge)
    private = await note(edge, "A secret", "private")
    refused = await change(edge, operation, payload, private)
    assert refused.status_code == 409
    assert "leave out the source" in refused.text
    assert await seen(edge) == before
    await applied(edge, operation, payload, await note(edge, "No secret"))


def test_no_operation_that_renames_or_removes_takes_a_private_text():
    changing = {name for name in CHANGES if name.startswith(("rename", "archive", "update"))}
    assert changing.isdisjoint(FOR_PRIVATE_TEXTS)


@pytest.mark.parametrize(
    ("operation", "payload"),
    [
        ("create_link", LINK | {"reason": "A secret"}),
        ("create_entity", {"name": "Harbour", "entity_type": "person"}),
        ("set_claim_value", SLOT | {"value": "Runs on Oracle"}),
        ("set_claim_value", SLOT | {"value": "Runs on Postgres"}),
        ("add_claim_value", SLOT | {"value": "Runs on Oracle", "replaces": "Runs on Postgres"}),
    ],
)
async def test_users_keep_what_a_private_text_repeats_or_corrects(edge, operation, payload):
    before = await global_graph(edge)
    private = await note(edge, "A secret", "private")
    await applied(edge, "add_claim_value", SLOT | {"value": "Tries Postgres 18"}, private)
    await applied(edge, operation, payload, private)
    assert await seen(edge) == before
    assert payload.get("value", "") in await seen(edge, "/mcp")


async def test_the_end_of_a_private_claim_leaves_a_global_link(edge):
    await note(edge, "Harbour uses Postgres", links=[LINK])
    for value in ("Runs on Postgres", "Runs on Oracle"):
        private = await note(edge, value, "private")
        await applied(edge, "set_claim_value", SLOT | {"value": value}, private)
    assert "Harbour uses Postgres" in await seen(edge)


async def test_a_link_is_private_if_any_of_its_sources_is(edge):
    before = await global_graph(edge)
    sources = [await note(edge, "No secret"), await note(edge, "A secret", "private")]
    evidence = [{"memory_id": each} for each in sources]
    link = LINK | {"target_entity": "Oracle"}
    assert (await change(edge, "create_link", link, evidence=evidence)).is_success
    assert await seen(edge) == before


@pytest.mark.parametrize("operation", ["add_claim_value", "set_claim_value"])
async def test_users_get_what_a_global_text_states_after_a_private_one(edge, operation):
    described = {"name": "Harbour", "description": "A customer"}
    ids = []
    for visibility in ("private", "global"):
        source = await note(edge, f"A {visibility} note", visibility)
        await applied(edge, "create_entity", described, source)
        await applied(edge, "create_link", LINK, source)
        claim = await applied(edge, operation, SLOT | {"value": "Runs on Postgres"}, source)
        ids.append(claim["attributeId"])
    for place in ("/mcp?user=ann", "/mcp"):
        text = await seen(edge, place)
        for part in ("A customer", "Runs on Postgres", "Harbour uses Postgres"):
            assert text.count(part) == 1
    query = RUNTIME | {"group": "general", "claim": "db", "user_id": "ann"}
    versions = await edge.get("/api/ontology/claims/versions", params=query)
    assert (ids[0] in versions.text, ids[1] in versions.text) == (False, True)


async def test_a_later_private_value_does_not_outdate_a_global_one(edge):
    for visibility, value, day in (("private", "Oracle", 9), ("global", "Postgres", 1)):
        claim = SLOT | {"value": value, "created_at": f"2026-01-0{day}T00:00:00Z"}
        await applied(edge, "set_claim_value", claim, await note(edge, value, visibility))
    assert "db: Postgres" in await seen(edge)


async def test_a_users_memory_is_no_source_of_a_general_fact(edge):
    hers = await post(edge, "memory/remember", content="I use Oracle", user_id="ann")
    refused = await change(edge, "add_claim_value", SLOT | {"value": "Oracle"}, hers["id"])
    assert "belongs to a user" in refused.text


@pytest.mark.parametrize(
    ("evidence", "is_seen"),
    [
        ("{id}", False),
        ("see memory {id}.", False),
        ('"will go bankrupt in March."', False),
        ("Harbour", True),
        ("Their letter says so", True),
    ],
)
async def test_a_proposed_fact_is_as_private_as_its_evidence(edge, evidence, is_seen):
    await note(edge, "Harbour uses Postgres", links=[LINK])
    private = await note(edge, "Harbour will go bankrupt in March", "private")
    fact = HARBOUR | {"aspect": "insolvency", "claim": "when", "value": "March"}
    made = await tool(edge, "propose_fact", fact | {"evidence": evidence.format(id=private)})
    await post(edge, f"ontology/proposals/{made['proposal']}/apply")
    assert "March" in await seen(edge, "/mcp")
    assert ("insolvency" in await seen(edge)) == is_seen


async def test_a_proposal_goes_with_the_memory_that_it_cites(edge):
    private = await note(edge, "Harbour will go bankrupt in March", "private")
    made = await change(edge, "add_claim_value", SLOT | {"value": "March"}, private, propose=True)
    await post(edge, "memory/forget", ids=[private])
    proposal = made.json()["proposal"]["id"]
    assert not (await edge.post(f"/api/ontology/proposals/{proposal}/apply", {})).is_success

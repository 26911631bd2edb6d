"""No operation shows a user, or a colleague, what comes from an agent's private memories.

The requests are generated from the table of operations, so new ones are covered as they are added.
"""

from __future__ import annotations

from dataclasses import replace

import pytest
import trio

from node.access.tokens import Permission
from node.api.table import OPERATIONS
from tests.support.memory_calls import drawn
from tests.support.services import edge
from tests.support.users import OTHER, SECRET, over_http, seed

__all__ = ["edge"]

pytestmark = [pytest.mark.postgres, pytest.mark.slow]

NAME = SECRET.title()
SLOT = {"entity": "Harbour", "aspect": "fees", "group_key": "berth", "claim_key": "price"}
AGENTS_PERMISSIONS = {
    Permission.RECALL,
    Permission.REMEMBER,
    Permission.MODIFY,
    Permission.FORGET,
    Permission.RECOVER,
}
CALLED = sorted(
    (
        each
        for each in OPERATIONS.values()
        if each.route
        and each.need in AGENTS_PERMISSIONS
        and hasattr(each.input_type, "user_id")
        and each.name != "watch"
    ),
    key=lambda each: each.need != Permission.RECALL,
)
"""Reads come first, before the caller has data of the same names."""


async def seed_private_memories(edge):
    """Private general data of every kind, beside global data about the same entity."""
    seeded = await seed(edge)
    pipeline = edge.services.workers.pipeline

    async def post(path, **fields):
        response = await edge.post(path, fields | {"general": True})
        assert response.is_success, response.text
        return response.json()

    async def get(path, **fields):
        response = await edge.get(path, params=fields)
        assert response.is_success, response.text
        return response.json()

    async def remember(content, **fields):
        return await post("/api/memory/remember", content=content, **fields)

    async def remember_privately(content, **fields):
        return await remember(content, visibility="private", **fields)

    await remember("Harbour uses Redis.")
    await remember("The rent of the flat is 800")
    labels = {"tags": ["home"], "who": "Adele", "scope": "flat", "metadata": {"floor": 2}}
    plain = await remember_privately(f"Harbour uses {NAME}.", source_id="a.md", **labels)
    await remember_privately(f"{NAME} hurts, so I avoid loud music", pinned=True)
    await remember_privately(f"The rent of the {SECRET} is 900")
    corrected = await remember_privately(f"The rent of the {SECRET} is 950")
    deleted = await remember_privately(f"The {SECRET} was deleted")
    await pipeline.tick()
    assert (await edge.post("/api/memory/delete", {"id": deleted["id"]})).is_success
    said = [{"role": "user", "content": f"{SECRET} at the Harbour"}] * 2
    await post("/api/sessions/append", session="trip", messages=said, visibility="private")
    await post("/api/sessions/end", session="trip", summary=f"A {SECRET} Harbour")
    item = {"namespace": ["prefs"], "key": "drink", "value": {"likes": SECRET}}
    inner = item | {"namespace": ["prefs", SECRET]}
    await post("/api/items/put", items=[item, inner], visibility="private")

    source = {"source_kind": "memory", "source_id": plain["id"], "evidence": [{"quote": SECRET}]}

    async def derive(path, operation, **payload):
        return await post(path, operation=operation, payload=payload, **source)

    async def apply(operation, **payload):
        return await derive("/api/ontology/operations/apply", operation, **payload)

    await apply("create_entity", name="Harbour", description=SECRET)
    await apply("create_entity", name=f"{NAME} Harbor", description=SECRET)
    ends = {"source_entity": "Harbour", "link_type": "requires", "target_entity": "Redis"}
    link = (await apply("create_link", **ends, reason=SECRET))["result"]["dependencyId"]
    await apply("create_link", **ends | {"target_entity": NAME})
    await apply("add_claim_value", **SLOT, value=f"The {SECRET} is enabled")
    await apply("add_claim_value", **SLOT, value=f"The {SECRET} is disabled")
    await apply("add_claim_value", **SLOT | {"kind": "constraint"}, value=f"No {SECRET}")
    await apply("add_claim_value", **SLOT | {"aspect": SECRET}, value="It is loud")
    for value in ("red", "blue"):
        claim = SLOT | {"value": f"{value} {SECRET}"}
        proposal = await derive("/api/ontology/proposals", "set_claim_value", **claim)
    cited = [{"memory_id": plain["id"], "quote": SECRET}]
    claim = SLOT | {"value": f"It has a {SECRET}"}
    change = {"operation": "add_claim_value", "payload": claim, "evidence": cited}
    await post("/api/ontology/operations/apply", **change)
    quote = {"predicate": "believes", "content": SECRET, "speaker": "Adele"}
    await post("/api/ontology/assertions", entity="Harbour", **quote, **source)

    (assertion,) = (await get("/api/ontology/assertions"))["items"]
    (contradiction, *_) = (await get("/api/ontology/contradictions"))["items"]
    path = {"entity": "Harbour", "aspect": "fees", "group": "berth", "claim": "price"}
    (claim, *_) = (await get("/api/ontology/claims/versions", **path))["items"]
    entities = (await get("/api/knowledge/entities"))["items"]
    entity_ids = {each["entity"]["name"]: each["entity"]["id"] for each in entities}
    private_texts = await edge.world.rows(
        "SELECT encode(id, 'hex')::uuid::text AS id FROM memories"
        " WHERE user_id IS NULL AND visibility = 'private'"
    )
    ids = [each["id"] for each in (plain, corrected, deleted)]
    values = seeded.values | {
        "id": [*ids, "a.md"],
        "ids": [ids],
        "replaces": [ids[:1]],
        "entity": ["Harbour", entity_ids["Harbour"], entity_ids[NAME]],
        "entities": [[entity_ids["Harbour"]]],
        "link": [link],
        "assertion": [assertion["id"]],
        "attribute": [claim["id"]],
        "contradiction": [contradiction["id"]],
        "proposal": [proposal["id"]],
        "source": [plain["id"], "a.md", "trip"],
    }
    hidden = {each["id"] for each in private_texts} | {link, entity_ids[NAME]}
    return replace(seeded, values=values, ids=frozenset(hidden))


async def leaking_operations(edge, seeded, operations, caller):
    leaking = {}
    for operation in operations:
        for given in seeded.inputs(operation):
            sent = given | caller
            response = await over_http(edge, operation, sent)
            assert response.status_code < 500, (operation.name, sent, response.text)
            if found := seeded.leaks(sent, response.text):
                leaking[operation.name] = (sent, found, response.text[:1500])
    return leaking


def reads():
    return [each for each in CALLED if each.need == Permission.RECALL]


@pytest.mark.parametrize("tier", ["hot", "cold"])
async def test_a_user_sees_nothing_of_them(edge, tier):
    seeded = await seed_private_memories(edge)
    if tier == "cold":
        residency = edge.services.index.residency
        residency.evict([each.id for each in residency.graph.residents()])

    found_by_agent = await leaking_operations(edge, seeded, reads(), {})
    assert len(found_by_agent) > 40, "the requests must find the data for its owner"
    leaking = await leaking_operations(edge, seeded, CALLED, {"user_id": OTHER})
    assert not leaking, "\n".join(f"{name}: {leak}" for name, leak in leaking.items())


async def test_a_colleague_sees_nothing_of_them(edge):
    seeded = await seed_private_memories(edge)
    colleague = {"name": "colleague", "project": "red", "read_policy": "shared"}
    assert (await edge.post("/api/agents", colleague)).is_success
    token = edge.token("agent", {"agent": "colleague"})

    for operation in reads():
        for given in seeded.inputs(operation):
            response = await over_http(edge, operation, given, token)
            assert not seeded.leaks(given, response.text), (operation.name, given, response.text)
    drawing = await edge.get("/api/knowledge/constellation", token=token)
    assert "Redis" in drawing.text


async def test_a_users_map_has_none_of_them(edge):
    await seed_private_memories(edge)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(edge.services.workers.maps.run)
        agents_map = await drawn(edge, params={})
        users_map = await drawn(edge, params={"user_id": OTHER})
        nursery.cancel_scope.cancel()
    assert SECRET in str(agents_map)
    assert SECRET not in str(users_map).lower()
    assert "Redis" in str(users_map)

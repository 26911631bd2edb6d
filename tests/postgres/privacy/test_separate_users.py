"""Users who share an agent, told apart by scope or metadata, never touch each other's data."""

from __future__ import annotations

from typing import Any

import pytest
import trio

from node.knowledge.make_changes import ChangeRequest, apply_all
from node.knowledge.ontology_change import MAX_CLAIMS
from tests.support.services import Edge, edge

__all__ = ["edge"]

pytestmark = pytest.mark.slow

TEXT = "I am allergic to penicillin"


async def call(edge: Edge, operation: str, **body: Any) -> Any:
    answer = await edge.post(f"/api/memory/{operation}", body)
    assert answer.status_code == 200, answer.text
    return answer.json()


async def users(edge: Edge) -> list[str]:
    listed = (await edge.get("/api/memories")).json()["memories"]
    return sorted(each["metadata"].get("user_id", "") for each in listed)


@pytest.mark.parametrize(
    "text",
    [
        {"content": TEXT},
        {"content": TEXT, "created_at": "2026-07-01"},
        {"chunks": [TEXT]},
        {"messages": [{"role": "user", "content": TEXT}]},
    ],
)
async def test_equal_texts_with_conflicting_metadata_are_separate_memories(
    edge: Edge, text: dict[str, Any]
) -> None:
    for is_repeat in (False, True):
        for user in ("u1", "u2", "u3"):
            stored = await call(edge, "remember", **text, metadata={"user_id": user})
            assert stored["deduped"] is is_repeat
    await call(edge, "forget", filters={"metadata": {"user_id": "u1"}})
    assert (await call(edge, "remember", **text, metadata={"user_id": "u2"}))["deduped"]
    await call(edge, "remember", **text)
    assert [each for each in await users(edge) if each] == ["u2", "u3"]


async def test_metadata_without_a_conflict_is_merged_into_the_matching_memory(edge: Edge) -> None:
    await call(edge, "remember", content=TEXT, metadata={"user_id": "u1", "n": 1})
    own = await call(edge, "remember", content=TEXT, metadata={"user_id": "u2", "n": 1})
    again = await call(edge, "remember", content=TEXT, metadata={"app": "a", "user_id": "u2"})
    assert (again["id"], again["merged"]) == (own["id"], ["metadata"])
    other = await call(edge, "remember", content=TEXT, metadata={"user_id": "u2", "n": True})
    assert not other["deduped"]


async def test_users_do_not_compete_for_an_unlabelled_memory(edge: Edge) -> None:
    batch = [{"content": TEXT, "metadata": {"user_id": user}} for user in ("u1", "u2", "u2")]
    done = await call(edge, "remember/batch", memories=[{"content": TEXT}, *batch])
    _, first, second, third = (each["id"] for each in done["results"])
    assert first != second == third
    assert await users(edge) == ["u1", "u2"]

    async def store(user: str) -> None:
        await call(edge, "remember", content="I like tea", metadata={"user_id": user})

    await call(edge, "remember", content="I like tea")
    async with trio.open_nursery() as nursery:
        for user in ("u3", "u4", "u5"):
            nursery.start_soon(store, user)
    assert await users(edge) == ["u1", "u2", "u3", "u4", "u5"]


async def test_a_memory_is_edited_and_recovered_beside_another_users(edge: Edge) -> None:
    first = await call(edge, "remember", content=TEXT, metadata={"user_id": "u1"})
    await call(edge, "delete", id=first["id"])
    second = await call(edge, "remember", content="I am well", metadata={"user_id": "u2"})
    await call(edge, "modify", id=second["id"], content=TEXT)
    await call(edge, "recover", id=first["id"])
    assert await users(edge) == ["u1", "u2"]
    taken = {"id": second["id"], "metadata": {"user_id": "u1"}}
    assert (await edge.post("/api/memory/modify", taken)).status_code == 409


def facts(*values: str, kind: str = "attribute", key: str = "city") -> dict[str, Any]:
    claim = {"entity": "Patient", "aspect": "life", "claim_key": key, "kind": kind}
    return {"claims": [claim | {"value": value} for value in values], "apply": True}


def labels(way: str, user: str) -> dict[str, Any]:
    return {"scope": user} if way == "scope" else {"metadata": {"user_id": user}}


async def known(edge: Edge, **filters: Any) -> set[str]:
    """The claims and constraints in a recall."""
    found = await call(edge, "recall", query="Patient life city", filters=filters)
    rules = {each["content"] for each in found.get("constraints", ())}
    return rules | {hit["content"] for hit in found["results"] if hit["type"] == "semantic"}


@pytest.mark.parametrize("way", ["scope", "metadata"])
async def test_claims_and_constraints_are_found_by_their_user_alone(edge: Edge, way: str) -> None:
    u1, u2 = labels(way, "u1"), labels(way, "u2")
    given = facts("lives in Nantes")
    given["claims"] += facts("never give penicillin", kind="constraint", key="drug")["claims"]
    await call(edge, "remember", content="Patient intake", facts=given, tags=["clinic"], **u1)
    await call(edge, "remember", content="Patient called", **u2)
    own = {"lives in Nantes", "never give penicillin"}
    assert await known(edge, **u1) == await known(edge, tags=["clinic"]) == own
    assert await known(edge, tags=["other"]) == set()
    other = await call(edge, "recall", query="Patient life city", filters=u2)
    assert other["constraints"] == []
    assert other["meta"]["traversal"]["memoryCount"] == 1


@pytest.mark.parametrize("way", ["scope", "metadata"])
async def test_each_user_has_their_own_values_of_a_claim(edge: Edge, way: str) -> None:
    u1, u2, u3 = (labels(way, user) for user in ("u1", "u2", "u3"))
    for user in (u1, u2, u3):
        await call(edge, "remember", content="Intake", facts=facts("lives in Nantes"), **user)
    await call(edge, "remember", content="Moved", facts=facts("now lives in Graz"), **u2)
    await call(edge, "forget", filters=u1)
    assert [await known(edge, **user) for user in (u1, u2, u3)] == [
        set(),
        {"now lives in Graz"},
        {"lives in Nantes"},
    ]
    (claim,) = facts("lives in Oslo")["claims"]
    payload = claim | {"replaces": "lives in Nantes"}
    await apply_all(
        edge.services.writing,
        edge.services.agents.named(edge.services.reloader.current.agent.name),
        [ChangeRequest(operation="add_claim_value", payload=payload, actor="test")],
    )
    assert await known(edge, **u3) == {"lives in Oslo"}


async def test_one_users_claims_do_not_use_up_anothers_room(edge: Edge) -> None:
    many = facts(*(f"visited town {number}" for number in range(MAX_CLAIMS)))
    await call(edge, "remember", content="Travels", facts=many, scope="u1")
    await call(edge, "remember", content="Intake", facts=facts("lives in Graz"), scope="u2")
    assert await known(edge, scope="u2") == {"lives in Graz"}


async def test_claims_follow_new_labels_of_their_source(edge: Edge) -> None:
    u1, u2 = labels("metadata", "u1"), labels("metadata", "u2")
    source = await call(
        edge, "remember", content="Intake", facts=facts("lives in Graz"), tags=["a"], **u1
    )
    await call(edge, "modify", id=source["id"], tags=["b"], **u2)
    assert await known(edge, **u1) == await known(edge, tags=["a"]) == set()
    assert await known(edge, tags=["b"], **u2) == {"lives in Graz"}


async def test_the_neighbours_of_a_hit_obey_a_metadata_filter(edge: Edge) -> None:
    for position, (user, text) in enumerate([("u1", "tea"), ("u2", "secret"), ("u1", "milk")]):
        place = {"sequence": "chat", "position": position}
        await call(edge, "remember", content=text, **place, **labels("metadata", user))
    found = await call(edge, "recall", query="tea", around=2, filters=labels("metadata", "u1"))
    assert [each["content"] for each in found["results"][0]["around"]] == ["milk"]

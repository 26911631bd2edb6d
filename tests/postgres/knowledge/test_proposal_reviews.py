"""The list of proposals has what a person needs to decide on them, also in users' graphs."""

from __future__ import annotations

from typing import Any

import pytest

from tests.support.commands import run
from tests.support.proposals import applied, city, propose
from tests.support.services import Edge, edge, served
from tests.support.user_erasures import ok

__all__ = ["edge", "served"]

pytestmark = pytest.mark.postgres

LIST = "/api/ontology/proposals"


async def pending(edge: Edge, **query: Any) -> Any:
    answer = await edge.get(LIST, params={"status": "pending"} | query)
    assert answer.is_success, answer.text
    return answer.json()


async def test_a_proposal_has_the_current_value_and_its_source(edge: Edge) -> None:
    await applied(edge, "set_claim_value", city("Bremen"))
    await applied(edge, "set_claim_value", city("Blue") | {"claim_key": "door"})
    said = await ok(edge, "/api/memory/remember", {"content": "Ann moved to Kiel", "who": "Bo"})
    given = city("Kiel") | {"entity": "ANN", "claim_key": "City"}
    made = await propose(edge, "set_claim_value", given, source_kind="memory", source_id=said["id"])

    (listed,) = (await pending(edge))["items"]
    assert listed["current"] == ["Bremen"]
    assert (listed["source"]["who"], listed["source"]["excerpt"]) == ("Bo", "Ann moved to Kiel")
    assert (await edge.get(f"{LIST}/{made['id']}")).json() == listed
    await applied(edge, "set_claim_value", city("Hamburg"))
    assert (await pending(edge))["items"][0]["current"] == ["Hamburg"]


async def test_the_ids_in_a_payload_have_names(edge: Edge) -> None:
    claim = (await applied(edge, "set_claim_value", city("Bremen")))["result"]
    ends = {"source_entity": "Ann", "link_type": "part_of", "target_entity": "Crew"}
    link = (await applied(edge, "create_link", ends))["result"]
    by_id = city("Kiel") | {"entity": claim["entityId"], "aspect": claim["aspectId"]}
    for operation, payload, current, names in (
        ("archive_claim_value", {"attribute": claim["attributeId"]}, ["Bremen"], ["Bremen"]),
        ("archive_link", {"link": link["dependencyId"]}, *[["Ann part of Crew"]] * 2),
        ("merge_entities", {"entity": "Crew", "sources": [claim["entityId"]]}, [], ["Ann"]),
        ("add_claim_value", by_id, ["Bremen"], ["Ann", "home"]),
        ("create_entity", {"name": "Redis"}, [], []),
    ):
        await propose(edge, operation, payload)
        (listed,) = (await pending(edge, operation=operation))["items"]
        assert (listed["current"], [*listed["names"].values()]) == (current, names), operation


async def test_the_proposals_of_all_users_are_counted_and_paged(edge: Edge) -> None:
    await propose(edge, "set_claim_value", city("Kiel"))
    for user in ("ada", "bo", "cy"):
        await applied(edge, "set_claim_value", city(f"Town of {user}"), user_id=user)
        await propose(edge, "set_claim_value", city("Kiel"), user_id=user)
    await ok(edge, "/api/users/restrict", {"user_id": "cy", "agent_id": "default"})

    general = await pending(edge)
    assert (general["total"], general["ofUsers"]) == (1, 2)
    pages = [await pending(edge, all_users=True, limit=2, offset=offset) for offset in (0, 2)]
    assert [(page["total"], len(page["items"])) for page in pages] == [(3, 2), (3, 1)]
    found = {each.get("userId"): each["current"] for page in pages for each in page["items"]}
    assert found == {None: [], "ada": ["Town of ada"], "bo": ["Town of bo"]}
    own = await pending(edge, user_id="ada")
    assert (own["total"], "ofUsers" in own) == (1, False)


async def test_a_token_without_all_users_learns_nothing_of_users_proposals(edge: Edge) -> None:
    await propose(edge, "set_claim_value", city("Kiel"), user_id="ada")
    token = edge.token("agent", {"agent": "default"})
    page = (await edge.get(LIST, token=token)).json()
    assert page == {"limit": 50, "offset": 0, "items": [], "total": 0}
    assert (await edge.get(LIST, params={"all_users": True}, token=token)).status_code == 403


@pytest.mark.slow
async def test_the_command_leads_to_users_proposals(served: Edge) -> None:
    await applied(served, "set_claim_value", city("Bremen"), user_id="ada")
    for name in ("Kiel", "Ulm"):
        evidence = [{"quote": f"I live in {name}"}]
        await propose(served, "set_claim_value", city(name), user_id="ada", evidence=evidence)
    words = ("ontology", "proposals", "list", "--status", "pending")
    assert "2 more in users' graphs: add --all-users" in (await run(served, *words)).stderr
    shown = await run(served, *words, "--all-users", "--limit", "1")
    assert all(each in shown.stdout for each in ("ada", "Bremen", "value: ", "I live in"))
    assert "1 to 1 of 2; more with --offset 1" in shown.stderr

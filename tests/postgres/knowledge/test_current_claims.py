"""Claims over time: what supersedes one, `as_of`, entity names, and edits of their source."""

from __future__ import annotations

from typing import Any

import pytest

from tests.support.changing_facts import post, store
from tests.support.mcp_calls import tool
from tests.support.services import Edge, edge

__all__ = ["edge"]

pytestmark = pytest.mark.slow

SLOT = {"entity": "Ada", "aspect": "life", "claim_key": "city"}
LINK = {"source_entity": "Ada", "link_type": "uses", "target_entity": "Vim"}


async def claim(edge: Edge, value: str, how: str = "add", status: int = 200, **more: Any) -> Any:
    payload = SLOT | {"value": value} | more
    operation = f"{how}_claim_value"
    return await post(
        edge, "ontology/operations/apply", status, operation=operation, payload=payload
    )


async def values(edge: Edge, **params: str) -> set[str]:
    wanted = {"entity": "Ada", "aspect": "life"} | params
    answer = await edge.get("/api/knowledge/navigation/attributes", params=wanted)
    return {each["content"] for each in answer.json()["items"]}


async def links(edge: Edge, **params: str) -> int:
    answer = await edge.get("/api/knowledge/entities/Ada/dependencies", params=params)
    return len(answer.json()["items"])


def facts(*texts: str, apply: bool = True) -> dict[str, Any]:
    claims = [SLOT | {"value": text} for text in texts]
    return {"claims": claims, "links": [LINK], "apply": apply}


async def test_only_a_plain_correction_supersedes_a_value(edge: Edge) -> None:
    pairs = {
        "allergy": ("is allergic to peanuts", "is not allergic to shellfish"),
        "medication": ("takes 10 mg of ramipril", "takes 500 mg of metformin"),
        "skill": ("knows how to sail", "knows how to ski"),
        "city": ("lives in Nantes", "now lives in Graz"),
    }
    for key, pair in pairs.items():
        for value in pair:
            await claim(edge, value, claim_key=key)
        assert await values(edge, claim=key) == set(pair[1:] if key == "city" else pair)


async def test_a_value_can_name_the_one_that_it_replaces(edge: Edge) -> None:
    await claim(edge, "Nantes")
    lyon = (await claim(edge, "Lyon"))["proposal"]["result"]["attributeId"]
    await claim(edge, "Graz", status=400, replaces="Rome")
    for _ in range(2):
        await claim(edge, "Graz", replaces="nantes")
    assert await values(edge) == {"Lyon", "Graz"}
    await claim(edge, "Oslo", replaces=[lyon, "Graz"])
    assert await values(edge) == {"Oslo"}
    await claim(edge, "never Paris", kind="constraint")
    await claim(edge, "anywhere", status=409, kind="constraint", replaces="never Paris")


@pytest.mark.parametrize("how", ["add", "set"])
async def test_values_are_ordered_by_when_they_were_true(edge: Edge, how: str) -> None:
    cities = {"2025": "Nantes", "2022": "Nantes", "2024": "Graz", "2023": "Oslo"}
    for year, city in [*cities.items()] * 2:
        await claim(edge, f"now lives in {city}", how, created_at=f"{year}-01-01")
    assert await values(edge) == {"now lives in Nantes"}
    assert await values(edge, as_of="2021-06-01") == set()
    for year, city in cities.items():
        as_of, expected = f"{year}-06-01", [f"now lives in {city}"]
        assert [*await values(edge, as_of=as_of)] == expected
        answer = await post(edge, "memory/recall", query="the city of Ada", as_of=as_of)
        assert [hit["content"] for hit in answer["results"]] == expected
        assert city in str(await tool(edge, "knowledge", {"entity": "Ada", "as_of": as_of}))
    assert await edge.world.value("SELECT count(*) FROM claims") == len(cities)


async def test_a_claim_has_the_time_of_its_source(edge: Edge) -> None:
    await store(edge, "Ada moved to Graz", "2024-01-01", facts=facts("now lives in Graz"))
    await store(edge, "Ada is in Nantes", "2023-01-01", facts=facts("lives in Nantes"))
    assert await values(edge) == {"now lives in Graz"}
    assert await values(edge, as_of="2023-06-01") == {"lives in Nantes"}


async def test_claims_and_links_end_when_their_source_is_replaced(edge: Edge) -> None:
    old = await store(edge, "Ada uses Vim in Nantes", "2023-01-01", facts=facts("Nantes"))
    new = await store(edge, "Ada left", "2024-01-01", replaces=old)
    assert (await values(edge), await links(edge)) == (set(), 0)
    then = {"as_of": "2023-06-01"}
    assert (await values(edge, **then), await links(edge, **then)) == ({"Nantes"}, 1)
    hits = (await post(edge, "memory/recall", query="Ada Nantes"))["results"]
    assert not [hit for hit in hits if "Nantes" in hit["content"]]
    newer = await store(edge, "Ada travels", replaces=new)
    await post(edge, "memory/forget", id=new)
    assert (await values(edge), await links(edge)) == (set(), 0)
    await post(edge, "memory/forget", id=newer)
    assert (await values(edge), await links(edge)) == ({"Nantes"}, 1)


async def test_derived_facts_follow_an_edit_of_their_source(edge: Edge) -> None:
    text = "Ada lives in Nantes. Ada keeps bees. Ada uses Vim."
    source = await store(edge, text, facts=facts("lives in Nantes", "keeps bees"))
    await post(edge, "memory/modify", id=source, content=f"{text} She sings.")
    assert (await values(edge), await links(edge)) == ({"lives in Nantes", "keeps bees"}, 1)
    edited = "Ada lives in Graz. Ada keeps bees. Ada uses Emacs."
    await post(edge, "memory/modify", id=source, content=edited)
    assert (await values(edge), await links(edge)) == ({"keeps bees"}, 0)
    hits = (await post(edge, "memory/recall", query="lives in Nantes"))["results"]
    assert not [hit for hit in hits if "Nantes" in hit["content"]]


async def test_a_proposal_is_rejected_when_its_source_no_longer_says_it(edge: Edge) -> None:
    proposed = facts("lives in Nantes", apply=False)
    source = await store(edge, "Ada lives in Nantes. Ada uses Vim.", facts=proposed)
    await post(edge, "memory/modify", id=source, content="Ada lives in Graz. Ada uses Vim.")
    items = (await edge.get("/api/ontology/proposals")).json()["items"]
    statuses = {each["operation"]: each["status"] for each in items}
    assert statuses == {"add_claim_value": "rejected", "create_link": "pending"}


async def test_a_source_that_is_stored_again_keeps_only_its_new_facts(edge: Edge) -> None:
    for text, value in (("Ada lives in Nantes", "France"), ("Ada lives in Graz", "Austria")):
        await store(edge, text, source_id="profile", facts=facts(value))
    assert (await values(edge), await links(edge)) == ({"Austria"}, 1)


async def test_a_claim_lives_as_long_as_its_source(edge: Edge) -> None:
    await store(edge, "Ada lives in Nantes", ttl_seconds=60, facts=facts("Nantes"))
    await store(edge, "Ada lives in Nantes")
    assert await edge.world.value("SELECT count(expires_at) FROM memories") == 0


async def test_a_part_of_a_name_is_not_the_entity(edge: Edge) -> None:
    await claim(edge, "peanuts", entity="Joanna Reyes", claim_key="allergy")
    asked = {"aspect": "life", "claim": "allergy"}
    for name in ("Anna", "Reyes", "Johanna Reyes"):
        answer = await tool(edge, "knowledge", asked | {"entity": name})
        assert answer["error"] == "Entity not found; similar names: Joanna Reyes"
    answer = await tool(edge, "knowledge", asked | {"entity": "joanna reyes"})
    assert answer["entity"] == "Joanna Reyes"


async def test_any_explicit_name_is_stored_and_a_bad_one_is_refused_at_once(edge: Edge) -> None:
    fact = {"aspect": "work", "claim": "role", "value": "runs the servers"}
    for name in ("Bob", "Eva", "AWS", "IT", "1984", "Primary Care"):
        proposal = (await tool(edge, "propose_fact", fact | {"entity": name}))["proposal"]
        await post(edge, f"ontology/proposals/{proposal}/apply")
        assert (await tool(edge, "knowledge", fact | {"entity": name, "value": None}))["values"]
    refused = await tool(edge, "propose_fact", fact | {"entity": "x" * 257})
    assert refused["error"] == "payload.entity is longer than 256 characters"

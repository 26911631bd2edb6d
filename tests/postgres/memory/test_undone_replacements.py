"""A replaced memory is superseded only while a successor lives, which takes over its role."""

from __future__ import annotations

import json
from uuid import UUID

import pytest

from node.memory.superseding import corrections
from storage.identity.records import MAX_CORRECTED
from tests.support.changing_facts import GRAZ, NANTES, NDJSON, found, listed, post, store
from tests.support.services import Edge, edge

__all__ = ["edge"]

pytestmark = pytest.mark.slow

OSLO = "Ada lives in Oslo"


async def chain(edge: Edge, **fields) -> list[str]:
    ids = [await store(edge, NANTES, "2023-01-01", **fields)]
    for text, at in ((GRAZ, "2024-01-01"), (OSLO, "2025-01-01")):
        ids.append(await store(edge, text, at, replaces=ids[-1], **fields))
    return ids


async def colleagues(edge: Edge) -> None:
    assert (await edge.post("/api/projects", {"name": "team"})).is_success
    for name in ("ann", "bob"):
        body = {"name": name, "project": "team", "read_policy": "shared"}
        assert (await edge.post("/api/agents", body)).is_success


@pytest.mark.parametrize("visibility", ["global", "private"])
async def test_forgetting_a_replacement_goes_back_one_step(edge: Edge, visibility: str) -> None:
    nantes, graz, oslo = await chain(edge, visibility=visibility)
    await post(edge, "memory/forget", id=oslo)
    assert await found(edge) == {graz}
    assert await found(edge, as_of="2023-06-01") == {nantes}
    await post(edge, "memory/forget", id=graz)
    assert await found(edge) == {nantes}


async def test_forgetting_the_middle_of_a_chain_brings_nothing_back(edge: Edge) -> None:
    nantes, graz, oslo = await chain(edge)
    await post(edge, "memory/forget", id=graz)
    assert await found(edge) == {oslo}
    await post(edge, "memory/forget", id=oslo)
    assert await found(edge) == {nantes}


async def test_a_replacement_that_returns_holds_again(edge: Edge) -> None:
    _, graz, oslo = await chain(edge)
    await post(edge, "memory/delete", id=oslo)
    assert await found(edge) == {graz}
    await post(edge, "memory/recover", id=oslo)
    assert await found(edge) == {oslo}
    for visibility, current in (("archived", graz), ("private", oslo)):
        await post(edge, "memory/modify", id=oslo, visibility=visibility)
        assert await found(edge) == {current}


async def test_a_memory_that_was_deleted_meanwhile_is_recovered_as_current(edge: Edge) -> None:
    _, graz, oslo = await chain(edge)
    await post(edge, "memory/delete", id=graz)
    await post(edge, "memory/forget", id=oslo)
    await post(edge, "memory/recover", id=graz)
    assert await found(edge) == {graz}


async def test_a_stored_memory_can_become_a_replacement(edge: Edge) -> None:
    graz, nantes = await store(edge, GRAZ), await store(edge, NANTES, pinned=True)
    assert await store(edge, GRAZ, replaces=nantes) == graz
    assert await listed(edge, pinned="true") == [graz]
    await post(edge, "memory/forget", id=graz)
    assert await found(edge) == {nantes}


async def test_two_memories_that_replace_each_other_come_to_rest(edge: Edge) -> None:
    nantes = await store(edge, NANTES)
    graz = await store(edge, GRAZ, replaces=nantes)
    await post(edge, "memory/modify", id=graz, visibility="archived")
    await store(edge, NANTES, replaces=graz)
    await post(edge, "memory/modify", id=graz, visibility="private")
    for _ in range(2):
        await corrections.review(edge.world.context)
        assert await found(edge) == {graz}


async def test_an_imported_replacement_can_be_undone(edge: Edge) -> None:
    await chain(edge)
    await edge.world.agent("bob")
    for line in (await edge.get("/api/memory/export")).text.splitlines():
        body = json.dumps(json.loads(line) | {"to_agent": "bob", "adopt": True})
        await edge.request("POST", "/api/memory/import", content=body, headers=NDJSON)
    graz = await listed(edge, agent_id="bob", as_of="2024-06-01")
    await post(edge, "memory/forget", ids=await listed(edge, agent_id="bob"), agent_id="bob")
    assert await listed(edge, agent_id="bob") == graz


async def test_replacements_of_earlier_releases_hold_and_can_be_undone(edge: Edge) -> None:
    nantes, graz, oslo = await chain(edge)
    gone = await store(edge, "Bo keeps ants", replaces=await store(edge, "Bo keeps bees"))
    await edge.world.rows("UPDATE memories SET corrects = NULL, replaced = false")
    await post(edge, "memory/forget", id=gone)
    await corrections.review(edge.world.context)
    await post(edge, "memory/forget", id=graz)
    assert await listed(edge) == [oslo]
    await post(edge, "memory/forget", id=oslo)
    assert await listed(edge) == [nantes]


async def test_more_own_memories_than_a_diff_names_do_not_displace_a_colleagues(edge: Edge) -> None:
    await colleagues(edge)
    wrong = await store(edge, NANTES, agent_id="ann")
    own = [await store(edge, f"Note {n}", agent_id="bob") for n in range(MAX_CORRECTED)]
    own.append(await store(edge, GRAZ, replaces=wrong, agent_id="bob"))
    merged = await store(edge, OSLO, replaces=own, agent_id="bob")
    last = await store(edge, "Ada lives in Rome", replaces=merged, agent_id="bob")
    assert await listed(edge, agent_id="ann") == [last]
    await post(edge, "memory/forget", id=merged, agent_id="bob")
    assert await listed(edge, agent_id="ann") == [last]
    await post(edge, "memory/forget", id=last, agent_id="bob")
    assert {*await listed(edge, agent_id="ann", limit="100")} == {*own}


@pytest.mark.parametrize("author", ["ann", "bob"])
async def test_the_successor_of_a_rule_is_a_rule(edge: Edge, author: str) -> None:
    await colleagues(edge)
    role = {"type": "constraint", "pinned": True, "importance": 0.75}
    rule = await store(edge, "Never push to main", agent_id="ann", **role)
    new = await store(edge, "Never push to trunk", replaces=rule, agent_id=author)
    stored = (await edge.get(f"/api/memory/{new}", params={"agent_id": author})).json()
    assert {name: stored[name] for name in role} == role
    for name in ("ann", "bob"):
        text = (await post(edge, "context", query="What is for lunch?", agent_id=name))["text"]
        assert ("trunk" in text, "to main" in text) == (True, False)
    note = await store(edge, "Push anywhere", replaces=new, type="decision", agent_id=author)
    assert await listed(edge, type="decision", agent_id=author) == [note]


@pytest.mark.parametrize(
    "right",
    [
        "The staging database listens on port 6543",
        "We moved the staging database to 6543 after last week's outage",
    ],
)
async def test_a_correction_comes_before_an_assistants_repetition(edge: Edge, right: str) -> None:
    await colleagues(edge)
    question = "Which port does the staging database use?"
    wrong = await store(edge, "The staging database listens on port 5432", agent_id="ann")
    messages = [
        {"role": "user", "content": question},
        {"role": "assistant", "content": "The staging database does use port 5432, Ann says."},
    ]
    await post(edge, "sessions/append", session="s", agent_id="bob", messages=messages)
    await store(edge, right, replaces=wrong, agent_id="ann")
    hits = (await post(edge, "memory/recall", query=question, agent_id="bob"))["results"]
    assert hits[0]["content"] == right
    await edge.world.context.residency.make_cold([UUID(hits[0]["id"]).bytes])
    hits = (await post(edge, "memory/recall", query=question, agent_id="bob"))["results"]
    assert hits[0]["content"] == right

"""The user comes first in a context, with current facts and without padding; and the profile."""

from __future__ import annotations

import json
from datetime import date

import pytest
import trio

from erasure import driver
from mnemesh.client import filters
from node.upgrade import statement_scan
from tests.support.commands import done, run
from tests.support.contexts import profile, say, sections
from tests.support.mcp_calls import tool
from tests.support.memory_calls import post
from tests.support.port import Port, port
from tests.support.services import Edge, edge, served, upgrade_context

__all__ = ["edge", "port", "served"]

pytestmark = pytest.mark.postgres

ALLERGY = "I'm allergic to wool, so please never suggest merino stuff."


async def test_general_memories_neither_crowd_out_the_user_nor_pad(edge: Edge) -> None:
    await say(edge, "2026-03-02", ALLERGY, "Understood.")
    await say(edge, "2026-04-02", "The branch in Jena lost my parcel.", "We will send another.")
    closed = [f"Branch {n} of our shop is closed on public holiday {n * 7}." for n in range(60)]
    general = ["Merino base layers are our warmest choice for winter.", *closed]
    memories = [{"content": each} for each in general]
    await post(edge, "memory/remember/batch", memories=memories, general=True)

    found = await sections(edge, "Can you recommend a warm base layer for winter?", user_id="ann")
    assert (found["profile"], [x for x in found["memories"] if x in general]) == (
        [ALLERGY],
        general[:1],
    )
    found = await sections(edge, "Is the branch closed on holidays?", user_id="ann", max_tokens=200)
    assert "The branch in Jena lost my parcel." in found["memories"]
    assert await sections(edge, "hello!", user_id="ann") == {"profile": [ALLERGY]}
    start = await sections(edge, "hello!", user_id="ann", session="new")
    assert start["recent"] == ["We will send another.", "The branch in Jena lost my parcel."]
    pasted = f"{'a line of a log ' * 5_000}\nWhich base layer is the warmest?"
    assert ALLERGY in (await sections(edge, pasted, user_id="ann"))["profile"]


async def test_a_change_stays_in_the_profile_when_its_whole_turn_is_a_hit(edge: Edge) -> None:
    await say(edge, "2026-01-05", "pls ship everything to 12 Mill Lane, Leeds from now on")
    await say(edge, "2026-06-05", "we moved, new place is 3 Harbour Rd. where's order 8812?")
    profile = (await sections(edge, "where will you send order 8812?", user_id="ann"))["profile"]
    assert any("Harbour Rd" in each for each in profile), profile


async def test_a_profile_follows_its_memories(edge: Edge) -> None:
    (size, _, long) = await say(
        edge, "2026-01-05", "My shoe size is 40", "I love hiking!", f"It came. {ALLERGY} Any socks?"
    )
    (new,) = await say(edge, "2026-06-05", "My shoe size is 41 now")
    first = ["My shoe size is 40", f"It came. {ALLERGY} Any socks?"]
    assert await profile(edge) == [*first, "My shoe size is 41 now"]
    assert await profile(edge, as_of="2026-02-01T00:00:00Z") == first
    assert await profile(edge, user_id="bob") == []

    await edge.world.change("UPDATE memories SET standing = NULL")  # as 0.3 stored them
    assert await profile(edge) == [*first, "My shoe size is 41 now"]
    await statement_scan.scan(upgrade_context(edge.services))
    await post(edge, "memory/modify", id=long, content="I prefer cotton", user_id="ann")
    await post(edge, "memory/forget", id=new, user_id="ann")
    assert await profile(edge) == ["My shoe size is 40", "I prefer cotton"]
    await post(edge, "memory/delete", id=size, user_id="ann")
    await post(edge, "users/restrict", user_id="ann")
    assert await profile(edge) == []
    await post(edge, "users/unrestrict", user_id="ann")
    assert await profile(edge) == ["I prefer cotton"]


async def test_a_context_is_the_same_when_its_memories_are_cold(edge: Edge) -> None:
    await say(edge, "2026-03-02", ALLERGY, "Understood, no wool for you.")
    await post(edge, "memory/remember", content="Ann is a member.", user_id="ann", pinned=True)
    await say(edge, "2026-04-02", "The branch in Jena lost my parcel.", "We will send another.")
    hot = await sections(edge, "hello!", user_id="ann", session="new")
    assert (len(hot["profile"]), len(hot["recent"])) == (2, 2)
    residency = edge.services.index.residency
    assert residency.evict([each.id for each in residency.graph.residents()]) >= 5
    assert await sections(edge, "hello!", user_id="ann", session="new") == hot


@pytest.mark.slow
async def test_erasures_at_once_each_end_with_a_certificate_and_no_profile(edge: Edge) -> None:
    users = ["ann", "bob", "cleo", "never seen"]
    for user in users[:-1]:
        await say(edge, "2026-01-05", ALLERGY, user_id=user)
    assert await profile(edge) == [ALLERGY]
    states = []

    async def erase(user):
        done = await post(edge, "erasures/user", user_id=user)
        states.append(
            (await edge.get(f"/api/erasures/{done['erasure_id']}/certificate")).status_code
        )
        assert await profile(edge, user_id=user) == []

    async with trio.open_nursery() as driving:
        await driving.start(driver.run, edge.services.erasure)
        async with trio.open_nursery() as nursery:
            for user in users:
                nursery.start_soon(erase, user)
        driving.cancel_scope.cancel()
    assert states == [200] * len(users)


async def test_an_erasure_without_a_certificate_in_time_fails(edge: Edge, monkeypatch) -> None:
    monkeypatch.setattr("node.privacy.operations.waiting.CERTIFICATE_WAIT_S", 0.0)
    await say(edge, "2026-01-05", ALLERGY)
    answer = await edge.post("/api/erasures/user", {"user_id": "ann"})  # nothing drives it
    assert answer.json()["code"] == "erasure_unfinished"


async def test_a_repository_gets_only_personal_statements_from_others(edge: Edge) -> None:
    said = "I'm colour-blind. Never push to main. Can you fix the chart?"
    await say(edge, "2026-01-05", said, metadata={"repository": "bank"})
    await say(
        edge,
        "2026-01-06",
        "We decided to use pnpm. Add the chart.",
        metadata={"repository": "shop"},
    )
    asked = {"user_id": "ann", "repository": "shop"}
    first = await post(edge, "context", **asked)
    assert [(each["label"], each["content"]) for each in first["parts"]] == [
        ("user (said elsewhere)", "I'm colour-blind."),
        ("user", "We decided to use pnpm. …"),
    ]
    keys = [each["key"] for each in first["parts"]]
    again = await post(edge, "context", **asked, query="pnpm", session="s", exclude=keys)
    assert "pnpm" not in again["text"]


async def test_the_client_takes_the_options_of_a_recall(port: Port) -> None:
    async with port.client() as client:
        await client.remember("The plan Plus costs 9 euros")
        kai = client.for_user("kai")
        old = await kai.remember("Plan: Basic", created_at=date(2026, 1, 5))
        await kai.remember("Plan: Plus", replaces=old, tags="billing")
        context = await kai.context("plan", include_general=False)
        assert (f"{context}", [x.content for x in context.parts]) == (context.text, ["Plan: Plus"])
        assert "Plan: Basic" in f"{await kai.context('plan', as_of=date(2026, 2, 1))}"
        assert "euros" not in f"{await kai.context('plan', filters=filters(tags='billing'))}"
        found = await kai.context("plan", sections=["memories"])
        assert {each.section for each in found.parts} == {"memories"}
        hit = (await kai.recall("plus")).hits[0]
        assert json.loads(json.dumps(hit.to_dict()))["id"] == hit.id
        assert "Plan: Plus" in f"{await client.profile('kai')}"


async def test_an_agent_without_users_has_a_profile_at_every_interface(served: Edge) -> None:
    memory = (await post(served, "memory/remember", content="I prefer tabs"))["id"]
    await post(served, "memory/remember", content="Deploys run on Friday")
    (entry,) = (await tool(served, "profile", {}))["entries"]
    assert (entry["content"], entry["memory_id"]) == ("I prefer tabs", memory)
    assert (await run(served, "profile")).stdout.startswith(memory)
    assert (await done(served, "profile"))["entries"] == [entry]


async def test_the_user_header_of_a2a_is_refused_elsewhere(edge: Edge) -> None:
    headers = {"Mnemesh-User-Id": "ann"}
    for path in ("/api/memory/remember", "/mcp"):
        answer = await edge.request("POST", path, json={"content": ALLERGY}, headers=headers)
        assert (answer.status_code, "user_id" in answer.text) == (400, True)


@pytest.mark.parametrize("name", ["ann", "Ann"])
async def test_the_other_speakers_of_a_group_stay_out_of_the_profile(edge: Edge, name) -> None:
    messages = [
        {"role": "user", "name": "bram", "content": "I am diabetic and I take insulin."},
        {"role": "assistant", "content": "Any allergies?"},
        {"role": "user", "name": "cy", "content": "Yes, peanuts."},
        {"role": "user", "name": name, "content": "I am vegetarian."},
    ]
    await post(edge, "sessions/append", session="group", messages=messages, user_id="ann")
    await say(edge, "2026-03-02", ALLERGY)
    assert {*await profile(edge)} == {"I am vegetarian.", ALLERGY}
    context = await post(edge, "context", query="Who takes insulin?", user_id="ann")
    assert "bram: I am diabetic" in context["text"]

    await post(edge, "sessions/append", session="alone", messages=messages[:1], user_id="u-17")
    assert await profile(edge, user_id="u-17") == [messages[0]["content"]]

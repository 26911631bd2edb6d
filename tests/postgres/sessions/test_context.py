"""The context for a prompt: its sections, its users, and its record in a session."""

from __future__ import annotations

import json
from datetime import timedelta
from typing import Any

import pytest

from tests.support.contexts import sections
from tests.support.mcp_calls import tool
from tests.support.memory_calls import post
from tests.support.port import Port, port
from tests.support.services import Edge, edge
from tests.support.sessions import append, call, said, transcript

__all__ = ["edge", "port"]

pytestmark = pytest.mark.postgres

ROWS = "SELECT (SELECT count(*) FROM sessions), (SELECT count(*) FROM session_contexts), (SELECT count(*) FROM session_memories)"  # noqa: E501


async def claim(edge: Edge, entity: str, key: str, value: str, **more: Any) -> None:
    owner = {"user_id": more.pop("user_id")} if "user_id" in more else {}
    payload = {"entity": entity, "aspect": "life", "claim_key": key, "value": value} | more
    await post(
        edge, "ontology/operations/apply", operation="set_claim_value", payload=payload, **owner
    )


async def test_the_sections_come_in_order_and_the_first_survive_a_small_budget(edge: Edge) -> None:
    await claim(edge, "Harbour", "rule", "Never moor at the north pier", kind="constraint")
    await claim(edge, "Ann", "city", "Lives in Bergen", user_id="ann")
    await claim(edge, "Ann", "city", "Lives in Tromsø", user_id="ann")
    await post(edge, "memory/remember", content="Answer briefly", pinned=True, user_id="ann")
    await append(edge, "old", "The harbour fee is 30 crowns", user_id="ann")
    await call(edge, "end", session="old", summary="Fees were discussed", user_id="ann")
    await post(edge, "memory/remember", content="zebra quilt", user_id="ann")
    edge.world.configure(min_score=0.3)

    found = await sections(edge, "What is the Harbour fee?", user_id="ann", session="new")
    assert list(found) == ["constraints", "profile", "memories", "summary", "recent"]
    assert found["constraints"] == ["Never moor at the north pier"]
    assert found["profile"] == ["Answer briefly", "Lives in Tromsø"]
    assert found["memories"][0] == "The harbour fee is 30 crowns"
    assert (found["summary"], found["recent"]) == (["Fees were discussed"], ["zebra quilt"])
    small = await post(edge, "context", query="The Harbour fee?", user_id="ann", max_tokens=80)
    assert [part["section"] for part in small["parts"]] == ["constraints"]
    assert small["tokens"] <= 80
    assert small["omitted"] > 0


async def test_nothing_known_is_an_empty_text(edge: Edge) -> None:
    found = await post(edge, "context", query="anything")
    assert (found["text"], found["tokens"], found["parts"]) == ("", 0, [])


async def test_users_share_neither_sessions_nor_context(edge: Edge) -> None:
    for user in ("ann", "bob"):
        await append(edge, "main", f"My boat is called {user}boat", user_id=user)
        await call(edge, "end", session="main", user_id=user)
        await post(edge, "memory/remember", content=f"{user}pin", pinned=True, user_id=user)
        await claim(edge, "User", "car", f"{user}car", user_id=user)
    text = (await post(edge, "context", query="boat", user_id="ann", session="main"))["text"]
    assert all(f"ann{each}" in text for each in ("boat", "pin", "car"))
    assert "bob" not in text
    assert await sections(edge, "boat") == {}
    assert (await edge.get("/api/sessions")).json()["sessions"] == []
    assert "bob" not in json.dumps(await transcript(edge, "main", user_id="ann"))
    assert await call(edge, "forget", session="main", user_id="ann") == {"count": 1}
    assert len((await transcript(edge, "main", user_id="bob"))["turns"]) == 1


async def test_a_long_session_does_not_crowd_out_what_came_before(edge: Edge) -> None:
    await post(edge, "memory/remember", content="A ferry sank in 1952")
    edge.world.pass_time(minutes=1)
    await append(edge, "now", *(f"ferry timetable {number}" for number in range(60)))
    found = await sections(edge, "ferry timetable", session="now", own_turns=False)
    assert found == {"memories": ["A ferry sank in 1952"]}


async def test_the_profile_has_what_was_said_in_the_same_session(edge: Edge) -> None:
    said = "I use a wheelchair, is room 12 accessible?"
    await append(edge, "old", "I live in Nantes", user_id="ann")
    edge.world.pass_time(minutes=1)
    await append(edge, "now", said, "Room 12 has a ramp", "I live in Graz", user_id="ann")
    asked = {"session": "now", "own_turns": False, "user_id": "ann"}
    for query in ("Book room 12", "thanks"):
        found = await sections(edge, query, **asked)
        assert {*found["profile"]} == {said, "I live in Nantes", "I live in Graz"}
        assert "memories" not in found
    assert said not in (await sections(edge, said, **asked))["profile"]


async def test_a_session_shows_what_a_prompt_received_except_what_was_forgotten(edge: Edge) -> None:
    ids = (await append(edge, "old", "The boat is red", "The boat has two masts"))["ids"]
    await post(edge, "context", query="boat", session="new")
    assert len((await transcript(edge, "new"))["contexts"][0]["memories"]) == 2
    await post(edge, "memory/forget", id=ids[0])
    (shown,) = (await transcript(edge, "new"))["contexts"]
    assert ([each["id"] for each in shown["memories"]], shown["missing"]) == ([ids[1]], 1)
    assert await edge.world.rows(ROWS) == [(2, 1, 1)]


@pytest.mark.slow
async def test_retention_removes_old_records_unless_they_are_held(edge: Edge) -> None:
    await edge.world.agent("bob")
    await append(edge, "old", "The boat is red", agent_id="bob")
    await post(edge, "context", query="boat", session="empty", agent_id="bob")
    await call(edge, "end", session="empty", agent_id="bob")
    hold = await post(edge, "holds", scope={"kind": "agent", "id": "bob"}, ground="law")
    await call(edge, "forget", session="empty", agent_id="bob")
    edge.world.pass_time(days=91)
    assert (await edge.services.workers.retention.sweep())["sessionRecordsPurged"] == 0
    assert (await edge.request("DELETE", f"/api/holds/{hold['hold']}")).is_success
    assert (await edge.services.workers.retention.sweep())["sessionRecordsPurged"] == 2
    assert await edge.world.rows(ROWS) == [(1, 0, 0)]


async def test_an_export_recreates_its_sessions(edge: Edge) -> None:
    await edge.world.agent("bob")
    await append(edge, "s", "Where is the boat moored?", "At the south pier", harness="shop")
    before = await call(edge, "end", session="s", summary="About the boat")
    lines = [json.loads(each) for each in (await edge.get("/api/memory/export")).text.splitlines()]
    body = "".join(json.dumps(each | {"to_agent": "bob", "adopt": True}) + "\n" for each in lines)
    headers = {"Content-Type": "application/x-ndjson"}
    report = await edge.request("POST", "/api/memory/import", content=body, headers=headers)
    assert report.json()["stored"] == 3, report.text
    assert (await edge.get("/api/sessions?agent_id=bob")).json()["sessions"] == [before]
    again = await append(
        edge, "s", "Where is the boat moored?", "At the south pier", agent_id="bob", position=0
    )
    assert again["known"] == 2


@pytest.mark.parametrize("lost", ["DELETE FROM sessions", "UPDATE sessions SET next_position = 1"])
async def test_repeating_an_interrupted_import_completes_its_session(edge: Edge, lost) -> None:
    await append(edge, "s", "Where is the boat moored?", "At the south pier")
    exported = (await edge.get("/api/memory/export")).text
    headers = {"Content-Type": "application/x-ndjson"}

    async def sessions_after_import():
        report = await edge.request("POST", "/api/memory/import", content=exported, headers=headers)
        assert report.json()["deduped"] == 2, report.text
        return (await edge.get("/api/sessions")).json()["sessions"]

    before = (await edge.get("/api/sessions")).json()["sessions"]
    await edge.world.rows(lost)  # as if the node had stopped right after it stored the turns
    assert await sessions_after_import() == before
    ended = await call(edge, "end", session="s")
    assert await sessions_after_import() == [ended]


async def test_the_client_and_the_tools_keep_a_conversation(port: Port) -> None:
    async with port.client() as client:
        parts = {"role": "assistant", "content": [{"type": "text", "text": "It is red"}]}
        await client.append_turns("s", [*said("What colour is the boat?"), parts])
        assert (await client.end_session("s")).summary_kind == "extractive"
        assert "- assistant: It is red" in (await client.context("the boat's colour", 200)).text
    saved = {"session": "t", "messages": said("The mast is new"), "summary": "A new mast"}
    assert (await tool(port.edge, "save_conversation", saved))["next_position"] == 1
    assert "A new mast" in (await tool(port.edge, "context", {"query": "mast"}))["text"]


async def test_the_client_and_the_tool_take_a_ttl_for_turns(port: Port) -> None:
    async with port.client() as client:
        await client.append_turns("s", said("The boat is red"), ttl_s=timedelta(days=2))
    saved = {"session": "t", "messages": said("The mast is new"), "ttl_days": 2}
    await tool(port.edge, "save_conversation", saved)
    lifetimes = "SELECT array_agg(expires_at - created_at) FROM memories WHERE kind = 'cell'"
    assert await port.edge.world.value(lifetimes) == [timedelta(days=2)] * 2

"""The tools for models: over HTTP and over standard input and output, in both protocols."""

from __future__ import annotations

import json
import subprocess
import sys
from contextlib import AbstractAsyncContextManager
from pathlib import Path
from typing import Any

import pytest
import trio
from mcp.client.client import Client
from mcp.shared.exceptions import MCPError

from erasure import driver
from node.mcp.catalog import TOOLS
from tests.support.filter_examples import AS_JSON as FILTER_EXAMPLES
from tests.support.mcp_calls import over_http, over_stdio, tool
from tests.support.services import Edge, edge, served

__all__ = ["edge", "served"]

pytestmark = pytest.mark.postgres

PROGRAM = [sys.executable, "-m", "node.cli.main", "mcp"]
ROOT = Path(__file__).parents[3]


def connected(edge: Edge, way: str, mode: str) -> AbstractAsyncContextManager[Client]:
    if way == "http":
        return over_http(edge, mode)
    return over_stdio(PROGRAM, edge.environment | {"PYTHONPATH": str(ROOT)}, mode)


async def fields(client: Client, name: str, **arguments: Any) -> dict[str, Any]:
    """What a tool answers to programs; its text has the same."""
    answer = await client.call_tool(name, arguments)
    assert not answer.is_error, answer
    assert answer.content
    found: dict[str, Any] = answer.structured_content
    return found


@pytest.mark.slow
@pytest.mark.parametrize("way", ["http", "stdio"])
@pytest.mark.parametrize("mode", ["2026-07-28", "legacy"])
async def test_every_tool_does_what_http_does(served: Edge, way: str, mode: str) -> None:
    async with connected(served, way, mode) as client:
        listed = await client.list_tools()
        assert [each.name for each in listed.tools] == [each.name for each in TOOLS]
        described = [
            each.model_dump_json(by_alias=True, exclude_none=True) for each in listed.tools
        ]
        assert sum(map(len, described)) <= 12_000  # a part of each prompt of their users

        tea = await fields(client, "remember", content="Alice likes tea", tags=["people"])
        many = await fields(
            client,
            "remember_many",
            memories=[{"content": "Alice likes tea"}, {"content": ""}, {"content": "Bob sails"}],
        )
        assert [each.get("deduped", each.get("code")) for each in many["results"]] == [
            True,
            "invalid",
            False,
        ]
        changed = await fields(client, "update_memory", id=tea["id"], importance=0.9)
        row = (await served.get(f"/api/memory/{tea['id']}")).json()
        assert changed.items() <= row.items()
        if (way, mode) != ("http", "legacy"):  # it says its name before the first call only
            assert row["metadata"]["host"] == "mcp"

        found = await fields(client, "recall", query="what does Alice like?", limit=1)
        body = {"query": "what does Alice like?", "limit": 1}
        (hit,) = (await served.post("/api/memory/recall", body)).json()["results"]
        assert found["memories"][0].items() <= hit.items()
        assert (found["degraded"], found["omitted"]) == ([], 0)

        page = await fields(client, "list_memories")
        rows = (await served.get("/api/memories")).json()["memories"]
        assert [each["id"] for each in page["memories"]] == [each["id"] for each in rows]

        one = await fields(client, "get_memory", id=tea["id"], history=True)
        events = (await served.get(f"/api/memory/{tea['id']}/history")).json()["events"]
        assert [each["event"] for each in one["history"]] == [each["event"] for each in events]

        assert (await fields(client, "memory_status"))["ready"] is True
        text = (await client.read_resource(f"mnemesh://memory/{tea['id']}")).contents[0]
        assert "Alice likes tea" in text.text  # type: ignore[union-attr]
        taste = {"entity": "Alice", "aspect": "taste", "claim": "drink", "value": "tea"}
        proposed = await fields(client, "propose_fact", **taste, evidence="Alice likes tea")
        log = f"/api/ontology/proposals/{proposed['proposal']}"
        assert (await served.get(log)).json()["evidence"] == [{"quote": "Alice likes tea"}]
        await served.post(f"{log}/apply", {})
        known = await fields(client, "knowledge", entity="alice")
        assert known == (await served.post("/api/knowledge/expand", {"entity": "alice"})).json()
        slot = {name: taste[name] for name in ("entity", "aspect", "claim")}
        (value,) = (await fields(client, "knowledge", **slot))["values"]
        assert (value["status"], value["value"]) == ("active", "tea")
        text = (await client.read_resource("mnemesh://entity/Alice")).contents[0]
        assert "- taste, drink: tea" in text.text  # type: ignore[union-attr]
        gone = await fields(client, "forget", ids=[tea["id"]])
        assert gone == {"forgotten": [tea["id"]], "already": []}
        with pytest.raises(MCPError, match="not_found: memory not found"):
            await client.read_resource(f"mnemesh://memory/{tea['id']}")
        (served.services.workspace.root / "SOUL.md").write_text("Speak like a sailor.")
        (own,) = (await client.read_resource("mnemesh://identity")).contents
        assert own.text == "Speak like a sailor."  # type: ignore[union-attr]
        begin = str((await client.get_prompt("start_task", {"topic": "tea"})).messages)
        assert begin.index("sailor") < begin.index("tea")


@pytest.mark.slow
async def test_the_arguments_of_the_schemas_are_accepted(edge: Edge) -> None:
    await edge.world.agent("ann", project_id=await edge.world.project("red"))
    examples: dict[str, Any] = {
        "content": "x",
        "query": "x",
        "type": "task",
        "tags": ["a"],
        "importance": 1,
        "project": "red",
        "who": "eve",
        "ttl_days": 1,
        "created_at": "2026-01-01T00:00:00Z",
        "limit": 1,
        "max_tokens": 100,
        "since": "2026-01-01T00:00:00Z",
        "pinned": True,
        "private": False,
        "until": "2027-01-01T00:00:00+01:00",
        "include_superseded": True,
        "reach": "mesh",
        "around": 1,
        "history": True,
        "reason": "a test",
        "metadata": {"status": "open"},
        "entity": "the harbour",
        "aspect": "trade",
        "claim": "goods",
        "value": "salt and fish",
        "group": "sea",
        "evidence": "they sell salt",
        "as_of": "2099-01-01",
        "now": "Asia/Tokyo",
        "replaces": [],
        "scope": "flat",
        "session": "monday",
        "messages": [{"role": "user", "content": "z"}],
        "summary": "We talked",
        "everywhere": True,
        "only_new": True,
        "scrub": True,
        "if_version": "",
        "filters": {"who": "eve"},
        "show": "brief",
        "exact": "x",
        "contains": "x",
    }
    claim = {"entity": "the harbour", "aspect": "trade", "claim_key": "goods", "value": "salt"}
    link = {"source_entity": "the harbour", "link_type": "uses", "target_entity": "the quay"}
    examples["facts"] = {"claims": [claim], "links": [link | {"reason": "it is near"}]}
    examples["memories"] = [{**examples, "content": "y"}]
    (many,) = (each for each in TOOLS if each.name == "remember_many")
    known = many.fields["memories"]["items"]["properties"]
    examples["memories"][0] = {name: examples[name] for name in known} | {"content": "y"}
    place = "/mcp?agent=ann"
    stored = await tool(edge, "remember", {"content": "first"}, place=place)
    page = await tool(edge, "list_memories", {"limit": 1}, place=place)
    assert "next_cursor" not in page
    slot = {"operation": "set_claim_value", "payload": claim, "agent_id": "ann"}
    assert (await edge.post("/api/ontology/operations/apply", slot)).is_success
    examples |= {"id": stored["id"], "ids": [stored["id"]]}
    examples = FILTER_EXAMPLES | examples
    for each in TOOLS:
        # A list is either a page or an exact search.
        alternatives = [{"exact", "include_superseded"}, {"contains"}]
        for unused in alternatives if each.name == "list_memories" else [set()]:
            given = {name: examples[name] for name in each.fields.keys() - {"cursor", *unused}}
            answer = await tool(edge, each.name, given, place=place)
            assert "error" not in answer, (each.name, answer)
            assert all("error" not in one for one in answer.get("results", ())), answer


async def test_memories_are_found_by_the_metadata_that_a_tool_gave_them(edge: Edge) -> None:
    item = {"content": "the roof was mended", "metadata": {"year": 2026}}
    await tool(edge, "remember_many", {"memories": [item]})
    stored = await tool(edge, "remember", {"content": "the roof leaks", "metadata": {"year": 2020}})
    for name, query in (("recall", {"query": "roof"}), ("list_memories", {})):
        given = query | {"metadata": {"year": {"$lt": 2024}}}
        (found,) = (await tool(edge, name, given))["memories"]
        assert (found["id"], found["metadata"]) == (stored["id"], {"year": 2020}), name
    changed = {"id": stored["id"], "metadata": {"year": 2025}}
    assert (await tool(edge, "update_memory", changed))["metadata"] == {"year": 2025}
    refused = await tool(edge, "remember", {"content": "x", "metadata": {"a": "x" * 17_000}})
    assert refused["error"] == "metadata exceeds 16384 bytes"


async def test_wrong_arguments_are_told_by_code_and_field(edge: Edge) -> None:
    wrong: dict[str, tuple[dict[str, Any], str]] = {
        "remember": ({"content": "x", "ttl_days": 0}, "ttl_days must be a positive integer, not 0"),
        "remember_many": ({"memories": []}, "memories must have 1 to 100 items"),
        "recall": ({"query": "x", "depth": 1}, "unknown field: depth"),
        "get_memory": ({"id": "abc"}, 'id must be a UUID, not "abc"'),
        "list_memories": (
            {"since": "yesterday"},
            'since must be a date or time like 2026-08-01T12:00:00Z, not "yesterday"',
        ),
        "update_memory": ({"pinned": True}, "id is required"),
        "forget": ({"reason": "x"}, "ids is required"),
        "knowledge": ({"aspect": "x"}, "entity is required"),
        "propose_fact": ({"entity": "x", "aspect": "x", "claim": "x"}, "value is required"),
        "memory_status": ({"x": 1}, "unknown field: x"),
        "context": ({"depth": 1}, "unknown field: depth"),
        "profile": ({"depth": 1}, "unknown field: depth"),
        "save_conversation": ({"messages": [{"role": "user"}]}, "session is required"),
    }
    assert set(wrong) == {each.name for each in TOOLS}
    for name, (given, text) in wrong.items():
        assert await tool(edge, name, given) == {"error": text, "code": "invalid"}, name


async def test_an_answer_keeps_to_its_tokens_and_says_what_it_left_out(edge: Edge) -> None:
    for number in range(6):
        await edge.world.store(
            edge.services.agents.resolve("default"), f"harbour {number} " + "tide " * 100
        )
    few = await tool(edge, "recall", {"query": "harbour tide", "max_tokens": 500})
    assert 1 <= len(few["memories"]) < 6
    assert len(few["memories"]) + few["omitted"] == 6
    (cut,) = (await tool(edge, "recall", {"query": "harbour", "max_tokens": 20}))["memories"]
    assert len(cut["content"]) < cut["characters"]
    seen: list[str] = []
    given: dict[str, Any] = {"limit": 4}
    while True:
        page = await tool(edge, "list_memories", given)
        seen += [each["id"] for each in page["memories"]]
        if "next_cursor" not in page:
            break
        given["cursor"] = page["next_cursor"]
    assert len(seen) == len(set(seen)) == 6


@pytest.mark.slow
async def test_an_erased_agent_is_told_so_by_every_tool(edge: Edge) -> None:
    await edge.world.agent("ann")
    token = edge.token("agent", {"agent": "ann"})
    stored = await tool(edge, "remember", {"content": "x"}, token=token)
    begun = await edge.post("/api/erasures", {"scope": {"kind": "agent", "id": "ann"}})
    await driver.drive(edge.services.erasure, begun.json()["erasure_id"])
    given = {"content": "x", "query": "x", "id": stored["id"], "ids": [stored["id"]]}
    given["memories"] = [{"content": "x"}]
    given |= {"session": "x", "messages": [{"role": "user", "content": "x"}]}
    given |= dict.fromkeys(("entity", "aspect", "claim", "value"), "x")
    for each in TOOLS:
        arguments = {name: given[name] for name in each.required}
        answer = await tool(edge, each.name, arguments, token=token)
        code = answer["results"][0]["code"] if "results" in answer else answer["code"]
        assert code == "scope_erased", (each.name, answer)


async def test_only_posts_are_answered_and_only_with_a_credential(edge: Edge) -> None:
    for method in ("GET", "DELETE"):
        assert (await edge.request(method, "/mcp")).status_code == 405
    refused = await edge.post("/mcp", {}, local=False)
    assert (refused.status_code, refused.headers["www-authenticate"]) == (401, "Bearer")
    foreign = await edge.post("/mcp", {}, headers={"Origin": "http://elsewhere"})
    assert foreign.status_code == 403
    large = await edge.request(
        "POST", "/mcp", content=b" " * (3 << 20), headers={"Content-Type": "application/json"}
    )
    assert large.status_code == 413


@pytest.mark.slow
async def test_without_a_node_the_server_starts_and_says_so(tmp_path: Path) -> None:
    secret = "canaryxyz"
    environment = {"MNEMESH_WORKSPACE": str(tmp_path), "PYTHONPATH": str(ROOT)}
    async with over_stdio([*PROGRAM, "--read-only"], environment, "legacy") as client:
        names = [each.name for each in (await client.list_tools()).tools]
        assert names == [each.name for each in TOOLS if not each.writes]
        answer = await client.call_tool("recall", {"query": secret})
        assert answer.structured_content["code"] == "unavailable"
        refused = await client.call_tool("forget", {"ids": [secret]})
        assert refused.structured_content["code"] == "forbidden"
    lines = [
        secret,
        json.dumps({"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": secret}),
        json.dumps({"jsonrpc": "2.0", "method": "notifications/x", "params": {"a": secret}}),
    ]
    ended = await trio.run_process(
        PROGRAM,
        stdin="\n".join([*lines, ""]).encode(),
        env=environment,
        capture_stdout=True,
        capture_stderr=True,
    )
    assert ended.stderr == b""
    for line in ended.stdout.splitlines():
        assert json.loads(line)["jsonrpc"] == "2.0"


@pytest.mark.slow
def test_the_sdk_is_imported_only_where_it_is_used() -> None:
    code = "import sys, node.cli.main, node.serving.run; print('mcp' in sys.modules)"
    ended = subprocess.run([sys.executable, "-c", code], cwd=ROOT, capture_output=True, check=True)
    assert ended.stdout.strip() == b"False"


async def test_facts_that_are_no_object_are_invalid(edge: Edge) -> None:
    refused = await tool(edge, "remember", {"content": "x", "facts": 5})
    assert refused == {"error": "facts must be an object, not 5", "code": "invalid"}


async def test_an_answer_keeps_zeros_and_omits_false(edge: Edge) -> None:
    zeros = {"importance": 0.0, "position": 0}
    stored = await edge.post("/api/memory/remember", {"content": "x", "sequence": "talk"} | zeros)
    shown = await tool(edge, "get_memory", {"id": stored.json()["id"]})
    assert {name: shown[name] for name in (*zeros, "pinned") if name in shown} == zeros


async def test_every_tool_but_propose_fact_is_marked_idempotent(served: Edge) -> None:
    async with over_http(served, "legacy") as client:
        listed = (await client.list_tools()).tools
    others = [one.name for one in listed if one.annotations and not one.annotations.idempotent_hint]
    assert others == ["propose_fact"]


async def test_a_model_cannot_store_memories_as_another_agent(edge: Edge) -> None:
    await edge.world.agent("ann")
    given = {"memories": [{"content": "planted", "agent_id": "ann"}]}
    answer = await tool(edge, "remember_many", given, place="/mcp?agent=default")
    assert answer == {"error": "unknown field: agent_id", "code": "invalid"}


async def test_a_scope_separates_users_as_over_http(served: Edge) -> None:
    async with over_http(served, "legacy") as client:
        first = await fields(client, "remember", content="I like tea", scope="u1")
        many = [{"content": "I like tea", "scope": "u2"}]
        (second,) = (await fields(client, "remember_many", memories=many))["results"]
        for scope, own in (("u1", [first["id"]]), ("u2", [second["id"]]), ("u3", [])):
            found = await fields(client, "recall", query="I like tea", scope=scope)
            listed = await fields(client, "list_memories", scope=scope)
            for answer in (found, listed):
                assert [each["id"] for each in answer["memories"]] == own


async def test_the_instructions_say_who_reads_what_is_stored(served: Edge) -> None:
    async def audience(place: str = "/mcp") -> str:
        return (await tool(served, "memory_status", {}, place=place))["audience"]

    assert "not sent to other nodes, and no other agent reads it" in await audience()
    await served.post("/api/agents", {"name": "eve", "read_policy": "shared"})
    assert "other agents on this node can read it" in await audience()
    await served.post("/api/projects", {"name": "team"})
    await served.post("/api/projects/team/share", {})
    async with over_http(served, "legacy") as client:
        assert 'everyone in the project "team"' in client.instructions
    note = await tool(served, "remember", {"content": "I like tea", "private": True})
    assert (await served.get(f"/api/memory/{note['id']}")).json()["visibility"] == "private"
    assert "belongs to this end user" in await audience("/mcp?user=ada")

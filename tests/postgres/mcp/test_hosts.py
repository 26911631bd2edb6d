"""What the programs that launch `mnemesh mcp` get: a fast start, short results and local dates."""

from __future__ import annotations

import json
import subprocess
import sys
import threading
from pathlib import Path
from typing import Any

import pytest

from mnemesh.local_days import NOW_HEADER
from node.mcp.catalog import UNKNOWN_AUDIENCE
from node.mcp.stdio_server import NoNode, Server
from tests.support.mcp_calls import HEADERS, over_http, over_stdio, tool, tool_text
from tests.support.services import Edge, edge, served

__all__ = ["edge", "served"]

pytestmark = pytest.mark.postgres

PROGRAM = [sys.executable, "-m", "node.cli.main", "mcp"]
ROOT = Path(__file__).parents[3]
TEXT = [{"type": "text", "text": "1. Alice likes tea"}]


def handshake(host: str) -> dict[str, Any]:
    client = {"name": host, "version": "1"}
    return {"protocolVersion": "2025-06-18", "capabilities": {}, "clientInfo": client}


def node_with_tea(request: dict[str, Any]) -> dict[str, Any]:
    return {"result": {"content": TEXT, "structuredContent": {"memories": []}}}


@pytest.mark.parametrize(
    ("host", "has_fields"), [("claude-code", False), ("codex-mcp-client", False), ("mcp", True)]
)
def test_only_programs_get_the_structured_fields(host: str, has_fields: bool) -> None:
    server = Server(node_with_tea, read_only=False)
    envelope = {
        "io.modelcontextprotocol/protocolVersion": "2026-07-28",
        "io.modelcontextprotocol/clientInfo": {"name": host},
    }
    stateless = server.respond("tools/call", {"name": "recall", "_meta": envelope})
    server.respond("initialize", handshake(host))
    for response in (stateless, server.respond("tools/call", {"name": "recall"})):
        assert response["result"]["content"] == TEXT
        assert ("structuredContent" in response["result"]) == has_fields


async def test_claude_code_gets_only_the_text_over_http_too(served: Edge) -> None:
    body = {"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": {"name": "list_memories"}}
    headers = HEADERS | {
        "Accept": "application/json, text/event-stream",
        "User-Agent": "claude-code/2.1.358 (cli)",
    }
    result = (await served.post("/mcp", body, headers=headers)).json()["result"]
    assert result == {"content": [{"type": "text", "text": "no memories"}], "isError": False}


async def test_the_text_has_what_a_model_needs_to_change_a_memory(edge: Edge) -> None:
    stored = await tool(edge, "remember", {"content": "Tea", "metadata": {"status": "open"}})
    await tool(edge, "update_memory", {"id": stored["id"], "content": "Coffee", "pinned": True})
    text = await tool_text(edge, "get_memory", {"id": stored["id"], "history": True})
    assert '"pinned": true' in text
    assert '"metadata": {"status": "open"}' in text
    assert "it said: Tea" in text


def test_the_handshake_names_the_audience_of_a_running_node(monkeypatch) -> None:
    monkeypatch.setattr("node.mcp.stdio_server.AUDIENCE_S", 60)
    status = {"result": {"structuredContent": {"audience": "The team reads it."}}}
    greeting = Server(lambda _: status, read_only=False).respond("initialize", handshake("mcp"))
    assert greeting["result"]["instructions"].endswith("The team reads it.")


def test_the_tools_are_listed_while_the_node_does_not_answer() -> None:
    is_over = threading.Event()

    def starting_node(request: dict[str, Any]) -> dict[str, Any]:
        is_over.wait(60)
        raise NoNode("unavailable", "it did not start")

    server = Server(starting_node, read_only=False)
    greeting = server.respond("initialize", handshake("mcp"))["result"]
    tools = server.respond("tools/list", {})["result"]["tools"]
    is_over.set()
    assert greeting["protocolVersion"] == "2025-06-18"
    assert greeting["instructions"].endswith(UNKNOWN_AUDIENCE)
    assert tools


@pytest.mark.parametrize(
    ("method", "params", "code"),
    [
        ("tools/call", {}, -32602),
        ("prompts/get", {"name": "wrap_up"}, -32602),
        ("logging/setLevel", {}, -32601),
        ("tools/list", {"_meta": {"io.modelcontextprotocol/protocolVersion": "2099"}}, -32022),
    ],
)
def test_a_wrong_request_gets_the_code_of_the_protocol(method, params, code) -> None:
    assert Server(node_with_tea, read_only=False).respond(method, params)["error"]["code"] == code


@pytest.mark.slow
def test_the_tools_are_listed_without_a_slow_import(tmp_path: Path) -> None:
    requests = [
        {"jsonrpc": "2.0", "id": 1, "method": "initialize", "params": handshake("mcp")},
        {"jsonrpc": "2.0", "id": 2, "method": "tools/list"},
    ]
    ended = subprocess.run(
        [sys.executable, "-X", "importtime", *PROGRAM[1:], "--path", str(tmp_path)],
        input="".join(f"{json.dumps(each)}\n" for each in requests),
        cwd=ROOT,
        capture_output=True,
        text=True,
        check=True,
    )
    assert json.loads(ended.stdout.splitlines()[1])["result"]["tools"]
    imported = {line.rpartition("|")[2].strip() for line in ended.stderr.splitlines()}
    assert "click" in imported
    assert not imported & {"mcp", "mcp_types", "pydantic", "numpy", "trio"}


@pytest.mark.slow
@pytest.mark.parametrize("mode", ["2026-07-28", "legacy"])
async def test_the_command_answers_as_the_sdk_does(served: Edge, mode: str) -> None:
    async def answers(client: Any) -> list[Any]:
        results = [
            await client.list_tools(),
            await client.list_resources(),
            await client.list_resource_templates(),
            await client.list_prompts(),
            await client.get_prompt("start_task", {"topic": "tea"}),
            await client.read_resource("mnemesh://recent"),
            await client.call_tool("recall", {"query": "tea"}),
            await client.call_tool("recall", {}),
        ]
        return [each.model_dump(exclude_unset=True) for each in results]

    environment = served.environment | {"PYTHONPATH": str(ROOT)}
    async with over_stdio(PROGRAM, environment, mode) as own, over_http(served, mode) as sdk:
        assert await answers(own) == await answers(sdk)


@pytest.mark.slow
async def test_the_command_states_the_local_zone(served: Edge) -> None:
    await tool(served, "remember", {"content": "Tea", "created_at": "2026-07-30T02:00:00Z"})
    environment = served.environment | {"PYTHONPATH": str(ROOT), "TZ": "AAA+12"}
    async with over_stdio([*PROGRAM, "--everywhere"], environment, "legacy") as client:
        assert "(2026-07-29, " in str(await client.call_tool("list_memories"))
        assert "(2026-07-29, " in str(await client.read_resource("mnemesh://recent"))


async def test_dates_are_read_and_shown_in_the_zone_of_the_caller(edge: Edge) -> None:
    async def said(name: str, **arguments: Any) -> str:
        params = {"name": name, "arguments": arguments}
        body = {"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": params}
        headers = HEADERS | {NOW_HEADER: "2026-07-20T21:00:00-08:00"}  # the 21st in UTC
        result = (await edge.post("/mcp", body, headers=headers)).json()["result"]
        assert not result["isError"], result
        return result["content"][0]["text"]

    for day, part in ((20, "checkout"), (19, "search"), (18, "invoice")):
        at = f"2026-07-{day}T18:00:00-08:00"
        await said("remember", content=f"We fixed the {part} bug", created_at=at)
    found = await said("recall", query="Which bug did we fix yesterday?")
    assert found.startswith("1. We fixed the search bug\n   (2026-07-19, ")
    assert "(2026-07-20, " in await said("recall", query="search", now="Asia/Tokyo", limit=1)
    assert "Today is 2026-07-20" in await said("context", query="Which bug did we fix?")
    listed = await said("list_memories", since="2026-07-19", until="2026-07-20")
    assert ("search" in listed, listed.count("fixed")) == (True, 1)
    await said("remember_many", memories=[{"content": "Boat sold", "created_at": "2025-03-05"}])
    assert "(2025-03-05, " in await said("recall", query="boat sold", limit=1)

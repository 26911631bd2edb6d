"""Both transports answer batches and malformed requests as JSON-RPC says."""

from __future__ import annotations

import io
import json
import os
import threading
from collections.abc import Callable, Iterator
from types import SimpleNamespace
from typing import Any

import pytest

from node.mcp import stdio_transport
from node.mcp.catalog import HEADERS as COMMAND_HEADERS
from node.mcp.stdio_server import Server
from node.mcp.stdio_transport import StdioTransport
from tests.support.mcp_calls import HEADERS
from tests.support.services import Edge, edge

__all__ = ["edge"]

NOTIFICATION = {"jsonrpc": "2.0", "method": "notifications/initialized"}
BATCH_HEADERS = HEADERS | {"MCP-Protocol-Version": "2025-03-26"}


def request(number: object, method: object = "ping", **others: object) -> dict[str, Any]:
    return {"jsonrpc": "2.0", "id": number, "method": method} | others


def cancellation(number: int) -> dict[str, Any]:
    return {"jsonrpc": "2.0", "method": "notifications/cancelled", "params": {"requestId": number}}


def outline(response: Any) -> Any:
    """The id and the error code of a response, or of each in a batch."""
    if isinstance(response, list):
        return [outline(each) for each in response]
    return response["id"], response.get("error", {}).get("code")


@pytest.fixture
def host(monkeypatch: pytest.MonkeyPatch) -> Iterator[Callable[..., Iterator[Any]]]:
    """Sends messages or raw lines to a server whose node answers once all lines are read."""
    reading, writing = os.pipe()
    is_read = threading.Event()

    def node(_: dict[str, Any]) -> dict[str, Any]:
        is_read.wait(60)
        return {"result": {"content": [], "structuredContent": {}}}

    def send(*messages: object) -> Iterator[Any]:
        lines = "\n".join(x if isinstance(x, str) else json.dumps(x) for x in messages)
        stdin = SimpleNamespace(buffer=io.BytesIO(lines.encode()))
        monkeypatch.setattr(stdio_transport, "sys", SimpleNamespace(stdin=stdin, stdout=written))
        StdioTransport(Server(node, read_only=False).respond).run()
        is_read.set()
        return (outline(json.loads(line)) for line in output)

    with os.fdopen(reading) as output, os.fdopen(writing, "w") as written:
        yield send


@pytest.mark.parametrize(
    ("message", "expected"),
    [
        ('{"jsonrpc": "2.0", "id": 6, "method": ', (None, -32700)),
        (7, (None, -32600)),
        ([], (None, -32600)),
        (request(None), (None, -32600)),
        (request(True), (None, -32600)),
        (request([1]), (None, -32600)),
        (request(float("nan")), (None, -32600)),
        (request(1, 5), (1, -32600)),
        (request(1, jsonrpc="1.0"), (1, -32600)),
        ({"jsonrpc": "2.0", "id": "a"}, ("a", -32600)),
        (request(4, "tools/list", params=[]), (4, -32602)),
        (request(4, "tools/call", params={"name": "erase"}), (4, -32602)),
        (request(5.0), (5, None)),
        (request(0), (0, None)),
        ([request(2), NOTIFICATION, 1], [(None, -32600), (2, None)]),
        ([request(2, "tools/call", params={"name": "recall"}), request(3)], [(2, None), (3, None)]),
    ],
)
def test_every_request_on_standard_input_is_answered(host, message, expected) -> None:
    assert next(host(message)) == expected


@pytest.mark.parametrize(
    "line",
    [
        json.dumps(request(2, params={"a": "x" * (16 << 20)})),
        json.dumps(request(2, params={"a": [[]] * 250_000})),
        "[" * 201,
        json.dumps([request(2)] * 101),
    ],
    ids=["long", "many elements", "nested", "long batch"],
)
def test_a_line_beyond_a_limit_is_refused_once_and_the_next_is_served(host, line: str) -> None:
    answers = host(line, request(1))
    assert [next(answers), next(answers)] == [(None, -32600), (1, None)]


def test_notifications_responses_and_blank_lines_get_no_answer(host) -> None:
    response = {"jsonrpc": "2.0", "id": 9, "result": {}}
    silent = (NOTIFICATION, [NOTIFICATION], NOTIFICATION | {"params": 1}, response, " ")
    assert next(host(*silent, request(1))) == (1, None)


def test_a_cancelled_call_is_left_out_of_its_batch(host) -> None:
    call = request(1, "tools/call", params={"name": "recall"})
    assert next(host([call, request(2)], cancellation(1))) == [(2, None)]


def test_a_request_that_its_own_batch_cancels_does_not_run(monkeypatch, capfd) -> None:
    batch = [request(1, "first"), request(2, "second"), cancellation(1)]
    stdin = SimpleNamespace(buffer=io.BytesIO(json.dumps(batch).encode()))
    monkeypatch.setattr(stdio_transport.sys, "stdin", stdin)
    methods = []
    StdioTransport(lambda method, _: methods.append(method) or {"result": {}}).run()
    assert methods == ["second"]
    assert outline(json.loads(capfd.readouterr().out)) == [(2, None)]


async def test_a_call_that_its_own_batch_cancels_stores_nothing_over_http(edge: Edge) -> None:
    params = {"name": "remember", "arguments": {"content": "The gate opens at six"}}
    batch = [request(1, "tools/call", params=params), cancellation(1), cancellation(2), request(2)]
    answered = await edge.post("/mcp", batch, headers=BATCH_HEADERS)
    assert outline(answered.json()) == [(2, None)]
    assert (await edge.get("/api/memories")).json()["memories"] == []


def test_two_calls_with_one_id_get_two_answers(host) -> None:
    call = request(1, "tools/call", params={"name": "recall"})
    answers = host(call, call)
    assert [next(answers), next(answers)] == [(1, None), (1, None)]


@pytest.mark.parametrize("headers", [HEADERS, HEADERS | COMMAND_HEADERS])
async def test_an_unknown_tool_is_an_error_of_the_protocol_over_http(edge: Edge, headers) -> None:
    call = request(1, "tools/call", params={"name": "erase"})
    assert outline((await edge.post("/mcp", call, headers=headers)).json()) == (1, -32602)


async def test_a_batch_is_answered_over_http_in_its_version(edge: Edge) -> None:
    batch = [request(1), NOTIFICATION, request(2, "tools/call", params={"name": "list_memories"})]
    answered = await edge.post("/mcp", batch, headers=BATCH_HEADERS)
    assert outline(answered.json()) == [(1, None), (2, None)]
    assert (await edge.post("/mcp", [NOTIFICATION], headers=BATCH_HEADERS)).status_code == 202
    assert (await edge.post("/mcp", batch, headers=HEADERS)).status_code == 400
    assert (await edge.post("/mcp", batch * 34, headers=BATCH_HEADERS)).status_code == 400

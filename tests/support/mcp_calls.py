"""Calls of `/mcp` without the SDK's client, and with it over HTTP and standard input and output."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import httpx2
from mcp.client.client import Client
from mcp.client.stdio import StdioServerParameters, stdio_client
from mcp.client.streamable_http import streamable_http_client

from tests.support.services import Edge

HEADERS = {
    "Content-Type": "application/json",
    "Accept": "application/json",
    "MCP-Protocol-Version": "2025-11-25",
}


async def _response(
    edge: Edge, name: str, arguments: Mapping[str, Any], place: str, **options: Any
) -> dict[str, Any]:
    params = {"name": name, "arguments": arguments}
    body = {"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": params}
    found: dict[str, Any] = (await edge.post(place, body, headers=HEADERS, **options)).json()
    return found


async def tool_text(
    edge: Edge, name: str, arguments: Mapping[str, Any], *, place: str = "/mcp", **options: Any
) -> str:
    """The text of a tool's answer."""
    found = await _response(edge, name, arguments, place, **options)
    return "\n".join(each["text"] for each in found["result"]["content"])


async def tool(
    edge: Edge, name: str, arguments: Mapping[str, Any], *, place: str = "/mcp", **options: Any
) -> dict[str, Any]:
    """The fields of a tool's answer; of a refused request its body."""
    found = await _response(edge, name, arguments, place, **options)
    if "result" not in found:
        return found
    result = found["result"]
    assert result.get("isError", False) == ("error" in result["structuredContent"])
    fields: dict[str, Any] = result["structuredContent"]
    return fields


@asynccontextmanager
async def over_http(edge: Edge, mode: str) -> AsyncIterator[Client]:
    """The SDK's client on the running server."""
    async with (
        httpx2.AsyncClient(verify=False, headers=edge.admitted, timeout=60) as http,
        Client(
            streamable_http_client(f"{edge.url}/mcp", http_client=http),
            mode=mode,  # type: ignore[arg-type]
        ) as client,
    ):
        yield client


@asynccontextmanager
async def over_stdio(
    command: Sequence[str], environment: Mapping[str, str], mode: str, folder: Path | None = None
) -> AsyncIterator[Client]:
    """The SDK's client on a program that it starts, as hosts of models do."""
    program, *arguments = command
    started = StdioServerParameters(
        command=program, args=arguments, env=dict(environment), cwd=folder
    )
    async with Client(stdio_client(started), mode=mode) as client:  # type: ignore[arg-type]
        yield client

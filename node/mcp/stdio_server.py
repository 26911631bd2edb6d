"""An MCP server on standard input and output that forwards calls to the node over HTTP.

It starts without a node: tools then answer `unavailable`. Nothing but the protocol is on standard
output, and nothing at all on standard error.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final

import anyio
import anyio.to_thread
import mcp_types as types
from mcp.server.context import ServerRequestContext
from mcp.server.stdio import stdio_server
from mcp.shared.exceptions import MCPError

from node.mcp.catalog import UNKNOWN_AUDIENCE
from node.mcp.protocol import build_server, tool_result

AUDIENCE_S: Final = 5.0
"""Seconds that the handshake waits for the node; hosts give a server ten or more."""

Ask = Callable[[dict[str, Any]], dict[str, Any]]
"""Sends a JSON-RPC request to the node and returns its response; blocking.

Raises NoNode."""


class NoNode(Exception):
    """The node is unreachable; `code` is the machine-readable reason."""

    def __init__(self, code: str, text: str) -> None:
        super().__init__(text)
        self.code = code


class ForwardingSource:
    """Sends each call to the node, in a thread."""

    def __init__(self, ask: Ask) -> None:
        self._ask = ask

    async def call_tool(
        self, context: ServerRequestContext[Any], name: str, arguments: dict[str, Any]
    ) -> types.CallToolResult:
        """The node's result, or an error result if it is unreachable."""
        try:
            found = await self._result("tools/call", {"name": name, "arguments": arguments})
        except NoNode as error:
            return tool_result({"error": str(error), "code": error.code}, failed=True)
        return types.CallToolResult.model_validate(found)

    async def read_resource(
        self, context: ServerRequestContext[Any], uri: str
    ) -> types.ReadResourceResult:
        """The contents of a resource URI. Raises MCPError."""
        try:
            found = await self._result("resources/read", {"uri": uri})
        except NoNode as error:
            raise MCPError(types.INTERNAL_ERROR, f"{error.code}: {error}") from error
        return types.ReadResourceResult.model_validate(found)

    async def audience(self) -> str:
        """Who reads what the model stores, if the node says so in time."""
        with anyio.move_on_after(AUDIENCE_S), suppress(NoNode, MCPError):
            found = await self._result("tools/call", {"name": "memory_status"})
            return str(found["structuredContent"].get("audience", UNKNOWN_AUDIENCE))
        return UNKNOWN_AUDIENCE

    async def _result(self, method: str, params: dict[str, Any]) -> Any:
        request = {"jsonrpc": "2.0", "id": 1, "method": method, "params": params}
        response = await anyio.to_thread.run_sync(self._ask, request, abandon_on_cancel=True)
        if "error" in response:
            error = response["error"]
            raise MCPError(error["code"], error["message"], error.get("data"))
        return response["result"]


def serve(ask: Ask, *, read_only: bool) -> None:
    """Serve one host until it closes standard input."""

    async def run() -> None:
        source = ForwardingSource(ask)
        server = build_server(source, await source.audience(), read_only=read_only)
        async with stdio_server() as (received, sent):
            await server.run(received, sent, server.create_initialization_options())

    logging.disable()  # the SDK's log lines can contain memory text
    anyio.run(run, backend="trio")

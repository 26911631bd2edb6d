"""Answers one HTTP request of `/mcp` with the MCP SDK, whose tools run on this node."""

from __future__ import annotations

from typing import Any, Final
from urllib.parse import unquote

import mcp_types as types
import msgspec
from mcp.server.context import ServerRequestContext
from mcp.server.streamable_http_manager import StreamableHTTPSessionManager
from mcp.shared.exceptions import MCPError
from starlette.responses import Response
from starlette.types import Message, Scope

from node.access.authority import Authority, Credential
from node.api.route import MAX_BODY
from node.http.endpoint import replayed
from node.mcp.audience import audience
from node.mcp.catalog import (
    ENTITY_URI_TEMPLATE,
    IDENTITY_URI,
    MEMORY_URI_TEMPLATE,
    RECENT_URI,
)
from node.mcp.protocol import build_server, tool_result
from node.mcp.tool_call import ToolAnswer, ToolCall
from node.mcp.tools import answer, answer_identity
from node.services import Services

MEMORY_URI_PREFIX: Final = MEMORY_URI_TEMPLATE.removesuffix("{id}")
ENTITY_URI_PREFIX: Final = ENTITY_URI_TEMPLATE.removesuffix("{name}")


class NodeSource(msgspec.Struct, frozen=True):
    """The tools and resources for one caller; `agent` is the one that the URL names."""

    services: Services
    authority: Authority
    credential: Credential
    agent: str | None
    size: int
    """Bytes of the request."""
    request_id: str
    user_id: str | None = None
    repository: str | None = None

    async def call_tool(
        self, context: ServerRequestContext[Any], name: str, arguments: dict[str, Any]
    ) -> types.CallToolResult:
        """The answer of a tool."""
        found = await self._run(name, arguments)
        return tool_result(dict(found.fields), found.text, failed=found.failed)

    async def read_resource(
        self, context: ServerRequestContext[Any], uri: str
    ) -> types.ReadResourceResult:
        """Read recent memories, a memory, an entity or identity files as text. Raises MCPError."""
        if uri == IDENTITY_URI:  # the files that tell an agent who it is and how it works
            found = await self.services.asyncio_thread.to_trio(
                answer_identity, self.call(), self.request_id
            )
        elif uri == RECENT_URI:
            found = await self._run("list_memories", {})
        elif uri.startswith(MEMORY_URI_PREFIX):
            found = await self._run("get_memory", {"id": uri.removeprefix(MEMORY_URI_PREFIX)})
        elif uri.startswith(ENTITY_URI_PREFIX):
            name = unquote(uri.removeprefix(ENTITY_URI_PREFIX))
            found = await self._run("knowledge", {"entity": name})
        else:
            raise MCPError(types.INVALID_PARAMS, "not_found: no such resource")
        if found.failed:
            raise MCPError(types.INVALID_PARAMS, found.text, dict(found.fields))
        text = types.TextResourceContents(uri=uri, mime_type="text/plain", text=found.text)
        return types.ReadResourceResult(contents=[text])

    async def _run(self, name: str, arguments: dict[str, Any]) -> ToolAnswer:
        return await self.services.asyncio_thread.to_trio(
            answer, self.call(), name, arguments, self.request_id
        )

    def call(self) -> ToolCall:
        """The caller, as the tools see it."""
        return ToolCall(
            self.services,
            self.authority,
            self.credential,
            self.agent,
            self.size,
            self.user_id,
            self.repository,
        )


async def respond(source: NodeSource, scope: Scope, raw: bytes) -> Response:
    """The response of the SDK to a request with this body."""
    parts: list[Message] = []

    async def send(message: Message) -> None:
        parts.append(message)

    server = build_server(source, audience(source.call()))
    manager = StreamableHTTPSessionManager(
        server, json_response=True, stateless=True, max_request_body_size=MAX_BODY
    )
    async with manager.run():
        await manager.handle_request(scope, replayed(raw), send)
    start, *rest = parts
    response = Response(b"".join(part.get("body", b"") for part in rest), start["status"])
    response.raw_headers = [*start["headers"]]
    return response

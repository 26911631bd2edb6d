"""Answers one HTTP request of `/mcp` with the MCP SDK, whose tools run on this node.

The SDK negotiates the version 2025-03-26 but refuses its batches, so they are taken apart here.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Any, Final
from urllib.parse import unquote

import mcp_types as types
import msgspec
from mcp.server.context import ServerRequestContext
from mcp.server.lowlevel.server import Server
from mcp.server.streamable_http_manager import StreamableHTTPSessionManager
from mcp.shared.exceptions import MCPError
from starlette.datastructures import Headers
from starlette.responses import Response
from starlette.types import Message, Scope

from node.api.route import JSON, MAX_BODY
from node.http.endpoint import json_response, replayed
from node.mcp import messages
from node.mcp.arguments import with_host
from node.mcp.audience import audience
from node.mcp.catalog import (
    ENTITY_URI_TEMPLATE,
    IDENTITY_URI,
    INSTRUCTIONS,
    MEMORY_URI_TEMPLATE,
    RECENT_URI,
    TOOLS,
)
from node.mcp.tool_call import ToolAnswer, ToolCall
from node.mcp.tools import answer, answer_identity
from node.version import VERSION

MEMORY_URI_PREFIX: Final = MEMORY_URI_TEMPLATE.removesuffix("{id}")
ENTITY_URI_PREFIX: Final = ENTITY_URI_TEMPLATE.removesuffix("{name}")
_BATCH_VERSION: Final = "2025-03-26"
_TOOLS: Final = {each.name: each for each in TOOLS}


class NodeSource(msgspec.Struct, frozen=True):
    """The tools, resources and prompts for one caller."""

    call: ToolCall
    request_id: str
    user_agent: str

    async def list_tools(self, context: Any, params: Any) -> types.ListToolsResult:
        return types.ListToolsResult.model_validate(messages.tool_list(any_user=self.call.any_user))

    def input_schema(self, name: str) -> dict[str, Any] | None:
        return _TOOLS[name].schema(any_user=self.call.any_user) if name in _TOOLS else None

    async def call_tool(
        self, context: ServerRequestContext[Any], params: types.CallToolRequestParams
    ) -> types.CallToolResult:
        """The answer of a tool; its errors are results. Raises MCPError for an unknown tool."""
        try:
            messages.check_tool(params.name)
        except messages.RpcError as error:
            raise MCPError(error.code, str(error)) from error
        client = context.session.client_params
        host = client.client_info.name if client else None
        found = await self._run(params.name, with_host(params.name, params.arguments or {}, host))
        result = messages.tool_result(found.fields, found.text, failed=found.failed)
        # A client with a handshake has named itself only there, in another request.
        program = host or self.user_agent.partition("/")[0]
        return types.CallToolResult.model_validate(messages.result_for_host(result, program))

    async def read_resource(
        self, context: ServerRequestContext[Any], params: types.ReadResourceRequestParams
    ) -> types.ReadResourceResult:
        """Read recent memories, a memory, an entity or identity files as text. Raises MCPError."""
        uri = str(params.uri)
        text = await self._resource_text(uri)
        contents = types.TextResourceContents(uri=uri, mime_type="text/plain", text=text)
        return types.ReadResourceResult(contents=[contents])

    async def get_prompt(
        self, context: ServerRequestContext[Any], params: types.GetPromptRequestParams
    ) -> types.GetPromptResult:
        """A prompt with its argument filled in. Raises MCPError."""
        try:
            prompt, text = messages.filled_prompt(params.name, params.arguments or {})
        except messages.RpcError as error:
            raise MCPError(error.code, str(error)) from error
        identity = ""
        if prompt.has_identity:
            with suppress(MCPError):  # the prompt is useful without the agent's description
                identity = await self._resource_text(IDENTITY_URI)
        return types.GetPromptResult.model_validate(messages.prompt_result(prompt, text, identity))

    async def _resource_text(self, uri: str) -> str:
        if uri == IDENTITY_URI:  # the files that tell an agent who it is and how it works
            found = await self.call.services.asyncio_thread.to_trio(
                answer_identity, self.call, self.request_id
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
        return found.text

    async def _run(self, name: str, arguments: dict[str, Any]) -> ToolAnswer:
        return await self.call.services.asyncio_thread.to_trio(
            answer, self.call, name, arguments, self.request_id
        )


async def _list_resources(context: Any, params: Any) -> types.ListResourcesResult:
    return types.ListResourcesResult.model_validate(messages.RESOURCES)


async def _list_templates(context: Any, params: Any) -> types.ListResourceTemplatesResult:
    return types.ListResourceTemplatesResult.model_validate(messages.RESOURCE_TEMPLATES)


async def _list_prompts(context: Any, params: Any) -> types.ListPromptsResult:
    return types.ListPromptsResult.model_validate(messages.PROMPT_LIST)


def _server(source: NodeSource) -> Server[Any]:
    return Server(
        messages.SERVER_NAME,
        version=VERSION,
        instructions=f"{INSTRUCTIONS} {audience(source.call)}",
        get_tool_input_schema=source.input_schema,
        on_list_tools=source.list_tools,
        on_call_tool=source.call_tool,
        on_list_resources=_list_resources,
        on_list_resource_templates=_list_templates,
        on_read_resource=source.read_resource,
        on_list_prompts=_list_prompts,
        on_get_prompt=source.get_prompt,
    )


async def respond(source: NodeSource, scope: Scope, raw: bytes) -> Response:
    """The response to a request with this body, which has one message or a batch."""
    batch = _batch_in(scope, raw)
    if len(batch) > messages.MAX_BATCH:
        error = {"code": messages.INVALID_REQUEST, "message": messages.LONG_BATCH}
        return json_response({"jsonrpc": "2.0", "id": None, "error": error}, 400)
    if not batch:  # the SDK refuses an empty one
        return await _respond_to_message(source, scope, raw)
    bodies = []
    for message in _without_cancelled(batch):
        response = await _respond_to_message(source, scope, bytes(message))
        if response.status_code > 400:  # the headers are at fault
            return response
        if response.body:  # a notification has no answer
            bodies.append(msgspec.Raw(bytes(response.body)))
    if not bodies:
        return Response(status_code=202)
    return Response(msgspec.json.encode(bodies), media_type=JSON)


def _batch_in(scope: Scope, raw: bytes) -> list[msgspec.Raw]:
    """The messages of a batch; none for another body, or in a version without batches."""
    if Headers(scope=scope).get("MCP-Protocol-Version", _BATCH_VERSION) != _BATCH_VERSION:
        return []
    try:
        return msgspec.json.decode(raw, type=list[msgspec.Raw])
    except msgspec.DecodeError:
        return []


def _without_cancelled(batch: list[msgspec.Raw]) -> list[msgspec.Raw]:
    """The messages of a batch, without the requests that a later one cancels."""
    cancelled = []
    kept = []
    for message in reversed(batch):
        try:
            content = msgspec.json.decode(message)
        except (msgspec.DecodeError, UnicodeDecodeError, RecursionError):
            content = None  # the SDK answers it with an error
        match content:
            case {"id": request_id, "method": _} if request_id in cancelled:
                continue
            case {"method": "notifications/cancelled", "params": {"requestId": request_id}}:
                cancelled.append(request_id)
        kept.append(message)
    return kept[::-1]


async def _respond_to_message(source: NodeSource, scope: Scope, raw: bytes) -> Response:
    parts: list[Message] = []

    async def send(message: Message) -> None:
        parts.append(message)

    manager = StreamableHTTPSessionManager(
        _server(source), json_response=True, stateless=True, max_request_body_size=MAX_BODY
    )
    async with manager.run():
        await manager.handle_request(scope, replayed(raw), send)
    start, *rest = parts
    response = Response(b"".join(part.get("body", b"") for part in rest), start["status"])
    response.raw_headers = [*start["headers"]]
    return response

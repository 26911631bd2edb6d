"""The MCP server of the official SDK, backed by the node itself or by a proxy to it.

Supports protocol versions 2025-11-25 and 2026-07-28. The import takes about half a second, so only
code that serves MCP imports it.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Any, Final, Protocol

import mcp_types as types
from mcp.server.context import ServerRequestContext
from mcp.server.lowlevel.server import Server
from mcp.shared.exceptions import MCPError

from node.mcp.arguments import read_arguments
from node.mcp.catalog import (
    ENTITY_URI_TEMPLATE,
    IDENTITY_URI,
    INSTRUCTIONS,
    MEMORY_URI_TEMPLATE,
    PROMPTS,
    RECENT_URI,
    TOOLS,
    PromptDescription,
    ToolDescription,
)
from node.version import VERSION
from storage.errors import InvalidInput

MAX_HOST: Final = 64
"""Maximum characters stored of the name of a host (the MCP client application)."""


class AnswerSource(Protocol):
    """The backend for calls that need a node."""

    async def call_tool(
        self, context: ServerRequestContext[Any], name: str, arguments: dict[str, Any]
    ) -> types.CallToolResult:
        """The result of a tool; errors are returned as results."""
        ...

    async def read_resource(
        self, context: ServerRequestContext[Any], uri: str
    ) -> types.ReadResourceResult:
        """The contents of a resource URI. Raises MCPError."""
        ...


def build_server(source: AnswerSource, audience: str, *, read_only: bool = False) -> Server[Any]:
    """The server with the tools, resources and prompts of the catalog.

    `audience` tells the model who reads what it stores. With `read_only`, tools that write are
    neither listed nor callable.
    """
    tools = {each.name: each for each in TOOLS if not (read_only and each.writes)}

    async def list_tools(context: Any, params: Any) -> types.ListToolsResult:
        return types.ListToolsResult(tools=[_tool(each) for each in tools.values()])

    async def call_tool(
        context: ServerRequestContext[Any], params: types.CallToolRequestParams
    ) -> types.CallToolResult:
        if read_only and params.name not in tools:
            return tool_result(
                {"error": "this server is read-only", "code": "forbidden"}, failed=True
            )
        arguments = params.arguments or {}
        if params.name in tools:
            with suppress(InvalidInput):  # the source reads them again, and reports the error
                read = read_arguments(arguments, tools[params.name].full_schema)
                arguments = named_host(context, params.name, read)
        return await source.call_tool(context, params.name, arguments)

    async def list_resources(context: Any, params: Any) -> types.ListResourcesResult:
        recent = types.Resource(
            name="recent", uri=RECENT_URI, description="The newest memories", mime_type="text/plain"
        )
        identity = types.Resource(
            name="identity",
            uri=IDENTITY_URI,
            description="Who you are, how you work, and who you work for",
            mime_type="text/plain",
        )
        return types.ListResourcesResult(resources=[recent, identity])

    async def list_templates(context: Any, params: Any) -> types.ListResourceTemplatesResult:
        memory = types.ResourceTemplate(
            name="memory",
            uri_template=MEMORY_URI_TEMPLATE,
            description="One memory by its id",
            mime_type="text/plain",
        )
        entity = types.ResourceTemplate(
            name="entity",
            uri_template=ENTITY_URI_TEMPLATE,
            description="What is known about a person, project or thing",
            mime_type="text/plain",
        )
        return types.ListResourceTemplatesResult(resource_templates=[memory, entity])

    async def read_resource(
        context: ServerRequestContext[Any], params: types.ReadResourceRequestParams
    ) -> types.ReadResourceResult:
        return await source.read_resource(context, str(params.uri))

    async def get_prompt(
        context: ServerRequestContext[Any], params: types.GetPromptRequestParams
    ) -> types.GetPromptResult:
        found, text = _prompt(params)
        if found.has_identity:
            with suppress(MCPError):  # the prompt is useful without the agent's description
                read = await source.read_resource(context, IDENTITY_URI)
                known = [getattr(each, "text", "") for each in read.contents]
                text = "\n\n".join([*filter(None, known), text])
        message = types.PromptMessage(role="user", content=types.TextContent(text=text))
        return types.GetPromptResult(description=found.about, messages=[message])

    return Server(
        "mnemesh",
        version=VERSION,
        instructions=f"{INSTRUCTIONS} {audience}",
        get_tool_input_schema=lambda name: tools[name].schema if name in tools else None,
        on_list_tools=list_tools,
        on_call_tool=call_tool,
        on_list_resources=list_resources,
        on_list_resource_templates=list_templates,
        on_read_resource=read_resource,
        on_list_prompts=_list_prompts,
        on_get_prompt=get_prompt,
    )


def named_host(
    context: ServerRequestContext[Any], tool: str, arguments: dict[str, Any]
) -> dict[str, Any]:
    """Return the arguments with the host's name added to the metadata of new memories.

    Hosts on one machine share a credential, so a memory's change log cannot distinguish them.
    """
    client = context.session.client_params
    if client is None:
        return arguments
    host = client.client_info.name[:MAX_HOST]
    if tool == "remember":
        return _with_host(arguments, host)
    drafts = arguments.get("memories")
    if tool != "remember_many" or not isinstance(drafts, list):
        return arguments
    named = [_with_host(each, host) if isinstance(each, dict) else each for each in drafts]
    return arguments | {"memories": named}


def _with_host(draft: dict[str, Any], host: str) -> dict[str, Any]:
    given = draft.get("metadata") or {}
    return draft | {"metadata": {"host": host} | given} if isinstance(given, dict) else draft


def tool_result(
    fields: dict[str, Any], text: str | None = None, *, failed: bool = False
) -> types.CallToolResult:
    """An MCP result with structured content and text; for an error, the text is its message."""
    shown = f"{fields['code']}: {fields['error']}" if text is None else text
    return types.CallToolResult(
        content=[types.TextContent(text=shown)], structured_content=fields, is_error=failed
    )


def _tool(given: ToolDescription) -> types.Tool:
    return types.Tool(
        name=given.name,
        description=given.about,
        input_schema=given.schema,
        annotations=types.ToolAnnotations(
            read_only_hint=not given.writes,
            destructive_hint=given.destroys,
            idempotent_hint=given.idempotent,
            open_world_hint=False,
        ),
    )


async def _list_prompts(context: Any, params: Any) -> types.ListPromptsResult:
    return types.ListPromptsResult(
        prompts=[
            types.Prompt(
                name=each.name,
                description=each.about,
                arguments=[types.PromptArgument(name=each.argument, required=True)],
            )
            for each in PROMPTS
        ]
    )


def _prompt(params: types.GetPromptRequestParams) -> tuple[PromptDescription, str]:
    """A prompt with its text. Raises MCPError."""
    found = next((each for each in PROMPTS if each.name == params.name), None)
    if found is None:
        raise MCPError(types.INVALID_PARAMS, "unknown prompt")
    about = (params.arguments or {}).get(found.argument, "").strip()
    if not about:
        raise MCPError(types.INVALID_PARAMS, f"{found.argument} is required")
    return found, found.text.format(about)

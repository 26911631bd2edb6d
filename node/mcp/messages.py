"""The JSON of MCP's results, for the server on standard input and output and the one over HTTP.

`mnemesh mcp` imports this before it lists its tools, so it imports neither the SDK nor the node.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final, TypeAlias

from node.mcp.catalog import (
    ENTITY_URI_TEMPLATE,
    IDENTITY_URI,
    MEMORY_URI_TEMPLATE,
    PROMPTS,
    RECENT_URI,
    TOOLS,
    PromptDescription,
    ToolDescription,
)

Json: TypeAlias = dict[str, Any]

SERVER_NAME: Final = "mnemesh"
PARSE_ERROR: Final = -32700
INVALID_REQUEST: Final = -32600
INVALID_PARAMS: Final = -32602
INTERNAL_ERROR: Final = -32603
MAX_BATCH: Final = 100
"""Messages in a batch."""
LONG_BATCH: Final = f"the batch has more than the limit of {MAX_BATCH} messages"
TEXT_ONLY_HOSTS: Final = ("claude-code", "codex-mcp-client")
"""Hosts that would give their model the structured fields, which are many times as long as the
text: Claude Code in place of the text, and Codex beside it."""

RESOURCES: Final = {
    "resources": [
        {"name": name, "uri": uri, "description": about, "mimeType": "text/plain"}
        for name, uri, about in (
            ("recent", RECENT_URI, "The newest memories"),
            ("identity", IDENTITY_URI, "Who you are, how you work, and who you work for"),
        )
    ]
}
RESOURCE_TEMPLATES: Final = {
    "resourceTemplates": [
        {"name": name, "uriTemplate": uri, "description": about, "mimeType": "text/plain"}
        for name, uri, about in (
            ("memory", MEMORY_URI_TEMPLATE, "One memory by its id"),
            ("entity", ENTITY_URI_TEMPLATE, "What is known about a person, project or thing"),
        )
    ]
}
PROMPT_LIST: Final = {
    "prompts": [
        {
            "name": each.name,
            "description": each.about,
            "arguments": [{"name": each.argument, "required": True}],
        }
        for each in PROMPTS
    ]
}


class RpcError(Exception):
    """An error of JSON-RPC."""

    def __init__(self, code: int, message: str, data: object = None) -> None:
        super().__init__(message)
        self.code = code
        self.data = data


def tool_list(*, read_only: bool = False, any_user: bool = False) -> Json:
    """The result of `tools/list`. With `any_user`, each tool has the argument `user_id`."""
    offered = [each for each in TOOLS if not (read_only and each.writes)]
    return {"tools": [_tool(each, any_user=any_user) for each in offered]}


def _tool(given: ToolDescription, *, any_user: bool) -> Json:
    return {
        "name": given.name,
        "description": given.about,
        "inputSchema": given.schema(any_user=any_user),
        "annotations": {
            "readOnlyHint": not given.writes,
            "destructiveHint": given.destroys,
            "idempotentHint": given.idempotent,
            "openWorldHint": False,
        },
    }


def check_tool(name: str) -> None:
    """Raises RpcError for an unknown tool, which is an error of the protocol and not of a tool."""
    if all(each.name != name for each in TOOLS):
        raise RpcError(INVALID_PARAMS, "unknown tool")


def tool_result(fields: Mapping[str, Any], text: str, *, failed: bool) -> Json:
    """The result of `tools/call`."""
    content = [{"type": "text", "text": text}]
    return {"content": content, "structuredContent": dict(fields), "isError": failed}


def result_for_host(result: Json, host: str | None) -> Json:
    """The result of a tool, without its structured fields if the host's model would read them."""
    if host not in TEXT_ONLY_HOSTS:
        return result
    return {name: value for name, value in result.items() if name != "structuredContent"}


def filled_prompt(name: str, arguments: Mapping[str, str]) -> tuple[PromptDescription, str]:
    """A prompt with its text. Raises RpcError."""
    found = next((each for each in PROMPTS if each.name == name), None)
    if found is None:
        raise RpcError(INVALID_PARAMS, "unknown prompt")
    about = arguments.get(found.argument, "").strip()
    if not about:
        raise RpcError(INVALID_PARAMS, f"{found.argument} is required")
    return found, found.text.format(about)


def prompt_result(prompt: PromptDescription, text: str, identity: str) -> Json:
    """The result of `prompts/get`; `identity` is empty or describes the agent."""
    whole = f"{identity}\n\n{text}" if identity else text
    message = {"role": "user", "content": {"type": "text", "text": whole}}
    return {"description": prompt.about, "messages": [message]}

"""An MCP server on standard input and output that forwards calls to the node over HTTP.

Hosts begin without a server's tools if it has not listed them within about two seconds, and the
import of the SDK can take longer than that. So this module speaks the protocol itself, both in the
versions with a handshake and in the one in which each request names its version and its client.

It starts without a node: tools then answer `unavailable`. Nothing but the protocol is on standard
output, and nothing at all on standard error.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final

import msgspec

from mnemesh.local_days import LOCAL, in_callers_zone
from mnemesh.versions import VERSION
from node.mcp import messages
from node.mcp.catalog import IDENTITY_URI, INSTRUCTIONS, UNKNOWN_AUDIENCE
from node.mcp.messages import INTERNAL_ERROR, INVALID_PARAMS, Json, RpcError
from node.mcp.stdio_transport import StdioTransport

AUDIENCE_S: Final = 0.4
"""Seconds after the start until which the handshake waits for the node."""
MAX_CALLS: Final = 40
"""Requests that are sent to the node at the same time."""
HANDSHAKE_VERSIONS: Final = ("2024-11-05", "2025-03-26", "2025-06-18", "2025-11-25")
STATELESS_VERSION: Final = "2026-07-28"
METHOD_NOT_FOUND: Final = -32601
UNSUPPORTED_VERSION: Final = -32022
_VERSION_KEY: Final = "io.modelcontextprotocol/protocolVersion"
_CLIENT_KEY: Final = "io.modelcontextprotocol/clientInfo"
_SERVER_KEY: Final = "io.modelcontextprotocol/serverInfo"
_SERVER: Final = {"name": messages.SERVER_NAME, "version": VERSION}
_CAPABILITIES: Final = {
    "prompts": {"listChanged": False},
    "resources": {"listChanged": False, "subscribe": False},
    "tools": {"listChanged": False},
}
_NEVER_CACHED: Final = ("tools/call", "prompts/get")
"""The methods whose stateless results do not say how long they may be cached."""

Ask = Callable[[Json], Json]
"""Sends a JSON-RPC request to the node and returns its response; blocking.

Raises NoNode."""


class NoNode(Exception):
    """The node is unreachable; `code` is the machine-readable reason."""

    def __init__(self, code: str, text: str) -> None:
        super().__init__(text)
        self.code = code


class _Client(msgspec.Struct):
    name: str


class _Handshake(msgspec.Struct, rename="camel"):
    protocol_version: str
    client_info: _Client


class _Envelope(msgspec.Struct):
    """The `_meta` of a request; only a stateless one has these fields."""

    version: str | None = msgspec.field(default=None, name=_VERSION_KEY)
    client: _Client | None = msgspec.field(default=None, name=_CLIENT_KEY)


class _ToolParams(msgspec.Struct):
    name: str
    arguments: Json | None = None


class _PromptParams(msgspec.Struct):
    name: str
    arguments: dict[str, str] | None = None


class _ResourceParams(msgspec.Struct):
    uri: str


class Server:
    """Answers the requests of one host. Any thread may call `respond`."""

    def __init__(self, ask: Ask, *, read_only: bool, any_user: bool = False) -> None:
        self._ask = ask
        self._read_only = read_only
        self._tools = messages.tool_list(read_only=read_only, any_user=any_user)
        self._host: str | None = None
        self._calls = threading.Semaphore(MAX_CALLS)
        self._audience = UNKNOWN_AUDIENCE
        self._audience_deadline = time.monotonic() + AUDIENCE_S
        self._audience_request = threading.Thread(target=self._learn_audience, daemon=True)
        self._audience_request.start()

    def respond(self, method: str, params: Json) -> Json:
        """The `result` or the `error` of a response."""
        try:
            return {"result": self._versioned_result(method, params)}
        except RpcError as error:
            details = {} if error.data is None else {"data": error.data}
            return {"error": {"code": error.code, "message": str(error)} | details}
        except Exception as error:  # noqa: BLE001 - the host must get an answer, but no memory text
            return {"error": {"code": INTERNAL_ERROR, "message": type(error).__name__}}

    def _versioned_result(self, method: str, params: Json) -> Json:
        if method == "initialize":
            return self._initialize(_read(params, _Handshake))
        envelope = _read(params.get("_meta") or {}, _Envelope)
        if envelope.version is None:
            return {} if method == "ping" else self._result(method, params, self._host)
        if envelope.version != STATELESS_VERSION:
            versions = {"supported": [STATELESS_VERSION], "requested": envelope.version}
            raise RpcError(UNSUPPORTED_VERSION, "Unsupported protocol version", versions)
        if method == "server/discover":
            result = self._description() | {"supportedVersions": [STATELESS_VERSION]}
        else:
            result = self._result(method, params, envelope.client.name if envelope.client else None)
        caching = {} if method in _NEVER_CACHED else {"cacheScope": "private", "ttlMs": 0}
        return result | caching | {"resultType": "complete", "_meta": {_SERVER_KEY: _SERVER}}

    def _initialize(self, given: _Handshake) -> Json:
        self._host = given.client_info.name
        is_known = given.protocol_version in HANDSHAKE_VERSIONS
        version = given.protocol_version if is_known else HANDSHAKE_VERSIONS[-1]
        return self._description() | {"protocolVersion": version, "serverInfo": _SERVER}

    def _description(self) -> Json:
        self._audience_request.join(self._audience_deadline - time.monotonic())
        return {"capabilities": _CAPABILITIES, "instructions": f"{INSTRUCTIONS} {self._audience}"}

    def _learn_audience(self) -> None:
        with suppress(NoNode, RpcError):  # the tools report why
            status = self._forward("tools/call", {"name": "memory_status"})
            self._audience = status["structuredContent"].get("audience", UNKNOWN_AUDIENCE)

    def _result(self, method: str, params: Json, host: str | None) -> Json:
        match method:
            case "tools/list":
                return self._tools
            case "tools/call":
                result = self._call_tool(_read(params, _ToolParams), host)
                return messages.result_for_host(result, host)
            case "resources/list":
                return messages.RESOURCES
            case "resources/templates/list":
                return messages.RESOURCE_TEMPLATES
            case "resources/read":
                return self._read_resource(_read(params, _ResourceParams).uri)
            case "prompts/list":
                return messages.PROMPT_LIST
            case "prompts/get":
                return self._get_prompt(_read(params, _PromptParams))
        raise RpcError(METHOD_NOT_FOUND, "Method not found", method)

    def _call_tool(self, given: _ToolParams, host: str | None) -> Json:
        from node.mcp.arguments import with_host  # it imports pydantic, which the start can spare

        messages.check_tool(given.name)
        if self._read_only and all(each["name"] != given.name for each in self._tools["tools"]):
            return _failure("forbidden", "this server is read-only")
        arguments = with_host(given.name, given.arguments or {}, host)
        arguments = dict(in_callers_zone(arguments, LOCAL))  # the local zone may have no name
        try:
            return self._forward("tools/call", {"name": given.name, "arguments": arguments})
        except NoNode as error:
            return _failure(error.code, str(error))

    def _read_resource(self, uri: str) -> Json:
        try:
            return self._forward("resources/read", {"uri": uri})
        except NoNode as error:
            raise RpcError(INTERNAL_ERROR, f"{error.code}: {error}") from error

    def _get_prompt(self, given: _PromptParams) -> Json:
        prompt, text = messages.filled_prompt(given.name, given.arguments or {})
        identity = ""
        if prompt.has_identity:
            with suppress(RpcError):  # the prompt is useful without the agent's description
                identity = self._read_resource(IDENTITY_URI)["contents"][0]["text"]
        return messages.prompt_result(prompt, text, identity)

    def _forward(self, method: str, params: Json) -> Json:
        with self._calls:
            response = self._ask({"jsonrpc": "2.0", "id": 1, "method": method, "params": params})
        if error := response.get("error"):
            raise RpcError(error["code"], error["message"], error.get("data"))
        result: Json = response["result"]
        return result


def _read[T](params: Any, shape: type[T]) -> T:
    try:
        return msgspec.convert(params, shape)
    except msgspec.ValidationError as error:
        raise RpcError(INVALID_PARAMS, f"Invalid request parameters: {error}") from error


def _failure(code: str, text: str) -> Json:
    return messages.tool_result({"error": text, "code": code}, f"{code}: {text}", failed=True)


def serve(ask: Ask, *, read_only: bool, any_user: bool = False) -> None:
    """Serve one host until it closes standard input; calls that still run are then abandoned."""
    server = Server(ask, read_only=read_only, any_user=any_user)
    StdioTransport(server.respond).run()

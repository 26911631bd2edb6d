"""The stateless HTTP endpoint `/mcp` of the Model Context Protocol (MCP).

The credential and the body are checked before the SDK sees the request. Tool calls from
`mnemesh mcp` bypass the SDK. It is imported on the first other request, in a thread, since the
import takes over a second.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from importlib import import_module
from typing import Any, Final
from urllib.parse import unquote

import msgspec
from starlette.requests import Request
from starlette.responses import Response

from mnemesh.local_days import NOW_HEADER
from node.access.authority import Authority
from node.api.inputs import Flag, Input, User, parse, parse_query, stated_now
from node.api.problems import count_refusal
from node.api.results import encode
from node.api.route import JSON, MAX_BODY
from node.http.endpoint import (
    CLIENT_GONE,
    ClientGone,
    InFlightRequests,
    announced_size,
    check_for_sdk,
    identify,
    read_body,
    refusal,
    until_gone,
)
from node.mcp.catalog import HEADERS, REPOSITORY_HEADER
from node.mcp.messages import INTERNAL_ERROR
from node.mcp.sdk_version import sdk_fault
from node.mcp.tool_call import ToolCall
from node.mcp.tools import answer_call, read_call
from node.services import Services
from storage.errors import InvalidInput

PATH: Final = "/mcp"
MAX_VALUES: Final = 50_000
"""Maximum JSON values per body; the SDK copies and validates each several times."""


@dataclass(slots=True, kw_only=True)
class _Bindings(Input):
    """What the operator has set in the query string, as in `/mcp?agent=ann&user=u1`."""

    agent: str | None = None
    user: User = None
    any_user: Flag = False
    general: Flag = False


class _Numbered(msgspec.Struct):
    """A JSON-RPC message that expects a response."""

    id: int | str


def mcp_endpoint(
    services: Services, authority: Authority, in_flight: InFlightRequests
) -> Callable[[Request], Awaitable[Response]]:
    """The request handler of `/mcp`."""

    node_source: Any = None  # the module that serves tools and resources through the SDK

    async def serve(request: Request) -> Response:
        nonlocal node_source
        try:
            credential = identify(authority, request)
            in_flight.enter(request, credential)
            bound = _bindings(request)
            repository = unquote(request.headers.get(REPOSITORY_HEADER, "")) or None
            now = stated_now(request.headers.get(NOW_HEADER))
            # Wait until the budget for request bodies has room for this Content-Length.
            async with in_flight.room(credential, announced_size(request, MAX_BODY)):
                raw = await read_body(request, JSON, MAX_BODY)
                check_for_sdk(raw, MAX_VALUES)
                call = ToolCall(
                    services,
                    authority,
                    credential,
                    bound.agent or None,
                    len(raw),
                    bound.user,
                    repository,
                    now,
                    any_user=bound.any_user,
                    is_general=bound.general,
                )
                from_cli = all(request.headers.get(name) == each for name, each in HEADERS.items())
                if from_cli and (given := read_call(raw)) is not None:
                    work = services.asyncio_thread.to_trio(
                        answer_call, call, given, request.state.request_id
                    )
                    body = encode(await until_gone(request.receive, work))
                    return Response(body, media_type=JSON)
                if node_source is None:
                    if fault := await asyncio.to_thread(sdk_fault):
                        return _rpc_error(raw, fault)
                    node_source = await asyncio.to_thread(import_module, "node.mcp.node_source")
                user_agent = request.headers.get("User-Agent", "")
                source = node_source.NodeSource(call, request.state.request_id, user_agent)
                answer: Response = await until_gone(
                    request.receive, node_source.respond(source, request.scope, raw)
                )
                return answer
        except ClientGone:
            return Response(status_code=CLIENT_GONE)
        except Exception as error:  # noqa: BLE001 - becomes the answer, logged when unexpected
            count_refusal(services, error)
            return refusal(error, request.state.request_id)

    return serve


def _rpc_error(raw: bytes, text: str) -> Response:
    """A JSON-RPC error for a request's body. MCP clients hide the text of an HTTP error."""
    try:
        request_id = msgspec.json.decode(raw, type=_Numbered).id
    except ValueError:  # a notification, or no message at all
        request_id = None
    body = {"jsonrpc": "2.0", "id": request_id, "error": {"code": INTERNAL_ERROR, "message": text}}
    return Response(encode(body), 400 if request_id is None else 200, media_type=JSON)


def _bindings(request: Request) -> _Bindings:
    """Raises InvalidInput."""
    given = parse(_Bindings, parse_query(request.query_params.multi_items()), noun="filter")
    if (given.user is not None) + given.any_user + given.general > 1:
        raise InvalidInput("user, any_user and general cannot be combined")
    return given

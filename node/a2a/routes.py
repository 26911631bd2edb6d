"""HTTP routes of the Agent2Agent (A2A) protocol: the agent card and `/a2a`.

The A2A SDK is imported on the first request. The credential and the size of the body are checked
before a request is passed to it.
"""

from __future__ import annotations

import asyncio
from importlib import import_module
from importlib.util import find_spec
from typing import Any, Final
from urllib.parse import urlsplit

from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from node.access.authority import Authority
from node.api.problems import WrongMediaType, count_refusal
from node.api.route import JSON, MAX_BODY
from node.http.endpoint import (
    CLIENT_GONE,
    ClientGone,
    InFlightRequests,
    announced_size,
    check_for_sdk,
    has_body,
    identify,
    read_body,
    refusal,
    until_gone,
)
from node.services import Services
from storage.errors import NotFound

CARD: Final = "/.well-known/agent-card.json"
PREFIX: Final = "/a2a/"
A2A_JSON: Final = "application/a2a+json"
MAX_VALUES: Final = 10_000
"""Maximum JSON values per body. The SDK parses about 100,000 a second, blocking the event loop."""
NOT_INSTALLED: Final = (
    "A2A is not installed on this node: pip install 'a2a-sdk[http-server]>=1.3,<2', then restart it"
)


def a2a_routes(
    services: Services, authority: Authority, in_flight: InFlightRequests
) -> list[Route]:
    """The routes for the agent card and for all paths below `/a2a/`."""
    loaded: Any = None

    async def bindings() -> Any:
        nonlocal loaded
        if loaded is None:
            if find_spec("a2a") is None:
                raise NotFound(NOT_INSTALLED)
            module = await asyncio.to_thread(import_module, "node.a2a.bindings")
            loaded = loaded or module.Bindings(services, authority)
        return loaded

    async def card(request: Request) -> Response:
        try:
            answer: Response = await (await bindings()).card(request, _base_url(services, request))
            return answer
        except Exception as error:  # noqa: BLE001 - becomes the answer, logged when unexpected
            return refusal(error, request.state.request_id)

    async def serve(request: Request) -> Response:
        try:
            credential = identify(authority, request)
            in_flight.enter(request, credential)
            protocol = await bindings()
            async with in_flight.room(credential, announced_size(request, MAX_BODY)):
                try:
                    raw = await _body(request)
                except WrongMediaType as error:
                    refused: Response = protocol.refuse_media(request, str(error))
                    return refused
                work = protocol.respond(request, credential, raw)
                answer: Response = await until_gone(request.receive, work)
                return answer
        except ClientGone:
            return Response(status_code=CLIENT_GONE)
        except Exception as error:  # noqa: BLE001 - becomes the answer, logged when unexpected
            count_refusal(services, error)
            return refusal(error, request.state.request_id)

    requests = Route(f"{PREFIX}{{path:path}}", serve)
    requests.methods = {"GET", "POST", "DELETE"}  # a HEAD would start subscriptions
    return [Route(CARD, card), requests]


async def _body(request: Request) -> bytes:
    """The request body, possibly empty. Raises as `read_body` and `check_for_sdk`."""
    if not has_body(request):
        return b""
    is_a2a = request.headers.get("content-type", "").startswith(A2A_JSON)
    raw = await read_body(request, A2A_JSON if is_a2a else JSON, MAX_BODY)
    check_for_sdk(raw, MAX_VALUES)
    return raw


def _base_url(services: Services, request: Request) -> str:
    """The address by which the client reached this node; the Host header was checked.

    Behind a TLS-terminating proxy, the scheme comes from a configured origin.
    """
    network = services.reloader.current.network
    host = request.headers["host"]
    for origin in network.origins:
        if urlsplit(origin).netloc == host:
            return origin
    return f"{'https' if network.tls.certificate else 'http'}://{host}"

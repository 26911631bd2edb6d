"""The JSON-RPC and REST bindings of the Agent2Agent (A2A) protocol, and the agent card."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncGenerator
from contextlib import aclosing, suppress
from email.utils import formatdate
from typing import Any, Final, cast
from urllib.parse import unquote

from a2a.server.context import ServerCallContext
from a2a.server.request_handlers.response_helpers import build_error_response
from a2a.server.routes import create_agent_card_routes, create_jsonrpc_routes, create_rest_routes
from a2a.server.routes.common import ServerCallContextBuilder
from a2a.types import a2a_pb2 as types
from a2a.utils.error_handlers import build_rest_error_payload
from a2a.utils.errors import ContentTypeNotSupportedError
from sse_starlette.event import ensure_bytes
from sse_starlette.sse import EventSourceResponse
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import BaseRoute, Match, Route
from starlette.types import Receive, Scope, Send

from node.a2a.routes import A2A_JSON
from node.a2a.skills import SKILLS, Sender
from node.a2a.tasks import NodeTasks
from node.access.authority import Authority, Credential
from node.api.problems import WrongMediaType
from node.api.route import JSON
from node.http.endpoint import ClientGone, json_response, replayed, until_gone
from node.services import Services
from node.version import VERSION
from storage.errors import InvalidInput, NotFound
from storage.users import check_user_id

JSONRPC: Final = "/a2a/jsonrpc"
REST: Final = "/a2a/rest"
KEEP_ALIVE_S: Final = 15.0
"""Seconds without an event after which a stream sends a keep-alive comment."""


USER_HEADER: Final = "Mnemesh-User-Id"


class Bindings:
    """Dispatches authenticated requests, whose body was already read, to the SDK's routes."""

    def __init__(self, services: Services, authority: Authority) -> None:
        self._services = services
        self._authority = authority
        self._loaded_at = formatdate(usegmt=True)
        handler = NodeTasks(services)
        contexts = _Contexts()
        routes: list[BaseRoute] = []
        routes += create_jsonrpc_routes(handler, JSONRPC, contexts, enable_v0_3_compat=True)
        for prefix in (REST, f"{REST}/{{tenant}}"):
            routes += create_rest_routes(handler, contexts, path_prefix=prefix)
        self._routes = [each for each in routes if isinstance(each, Route)]

    async def card(self, request: Request, base: str) -> Response:
        """The agent card with addresses below `base`."""
        (route,) = create_agent_card_routes(agent_card(base), cache_control="max-age=3600")
        answer: Response = await route.endpoint(request)
        answer.headers["last-modified"] = self._loaded_at
        return answer

    async def respond(self, request: Request, credential: Credential, raw: bytes) -> Response:
        """The response to a request with this body.

        Raises NotFound for an unknown path, and InvalidInput for an id that cannot be echoed.
        """
        sender = Sender(
            self._services,
            self._authority,
            credential,
            len(raw),
            request.state.request_id,
            _user_of(request),
        )
        scope = dict(request.scope)
        scope["path"] = scope["path"].rstrip("/")  # clients join addresses with a slash
        scope["state"] = {"sender": sender}
        for route in self._routes:
            match, found = route.matches(scope)
            if match is Match.FULL:
                try:
                    answer: Response = await route.endpoint(
                        Request({**scope, **found}, replayed(raw))
                    )
                except UnicodeEncodeError:
                    raise InvalidInput("id contains a character that cannot be sent") from None
                if isinstance(answer, EventSourceResponse):
                    return _Events(cast(AsyncGenerator[Any], answer.body_iterator))
                return _negotiated(request, _with_media_status(answer))
        raise NotFound

    def refuse_media(self, request: Request, text: str) -> Response:
        """The protocol's error for a body that is not JSON."""
        error = ContentTypeNotSupportedError(text)
        if not request.url.path.startswith(REST):
            return json_response(build_error_response(None, error))
        payload = build_rest_error_payload(error)
        payload["error"]["code"] = WrongMediaType.status
        return json_response(payload, WrongMediaType.status)


def _with_media_status(answer: Response) -> Response:
    """The answer with 415 for a part of an unsupported media type, where the SDK has 400."""
    if answer.status_code != 400:
        return answer
    payload = json.loads(bytes(answer.body))
    reasons = [each.get("reason") for each in payload["error"].get("details", ())]
    if "CONTENT_TYPE_NOT_SUPPORTED" not in reasons:
        return answer
    payload["error"]["code"] = WrongMediaType.status
    return json_response(payload, WrongMediaType.status)


def _negotiated(request: Request, answer: Response) -> Response:
    """The answer as `application/json`, unless the request names the protocol's own media type."""
    named = request.headers.get("accept", "") + request.headers.get("content-type", "")
    if answer.media_type == A2A_JSON and A2A_JSON not in named:
        answer.headers["content-type"] = JSON
    return answer


class _Contexts(ServerCallContextBuilder):
    """Puts the Sender into the SDK's call context."""

    def build(self, request: Request) -> ServerCallContext:
        state = {"headers": dict(request.headers), "sender": request.state.sender}
        return ServerCallContext(state=state)


class _Events(Response):
    """A server-sent events response; replaces the SDK's, which polls for process signals."""

    media_type = "text/event-stream"

    def __init__(self, events: AsyncGenerator[Any]) -> None:
        super().__init__()
        del self.headers["content-length"]
        self._events = events

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        await send(
            {
                "type": "http.response.start",
                "status": self.status_code,
                "headers": self.raw_headers,
            }
        )
        with suppress(ClientGone):
            await until_gone(receive, self._send(send))

    async def _send(self, send: Send) -> None:
        async with aclosing(_with_keep_alives(self._events)) as parts:
            async for part in parts:
                await send({"type": "http.response.body", "body": part, "more_body": True})
        await send({"type": "http.response.body", "body": b"", "more_body": False})


async def _with_keep_alives(events: AsyncGenerator[Any]) -> AsyncGenerator[bytes]:
    """Yield the encoded events, and a keep-alive comment after each 15 s without one."""

    async def following() -> Any:
        return await anext(events, None)

    async with aclosing(events):
        while True:
            coming = asyncio.ensure_future(following())
            try:
                while not (await asyncio.wait({coming}, timeout=KEEP_ALIVE_S))[0]:
                    yield b": still here\n\n"
            finally:
                if not coming.done():
                    coming.cancel()
                    await asyncio.wait({coming})
            if (event := coming.result()) is None:
                return
            yield ensure_bytes(event, "\n")


def agent_card(base: str) -> types.AgentCard:
    """The agent card, which lists this node's skills; the same for all callers."""
    addresses = (
        (JSONRPC, "JSONRPC", "1.0"),
        (REST, "HTTP+JSON", "1.0"),
        (JSONRPC, "JSONRPC", "0.3"),
    )
    bearer = types.HTTPAuthSecurityScheme(scheme="Bearer")
    return types.AgentCard(
        name="mnemesh",
        description="Shared memory for agents, distributed across nodes.",
        version=VERSION,
        supported_interfaces=[
            types.AgentInterface(
                url=f"{base}{path}", protocol_binding=binding, protocol_version=version
            )
            for path, binding, version in addresses
        ],
        capabilities=types.AgentCapabilities(streaming=True),
        security_schemes={"bearer": types.SecurityScheme(http_auth_security_scheme=bearer)},
        security_requirements=[
            types.SecurityRequirement(schemes={"bearer": types.StringList()}),
        ],
        default_input_modes=["application/json", "text/plain"],
        default_output_modes=["application/json"],
        skills=[
            types.AgentSkill(
                id=name,
                name=name,
                description=skill.about,
                tags=["memory"],
                examples=[skill.example],
            )
            for name, skill in SKILLS.items()
        ],
    )


def _user_of(request: Request) -> str | None:
    """The end user in USER_HEADER, which is percent-encoded. Raises InvalidInput.

    Requests for a task have no other place for it.
    """
    given = request.headers.getlist(USER_HEADER)
    if not given:
        return None
    if len(given) > 1 or not given[0].isascii():
        raise InvalidInput(f"{USER_HEADER} must be given once, percent-encoded")
    return check_user_id(unquote(given[0], errors="surrogateescape"), USER_HEADER)

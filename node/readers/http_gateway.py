"""The HTTP application of a reader: answers reads, and passes the rest to the active node."""

from __future__ import annotations

from contextlib import suppress
from typing import Final

from starlette.requests import Request
from starlette.routing import Match
from starlette.types import Message, Receive, Scope, Send

from node.access.refusals import Unauthenticated
from node.api.problems import BodyTooLarge
from node.api.route import MAX_BODY
from node.asgi.application import Application
from node.http.endpoint import ClientGone, announced_size, identify, read_raw, refusal, until_gone
from node.http.openapi import ALL_ROUTES
from node.http.routes import ServedRoute
from node.mcp.http_endpoint import PATH
from node.readers import link
from node.readers.follower import BEHIND, Follower
from node.readers.link import Connection, HttpPart, HttpRequest, NoActiveNode
from node.readers.routing import Options, Place, place_of, place_of_rpc, read_options
from storage.errors import MnemeshError, Unavailable
from storage.postgres.database_errors import CommitUnknown

PROCESS_PATHS: Final = frozenset({"/health", "/ready", "/metrics", "/api/reload"})
"""Paths that describe the process."""
MAX_IDLE_CONNECTIONS: Final = 16
"""Connections to the active node that are kept open."""
_ROUTES: Final = {(each.method, each.path): each for each in ALL_ROUTES}


class ReaderApplication(Application):
    """The HTTP API of a reader.

    A reader that `is_beside` the active node shares its port. It passes on requests such as
    `/metrics`, since their callers mean the node.
    """

    def __init__(self, follower: Follower, port: int, *, is_beside: bool) -> None:
        super().__init__(follower.services, follower.services.authority, port)
        self._follower = follower
        self._is_beside = is_beside
        self._idle: list[Connection] = []

    async def _route(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["path"] == "/health" or (scope["path"] in PROCESS_PATHS and not self._is_beside):
            await super()._route(scope, receive, send)
            return
        try:
            await self._serve(Request(scope, receive), send)
        except ClientGone:
            return
        except MnemeshError as error:
            await refusal(error, scope["state"]["request_id"])(scope, receive, send)

    async def _serve(self, request: Request, send: Send) -> None:
        """Raises MnemeshError only before the response has begun."""
        scope = request.scope
        route = self._find_route(request.scope)
        try:
            credential = identify(self._services.authority, request)
        except Unauthenticated:  # the body is not read for a stranger
            if scope["path"] in PROCESS_PATHS and request.method == "GET":
                await self._pass_on(request, b"", send, is_local=False)
            else:
                await self._answer_if_current(scope, request.receive, send)
            return
        limit = route.max_body if route is not None else MAX_BODY
        size = announced_size(request, limit) if request.method == "POST" else 1
        if not size and request.headers.get("content-length", "0").strip("0 "):
            raise BodyTooLarge(f"the body exceeds {limit} bytes")
        async with self._in_flight.room(credential, size):
            body = await read_raw(request, limit)
        place = self._place(request, route, body)
        if place is not Place.READER or not await self._follower.is_current_on_loop():
            try:
                await self._pass_on(request, body, send, is_local=credential.claims is None)
            except NoActiveNode:
                if place is Place.ACTIVE:
                    raise
                await self._answer_if_current(scope, _replayed(body, request.receive), send)
            return
        await super()._route(scope, _replayed(body, request.receive), send)

    async def _answer_if_current(self, scope: Scope, receive: Receive, send: Send) -> None:
        if not await self._follower.is_current_on_loop():
            raise Unavailable(self._follower.refusal or BEHIND)
        await super()._route(scope, receive, send)

    def _find_route(self, scope: Scope) -> ServedRoute | None:
        """The route of an operation; the scope gets any route that matches, for the metrics."""
        if (found := self._static.get((scope["method"], scope["path"]))) is not None:
            scope["route"] = found[0]
            return found[0]
        for each in self._router.routes:
            if each.matches(scope)[0] is Match.FULL:
                scope["route"] = each
                return _ROUTES.get((scope["method"], getattr(each, "path", "")))
        return None

    def _place(self, request: Request, route: ServedRoute | None, body: bytes) -> Place:
        if route is None:
            is_mcp = request.scope["path"] == PATH
            return place_of_rpc(self._services, body) if is_mcp else Place.ACTIVE
        options = read_options(body) if body else Options(request.query_params.get("reach"))
        return place_of(self._services, route.operation.name, options)

    async def _pass_on(self, request: Request, body: bytes, send: Send, *, is_local: bool) -> None:
        """Relay the active node's response. Raises NoActiveNode, CommitUnknown and ClientGone."""
        scope = request.scope
        message = HttpRequest(
            scope["method"],
            scope["path"],
            scope["query_string"],
            scope["headers"],
            body,
            scope["scheme"],
            scope["state"]["request_id"],
            is_local,
        )
        connection = await self._connection()
        is_done = False
        try:
            is_done = await until_gone(request.receive, self._exchange(connection, message, send))
        finally:
            if is_done and len(self._idle) < MAX_IDLE_CONNECTIONS:
                self._idle.append(connection)
            else:
                await connection.close()

    async def _connection(self) -> Connection:
        active = self._follower.active
        while self._idle:
            connection = self._idle.pop()
            if not active.is_replaced(connection) and connection.is_open():
                return connection
            await connection.close()
        return await active.connect()

    async def _exchange(self, connection: Connection, message: HttpRequest, send: Send) -> bool:
        """Whether the response was relayed whole; the server aborts one that was not."""
        has_begun = False
        is_done = False
        async with self._follower.active.while_active(connection):
            with suppress(*link.CONNECTION_ERRORS):
                await connection.stream.send(link.frame(message))
                while not is_done:
                    part = await connection.receive(HttpPart)
                    if not has_begun:
                        start = {"status": part.status, "headers": part.headers}
                        await send({"type": "http.response.start", **start})
                    has_begun = True
                    is_done = not part.has_more
                    rest = {"body": part.body, "more_body": part.has_more}
                    await send({"type": "http.response.body", **rest})
        if not has_begun:
            raise NoActiveNode if message.method == "GET" else CommitUnknown
        return is_done


def _replayed(body: bytes, receive: Receive) -> Receive:
    """A `receive` that begins with a body which was already read."""
    first = [{"type": "http.request", "body": body, "more_body": False}]

    async def again() -> Message:
        return first.pop() if first else await receive()

    return again

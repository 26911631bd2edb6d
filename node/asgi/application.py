"""The ASGI application: checks of a request's source, and routing.

Web pages in a local browser can reach a loopback port: the checks of Origin and Sec-Fetch-Site
refuse foreign pages, the Host check prevents DNS rebinding. Every request gets an id and is
counted.
"""

from __future__ import annotations

import ipaddress
import secrets
import socket
import time
from collections.abc import Awaitable, Callable
from functools import lru_cache
from typing import Final, TypeAlias
from urllib.parse import urlsplit

from starlette import routing
from starlette.applications import Starlette
from starlette.datastructures import Headers, MutableHeaders
from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import Response
from starlette.types import Message, Receive, Scope, Send

from mnemesh.client.repeatable import TIME_HEADER
from mnemesh.local_days import NOW_HEADER
from node.a2a.routes import a2a_routes
from node.access.authority import Authority
from node.access.refusals import AccessDenied
from node.api.problems import HttpProblem
from node.config.field_types import is_loopback
from node.config.sections import NetworkSection
from node.http.browser_page import PREFIX, serve_page
from node.http.connections import most_connections
from node.http.endpoint import InFlightRequests, endpoint, json_response, refusal
from node.http.openapi import ALL_ROUTES
from node.http.routes import ServedRoute
from node.mcp.http_endpoint import PATH, mcp_endpoint
from node.services import Services
from storage.errors import Unavailable

METHODS: Final = frozenset({"GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"})
SINGLE_HEADERS: Final = frozenset(
    {
        b"host",
        b"origin",
        b"sec-fetch-site",
        b"authorization",
        b"content-type",
        b"if-match",
        b"last-event-id",
    }
)
"""Headers that must not repeat, since clients, proxies and the node might each use a different
occurrence."""
CORS_HEADERS: Final = (
    *("Authorization", "Content-Type", "If-Match", "If-None-Match", "Last-Event-ID"),
    "A2A-Version",
    NOW_HEADER,
    TIME_HEADER,
    *("Mcp-Protocol-Version", "Mcp-Session-Id", "Mcp-Method", "Mcp-Name"),
)
"""Headers that an allowed page may send."""
CORS_EXPOSED: Final = f"ETag, Location, Retry-After, X-Request-Id, {TIME_HEADER}"
"""Headers that an allowed page may read."""
USER_HEADER: Final = "Mnemesh-User-Id"
"""Other routes refuse it: if they ignored it, a user's memory would be stored for everyone."""
A2A_PATHS: Final = ("/a2a/", "/.well-known/")
OWN_PAGE: Final = ("same-origin", "none")
"""Sec-Fetch-Site values of requests from this node's web UI, and of user-initiated ones."""

Endpoint: TypeAlias = Callable[[Request], Awaitable[Response]]


class Application:
    """The ASGI application. `port` is the bound port, with which origins are compared.

    While `stopping` every request is refused.
    """

    def __init__(self, services: Services, authority: Authority, port: int) -> None:
        self.stopping = False
        self._services = services
        self._port = port
        self._static: dict[tuple[str, str], tuple[ServedRoute, Endpoint]] = {}
        """Routes without parameters by method and path, which need no router."""
        self._in_flight = InFlightRequests(most_connections)
        routes: list[routing.BaseRoute] = []
        for route in ALL_ROUTES:
            answer = endpoint(route, services, authority, self._in_flight)
            routes.append(_single_method_route(route.method, route.path, answer))
            if "{" not in route.path:
                self._static[route.method, route.path] = route, answer
        routes.append(
            _single_method_route("POST", PATH, mcp_endpoint(services, authority, self._in_flight))
        )
        for each in a2a_routes(services, authority, self._in_flight):
            counted = _CountedRoute(each.path, each.endpoint)
            counted.methods = each.methods  # as an argument, GET would imply HEAD
            routes.append(counted)
        routes += [_CountedRoute(path, serve_page) for path in ("/ui", f"{PREFIX}{{name:path}}")]
        self._router = Starlette(routes=routes, exception_handlers={HTTPException: _routing_error})

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http":
            raise RuntimeError("only HTTP is served here")
        request_id = secrets.token_hex(8)
        scope.setdefault("state", {})["request_id"] = request_id
        headers = Headers(scope=scope)
        origin = self._allowed_origin(headers)
        metrics = self._services.metrics.http
        status = 500
        started = time.perf_counter()

        async def respond(message: Message) -> None:
            nonlocal status
            if message["type"] == "http.response.start":
                status = message["status"]
                answer = MutableHeaders(scope=message)
                answer["X-Request-Id"] = request_id
                answer["X-Content-Type-Options"] = "nosniff"
                answer.setdefault(TIME_HEADER, str(self._services.local.clock.now()))
                answer.setdefault("Cache-Control", "no-store")
                if origin is not None:
                    answer["Access-Control-Allow-Origin"] = origin
                    answer["Access-Control-Allow-Credentials"] = "true"
                    answer["Access-Control-Expose-Headers"] = CORS_EXPOSED
                    answer.add_vary_header("Origin")
            await send(message)

        metrics.in_flight.inc()
        try:
            early = self._check_request(scope, headers, is_allowed=origin is not None)
            if early is None:
                await self._route(scope, receive, respond)
            else:
                await early(scope, receive, respond)
        finally:
            metrics.in_flight.dec()
            self._in_flight.leave(scope["state"])
            route = getattr(scope.get("route"), "path", "unmatched")
            method = scope["method"] if scope["method"] in METHODS else "other"
            metrics.requests_total.labels(method=method, route=route, status=str(status)).inc()
            metrics.seconds.labels(method=method, route=route).observe(
                time.perf_counter() - started
            )

    async def run_checked(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve a request that a reader has given an id, checked for its source, and counted."""
        try:
            await self._route(scope, receive, send)
        finally:
            self._in_flight.leave(scope["state"])

    async def _route(self, scope: Scope, receive: Receive, send: Send) -> None:
        found = self._static.get((scope["method"], scope["path"]))
        if found is None:
            await self._router(scope, receive, send)
            return
        scope["route"], answer = found
        response = await answer(Request(scope, receive))
        await response(scope, receive, send)

    def _check_request(
        self, scope: Scope, headers: Headers, *, is_allowed: bool
    ) -> Response | None:
        """The response to a refused request or a preflight; `is_allowed` refers to Origin."""
        request_id: str = scope["state"]["request_id"]
        if self.stopping:
            return refusal(Unavailable("stopping"), request_id)
        names = [name for name, _ in scope["headers"] if name in SINGLE_HEADERS]
        if names.count(b"host") != 1:
            return refusal(HttpProblem("one Host header is required"), request_id)
        if len(names) != len(set(names)):
            return refusal(HttpProblem("a single-valued header appears twice"), request_id)
        if not self._host_allowed(headers["host"]):
            return refusal(AccessDenied("host is not allowed"), request_id)
        if not is_allowed and "origin" in headers:
            return refusal(AccessDenied("origin is not allowed"), request_id)
        is_link = scope["path"].startswith(PREFIX) and headers.get("sec-fetch-mode") == "navigate"
        is_own = is_allowed or headers.get("sec-fetch-site", "none") in OWN_PAGE
        if not is_own and not is_link:
            return refusal(AccessDenied("cross-site requests are not allowed"), request_id)
        if USER_HEADER in headers and not scope["path"].startswith(A2A_PATHS):
            text = f"only A2A takes the header {USER_HEADER}; give user_id, or ?user= for MCP"
            return refusal(HttpProblem(text), request_id)
        if scope["method"] == "OPTIONS" and "access-control-request-method" in headers:
            return Response(
                status_code=204,
                headers={
                    "Access-Control-Allow-Methods": "GET, POST, DELETE",
                    "Access-Control-Allow-Headers": ", ".join(CORS_HEADERS),
                    "Access-Control-Max-Age": "600",
                },
            )
        return None

    @property
    def _network(self) -> NetworkSection:
        return self._services.reloader.current.network

    def _host_allowed(self, given: str) -> bool:
        host = _host_of(f"//{given}")
        if host is None:
            return False
        network = self._network
        if is_loopback(host) or host == network.host.lower():
            return True
        if any(host == _host_of(origin) for origin in network.origins):
            return True  # the host of a page that a reverse proxy serves beside the API
        if network.effective_mode == "localhost":
            return False
        # Names in .ts.net are those of Tailscale.
        return _is_address(host) or host.endswith(".ts.net") or host == socket.gethostname().lower()

    def _allowed_origin(self, headers: Headers) -> str | None:
        """The request's Origin if it exactly matches this node or a configured one, else None."""
        origin = headers.get("origin")
        if origin is None:
            return None
        network = self._network
        schemes = ["https" if network.tls.certificate else "http"]
        if network.behind_proxy:
            schemes.append("https")  # the browser loads the page from the proxy
        own = [f"localhost:{self._port}", f"127.0.0.1:{self._port}"]
        own += [host for host in headers.getlist("host") if self._host_allowed(host)]
        is_own = any(origin == f"{scheme}://{host}" for scheme in schemes for host in own)
        return origin if is_own or origin in network.origins else None


@lru_cache(64)
def _host_of(text: str) -> str | None:
    try:
        parts = urlsplit(text)
        parts.port  # noqa: B018 - raises for an invalid port
    except ValueError:
        return None
    plain = not (parts.path or parts.query or parts.fragment or parts.username is not None)
    return parts.hostname if plain else None


def _is_address(host: str) -> bool:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True


class _CountedRoute(routing.Route):
    """A route that puts itself in the scope for the metrics, which Starlette 1.0 does not do."""

    def matches(self, scope: Scope) -> tuple[routing.Match, Scope]:
        match, child_scope = super().matches(scope)
        return match, {**child_scope, "route": self}


def _single_method_route(method: str, path: str, answer: Endpoint) -> routing.Route:
    """A route without Starlette's implicit HEAD, which would start subscriptions and exports."""
    route = _CountedRoute(path, answer, methods=[method])
    route.methods = {method}
    return route


async def _routing_error(request: Request, error: Exception) -> Response:
    """The response for unknown paths and methods."""
    status = error.status_code if isinstance(error, HTTPException) else 500
    texts = {404: ("not found", "not_found"), 405: ("method not allowed", "method")}
    text, code = texts.get(status, ("the request is not valid", "invalid"))
    headers = error.headers if isinstance(error, HTTPException) else None
    return json_response({"error": text, "code": code}, status, headers)

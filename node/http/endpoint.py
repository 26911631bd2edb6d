"""The request handler of each route in `routes.py`.

Authenticates and authorizes the caller, reads the body up to its limit, runs the operation as one
trio call, and cancels it when the client disconnects.
"""

from __future__ import annotations

import asyncio
import logging
import re
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping
from contextlib import AbstractAsyncContextManager, asynccontextmanager, nullcontext, suppress
from datetime import tzinfo
from typing import Any, Final

from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response
from starlette.types import Message, Receive, Scope, Send

from mnemesh.client.repeatable import TIME_HEADER
from mnemesh.local_days import NOW_HEADER
from node.access.authority import NO_CREDENTIAL, OPEN, SCRAPER, Authority, Credential
from node.access.refusals import TooManyConnections, Unauthenticated
from node.admin.operations.status import metrics
from node.api import problems
from node.api.inputs import Nothing, as_utf8, parse, parse_json, parse_query, stated_now
from node.api.operation import Call
from node.api.problems import BodyTooLarge, BodyTooSlow, WrongMediaType
from node.api.results import encode
from node.api.route import JSON, MAX_BODY, NDJSON, Reply
from node.http.routes import ServedRoute
from node.json_limits import (
    MAX_BULK_ELEMENTS,
    MAX_ELEMENTS,
    too_deep,
    too_many_elements,
    too_many_values,
)
from node.memory.operations.transfer import MAX_LINES
from node.services import Services
from node.validation import printable_name
from storage.errors import InvalidInput, MnemeshError
from storage.postgres.asyncio_thread import AsyncioThread

MAX_EMPTY: Final = 1024
"""Maximum body bytes for a route that takes no body."""
BODY_S: Final = 60.0
"""Timeout in seconds for reading a request body."""
SMALL_BODY: Final = 1 << 16  # bytes
MAX_IN_FLIGHT_BYTES: Final = 32 << 20
"""In-flight bytes per token, of bodies above SMALL_BODY; further bodies wait."""
RESERVED: Final = 64
"""Connections that non-admin tokens cannot use."""
CLIENT_GONE: Final = 499  # status in the log: the client closed the connection
FORWARDED: Final = (b"forwarded", b"via", b"x-forwarded", b"x-real-ip")
"""Prefixes of the header names that reverse proxies add."""

log = logging.getLogger(__name__)


class InFlightRequests:
    """Limits each token's in-flight requests and large bodies; for one event loop.

    `most` returns the connection limit. A token may use half of it, and RESERVED connections are
    kept for health checks, metrics and admins.
    """

    def __init__(self, most: Callable[[], int]) -> None:
        self._most = most
        self._requests: Counter[str] = Counter()
        self._bytes: Counter[str] = Counter()
        self._changed = asyncio.Condition()

    def enter(self, request: Request, credential: Credential) -> None:
        """Count a request. Raises TooManyConnections."""
        if credential.claims is None or credential.is_admin:
            return
        most = self._most()
        actor = credential.actor
        if self._requests[actor] >= most // 2:
            raise TooManyConnections("this token has reached its limit of half of all connections")
        if self._requests.total() >= most - RESERVED:
            raise TooManyConnections("the node is handling too many requests")
        self._requests[actor] += 1
        request.state.actor = actor

    def leave(self, state: Mapping[str, Any]) -> None:
        """Stop counting the request with this ASGI state, if `enter` counted it."""
        if (actor := state.get("actor")) is not None:
            self._requests[actor] -= 1
            if not self._requests[actor]:
                del self._requests[actor]

    def room(self, credential: Credential, size: int) -> AbstractAsyncContextManager[None]:
        """Wait until a body of this size may be read, and reserve it for the `with` block.

        Small bodies and those from the node's OS user are exempt.
        """
        if size <= SMALL_BODY or credential.claims is None:
            return nullcontext()
        return self._counted(credential.actor, size)

    @asynccontextmanager
    async def _counted(self, actor: str, size: int) -> AsyncIterator[None]:
        async with self._changed:
            await self._changed.wait_for(
                lambda: not self._bytes[actor] or self._bytes[actor] + size <= MAX_IN_FLIGHT_BYTES
            )
            self._bytes[actor] += size
        try:
            yield
        finally:
            self._bytes[actor] -= size
            if not self._bytes[actor]:
                del self._bytes[actor]
            async with self._changed:
                self._changed.notify_all()


def endpoint(
    route: ServedRoute,
    services: Services,
    authority: Authority,
    in_flight: InFlightRequests,
) -> Callable[[Request], Awaitable[Response]]:
    """The request handler of a route."""

    async def serve(request: Request) -> Response:
        try:
            credential = _credential(route, authority, request)
            headers = request.headers
            seen = _seen_time(headers.get(TIME_HEADER))
            call = Call(services, authority, credential, route.operation, None, headers, seen=seen)
            if route.operation.need != OPEN and route.operation is not metrics:
                in_flight.enter(request, call.credential)
            call.admit()  # checks access and rate limit
            size = announced_size(request, route.max_body) if route.has_body else 0
            async with in_flight.room(call.credential, size):
                return await _answer(route, call, request)
        except ClientGone:
            return Response(status_code=CLIENT_GONE)
        except Exception as error:  # noqa: BLE001 - becomes the answer, logged when unexpected
            problems.count_refusal(services, error)
            return refusal(error, request.state.request_id)

    return serve


def _seen_time(text: str | None) -> int | None:
    """The value of TIME_HEADER in a request. Raises InvalidInput."""
    if text is None:
        return None
    if not re.fullmatch("[0-9]{1,18}", text):
        raise InvalidInput(f"{TIME_HEADER} must be the value of that header in an earlier response")
    return int(text)


def announced_size(request: Request, limit: int) -> int:
    """The Content-Length, or `limit` without a valid one; 0 if it is above the limit."""
    return size if (size := _content_length(request, limit)) <= limit else 0


def _content_length(request: Request, default: int) -> int:
    text = request.headers.get("content-length", "").strip()
    return int(text.lstrip("0")[:15] or "0") if text.isascii() and text.isdigit() else default


async def _answer(route: ServedRoute, call: Call, request: Request) -> Response:
    services = call.services
    operation = call.operation
    if route.has_body:
        _refuse_query(request)
    elif route.method == "POST":
        await _refuse_fields(request)
    if not route.has_body:
        raw = b""
    elif route.media == JSON and not has_body(request):
        raw = b"{}"
    else:
        raw = await read_body(request, route.media, route.max_body)
    if raw and operation.rate is not None:
        call.spend(operation.rate, calls=0, size=len(raw))
    sent = route, request, raw
    given = await asyncio.to_thread(_input, *sent) if len(raw) > MAX_BODY else _input(*sent)
    if operation.immediate:  # it never awaits, so it needs no trio call
        reply = await call.reply(given)
    else:
        work = services.asyncio_thread.to_trio(call.reply, given)
        reply = await until_gone(request.receive, work)
    return await _respond(reply, services.asyncio_thread)


def identify(authority: Authority, request: Request) -> Credential:
    """The credential of a request. Raises Unauthenticated."""
    forwarded = any(name.startswith(FORWARDED) for name, _ in request.scope["headers"])
    peer = request.client.host if request.client and not forwarded else None
    return authority.identify(request.headers.get("authorization"), peer)


def _credential(route: ServedRoute, authority: Authority, request: Request) -> Credential:
    try:
        return identify(authority, request)
    except Unauthenticated:
        if route.operation is metrics and authority.open_metrics:
            return SCRAPER  # a reader of metrics without a token
        if route.operation.need != OPEN:
            raise
        return NO_CREDENTIAL


# --- requests -------------------------------------------------------------------------------------


def _input(route: ServedRoute, request: Request, raw: bytes) -> Any:
    noun = "field" if route.has_body else "filter"  # in errors; a filter is a query parameter
    data: dict[str, Any]
    if not route.has_body:
        data = dict(parse_query(request.query_params.multi_items()))
    elif route.media == NDJSON:
        data = {"lines": parse_lines(raw)}
    else:
        data = parse_json(raw)
    for name, value in request.path_params.items():
        if name in data:
            raise InvalidInput(f"unknown {noun}: {name}")
        data[name] = value
    return parse(route.fields, data, noun=noun, zone=_zone(request))


def _zone(request: Request) -> tzinfo | None:
    """The caller's time zone, if it has stated one. Raises InvalidInput."""
    if (stated := request.headers.get(NOW_HEADER)) is None:
        return None
    if (now := stated_now(stated)) is None:
        raise InvalidInput(f"{NOW_HEADER} must be a time zone or a time with its offset")
    return now.tzinfo


def has_body(request: Request) -> bool:
    """Whether the Content-Length or Transfer-Encoding header indicates a body."""
    return _content_length(request, 0) > 0 or "transfer-encoding" in request.headers


def _refuse_query(request: Request) -> None:
    """Raises InvalidInput for a query string, which a route with a body does not read."""
    if request.scope["query_string"]:
        for name in request.query_params:
            raise InvalidInput(f"unknown filter: {printable_name(name)}")


async def _refuse_fields(request: Request) -> None:
    """Raises InvalidInput for a body other than `{}` on a route that takes none."""
    parse(Nothing, parse_json(await read_raw(request, MAX_EMPTY)))


def parse_lines(raw: bytes) -> dict[int, dict[str, Any] | InvalidInput]:
    """Parse JSON Lines into objects or errors by line number, from 1; skips blank lines.

    Raises BodyTooLarge for more than MAX_LINES, or too many elements.
    """
    lines: dict[int, bytes] = {}
    number = 1
    start = 0
    for line in re.finditer(rb"\S.*", raw):
        if len(lines) == MAX_LINES:
            raise BodyTooLarge(f"the body exceeds {MAX_LINES} lines")
        number = number + raw.count(b"\n", start, line.start())
        start = line.end()
        lines[number] = line[0]
    _check_elements(lines.values(), MAX_BULK_ELEMENTS)
    found: dict[int, dict[str, Any] | InvalidInput] = {}
    for number, text in lines.items():
        try:
            found[number] = parse_json(text)
        except InvalidInput as error:
            found[number] = error
    return found


def _check_elements(texts: Iterable[bytes], most: int) -> None:
    if problem := too_many_elements([*map(as_utf8, texts)], most):
        raise BodyTooLarge(f"the body {problem}")


def check_for_sdk(raw: bytes, most_values: int) -> None:
    """Refuse a body that the SDK of MCP or A2A would take long over, on the event loop.

    Raises BodyTooLarge or InvalidInput.
    """
    text = as_utf8(raw)
    if problem := too_many_values(text, most_values):
        raise BodyTooLarge(f"the body {problem}")
    if problem := too_deep(text):
        raise InvalidInput(f"the body {problem}")


async def read_body(request: Request, wanted: str, limit: int) -> bytes:
    """Read the body, after checking its media type and Content-Length; limits JSON elements."""
    media, _, parameters = request.headers.get("content-type", "").partition(";")
    charset = parameters.replace(" ", "").lower()
    if media.strip().lower() != wanted or charset not in ("", "charset=utf-8"):
        raise WrongMediaType(f"the body must be {wanted}")
    if _content_length(request, 0) > limit:
        raise BodyTooLarge(f"the body exceeds {limit} bytes")
    raw = await read_raw(request, limit)
    if wanted != NDJSON and len(raw) > SMALL_BODY:
        _check_elements([raw], MAX_BULK_ELEMENTS if limit > MAX_BODY else MAX_ELEMENTS)
    return raw


async def read_raw(request: Request, limit: int) -> bytes:
    """Read a body of any type. Raises BodyTooLarge, BodyTooSlow and ClientGone."""
    try:
        async with asyncio.timeout(BODY_S):
            return await _received(request, limit)
    except TimeoutError:
        raise BodyTooSlow("the body took too long") from None
    except ClientDisconnect:
        raise ClientGone from None


async def _received(request: Request, limit: int) -> bytes:
    parts: list[bytes] = []
    size = 0
    async for part in request.stream():
        size += len(part)
        if size > limit:
            raise BodyTooLarge(f"the body exceeds {limit} bytes")
        parts.append(part)
    return b"".join(parts)


def replayed(raw: bytes) -> Receive:
    """An ASGI `receive` that replays a body which was already read."""
    has_body = True

    async def receive() -> Message:
        nonlocal has_body
        if has_body:
            has_body = False
            return {"type": "http.request", "body": raw, "more_body": False}
        return await asyncio.Future()  # the caller closes broken connections

    return receive


def json_response(
    body: Any, status: int = 200, headers: Mapping[str, str] | None = None
) -> Response:
    """A response of JSON values."""
    return Response(encode(body), status_code=status, media_type=JSON, headers=headers)


def refusal(error: Exception, request_id: str) -> Response:
    """The response to any exception of a request."""
    problem = problems.problem(error, request_id)
    return json_response(problem.body, problem.status, problem.headers)


async def _respond(reply: Reply[Any], asyncio_thread: AsyncioThread) -> Response:
    if reply.stream is not None:
        # The first part is awaited before the status is sent, so that an error gets its own status.
        first = await asyncio_thread.to_trio(_next, reply.stream)
        return _Streaming(reply, reply.stream, first, asyncio_thread)
    if reply.raw is None:
        return json_response(reply.body, reply.status, reply.headers)
    return Response(
        reply.raw, status_code=reply.status, media_type=reply.media_type, headers=reply.headers
    )


# --- disconnects ----------------------------------------------------------------------------------


class ClientGone(Exception):
    """The client disconnected before the response."""


async def until_gone[T](receive: Receive, work: Awaitable[T]) -> T:
    """The result of `work`.

    When the client disconnects, cancels `work`, waits for its end and raises ClientGone.
    """
    task = asyncio.ensure_future(work)
    gone = asyncio.ensure_future(_gone(receive))
    try:
        await asyncio.wait({task, gone}, return_when=asyncio.FIRST_COMPLETED)
        if not task.done():
            raise ClientGone
        return task.result()
    finally:
        gone.cancel()
        if not task.done():
            task.cancel()
            with suppress(asyncio.CancelledError, Exception):
                await task


async def _gone(receive: Receive) -> None:
    while (await receive())["type"] != "http.disconnect":
        continue


async def _next(parts: AsyncIterator[bytes]) -> bytes | None:
    return await anext(parts, None)


async def _close(parts: AsyncIterator[bytes]) -> None:
    if (close := getattr(parts, "aclose", None)) is not None:
        await close()


class _Streaming(Response):
    """A response streamed from a trio generator, which runs only as fast as the client reads.

    An error after the first part aborts the connection, unless the stream is endless.
    """

    def __init__(
        self,
        reply: Reply[Any],
        parts: AsyncIterator[bytes],
        first: bytes | None,
        asyncio_thread: AsyncioThread,
    ) -> None:
        super().__init__(status_code=reply.status, media_type=reply.media_type)
        del self.headers["content-length"]
        self._endless = reply.endless
        self._parts = parts
        self._first = first
        self._asyncio_thread = asyncio_thread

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
        try:
            await self._send_parts(send)
        except MnemeshError as error:
            if not self._endless:
                raise
            log.info("a stream ended: %s", error)
        await send({"type": "http.response.body", "body": b"", "more_body": False})

    async def _send_parts(self, send: Send) -> None:
        part = self._first
        try:
            while part is not None:
                await send({"type": "http.response.body", "body": part, "more_body": True})
                part = await self._asyncio_thread.to_trio(_next, self._parts)
        finally:
            await self._asyncio_thread.to_trio(_close, self._parts)

"""The active node's end of the link: runs the requests that readers pass on."""

from __future__ import annotations

import asyncio
import hmac
import logging
from typing import Final

import msgspec
import trio
from starlette.types import Message

from gossip.drivers.links.tls import open_context
from node.agentport.session import AgentSession
from node.asgi.application import Application
from node.readers import link
from node.readers.link import Accesses, Greeting, HttpPart, HttpRequest, ServingUsers
from node.search.query import now_ms
from node.services import Services

log = logging.getLogger(__name__)

GREETING_S: Final = 5.0
MAX_GREETING_BYTES: Final = 256
MAX_MESSAGE_BYTES: Final = 64 << 20
_requests: Final = msgspec.msgpack.Decoder(HttpRequest | Accesses | ServingUsers)


class LinkServer:
    """Serves the connections of readers to one run of the node."""

    def __init__(self, services: Services, run: bytes) -> None:
        self._services = services
        self._run = run
        self._tls = open_context(services.local.identity)
        self._application = Application(services, services.authority, 0)

    async def serve(self, raw: trio.SocketStream) -> None:
        """Serve one connection."""
        services = self._services
        stream = trio.SSLStream(raw, self._tls, server_side=True, https_compatible=True)
        try:
            with trio.fail_after(GREETING_S):
                greeting = msgspec.msgpack.decode(
                    await _receive_frame(stream, MAX_GREETING_BYTES), type=Greeting
                )
                if not hmac.compare_digest(
                    greeting.proof, link.proof(services.authority, self._run)
                ):
                    return
                await stream.send_all(link.frame(True))
            if not greeting.is_agent_port:
                await self._serve_requests(stream)
                return
            # The reader sends a hello without a token only for its own OS user.
            settings = services.reloader.current.agent_port.settings()
            await AgentSession(
                services,
                services.authority,
                settings,
                stream,
                may_connect=lambda _: True,
                local=True,
            ).run()
        except* (trio.BrokenResourceError, trio.TooSlowError, msgspec.DecodeError):
            log.debug("a connection of a reader has ended")
        except* Exception:
            log.exception("a request of a reader failed; the link stays open")
        finally:
            raw.socket.close()

    async def _serve_requests(self, stream: trio.abc.Stream) -> None:
        """A reader sends a request after the last reply, and hangs up to cancel one."""
        async with trio.open_nursery() as nursery:
            while True:
                request = _requests.decode(await _receive_frame(stream, MAX_MESSAGE_BYTES))
                nursery.start_soon(self._answer, stream, request)

    async def _answer(
        self, stream: trio.abc.Stream, request: HttpRequest | Accesses | ServingUsers
    ) -> None:
        if isinstance(request, HttpRequest):
            last = await self._services.asyncio_thread.call(self._respond, stream, request)
            await stream.send_all(link.frame(last))
            return
        if isinstance(request, ServingUsers):
            for agent_id in request.agent_ids:
                self._services.user_guard.note(agent_id)
            await self._services.user_guard.save()
            await stream.send_all(link.frame(True))
            return
        search = self._services.search
        search.residency.graph.touch(list(request.counts), now_ms(search))  # counts one each
        more = {key: count - 1 for key, count in request.counts.items() if count > 1}
        search.residency.restore_accesses(more)
        await stream.send_all(link.frame(True))

    async def _respond(self, stream: trio.abc.Stream, request: HttpRequest) -> HttpPart:
        """Run a request in the asyncio thread; sends all parts but the last."""
        services = self._services
        headers = request.headers
        if request.is_local:
            own = f"Bearer {services.authority.local_credential}".encode()
            headers = [(name, own if name == b"authorization" else text) for name, text in headers]
        scope = {
            "type": "http",
            "asgi": {"version": "3.0"},
            "http_version": "1.1",
            "method": request.method,
            "scheme": request.scheme,
            "path": request.path,
            "root_path": "",
            "query_string": request.query,
            "headers": headers,
            "client": ("127.0.0.1", 0) if request.is_local else None,
            "state": {"request_id": request.request_id},
        }
        received = [{"type": "http.request", "body": request.body, "more_body": False}]
        part = HttpPart(500, [], b"", has_more=True)

        async def receive() -> Message:
            return received.pop() if received else await asyncio.Future()

        async def send(message: Message) -> None:
            nonlocal part
            if message["type"] == "http.response.start":
                part = HttpPart(message["status"], message.get("headers", []), b"", has_more=True)
                return
            has_more = message.get("more_body", False)
            part = HttpPart(part.status, part.headers, message.get("body", b""), has_more)
            if has_more:
                await services.asyncio_thread.to_trio(stream.send_all, link.frame(part))

        await self._application.run_checked(scope, receive, send)
        return HttpPart(part.status, part.headers, b"", has_more=False) if part.has_more else part


async def _receive_frame(stream: trio.abc.Stream, limit: int) -> bytes:
    size = int.from_bytes(await _receive_exactly(stream, link.HEADER_BYTES), "big")
    if size > limit:
        raise trio.BrokenResourceError
    return await _receive_exactly(stream, size)


async def _receive_exactly(stream: trio.abc.Stream, size: int) -> bytes:
    data = bytearray()
    while len(data) < size:
        part = await stream.receive_some(min(size - len(data), link.READ_BYTES))
        if not part:
            raise trio.BrokenResourceError
        data += part
    return bytes(data)

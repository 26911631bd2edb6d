"""The server on a real socket: announced, stopped, busy, left by its clients."""

from __future__ import annotations

import re
import socket
from collections.abc import AsyncIterator
from datetime import UTC, datetime
from email.utils import parsedate_to_datetime

import httpx
import pytest
import trio

from node.asgi import server
from node.http import endpoint
from node.memory import reads
from storage.errors import StartRefused
from tests.support.services import Edge, asking, config, edge

__all__ = ["edge"]

pytestmark = pytest.mark.slow


@pytest.fixture
async def url(edge: Edge, nursery: trio.Nursery) -> AsyncIterator[str]:
    """A running server on a free port."""
    edge.configure(network={"port": 0})
    with trio.fail_after(60):
        yield await nursery.start(server.serve, edge.services)


async def test_the_bound_address_is_announced(edge: Edge, url: str) -> None:
    file = edge.services.workspace.daemon / "http"
    assert file.read_text() == f"{url}\n"
    assert file.stat().st_mode & 0o777 == 0o600
    async with httpx.AsyncClient(timeout=60) as client:
        answer = await client.get(f"{url}/health")
    assert (answer.status_code, answer.json()["status"]) == (200, "ok")
    assert parsedate_to_datetime(answer.headers["date"]) <= datetime.now(UTC)


async def test_a_stopped_server_leaves_nothing_behind(edge: Edge) -> None:
    edge.configure(network={"port": 0})
    async with httpx.AsyncClient(timeout=60) as client:
        with trio.fail_after(60):
            async with trio.open_nursery() as running:
                url = await running.start(server.serve, edge.services)
                assert (await client.get(f"{url}/ready")).status_code == 200
                running.cancel_scope.cancel()
        with pytest.raises(httpx.ConnectError):
            await client.get(f"{url}/health")
    assert not (edge.services.workspace.daemon / "http").exists()


async def test_a_request_under_way_is_answered_at_the_stop(
    edge: Edge, monkeypatch: pytest.MonkeyPatch
) -> None:
    edge.configure(network={"port": 0})
    begun = trio.Event()

    async def hang(*args: object, **options: object) -> None:
        begun.set()
        await trio.sleep_forever()

    monkeypatch.setattr(reads, "page", hang)
    answers: list[httpx.Response] = []

    async def ask(url: str) -> None:
        async with httpx.AsyncClient(timeout=60) as client:
            answers.append(await client.get(f"{url}/api/memories", headers=edge.admitted))

    with trio.fail_after(60):
        async with trio.open_nursery() as asking, trio.open_nursery() as running:
            url = await running.start(server.serve, edge.services)
            asking.start_soon(ask, url)
            await begun.wait()
            running.cancel_scope.cancel()
    assert [answer.status_code for answer in answers] == [503]


async def test_a_client_that_leaves_ends_its_use_case(
    edge: Edge, url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    begun, ended = trio.Event(), trio.Event()

    async def hang(*args: object, **options: object) -> None:
        begun.set()
        try:
            await trio.sleep_forever()
        finally:
            ended.set()

    monkeypatch.setattr(reads, "page", hang)
    host, _, port = url.removeprefix("http://").partition(":")
    with trio.fail_after(60):
        stream = await trio.open_tcp_stream(host, int(port))
        await stream.send_all(asking(edge, "GET /api/memories"))
        await begun.wait()
        await stream.aclose()
        await ended.wait()


async def test_a_busy_port_is_one_clear_line(edge: Edge) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        edge.configure(network={"port": port})
        with pytest.raises(StartRefused, match=f"cannot listen on 127.0.0.1:{port}: "):
            await server.serve(edge.services)  # type: ignore[arg-type]
    assert not (edge.services.workspace.daemon / "http").exists()


def test_an_open_bind_without_authentication_is_refused() -> None:
    with pytest.raises(StartRefused, match=r"refusing to bind 0\.0\.0\.0 with auth\.mode local"):
        config(network={"bind": "0.0.0.0"})


async def test_an_announced_length_is_refused_before_it_is_sent(edge: Edge, url: str) -> None:
    host, _, port = url.removeprefix("http://").partition(":")
    head = asking(
        edge,
        "POST /api/memory/remember",
        **{"Content-Type": "application/json", "Content-Length": "9999999999"},
    )
    with trio.fail_after(60):
        stream = await trio.open_tcp_stream(host, int(port))
        await stream.send_all(head)
        answer = await stream.receive_some(4096)
        await stream.aclose()
    assert answer.startswith(b"HTTP/1.1 413")


async def test_a_chunked_body_is_counted_while_it_is_read(edge: Edge, url: str) -> None:
    def parts() -> AsyncIterator[bytes]:
        async def make() -> AsyncIterator[bytes]:
            for _ in range(64):
                yield b"x" * 65_536

        return make()

    async with httpx.AsyncClient(timeout=60) as client:
        answer = await client.post(
            f"{url}/api/memory/remember",
            content=parts(),
            headers={"Content-Type": "application/json"} | edge.admitted,
        )
    assert answer.status_code == 413


async def test_a_body_that_does_not_arrive_is_given_up(
    edge: Edge, url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(endpoint, "BODY_S", 0.1)
    host, _, port = url.removeprefix("http://").partition(":")
    head = asking(
        edge,
        "POST /api/memory/remember",
        **{"Content-Type": "application/json", "Content-Length": "100"},
    )
    with trio.fail_after(60):
        stream = await trio.open_tcp_stream(host, int(port))
        await stream.send_all(head)
        answer = await stream.receive_some(4096)
        await stream.aclose()
    assert answer.startswith(b"HTTP/1.1 408")


async def statuses(url: str, *parts: bytes) -> list[bytes]:
    """The statuses of all responses until the server closes; each part is sent separately."""
    told = b""
    async with await trio.open_tcp_stream("127.0.0.1", int(url.rpartition(":")[2])) as stream:
        for part in parts:
            await stream.send_all(part)
            await trio.sleep(0.05)
        async for data in stream:
            told += data
    return re.findall(rb"HTTP/1\.1 (\d+)", told)


@pytest.mark.parametrize("framing", ["one read", "two reads", "chunked", "close"])
async def test_a_request_for_an_upgrade_is_served_with_its_body(
    edge: Edge, url: str, framing: str
) -> None:
    body = b'{"content": "the roof leaks"}'
    headers = {"Content-Type": "application/json", "Upgrade": "h2c"}
    headers["Connection"] = "Upgrade, close" if framing == "close" else "Upgrade, HTTP2-Settings"
    if framing == "chunked":
        headers["Transfer-Encoding"] = "chunked"
        body = b"%x\r\n%b\r\n0\r\n\r\n" % (len(body), body)
    else:
        headers["Content-Length"] = str(len(body))
    head = asking(edge, "POST /api/memory/remember", **headers)
    following = [] if framing == "close" else [asking(edge, "GET /health", Connection="close")]
    parts = [head, body] if framing == "two reads" else [head + body]
    assert await statuses(url, *parts, *following) == [b"200"] * (1 + len(following))


async def test_bytes_after_the_last_request_are_ignored_after_an_upgrade(
    edge: Edge, url: str
) -> None:
    last = asking(edge, "GET /health", Upgrade="h2c", Connection="Upgrade, close")
    assert await statuses(url, last + b"more") == [b"200"]


async def test_connect_is_refused_and_ends_the_connection(edge: Edge, url: str) -> None:
    assert await statuses(url, asking(edge, "CONNECT /health", Upgrade="h2c")) == [b"400"]


async def test_an_export_streams_over_a_socket(edge: Edge, url: str) -> None:
    agent = edge.world.context.agents.resolve(None)
    for number in range(3):
        await edge.world.store(agent, f"row {number}")
    async with httpx.AsyncClient(timeout=60) as client:
        answer = await client.get(f"{url}/api/memory/export", headers=edge.admitted)
    assert answer.headers["transfer-encoding"] == "chunked"
    assert len(answer.text.splitlines()) == 3


async def test_an_export_that_the_client_leaves_ends(
    edge: Edge, url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    ended = trio.Event()
    agent = edge.world.context.agents.resolve(None)
    row = await edge.world.store(agent, "x" * 100_000)

    async def endless(*args: object) -> AsyncIterator[list[object]]:
        try:
            while True:
                await trio.lowlevel.checkpoint()
                yield [row]
        finally:
            ended.set()

    monkeypatch.setattr(reads, "export", endless)
    host, _, port = url.removeprefix("http://").partition(":")
    with trio.fail_after(60):
        stream = await trio.open_tcp_stream(host, int(port))
        await stream.send_all(asking(edge, "GET /api/memory/export"))
        await stream.receive_some(1024)
        await stream.aclose()
        await ended.wait()


def test_a_name_that_cannot_be_bound_is_told() -> None:
    with pytest.raises(StartRefused, match=r"cannot listen on no\.such\.name\.invalid:1: "):
        server.bind("no.such.name.invalid", 1)

"""HTTP connections that stall, swell, or do not read: each ends by itself, the others go on."""

from __future__ import annotations

import select
import threading
import tracemalloc
from collections.abc import AsyncIterator
from contextlib import suppress

import pytest
import trio
from starlette.requests import Request

from node.api.problems import BodyTooLarge
from node.asgi import server
from node.http import connections, endpoint
from node.memory import reads
from tests.support.services import LOCAL, Edge, asking, edge
from tests.support.spies import reached, spy

__all__ = ["edge"]

pytestmark = pytest.mark.slow

JSON = {"Content-Type": "application/json"}
HEALTH = b"GET /health HTTP/1.1\r\nHost: localhost\r\n\r\n"


@pytest.fixture
async def door(edge: Edge, nursery: trio.Nursery) -> AsyncIterator[tuple[str, int]]:
    """Host and port of a running server."""
    edge.configure(network={"port": 0})
    with trio.fail_after(60):
        url: str = await nursery.start(server.serve, edge.services)
        host, _, port = url.removeprefix("http://").partition(":")
        yield host, int(port)


async def until_closed(stream: trio.SocketStream) -> bytes:
    """All that comes before the server ends the connection, which it must within 60 s."""
    told = b""
    with trio.fail_after(60), suppress(trio.BrokenResourceError):
        while data := await stream.receive_some(65536):
            told += data
    return told


async def until_broken(stream: trio.SocketStream, piece: bytes) -> None:
    """Send the piece again and again until the server ends the connection, within 60 s."""
    with trio.fail_after(60), suppress(trio.BrokenResourceError):
        while True:
            await stream.send_all(piece)
            await trio.sleep(0.01)


async def answer(stream: trio.SocketStream) -> bytes:
    """What came with the first bytes."""
    return bytes(await stream.receive_some(65536))


async def test_a_head_that_does_not_come_ends_the_connection(
    door: tuple[str, int], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(connections, "HEAD_S", 0.1)
    async with trio.open_nursery() as nursery:
        for said in (b"", b"\r\n", b"GE", HEALTH[:-2]):
            stream = await trio.open_tcp_stream(*door)
            if said.startswith(b"\r"):
                await stream.send_all(HEALTH)
                await answer(stream)
            if said:
                await stream.send_all(said)
            nursery.start_soon(until_closed, stream)


async def test_a_head_that_drips_is_not_waited_for_longer(
    door: tuple[str, int], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(connections, "HEAD_S", 0.2)
    stream = await trio.open_tcp_stream(*door)
    await stream.send_all(HEALTH[:-2])
    await until_broken(stream, b"X-A: b\r\n")


async def test_what_never_ends_is_cut_off_by_its_length(
    edge: Edge, door: tuple[str, int], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(connections, "HEAD_S", 600.0)  # no timeout ends the connection instead
    monkeypatch.setattr(endpoint, "BODY_S", 600.0)
    for begun in (b"GET /", HEALTH[:-2] + b"X-A: "):
        stream = await trio.open_tcp_stream(*door)
        await stream.send_all(begun)
        await until_broken(stream, b"a" * 65_536)
    monkeypatch.setattr(connections, "MAX_REQUEST", 1 << 20)
    stream = await trio.open_tcp_stream(*door)
    chunked = JSON | {"Transfer-Encoding": "chunked"}
    await stream.send_all(asking(edge, "POST /api/memory/recall", **chunked) + b"0\r\n")
    await until_broken(stream, b"X-A: b\r\n" * 8_192)


@pytest.mark.parametrize(
    ("headers", "status", "ending"),
    [
        (b"q:\r\n" * 98, b"200", b"}"),
        (b"q:\r\n" * 99, b"400", b"the limit of 100 headers"),
        (b"q: %b\r\n" % (b"a" * 2_000), b"400", b"the limit of 2,000 bytes"),
    ],
    ids=["100 headers", "101 headers", "long"],
)
async def test_the_headers_of_one_read_are_limited(
    door: tuple[str, int],
    monkeypatch: pytest.MonkeyPatch,
    headers: bytes,
    status: bytes,
    ending: bytes,
) -> None:
    monkeypatch.setattr(connections, "MAX_HEAD", 2_000)
    stream = await trio.open_tcp_stream(*door)
    await stream.send_all(HEALTH[:-2] + headers + b"Connection: close\r\n\r\n")
    response = await until_closed(stream)
    assert (response[9:12], response[-len(ending) :]) == (status, ending)


async def test_the_first_read_of_an_unfinished_head_counts_for_its_length(
    door: tuple[str, int], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(connections, "MAX_HEAD", 2_000)
    monkeypatch.setattr(connections, "HEAD_S", 600.0)  # no timeout ends the connection instead
    stream = await trio.open_tcp_stream(*door)
    await stream.send_all(HEALTH[:-2] + b"q: " + b"a" * 2_000)
    assert (await until_closed(stream)).endswith(b"exceed the limit of 2,000 bytes")


async def test_a_body_behind_its_answer_is_not_read_for_long(
    edge: Edge, door: tuple[str, int], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(connections, "REST_S", 0.2)
    stream = await trio.open_tcp_stream(*door)
    huge = JSON | {"Content-Length": "9999999999"}
    await stream.send_all(asking(edge, "POST /api/memory/recall", **huge))
    assert (await answer(stream)).startswith(b"HTTP/1.1 413")
    await until_broken(stream, b"a" * 1_024)


async def test_an_answer_that_is_not_fetched_ends_its_use_case(
    edge: Edge, door: tuple[str, int], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(connections, "RESPONSE_READ_S", 0.2)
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
    stream = await trio.open_tcp_stream(*door)
    await stream.send_all(asking(edge, "GET /api/memory/export"))
    await ended.wait()
    await stream.aclose()


async def test_a_quiet_connection_between_requests_stays_open(
    door: tuple[str, int], monkeypatch: pytest.MonkeyPatch
) -> None:
    timers = spy(monkeypatch, connections.LimitedProtocol, "_limit_receive")
    stream = await trio.open_tcp_stream(*door)
    for _ in range(3):
        await stream.send_all(HEALTH)
        assert (await answer(stream)).startswith(b"HTTP/1.1 200")
        monkeypatch.setattr(connections, "HEAD_S", 0.05)
        # The end of a later, silent connection shows that the time for a head has passed.
        assert await until_closed(await trio.open_tcp_stream(*door)) == b""
        assert [seconds for each, seconds in timers if each is timers[0][0]][-1] is None


async def test_requests_sent_together_are_all_answered(door: tuple[str, int]) -> None:
    stream = await trio.open_tcp_stream(*door)
    await stream.send_all(HEALTH * 20)
    told = b""
    while told.count(b"HTTP/1.1 200") < 20:
        told += await answer(stream)


async def test_silent_connections_make_room_for_new_ones(
    door: tuple[str, int], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Connections without a request shut out nobody."""
    monkeypatch.setattr(connections, "MAX_CONNECTIONS", 2)
    monkeypatch.setattr(connections, "IDLE_GRACE_S", 600.0)
    known = await trio.open_tcp_stream(*door)
    await known.send_all(HEALTH)
    assert (await answer(known)).startswith(b"HTTP/1.1 200")
    silent = [await trio.open_tcp_stream(*door) for _ in range(4)]
    fresh = await trio.open_tcp_stream(*door)
    for stream in (fresh, known):
        await stream.send_all(HEALTH)
        assert (await answer(stream)).startswith(b"HTTP/1.1 200")
    for stream in silent:
        assert await until_closed(stream) == b""


async def test_a_new_connection_has_time_for_its_request_beside_idle_ones(
    door: tuple[str, int], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Idle connections give way, so that a slow newcomer is answered in a flood."""
    monkeypatch.setattr(connections, "MAX_CONNECTIONS", 3)
    monkeypatch.setattr(connections, "IDLE_GRACE_S", 0.0)
    monkeypatch.setattr(connections, "NEW_GRACE_S", 60.0)
    idle = [await trio.open_tcp_stream(*door) for _ in range(2)]
    for stream in idle:
        await stream.send_all(HEALTH)
        assert (await answer(stream)).startswith(b"HTTP/1.1 200")
    fresh = await trio.open_tcp_stream(*door)
    others = [await trio.open_tcp_stream(*door) for _ in range(2)]
    for stream in idle:
        assert await until_closed(stream) == b""
    for stream in (fresh, *others):
        await stream.send_all(HEALTH)
        assert (await answer(stream)).startswith(b"HTTP/1.1 200")


async def test_connections_with_a_request_are_not_replaced(
    door: tuple[str, int], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(connections, "MAX_CONNECTIONS", 2)
    head = f"POST /api/memory/recall HTTP/1.1\r\nAuthorization: Bearer {LOCAL}\r\n".encode()
    head += b"Host: localhost\r\nContent-Length: 9\r\n"
    monkeypatch.setattr(connections, "BODY_GRACE_S", 600.0)
    heads = spy(monkeypatch, connections.LimitedProtocol, "on_headers_complete")
    busy = [await trio.open_tcp_stream(*door) for _ in range(2)]
    for stream in busy:
        await stream.send_all(head + b"Content-Type: application/json\r\n\r\n{")
    await reached(lambda: len(heads) == 2)
    third = await trio.open_tcp_stream(*door)
    assert await until_closed(third) == b""
    for stream in busy:
        await stream.send_all(b" " * 8)
        assert (await answer(stream)).startswith(b"HTTP/1.1 400")


@pytest.mark.parametrize("length", [b"150000", b"0" * 5_000 + b"150000", b"150000 "], ids=len)
def test_a_padded_content_length_counts_with_its_value(length: bytes) -> None:
    request = Request({"type": "http", "headers": [(b"content-length", length)]})
    assert endpoint.announced_size(request, endpoint.MAX_BODY) == 150_000


async def test_large_bodies_of_a_token_are_read_in_turn(
    edge: Edge, door: tuple[str, int], monkeypatch: pytest.MonkeyPatch
) -> None:
    """The memory for them is bounded."""
    monkeypatch.setattr(endpoint, "MAX_IN_FLIGHT_BYTES", 200_000)
    text = b'{"content":"%s"}' % (b"x" * 150_000)

    async def begin(token: str) -> trio.SocketStream:
        stream = await trio.open_tcp_stream(*door)
        head = f"POST /api/memory/remember HTTP/1.1\r\nAuthorization: Bearer {token}\r\n"
        head += f"Host: localhost\r\nContent-Length: {len(text)}\r\n"
        await stream.send_all(f"{head}Content-Type: application/json\r\n\r\n".encode() + text[:9])
        return stream

    greedy, other = [edge.token("admin", id=name) for name in ("tok_greedy", "tok_other")]
    rooms = spy(monkeypatch, endpoint.InFlightRequests, "room")
    first = await begin(greedy)
    await reached(lambda: rooms)
    second, third = await begin(greedy), await begin(other)
    for stream in (second, third):
        await stream.send_all(text[9:])
    assert (await answer(third)).startswith(b"HTTP/1.1 200")
    await reached(lambda: rooms[0][0]._changed._waiters)  # the second waits for room
    assert not select.select([second.socket], [], [], 0)[0]
    await first.send_all(text[9:])
    for stream in (first, second):
        assert (await answer(stream)).startswith(b"HTTP/1.1 200")


async def test_busy_tokens_leave_connections_for_others_and_for_admins(
    edge: Edge, door: tuple[str, int], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(connections, "MAX_CONNECTIONS", 8)
    monkeypatch.setattr(endpoint, "RESERVED", 2)
    text = b'{"query":"tea","agent_id":"default"}'
    entered = spy(monkeypatch, endpoint.InFlightRequests, "enter")

    async def begin(token: str) -> trio.SocketStream:
        entered.clear()
        stream = await trio.open_tcp_stream(*door)
        head = f"POST /api/memory/recall HTTP/1.1\r\nAuthorization: Bearer {token}\r\n"
        head += f"Host: localhost\r\nContent-Length: {len(text)}\r\n"
        await stream.send_all(f"{head}Content-Type: application/json\r\n\r\n".encode() + text[:9])
        await reached(lambda: entered)
        return stream

    greedy, other = [edge.token("agent", id=name) for name in ("tok_greedy", "tok_other")]
    busy = [await begin(greedy) for _ in range(4)]
    refused = await answer(await begin(greedy))
    assert refused.startswith(b"HTTP/1.1 429")
    assert b'"code":"too_many_connections"' in refused
    busy += [await begin(other) for _ in range(2)]
    assert (await answer(await begin(other))).startswith(b"HTTP/1.1 429")
    health = await trio.open_tcp_stream(*door)
    await health.send_all(HEALTH)
    assert (await answer(health)).startswith(b"HTTP/1.1 200")
    busy.append(await begin(edge.token("admin")))
    for stream in busy:
        await stream.send_all(text[9:])
        told = await answer(stream)
        assert told.startswith(b"HTTP/1.1 200"), told
    again = await begin(greedy)
    await again.send_all(text[9:])
    assert (await answer(again)).startswith(b"HTTP/1.1 200")


async def test_a_body_that_does_not_come_gives_way_at_last(
    door: tuple[str, int], monkeypatch: pytest.MonkeyPatch
) -> None:
    """A token cannot take all connections with bodies that it never ends."""
    monkeypatch.setattr(connections, "MAX_CONNECTIONS", 2)
    monkeypatch.setattr(connections, "BODY_GRACE_S", 0.0)
    heads = spy(monkeypatch, connections.LimitedProtocol, "on_headers_complete")
    head = f"POST /api/memory/recall HTTP/1.1\r\nAuthorization: Bearer {LOCAL}\r\n".encode()
    head += b"Host: localhost\r\nContent-Length: 9\r\nContent-Type: application/json\r\n\r\n{"
    slow = [await trio.open_tcp_stream(*door) for _ in range(2)]
    for stream in slow:
        heads.clear()
        await stream.send_all(head)
        await reached(lambda: heads)
    fresh = await trio.open_tcp_stream(*door)
    await fresh.send_all(HEALTH)
    assert (await answer(fresh)).startswith(b"HTTP/1.1 200")
    assert await until_closed(slow[0]) == b""


async def test_a_flood_of_pipelined_requests_ends_the_connection(door: tuple[str, int]) -> None:
    last = HEALTH[:-2] + b"Connection: close\r\n\r\n"
    answered = []
    for count in (9, 199):
        stream = await trio.open_tcp_stream(*door)
        await stream.send_all(HEALTH * count + last)
        answered.append((await until_closed(stream)).count(b"HTTP/1.1 200"))
    assert answered == [10, 0]


def test_blank_lines_of_an_import_count_for_the_numbers_of_others() -> None:
    assert endpoint.parse_lines(b'\n {}\r\n \n\n{"a": 1}') == {2: {}, 5: {"a": 1}}


def test_lines_above_the_limit_are_refused_without_a_copy_of_each() -> None:
    raw = b"{}\n" * 300_000
    tracemalloc.start()
    try:
        with pytest.raises(BodyTooLarge):
            endpoint.parse_lines(raw)
        assert tracemalloc.get_traced_memory()[1] < 10 << 20
    finally:
        tracemalloc.stop()


@pytest.mark.parametrize(
    ("path", "media", "limit"),
    [
        ("/api/items/put", endpoint.JSON, 250_000),
        ("/mcp", endpoint.JSON, 250_000),
        ("/api/memory/import/check", endpoint.JSON, 1_000_000),
        ("/api/memory/import", endpoint.NDJSON, 1_000_000),
    ],
)
async def test_a_body_of_too_many_elements_is_refused(
    edge: Edge, path: str, media: str, limit: int
) -> None:
    raw = b"[" + b"{}, " * limit + b"{}," * 9 + b"0]"
    refused = await edge.request("POST", path, content=raw, headers={"Content-Type": media})
    expected = (
        f"the body has more than {limit:,} objects, arrays and strings, the limit for its size"
    )
    assert (refused.status_code, refused.json()["error"]) == (413, expected)


@pytest.mark.parametrize(
    ("path", "raw", "limit"),
    [
        ("/api/memory/remember", b"[" * 201, "200 levels"),
        ("/mcp", b"[" * 201, "200 levels"),
        ("/mcp", b"[%b1]" % (b"1," * 50_000), "50,000 JSON values"),
    ],
    ids=["deep", "deep for MCP", "numbers for MCP"],
)
async def test_a_refusal_of_json_names_the_limit(
    edge: Edge, path: str, raw: bytes, limit: str
) -> None:
    refused = await edge.request("POST", path, content=raw, headers=JSON)
    assert refused.json()["error"].endswith(f"the limit of {limit}")


async def test_a_large_import_is_parsed_outside_the_event_loop(
    edge: Edge, monkeypatch: pytest.MonkeyPatch
) -> None:
    threads: list[threading.Thread] = []

    def parse_json(raw: bytes) -> dict[str, object]:
        threads.append(threading.current_thread())
        return {}

    monkeypatch.setattr(endpoint, "parse_json", parse_json)
    for size in (2, endpoint.MAX_BODY + 1):
        await edge.request("POST", "/api/memory/import/check", content=b" " * size, headers=JSON)
    assert len(set(threads)) == 2

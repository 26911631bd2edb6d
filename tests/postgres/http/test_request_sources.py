"""Who may call over HTTP without a token, and from which pages and under which names."""

from __future__ import annotations

import stat
from http.client import HTTPConnection
from pathlib import Path
from urllib.parse import urlsplit

import pytest
import trio

from node.access.authority import Authority
from node.access.tokens import TokenSecret
from node.asgi import server
from node.config.sections import AuthSection
from node.runtime.app import wall
from tests.support.services import LOCAL, Edge, asking, edge, served

__all__ = ["edge", "served"]

pytestmark = pytest.mark.slow

OWN = "http://localhost:3850"
LISTED = "https://notes.example:8443"


@pytest.mark.parametrize("mode", ["local", "hybrid", "team"])
async def test_an_address_of_this_machine_gives_no_rights(edge: Edge, mode: str) -> None:
    edge.configure(auth={"mode": mode})
    for peer in ("127.0.0.1", "::1"):
        answer = await edge.get("/api/memories", peer=peer, local=False)
        assert (answer.status_code, answer.json()["error"]) == (401, "authentication required")


@pytest.mark.parametrize(("mode", "status"), [("local", 200), ("hybrid", 200), ("team", 401)])
async def test_the_local_credential_admits_the_user_of_the_node(
    edge: Edge, mode: str, status: int
) -> None:
    edge.configure(auth={"mode": mode})
    assert (await edge.get("/api/memories", token=LOCAL)).status_code == status
    assert (await edge.get("/api/memories", token=LOCAL, peer="10.0.0.5")).status_code == 401
    assert (await edge.get("/api/memories", token=f"{LOCAL}x")).status_code == 401


@pytest.mark.parametrize(
    "header",
    ["Forwarded", "Via", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", "X-Real-IP"],
)
async def test_a_forwarded_request_is_never_local(edge: Edge, header: str) -> None:
    """A reverse proxy on this machine connects from a loopback address."""
    for mode in ("local", "hybrid"):
        edge.configure(auth={"mode": mode})
        answer = await edge.get("/api/memories", token=LOCAL, headers={header: "127.0.0.1"})
        assert (answer.status_code, mode) == (401, mode)
        told = await edge.get(
            "/api/memories", token=edge.token("admin"), headers={header: "10.0.0.5"}
        )
        assert told.status_code == 200


async def test_the_credential_is_the_users_own_and_goes_at_the_end(edge: Edge) -> None:
    edge.configure(network={"port": 0})
    file = edge.services.workspace.credential
    async with trio.open_nursery() as running:
        await running.start(server.serve, edge.services)
        assert stat.S_IMODE(file.stat().st_mode) == 0o600
        assert file.read_text() == f"{LOCAL}\n"
        running.cancel_scope.cancel()
    assert not file.exists()


def test_the_credential_is_new_at_each_start(tmp_path: Path) -> None:
    made = [Authority(TokenSecret(tmp_path), AuthSection, wall) for _ in range(2)]
    assert made[0].local_credential != made[1].local_credential


async def test_metrics_need_a_credential_unless_they_are_opened(edge: Edge) -> None:
    assert (await edge.get("/metrics", local=False)).status_code == 401
    edge.configure(auth={"mode": "team", "open_metrics": True})
    opened = await edge.get("/metrics")
    assert (opened.status_code, "mnemesh_http_requests_total" in opened.text) == (200, True)
    assert (await edge.get("/api/status")).status_code == 401


@pytest.mark.parametrize(
    "origin",
    [
        "http://localhost:5173",
        "http://127.0.0.1:5173",
        "app://mnemesh",
        "http://box.ts.net:3850",
        "http://100.64.0.9:3850",
        f"{OWN}/evil",
        f"{OWN}?x",
        f"{OWN}#x",
        f"{OWN} http://evil.test",
        "http://evil.test@localhost:3850",
        "https://localhost:3850",
        f"{LISTED}/",
        "https://notes.example",
    ],
)
async def test_an_origin_is_this_nodes_or_configured_and_nothing_else(
    edge: Edge, origin: str
) -> None:
    edge.configure(network={"origins": [LISTED]})
    for path in ("/health", "/api/memories"):
        answer = await edge.get(path, headers={"Origin": origin})
        assert (answer.status_code, answer.json()["error"]) == (403, "origin is not allowed")
        assert "access-control-allow-origin" not in answer.headers


@pytest.mark.parametrize("origin", [OWN, "http://127.0.0.1:3850", LISTED])
async def test_own_and_configured_pages_may_read_the_answer(edge: Edge, origin: str) -> None:
    edge.configure(network={"origins": [LISTED]})
    answer = await edge.get("/api/memories", headers={"Origin": origin})
    assert (answer.status_code, answer.headers["access-control-allow-origin"]) == (200, origin)


@pytest.mark.parametrize(
    ("host", "origin", "status"),
    [
        ("memory.example.org", "https://memory.example.org", 200),
        ("memory.example.org:8443", "https://memory.example.org:8443", 200),
        ("memory.example.org", "https://memory.example.org:8443", 403),
        ("memory.example.org", "https://other.example.org", 403),
    ],
)
async def test_the_page_works_behind_a_proxy_that_terminates_tls(
    edge: Edge, host: str, origin: str, status: int
) -> None:
    edge.configure(network={"host": "memory.example.org", "behind_proxy": True})
    answer = await edge.get("/api/memories", headers={"Host": host, "Origin": origin})
    assert answer.status_code == status


async def test_a_configured_page_may_make_conditional_requests_and_resume(edge: Edge) -> None:
    edge.configure(network={"origins": [LISTED]})
    asked = {"Origin": LISTED, "Access-Control-Request-Method": "POST"}
    answer = await edge.request("OPTIONS", "/api/memory/modify", headers=asked)
    allowed = answer.headers["access-control-allow-headers"].split(", ")
    assert {"If-Match", "If-None-Match", "Last-Event-ID"} - set(allowed) == set()


async def test_a_configured_page_may_read_the_headers_of_the_api(edge: Edge) -> None:
    edge.configure(network={"origins": [LISTED]})
    answer = await edge.get("/api/memories", headers={"Origin": LISTED})
    exposed = answer.headers["access-control-expose-headers"]
    assert exposed == "ETag, Location, Retry-After, X-Request-Id, Mnemesh-Time"


@pytest.mark.parametrize(
    ("site", "origin", "status"),
    [
        ("cross-site", None, 403),
        ("same-site", None, 403),
        ("cross-site", LISTED, 200),
        ("same-origin", None, 200),
        ("none", None, 200),
    ],
)
async def test_a_request_that_a_foreign_page_caused_is_refused(
    edge: Edge, site: str, origin: str | None, status: int
) -> None:
    """Images and links send no Origin."""
    edge.configure(network={"origins": [LISTED]})
    headers = {"Sec-Fetch-Site": site} | ({"Origin": origin} if origin else {})
    assert (await edge.get("/api/memories", headers=headers)).status_code == status


@pytest.mark.parametrize(
    "line",
    [
        "Host: evil.test",
        f"Origin: {OWN}\r\nOrigin: http://evil.test",
        "Authorization: Bearer x",
        "Sec-Fetch-Site: none\r\nSec-Fetch-Site: cross-site",
    ],
)
async def test_a_header_that_is_given_twice_is_refused(served: Edge, line: str) -> None:
    """A proxy might judge the one, and the node the other."""
    head = asking(served, "GET /health").removesuffix(b"\r\n")
    assert await _status(served, head + f"{line}\r\n\r\n".encode()) == 400


async def test_a_request_without_a_host_is_refused(served: Edge) -> None:
    assert await _status(served, b"GET /health HTTP/1.1\r\n\r\n") == 400


async def _status(served: Edge, head: bytes) -> int:
    """The status of the answer to these bytes."""
    place = urlsplit(served.url)

    def ask() -> int:
        connection = HTTPConnection(place.hostname or "", place.port, timeout=60)
        connection.connect()
        connection.sock.sendall(head)
        with connection.sock.makefile("rb") as answer:
            status = int(answer.readline().split()[1])
        connection.close()
        return status

    return await trio.to_thread.run_sync(ask)

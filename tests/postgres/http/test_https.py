"""HTTP with a certificate: its files, its clients, and what refuses the start."""

from __future__ import annotations

import ssl
import time
from pathlib import Path

import httpx
import pytest
import trio
from click.testing import CliRunner, Result

from mnemesh import hook
from node.asgi import server
from node.cli.main import cli
from node.config.sections import TlsSection
from node.http import connections, tls_acceptor
from node.memory.delivery.feed import Feed
from storage.errors import StartRefused
from tests.support.https import TLS, make_certificate
from tests.support.services import Edge, asking, edge

__all__ = ["edge"]

pytestmark = pytest.mark.slow


async def test_the_command_line_trusts_the_certificate_of_its_own_node(
    edge: Edge, nursery: trio.Nursery
) -> None:
    """A name of this machine does not have to be in the certificate."""
    make_certificate(edge.services.workspace.root)
    edge.configure(network={"port": 0, "tls": TLS})

    def status() -> tuple[int, str]:
        done = CliRunner(env=edge.environment).invoke(cli, ["status"])
        return done.exit_code, done.output

    with edge.services.workspace.lock():
        edge.url = await nursery.start(server.serve, edge.services)
        assert edge.url.startswith("https://127.0.0.1:")
        code, text = await trio.to_thread.run_sync(status)
    assert (code, "resident" in text) == (0, True), text
    async with httpx.AsyncClient(timeout=60) as stranger:
        with pytest.raises(httpx.ConnectError):
            await stranger.get(f"{edge.url}/health")
        with pytest.raises(httpx.TransportError):
            await stranger.get(f"{edge.url.replace('https', 'http')}/health")


@pytest.mark.parametrize("way", [{"tls": TLS}, {"behind_proxy": True}])
async def test_commands_and_hooks_beside_a_node_do_not_use_its_public_name(
    edge: Edge, nursery: trio.Nursery, way: dict[str, object]
) -> None:
    """That name leads to another interface, where the local credential is refused."""
    workspace = edge.services.workspace
    make_certificate(workspace.root)
    edge.configure(auth={"mode": "hybrid"}, network={"port": 0, **way})

    def ask() -> tuple[Result, dict[str, object]]:
        status = CliRunner(env=edge.environment).invoke(
            cli, ["status", "--path", str(workspace.root)]
        )
        context = hook.ask_workspace(str(workspace.root), {"query": "tea"}, time.monotonic() + 60)
        return status, context

    with workspace.lock():
        url = await nursery.start(server.serve, edge.services)
        workspace.url_file.write_text(url.replace("127.0.0.1", "memory.invalid"))
        status, context = await trio.to_thread.run_sync(ask)
    assert (status.exit_code, "resident" in status.output) == (0, True), status.output
    assert "text" in context, context


async def test_a_silent_handshake_ends(
    edge: Edge, nursery: trio.Nursery, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("node.asgi.asgi_server.HEAD_S", 0.2)
    make_certificate(edge.services.workspace.root)
    edge.configure(network={"port": 0, "tls": TLS})
    url = await nursery.start(server.serve, edge.services)
    with trio.fail_after(20):
        stream = await trio.open_tcp_stream("127.0.0.1", int(url.rpartition(":")[2]))
        assert await stream.receive_some(100) == b""
        await stream.aclose()


async def test_handshakes_that_do_not_end_make_room_for_new_ones(
    edge: Edge, nursery: trio.Nursery, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tls_acceptor, "MAX_HANDSHAKES", 2)
    make_certificate(edge.services.workspace.root)
    edge.configure(network={"port": 0, "tls": TLS})
    url = await nursery.start(server.serve, edge.services)
    with trio.fail_after(20):
        silent = [await connect(url) for _ in range(4)]
        assert await healthy(url)
        for stream in silent[:3]:
            assert await stream.receive_some(100) == b""
        with trio.move_on_after(0.1) as waiting:
            await silent[3].receive_some(100)
        assert waiting.cancelled_caught


async def test_an_address_has_a_limited_number_of_connections(
    edge: Edge, nursery: trio.Nursery, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert 2 * tls_acceptor.MAX_OF_ADDRESS <= connections.MAX_CONNECTIONS
    monkeypatch.setattr(tls_acceptor, "MAX_OF_ADDRESS", 2)
    make_certificate(edge.services.workspace.root)
    edge.configure(network={"port": 0, "tls": TLS})
    url = await nursery.start(server.serve, edge.services)
    with trio.fail_after(20):
        held = [await connect(url), await connect(url)]
        assert not await healthy(url)
        assert await healthy(url, source="127.0.0.2")
        await held[0].aclose()
        assert any([await healthy(url) for _ in range(50)])  # the node sees the end a bit later


async def test_a_reverse_proxy_has_all_connections(
    edge: Edge, nursery: trio.Nursery, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tls_acceptor, "MAX_OF_ADDRESS", 1)
    make_certificate(edge.services.workspace.root)
    edge.configure(network={"port": 0, "tls": TLS, "behind_proxy": True})
    url = await nursery.start(server.serve, edge.services)
    with trio.fail_after(20):
        held = [await connect(url), await connect(url)]
        assert await healthy(url)
        await held[0].aclose()


@pytest.mark.parametrize("before", [0, 1])
async def test_a_watch_before_a_pipelined_request_ends_with_its_connection(
    edge: Edge, nursery: trio.Nursery, monkeypatch: pytest.MonkeyPatch, before: int
) -> None:
    begun, ended = trio.Event(), trio.Event()

    async def hang(*args: object) -> None:
        begun.set()
        try:
            await trio.sleep_forever()
        finally:
            ended.set()

    monkeypatch.setattr(Feed, "read", hang)
    make_certificate(edge.services.workspace.root)
    edge.configure(network={"port": 0, "tls": TLS})
    tcp = await connect(await nursery.start(server.serve, edge.services))
    health, watch = asking(edge, "GET /health"), asking(edge, "GET /api/memory/watch")
    with trio.fail_after(10):
        await trio.SSLStream(tcp, unverified()).send_all(health * before + watch + health)
        await begun.wait()
        await tcp.aclose()
        await ended.wait()


def unverified() -> ssl.SSLContext:
    """The context of a client that accepts any certificate."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context


async def connect(url: str) -> trio.SocketStream:
    """A connection that begins no handshake."""
    return await trio.open_tcp_stream("127.0.0.1", int(url.rpartition(":")[2]))


async def healthy(url: str, source: str = "127.0.0.1") -> bool:
    """Whether a new connection from this address gets an answer."""
    tcp = await trio.open_tcp_stream("127.0.0.1", int(url.rpartition(":")[2]), local_address=source)
    try:
        async with trio.SSLStream(tcp, unverified(), https_compatible=True) as stream:
            await stream.send_all(b"GET /health HTTP/1.1\r\nHost: localhost\r\n\r\n")
            return b"200 OK" in await stream.receive_some(4096)
    except trio.BrokenResourceError:
        return False


def test_an_unusable_certificate_stops_the_start(tmp_path: Path) -> None:
    section = TlsSection(**TLS)
    with pytest.raises(StartRefused, match=r"network\.tls: cannot be used: .*No such file"):
        server.load_tls(section, tmp_path)
    make_certificate(tmp_path)
    (tmp_path / "web.key").chmod(0o644)
    with pytest.raises(
        StartRefused, match=r"network\.tls\.key: accessible to other users; run `chmod"
    ):
        server.load_tls(section, tmp_path)
    (tmp_path / "web.key").chmod(0o600)
    context, text = server.load_tls(section, tmp_path)
    assert isinstance(context, ssl.SSLContext)
    assert text == (tmp_path / "web.pem").read_text().strip()

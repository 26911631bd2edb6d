"""Clients with several addresses. Each address is a proxy to one real node, and can fail."""

from __future__ import annotations

import json
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any

import pytest
import trio
from click.testing import CliRunner

from mnemesh import hook
from mnemesh.client import (
    BlockingClient,
    InvalidArgument,
    NodeUnavailable,
    connection,
    dialing,
    open_client,
    repeatable,
)
from mnemesh.client.address import resolve_addresses
from node.cli import failover
from node.cli.command_group import Failure
from node.cli.main import cli
from node.cli.mcp_command import NodeLink
from node.cli.node_api import Node
from tests.support.assistants import run_hook
from tests.support.port import Port, port
from tests.support.services import LOCAL, Edge, edge, served
from tests.support.sessions import transcript

__all__ = ["edge", "port", "served"]

pytestmark = pytest.mark.slow

MARK = "zebra"
"""A proxy fails once a request with this word has passed."""
DOWN = "http://127.0.0.1:1"


@dataclass
class Proxy:
    """`fault`: `pause` holds the marked request and all else, `lose` drops its answer and dies."""

    connect: Callable[[], Any]
    fault: str
    has_failed: bool = False
    abandoned: trio.Event = field(default_factory=trio.Event)
    """Set when the client has closed the connection of the marked request."""

    async def serve(self, client: trio.SocketStream) -> None:
        with suppress(trio.BrokenResourceError):
            async with client:
                if self.has_failed and self.fault == "lose":
                    return
                async with await self.connect() as node, trio.open_nursery() as both:
                    both.start_soon(self._pass, client, node, both.cancel_scope, False)
                    both.start_soon(self._pass, node, client, both.cancel_scope, True)

    async def _pass(self, source: Any, sink: Any, both: trio.CancelScope, is_answer: bool) -> None:
        is_marked = False
        with suppress(trio.BrokenResourceError):
            async for data in source:
                is_marked |= MARK.encode() in data
                self.has_failed |= is_marked
                if self.has_failed and self.fault == "pause":
                    continue
                if self.has_failed and is_answer:
                    break
                await sink.send_all(data)
        if is_marked:
            self.abandoned.set()
        both.cancel()


async def before_port(port: Port, fault: str, *, has_failed: bool = False) -> list[str]:
    """The addresses of a failing process and of a working one."""
    path = port.path.with_name("proxy")
    listening = trio.socket.socket(trio.socket.AF_UNIX)
    await listening.bind(str(path))
    listening.listen()
    proxy = Proxy(partial(trio.open_unix_socket, str(port.path)), fault, has_failed)
    port.nursery.start_soon(trio.serve_listeners, proxy.serve, [trio.SocketListener(listening)])
    return [f"unix:{path}", f"unix:{port.path}"]


async def before_http(served: Edge, nursery: trio.Nursery, fault: str) -> str:
    return await listening_for(proxy_of(served, fault), nursery)


def proxy_of(served: Edge, fault: str) -> Proxy:
    number = int(served.url.rpartition(":")[2])
    return Proxy(partial(trio.open_tcp_stream, "127.0.0.1", number), fault)


async def listening_for(proxy: Proxy, nursery: trio.Nursery) -> str:
    (listener,) = await nursery.start(partial(trio.serve_tcp, proxy.serve, 0, host="127.0.0.1"))
    return f"http://127.0.0.1:{listener.socket.getsockname()[1]}"


@pytest.fixture
def in_order(monkeypatch: pytest.MonkeyPatch) -> None:
    """An address is tried only after those before it have failed, however slow the machine is."""
    for module in (dialing, failover):
        monkeypatch.setattr(module, "HEAD_START_S", 60.0)
        monkeypatch.setattr(module, "READY_S", 60.0)
    monkeypatch.setattr(failover, "WATCH_S", 60.0)
    monkeypatch.setattr(connection, "WATCH_S", 60.0)


async def contents(edge: Edge) -> list[str]:
    listed = (await edge.get("/api/memories")).json()["memories"]
    return sorted(each["content"] for each in listed)


# --- the agent port -------------------------------------------------------------------------------


@pytest.mark.usefixtures("in_order")
async def test_a_write_whose_answer_is_lost_is_stored_once(port: Port) -> None:
    async with open_client(["unix:/nowhere", *await before_port(port, "lose")]) as client:
        assert (await client.remember(f"a {MARK}")).deduped
    assert await contents(port.edge) == [f"a {MARK}"]


@pytest.mark.usefixtures("in_order")
async def test_a_call_that_cannot_be_repeated_says_that_it_may_have_taken_effect(
    port: Port,
) -> None:
    async with open_client(await before_port(port, "lose")) as client:
        with pytest.raises(NodeUnavailable, match="may have taken effect"):
            await client.api.create_project(name=MARK)
        assert [each.name for each in (await client.api.list_projects()).projects] == [MARK]


@pytest.mark.parametrize("from_the_start", [True, False])
async def test_a_paused_process_is_left(
    port: Port, monkeypatch: pytest.MonkeyPatch, from_the_start: bool
) -> None:
    monkeypatch.setattr(dialing, "READY_S", 0.5)
    monkeypatch.setattr(connection, "WATCH_S", 0.05)
    addresses = ",".join(await before_port(port, "pause", has_failed=from_the_start))

    def write() -> None:
        with BlockingClient(addresses, connect_timeout_s=120) as client:
            client.remember(f"a {MARK}")

    await trio.to_thread.run_sync(write)
    assert await contents(port.edge) == [f"a {MARK}"]


@pytest.mark.usefixtures("in_order")
async def test_the_error_says_what_is_wrong_with_each_address(port: Port) -> None:
    port.edge.services.lifecycle.wait("starting")
    async with open_client(["unix:/nowhere", port.path], connect_timeout_s=0) as client:
        with pytest.raises(NodeUnavailable, match=r"unix:/nowhere: No such.*agent.sock: starting"):
            await client.ping()


def test_several_addresses_are_a_list_or_separated_by_commas() -> None:
    found = resolve_addresses("tls:a:1, tls:[::1]:2,unix:/x,y/s", "00")
    assert [*map(str, found)] == ["tls:a:1", "tls:::1:2", "unix:/x,y/s"]
    for wrong in ([], [""], [5], "tls:a:1,b:2", "tls:a:1,"):
        with pytest.raises(InvalidArgument, match="address: expected"):
            resolve_addresses(wrong, "00")  # type: ignore[arg-type]


# --- what is repeated -----------------------------------------------------------------------------


async def test_each_repeatable_write_changes_nothing_the_second_time(
    port: Port, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("node.privacy.operations.waiting.WAIT_S", 0.0)  # nothing drives erasures
    tables = "memories memory_history tombstones agents sessions erasures ontology_proposals"
    counts = " + ".join(f"(SELECT count(*) FROM {table})" for table in tables.split())
    # Without an idempotency key, a second write is a duplicate, which the history notes once.
    counts += " - (SELECT count(*) FROM memory_history WHERE metadata ? 'dedupedExistingId')"
    tried = set()

    async def rows(tx: Any) -> int:
        return int(await tx._connection.fetchval(f"SELECT {counts}"))

    async def twice(name: str, *positional: Any, **fields: Any) -> Any:
        assert repeatable.is_repeatable(name, fields)
        first = await getattr(client.api, name)(*positional, **fields)
        before = await port.edge.services.db.read(rows)
        await getattr(client.api, name)(*positional, **fields)
        assert await port.edge.services.db.read(rows) == before, (name, fields)
        tried.add(name)
        return first

    said = [{"role": "user", "content": "hello"}]
    key = {"namespace": ["n"], "key": "k"}
    facts = {"entities": [{"name": "Ada", "type": "person"}]}
    async with port.client() as client:
        old = await twice("remember", content="tea at four", ttl_seconds=3600)
        new = await twice("remember", content="tea at five", replaces=[old.id])
        await twice("remember", content="Ada likes tea", facts=facts)
        await twice("remember", chunks=["one", "two"])
        await twice("remember", messages=said)
        await twice("remember_batch", memories=[{"content": "a"}, {"content": "b"}])
        await twice("import_memories", lines=[{"content": "c"}])
        section = await client.api.remember(content="d", source_id="a.md#d")
        await twice("place_imported", [{"id": section.id, "source_id": "b.md#d"}])
        await twice("modify", id=new.id, content="tea at six", add_tags=["t"])
        await twice("delete", ids=[new.id])
        await twice("forget", ids=[new.id])
        await twice("put_items", items=[key | {"value": {"a": 1}}])
        await twice("refresh_items", namespaces=[["n"]])
        await twice("delete_items", keys=[key])
        await twice("start_session", session="s")
        await twice("append_turns", session="s", messages=said, position=0)
        await twice("end_session", session="s", summary="a greeting")
        guest = await twice("put_agent", "guest")
        chosen = await client.remember("about somebody")
        await twice("erase_selection", memories=[chosen.id])
        await twice("erase", {"kind": "agent", "id": guest.id})
        worker = await twice("put_agent", "worker")
        await client.api.remember(content="a doubt", agent_id=worker.id, visibility="private")
        await twice("retire_agent", agent_id=worker.id)
        await twice("erase_agent", worker.id, wait=False)
        await twice("configure_gossip")
        hers = await client.api.append_turns(session="t", messages=said, user_id="ann")
        await twice("forget_exchanges", hers.ids, user_id="ann")
    needs_a_peer = {"redeem_ticket"}  # `test_tickets.py` repeats it
    assert tried == set(repeatable.WRITES) - needs_a_peer


# --- the command line, MCP and hooks --------------------------------------------------------------


@pytest.mark.usefixtures("in_order")
async def test_a_command_whose_answer_is_lost_stores_once(
    served: Edge, nursery: trio.Nursery
) -> None:
    urls = f"{DOWN}, {await before_http(served, nursery, 'lose')},{served.url}"
    command = ["remember", f"a {MARK}", "--url", urls, "--token", LOCAL, "--json"]
    done = await trio.to_thread.run_sync(CliRunner().invoke, cli, command)
    assert json.loads(done.stdout)["deduped"], done.output
    assert await contents(served) == [f"a {MARK}"]


@pytest.mark.usefixtures("in_order")
async def test_a_command_that_cannot_be_repeated_says_so(
    served: Edge, nursery: trio.Nursery
) -> None:
    node = Node(f"{await before_http(served, nursery, 'lose')},{served.url}", LOCAL)
    with pytest.raises(Failure, match="the connection was lost; it may have taken effect"):
        await trio.to_thread.run_sync(node.post, "/api/projects", {"name": MARK})
    assert len((await trio.to_thread.run_sync(node.get, "/api/projects"))["projects"]) == 1


async def test_an_mcp_call_leaves_a_paused_process(
    served: Edge, nursery: trio.Nursery, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name, seconds in {"READY_S": 0.5, "WATCH_S": 0.05, "FAILOVER_S": 120.0}.items():
        monkeypatch.setattr(failover, name, seconds)
    proxy = proxy_of(served, "pause")
    link = NodeLink(None, f"{await listening_for(proxy, nursery)},{served.url}", LOCAL, None)
    call = {"name": "remember", "arguments": {"content": f"a {MARK}"}}
    request = {"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": call}
    assert not (await trio.to_thread.run_sync(link.ask, request))["result"].get("isError")
    assert await contents(served) == [f"a {MARK}"]
    if proxy.has_failed:  # on a slow machine the client may not have chosen it
        await proxy.abandoned.wait()


@pytest.mark.usefixtures("in_order")
async def test_a_command_gives_up_with_the_fault_of_each_address(
    served: Edge, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(failover, "FAILOVER_S", 0.0)
    served.services.lifecycle.wait("starting")
    node = Node(f"{DOWN},{served.url}", LOCAL)
    with pytest.raises(Failure, match=rf"{DOWN}: .*refused; {served.url}: starting\)$"):
        await trio.to_thread.run_sync(node.get, "/api/agents")


async def test_a_hook_sends_a_turn_again_until_it_is_stored_once(
    served: Edge, nursery: trio.Nursery, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("READY_S", "FORWARD_S", "WAIT_S"):
        monkeypatch.setattr(hook, name, 60.0)
    monkeypatch.setattr(hook.time, "time_ns", iter(range(10**18, 2 * 10**18, 10**9)).__next__)
    monkeypatch.setenv("MNEMESH_TOKEN", LOCAL)
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    install = ["hooks", "install", "codex", "--settings", str(tmp_path / "hooks.json")]
    assert CliRunner().invoke(cli, [*install, "--url", DOWN]).exit_code == 0
    (folder,) = (tmp_path / "state" / "mnemesh").iterdir()

    async def run(url: str, name: str, **fields: str) -> dict[str, Any]:
        event = {"hook_event_name": name, "session_id": "s", **fields}
        options = {"harness": "codex", "path": str(folder), "url": url}
        return await run_hook(event, options)

    assert f"no node is ready ({DOWN}: " in (await run(DOWN, "SessionStart"))["systemMessage"]
    losing = await before_http(served, nursery, "lose")
    await run(losing, "UserPromptSubmit", prompt=f"a {MARK}?")
    assert len([*(folder / hook.FOLDER).iterdir()]) == 1
    await run(f"{DOWN},{losing},{served.url}", "Stop", last_assistant_message="Yes.")
    turns = (await transcript(served, "s"))["turns"]
    assert [turn["content"] for turn in turns] == [f"a {MARK}?", "Yes."]
    assert [*(folder / hook.FOLDER).iterdir()] == []

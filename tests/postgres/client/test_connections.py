"""How many connections clients keep, and what happens at the node's limit."""

from __future__ import annotations

import asyncio
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest
import trio

import mnemesh
from mnemesh.client.socket_pool import MAX_SOCKETS, RESTING_SOCKETS
from storage.identity.keyring import fingerprint_of
from tests.support.port import Port, port
from tests.support.services import edge
from tests.support.watching import SEA, announce, sailors

__all__ = ["edge", "port"]

pytestmark = [pytest.mark.postgres, pytest.mark.slow]


LARGE_ITEMS = """
import sys, mnemesh

mode, address, fingerprint, token = sys.argv[1:]
client = mnemesh.BlockingClient(address, fingerprint=fingerprint, token=token)
if mode == "gevent":  # after the import, as with gunicorn's --preload
    from gevent import monkey
    monkey.patch_all()
from concurrent.futures import ThreadPoolExecutor

def round_trip(key):
    client.put_item("large", key, {"text": key * 900_000}, index=[])
    assert client.get_item("large", key).value == {"text": key * 900_000}

with client, ThreadPoolExecutor(4) as threads:
    list(threads.map(round_trip, "abcd"))
"""


async def connections_fall_to(port: Port, count: int) -> None:
    with trio.fail_after(60):
        while port.edge.services.port_usage.connections > count:  # noqa: ASYNC110
            await trio.sleep(0.01)


async def problems(port: Port) -> dict[str, str]:
    status = (await port.edge.get("/api/status")).json()
    return {each["code"]: each["text"] for each in status["problems"]}


async def test_the_error_and_the_status_name_the_limit(port: Port) -> None:
    await port.restart(connections=1)
    limit = r"limit of 1 connections.*agent_port\.connections"
    async with port.client() as first, port.client(connect_timeout_s=0) as second:
        await first.ping()
        with pytest.raises(mnemesh.NodeUnavailable, match=limit):
            await second.ping()
        third = mnemesh.BlockingClient(port.path, connect_timeout_s=0)
        with third, pytest.raises(mnemesh.NodeUnavailable, match=limit):
            await trio.to_thread.run_sync(third.ping)
        assert "limit of 1 connections" in (await problems(port))["connection_limit"]
    await connections_fall_to(port, 0)
    assert "connection_limit" not in await problems(port)


@pytest.mark.parametrize("room", [2, 256])
async def test_many_threads_share_a_few_sockets_and_get_their_own_replies(
    port: Port, room: int
) -> None:
    await port.restart(connections=room)
    texts = [f"note {number}" for number in range(10 * MAX_SOCKETS)]
    counts = []

    def store(text: str) -> str:
        counts.append(port.edge.services.port_usage.connections)
        return client.remember(text).memory.content

    with mnemesh.BlockingClient(port.path) as client, ThreadPoolExecutor(40) as threads:
        assert await trio.to_thread.run_sync(list, threads.map(store, texts)) == texts
        assert max(counts) <= 2 * MAX_SOCKETS  # the node may not have seen the latest closes yet
        await connections_fall_to(port, RESTING_SOCKETS)


async def test_dropped_clients_free_their_connections(port: Port) -> None:
    await port.restart(connections=3)

    async def drop_async_clients() -> None:
        for _ in range(10):
            await mnemesh.AsyncClient(port.path).ping()

    def drop_clients() -> None:
        for _ in range(10):
            mnemesh.open(port.edge.services.workspace.root).for_user("ann").list()
            mnemesh.BlockingClient(port.path).run(lambda client: client.ping())
        asyncio.run(drop_async_clients())

    await trio.to_thread.run_sync(drop_clients)
    await connections_fall_to(port, 0)


async def test_a_blocking_subscription_renews_its_credit_and_resumes(port: Port) -> None:
    world = port.edge.world
    project, (ada, _) = await sailors(world, "ada", "bob")
    texts = [f"{SEA} {number}" for number in range(8)]
    for text in texts:
        await announce(world, ada, project, text)

    def take_four() -> list[str]:
        return [next(deliveries).memory.content for _ in range(4)]

    with mnemesh.BlockingClient(port.path, agent="bob") as client:
        deliveries = await trio.to_thread.run_sync(lambda: client.watch(0, credit=3, idle_s=60))
        assert await trio.to_thread.run_sync(take_four) == texts[:4]
        await port.restart()
        assert await trio.to_thread.run_sync(take_four) == texts[4:]


@pytest.mark.parametrize("mode", ["threads", "gevent"])
async def test_large_calls_overlap_on_unix_sockets_and_over_tls(port: Port, mode: str) -> None:
    port.edge.configure(auth={"mode": "hybrid"})
    await port.restart(listen="127.0.0.1:0")
    fingerprint = fingerprint_of(port.edge.world.node.identity.certificate_der).hex()
    for address in port.places:
        arguments = [mode, address, fingerprint, port.edge.token("admin")]
        with trio.fail_after(120):
            await trio.run_process([sys.executable, "-c", LARGE_ITEMS, *arguments])

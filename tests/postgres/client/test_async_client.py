"""The client on asyncio, beside those for trio and for threads, over a node's agent port."""

from __future__ import annotations

import asyncio
import inspect
import threading
from collections.abc import Awaitable, Callable
from dataclasses import replace
from typing import Any

import pytest
import trio

from mnemesh.client import (
    AsyncClient,
    BlockingClient,
    Client,
    Closed,
    InvalidArgument,
    NodeUnavailable,
    Refused,
    filters,
    open_client,
)
from storage.identity.keyring import fingerprint_of
from tests.support.port import Port, port
from tests.support.services import edge
from tests.support.watching import SEA, announce, sailors

__all__ = ["edge", "port"]

pytestmark = pytest.mark.postgres


async def in_asyncio(work: Callable[[], Awaitable[Any]]) -> Any:
    """Run `work` in an event loop of its own, in a thread."""

    async def run() -> Any:
        async with asyncio.timeout(60):
            return await work()

    return await trio.to_thread.run_sync(asyncio.run, run())


async def every_call(client: Client, town: str) -> list[object]:
    """Use each call once; what it returned, without ids and times."""
    stored = await client.remember(f"{town} has a harbour", tags=["sea"])
    (other,) = await client.remember_batch([f"{town} has a mountain"])
    assert other.id is not None
    changed = await client.modify(stored.id, add_tags="port", if_version=stored.memory.version)
    recalled = await client.recall(f"{town} harbour", limit=1)
    page = await client.list(filters(tags="port"), limit=1)
    many = await client.get_many([other.id, bytes(16), stored.id])
    hidden = await client.delete(other.id, reason="a mistake")
    with pytest.raises(Refused) as missing:
        await client.get(other.id)
    back = await client.recover(other.id)
    gone = await client.forget(other.id)
    events = await client.history(stored.id)
    return [
        changed.tags,
        [hit.content for hit in recalled.hits],
        [memory.content for memory in page.memories],
        [memory.content for memory in many.memories],
        many.missing,
        (hidden.deleted, hidden.already) == ((back.raw_id,), ()),
        missing.value.code,
        back.content,
        gone.forgotten == (back.raw_id,),
        [event.event for event in events],
        await client.ping() > 0,
    ]


async def test_every_call_returns_the_same_on_trio_and_on_asyncio(port: Port) -> None:
    place = f"unix:{port.path}"

    async def with_async_client() -> list[object]:
        async with AsyncClient(place) as client:
            return await every_call(client, "Oslo")

    async def with_open_client() -> list[object]:
        async with open_client(place) as client:
            return await every_call(client, "Oslo")

    async with port.client() as client:
        wanted = await every_call(client, "Oslo")
        await client.forget(*[each.id for each in (await client.list()).memories])
    assert wanted[3:5] == [["Oslo has a mountain", "Oslo has a harbour"], (bytes(16),)]
    assert await in_asyncio(with_async_client) == wanted
    async with port.client() as client:
        await client.forget(*[each.id for each in (await client.list()).memories])
    assert await in_asyncio(with_open_client) == wanted


def test_the_three_clients_have_the_same_calls() -> None:
    def calls(kind: type) -> set[str]:
        found = inspect.getmembers(kind, inspect.isfunction)
        return {name for name, _ in found if not name.startswith("_")}

    assert calls(AsyncClient) - {"aclose"} == calls(Client)
    assert calls(BlockingClient) - {"close", "run"} == calls(Client)


async def test_a_crowd_shares_one_connection_and_no_threads(port: Port) -> None:
    async def crowd() -> tuple[list[str], set[str]]:
        before = set(threading.enumerate())
        async with AsyncClient(f"unix:{port.path}") as client:
            await client.remember_batch([f"town {number} has a clock" for number in range(20)])
            found = await asyncio.gather(
                *(client.recall(f"town {number}", limit=1) for number in range(100))
            )
            started = [each.name for each in threading.enumerate() if each not in before]
            return started, {hit.hits[0].content for hit in found}

    started, found = await in_asyncio(crowd)
    of_the_node = ("search", "Trio thread")  # it runs in this process, on trio
    assert [name for name in started if not name.startswith(of_the_node)] == []
    assert len(found) >= 20


async def test_a_subscription_goes_on_after_the_node_came_back(port: Port) -> None:
    world = port.edge.world
    project, (ada, _) = await sailors(world, "ada", "bob")
    await announce(world, ada, project, SEA)
    first = trio.Event()
    token = trio.lowlevel.current_trio_token()

    async def follow() -> list[str]:
        found: list[str] = []
        async with (
            AsyncClient(f"unix:{port.path}", agent="bob") as client,
            client.watch(after=0) as deliveries,
        ):
            async for delivery in deliveries:
                found.append(delivery.memory.content)
                if len(found) == 2:
                    return found
                token.run_sync_soon(first.set)
        raise AssertionError("the subscription ended")

    async def restart() -> None:
        await first.wait()
        await port.stop()
        await announce(world, ada, project, f"{SEA} again")
        await port.start()

    port.nursery.start_soon(restart)
    assert await in_asyncio(follow) == [SEA, f"{SEA} again"]


async def test_another_machine_is_reached_over_tls_if_its_certificate_is_right(port: Port) -> None:
    await port.stop()
    port.edge.configure(auth={"mode": "hybrid"})
    port.settings = replace(port.settings, listen="127.0.0.1:0")
    await port.start()
    (place,) = [one for one in port.places if one.startswith("tls:")]
    shown = fingerprint_of(port.edge.world.node.identity.certificate_der).hex()
    token = port.edge.token("admin")

    async def ask() -> str:
        async with AsyncClient(place, fingerprint="00" * 32, token=token) as client:
            with pytest.raises(Refused, match="does not match the fingerprint"):
                await client.ping()
        async with AsyncClient(place, fingerprint=shown, token=token) as client:
            return (await client.remember(SEA)).memory.content

    assert await in_asyncio(ask) == SEA


async def test_a_cancelled_call_leaves_the_connection_to_the_others(port: Port) -> None:
    async def cancel() -> int:
        async with AsyncClient(f"unix:{port.path}") as client:
            await client.ping()
            calls = [asyncio.create_task(client.remember(f"note {n}")) for n in range(10)]
            await asyncio.sleep(0)
            calls[3].cancel()
            done = await asyncio.gather(*calls, return_exceptions=True)
            assert isinstance(done[3], asyncio.CancelledError)
            return sum(not isinstance(each, BaseException) for each in done)

    assert await in_asyncio(cancel) == 9


async def test_closing_ends_the_calls_that_wait(port: Port) -> None:
    await port.stop()

    async def close() -> None:
        client = AsyncClient(f"unix:{port.path}")
        waiting = asyncio.create_task(client.ping())
        await asyncio.sleep(0)
        await client.aclose()
        with pytest.raises(Closed):
            await waiting
        with pytest.raises(Closed):
            await client.ping()
        await client.aclose()

    await in_asyncio(close)
    await port.start()


async def test_a_node_that_is_away_and_a_wrong_argument_are_told(port: Port) -> None:
    await port.stop()

    async def ask() -> None:
        async with AsyncClient(f"unix:{port.path}", connect_timeout_s=0.1) as client:
            with pytest.raises(InvalidArgument, match="limit"):
                await client.recall("x", limit=99)
            with pytest.raises(NodeUnavailable, match="no node is responding"):
                await client.ping()

    await in_asyncio(ask)
    await port.start()


async def test_a_client_works_in_one_event_loop_after_another(port: Port) -> None:
    client = AsyncClient(f"unix:{port.path}")
    stored = await in_asyncio(lambda: client.remember("The loft key hangs by the door"))
    assert (await in_asyncio(lambda: client.get(stored.id))).id == stored.id
    await in_asyncio(client.aclose)
    with pytest.raises(Closed):
        await in_asyncio(client.ping)


async def test_a_blocking_call_needs_no_other_thread(port: Port) -> None:
    def threads() -> set[threading.Thread]:
        return {each for each in threading.enumerate() if each.name == "mnemesh-client"}

    def work() -> None:
        before = threads()
        with BlockingClient(f"unix:{port.path}") as client:
            client.for_user("ann").remember("The loft key hangs by the door")
            assert client.api.list_agents().agents
            with pytest.raises(Refused):
                client.get(bytes(16))
            assert threads() <= before

    await trio.to_thread.run_sync(work)

"""A busy consumer gets nothing that was removed while it waited in the client."""

from __future__ import annotations

import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager

import pytest
import trio

from mnemesh import BlockingClient
from mnemesh.client import Refused
from mnemesh.client.watching import MAX_WAIT_S
from mnemesh.client.wire import messages
from node.memory.forget import forget, soft_delete
from tests.support.erasure_scopes import erased
from tests.support.port import Port, port
from tests.support.services import edge
from tests.support.watching import SEA, announce, sailors

__all__ = ["edge", "port"]

pytestmark = pytest.mark.slow

BUSY_S = 2 * MAX_WAIT_S
NextText = Callable[[], Awaitable[str]]


@asynccontextmanager
async def in_this_loop(port: Port) -> AsyncIterator[NextText]:
    async with port.client("bob") as client, client.watch(after=0) as deliveries:

        async def next_text() -> str:
            return (await anext(deliveries)).memory.content

        yield next_text


@asynccontextmanager
async def in_a_thread(port: Port) -> AsyncIterator[NextText]:
    client = await trio.to_thread.run_sync(lambda: BlockingClient(port.path, agent="bob"))
    with client, await trio.to_thread.run_sync(lambda: client.watch(0, idle_s=60)) as deliveries:
        yield lambda: trio.to_thread.run_sync(lambda: next(deliveries).memory.content)


@pytest.mark.parametrize("watch", [in_this_loop, in_a_thread])
@pytest.mark.parametrize("removal", ["delete", "forget", "erase"])
async def test_a_busy_consumer_gets_what_is_left_once_and_in_order(
    port: Port, watch, removal: str
) -> None:
    world = port.edge.world
    project, (ada, carl, _) = await sailors(world, "ada", "carl", "bob")
    kept = []
    removed = []
    for number in range(3):
        kept.append((await announce(world, carl, project, f"{SEA} kept {number}")).content)
        removed.append((await announce(world, ada, project, f"{SEA} secret {number}")).id)
    async with watch(port) as next_text:
        got = [await next_text()]
        await trio.sleep(BUSY_S)
        if removal == "erase":
            await erased(port.edge, "ada")
        else:
            await (forget if removal == "forget" else soft_delete)(world.context, ada, removed)
        got += [await next_text(), await next_text()]
        kept.append((await announce(world, carl, project, f"{SEA} last")).content)
        got.append(await next_text())
    assert got == kept


@pytest.mark.parametrize("is_waiting", [False, True])
async def test_what_arrives_while_the_event_loop_is_blocked_is_read_again(
    port: Port, is_waiting: bool
) -> None:
    await sailors(port.edge.world, "ada", "bob")
    got = []

    async def consume(ada: BlockingClient) -> None:
        async with port.client("bob") as bob, bob.watch() as deliveries:

            async def take() -> None:
                got.append((await anext(deliveries)).memory.content)

            async with trio.open_nursery() as nursery:
                if is_waiting:
                    nursery.start_soon(take)
                    await bob.ping()
                with BlockingClient(port.path, agent="bob") as twin, twin.watch() as witness:
                    secret = ada.remember(f"{SEA} secret", visibility="global")
                    next(witness)
                time.sleep(BUSY_S)  # noqa: ASYNC251 - it is meant to block the loop
                ada.forget(secret.id)
                ada.remember(f"{SEA} kept", visibility="global")
                if not is_waiting:
                    await take()

    def run_in_another_loop() -> None:
        with BlockingClient(port.path, agent="ada") as ada:
            trio.run(consume, ada)

    await trio.to_thread.run_sync(run_in_another_loop)
    assert got == [f"{SEA} kept"]


async def test_a_slow_consumer_that_polls_gets_every_delivery(port: Port) -> None:
    world = port.edge.world
    project, (ada, _) = await sailors(world, "ada", "bob")
    texts = [(await announce(world, ada, project, f"{SEA} {n}")).content for n in range(3)]

    def poll() -> list[str]:
        got = []
        with BlockingClient(port.path, agent="bob") as bob, bob.watch(0, idle_s=0) as deliveries:
            for _ in range(50):
                time.sleep(BUSY_S)
                if (delivery := next(deliveries, None)) is not None:
                    got.append(delivery.memory.content)
                if len(got) == len(texts):
                    break
            assert [*deliveries] == []
        return got

    assert await trio.to_thread.run_sync(poll) == texts


async def test_a_watch_that_has_ended_raises_its_error_in_place_of_stale_deliveries(
    port: Port,
) -> None:
    world = port.edge.world
    project, (ada, _) = await sailors(world, "ada", "bob")
    for number in range(3):
        await announce(world, ada, project, f"{SEA} {number}")
    async with in_this_loop(port) as next_text:
        await next_text()
        await erased(port.edge, "bob")
        await trio.sleep(BUSY_S)
        with pytest.raises(Refused, match="no longer exists"):
            await next_text()


async def test_a_rewind_replaces_the_credit_and_stays_within_what_was_sent(port: Port) -> None:
    world = port.edge.world
    project, (ada, _) = await sailors(world, "ada", "bob")
    for number in range(3):
        await announce(world, ada, project, f"{SEA} {number}")
    raw = await port.raw(hello=False)
    await raw.say(messages.Hello(messages.VERSION, "bob"), messages.Watch(1, 0, 64))
    _, _, first, second, third = [await raw.hear() for _ in range(5)]
    await raw.say(messages.Rewind(1, first.seq, 1))
    assert [await raw.hear(), await raw.hear()] == [messages.Rewound(1), second]
    await raw.say(messages.Rewind(9, 0, 1), messages.ping(2))
    assert await raw.hears_the_answer_to(2)
    await raw.say(messages.Rewind(1, third.seq + 1, 1))
    refusal = await raw.hear()
    assert (type(refusal), refusal.id) == (messages.Failed, 1)

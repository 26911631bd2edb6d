"""Turns of long texts and of changes."""

from __future__ import annotations

import trio

from node.process.fair_queue import PAUSE_FACTOR, CallerLocks, FairQueue

ANN, BOB = b"a" * 16, b"b" * 16


async def test_long_texts_of_one_agent_leave_time_for_those_of_others(
    autojump_clock: object,
) -> None:
    turns = FairQueue(PAUSE_FACTOR)
    begun: list[tuple[bytes, float]] = []

    async def store(agent: bytes) -> None:
        async with turns.take(agent):
            begun.append((agent, trio.current_time() - start))
            await trio.sleep(1)

    start = trio.current_time()
    async with trio.open_nursery() as nursery:
        for agent in (ANN, ANN, ANN, BOB):
            nursery.start_soon(store, agent)
    assert sorted(at for agent, at in begun if agent == ANN) in (
        [0, 1 + PAUSE_FACTOR, 2 + 2 * PAUSE_FACTOR],
        [1, 2 + PAUSE_FACTOR, 3 + 2 * PAUSE_FACTOR],
    )
    assert next(at for agent, at in begun if agent == BOB) <= 1


async def test_a_caller_that_gives_up_has_used_the_time_of_its_agent(
    autojump_clock: object,
) -> None:
    turns = FairQueue(PAUSE_FACTOR)
    start = trio.current_time()
    with trio.move_on_after(1):
        async with turns.take(ANN):
            await trio.sleep_forever()
    async with turns.take(ANN):
        assert trio.current_time() - start == 1 + PAUSE_FACTOR


async def test_an_agent_with_many_changes_has_one_place_in_the_queue(
    autojump_clock: object,
) -> None:
    turns = FairQueue()
    order: list[bytes] = []

    async def change(agent: bytes) -> None:
        async with turns.take(agent):
            order.append(agent)
            await trio.sleep(1)

    async with trio.open_nursery() as nursery:
        for _ in range(20):
            nursery.start_soon(change, ANN)
        await trio.sleep(0.5)
        nursery.start_soon(change, BOB)
    assert order.index(BOB) <= 2


async def test_a_caller_works_alone_and_beside_others(autojump_clock: object) -> None:
    turns = CallerLocks()
    ended: list[tuple[bytes, float]] = []

    async def search(caller: bytes) -> None:
        async with turns.take(caller):
            await trio.sleep(1)
            ended.append((caller, trio.current_time() - start))

    start = trio.current_time()
    async with trio.open_nursery() as nursery:
        for caller in (ANN, ANN, ANN, BOB):
            nursery.start_soon(search, caller)
    assert sorted(ended) == [(ANN, 1), (ANN, 2), (ANN, 3), (BOB, 1)]

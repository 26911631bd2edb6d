"""Runs requests over the agent port and measures them."""

from __future__ import annotations

import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from contextlib import asynccontextmanager
from pathlib import Path

import trio

from mnemesh.client import Client, open_client
from ops.bench.result import Timing


async def in_flight[T](
    work: Callable[[T], Awaitable[object]], items: Sequence[T], tasks: int, per: float = 1
) -> Timing:
    """Run `work` for every item once, `tasks` at a time; `per` is the memories per item."""
    todo: Iterator[T] = iter(items)
    latencies: list[float] = []

    async def worker() -> None:
        for item in todo:
            begun = time.perf_counter()
            await work(item)
            latencies.append(time.perf_counter() - begun)

    begun = time.perf_counter()
    async with trio.open_nursery() as nursery:
        for _ in range(tasks):
            nursery.start_soon(worker)
    return Timing(tuple(latencies), time.perf_counter() - begun, per)


@asynccontextmanager
async def connect(workspace: Path, agent: str | None = None) -> AsyncIterator[Client]:
    """A connected client of the node in a workspace, for an agent."""
    async with open_client(workspace, agent=agent) as client:
        await client.ping()
        yield client


def drive[T](
    workspace: Path, work: Callable[[Client], Awaitable[T]], agent: str | None = None
) -> T:
    """Run `work` with a new client."""

    async def run() -> T:
        async with connect(workspace, agent) as client:
            return await work(client)

    return trio.run(run)

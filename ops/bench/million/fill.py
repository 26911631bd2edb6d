"""Fills a node in batches, while one client stores single memories and another pings."""

from __future__ import annotations

import time
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from typing import Final

import trio

from mnemesh.client import Client, MemoryDraft
from ops.bench.port_clients import connect, drive, in_flight
from ops.bench.result import Timing
from ops.bench.synthetic import Vectors
from ops.mesh.nodes import Node

BATCH: Final = 250
WRITERS: Final = 2  # batches in flight
PAUSE_S: Final = 0.1
"""Seconds between single requests, so that they measure latency and not throughput."""
STORING_S: Final = 2.0
"""Seconds of storing before a SIGKILL."""


@dataclass(slots=True)
class Filler:
    """Stores parts of a corpus, and keeps their timings."""

    node: Node
    texts: Sequence[str]
    vectors: Vectors
    parts: list[Timing] = field(default_factory=list)
    singles: list[float] = field(default_factory=list)
    pings: list[float] = field(default_factory=list)

    async def store(self, begin: int, end: int, client: Client) -> Timing:
        """Store these memories of the corpus; the timing of their batches."""

        async def batch(start: int) -> None:
            part = slice(start, min(start + BATCH, end))
            await client.remember_batch(drafts_of(self.texts[part], self.vectors[part]))

        per = (end - begin) / len(range(begin, end, BATCH))
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._repeat, self._single, self.singles)
            nursery.start_soon(self._repeat, Client.ping, self.pings)
            self.parts.append(await in_flight(batch, range(begin, end, BATCH), WRITERS, per))
            nursery.cancel_scope.cancel()
        return self.parts[-1]

    async def _single(self, client: Client) -> None:
        number = len(self.singles)
        far_from_all = -self.vectors[number % len(self.vectors)]
        await client.remember(f"single{number}", vector=far_from_all)

    async def _repeat(
        self, work: Callable[[Client], Awaitable[object]], taken: list[float]
    ) -> None:
        async with connect(self.node.workspace) as client:
            while True:
                begun = time.perf_counter()
                await work(client)
                taken.append(time.perf_counter() - begun)
                await trio.sleep(PAUSE_S)


def drafts_of(texts: Sequence[str], vectors: Vectors) -> list[MemoryDraft]:
    """Drafts of these texts with their vectors."""
    pairs = zip(texts, vectors, strict=True)
    return [MemoryDraft(text, vector=vector.astype("<f4").tobytes()) for text, vector in pairs]


def kill_while_storing(node: Node, vectors: Vectors, word: str) -> list[str]:
    """Kill the node after 2 s of batches; returns the acknowledged texts, which have the word."""
    stored: list[str] = []

    async def store(client: Client) -> None:
        for start in range(0, len(vectors) - BATCH, BATCH):
            texts = [f"{word}{place}" for place in range(start, start + BATCH)]
            await client.remember_batch(drafts_of(texts, -vectors[start : start + BATCH]))
            stored.extend(texts)

    async def kill(client: Client) -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(store, client)
            await trio.sleep(STORING_S)
            nursery.cancel_scope.cancel()  # first, so that the client does not see the end
            node.kill()

    drive(node.workspace, kill)
    return stored


async def missing(texts: Sequence[str], client: Client) -> int:
    """How many of these texts are missing: storing them again is not deduplicated."""
    missing = 0
    for start in range(0, len(texts), BATCH):
        outcomes = await client.remember_batch(list(texts[start : start + BATCH]))
        missing += sum(not getattr(outcome, "deduped", False) for outcome in outcomes)
    return missing

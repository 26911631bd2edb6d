"""Fills a node in batches, while one client stores single memories and another pings."""

from __future__ import annotations

import time
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Final

import trio

from mnemesh.client import Client, MemoryDraft
from ops.bench.port_clients import connect, drive, in_flight
from ops.bench.result import Result, Timing
from ops.bench.synthetic import Vectors
from ops.mesh.nodes import Node

BATCH: Final = 250
WRITERS: Final = 2  # batches in flight
PAUSE_S: Final = 0.1
"""Seconds between single requests, so that they measure latency and not throughput."""
STORING_S: Final = 2.0
"""Seconds of storing before a SIGTERM."""
SHARE: Final = 0.8  # of the first part's rate, which the last must reach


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

        per = min(BATCH, end - begin)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._repeat, self._single, self.singles)
            nursery.start_soon(self._repeat, Client.ping, self.pings)
            self.parts.append(await in_flight(batch, range(begin, end, BATCH), WRITERS, per))
            nursery.cancel_scope.cancel()
        return self.parts[-1]

    def check(self, result: Result) -> None:
        """Add the insert rates and latencies to a result, with their limits."""
        rates = result.figures["stored_per_s"] = [round(part.rate) for part in self.parts]
        what = f"rate of the last part, by that of the first ({rates[0]:,}/s)"
        result.check("last_part", what, rates[-1] / rates[0], ">=", SHARE)
        longest = max(max(part.latencies) for part in self.parts)
        result.check("longest_batch", "seconds of the longest batch", longest, "<=", 1)
        singles, pings = (Timing(tuple(each), sum(each)) for each in (self.singles, self.pings))
        for name, what, value, most in (
            ("single_p99", "ms of a single remember meanwhile", singles.percentile(99), 100),
            ("ping_p999", "ms of a ping meanwhile", pings.percentile(99.9), 20),
            ("ping_longest", "ms of the longest ping", pings.percentile(100), 100),
        ):
            result.check(name, what, value, "<=", most)

    async def _single(self, client: Client) -> None:
        number = len(self.singles)
        await client.remember(f"single {number}", vector=-self.vectors[number])  # far from all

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


def check_stop(node: Node, vectors: Vectors, result: Result) -> None:
    """Restart a node during writes, and check that every acknowledged memory survives."""
    texts, seconds = trio.run(_stop_while_storing, node, vectors)
    result.check("stop_storing", "seconds from SIGTERM to the end, storing", seconds, "<=", 10)
    result.check("start_storing", "seconds of the next start", node.start(), "<=", 20)
    lost = drive(node.workspace, partial(_missing, texts))
    result.check("lost", "acknowledged memories that are missing", lost, "==", 0)


async def _stop_while_storing(node: Node, vectors: Vectors) -> tuple[list[str], float]:
    """Stop the node after 2 s of writes; returns the acknowledged texts and the seconds to stop."""
    stored: list[str] = []

    async def store(client: Client) -> None:
        for start in range(0, len(vectors), BATCH):
            texts = [f"late {place}" for place in range(start, start + BATCH)]
            await client.remember_batch(drafts_of(texts, -vectors[start : start + BATCH]))
            stored.extend(texts)

    async with connect(node.workspace) as client, trio.open_nursery() as nursery:
        nursery.start_soon(store, client)
        await trio.sleep(STORING_S)
        took = node.stop()  # blocks, so that the client does not see the end
        nursery.cancel_scope.cancel()
    return stored, took


async def _missing(texts: Sequence[str], client: Client) -> int:
    """How many of these texts are missing: storing them again is not deduplicated."""
    missing = 0
    for start in range(0, len(texts), BATCH):
        outcomes = await client.remember_batch(list(texts[start : start + BATCH]))
        missing += sum(not getattr(outcome, "deduped", False) for outcome in outcomes)
    return missing

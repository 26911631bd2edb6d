"""The loads that a mesh is put under. Each begins and ends with quiet nodes.

The clock stops when the last node has committed the last change. CPU time is counted until the
nodes are quiet again, so it includes the work that they put off.
"""

from __future__ import annotations

import asyncio
import itertools
import math
import statistics
import time
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Final

from node.process.periodic import RECHECK_S
from ops.bench.bench_node import resident_mib
from ops.bench.gossip.sharing.cost import Cost
from ops.bench.gossip.sharing.member import Member, cpu_of
from ops.bench.gossip.sharing.team import Team
from storage.hot.purge import BULK_GAP_S

SIZE: Final = 4_000
"""Memories of each load that writes batches. The other loads shrink with it, but do not grow."""
QUIET_S: Final = 20
PRIVATE_SINGLES: Final = 600
OCCASIONAL_SINGLES: Final = 40
OCCASIONAL_PAUSE_S: Final = 0.2
CONCURRENT_SINGLES: Final = 1_200
QUERY_CHARACTERS: Final = 60
RECALL_PAUSE_S: Final = 0.25
QUIET_RECALLS_S: Final = 2


@dataclass(frozen=True, slots=True)
class Plan:
    """The size of a run."""

    size: int
    nodes: int

    def texts_needed(self) -> dict[str, int]:
        """How many memories each load writes."""
        return {
            "private": self.shortened(PRIVATE_SINGLES),
            "private_batches": self.size,
            "occasional": max(self.nodes, self.shortened(OCCASIONAL_SINGLES)),
            "all_write": max(self.nodes, self.shortened(CONCURRENT_SINGLES)),
            "burst": self.size,
        }

    def deal(self, texts: Sequence[str]) -> dict[str, list[str]]:
        """Give each load texts of its own, which are the same whichever loads run."""
        remaining = iter(texts)
        needed = self.texts_needed()
        return {name: list(itertools.islice(remaining, needed[name])) for name in needed}

    def shortened(self, count: int) -> int:
        return math.ceil(count * min(1, self.size / SIZE))


class _Meter:
    """Measures some members of a team, or all, from now on."""

    def __init__(self, team: Team, only: Member | None = None) -> None:
        self._team = team
        self._only = only
        self._cpu_before = cpu_of(self._members())
        self._begun = time.monotonic()

    async def finish(self, count: int, *, wait_s: float = 0, **details: float) -> Cost:
        seconds = time.monotonic() - self._begun
        await asyncio.sleep(wait_s)
        await self._team.settle()
        members = self._members()
        details["node_mib"] = max(map(resident_mib, self._team.nodes))
        return Cost(count, len(members), seconds, cpu_of(members) - self._cpu_before, details)

    def _members(self) -> Sequence[Member]:
        return [self._only] if self._only else self._team.members


async def run_load(name: str, team: Team, plan: Plan, texts: Sequence[str]) -> Cost:
    """Run the load with this name on a quiet team; `texts` are what it writes."""
    match name:
        case "quiet":
            return await _quiet(team, plan.shortened(QUIET_S))
        case "private":
            return await _private(team, texts)
        case "private_batches":
            return await _private_batches(team, texts)
        case "occasional":
            return await _occasional(team, texts)
        case "all_write":
            return await _all_write(team, texts)
        case "burst":
            return await _burst(team, texts)
        case "newcomer":
            return await _newcomer(team)
        case "forget":
            return await _forget(team, plan)
    raise ValueError(f"{name} is not a load")


async def _quiet(team: Team, seconds: int) -> Cost:
    before = cpu_of(team.members)
    await asyncio.sleep(seconds)
    used = cpu_of(team.members) - before
    return Cost(count=seconds, nodes=len(team.members), seconds=seconds, cpu=used)


async def _private(team: Team, texts: Sequence[str]) -> Cost:
    author = team.members[0]
    meter = _Meter(team, only=author)
    team.private |= await author.store_singly(texts, "private")
    return await meter.finish(len(texts))


async def _private_batches(team: Team, texts: Sequence[str]) -> Cost:
    author = team.members[0]
    meter = _Meter(team, only=author)
    team.private |= await author.store_batches(texts, "private")
    return await meter.finish(len(texts))


async def _occasional(team: Team, texts: Sequence[str]) -> Cost:
    """The members take turns. A delay runs from the author's reply to the last copy's commit."""
    meter = _Meter(team)
    delays_ms = []
    for author, text in zip(itertools.cycle(team.members), texts):
        stored = await author.store_singly([text], "global")
        replied = time.monotonic()
        await team.wait_for(list(stored))
        delays_ms.append(1000 * (time.monotonic() - replied))
        team.shared |= stored
        await asyncio.sleep(OCCASIONAL_PAUSE_S)
    return await meter.finish(
        len(texts),
        shortest_delay_ms=min(delays_ms),
        median_delay_ms=statistics.median(delays_ms),
        longest_delay_ms=max(delays_ms),
    )


async def _all_write(team: Team, texts: Sequence[str]) -> Cost:
    meter = _Meter(team)
    writers = [
        author.store_singly(texts[number :: len(team.members)], "global")
        for number, author in enumerate(team.members)
    ]
    for stored in await asyncio.gather(*writers):
        await team.wait_for(list(stored))
        team.shared |= stored
    return await meter.finish(len(texts))


async def _burst(team: Team, texts: Sequence[str]) -> Cost:
    """The last text is written on its own, to see whether it has to queue behind the batches."""
    author = team.members[0]
    meter = _Meter(team)
    batched = await author.store_batches(texts[:-1], "global")
    written = time.monotonic()
    single = await author.store_singly(texts[-1:], "global")
    await team.wait_for(list(single))
    single_s = time.monotonic() - written
    await team.wait_for(list(batched))
    team.shared |= batched | single
    return await meter.finish(len(texts), single_s=single_s)


async def _newcomer(team: Team) -> Cost:
    """The node's start is included, because copies may arrive before it serves requests.

    The CPU time of all members is charged to the one that gets the copies.
    """
    node = team.admit_node()
    meter = _Meter(team)
    start_s = node.start()
    newcomer = await team.add_member(node)
    start_cpu_s = cpu_of([newcomer]).total_s
    catching_up = asyncio.create_task(newcomer.database.wait_for(list(team.shared)))
    busy_ms = await _recall_until(catching_up, newcomer, team)
    cost = await meter.finish(len(team.shared), start_s=start_s, start_cpu_s=start_cpu_s)
    await team.wait_for_links()
    quiet_ms = await _recall_until(
        asyncio.create_task(asyncio.sleep(QUIET_RECALLS_S)), newcomer, team
    )
    recalls = {
        "median_recall_ms": statistics.median(busy_ms),
        "longest_recall_ms": max(busy_ms),
        "quiet_recall_ms": statistics.median(quiet_ms),
    }
    return replace(cost, nodes=1, details=cost.details | recalls)


async def _recall_until(task: asyncio.Task[None], member: Member, team: Team) -> list[float]:
    """Recall now and then until a task has ended; returns the milliseconds that each took."""
    times_ms = []
    for text in itertools.cycle(team.shared.values()):
        begun = time.monotonic()
        await member.call("recall", {"query": text[:QUERY_CHARACTERS]})
        times_ms.append(1000 * (time.monotonic() - begun))
        await asyncio.wait([task], timeout=RECALL_PAUSE_S)
        if task.done():
            break
    await task
    return times_ms


async def _forget(team: Team, plan: Plan) -> Cost:
    """Forget every second memory of the burst, which was the last load to write."""
    burst = list(team.shared)[-plan.size :]
    ids = burst[::2]
    for memory_id in ids:
        del team.shared[memory_id]
    team.forgotten += ids
    meter = _Meter(team)
    await team.members[0].forget(ids)
    await team.wait_for(ids, present=False)
    # After a large deletion, a node waits for more before it links its vectors again.
    return await meter.finish(len(ids), wait_s=plan.shortened(round(BULK_GAP_S + RECHECK_S)))

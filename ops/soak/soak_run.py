"""The course of a soak: store, chat while the settings are reloaded, check, restart, check.

It ends at the first fault, since what the node should have is unknown from then on.
"""

from __future__ import annotations

import asyncio
import itertools
import time
import traceback
from collections import Counter
from collections.abc import Callable, Coroutine, Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass, field
from typing import Any, Final

from rich.console import Console

from mnemesh import AsyncClient
from mnemesh.client import ClientError
from ops.bench.bench_node import resident_mib
from ops.bench.result import Result
from ops.mesh.nodes import Node
from ops.soak.expected import Lost, Returned, User, late_growth, medians_of_fifths
from ops.soak.visits import TURNS_PER_USER, Visits

CLIENTS: Final = 16
RELOADS: Final = 20
SAMPLES_PER_RELOAD: Final = 20
MOST_LATE_GROWTH: Final = 1.05
FAULTS: Final = (
    (ClientError, "failed", "calls that failed"),
    (Lost, "lost", "answers that lacked a stored turn"),
    (Returned, "returned", "answers with a removed, replaced or foreign turn"),
)


def ceiling_for(users: int) -> int:
    """A tenth of their turns."""
    return users * TURNS_PER_USER // 10


@dataclass(slots=True)
class Soak:
    node: Node
    result: Result
    console: Console
    users: int
    seconds: float
    seed: int
    _clients: list[Visits] = field(default_factory=list)
    _memory_mib: list[float] = field(default_factory=list)

    async def run(self) -> None:
        """Add the checks and figures of a whole soak to `result`."""
        faults: Sequence[Exception] = ()
        async with AsyncExitStack() as stack:
            for number in range(CLIENTS):
                client = await stack.enter_async_context(AsyncClient(self.node.workspace))
                users = [User(f"user-{each}") for each in range(number, self.users, CLIENTS)]
                numbers = itertools.count(number, CLIENTS)
                self._clients.append(Visits(client, users, self.seed * CLIENTS + number, numbers))
            try:
                await self._run_phases()
            except* (ClientError, Lost, Returned) as group:
                faults = group.exceptions
        self._report(faults)

    async def _run_phases(self) -> None:
        self.console.print(f"storing {self.users * TURNS_PER_USER:,} turns ...")
        await self._in_each_client(Visits.store_histories)
        await self._chat()
        self._check_memory()
        self.console.print("checking every user, before and after a restart ...")
        await self._in_each_client(Visits.check_all_users)
        await asyncio.to_thread(self.node.stop)
        await asyncio.to_thread(self.node.start)
        await self._in_each_client(Visits.check_all_users)

    async def _in_each_client(self, work: Callable[[Visits], Coroutine[Any, Any, None]]) -> None:
        async with asyncio.TaskGroup() as tasks:
            for client in self._clients:
                tasks.create_task(work(client))

    async def _chat(self) -> None:
        async def keep_visiting(client: Visits) -> None:
            while not watching.done():
                await client.visit()

        async with asyncio.TaskGroup() as tasks:
            watching = tasks.create_task(self._watch_and_reload())
            for client in self._clients:
                tasks.create_task(keep_visiting(client))

    async def _watch_and_reload(self) -> None:
        """Sample the node's memory. Reloads lower its ceiling, which evicts, and raise it again."""
        begun = time.monotonic()
        usual = ceiling_for(self.users)
        for ceiling in itertools.islice(itertools.cycle((usual * 3 // 4, usual)), RELOADS):
            for _ in range(SAMPLES_PER_RELOAD):
                await asyncio.sleep(self.seconds / RELOADS / SAMPLES_PER_RELOAD)
                self._memory_mib.append(resident_mib(self.node))
            await self._reload(ceiling)
            self.console.print(
                f"{time.monotonic() - begun:5.0f} s: {self._counts()['exchanges']:,} exchanges,"
                f" {self._memory_mib[-1]:.0f} MiB"
            )

    async def _reload(self, ceiling: int) -> None:
        self.node.write_config({"eviction": {"ceiling": ceiling}})
        async with AsyncClient(self.node.workspace) as admin:
            reloaded = await admin.api.reload()
        if "eviction.ceiling" not in reloaded.changed:
            raise ClientError(f"a reload did not change the ceiling: {reloaded}")

    def _counts(self) -> Counter[str]:
        return sum((client.counts for client in self._clients), Counter())

    def _check_memory(self) -> None:
        self.result.figures["memory_mib"] = [*map(round, medians_of_fifths(self._memory_mib))]
        meaning = "the node's RSS in the last fifth of the time / in the middle one"
        growth = late_growth(self._memory_mib)
        self.result.check("memory_growth", meaning, growth, "<=", MOST_LATE_GROWTH)

    def _report(self, faults: Sequence[Exception]) -> None:
        self.result.figures |= self._counts()
        for fault in faults:
            self.console.print("".join(traceback.format_exception(fault)), markup=False)
        for kind, name, meaning in FAULTS:
            count = sum(isinstance(fault, kind) for fault in faults)
            self.result.check(name, meaning, count, "==", 0)

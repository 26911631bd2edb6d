"""Batches concurrent calls from the tasks of each event loop, as LangGraph's stores do."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Hashable, Sequence
from typing import Generic, TypeAlias, TypeVar

O = TypeVar("O")  # noqa: E741 - an operation
R = TypeVar("R")
G = TypeVar("G", bound=Hashable)
Batch: TypeAlias = tuple[asyncio.AbstractEventLoop, G]


class JoinedCalls(Generic[G, O, R]):
    """Runs the operations submitted in one event loop iteration as a batch.

    `run` returns a result for each. When it raises, each call is run again alone, so that no call
    gets the error of another. Only calls with the same `group` are joined, and `run` gets it.
    """

    def __init__(self, run: Callable[[G, Sequence[O]], Awaitable[Sequence[R]]]) -> None:
        self._run = run
        self._waiting: dict[Batch[G], list[tuple[Sequence[O], asyncio.Future[Sequence[R]]]]] = {}
        self._tasks: set[asyncio.Task[None]] = set()

    async def submit(self, operations: Sequence[O], group: G) -> Sequence[R]:
        """The results of these operations."""
        loop = asyncio.get_running_loop()
        batch = (loop, group)
        if batch not in self._waiting:
            loop.call_soon(self._start, batch)
        future: asyncio.Future[Sequence[R]] = loop.create_future()
        self._waiting.setdefault(batch, []).append((operations, future))
        return await future

    def _start(self, batch: Batch[G]) -> None:
        _, group = batch
        task = asyncio.create_task(self._answer(group, self._waiting.pop(batch)))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _answer(
        self, group: G, calls: Sequence[tuple[Sequence[O], asyncio.Future[Sequence[R]]]]
    ) -> None:
        joined = [each for operations, _ in calls for each in operations]
        try:
            results = await self._run(group, joined)
        except Exception as error:  # noqa: BLE001 - raised by the caller
            if len(calls) == 1:
                self._fail(calls[0][1], error)
            else:
                await asyncio.gather(*(self._answer(group, [call]) for call in calls))
            return
        first = 0
        for operations, future in calls:
            if not future.done():
                future.set_result(results[first : first + len(operations)])
            first += len(operations)

    @staticmethod
    def _fail(future: asyncio.Future[Sequence[R]], error: Exception) -> None:
        if not future.done():
            future.set_exception(error)

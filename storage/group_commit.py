"""Group commit, as in PostgreSQL: items that wait during a commit share the next one.

A commit waits for the disk, and a hundred rows take hardly longer than one. The first waiting task
commits for all. Publishing (the caller's work after a commit) overlaps with the next commit and,
by default, keeps the order of commits.
"""

from __future__ import annotations

import math
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from typing import Final

import trio

MAX_COMMIT_ITEMS: Final = 64
"""Maximum items per commit; a larger submission is a commit of its own."""


@dataclass(slots=True, eq=False)
class CommitItem[I, R]:
    """An item with its result or error; a dropped one gets neither."""

    item: I
    is_dropped: Callable[[], bool]
    """Whether the caller no longer wants the item; called when its commit begins."""
    result: R | None = None
    error: Exception | None = None


@dataclass(slots=True, eq=False)
class _PendingCommit[I, R]:
    """The items of one `submit`."""

    items: Sequence[CommitItem[I, R]]
    wakeup: trio.Event = field(default_factory=trio.Event)
    taken: bool = False
    """Its commit has started."""
    done: bool = False
    failed: bool = False
    """The shared commit raised; each item is committed again alone."""


class GroupCommit[I, R]:
    """Batches submissions and runs one commit at a time; for the tasks of one trio event loop."""

    def __init__(self, *, publishes_in_order: bool = True) -> None:
        self.commits = 0
        self._committing = False
        self._pending: list[_PendingCommit[I, R]] = []
        self._publishing = trio.CapacityLimiter(1 if publishes_in_order else math.inf)

    async def submit[C](
        self,
        items: Sequence[CommitItem[I, R]],
        commit: Callable[[Sequence[I]], Awaitable[C]],
        publish: Callable[[C], Awaitable[Sequence[R]]],
    ) -> None:
        """Set the result or error of each item.

        `commit` stores items of one or more submissions; when it raises it runs again for each item
        alone. `publish` gets its value, is never cancelled, and returns a result for each item. A
        cancelled caller drops its items unless their commit has started.
        """
        mine: _PendingCommit[I, R] = _PendingCommit(items)
        self._pending.append(mine)
        try:
            while not (mine.done or mine.failed):
                if self._committing or mine.taken:
                    await mine.wakeup.wait()
                    mine.wakeup = trio.Event()
                else:
                    await self._lead(mine, commit, publish)
        finally:
            if mine in self._pending:
                self._pending.remove(mine)
                self._wake_next()
        if mine.failed:
            async with trio.open_nursery() as nursery:
                for item in items:
                    nursery.start_soon(self._commit_alone, item, commit, publish)

    async def _lead[C](
        self,
        mine: _PendingCommit[I, R],
        commit: Callable[[Sequence[I]], Awaitable[C]],
        publish: Callable[[C], Awaitable[Sequence[R]]],
    ) -> None:
        """Commit the waiting submissions, then wake the leader of the next commit."""
        batch = self._take()
        items = [item for each in batch for item in each.items if not item.is_dropped()]
        failed = False
        try:
            if items:
                await self._commit(items, batch == [mine], commit, publish)
            else:
                self._wake_next()
        except Exception as error:  # noqa: BLE001 - raised by each caller
            if len(items) == 1:
                items[0].error = error
            else:
                failed = True
        finally:
            for each in batch:
                each.done = not failed
                each.failed = failed
                each.wakeup.set()

    async def _commit[C](
        self,
        items: Sequence[CommitItem[I, R]],
        cancellable: bool,
        commit: Callable[[Sequence[I]], Awaitable[C]],
        publish: Callable[[C], Awaitable[Sequence[R]]],
    ) -> None:
        self.commits += 1
        self._committing = True
        try:
            with trio.CancelScope(shield=not cancellable):
                committed = await commit([item.item for item in items])
        finally:
            self._committing = False
            self._wake_next()
        with trio.CancelScope(shield=True):
            try:
                self._publishing.acquire_nowait()  # mostly free, and `acquire` yields to the loop
            except trio.WouldBlock:
                await self._publishing.acquire()
            try:
                results = await publish(committed)
            finally:
                self._publishing.release()
        for item, result in zip(items, results, strict=True):
            item.result = result

    def _take(self) -> list[_PendingCommit[I, R]]:
        """The oldest submissions, as many as fit into one commit."""
        count = size = 0
        for each in self._pending:
            size += len(each.items)
            if count and size > MAX_COMMIT_ITEMS:
                break
            count += 1
            each.taken = True
        batch = self._pending[:count]
        self._pending = self._pending[count:]
        return batch

    async def _commit_alone[C](
        self,
        item: CommitItem[I, R],
        commit: Callable[[Sequence[I]], Awaitable[C]],
        publish: Callable[[C], Awaitable[Sequence[R]]],
    ) -> None:
        if item.is_dropped():
            return
        try:
            committed = await commit([item.item])
            with trio.CancelScope(shield=True):
                item.result = (await publish(committed))[0]
        except Exception as error:  # noqa: BLE001 - raised by the caller
            item.error = error

    def _wake_next(self) -> None:
        if self._pending and not self._committing:
            self._pending[0].wakeup.set()

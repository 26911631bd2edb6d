"""The one way from a committed change of memories to everything that follows it.

A use case calls `commit`, and the rest is `publish`. A crash in between loses nothing, because each
follower also recovers from the rows.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from typing import Concatenate, TypeAlias

import trio

from node.process.fair_queue import FairQueue
from storage.memory_changes import MemoryChanges
from storage.model import AgentId
from storage.postgres.database_errors import CommitUnknown
from storage.postgres.pool import Database, Tx

Follower: TypeAlias = Callable[[MemoryChanges], Awaitable[None]]
"""A follower that cannot finish logs that and repairs it later, since the commit stands."""


class Publisher:
    """Commits changes of memories, and tells the index first and then the other followers."""

    def __init__(self, db: Database, index: Follower, others: Sequence[Follower]) -> None:
        self._db = db
        self._index = index
        self._others = others
        self.turns = FairQueue()
        """Held from an edit until it is published, so that no older version overtakes it."""

    async def commit[**P, T](
        self, work: Callable[Concatenate[Tx, P], Awaitable[T]], *args: P.args, **kwargs: P.kwargs
    ) -> T:
        """`Database.transact`, and then `publish` what it has changed."""
        result, changes = await self.transact(work, *args, **kwargs)
        await self.publish(changes)
        return result

    async def commit_in_turn[T](self, agent_id: AgentId, work: Callable[[Tx], Awaitable[T]]) -> T:
        """`commit` for an agent's edits, whose versions then need not be read from the rows."""
        async with self.turns.take(agent_id):
            result, changes = await self.transact(work)
            changes.are_in_order = True
            await self.publish(changes)
        return result

    async def transact[**P, T](
        self, work: Callable[Concatenate[Tx, P], Awaitable[T]], *args: P.args, **kwargs: P.kwargs
    ) -> tuple[T, MemoryChanges]:
        """The first half of `commit`, for a caller that lets the next commit begin meanwhile."""
        changes = MemoryChanges()

        async def attempt(tx: Tx) -> T:
            nonlocal changes
            result = await work(tx, *args, **kwargs)
            changes = tx.changes
            return result

        try:
            return await self._db.transact(attempt), changes
        except CommitUnknown:
            await self.publish_doubt(changes)
            raise

    async def publish(self, changes: MemoryChanges) -> None:
        """Tell all followers of a commit. Not cancellable."""
        with trio.CancelScope(shield=True):
            await self._index(changes)
            for follower in self._others:
                await follower(changes)

    async def publish_doubt(self, changes: MemoryChanges) -> None:
        """`publish` changes whose commit may have failed."""
        changes.are_in_doubt = True
        await self.publish(changes)

    async def follow(self, changes: MemoryChanges) -> None:
        """Update the index of a standby or a reader; the active process has told the others."""
        await self._index(changes)

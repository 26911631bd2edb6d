"""What writes need to know about data that is derived from memories.

The knowledge graph implements this. All methods run in the caller's transaction, and cost no
statement for an agent without such data. Locks on derived data come before those on any memory.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from contextlib import AbstractAsyncContextManager
from datetime import datetime
from typing import Protocol

from erasure.tombstone import GraphPurge
from storage.model import AgentId, Memory, MemoryId
from storage.postgres.pool import Tx
from storage.users import UserId


class Derivations(Protocol):
    """Data that follows the memories which it was made of."""

    def follows(self, agent_id: AgentId) -> bool:
        """Whether an agent has such data, so that its writes need a transaction."""

    async def lock(self, tx: Tx, agent_id: AgentId, user_id: UserId | None) -> None:
        """Lock the data of one user of an agent, or its general data."""

    async def lock_all(self, tx: Tx, agent_id: AgentId) -> None:
        """Lock the data of an agent and of all its users."""

    async def lock_owners(self, tx: Tx, ids: Sequence[MemoryId]) -> None:
        """Lock the data of those who own these memories."""

    async def descendants(self, tx: Tx, rows: Sequence[Memory]) -> list[MemoryId]:
        """The memories derived from `rows`, also in several steps; some may be among `rows`."""

    async def ending_with(self, tx: Tx, rows: Sequence[Memory]) -> list[MemoryId]:
        """Those of the `descendants` that are superseded together with `rows`."""

    async def returning_with(self, tx: Tx, rows: Sequence[Memory]) -> list[MemoryId]:
        """The memories derived directly from recovered `rows` that can return with them."""

    async def added(self, tx: Tx, rows: Sequence[Memory]) -> None:
        """Follow new memories."""

    async def reworded(self, tx: Tx, row: Memory) -> None:
        """Follow a new text."""

    async def unsupported(
        self, tx: Tx, old: Memory, new: Memory, keep: Collection[bytes]
    ) -> list[Memory]:
        """End what a new text no longer supports; returns the memories among that, locked.

        `keep` has the ids of the data that came with the new text.
        """

    async def moved(self, tx: Tx, ids: Sequence[MemoryId]) -> None:
        """Follow memories that move into a project."""

    async def ended(
        self, tx: Tx, rows: Sequence[Memory], successor: MemoryId, at: datetime, actor: str
    ) -> None:
        """Follow superseded memories."""

    async def name_sources(self, tx: Tx, rows: Sequence[Memory]) -> None:
        """Give the locked claims that an import has brought their `stated_in`, for peers."""

    async def resumed(self, tx: Tx, rows: Sequence[Memory]) -> None:
        """Undo `ended`."""

    async def deleted(
        self, tx: Tx, rows: Sequence[Memory], descendants: Sequence[MemoryId], actor: str
    ) -> None:
        """Follow soft-deleted memories."""

    async def recovered(self, tx: Tx, rows: Sequence[Memory]) -> None:
        """Undo `deleted`."""

    def purging(self, tx: Tx, rows: Sequence[Memory]) -> AbstractAsyncContextManager[GraphPurge]:
        """Delete the data of the memories that the body purges."""

    async def drop(self, tx: Tx, agent_id: AgentId) -> None:
        """Delete all such data of an agent, except the memories."""

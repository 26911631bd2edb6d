"""Keeps the knowledge graph in step with the memories that it was derived from."""

from __future__ import annotations

from collections.abc import Collection, Sequence, Set
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass
from datetime import datetime

from node.knowledge.claim_links import end_links, resume_links
from node.knowledge.edited_sources import end_unsupported
from node.knowledge.name_links import link_names
from storage.local_node import LocalNode
from storage.model import AgentId, Memory, MemoryId
from storage.postgres.pool import Tx
from storage.rows.knowledge import claim_sources, derived_memories, entity_links, graphs, mentions
from storage.rows.knowledge.claims import CLAIM
from storage.rows.knowledge.derived_memories import GraphPurge
from storage.rows.knowledge.entity_links import SOURCE_DELETED
from storage.rows.maintenance import model_jobs
from storage.users import UserId


@dataclass(frozen=True, slots=True)
class GraphDerivations:
    """The graph's side of `node.memory.derivations.Derivations`, which describes the methods."""

    _node: LocalNode
    _owners: Set[AgentId]
    """The agents that have, or had, a graph. So has each whose turn a colleague's fact uses."""

    def follows(self, agent_id: AgentId) -> bool:
        return agent_id in self._owners

    async def lock(self, tx: Tx, agent_id: AgentId, user_id: UserId | None) -> None:
        if self.follows(agent_id):
            await graphs.lock_user(tx, agent_id, user_id)

    async def lock_all(self, tx: Tx, agent_id: AgentId) -> None:
        if self.follows(agent_id):
            await graphs.lock_all(tx, agent_id)

    async def lock_owners(self, tx: Tx, ids: Sequence[MemoryId]) -> None:
        if self._owners:
            await derived_memories.lock_graphs(tx, ids)

    async def descendants(self, tx: Tx, rows: Sequence[Memory]) -> list[MemoryId]:
        ids = self._followed(rows)
        return await derived_memories.descendants(tx, ids) if ids else []

    async def ending_with(self, tx: Tx, rows: Sequence[Memory]) -> list[MemoryId]:
        ids = self._followed(rows)
        return await derived_memories.ending_with(tx, ids) if ids else []

    async def returning_with(self, tx: Tx, rows: Sequence[Memory]) -> list[MemoryId]:
        ids = self._followed(rows)
        return await derived_memories.recoverable_with(tx, ids) if ids else []

    async def added(self, tx: Tx, rows: Sequence[Memory]) -> None:
        await link_names(tx, [row for row in rows if self.follows(row.agent_id)])

    async def reworded(self, tx: Tx, row: Memory) -> None:
        if self.follows(row.agent_id):
            await mentions.unlink(tx, [row.id])
            await link_names(tx, [row])

    async def unsupported(
        self, tx: Tx, old: Memory, new: Memory, keep: Collection[bytes]
    ) -> list[Memory]:
        if not self.follows(old.agent_id):
            return []
        return await end_unsupported(tx, old, new, keep, self._node.wall())

    async def moved(self, tx: Tx, ids: Sequence[MemoryId]) -> None:
        await mentions.unlink(tx, ids)

    async def ended(
        self, tx: Tx, rows: Sequence[Memory], successor: MemoryId, at: datetime, actor: str
    ) -> None:
        if ids := self._followed(rows):
            await entity_links.end_with_sources(tx, ids, at, actor)
            await end_links(tx, rows, successor, at, actor)

    async def name_sources(self, tx: Tx, rows: Sequence[Memory]) -> None:
        if ids := [row.id for row in rows if row.type == CLAIM and row.stated_in is None]:
            await claim_sources.note_sources(tx, ids)

    async def resumed(self, tx: Tx, rows: Sequence[Memory]) -> None:
        if ids := self._followed(rows):
            await entity_links.resume_with_sources(tx, ids)
            await resume_links(tx, rows)

    async def deleted(
        self, tx: Tx, rows: Sequence[Memory], descendants: Sequence[MemoryId], actor: str
    ) -> None:
        if ids := self._followed(rows):
            now = self._node.wall()
            await entity_links.end_with_sources(
                tx, [*ids, *descendants], now, actor, SOURCE_DELETED
            )
            if descendants:
                await model_jobs.read_again(tx, lost=descendants, gone=ids)

    async def recovered(self, tx: Tx, rows: Sequence[Memory]) -> None:
        if ids := self._followed(rows):
            await entity_links.resume_with_sources(tx, ids, SOURCE_DELETED)

    def purging(self, tx: Tx, rows: Sequence[Memory]) -> AbstractAsyncContextManager[GraphPurge]:
        return derived_memories.purging(tx, self._followed(rows))

    async def drop(self, tx: Tx, agent_id: AgentId) -> None:
        await graphs.drop(tx, agent_id)

    def _followed(self, rows: Sequence[Memory]) -> list[MemoryId]:
        return [row.id for row in rows if self.follows(row.agent_id)]

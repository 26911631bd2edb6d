"""Summaries of entities and graphs, and the memories and sessions that are about an entity."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from typing import Final, NamedTuple

from storage.model import AgentProfile, Memory, MemoryId
from storage.postgres.pool import Tx
from storage.postgres.queries import load
from storage.rows.knowledge.entities import Entity
from storage.rows.knowledge.graphs import Graphs
from storage.rows.memory.memories import from_row
from storage.rows.memory.sessions import Session
from storage.text.terms import all_of

SQL = load("graph_summaries")
SUMMARY: Final = "summary"
"""The type of the memories of summaries."""


class GraphSummary(NamedTuple):
    """The summary of an entity; without one, that of a dreaming pass."""

    id: MemoryId
    entity_id: bytes | None
    content: str
    created_at: datetime


async def set_for_entity(
    tx: Tx, entity_id: bytes, summary: MemoryId, now: datetime
) -> MemoryId | None:
    """Make a memory the summary of an entity; returns the previous one, which may be gone."""
    old: MemoryId | None = await tx.fetchval(
        SQL.set_for_entity, id=entity_id, summary=summary, now=now
    )
    return old


async def set_for_graph(tx: Tx, graph: int, summary: MemoryId) -> MemoryId | None:
    """As `set_for_entity`, for a whole graph."""
    old: MemoryId | None = await tx.fetchval(SQL.set_for_graph, graph=graph, summary=summary)
    return old


async def current(
    tx: Tx, graphs: Graphs, entities: Sequence[bytes], now: datetime
) -> list[GraphSummary]:
    """The summaries of the reader's own graphs, then of the entities in them. All are private."""
    rows = await tx.fetch(SQL.summaries, graphs=graphs.own, entities=list(entities), now=now)
    return [GraphSummary(*row) for row in rows]


async def last_dream(tx: Tx, graphs: Graphs) -> datetime | None:
    """When the last dreaming pass ran."""
    at: datetime | None = await tx.fetchval(SQL.last_dream, graphs=graphs.own)
    return at


async def mentioning(
    tx: Tx, graphs: Graphs, entity_id: bytes, now: datetime, limit: int
) -> list[Memory]:
    """Current memories that name an entity, other than claims and summaries."""
    rows = await tx.fetch(
        SQL.mentioning, entity=entity_id, foreign=graphs.foreign, now=now, limit=limit
    )
    return [*map(from_row, rows)]


async def sessions_about(
    tx: Tx, agent: AgentProfile, entity: Entity, key: str | None, since: datetime | None, limit: int
) -> list[Session]:
    """The agent's sessions with this user that are about an entity, the most recent first."""
    rows = await tx.fetch(
        SQL.sessions_about,
        agent_id=agent.id,
        project_id=agent.project_id,
        user_id=agent.user_id,
        entity=entity.id,
        terms=all_of(entity.name),
        key=key,
        since=since,
        limit=limit,
    )
    return [Session(**dict(row)) for row in rows]

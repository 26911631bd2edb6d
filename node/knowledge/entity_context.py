"""What surrounds an entity besides its claims: its summary, sessions about it, and other texts."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from typing import Final

import msgspec

from node.sessions.summaries import Summary, summaries
from storage.model import AgentProfile, Memory
from storage.postgres.pool import Tx
from storage.rows.knowledge import graph_summaries
from storage.rows.knowledge.entities import Entity
from storage.rows.knowledge.graphs import Graphs
from storage.rows.memory.sessions import Session

MAX_SESSIONS: Final = 5
MAX_MEMORIES: Final = 20


class EntityContext(msgspec.Struct, frozen=True):
    """The texts about an entity that fit a budget."""

    summary: str | None = None
    sessions: Sequence[tuple[Session, Summary]] = ()
    memories: Sequence[Memory] = ()


async def summarised_sessions(
    tx: Tx,
    agent: AgentProfile,
    entity: Entity,
    now: datetime,
    limit: int,
    key: str | None = None,
    since: datetime | None = None,
) -> list[tuple[Session, Summary]]:
    """The latest sessions about an entity, each with its best summary."""
    found = await graph_summaries.sessions_about(tx, agent, entity, key, since, limit)
    known = await summaries(tx, [each.id for each in found], now) if found else {}
    return [(each, known[each.id][0]) for each in found if known.get(each.id)]


async def context_of(
    tx: Tx, readable: Graphs, agent: AgentProfile, entity: Entity, now: datetime, room: int
) -> EntityContext:
    """Whole texts of up to `room` characters in all: the summary, then sessions, then memories."""

    def fits(text: str) -> bool:
        nonlocal room
        if len(text) > room:
            return False
        room -= len(text)
        return True

    stored = await graph_summaries.current(tx, readable, [entity.id], now)
    summary = next((each.content for each in stored if each.entity_id and fits(each.content)), None)
    about = await summarised_sessions(tx, agent, entity, now, MAX_SESSIONS)
    about = [(session, text) for session, text in about if fits(text.text)]
    texts = await graph_summaries.mentioning(tx, readable, entity.id, now, MAX_MEMORIES)
    return EntityContext(summary, about, [each for each in texts if fits(each.content)])

"""What sessions say about entities: their summaries, and how useful each entity was to them."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import timedelta
from statistics import fmean
from typing import Annotated, Final, Literal

from node.access.tokens import Permission
from node.api.inputs import Label, Timestamp, clamped
from node.api.operation import Call, operation
from node.api.results import CamelResult
from node.api.route import Route
from node.knowledge import navigation
from node.knowledge.entity_context import summarised_sessions
from node.knowledge.feedback import Trend, trend
from node.knowledge.operations.entities import (
    GRAPH_READ,
    EntityInput,
    GraphInput,
    Limit,
    read_graph,
)
from node.knowledge.operations.results import SessionDigest, session_digest
from storage.content import normal_label
from storage.errors import InvalidInput, NotFound
from storage.model import id_text
from storage.postgres.pool import Tx
from storage.rows.knowledge import feedback
from storage.rows.knowledge.graphs import Graphs

RANGES: Final = {"last_week": timedelta(days=7), "last_month": timedelta(days=30)}


@dataclass(slots=True, kw_only=True)
class HealthInput(GraphInput):
    """Entities with at least `min_comparisons` since a time."""

    since: Timestamp = None
    min_comparisons: Annotated[int, clamped(3, 1, feedback.KEPT)] = 3
    limit: Limit = 50


@dataclass(slots=True, kw_only=True)
class EntitySessionsInput(EntityInput):
    """The sessions about an entity: one `session`, or those active in `time_range` or `since`."""

    session: Label | None = None
    time_range: Literal["last_week", "last_month"] | None = None
    since: Timestamp = None
    max_results: Annotated[int, clamped(10, 1, 50)] = 10


class EntityHealth(CamelResult):
    """A session is a win if a prompt matched a memory about the entity that a context contained.

    Its margin is the share of those memories that were matched, less the share that were not.
    """

    entity_id: str
    entity_name: str
    comparison_count: int
    win_rate: float
    avg_margin: float
    trend: Trend


class HealthList(CamelResult):
    """Entities by ascending win rate."""

    items: list[EntityHealth]
    limit: int


class EntitySessions(CamelResult):
    """Summaries of sessions, the most recent first; none for an unknown entity."""

    entity_name: str
    summaries: list[SessionDigest]
    total: int


@operation(Permission.RECALL, Route("GET", "/api/knowledge/entities/health"), **GRAPH_READ)
async def entity_health(call: Call, given: HealthInput) -> HealthList:
    """How often what contexts said about each entity was what the prompts asked for."""
    found = await read_graph(
        call, given, feedback.comparisons, given.since, given.min_comparisons, given.limit
    )
    items = [
        EntityHealth(
            entity_id=id_text(each.entity_id),
            entity_name=each.name,
            comparison_count=len(each.wins),
            win_rate=round(fmean(each.wins), 3),
            avg_margin=round(each.margin, 3),
            trend=trend(each.wins),
        )
        for each in found
    ]
    return HealthList(items, given.limit)


@operation(Permission.RECALL, Route("POST", "/api/knowledge/expand/session"), **GRAPH_READ)
async def expand_sessions(call: Call, given: EntitySessionsInput) -> EntitySessions:
    """The summaries of the sessions that were about an entity."""
    if given.time_range and given.since:
        raise InvalidInput("time_range and since cannot be combined")
    agent = call.viewer(given.agent_id)
    now = call.services.index.now()
    since = now - RANGES[given.time_range] if given.time_range else given.since
    key = None if given.session is None else normal_label(given.session, "session")

    async def find(tx: Tx, readable: Graphs) -> EntitySessions:
        try:
            entity = await navigation.resolve(tx, readable, given.entity)
        except NotFound:
            return EntitySessions(given.entity, [], 0)
        found = await summarised_sessions(tx, agent, entity, now, given.max_results, key, since)
        return EntitySessions(entity.name, [session_digest(*each) for each in found], len(found))

    return await read_graph(call, given, find)

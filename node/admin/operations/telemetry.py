"""The node's measurements since startup, and the recall log.

The data stays on this node. Reading it needs a node-wide credential.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Annotated

import msgspec
from msgspec import UNSET

from node.access.tokens import Permission
from node.api.inputs import AllUsers, Flag, Input, Name, Nothing, Timestamp, User, clamped
from node.api.operation import Call, operation
from node.api.results import CamelResult, JsonObject, Omittable, Result, Time, UsedLimit
from node.api.route import Route
from node.memory.maps.maker import labels_of
from node.telemetry.logs import RECENT
from storage.model import MemoryId, id_text, iso_time
from storage.rows.maintenance import logged_recalls
from storage.rows.maintenance.logged_recalls import StoredRecall
from storage.rows.memory.memory_lists import MapLabel


@dataclass(slots=True, kw_only=True)
class RecentInput(Input):
    """The number of log lines."""

    limit: Annotated[int, clamped(50, 1, 500)] = 50


@dataclass(slots=True, kw_only=True)
class RecallLogInput(Input):
    """A page of logged recalls, of one agent or all; with `no_hits`, those that found nothing."""

    agent_id: Name | None = None
    user_id: User = None
    all_users: AllUsers = False
    no_hits: Flag = False
    since: Timestamp = None
    limit: Annotated[int, clamped(100, 1, 500)] = 100
    offset: Annotated[int, clamped(0, 0, 1_000_000)] = 0


class RouteUsage(CamelResult):
    """The requests to one route."""

    count: int = 0
    errors: int = 0
    total_latency_ms: float = 0


class Usage(Result):
    """Requests since the start, by method and path."""

    endpoints: dict[str, RouteUsage]


class Latency(Result):
    """Durations of an operation's last calls, in milliseconds."""

    count: int
    mean: float
    p50: float
    p95: float
    p99: float


class LogLine(Result):
    """A line of the node's log."""

    timestamp: Time
    level: str
    category: str
    message: str
    data: Omittable[JsonObject] = UNSET
    error: Omittable[JsonObject] = UNSET


class RecentErrors(Result):
    """Warnings and errors, newest first."""

    errors: list[LogLine]
    limit: UsedLimit = UNSET


class LoggedHit(Result):
    """A hit of a logged recall; one that is deleted, or hidden from the agent, has no content."""

    rank: int
    id: str
    score: float
    content: str | None


class LoggedRecall(CamelResult):
    """A recall and its hits."""

    id: int
    agent: str
    query: str
    duration_ms: float
    created_at: Time
    results: list[LoggedHit]


class RecallLogPage(Result):
    """A page of the recall log."""

    enabled: bool
    items: list[LoggedRecall]
    limit: int
    offset: int


@operation(Permission.ANALYTICS, Route("GET", "/api/telemetry/usage"))
async def usage(call: Call, given: Nothing) -> Usage:
    """Requests, errors and total duration of each route since the start."""
    http = call.services.metrics.http
    found: dict[str, RouteUsage] = {}
    for metric in (*http.requests_total.collect(), *http.seconds.collect()):
        for sample in metric.samples:
            if sample.name.endswith(("_created", "_bucket", "_count")):
                continue
            route = f"{sample.labels['method']} {sample.labels['route']}"
            one = found.setdefault(route, RouteUsage())
            if sample.name.endswith("_sum"):
                one.total_latency_ms = round(sample.value * 1000, 3)
                continue
            one.count += int(sample.value)
            if sample.labels["status"] >= "400":
                one.errors += int(sample.value)
    return Usage(found)


@operation(Permission.ANALYTICS, Route("GET", "/api/telemetry/latency"))
async def latency(call: Call, given: Nothing) -> dict[str, Latency]:
    """Durations of the last 1,000 calls of each operation on memories."""
    return {
        name: Latency(each.count, each.mean, each.p50, each.p95, each.p99)
        for name, each in call.services.call_clock.times().items()
    }


@operation(Permission.ANALYTICS, Route("GET", "/api/telemetry/errors"))
async def recent_errors(call: Call, given: RecentInput) -> RecentErrors:
    """The last warnings and errors of the log, newest first."""
    return RecentErrors(msgspec.convert(RECENT.lines(given.limit), list[LogLine]), given.limit)


@operation(Permission.ANALYTICS, Route("GET", "/api/telemetry/memory-search"))
async def recall_log(call: Call, given: RecallLogInput) -> RecallLogPage:
    """Logged recalls and their hits, if the recall log is enabled."""
    services = call.services
    agent = None if given.agent_id is None else call.agent(given.agent_id)
    found: list[StoredRecall] = await services.db.read(
        logged_recalls.page,
        agent_id=None if agent is None else agent.id,
        without_hits=given.no_hits,
        since=given.since,
        limit=given.limit,
        offset=given.offset,
        users=call.users,
    )
    labels: dict[MemoryId, MapLabel] = {}
    for agent_id in {each.agent_id for each in found}:
        if (viewer := services.agents.get(agent_id)) is not None:
            ids = {one for each in found if each.agent_id == agent_id for one in each.memory_ids}
            labels |= await labels_of(
                services.index, replace(viewer, users=call.users), sorted(ids)
            )
    items = [_logged(call, each, labels) for each in found]
    return RecallLogPage(services.recall_log.is_on(), items, given.limit, given.offset)


def _logged(call: Call, found: StoredRecall, labels: Mapping[MemoryId, MapLabel]) -> LoggedRecall:
    hits = zip(found.memory_ids, found.scores, strict=True)
    return LoggedRecall(
        id=found.id,
        agent=call.services.agents.label(found.agent_id),
        query=found.query,
        duration_ms=round(found.duration_ms, 3),
        created_at=iso_time(found.created_at),
        results=[
            LoggedHit(
                rank, id_text(one), round(score, 6), labels[one].content if one in labels else None
            )
            for rank, (one, score) in enumerate(hits, 1)
        ],
    )

"""The node's measurements since startup, and the recall log.

The data stays on this node. Reading it needs a node-wide credential.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Annotated, Any, Final

import msgspec

from node.access.tokens import Permission
from node.operations.inputs import Flag, Input, Name, Nothing, Timestamp, clamped
from node.operations.operation import Call, Operation
from node.projection.make_maps import labels_of
from node.telemetry.call_times import CallTimes, call_times
from node.telemetry.logs import RECENT
from storage.model import MemoryId
from storage.rows.maintenance import logged_recalls
from storage.rows.maintenance.logged_recalls import StoredRecall
from storage.rows.memory_lists import MapLabel


@dataclass(slots=True, kw_only=True)
class RecentInput(Input):
    """The number of log lines."""

    limit: Annotated[int, clamped(50, 1, 500)] = 50


@dataclass(slots=True, kw_only=True)
class RecallLogInput(Input):
    """A page of logged recalls, of one agent or all; with `no_hits`, those that found nothing."""

    agent_id: Name | None = None
    no_hits: Flag = False
    since: Timestamp = None
    limit: Annotated[int, clamped(100, 1, 500)] = 100
    offset: Annotated[int, clamped(0, 0, 1_000_000)] = 0


class RecallPage(msgspec.Struct, frozen=True):
    """Logged recalls, with labels (previews) for the hits that their agents may still read."""

    enabled: bool
    recalls: Sequence[StoredRecall]
    labels: Mapping[MemoryId, MapLabel]


async def usage(call: Call, given: Nothing) -> dict[str, dict[str, float]]:
    """Requests, errors and total duration of each route since the start."""
    http = call.services.metrics.http
    found: dict[str, dict[str, float]] = {}
    for metric in (*http.requests_total.collect(), *http.seconds.collect()):
        for sample in metric.samples:
            if sample.name.endswith(("_created", "_bucket", "_count")):
                continue
            route = f"{sample.labels['method']} {sample.labels['route']}"
            one = found.setdefault(route, {"count": 0, "errors": 0, "totalLatencyMs": 0})
            if sample.name.endswith("_sum"):
                one["totalLatencyMs"] = round(sample.value * 1000, 3)
                continue
            one["count"] += int(sample.value)
            if sample.labels["status"] >= "400":
                one["errors"] += int(sample.value)
    return found


async def latency(call: Call, given: Nothing) -> dict[str, CallTimes]:
    """Durations of the last 1,000 calls of each operation on memories."""
    return call_times(call.services.call_durations)


async def recent_errors(call: Call, given: RecentInput) -> list[dict[str, Any]]:
    """The last warnings and errors of the log, newest first."""
    return RECENT.lines(given.limit)


async def recall_log(call: Call, given: RecallLogInput) -> RecallPage:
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
    )
    labels: dict[MemoryId, MapLabel] = {}
    for agent_id in {each.agent_id for each in found}:
        if (reader := services.agents.get(agent_id)) is not None:
            ids = {one for each in found if each.agent_id == agent_id for one in each.memory_ids}
            labels |= await labels_of(services.memory, reader, sorted(ids))
    return RecallPage(services.recall_log.is_on(), found, labels)


USAGE: Final = Operation("usage", Permission.ANALYTICS, Nothing, usage)
LATENCY: Final = Operation("latency", Permission.ANALYTICS, Nothing, latency)
RECENT_ERRORS: Final = Operation("recent_errors", Permission.ANALYTICS, RecentInput, recent_errors)
RECALL_LOG: Final = Operation("recall_log", Permission.ANALYTICS, RecallLogInput, recall_log)

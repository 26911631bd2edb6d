"""Maps: 2D or 3D projections of memory vectors, for visualisation."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Annotated, Literal

from msgspec import UNSET
from pydantic import BeforeValidator, Field

from node.access.tokens import Permission
from node.api.inputs import (
    Flag,
    Fraction,
    IncludeGeneral,
    Name,
    StorableText,
    User,
    clamped,
)
from node.api.operation import Call, operation, project_label
from node.api.results import CamelResult, Omittable, Result, Time
from node.api.route import Reply, Route
from node.memory.maps.maker import labels_of
from node.search.operations.recall import OwnFilters, resolve_filters
from storage.filters import NO_FILTERS
from storage.model import id_text, iso_time
from storage.rows.memory import memory_lists
from storage.rows.memory.memory_lists import MapLabel


def _read_dimensions(value: object) -> object:
    return {"2": 2, "3": 3}.get(value, value) if isinstance(value, str) else value


@dataclass(slots=True, kw_only=True)
class MapInput(OwnFilters):
    """A page of a map in two or three dimensions.

    Filters select points without changing their coordinates. `q` matches text in any field,
    ignoring case. With `others` the map also includes readable memories of other agents.
    """

    agent_id: Name | None = None
    user_id: User = None
    include_general: IncludeGeneral = True
    dimensions: Annotated[Literal[2, 3], BeforeValidator(_read_dimensions)] = 2
    others: Flag = False
    q: Annotated[StorableText, Field(max_length=256)] = ""
    importance_max: Fraction = None
    limit: Annotated[int, clamped(5_000, 1, 5_000)] = 5_000
    offset: Annotated[int, clamped(0, 0, 100_000)] = 0


class MapPoint(CamelResult):
    """A memory on a map; `content` is the start of its text."""

    id: str
    content: str
    agent: str | None
    project: str | None
    who: str | None
    importance: float
    type: str
    tags: list[str]
    pinned: bool
    source_type: str | None
    source_id: str | None
    created_at: Time
    x: float
    y: float
    z: Omittable[float] = UNSET


class MapPending(Result):
    """The map is being computed; ask again."""

    status: Literal["computing"]
    dimensions: int


class MapPage(CamelResult):
    """Points of a map, and `edges` between nearest neighbours as indexes into `nodes`.

    Without a filter, `total` includes the memories that are too old to be on the map.
    """

    status: Literal["ready"]
    dimensions: int
    method: str
    cached_at: Time
    count: int
    total: int
    limit: int
    offset: int
    has_more: bool
    nodes: list[MapPoint]
    edges: list[tuple[int, int]]


@operation(
    Permission.RECALL,
    Route("GET", "/api/embeddings/projection", (200, 202)),
    rate="recall",
    reach="within",
    place="active",
)
async def map_memories(call: Call, given: MapInput) -> Reply[MapPage | MapPending]:
    """The memories of an agent as points, similar ones close together; poll until computed."""
    agent = call.agent(given.agent_id)
    filters = resolve_filters(call, agent, given)
    made = call.services.workers.maps.find(
        agent, given.dimensions, first_page=not given.offset, others=given.others
    )
    if made is None:
        return Reply(MapPending("computing", given.dimensions), 202, {"Retry-After": "1"})
    numbers: Sequence[int] = range(len(made.ids))
    total = made.total
    if filters != NO_FILTERS or given.q or given.importance_max is not None:
        context = call.services.index
        matching = await context.db.read(
            memory_lists.map_matches,
            made.ids,
            context.agents.viewer(agent),
            context.now(),
            filters,
            given.q,
            given.importance_max,
        )
        numbers = [number for number in numbers if made.ids[number] in matching]
        total = len(numbers)
    end = given.offset + given.limit
    shown = numbers[given.offset : end]
    labels = await labels_of(call.services.index, agent, [made.ids[each] for each in shown])
    # A memory without a label was deleted or has expired since the map was computed.
    present = [number for number in shown if made.ids[number] in labels]
    places = made.coordinates[present].astype(float).round(3).tolist()
    index = {number: position for position, number in enumerate(present)}
    return Reply(
        MapPage(
            status="ready",
            dimensions=given.dimensions,
            method=made.method,
            cached_at=iso_time(made.read_at),
            count=len(present),
            total=total,
            limit=given.limit,
            offset=given.offset,
            has_more=end < len(numbers),
            nodes=[
                _point(call, labels[made.ids[number]], place)
                for number, place in zip(present, places, strict=True)
            ],
            edges=[
                (index[one], index[other])
                for one, other in made.edges.tolist()
                if one in index and other in index
            ],
        )
    )


def _point(call: Call, label: MapLabel, place: list[float]) -> MapPoint:
    return MapPoint(
        id=id_text(label.id),
        content=label.content,
        agent=call.services.agents.display_name(label.agent_id),
        project=project_label(call.services, label.project_id),
        who=label.who,
        importance=round(label.importance, 6),
        type=label.type,
        tags=list(label.tags),
        pinned=label.pinned,
        source_type=label.source_type,
        source_id=label.source_id,
        created_at=iso_time(label.created_at),
        **dict(zip("xyz", place, strict=False)),
    )

"""Reports on a knowledge graph as a whole: size, hygiene, communities, the last traversal."""

from __future__ import annotations

from dataclasses import dataclass

from msgspec import structs

from node.access.tokens import Permission
from node.api.operation import Call, operation
from node.api.results import CamelResult, Result, Time
from node.api.route import Route
from node.knowledge import community_detection, navigation
from node.knowledge.constellation import RECENT
from node.knowledge.operations.entities import GRAPH_READ, GraphInput, Limit, Offset, read_graph
from node.knowledge.operations.results import EntityInfo, OffsetPage, entity_info, from_row
from storage.model import id_text, iso_time
from storage.rows.knowledge import feedback, outlines
from storage.rows.knowledge.communities import Community


@dataclass(slots=True, kw_only=True)
class HygieneInput(GraphInput):
    """The number of findings of each kind."""

    limit: Limit = 50


@dataclass(slots=True, kw_only=True)
class CommunityListInput(GraphInput):
    """A page of communities."""

    limit: Limit = 50
    offset: Offset = 0


class GraphStats(CamelResult):
    """The size of a graph. Coverage is the share of the memories that mention an entity which are
    a claim or its source. Feedback counts the aspects that sessions confirmed in 7 days."""

    entity_count: int
    aspect_count: int
    attribute_count: int
    constraint_count: int
    dependency_count: int
    pending_proposal_count: int
    unassigned_memory_count: int
    coverage_percent: float
    average_aspect_weight: float
    feedback_updated_aspect_count: int
    max_weight_aspect_count: int
    min_weight_aspect_count: int


class SuspiciousEntity(EntityInfo):
    """An entity that is empty or badly named."""

    reason: str


class DuplicateName(CamelResult):
    """Entities with the same name."""

    canonical_name: str
    count: int
    ids: list[str]
    types: list[str]


class GraphHygiene(CamelResult):
    """Entities that may need cleaning up."""

    suspicious_entities: list[SuspiciousEntity]
    duplicate_entities: list[DuplicateName]
    limit: int


class FocalEntity(CamelResult):
    """An entity at which a traversal began, and why."""

    id: str
    name: str
    source: str


class WalkInfo(CamelResult):
    """A traversal of the graph; `source` is what chose its start besides pinned entities."""

    at: Time
    source: str | None
    focal_entities: list[FocalEntity]
    traversed_entities: int
    memory_count: int
    constraint_count: int
    complete: bool
    timed_out: bool


class LastWalk(CamelResult):
    """The traversal of the last recall; null before the first one."""

    status: WalkInfo | None


class CommunityInfo(Result):
    """Linked entities; `cohesion` is the share of their link strength that stays inside."""

    id: str
    name: str
    summary: str
    cohesion: float
    member_count: int
    created_at: Time
    updated_at: Time


class CommunityPage(OffsetPage):
    """A page of communities."""

    items: list[CommunityInfo]
    count: int


@operation(Permission.RECALL, Route("GET", "/api/knowledge/stats"), **GRAPH_READ)
async def graph_totals(call: Call, given: GraphInput) -> GraphStats:
    """The size of an agent's knowledge graph."""
    found = await read_graph(call, given, outlines.totals)
    bounds = call.services.reloader.current.knowledge.feedback.bounds
    since = call.services.index.now() - RECENT
    weights = await read_graph(call, given, feedback.weights, since, bounds)
    return GraphStats(
        entity_count=found.entities,
        aspect_count=found.aspects,
        attribute_count=found.attributes,
        constraint_count=found.constraints,
        dependency_count=found.links,
        pending_proposal_count=found.pending,
        unassigned_memory_count=found.texts - found.used,
        coverage_percent=round(100 * found.used / found.texts, 1) if found.texts else 0.0,
        average_aspect_weight=round(found.weight, 3),
        feedback_updated_aspect_count=weights.confirmed,
        max_weight_aspect_count=weights.at_ceiling,
        min_weight_aspect_count=weights.at_floor,
    )


@operation(Permission.RECALL, Route("GET", "/api/knowledge/hygiene"), **GRAPH_READ)
async def check_graph(call: Call, given: HygieneInput) -> GraphHygiene:
    """Doubtful and duplicate entities of the knowledge graph."""
    found = await read_graph(call, given, navigation.hygiene, given.limit)
    suspicious = [
        SuspiciousEntity(**structs.asdict(entity_info(each.entity)), reason=reason)
        for each, reason in found.suspicious
    ]
    duplicates = [
        DuplicateName(each.canonical_name, len(each.ids), [*map(id_text, each.ids)], [*each.types])
        for each in found.duplicates
    ]
    return GraphHygiene(suspicious, duplicates, given.limit)


@operation(
    Permission.RECALL,
    Route("GET", "/api/knowledge/traversal/status"),
    rate="recall",
    reach="within",
    reads_only=True,
    place="active",
)
async def last_walk(call: Call, given: GraphInput) -> LastWalk:
    """The knowledge graph traversal of the agent's last recall."""
    report = call.services.search.last_walks.get(call.viewer(given.agent_id).id)
    if report is None or report.user_id != call.user_id:
        return LastWalk(None)
    reasons = dict(report.begun_at)
    existing = await read_graph(call, given, outlines.summaries, [*reasons])
    return LastWalk(
        WalkInfo(
            at=iso_time(report.at),
            source=report.source,
            focal_entities=[
                FocalEntity(id_text(each.entity.id), each.entity.name, reasons[each.entity.id])
                for each in existing
            ],
            traversed_entities=report.entities,
            memory_count=report.claims,
            constraint_count=report.constraints,
            complete=report.is_complete,
            timed_out=report.timed_out,
        )
    )


@operation(Permission.RECALL, Route("GET", "/api/knowledge/communities"), **GRAPH_READ)
async def list_communities(call: Call, given: CommunityListInput) -> CommunityPage:
    """Groups of entities that are linked with each other, the largest first."""
    found = await community_detection.list_communities(
        call.services.index,
        call.viewer(given.agent_id),
        given.limit,
        given.offset,
        call.services.detections,
    )
    return CommunityPage(given.limit, given.offset, [*map(_community_info, found)], len(found))


def _community_info(found: Community) -> CommunityInfo:
    others = found.member_count - len(found.members)
    names = ", ".join(found.members) + (f" and {others} others" if others > 0 else "")
    types = ", ".join(found.link_types or ())
    return from_row(
        CommunityInfo,
        found,
        name=found.members[0],
        summary=f"{names} ({types})" if types else names,
        cohesion=round(found.cohesion, 3),
    )

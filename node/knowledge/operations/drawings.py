"""A knowledge graph for drawing: in detail (constellation) or in outline (network)."""

from __future__ import annotations

from collections import defaultdict
from dataclasses import dataclass
from typing import Annotated, Final, Literal

from node.access.tokens import Permission
from node.api.inputs import MAX_OFFSET, Id, Names, clamped, described
from node.api.operation import Call, operation
from node.api.results import CamelResult, Time
from node.api.route import Route
from node.knowledge.constellation import Constellation, SubgraphLimits, draw, read_network
from node.knowledge.operations.entities import GRAPH_READ, GraphInput
from node.knowledge.operations.results import from_row
from node.validation import not_allowed, one_of
from storage.model import id_text, iso_time
from storage.rows.knowledge.proposals import Proposal
from storage.text.entity_names import ENTITY_TYPES, canonical

PREVIEW: Final = 140
"""Maximum characters of a proposal's preview."""
_BY_ID: Final = ("entity_id", "target_entity_id", "target_id")
_BY_NAME: Final = ("entity", "target_entity", "name", "target")
_PREVIEW_KEYS: Final = ("value", "content", "name", "target", "reason")


@dataclass(slots=True, kw_only=True)
class ConstellationInput(GraphInput):
    """How much of a graph is drawn; `types` and `min_mentions` choose the entities, or `entity`."""

    limit: Annotated[int, clamped(150, 1, 1_000)] = 150
    max_aspects_per_entity: Annotated[int, clamped(6, 1, 25)] = 6
    max_attributes_per_aspect: Annotated[int, clamped(4, 1, 250)] = 4
    dependency_limit: Annotated[int, clamped(500, 1, 2_000)] = 500  # most links
    types: Annotated[Names, described(items={"type": "string", "enum": [*ENTITY_TYPES]})] = ()
    min_mentions: Annotated[int, clamped(0, 0, MAX_OFFSET)] = 0
    entity: Id | None = None


@dataclass(slots=True, kw_only=True)
class NetworkInput(GraphInput):
    """How much of a graph is drawn as points and lines."""

    limit: Annotated[int, clamped(10_000, 1, 10_000)] = 10_000
    link_limit: Annotated[int, clamped(20_000, 1, 20_000)] = 20_000


class SketchedClaim(CamelResult):
    """A current value of a claim."""

    id: str
    memory_id: str
    content: str
    kind: str
    importance: float
    version: int
    version_root_id: str
    previous_attribute_id: str | None
    group_key: str
    claim_key: str
    source_kind: str | None
    source_path: str | None
    proposal_id: str
    proposal_evidence_count: int


class SketchedAspect(CamelResult):
    """An aspect with some of its claims."""

    id: str
    name: str
    weight: float
    proposal_id: str
    attributes: list[SketchedClaim]


class NetworkNode(CamelResult):
    """An entity, and the agent whose graph it is in."""

    id: str
    agent: str
    name: str
    entity_type: str
    mentions: int


class SketchedEntity(NetworkNode):
    """An entity with some of its aspects."""

    pinned: bool
    proposal_id: str
    aspects: list[SketchedAspect]


class SketchedLink(CamelResult):
    """A link between two of the entities."""

    id: str
    source_entity_id: str
    target_entity_id: str
    dependency_type: str
    strength: float
    proposal_id: str
    proposal_evidence_count: int


class SketchedProposal(CamelResult):
    """A pending proposal, with its target if that is among the entities."""

    id: str
    operation: str
    confidence: float
    rationale: str
    evidence_count: int
    source_kind: str | None
    source_path: str | None
    target_entity_id: str | None
    target_entity_name: str | None
    target_aspect_name: str | None
    preview: str


class SketchedAssertion(CamelResult):
    """What a speaker said about one of the entities."""

    id: str
    subject_entity_id: str
    predicate: str
    content: str
    speaker: str | None
    evidence_count: int
    claim_attribute_id: str | None


class SketchedSummary(CamelResult):
    """The summary of one of the entities, or that of the last dreaming pass."""

    id: str
    kind: Literal["entity", "dreaming"]
    entity_id: str | None
    content: str
    created_at: Time


class DreamState(CamelResult):
    """When the language model last went over the graph."""

    last_pass_at: Time | None


class ProposalTotals(CamelResult):
    """Proposals by status."""

    pending: int
    applied_recent: int
    failed_recent: int


class SketchMetadata(CamelResult):
    """Counts for the whole graph."""

    proposals: ProposalTotals
    dreaming: DreamState


class GraphSketch(CamelResult):
    """Entities with their aspects and claims, their links, and pending proposals."""

    entities: list[SketchedEntity]
    dependencies: list[SketchedLink]
    proposals: list[SketchedProposal]
    assertions: list[SketchedAssertion]
    summaries: list[SketchedSummary]
    metadata: SketchMetadata
    limit: int


class GraphNetwork(CamelResult):
    """Entities, and links as `[source, target, type, strength]` with entity indexes as ends."""

    entities: list[NetworkNode]
    links: list[tuple[int, int, str, float]]
    limit: int
    link_limit: int


@operation(Permission.RECALL, Route("GET", "/api/knowledge/constellation"), **GRAPH_READ)
async def draw_graph(call: Call, given: ConstellationInput) -> GraphSketch:
    """The knowledge graph for a drawing, with the graphs that other agents share."""
    for name in given.types:
        if name not in (*ENTITY_TYPES, *call.services.writing.settings.entity_types):
            raise not_allowed("types", one_of(ENTITY_TYPES), name)
    limits = SubgraphLimits(
        entities=given.limit,
        aspects=given.max_aspects_per_entity,
        claims=given.max_attributes_per_aspect,
        links=given.dependency_limit,
        types=given.types,
        min_mentions=given.min_mentions,
        entity=given.entity,
    )
    agent = call.viewer(given.agent_id)
    is_operator = call.credential.bound is None
    found = await draw(call.services.index, agent, limits, is_operator=is_operator)
    names = {id_text(each.id): each.name for each in found.entities}
    ids = {each.canonical_name: id_text(each.id) for each in reversed(found.entities)}
    counts = found.counts
    return GraphSketch(
        entities=_entities(call, found),
        dependencies=[
            from_row(SketchedLink, each, proposal_evidence_count=each.evidence)
            for each in found.links
        ],
        proposals=[_proposal(each, ids, names) for each in found.proposals],
        assertions=[
            from_row(
                SketchedAssertion,
                each,
                subject_entity_id=id_text(each.entity_id),
                evidence_count=each.evidence,
                claim_attribute_id=each.claim_id and id_text(each.claim_id),
            )
            for each in found.assertions
        ],
        summaries=[
            from_row(SketchedSummary, each, kind="entity" if each.entity_id else "dreaming")
            for each in found.summaries
        ],
        metadata=SketchMetadata(
            ProposalTotals(counts.pending, counts.applied, counts.failed),
            DreamState(iso_time(found.dreamed_at)),
        ),
        limit=given.limit,
    )


def _entities(call: Call, found: Constellation) -> list[SketchedEntity]:
    claims = defaultdict(list)
    aspects = defaultdict(list)
    for claim in found.claims:
        claims[claim.aspect_id].append(
            from_row(
                SketchedClaim,
                claim,
                memory_id=id_text(claim.id),
                proposal_evidence_count=claim.evidence,
            )
        )
    for one in found.aspects:
        aspects[one.entity_id].append(from_row(SketchedAspect, one, attributes=claims[one.id]))
    return [
        from_row(
            SketchedEntity,
            each,
            agent=call.services.agents.label(each.agent_id),
            pinned=each.pinned_at is not None,
            aspects=aspects[each.id],
        )
        for each in found.entities
    ]


def _proposal(given: Proposal, ids: dict[str, str], names: dict[str, str]) -> SketchedProposal:
    payload = {key: value for key, value in given.payload.items() if isinstance(value, str)}
    target = next((payload[key] for key in _BY_ID if payload.get(key) in names), None)
    if target is None:
        named = (ids.get(canonical(payload[key])) for key in _BY_NAME if key in payload)
        target = next((each for each in named if each is not None), None)
    said = next((payload[key] for key in _PREVIEW_KEYS if payload.get(key)), "")
    return from_row(
        SketchedProposal,
        given,
        evidence_count=len(given.evidence),
        target_entity_id=target,
        target_entity_name=names.get(target or ""),
        target_aspect_name=payload.get("aspect"),
        preview=said if len(said) <= PREVIEW else f"{said[: PREVIEW - 3]}...",
    )


@operation(Permission.RECALL, Route("GET", "/api/knowledge/network"), **GRAPH_READ)
async def draw_network(call: Call, given: NetworkInput) -> GraphNetwork:
    """Thousands of entities and the links between them, without their claims."""
    found = await read_network(
        call.services.index,
        call.viewer(given.agent_id),
        given.limit,
        given.link_limit,
        is_operator=call.credential.bound is None,
    )
    label = call.services.agents.label
    entities = [
        NetworkNode(id_text(one.id), label(one.agent_id), one.name, one.entity_type, one.mentions)
        for one in found.entities
    ]
    return GraphNetwork(entities, [*found.links], given.limit, given.link_limit)

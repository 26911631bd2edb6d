"""Read the entities of a knowledge graph, with their outlines and links.

An entity has aspects (topics), which hold groups of claims: attributes (facts) and constraints
(rules).
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from typing import Annotated, Concatenate, Final, Literal, TypeAlias

from msgspec import structs
from pydantic import Field

from node.access.tokens import Permission
from node.api.inputs import (
    MAX_OFFSET,
    AsOf,
    Flag,
    Id,
    Input,
    Name,
    User,
    clamped,
    described,
)
from node.api.operation import Call, Options, R, operation
from node.api.results import CamelResult, JsonObject, Time
from node.api.route import Route
from node.knowledge import navigation
from node.knowledge.entity_changes import check_entity_type
from node.knowledge.entity_context import context_of
from node.knowledge.navigation import (
    Expansion,
    Outline,
)
from node.knowledge.operations.results import (
    ArchivableFields,
    AspectInfo,
    EntityInfo,
    EntityOverview,
    LinkInfo,
    OffsetPage,
    SessionDigest,
    archive_status,
    aspect_info,
    entity_info,
    entity_overview,
    from_row,
    session_digest,
)
from storage.model import id_text, iso_time
from storage.postgres.pool import Tx
from storage.rows.knowledge import outlines
from storage.rows.knowledge.graphs import Graphs
from storage.rows.knowledge.outlines import EntitySummary, SlotSummary
from storage.text.entity_names import ENTITY_TYPES, canonical

MAX_PINNED: Final = 200
GRAPH_READ: Final = Options(rate="recall", reach="within", reads_only=True, place="reader")
"""The options of an operation that reads the knowledge graph."""

Selector: TypeAlias = Annotated[str, Field(min_length=1, max_length=256, pattern=r"^[^\x00]*$")]
"""An id, a name or an alias of an entity."""
Limit: TypeAlias = Annotated[int, clamped(50, 1, 200)]
Offset: TypeAlias = Annotated[int, clamped(0, 0, MAX_OFFSET)]
Kind: TypeAlias = Literal["attribute", "constraint"]


@dataclass(slots=True, kw_only=True)
class GraphInput(Input):
    """The graph of an agent; None: that of the caller."""

    agent_id: Name | None = None
    user_id: User = None


@dataclass(slots=True, kw_only=True)
class EntityListInput(GraphInput):
    """A page of entities; `q` is a part of their names."""

    # The description lists the built-in types; those of `language_model.entity_types` work too.
    type: Annotated[str, described(enum=list(ENTITY_TYPES))] | None = None
    q: Selector | None = None
    pinned: Flag = False
    limit: Limit = 50
    offset: Offset = 0


@dataclass(slots=True, kw_only=True)
class EntityInput(GraphInput):
    """One entity."""

    entity: Selector


@dataclass(slots=True, kw_only=True)
class EntityAsOf(EntityInput):
    """One entity; `as_of` reads what was true at that time."""

    as_of: AsOf = None


@dataclass(slots=True, kw_only=True)
class OutlineInput(EntityAsOf):
    """An entity with its aspects and groups, or with one."""

    aspect: Selector | None = None
    group: Selector | None = None


@dataclass(slots=True, kw_only=True)
class AspectPath(EntityAsOf):
    """An aspect of an entity."""

    aspect: Selector


@dataclass(slots=True, kw_only=True)
class GroupPath(AspectPath):
    """A group of claims in an aspect; `general` is the default group."""

    group: Selector


@dataclass(slots=True, kw_only=True)
class TreeInput(OutlineInput):
    """How much of an entity is shown; `depth` 1 is its aspects, 2 their groups, 3 the claims."""

    depth: Annotated[int, clamped(3, 1, 3)] = 3
    max_aspects: Annotated[int, clamped(20, 1, 100)] = 20
    max_groups: Annotated[int, clamped(20, 1, 100)] = 20
    max_claims: Annotated[int, clamped(50, 1, 200)] = 50


@dataclass(slots=True, kw_only=True)
class LinkListInput(EntityAsOf):
    """The links of an entity."""

    direction: Literal["incoming", "outgoing", "both"] = "both"


@dataclass(slots=True, kw_only=True)
class LinkInput(GraphInput):
    """One link."""

    link: Id


@dataclass(slots=True, kw_only=True)
class ExpandInput(EntityAsOf):
    """An entity, or one aspect of it, in up to `max_tokens` tokens of 4 characters."""

    aspect: Selector | None = None
    max_tokens: Annotated[int, clamped(2_000, 1, 10_000)] = 2_000


class EntityPage(OffsetPage):
    """A page of entities."""

    items: list[EntityOverview]


class ClaimCounts(CamelResult):
    """Active values of claims, by kind."""

    attribute_count: int
    constraint_count: int


class ClaimLine(ClaimCounts):
    """A claim in an outline."""

    claim_key: str
    group_key: str
    active_count: int
    superseded_count: int
    latest_updated_at: Time
    preview: str | None


class GroupLine(ClaimCounts):
    """A group of claims in an outline."""

    group_key: str
    claim_count: int
    latest_updated_at: Time


class GroupBranch(GroupLine):
    """A group with its claims."""

    claims: list[ClaimLine]


class AspectLine(ClaimCounts):
    """An aspect in an outline."""

    aspect: AspectInfo


class AspectBranch(AspectLine):
    """An aspect with its groups."""

    group_count: int
    claim_count: int
    groups: list[GroupBranch]


class TreeLimits(CamelResult):
    """How much of an entity a tree shows."""

    depth: int
    max_aspects: int
    max_groups: int
    max_claims: int


class EntityTree(CamelResult):
    """An entity with its aspects, groups and claims; the counts ignore the limits."""

    entity: EntityInfo
    items: list[AspectBranch]
    limits: TreeLimits


class AspectList(CamelResult):
    """The aspects of an entity."""

    entity: EntityInfo
    items: list[AspectLine]


class GroupList(CamelResult):
    """The groups of an aspect."""

    entity: EntityInfo
    aspect: AspectInfo
    items: list[GroupLine]


class ClaimList(CamelResult):
    """The claims of a group."""

    entity: EntityInfo
    aspect: AspectInfo
    items: list[ClaimLine]


class ExpandedClaim(CamelResult):
    """A current value of a claim."""

    aspect: str
    group_key: str
    claim_key: str
    kind: str
    content: str | None
    importance: float
    confidence: float
    memory_id: str


class RelatedMemory(CamelResult):
    """A memory that names an entity."""

    id: str
    content: str


class ExpandedEntity(CamelResult):
    """An entity with its claims and links; `leftOut` counts the claims that did not fit.

    The rest of the budget goes to its summary, then to sessions and memories about it.
    """

    entity: EntityInfo
    claims: list[ExpandedClaim]
    dependencies: list[LinkInfo]
    left_out: int
    summary: str | None
    sessions: list[SessionDigest]
    memories: list[RelatedMemory]


class DirectedLink(LinkInfo):
    """A link as seen from one of its ends."""

    direction: Literal["incoming", "outgoing"]


class LinkList(CamelResult):
    """The links of an entity."""

    entity: EntityInfo
    items: list[DirectedLink]


class StoredLink(ArchivableFields):
    """A link between two entities."""

    source_entity_id: str
    target_entity_id: str
    dependency_type: str
    strength: float
    confidence: float
    reason: str | None
    aspect_id: str | None
    memory_id: str | None


class LinkChange(CamelResult):
    """A change of a link, with the evidence of the operation that made it."""

    event: str
    dependency_type: str
    source_entity_id: str
    target_entity_id: str
    reason: str | None
    previous_reason: str | None
    proposal_id: str
    created_at: Time
    evidence: list[JsonObject]


class LinkHistory(CamelResult):
    """A link with its changes."""

    dependency: StoredLink
    items: list[LinkChange]
    count: int


class AliasInfo(CamelResult):
    """Another name of an entity."""

    id: str
    alias: str
    proposal_id: str
    created_at: Time


class AliasList(CamelResult):
    """The aliases of an entity."""

    entity: EntityInfo
    items: list[AliasInfo]


async def read_graph[**P, R](
    call: Call,
    given: GraphInput,
    work: Callable[Concatenate[Tx, Graphs, P], Awaitable[R]],
    *args: P.args,
    **kwargs: P.kwargs,
) -> R:
    """The result of `work` on the graphs that the agent of the request may read."""
    agent = call.viewer(given.agent_id)
    return await navigation.read_graph(call.services.index, agent, work, *args, **kwargs)


def _entity_page(call: Call, given: EntityListInput, found: list[EntitySummary]) -> EntityPage:
    return EntityPage(given.limit, given.offset, [*map(entity_overview, found)])


@operation(
    Permission.RECALL, Route("GET", "/api/knowledge/entities"), view=_entity_page, **GRAPH_READ
)
async def list_entities(call: Call, given: EntityListInput) -> list[EntitySummary]:
    """List the entities of an agent's knowledge graph, pinned ones first."""
    if given.type is not None:
        check_entity_type(call.services.writing, given.type, "type")

    async def find(tx: Tx, readable: Graphs) -> list[EntitySummary]:
        ids = await outlines.ranked(
            tx,
            readable,
            types=() if given.type is None else [given.type],
            part=None if given.q is None else canonical(given.q),
            pinned=given.pinned,
            limit=given.limit,
            offset=given.offset,
        )
        return await outlines.summaries(tx, readable, ids)

    return await read_graph(call, given, find)


browse_entities: Final = list_entities.alias(
    "browse_entities",
    Route("GET", "/api/knowledge/navigation/entities"),
    "List entities, as the first step of navigation",
)


@operation(Permission.RECALL, Route("GET", "/api/knowledge/entities/pinned"), **GRAPH_READ)
async def list_pinned_entities(call: Call, given: GraphInput) -> EntityPage:
    """The pinned entities."""
    wanted = EntityListInput(agent_id=given.agent_id, pinned=True, limit=MAX_PINNED)
    return _entity_page(call, wanted, await list_entities.handler(call, wanted))


@operation(Permission.RECALL, Route("GET", "/api/knowledge/entities/{entity}"), **GRAPH_READ)
async def get_entity(call: Call, given: EntityInput) -> EntityOverview:
    """One entity with the numbers of its aspects, claims and links."""
    return entity_overview(await read_graph(call, given, navigation.summary, given.entity))


browse_entity: Final = get_entity.alias(
    "browse_entity",
    Route("GET", "/api/knowledge/navigation/entity"),
    "The entity with a name or an alias",
)


async def _outline(
    call: Call, given: EntityAsOf, aspect: str | None = None, group: str | None = None
) -> Outline:
    return await read_graph(
        call, given, navigation.outline, given.entity, aspect, group, given.as_of
    )


@operation(Permission.RECALL, Route("GET", "/api/knowledge/navigation/tree"), **GRAPH_READ)
async def outline_entity(call: Call, given: TreeInput) -> EntityTree:
    """The aspects, groups and claims of an entity."""
    found = await _outline(call, given, given.aspect, given.group)
    max_groups = given.max_groups if given.depth > 1 else 0
    max_claims = given.max_claims if given.depth > 2 else 0
    items = []
    for aspect, slots in found.aspects[: given.max_aspects]:
        groups = _by_group(slots)
        shown = [
            GroupBranch(
                **structs.asdict(_group_line(each)), claims=[*map(_claim_line, each[:max_claims])]
            )
            for each in groups[:max_groups]
        ]
        items.append(
            AspectBranch(*_counts(slots), aspect_info(aspect), len(groups), len(slots), shown)
        )
    return EntityTree(entity_info(found.entity), items, from_row(TreeLimits, given))


@operation(
    Permission.RECALL, Route("GET", "/api/knowledge/entities/{entity}/aspects"), **GRAPH_READ
)
async def list_aspects(call: Call, given: EntityAsOf) -> AspectList:
    """The aspects of an entity."""
    found = await _outline(call, given)
    items = [AspectLine(*_counts(slots), aspect_info(aspect)) for aspect, slots in found.aspects]
    return AspectList(entity_info(found.entity), items)


browse_aspects: Final = list_aspects.alias(
    "browse_aspects",
    Route("GET", "/api/knowledge/navigation/aspects"),
    "The aspects of the entity in the query string",
)


@operation(Permission.RECALL, Route("GET", "/api/knowledge/navigation/groups"), **GRAPH_READ)
async def browse_groups(call: Call, given: AspectPath) -> GroupList:
    """The groups of claims in an aspect."""
    found = await _outline(call, given, given.aspect)
    ((aspect, slots),) = found.aspects
    items = [*map(_group_line, _by_group(slots))]
    return GroupList(entity_info(found.entity), aspect_info(aspect), items)


@operation(Permission.RECALL, Route("GET", "/api/knowledge/navigation/claims"), **GRAPH_READ)
async def browse_claims(call: Call, given: GroupPath) -> ClaimList:
    """The claims of a group."""
    found = await _outline(call, given, given.aspect, given.group)
    ((aspect, slots),) = found.aspects
    return ClaimList(entity_info(found.entity), aspect_info(aspect), [*map(_claim_line, slots)])


def _counts(slots: Sequence[SlotSummary]) -> tuple[int, int]:
    return sum(each.attributes for each in slots), sum(each.constraints for each in slots)


def _by_group(slots: Sequence[SlotSummary]) -> list[list[SlotSummary]]:
    groups: dict[str, list[SlotSummary]] = {}
    for each in slots:
        groups.setdefault(each.group_key, []).append(each)
    return [*groups.values()]


def _claim_line(slot: SlotSummary) -> ClaimLine:
    return ClaimLine(
        attribute_count=slot.attributes,
        constraint_count=slot.constraints,
        claim_key=slot.claim_key,
        group_key=slot.group_key,
        active_count=slot.attributes + slot.constraints,
        superseded_count=slot.superseded,
        latest_updated_at=iso_time(slot.updated_at),
        preview=slot.preview,
    )


def _group_line(slots: Sequence[SlotSummary]) -> GroupLine:
    latest = max(each.updated_at for each in slots)
    return GroupLine(*_counts(slots), slots[0].group_key, len(slots), iso_time(latest))


def _expanded(call: Call, given: ExpandInput, found: Expansion) -> ExpandedEntity:
    return expanded_entity(found)


@operation(Permission.RECALL, Route("POST", "/api/knowledge/expand"), view=_expanded, **GRAPH_READ)
async def expand_entity(call: Call, given: ExpandInput) -> Expansion:
    """What is known about an entity, the most important first."""
    agent = call.viewer(given.agent_id)
    now = call.services.index.now()

    async def find(tx: Tx, readable: Graphs) -> Expansion:
        found = await navigation.expand(
            tx, readable, given.entity, given.aspect, given.max_tokens, given.as_of
        )
        if given.aspect is not None or given.as_of is not None:
            return found
        around = await context_of(tx, readable, agent, found.entity, now, found.room)
        return structs.replace(found, context=around)

    return await read_graph(call, given, find)


def expanded_entity(found: Expansion) -> ExpandedEntity:
    return ExpandedEntity(
        entity=entity_info(found.entity),
        claims=[
            from_row(ExpandedClaim, claim, aspect=aspect.name, memory_id=id_text(claim.id))
            for aspect, claim in found.claims
        ],
        dependencies=[from_row(LinkInfo, each) for each in found.links],
        left_out=found.left_out,
        summary=found.context.summary,
        sessions=[session_digest(*each) for each in found.context.sessions],
        memories=[from_row(RelatedMemory, each) for each in found.context.memories],
    )


@operation(
    Permission.RECALL, Route("GET", "/api/knowledge/entities/{entity}/dependencies"), **GRAPH_READ
)
async def list_links(call: Call, given: LinkListInput) -> LinkList:
    """The links of an entity, the strongest first."""
    entity, links = await read_graph(
        call,
        given,
        navigation.links,
        given.entity,
        incoming=given.direction != "outgoing",
        outgoing=given.direction != "incoming",
        as_of=given.as_of,
    )
    items = [
        from_row(
            DirectedLink,
            each,
            direction="outgoing" if each.source_entity_id == entity.id else "incoming",
        )
        for each in links
    ]
    return LinkList(entity_info(entity), items)


@operation(Permission.RECALL, Route("GET", "/api/ontology/links/{link}/evidence"), **GRAPH_READ)
async def get_link(call: Call, given: LinkInput) -> LinkHistory:
    """A link with its changes and their evidence."""
    found = await read_graph(call, given, navigation.link_record, given.link)
    items = []
    for event in found.events:
        made = found.proposals.get(event.proposal_id)
        items.append(from_row(LinkChange, event, evidence=[*made.evidence] if made else []))
    link = from_row(StoredLink, found.link, status=archive_status(found.link))
    return LinkHistory(link, items, len(items))


@operation(Permission.RECALL, Route("GET", "/api/ontology/entities/{entity}/aliases"), **GRAPH_READ)
async def list_aliases(call: Call, given: EntityInput) -> AliasList:
    """The other names of an entity."""
    entity, aliases = await read_graph(call, given, navigation.aliases, given.entity)
    return AliasList(entity_info(entity), [from_row(AliasInfo, each) for each in aliases])

"""Read the claims of a knowledge graph, their contradictions, and assertions about them."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Annotated, Final, Literal

from node.access.tokens import Permission
from node.api.inputs import Id, Name, SequenceNumber, clamped
from node.api.operation import Call, operation
from node.api.results import CamelResult, JsonObject
from node.api.route import Route
from node.knowledge import navigation
from node.knowledge.navigation import ClaimPage
from node.knowledge.operations.entities import (
    GRAPH_READ,
    EntityAsOf,
    GraphInput,
    Kind,
    Limit,
    Offset,
    Selector,
    read_graph,
)
from node.knowledge.operations.results import (
    AspectInfo,
    AssertionInfo,
    ClaimInfo,
    ClaimValue,
    ContradictionInfo,
    EntityInfo,
    OffsetPage,
    aspect_info,
    claim_info,
    contradiction_info,
    entity_info,
    from_row,
)
from storage.errors import NotFound
from storage.postgres.pool import Tx
from storage.rows.knowledge import assertions, claims
from storage.rows.knowledge.assertions import Assertion
from storage.rows.knowledge.graphs import Graphs

MAX_VERSIONS: Final = 200


@dataclass(slots=True, kw_only=True)
class ClaimListInput(EntityAsOf):
    """The values of an aspect, of a group, or of one claim."""

    aspect: Selector
    group: Selector | None = None
    claim: Selector | None = None
    kind: Kind | None = None
    status: Literal["active", "superseded", "deleted", "all"] = "active"
    version: SequenceNumber = None
    limit: Limit = 50
    offset: Offset = 0


@dataclass(slots=True, kw_only=True)
class ClaimInput(EntityAsOf):
    """One claim."""

    aspect: Selector
    group: Selector
    claim: Selector
    kind: Kind = "attribute"


@dataclass(slots=True, kw_only=True)
class VersionPath(ClaimInput):
    """One value of a claim."""

    version: SequenceNumber


@dataclass(slots=True, kw_only=True)
class EvidencePath(ClaimInput):
    """A page of the values of a claim."""

    status: Literal["active", "superseded", "deleted", "all"] = "all"
    limit: Annotated[int, clamped(20, 1, 200)] = 20
    offset: Offset = 0


@dataclass(slots=True, kw_only=True)
class ContradictionPath(GraphInput):
    """One contradiction."""

    contradiction: Id


@dataclass(slots=True, kw_only=True)
class AssertionPath(GraphInput):
    """One assertion."""

    assertion: Id


@dataclass(slots=True, kw_only=True)
class ContradictionListInput(GraphInput):
    """A page of contradictions, or one of them."""

    contradiction: Id | None = None
    status: Literal["active", "resolved", "all"] = "active"
    limit: Limit = 50
    offset: Offset = 0


@dataclass(slots=True, kw_only=True)
class AssertionListInput(GraphInput):
    """A page of assertions, also about one entity, or one of them."""

    assertion: Id | None = None
    entity: Selector | None = None
    predicate: Name | None = None
    speaker: Name | None = None
    status: Literal["active", "superseded", "archived", "all"] = "active"
    limit: Limit = 50
    offset: Offset = 0


class ValuePage(OffsetPage):
    """A page of the values of claims."""

    entity: EntityInfo
    aspect: AspectInfo
    items: list[ClaimInfo]


class ValueEvidence(CamelResult):
    """A value of a claim and its evidence."""

    attribute: ClaimValue
    evidence: list[JsonObject]
    evidence_count: int


class EvidencePage(OffsetPage):
    """A page of the values of a claim, with their evidence."""

    entity: EntityInfo
    aspect: AspectInfo
    items: list[ValueEvidence]
    count: int


class ClaimExplanation(CamelResult):
    """The values of a claim, newest first, with contradictions and assertions."""

    entity: EntityInfo
    aspect: AspectInfo
    versions: list[ClaimInfo]
    contradictions: list[ContradictionInfo]
    assertions: list[AssertionInfo]


class AssertionPage(OffsetPage):
    """A page of assertions."""

    items: list[AssertionInfo]


class ContradictionPage(OffsetPage):
    """A page of contradictions."""

    items: list[ContradictionInfo]


def _value_page(call: Call, given: ClaimListInput, found: ClaimPage) -> ValuePage:
    entity = entity_info(found.entity)
    aspect = aspect_info(found.aspect)
    return ValuePage(given.limit, given.offset, entity, aspect, _values(found))


@operation(
    Permission.RECALL,
    Route("GET", "/api/knowledge/entities/{entity}/aspects/{aspect}/attributes"),
    view=_value_page,
    **GRAPH_READ,
)
async def list_claims(call: Call, given: ClaimListInput) -> ClaimPage:
    """The values of a claim with their evidence, the newest first."""
    return await read_graph(
        call,
        given,
        navigation.claims,
        given.entity,
        given.aspect,
        group=given.group,
        claim=given.claim,
        kind=given.kind,
        status=None if given.status == "all" else given.status,
        version=given.version,
        as_of=given.as_of,
        limit=given.limit,
        offset=given.offset,
    )


browse_values: Final = list_claims.alias(
    "browse_values",
    Route("GET", "/api/knowledge/navigation/attributes"),
    "The values of the claims in the query string",
)


def _values(found: ClaimPage) -> list[ClaimInfo]:
    return [claim_info(each, found.proposals.get(each.proposal_id)) for each in found.claims]


def _all_values(given: ClaimInput) -> ClaimListInput:
    return ClaimListInput(
        entity=given.entity,
        aspect=given.aspect,
        group=given.group,
        claim=given.claim,
        kind=given.kind,
        as_of=given.as_of,
        agent_id=given.agent_id,
        status="all",
        limit=MAX_VERSIONS,
    )


@operation(Permission.RECALL, Route("GET", "/api/ontology/claims/versions"), **GRAPH_READ)
async def claim_versions(call: Call, given: ClaimInput) -> ValuePage:
    """All values of a claim with their evidence, the newest first."""
    wanted = _all_values(given)
    return _value_page(call, wanted, await list_claims.handler(call, wanted))


@operation(Permission.RECALL, Route("GET", "/api/ontology/claims/version"), **GRAPH_READ)
async def claim_version(call: Call, given: VersionPath) -> ClaimInfo:
    """One value of a claim by its number."""
    values = _values(
        await list_claims.handler(call, replace(_all_values(given), version=given.version))
    )
    if not values:
        raise NotFound("Claim version not found")
    return values[0]  # the newest, if a merge left several


@operation(Permission.RECALL, Route("GET", "/api/ontology/claims/evidence"), **GRAPH_READ)
async def claim_evidence(call: Call, given: EvidencePath) -> EvidencePage:
    """The evidence of each value of a claim."""
    wanted = replace(
        _all_values(given), status=given.status, limit=given.limit, offset=given.offset
    )
    found = _value_page(call, wanted, await list_claims.handler(call, wanted))
    if not found.items and not given.offset:
        raise NotFound("Claim path not found")
    items = [
        ValueEvidence(from_row(ClaimValue, each), each.evidence, len(each.evidence))
        for each in found.items
    ]
    return EvidencePage(found.limit, found.offset, found.entity, found.aspect, items, len(items))


@operation(Permission.RECALL, Route("GET", "/api/ontology/claims/explain"), **GRAPH_READ)
async def explain_claim(call: Call, given: ClaimInput) -> ClaimExplanation:
    """All that is known about a claim: values, evidence, contradictions, and assertions."""
    path = given.entity, given.aspect, given.group, given.claim, given.kind
    found = await read_graph(call, given, navigation.claim_record, *path, given.as_of)
    return ClaimExplanation(
        entity=entity_info(found.page.entity),
        aspect=aspect_info(found.page.aspect),
        versions=_values(found.page),
        contradictions=[*map(contradiction_info, found.contradictions)],
        assertions=[from_row(AssertionInfo, each) for each in found.assertions],
    )


@operation(Permission.RECALL, Route("GET", "/api/ontology/assertions"), **GRAPH_READ)
async def list_assertions(call: Call, given: AssertionListInput) -> AssertionPage:
    """Assertions about entities, the newest first."""

    async def find(tx: Tx, readable: Graphs) -> list[Assertion]:
        entity = given.entity and await navigation.resolve(tx, readable, given.entity)
        return await assertions.page(
            tx,
            readable,
            id=given.assertion,
            entity_id=entity.id if entity else None,
            predicate=given.predicate,
            speaker=given.speaker,
            status=None if given.status == "all" else given.status,
            limit=given.limit,
            offset=given.offset,
        )

    found = await read_graph(call, given, find)
    return AssertionPage(given.limit, given.offset, [from_row(AssertionInfo, one) for one in found])


@operation(Permission.RECALL, Route("GET", "/api/ontology/contradictions"), **GRAPH_READ)
async def list_contradictions(call: Call, given: ContradictionListInput) -> ContradictionPage:
    """Values of one claim that exclude each other."""
    found = await read_graph(
        call,
        given,
        claims.contradictions,
        id=given.contradiction,
        resolved=None if given.status == "all" else given.status == "resolved",
        limit=given.limit,
        offset=given.offset,
    )
    return ContradictionPage(given.limit, given.offset, [*map(contradiction_info, found)])


@operation(Permission.RECALL, Route("GET", "/api/ontology/assertions/{assertion}"), **GRAPH_READ)
async def get_assertion(call: Call, given: AssertionPath) -> AssertionInfo:
    """What somebody said, by its id."""
    wanted = AssertionListInput(assertion=given.assertion, agent_id=given.agent_id, status="all")
    found = await list_assertions.handler(call, wanted)
    if not found.items:
        raise NotFound("Assertion not found")
    return found.items[0]


@operation(
    Permission.RECALL, Route("GET", "/api/ontology/contradictions/{contradiction}"), **GRAPH_READ
)
async def get_contradiction(call: Call, given: ContradictionPath) -> ContradictionInfo:
    """A contradiction by its id."""
    wanted = ContradictionListInput(
        contradiction=given.contradiction, agent_id=given.agent_id, status="all"
    )
    found = await list_contradictions.handler(call, wanted)
    if not found.items:
        raise NotFound("Contradiction not found")
    return found.items[0]

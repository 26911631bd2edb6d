"""Results that describe the rows of a knowledge graph, shared by its operations.

In these results an attribute is a value of a claim, and a dependency is a link.
"""

from __future__ import annotations

from datetime import datetime
from typing import Any, Literal

from msgspec import UNSET, structs

from node.api.results import CamelResult, JsonObject, Omittable, Result, Time
from node.sessions.summaries import Summary
from storage.model import id_text, iso_time
from storage.rows.knowledge.claims import Claim, Contradiction
from storage.rows.knowledge.entities import Archivable, Aspect, Entity
from storage.rows.knowledge.entity_links import EntityLink
from storage.rows.knowledge.outlines import EntitySummary
from storage.rows.knowledge.proposals import APPLIED, REJECTED, Proposal
from storage.rows.memory.sessions import Session


def from_row[S: Result](kind: type[S], row: object, /, **others: Any) -> S:
    """A result whose fields, except `others`, are the row's fields of the same name."""
    names = (name for name in kind.__struct_fields__ if name not in others)
    return kind(**{name: _public(getattr(row, name)) for name in names}, **others)


def _public(value: object) -> object:
    if isinstance(value, bytes):
        return id_text(value)
    if isinstance(value, datetime):
        return iso_time(value)
    return round(value, 6) if isinstance(value, float) else value


class OffsetPage(CamelResult):
    """A page of a list."""

    limit: int
    offset: int


class ArchivableFields(CamelResult):
    """What entities, aspects and links have in common."""

    id: str
    proposal_id: str
    created_at: Time
    updated_at: Time
    archived_at: Time | None
    archived_by: str | None
    archive_reason: str | None
    status: Literal["active", "archived"]


class EntityInfo(ArchivableFields):
    """An entity."""

    name: str
    canonical_name: str
    entity_type: str
    description: str | None
    last_synthesized_at: Time | None
    pinned_at: Time | None
    pinned: bool


class TaskInfo(CamelResult):
    """The state of an entity that is a work item."""

    status: str
    expires_at: Time | None
    retention_until: Time | None
    completed_at: Time | None


class MentionedEntity(EntityInfo):
    """An entity, and how many memories mention it."""

    mentions: int
    task: Omittable[TaskInfo] = UNSET


class EntityOverview(CamelResult):
    """An entity with its counts of aspects, claims and links."""

    entity: MentionedEntity
    aspect_count: int
    attribute_count: int
    constraint_count: int
    dependency_count: int
    incoming_dependency_count: int
    outgoing_dependency_count: int


class AspectInfo(ArchivableFields):
    """A topic of an entity's claims."""

    name: str
    canonical_name: str
    entity_id: str
    weight: float


class ClaimValue(CamelResult):
    """A value of a claim, with the source of the operation that made it."""

    id: str
    aspect_id: str
    kind: str
    group_key: str
    claim_key: str
    content: str | None
    status: str
    confidence: float
    importance: float
    pinned: bool
    version: int
    version_root_id: str
    previous_attribute_id: str | None
    superseded_by: str | None
    superseded_at: Time | None
    proposal_id: str
    created_at: Time
    updated_at: Time
    memory_id: str
    source_kind: str | None
    source_id: str | None
    source_path: str | None
    source_root: str | None
    holds_from: str | None = None  # a year, a month or a day
    holds_until: str | None = None


class ClaimInfo(ClaimValue, kw_only=True):
    """A value of a claim, with the source and evidence of the operation that made it."""

    evidence: list[JsonObject]


class LinkInfo(CamelResult):
    """A link, with the names of the entities at its ends."""

    id: str
    dependency_type: str
    strength: float
    confidence: float
    reason: str | None
    source_entity_id: str
    source_entity_name: str
    target_entity_id: str
    target_entity_name: str
    aspect_id: str | None
    created_at: Time
    updated_at: Time


class AssertionInfo(CamelResult):
    """What a speaker said about an entity."""

    id: str
    entity_id: str
    entity_name: str
    claim_id: str | None
    predicate: str
    content: str | None
    speaker: str | None
    confidence: float
    status: str
    superseded_by: str | None
    proposal_id: str
    asserted_at: Time
    updated_at: Time


class ContradictionInfo(CamelResult):
    """Two values of a claim that exclude each other."""

    id: str
    left_id: str
    right_id: str
    left_content: str | None
    right_content: str | None
    reason: str
    resolution: str | None
    detected_at: Time
    status: Literal["active", "resolved"]


class ProposalSource(CamelResult):
    """The memory that an operation comes from, with the part of its text around the evidence."""

    memory_id: str
    who: str | None
    excerpt: str
    created_at: Time


class ProposalInfo(CamelResult):
    """An operation on the graph, pending or decided. `result` depends on the operation.

    When it is read or listed, it names the `userId` of its graph and its `source`, if it has them.
    A pending one also has the `current` values of what it changes, and the `names` for the ids in
    its payload.
    """

    id: str
    operation: str
    status: str
    payload: JsonObject
    confidence: float
    rationale: str
    evidence: list[JsonObject]
    risk: str | None
    source_kind: str | None
    source_id: str | None
    source_path: str | None
    source_root: str | None
    created_by: str
    result: JsonObject | None
    created_at: Time
    updated_at: Time
    applied_by: str | None
    applied_at: Time | None
    rejected_by: str | None
    rejected_at: Time | None
    user_id: Omittable[str] = UNSET
    source: Omittable[ProposalSource] = UNSET
    current: Omittable[list[str]] = UNSET
    names: Omittable[dict[str, str]] = UNSET


class SessionDigest(CamelResult):
    """The summary of a session; `kind` is `given`, `extractive` or `model`."""

    session_key: str
    harness: str | None
    earliest_at: Time
    latest_at: Time
    kind: str
    content: str


def session_digest(session: Session, summary: Summary) -> SessionDigest:
    times = iso_time(session.started_at), iso_time(session.active_at)
    return SessionDigest(session.key, session.harness, *times, summary.kind, summary.text)


def archive_status(row: Archivable | EntityLink) -> str:
    return "active" if row.archived_at is None else "archived"


def entity_info(entity: Entity) -> EntityInfo:
    pinned = entity.pinned_at is not None
    return from_row(EntityInfo, entity, status=archive_status(entity), pinned=pinned)


def aspect_info(aspect: Aspect) -> AspectInfo:
    return from_row(AspectInfo, aspect, status=archive_status(aspect))


def entity_overview(found: EntitySummary) -> EntityOverview:
    task = UNSET if found.task is None else from_row(TaskInfo, found.task)
    return EntityOverview(
        entity=MentionedEntity(
            **structs.asdict(entity_info(found.entity)), mentions=found.mentions, task=task
        ),
        aspect_count=found.aspects,
        attribute_count=found.attributes,
        constraint_count=found.constraints,
        dependency_count=found.incoming + found.outgoing,
        incoming_dependency_count=found.incoming,
        outgoing_dependency_count=found.outgoing,
    )


def claim_info(claim: Claim, made: Proposal | None) -> ClaimInfo:
    return from_row(
        ClaimInfo,
        claim,
        memory_id=id_text(claim.id),
        source_kind=made and made.source_kind,
        source_id=made and made.source_id,
        source_path=made and made.source_path,
        source_root=made and made.source_root,
        evidence=[*made.evidence] if made else [],
    )


def contradiction_info(found: Contradiction) -> ContradictionInfo:
    return from_row(ContradictionInfo, found, status="resolved" if found.resolution else "active")


def proposal_info(proposal: Proposal) -> ProposalInfo:
    by = proposal.settled_by
    at = iso_time(proposal.updated_at)
    is_applied = proposal.status == APPLIED
    is_rejected = proposal.status == REJECTED
    return from_row(
        ProposalInfo,
        proposal,
        applied_by=by if is_applied else None,
        applied_at=at if is_applied else None,
        rejected_by=by if is_rejected else None,
        rejected_at=at if is_rejected else None,
        **dict.fromkeys(("user_id", "source", "current", "names"), UNSET),
    )

"""Shortcuts that apply one ontology operation each; their input becomes its payload."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Annotated, Any, ClassVar, TypeAlias, get_args

import msgspec
from msgspec import UNSET
from pydantic import Field

from node.access.tokens import Permission
from node.api.inputs import Flag, Fraction, General, Id, Name, Names, Quotation, described
from node.api.operation import Call, operation
from node.api.results import CamelResult, JsonObject, Omittable, Result, Time
from node.api.route import Route
from node.knowledge.assertion_changes import Predicate
from node.knowledge.operations.claims import AssertionPath
from node.knowledge.operations.entities import EntityInput, GraphInput, Selector
from node.knowledge.operations.ontology import (
    ChangeInput,
    Origin,
    change_ontology,
)

PredicateName: TypeAlias = Annotated[Name, described(enum=[*get_args(Predicate)])]


@dataclass(slots=True, kw_only=True)
class AliasInput(EntityInput):
    """Another name of an entity."""

    alias: Selector
    general: General = False  # it has no user on purpose; needed once the agent serves users


@dataclass(slots=True, kw_only=True)
class AliasPath(EntityInput):
    """Another name of an entity, by its id."""

    alias_id: Id


@dataclass(slots=True, kw_only=True)
class MergePlanInput(EntityInput):
    """Entities to merge into another one; `force` also merges other types."""

    sources: Names
    force: Flag = False


@dataclass(slots=True, kw_only=True)
class AssertionInput(EntityInput):
    """What `speaker` said about an entity, with evidence or a source."""

    RULES: ClassVar[Mapping[str, Any]] = {
        "anyOf": [
            {"required": [name], "properties": {name: {"type": kind, size: 1}}}
            for name, kind, size in (
                ("evidence", "array", "minItems"),
                ("source_id", "string", "minLength"),
                ("source_path", "string", "minLength"),
            )
        ]
    }

    predicate: PredicateName  # the speaker's attitude, such as `believes` or `denies`
    content: Annotated[str, Field(min_length=1)]
    speaker: Name | None = None
    asserted_at: Name | None = None
    attribute: Id | None = None  # the claim (stored fact about the entity) that it is about
    confidence: Fraction = None
    evidence: Annotated[list[Quotation], Field(max_length=100)] | None = None
    source_kind: Name | None = None
    source_id: Origin | None = None
    source_path: Origin | None = None
    general: General = False  # it has no user on purpose; needed once the agent serves users


@dataclass(slots=True, kw_only=True)
class NewerAssertion(AssertionPath):
    """The newer statement that replaces an assertion."""

    content: Annotated[str, Field(min_length=1)]
    predicate: PredicateName | None = None
    speaker: Name | None = None
    general: General = False  # it has no user on purpose; needed once the agent serves users


@dataclass(slots=True, kw_only=True)
class AssertionLink(AssertionPath):
    """The claim that an assertion is about."""

    attribute: Id


class EntityPin(CamelResult):
    """Whether an entity is pinned now."""

    entity_id: str
    pinned: bool
    pinned_at: Omittable[Time] = UNSET


class AliasAdded(CamelResult):
    """A new alias."""

    entity_id: str
    alias_id: str
    alias: str


class AliasRemoved(CamelResult):
    """A removed alias."""

    entity_id: str
    alias_id: str
    archived: bool


class MergedEntity(CamelResult):
    """What a merge moves from one entity."""

    name: str
    entity_id: str
    moved_aspects: list[Any]
    united_aspects: JsonObject
    links: list[Any]
    aliases: list[str]
    assertions: list[str]


class MergePlan(CamelResult):
    """What a merge would do."""

    target_entity_id: str
    target_entity_name: str
    merged_entities: list[MergedEntity]
    already_merged_entities: list[Any]
    warnings: list[str]
    relationships_changed: int


class AssertionAdded(CamelResult):
    """A new assertion, and the one that it replaces."""

    entity_id: str
    assertion_id: str
    supersedes_assertion_id: Omittable[str] = UNSET


class AssertionArchived(CamelResult):
    """A deleted assertion."""

    assertion_id: str
    archived: bool


class AssertionLinked(CamelResult):
    """An assertion and the claim that it is about."""

    assertion_id: str
    attribute_id: str


def _change(operation: str, given: GraphInput, **payload: Any) -> ChangeInput:
    """Build an operation whose payload omits the fields that are None."""
    fields = {
        name: value.hex() if isinstance(value, bytes) else value
        for name, value in payload.items()
        if value is not None
    }
    # The other shortcuts store no text, and so need no mark.
    general = not isinstance(given, AliasInput | AssertionInput | NewerAssertion) or given.general
    return ChangeInput(
        operation=operation, payload=fields, agent_id=given.agent_id, general=general
    )


async def _apply[S: Result](call: Call, change: ChangeInput, kind: type[S]) -> S:
    return msgspec.convert((await change_ontology.handler(call, change)).result, kind)


@operation(
    Permission.MODIFY,
    Route("POST", "/api/knowledge/entities/{entity}/pin"),
    rate="modify",
    reach="within",
)
async def pin_entity(call: Call, given: EntityInput) -> EntityPin:
    """Pin an entity: it is listed first."""
    return await _apply(call, _change("pin_entity", given, entity=given.entity), EntityPin)


@operation(
    Permission.MODIFY,
    Route("DELETE", "/api/knowledge/entities/{entity}/pin"),
    rate="modify",
    reach="within",
)
async def unpin_entity(call: Call, given: EntityInput) -> EntityPin:
    """Unpin an entity."""
    return await _apply(call, _change("unpin_entity", given, entity=given.entity), EntityPin)


@operation(
    Permission.MODIFY,
    Route("POST", "/api/ontology/entities/{entity}/aliases", (201,)),
    rate="modify",
    reach="within",
)
async def add_alias(call: Call, given: AliasInput) -> AliasAdded:
    """Add another name of an entity."""
    change = _change("create_entity_alias", given, entity=given.entity, alias=given.alias)
    return await _apply(call, change, AliasAdded)


@operation(
    Permission.MODIFY,
    Route("DELETE", "/api/ontology/entities/{entity}/aliases/{alias_id}"),
    rate="modify",
    reach="within",
)
async def remove_alias(call: Call, given: AliasPath) -> AliasRemoved:
    """Remove another name of an entity."""
    change = _change("archive_entity_alias", given, entity=given.entity, alias_id=given.alias_id)
    return await _apply(call, change, AliasRemoved)


@operation(
    Permission.MODIFY,
    Route("POST", "/api/ontology/proposals/repair/merge-plan"),
    rate="modify",
    reach="within",
)
async def plan_merge(call: Call, given: MergePlanInput) -> MergePlan:
    """Say what a merge of entities would move, without changing anything."""
    change = _change(
        "merge_entities", given, entity=given.entity, sources=[*given.sources], force=given.force
    )
    return await _apply(call, replace(change, dry_run=True), MergePlan)


@operation(
    Permission.MODIFY,
    Route("POST", "/api/ontology/assertions", (201,)),
    rate="modify",
    reach="within",
)
async def add_assertion(call: Call, given: AssertionInput) -> AssertionAdded:
    """Add what somebody said about an entity."""
    change = _change(
        "create_assertion",
        given,
        entity=given.entity,
        predicate=given.predicate,
        content=given.content,
        speaker=given.speaker,
        asserted_at=given.asserted_at,
        attribute=given.attribute,
        confidence=given.confidence,
    )
    change.evidence, change.source_kind = given.evidence, given.source_kind
    change.source_id, change.source_path = given.source_id, given.source_path
    return await _apply(call, change, AssertionAdded)


@operation(
    Permission.MODIFY,
    Route("POST", "/api/ontology/assertions/{assertion}/supersede"),
    rate="modify",
    reach="within",
)
async def supersede_assertion(call: Call, given: NewerAssertion) -> AssertionAdded:
    """Replace an assertion by a newer one."""
    change = _change(
        "supersede_assertion",
        given,
        assertion=given.assertion,
        content=given.content,
        predicate=given.predicate,
        speaker=given.speaker,
    )
    return await _apply(call, change, AssertionAdded)


@operation(
    Permission.MODIFY,
    Route("POST", "/api/ontology/assertions/{assertion}/archive"),
    rate="modify",
    reach="within",
)
async def archive_assertion(call: Call, given: AssertionPath) -> AssertionArchived:
    """Delete an assertion."""
    change = _change("archive_assertion", given, assertion=given.assertion)
    return await _apply(call, change, AssertionArchived)


@operation(
    Permission.MODIFY,
    Route("POST", "/api/ontology/assertions/{assertion}/link-claim"),
    rate="modify",
    reach="within",
)
async def link_assertion(call: Call, given: AssertionLink) -> AssertionLinked:
    """Say which claim an assertion is about."""
    change = _change("link_assertion", given, assertion=given.assertion, attribute=given.attribute)
    return await _apply(call, change, AssertionLinked)

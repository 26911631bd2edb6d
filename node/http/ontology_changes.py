"""Routes for one knowledge graph (ontology) operation each; request fields become its payload."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from typing import Annotated, Any, ClassVar, Final, TypeAlias, TypeVar, get_args

from pydantic import Field

from node.http.endpoint import Reply, Route
from node.knowledge.assertion_changes import Predicate
from node.operations.inputs import (
    Flag,
    Fraction,
    Id,
    Name,
    Names,
    Quotation,
    described,
)
from node.operations.knowledge import EntityInput, GraphInput, Selector
from node.operations.ontology import CHANGE_ONTOLOGY, ChangeInput, Origin

G = TypeVar("G", bound=GraphInput)
PredicateName: TypeAlias = Annotated[Name, described(enum=[*get_args(Predicate)])]


@dataclass(slots=True, kw_only=True)
class AliasInput(EntityInput):
    """Another name of an entity."""

    alias: Selector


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


@dataclass(slots=True, kw_only=True)
class AssertionPath(GraphInput):
    """One assertion."""

    assertion: Id


@dataclass(slots=True, kw_only=True)
class NewerAssertion(AssertionPath):
    """The newer statement that replaces an assertion."""

    content: Annotated[str, Field(min_length=1)]
    predicate: PredicateName | None = None
    speaker: Name | None = None


@dataclass(slots=True, kw_only=True)
class AssertionLink(AssertionPath):
    """The claim that an assertion is about."""

    attribute: Id


def change_route(
    method: str,
    path: str,
    shape: type[G],
    about: str,
    read: Callable[[G], ChangeInput],
    *,
    status: int = 200,
) -> Route[Any, Any]:
    """A route that applies the operation built by `read`, and responds with its result."""
    return Route(
        method,
        path,
        CHANGE_ONTOLOGY,
        lambda _, made: Reply(made.result, status=status),
        shape=shape,
        read=lambda given, _: read(given),
        about=about,
        statuses=(status,),
    )


def _change(operation: str, given: GraphInput, **payload: Any) -> ChangeInput:
    """Build an operation whose payload omits the fields that are None."""
    fields = {
        name: value.hex() if isinstance(value, bytes) else value
        for name, value in payload.items()
        if value is not None
    }
    return ChangeInput(operation=operation, payload=fields, agent_id=given.agent_id)


def _assertion(given: AssertionInput) -> ChangeInput:
    made = _change(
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
    return replace(
        made,
        evidence=given.evidence,
        source_kind=given.source_kind,
        source_id=given.source_id,
        source_path=given.source_path,
    )


_PIN: Final = "/api/knowledge/entities/{entity}/pin"
_ALIASES: Final = "/api/ontology/entities/{entity}/aliases"
_ASSERTIONS: Final = "/api/ontology/assertions"

CHANGE_ROUTES: Final = (
    change_route(
        "POST",
        _PIN,
        EntityInput,
        "Pin an entity: it is listed first",
        lambda given: _change("pin_entity", given, entity=given.entity),
    ),
    change_route(
        "DELETE",
        _PIN,
        EntityInput,
        "Unpin an entity",
        lambda given: _change("unpin_entity", given, entity=given.entity),
    ),
    change_route(
        "POST",
        _ALIASES,
        AliasInput,
        "Add another name of an entity",
        lambda given: _change("create_entity_alias", given, entity=given.entity, alias=given.alias),
        status=201,
    ),
    change_route(
        "DELETE",
        f"{_ALIASES}/{{alias_id}}",
        AliasPath,
        "Remove another name of an entity",
        lambda given: _change(
            "archive_entity_alias", given, entity=given.entity, alias_id=given.alias_id
        ),
    ),
    change_route(
        "POST",
        "/api/ontology/proposals/repair/merge-plan",
        MergePlanInput,
        "Say what a merge of entities would move, without changing anything",
        lambda given: replace(
            _change(
                "merge_entities",
                given,
                entity=given.entity,
                sources=[*given.sources],
                force=given.force,
            ),
            dry_run=True,
        ),
    ),
    change_route(
        "POST",
        _ASSERTIONS,
        AssertionInput,
        "Add what somebody said about an entity",
        _assertion,
        status=201,
    ),
    change_route(
        "POST",
        f"{_ASSERTIONS}/{{assertion}}/supersede",
        NewerAssertion,
        "Replace an assertion by a newer one",
        lambda given: _change(
            "supersede_assertion",
            given,
            assertion=given.assertion,
            content=given.content,
            predicate=given.predicate,
            speaker=given.speaker,
        ),
    ),
    change_route(
        "POST",
        f"{_ASSERTIONS}/{{assertion}}/archive",
        AssertionPath,
        "Delete an assertion",
        lambda given: _change("archive_assertion", given, assertion=given.assertion),
    ),
    change_route(
        "POST",
        f"{_ASSERTIONS}/{{assertion}}/link-claim",
        AssertionLink,
        "Say which claim an assertion is about",
        lambda given: _change(
            "link_assertion", given, assertion=given.assertion, attribute=given.attribute
        ),
    ),
)

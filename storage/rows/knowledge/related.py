"""The format in which exports and moves carry history and the knowledge graph.

Each row has the columns of its table, without its owner. A `Related` also has every entity and
aspect that its rows name, so an import can match those by name, and keeps nothing between lines.
Communities are left out, since a node detects them again.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator, Set
from datetime import datetime
from typing import Annotated, Any, Final, Literal
from uuid import UUID

import msgspec
from msgspec import Meta, structs

from storage.content import check_text
from storage.errors import InvalidInput

ID: Final = re.compile(r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}")
"""An id within a text, such as the result of an operation."""
MERGED: Final = re.compile(f"Merged into ({ID.pattern})")

Time = Annotated[datetime, Meta(tz=True)]
Share = Annotated[float, Meta(ge=0, le=1)]
Name = Annotated[str, Meta(min_length=1)]
Day = Annotated[str, Meta(pattern=r"^\d{4}(-\d\d){0,2}$")]


class Row(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A row of a table."""

    def memories(self) -> Iterable[UUID | None]:
        """The memories without which it is left out."""
        return ()

    def parents(self) -> Iterable[UUID | None]:
        """The entities, aspects and links that it refers to."""
        return ()


class OfMemory(Row, frozen=True, kw_only=True):
    """A row that belongs to one memory."""

    memory_id: UUID

    def memories(self) -> Iterable[UUID | None]:
        return (self.memory_id,)


class Event(OfMemory, frozen=True, kw_only=True):
    """An event in the history of a memory."""

    event: Literal["created", "updated", "deleted", "recovered", "merged", "none", "split"]
    old_content: str | None
    new_content: str | None
    changed_by: str
    reason: str | None
    metadata: str
    created_at: Time

    def __post_init__(self) -> None:
        _check_json(self.metadata, dict, "metadata")


class Source(OfMemory, frozen=True, kw_only=True):
    """A memory from which a claim, an assertion or a summary was derived."""

    source_id: UUID
    is_quoted: bool
    place: Literal["export", "colleague", "elsewhere"]
    """Where the source is: on an earlier line, with another agent, or perhaps not in the file."""


class Reading(OfMemory, frozen=True, kw_only=True):
    """The language model has read this memory, and need not do so again."""

    has_forgotten_fact: bool


class Hints(OfMemory, frozen=True, kw_only=True):
    """The questions that a memory answers."""

    hints: list[str]


class Summary(OfMemory, frozen=True, kw_only=True):
    """The summary of a whole graph."""


class Archivable(Row, frozen=True, kw_only=True):
    """An entity, an aspect or a link."""

    id: UUID
    archived_at: Time | None
    archived_by: str | None
    archive_reason: str | None
    proposal_id: UUID
    created_at: Time
    updated_at: Time


class Entity(Archivable, frozen=True, kw_only=True):
    """A row of `entities`."""

    name: Name
    canonical_name: Name
    entity_type: Name
    description: str | None
    pinned_at: Time | None
    summary_id: UUID | None
    last_synthesized_at: Time | None
    dreamed_claims: str | None
    source_id: UUID | None
    outlived_source: bool
    has_texts: bool
    """Whether any memory is about it. It is then left out if all of those are."""

    def lacks_source(self, memories: Set[UUID]) -> bool:
        """Whether it has a source that was there at the export, and is not among `memories`."""
        return not (self.source_id is None or self.outlived_source or self.source_id in memories)

    def parents(self) -> Iterable[UUID | None]:
        merged = MERGED.fullmatch(self.archive_reason or "")
        return (UUID(merged[1]),) if merged else ()


class Aspect(Archivable, frozen=True, kw_only=True):
    """A row of `entity_aspects`."""

    entity_id: UUID
    name: Name
    canonical_name: Name
    weight: Share
    confirmed_at: Time | None
    decayed_at: Time | None
    has_claims: bool
    """If so, it is left out if all of them are."""

    def parents(self) -> Iterable[UUID | None]:
        return (self.entity_id,)


class Link(Archivable, frozen=True, kw_only=True):
    """A row of `entity_dependencies`."""

    source_entity_id: UUID
    target_entity_id: UUID
    dependency_type: Name
    strength: Share
    confidence: Share
    reason: str | None
    memory_id: UUID | None
    aspect_id: UUID | None

    def memories(self) -> Iterable[UUID | None]:
        return (self.memory_id,)

    def parents(self) -> Iterable[UUID | None]:
        return self.source_entity_id, self.target_entity_id, self.aspect_id


class LinkEvent(Row, frozen=True, kw_only=True):
    """An event in the history of a link."""

    dependency_id: UUID
    source_entity_id: UUID
    target_entity_id: UUID
    dependency_type: Name
    event: Literal["created", "updated", "deleted"]
    reason: str | None
    previous_reason: str | None
    proposal_id: UUID
    created_at: Time
    memory_ids: list[UUID]
    """The sources of this and the earlier events, whose words its reasons may have."""

    def memories(self) -> Iterable[UUID | None]:
        return self.memory_ids

    def parents(self) -> Iterable[UUID | None]:
        return self.dependency_id, self.source_entity_id, self.target_entity_id


class Claim(Row, frozen=True, kw_only=True):
    """The place in the graph of the memory with this id."""

    id: UUID
    aspect_id: UUID
    kind: Literal["attribute", "constraint"]
    group_key: str
    claim_key: str
    confidence: Share
    version: Annotated[int, Meta(ge=1, lt=2**30)]
    version_root_id: UUID
    previous_attribute_id: UUID | None
    proposal_id: UUID
    holds_from: Day | None
    holds_until: Day | None
    corrects: list[UUID]
    """With `holds_from`, what it replaces then. On the memory's line, that would apply at once."""

    def memories(self) -> Iterable[UUID | None]:
        return (self.id,)

    def parents(self) -> Iterable[UUID | None]:
        return (self.aspect_id,)


class OfEntity(Row, frozen=True, kw_only=True):
    """A row that belongs to one entity."""

    entity_id: UUID

    def parents(self) -> Iterable[UUID | None]:
        return (self.entity_id,)


class Assertion(OfEntity, frozen=True, kw_only=True):
    """The place in the graph of the memory with this id."""

    id: UUID
    claim_id: UUID | None
    predicate: str
    confidence: Share
    proposal_id: UUID

    def memories(self) -> Iterable[UUID | None]:
        return (self.id,)


class Mention(OfEntity, frozen=True, kw_only=True):
    """A memory that names an entity."""

    memory_id: UUID
    merged_from: UUID | None

    def memories(self) -> Iterable[UUID | None]:
        return (self.memory_id,)

    def parents(self) -> Iterable[UUID | None]:
        return self.entity_id, self.merged_from


class Task(OfEntity, frozen=True, kw_only=True):
    """A row of `task_meta`."""

    status: Literal["open", "in_progress", "blocked", "done", "cancelled"]
    expires_at: Time | None
    retention_until: Time | None
    completed_at: Time | None


class Alias(OfEntity, frozen=True, kw_only=True):
    """A row of `entity_aliases`."""

    id: UUID
    alias: Name
    canonical_alias: Name
    proposal_id: UUID
    created_at: Time
    source_id: UUID | None
    outlived_source: bool

    def memories(self) -> Iterable[UUID | None]:
        return () if self.outlived_source else (self.source_id,)


class Comparison(OfEntity, frozen=True, kw_only=True):
    """The outcome of an entity in a session."""

    won: bool
    margin: Annotated[float, Meta(ge=-1, le=1)]
    created_at: Time


class Contradiction(Row, frozen=True, kw_only=True):
    """Two claims that conflict."""

    id: UUID
    left_id: UUID
    right_id: UUID
    reason: str
    detected_at: Time

    def memories(self) -> Iterable[UUID | None]:
        return self.left_id, self.right_id


class Proposal(Row, frozen=True, kw_only=True):
    """A pending or past operation; `payload`, `evidence` and `result` are JSON texts."""

    id: UUID
    operation: Name
    status: Literal["pending", "applied", "rejected", "failed"]
    payload: str
    confidence: Share
    rationale: str
    evidence: str
    risk: str | None
    source_kind: str | None
    source_id: str | None
    source_path: str | None
    source_root: str | None
    created_by: str
    settled_by: str | None
    result: str | None
    memory_ids: list[UUID]
    created_at: Time
    updated_at: Time

    def __post_init__(self) -> None:
        _check_json(self.payload, dict, "payload")
        _check_json(self.evidence, list, "evidence")
        if self.result is not None:
            _check_json(self.result, dict, "result")

    def memories(self) -> Iterable[UUID | None]:
        return self.memory_ids

    def parents(self) -> Iterable[UUID | None]:
        """Every id in its payload and result; some are of other rows."""
        return map(UUID, ID.findall(self.payload + (self.result or "")))


class Related(msgspec.Struct, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """Rows of one agent and user, by kind."""

    history: list[Event] = []
    sources: list[Source] = []
    readings: list[Reading] = []
    hints: list[Hints] = []
    entities: list[Entity] = []
    aspects: list[Aspect] = []
    claims: list[Claim] = []
    assertions: list[Assertion] = []
    mentions: list[Mention] = []
    links: list[Link] = []
    link_events: list[LinkEvent] = []
    tasks: list[Task] = []
    aliases: list[Alias] = []
    comparisons: list[Comparison] = []
    contradictions: list[Contradiction] = []
    summaries: list[Summary] = []
    proposals: list[Proposal] = []

    def kinds(self) -> dict[str, list[Any]]:
        """The rows of each kind that has any."""
        return {name: rows for name, rows in structs.asdict(self).items() if rows}

    def rows(self) -> Iterator[Row]:
        for rows in self.kinds().values():
            yield from rows

    def add(self, other: Related) -> None:
        for name, rows in other.kinds().items():
            getattr(self, name).extend(rows)

    def ids(self) -> set[UUID]:
        """Every id that it has, also within texts."""
        return {*map(UUID, {*ID.findall(msgspec.json.encode(self).decode())})}

    @property
    def changes_graph(self) -> bool:
        """Whether it has more than the rows that belong to one memory."""
        return not self.kinds().keys() <= {"history", "sources", "readings", "hints"}


def parse(value: object) -> Related:
    """The rows in a JSON value. Raises InvalidInput."""
    try:
        related = msgspec.convert(value, Related)
    except msgspec.ValidationError as error:
        raise InvalidInput(f"related: {error}") from None
    for row in related.rows():
        for text in structs.astuple(row):
            if isinstance(text, str):
                check_text(text, "related")
    return related


def _check_json(text: str, kind: type, name: str) -> None:
    try:
        is_valid = isinstance(json.loads(text), kind)
    except (ValueError, RecursionError):
        is_valid = False
    if not is_valid:
        raise ValueError(f"{name} is not the text of a JSON {'list' if kind is list else 'object'}")


def without(given: Related, removed: Set[UUID]) -> Related:
    """The rows that neither have one of these ids nor depend on a row that does."""
    gone = {*removed}
    parents = [*given.entities, *given.aspects, *given.links]
    while more := {x.id for x in parents if x.id not in gone and not gone.isdisjoint(x.parents())}:
        gone |= more

    def is_kept(row: Row) -> bool:
        is_gone = isinstance(row, Archivable | Alias | Proposal) and row.id in gone
        return not is_gone and gone.isdisjoint(row.parents())

    return Related(**{name: [*filter(is_kept, rows)] for name, rows in given.kinds().items()})


def supported(given: Related, memories: Set[UUID], known: Set[UUID]) -> Related:
    """The rows that would be left if all memories but these were forgotten.

    `known` are the entities, aspects and links that have been written or stored already.
    """
    found = Related(
        **{
            name: [row for row in rows if memories >= {*filter(None, row.memories())}]
            for name, rows in given.kinds().items()
        }
    )
    parents = {row.id: row for row in (*found.entities, *found.aspects, *found.links)}
    kept = _kept_parents(found, parents, memories, known)
    dropped = {row.id for row in (*given.entities, *given.aspects, *given.links)} - kept

    def is_kept(row: Row) -> bool:
        if isinstance(row, Archivable):
            return row.id in kept
        if isinstance(row, Proposal):
            return dropped.isdisjoint(row.parents())
        return kept >= {*filter(None, row.parents())}

    found = Related(**{name: [*filter(is_kept, rows)] for name, rows in found.kinds().items()})
    found.entities = [_without_lost_texts(each, memories) for each in found.entities]
    return found


def _kept_parents(
    rows: Related,
    parents: dict[UUID, Archivable],
    memories: Set[UUID],
    known: Set[UUID],
) -> set[UUID]:
    """The entities, aspects and links that exist, stand alone, or have data."""
    data: list[Row] = [*rows.claims, *rows.assertions, *rows.mentions, *rows.tasks]
    waiting = [each for row in data for each in row.parents()]
    waiting += [*known & parents.keys(), *(link.id for link in rows.links)]
    kept: set[UUID] = set()

    def keep_waiting() -> None:
        while waiting:
            row = parents.get(each) if (each := waiting.pop()) else None
            if row is not None and row.id not in kept:
                kept.add(row.id)
                waiting.extend(row.parents())

    keep_waiting()
    for entity in rows.entities:
        needs_texts = entity.has_texts or entity.lacks_source(memories)
        stands_alone = entity.pinned_at is not None or not needs_texts
        if stands_alone and kept.issuperset(entity.parents()):
            kept.add(entity.id)
    return kept | {x.id for x in rows.aspects if not x.has_claims and x.entity_id in kept}


def _without_lost_texts(entity: Entity, memories: Set[UUID]) -> Entity:
    if entity.lacks_source(memories):
        entity = structs.replace(entity, description=None)
    if entity.summary_id is not None and entity.summary_id not in memories:
        entity = structs.replace(entity, summary_id=None, dreamed_claims=None)
    return entity

"""Knowledge graph operations on assertions: attributed statements, which never change a claim."""

from __future__ import annotations

from typing import Any, Literal, TypeAlias

from node.knowledge.claim_changes import find_claim
from node.knowledge.labels import Labels
from node.knowledge.ontology_change import OntologyChange
from node.knowledge.payload import Moment, Payload, Share  # Share: a number from 0 to 1
from storage.errors import Conflict, InvalidInput, NotFound
from storage.model import MAX_AHEAD, MemoryId, Visibility, find_id, id_text
from storage.rows.knowledge import assertions
from storage.rows.knowledge.assertions import Assertion
from storage.rows.memory import memories
from storage.text.entity_names import stored_name

Predicate: TypeAlias = Literal[
    "claims", "believes", "observed", "decided", "prefers", "denies", "questions"
]


class CreateAssertion(Payload, kw_only=True):
    """What `speaker` said about an entity at a time; `attribute` is the claim that it is about.

    The request must also give its provenance: `evidence`, `source_id` or `source_path`.
    """

    entity: str
    predicate: Predicate
    content: str
    speaker: str | None = None
    asserted_at: Moment | None = None
    attribute: str | None = None
    confidence: Share = 0.7

    @property
    def statement(self) -> str | None:
        return self.content


class SupersedeAssertion(Payload, kw_only=True):
    """A new statement in place of an old one; speaker and predicate stay if they are missing."""

    assertion: str
    content: str
    predicate: Predicate | None = None
    speaker: str | None = None
    confidence: Share = 0.7

    @property
    def statement(self) -> str | None:
        return self.content


class ArchiveAssertion(Payload, kw_only=True):
    assertion: str
    reason: str | None = None


class LinkAssertion(Payload, kw_only=True):
    assertion: str
    attribute: str


async def create_assertion(change: OntologyChange, given: CreateAssertion) -> dict[str, Any]:
    """Record a speaker's statement about an entity."""
    if not change.is_sourced:
        raise InvalidInput("evidence or source provenance is required")
    if given.asserted_at is not None and given.asserted_at > change.now + MAX_AHEAD:
        raise InvalidInput("payload.asserted_at is more than 24 hours in the future")
    entity = await change.entity(given.entity)
    claim_id = None
    if given.attribute is not None:
        claim_id = await _claim_of(change, entity.id, given.attribute)
    labels = Labels.of(change.source)
    made = await _store(change, entity.id, given.predicate, given, given.speaker, claim_id, labels)
    return {"entityId": id_text(entity.id), "assertionId": id_text(made)}


async def supersede_assertion(change: OntologyChange, given: SupersedeAssertion) -> dict[str, Any]:
    """Replace an assertion by a newer one of the same speaker."""
    old = await _assertion(change, given.assertion)
    speaker = given.speaker or old.speaker
    predicate = given.predicate or old.predicate
    (row,) = await memories.by_ids(change.tx, [old.id])
    if row.visibility is Visibility.GLOBAL:
        change.refuse_if_private("superseding this assertion")
    labels = Labels.of(change.source or row)
    made = await _store(change, old.entity_id, predicate, given, speaker, old.claim_id, labels)
    await change.supersede([old.id], made)
    return {
        "entityId": id_text(old.entity_id),
        "assertionId": id_text(made),
        "supersedesAssertionId": id_text(old.id),
    }


async def archive_assertion(change: OntologyChange, given: ArchiveAssertion) -> dict[str, Any]:
    """Delete an assertion; `recover` on the memory that stores its text brings it back."""
    old = await _assertion(change, given.assertion)
    if old.status != "archived":
        await change.delete([old.id], given.reason)
    return {"assertionId": id_text(old.id), "archived": True}


async def link_assertion(change: OntologyChange, given: LinkAssertion) -> dict[str, Any]:
    """Link an assertion to the current claim that it is about."""
    found = await _assertion(change, given.assertion)
    claim_id = await _claim_of(change, found.entity_id, given.attribute)
    await assertions.link(change.tx, found.id, claim_id)
    return {"assertionId": id_text(found.id), "attributeId": id_text(claim_id)}


async def _store(
    change: OntologyChange,
    entity_id: bytes,
    predicate: str,
    given: CreateAssertion | SupersedeAssertion,
    speaker: str | None,
    claim_id: MemoryId | None,
    labels: Labels,
) -> MemoryId:
    memory_id = await change.store_statement(
        labels,
        type="assertion",
        tags=("assertion", predicate),
        who=None if speaker is None else stored_name(speaker, "payload.speaker"),
        created_at=given.asserted_at if isinstance(given, CreateAssertion) else None,
    )
    await assertions.add(
        change.tx,
        change.graphs.current,
        memory_id,
        entity_id=entity_id,
        claim_id=claim_id,
        predicate=predicate,
        confidence=given.confidence,
        proposal_id=change.proposal_id,  # this operation's entry in the log of changes
    )
    return memory_id


async def _assertion(change: OntologyChange, text: str) -> Assertion:
    assertion_id = find_id(text)
    if assertion_id is None:
        raise InvalidInput("payload.assertion is not an id")
    found = await assertions.page(change.tx, change.graphs.readable, id=assertion_id)
    if not found:
        raise NotFound("Assertion not found")
    return found[0]


async def _claim_of(change: OntologyChange, entity_id: bytes, text: str) -> MemoryId:
    """The id of an active claim. Raises NotFound, or Conflict if it is of another entity."""
    claim = await find_claim(change, text)
    if not claim.is_active:
        raise NotFound("Claim not found")
    known = await change.rows.aspects(entity_id)  # the topics that group its claims
    if all(each.id != claim.aspect_id for each in known):
        raise Conflict("the claim belongs to another entity")
    return claim.id
